"""Recognises the teacher that a run has recorded in its config.json, and remembers where that teacher has been.

A run records its teacher's "identity": a dict with the checksums of its weights and LoRA files, and its settings. A
resumed run must have the same teacher (`teacher_difference`).

The teacher may move. A job may even name a copy that does not last, such as one on a node's scratch disk. So when a run
records a new place, the old place goes into the list "earlier_places", newest first. An entry has the two settings
`teacher` and `teacher_lora`. Reading the run takes the first place that still has the teacher (`place_of_teacher`).
"""

import json
import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.io.checksums import cached_sha256
from pdmd.io.files import identity_without_path
from pdmd.io.network import hub
from pdmd.io.records import differences
from pdmd.teachers import EMBEDDED, PIPELINE, Teacher
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.model_files import PIN, Settings
from pdmd.teachers.sources.model_source import ModelSource, other_checksums_of
from pdmd.teachers.sources.moved_files import EARLIER_PLACES
from pdmd.teachers.sources.pipeline_folder import OTHER_FILES, changed_files
from pdmd.teachers.sources.recorded_loras import RecordedLoras
from pdmd.upgrade.defaults import stock_defaults
from pdmd.upgrade.identities import identities_of, recounted_guidance
from pdmd.upgrade.runs import UNRECORDED


def teacher_as_begun(source: ModelSource, begun_with: Mapping[str, Any]) -> ModelSource:
    """Return a run's teacher with the run's defaults, and set to merge its LoRA files as the run did.

    `begun_with` is "made_of" in config.json.
    """
    guidance = recounted_guidance(source.files.class_name, begun_with.get("teacher"))
    source = replace(source, recorded_loras=RecordedLoras.of_run(begun_with), recorded_guidance=guidance)
    defaults = stock_defaults(source, begun_with.get("teacher"))
    return source.with_teacher_settings(defaults) if defaults else source


def teacher_record(teacher: Teacher) -> dict[str, Any]:
    """Return what a run records of its teacher in "made_of". The identity has only some of a pipeline's settings, and
    none of its vocabularies."""
    from pdmd.teachers.families.module_fingerprint import COMPILED  # loads torch

    settings = getattr(teacher, "settings", None)
    return {
        "teacher": identity_without_path(teacher.identity()),
        "settings": settings.stated if isinstance(settings, Settings) else {},
        "frozen": sorted(name.replace(COMPILED, "") for name in teacher.frozen_parameters),
        OTHER_FILES: other_checksums_of(teacher),
    }


def teacher_difference(begun_with: Mapping[str, Any], teacher: Teacher) -> str:
    """Return in words how a teacher differs from the one that a run began with; empty if it is the same."""
    current, settings = teacher_record(teacher), begun_with.get("settings")
    if isinstance(settings, dict) and (changes := differences(settings, current["settings"])):
        return ", ".join(map(str, changes))
    if not _is_same_teacher(begun_with, identities_of(teacher)):
        return _identity_differences(begun_with.get("teacher"), teacher.identity())
    frozen = begun_with.get("frozen")
    if isinstance(frozen, list) and (names := {*map(str, frozen)} ^ {*current["frozen"]}):
        return f"requires_grad of its {min(names)} has changed"
    files = changed_files(begun_with.get(OTHER_FILES), current[OTHER_FILES])
    return f"its {files[0]} has changed" if files else ""


def _is_same_teacher(begun_with: Mapping[str, Any], identities: Iterable[Mapping[str, Any]]) -> bool:
    """Return whether a run began with one of a teacher's `identities`. `begun_with` is "made_of" in config.json."""
    unrecorded = begun_with.get(UNRECORDED, ())
    for identity in identities:
        candidate = {key: value for key, value in _as_recorded(identity).items() if key not in unrecorded}
        if _without_lora_names(candidate) == _without_lora_names(begun_with.get("teacher")):
            return True
    return False


def _identity_differences(recorded: object, identity: Mapping[str, Any]) -> str:
    """Return in words the entries of a teacher's identity that have another value in the `recorded` identity."""
    changes = []
    if isinstance(recorded, dict):
        current = _as_recorded(identity)
        changes = differences(recorded, current, [key for key in current if key in recorded])
    return ", ".join(map(str, changes)) or "the checksum in its config.json differs"


def _as_recorded(identity: Mapping[str, Any]) -> dict[str, Any]:
    """Return a teacher's identity as config.json holds it: without its path, and with lists for tuples."""
    return dict(json.loads(json.dumps(identity_without_path(identity))))


def _without_lora_names(identity: Any) -> Any:
    """Return a teacher's identity with only the checksums of its LoRA files, since a renamed file is the same file."""
    try:
        fine_tune = identity["fine_tune"]
        return identity | {"fine_tune": fine_tune | {"files": list(fine_tune["files"].values())}}
    except KeyError, TypeError, AttributeError:  # it has no LoRA, or the record is damaged
        return identity


# Where the teacher is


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
        model = find_model(place, sha256=recorded_teacher.get("sha256"))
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
