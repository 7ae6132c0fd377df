"""Keeps the earlier places of a run's teacher and of its LoRA files, and falls back on them.

A job may name a copy that does not last, such as one on a node's scratch disk. So when a run records a new place, the
old place goes into the list "earlier_places" of its config.json, newest first. An entry has the two settings `teacher`
and `teacher_lora`.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.io import hub
from pdmd.io.checksums import cached_sha256
from pdmd.teachers import EMBEDDED, PIPELINE
from pdmd.teachers.sources.model_files import PIN
from pdmd.teachers.sources.model_source import find_model
from pdmd.teachers.sources.moved_files import EARLIER_PLACES
from pdmd.teachers.sources.recorded_loras import RecordedLoras


def remember_place(content: dict[str, Any], old: Config, new: Config) -> None:
    """Add the `old` place to the content of a run's config.json, if the `new` settings name another place."""
    place = _place_in(old)
    if place != _place_in(new):
        others = [other for other in content.get(EARLIER_PLACES, []) if other != place]
        content[EARLIER_PLACES] = [place, *others]


def _place_in(config: Config) -> dict[str, str]:
    return {"teacher": _absolute(config.teacher), "teacher_lora": ",".join(map(_absolute, config.lora_files))}


def _absolute(name: str) -> str:
    return os.path.abspath(name) if name not in EMBEDDED and os.path.exists(name) else name


def place_of_teacher(places: Sequence[str], recorded_teacher: Mapping[str, Any]) -> str:
    """Return the first of the `places` that has the recorded teacher. If none has it, return the first place."""
    if len(places) == 1:
        return places[0]
    return next((place for place in places if _has_teacher(place, recorded_teacher)), places[0])


def _has_teacher(place: str, recorded_teacher: Mapping[str, Any]) -> bool:
    """Return whether a place has the teacher, without asking the hub. Only a pipeline's checksum is compared here."""
    if place in EMBEDDED:
        return True
    if not os.path.exists(place):
        return hub.split(place)[0] == hub.split(str(recorded_teacher.get(PIN, "")))[0]
    with suppress(UserError):  # for example, a scratch disk was cleared of its files but not of its folders
        model = find_model(place)
        return model.kind != PIPELINE or model.may_have_weights(recorded_teacher.get("sha256"))
    return False


def place_of_loras(places: Sequence[Sequence[str]], recorded_teacher: Mapping[str, Any]) -> Sequence[str]:
    """Return the first list of files in `places` that has the LoRAs of the recorded teacher, or else the first."""
    loras = RecordedLoras.of(recorded_teacher)
    if len(places) == 1 or loras is None:
        return places[0]
    for files in places:
        if files and all(os.path.isfile(file) and cached_sha256(Path(file)) in loras.checksums for file in files):
            return files
    return places[0]
