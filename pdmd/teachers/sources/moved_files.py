"""Finds the files that a training run or a student has recorded, after they were moved or copied elsewhere.

A run's config.json and a LoRA student's student.json hold paths, such as that of the teacher. Those paths may no longer
work when the run is resumed or the student is loaded: from another directory, or on another machine.

An export gets published, so it has only its teacher's name and checksum. pdmd's cache remembers where that teacher is.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.files import cache_folder, parse_json, read_cached, write_cached
from pdmd.io.network.hub import HUB_ID
from pdmd.teachers.interface import CONFIGURATION, EMBEDDED

#: The key of a run's config.json that lists where its teacher was before (run_record/recorded_teacher.py).
EARLIER_PLACES = "earlier_places"


def relocated(path: str, near: Path) -> str:
    """Return the current location of a path that may have moved together with the folder `near`.

    This happens when a project is moved or copied to another machine. If the absolute `path` is gone, ever shorter
    endings of it are looked for under each parent of `near`. For example, /old/project/models/wan is found at
    /new/project/models/wan if `near` is /new/project/runs/a.

    A path that exists, is relative or is not found is returned unchanged. The caller must verify the checksum of the
    result.
    """
    old = Path(path)
    if not old.is_absolute() or old.exists():
        return path
    for first in range(1, len(old.parts)):
        for parent in near.resolve().parents:
            candidate = parent.joinpath(*old.parts[first:])
            # Neither `near` itself nor a folder that contains it counts as a match.
            if candidate.exists() and not near.resolve().is_relative_to(candidate):
                return str(candidate)
    return path


def path_from_here(typed: str, started_in: Path, run: Path) -> str:
    """Return a path from a run's settings in a form that works from the current directory.

    A path that does not exist may be relative to the folder that the run was `started_in`, or may have moved together
    with the run. A path that is not found is returned as it was `typed`. So is a name that is not a path, such as that
    of a built-in teacher (EMBEDDED).
    """
    if not typed or typed in EMBEDDED or os.path.exists(typed):
        return typed  # a path that exists from here wins, also in a copy of the run's folder
    candidate = str(started_in / typed)
    # A name of the form owner/name may be a model on the Hugging Face hub, so it is not looked for anywhere else.
    if os.path.isabs(typed) or not HUB_ID.fullmatch(typed):
        candidate = relocated(candidate, run)
    return candidate if os.path.exists(candidate) else typed


def earlier_places(content: Mapping[str, Any], setting: str) -> list[str]:
    """Return the earlier values of "teacher" or "teacher_lora" in the content of a run's config.json, newest first."""
    places = content.get(EARLIER_PLACES)
    if not isinstance(places, list):
        return []
    return [str(place[setting]) for place in places if isinstance(place, dict) and setting in place]


def teacher_places_in_run(run: Path) -> list[str]:
    """Return the places of the teacher that a run has recorded, newest first; empty if the folder is not a run."""
    try:
        content = parse_json((run / "config.json").read_bytes())
        places = [content["config"]["teacher"], *earlier_places(content, "teacher")]
        return [path_from_here(place, Path(content.get("started_in", "")), run) for place in places]
    except OSError, ValueError, KeyError, TypeError, AttributeError:
        return []


def remember_teacher(recorded: Mapping[str, Any], place: str) -> None:
    """Note in the cache where the teacher is that a student has `recorded`, if its `place` is a path."""
    if os.path.isabs(place):
        with suppress(UserError, OSError):  # without the note, the user is asked for --teacher
            write_cached(_note_of(recorded), os.fsencode(place))


def teacher_places_of_export(name: str, recorded: Mapping[str, Any], export: Path) -> list[str]:
    """Return where the teacher of an export may be: where it was at the export, or beside the export's folder."""
    places = []
    with suppress(UserError, OSError):
        places.append(os.fsdecode(read_cached(_note_of(recorded))))
    return [*places, str(export.absolute().parent / name)]


def _note_of(recorded: Mapping[str, Any]) -> Path:
    return cache_folder("teachers") / json_sha256([recorded.get("sha256"), recorded.get(CONFIGURATION)])
