"""Protects what is already in a model's result folder, `out`, when a benchmark writes into that folder again.

Samples can take hours, so they are never thrown away. If the folder holds the samples of another model, sampler or
prompt file, `make_room` moves them into out/earlier/SAMPLER-HASH/, together with their result. They are restored when
that model is run again. The file generation.json, called the record, tells which model has made a folder's samples.

`make_room_for_result` also moves two other things into earlier/, which are never restored: a baseline (a result that
the user has accepted for later comparisons), and any files of the user's that are named like those of a result.

A teacher's folder can have two names. Usually it is the teacher's NAME, but if another model of the benchmark is called
NAME too, such as its student, the folder is NAME-teacher. So the samples may exist already under the other name. They
are then copied and not moved, because the user's jobs may read both folders.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, warn
from pdmd.io.checksums import json_sha256
from pdmd.io.files import identity_without_path, parse_json
from pdmd.io.outputs import EARLIER, free_place, move_aside
from pdmd.libraries.installed import SAMPLING, version_of
from pdmd.teachers.sources.model_files import PIN

from ..results.saved import has_own_items
from ..results.schema import Result, load

RECORD = "generation.json"
#: The record's key for the timesteps and the guidance with which the network was called.
SCHEDULE = "schedule"
#: FILES is all that a benchmark writes beside the record: the result, the manifests that list the samples, and last the
#: samples themselves. Anything else in the folder is the user's.
RESULT_FILES = (
    *("result.json", "stale.txt", "report.md", "report.html", "clips.png", "seeds.png"),
    *("items.csv", "prompts.csv", "embeddings.npz", "dinov[23].npz", "signatures.npz"),
)
MANIFESTS = ("manifest*.jsonl", "others.jsonl")
FILES = (*RESULT_FILES, *MANIFESTS, "media")
#: It is appended to a teacher's name if another model of the benchmark has the same name.
TEACHER_SUFFIX = "-teacher"


def set_aside(out: Path, patterns: Sequence[str], name: str, what: str) -> None:
    """Move the files in `out` that match the glob `patterns` into a new folder earlier/NAME. `what` describes the files
    in the warning. Raises UserError if they cannot be moved."""
    entries = _matching_paths(out, patterns)
    if not entries:
        return
    place = free_place(out / EARLIER / name)
    move_aside({entry: place / entry.name for entry in entries})
    warn(f"{out} had {what}; see {place}")


def _matching_paths(folder: Path, patterns: Sequence[str]) -> list[Path]:
    entries: list[Path] = []
    for pattern in patterns:
        entries += folder.glob(pattern)
    return entries


def make_room(out: Path, record: Mapping[str, Any]) -> None:
    """Prepare `out` for the samples that `record`, the new generation.json, describes.

    Other samples are moved aside. Matching samples are restored from earlier/, or else copied from the teacher's other
    folder. Raises UserError if files cannot be moved.
    """
    try:
        previous = record_in(out)
        if previous is None:
            set_aside(out, (RECORD, *MANIFESTS), "files", "lists of samples that are not pdmd's")
        elif _archive_name(previous) != _archive_name(record) and _has_samples(out):
            _set_samples_aside(out, previous)
        if not _has_samples(out):
            _bring_back(out, out / EARLIER / _archive_name(record))
        if not _has_samples(out):
            _copy_from_other_name(out, record)
    except OSError as error:
        raise UserError(f"cannot move the earlier samples in {out}: {error.strerror}; give another --out") from error


def _has_samples(folder: Path) -> bool:
    """Return whether the folder's media/ holds anything but hidden files."""
    return any((folder / "media").glob("[!.]*"))


def under_other_name(out: Path) -> Path:
    """Return the other folder that a teacher's samples may be in: NAME for NAME-teacher, and the reverse."""
    if out.name.endswith(TEACHER_SUFFIX):
        return out.parent / out.name.removesuffix(TEACHER_SUFFIX)
    return out.parent / (out.name + TEACHER_SUFFIX)


def _copy_from_other_name(out: Path, record: Mapping[str, Any]) -> None:
    """Copy the samples that `record` describes into `out`, if the same model has made them under its other name.

    The result is not copied, because it contains that other name. If the copying is interrupted, the checksums in the
    manifests expose the incomplete files.
    """
    other_folder = under_other_name(out)
    for folder in (other_folder, other_folder / EARLIER / _archive_name(record)):
        previous = record_in(folder)
        if previous and _archive_name(previous) == _archive_name(record) and _has_samples(folder):
            (out / "media").mkdir(parents=True, exist_ok=True)
            for file in _matching_paths(folder, (RECORD, *MANIFESTS)):
                shutil.copyfile(file, out / file.name)
            for sample in (folder / "media").glob("[!.]*"):
                shutil.copyfile(sample, out / "media" / sample.name)
            warn_of_other_libraries(folder)
            return


def warn_of_other_libraries(out: Path) -> None:
    """Warn if reused samples were made with other library versions, since the next result records today's versions."""
    try:
        recorded = dict(parse_json((out / "result.json").read_bytes())["provenance"]["packages"])
    except (OSError, ValueError, KeyError, TypeError):  # a run that was killed has no result yet
        return
    changed = [f"{name} {recorded[name]}" for name in SAMPLING if recorded.get(name) not in (None, version_of(name))]
    if changed:
        warn(f"{out} has samples from {', '.join(changed)}, which are reused; to make them anew, give another --out")


def recorded_schedule(out: Path, record: Mapping[str, Any]) -> dict[str, Any]:
    """Return {SCHEDULE: ...} from the folder's generation.json, so that reused samples keep their recorded schedule.

    The dict is empty if that file has no schedule, or describes other samples than the new `record`.
    """
    previous = record_in(out)
    if previous is None or SCHEDULE not in previous:
        return {}
    is_same = _archive_name(previous) == _archive_name(record) and previous["media"] == record["media"]
    return {SCHEDULE: previous[SCHEDULE]} if is_same else {}


def record_in(folder: Path) -> Mapping[str, Any] | None:
    """Return the folder's generation.json, or None if it is missing or damaged. The samples' model is then unknown."""
    try:
        record = parse_json((folder / RECORD).read_bytes())
        _archive_name(record)  # raises if a part of the record is missing or has the wrong type
    except (OSError, ValueError, KeyError, TypeError, AttributeError):
        return None
    return record


def _archive_name(record: Mapping[str, Any]) -> str:
    """Return SAMPLER-HASH, the name of the folder in earlier/ for the samples that a record describes.

    Two records with the same name describe the same series of samples. The hash covers the model, its settings and the
    prompt file. It does not cover --limit, so a run with more prompts can reuse the samples of a run with fewer.
    """
    model = {
        key: value
        for key, value in identity_without_path(record["model"]).items()
        if key not in ("name", "domain", PIN)
    }
    media = {key: record["media"].get(key) for key in ("fps", "video", "batch_size")}
    if autocast := record.get("computed", {}).get("autocast"):
        media["autocast"] = autocast
    first_frames = list(record.get("first_frames", {}).get("of", {}).values())
    # For image-to-video, `first_frames` lists each prompt's input image. Only the first is hashed, since the list's
    # length depends on --limit.
    prompts = record["prompts"].get("sha256"), first_frames[:1]
    sampler = re.sub(r"\W+", "-", str(model.get("sampler") or model.get("kind")))
    checksum = json_sha256([model, media, prompts], sort_keys=True)
    return f"{sampler}-{checksum[:8]}"


def _set_samples_aside(out: Path, record: Mapping[str, Any]) -> None:
    """Move the samples in `out`, which `record` describes, into earlier/ with their result, and warn the user."""
    # An existing folder is used again if it has no samples, as after an interrupted move.
    place = free_place(out / EARLIER / _archive_name(record), may_go=lambda place: not (place / "media").exists())
    _move_samples_and_result(out, place)
    warn(f"{out} had the samples of another model, sampler, precision, batch size or prompts; they are now in {place}")


def _bring_back(out: Path, place: Path) -> None:
    """Move the samples and the result that were set aside in `place` back into `out`, if there are any."""
    if place.is_dir():
        _move_samples_and_result(place, out)
        if not any(place.iterdir()):
            place.rmdir()


def _move_samples_and_result(folder: Path, to: Path) -> None:
    """Move a folder's samples and its result into the folder `to`.

    The samples move last, and both folders have the record until then. So if the move is interrupted, the next run can
    complete it.
    """
    to.mkdir(parents=True, exist_ok=True)
    if (folder / RECORD).is_file():
        shutil.copyfile(folder / RECORD, to / RECORD)
    move_aside({entry: to / entry.name for entry in _matching_paths(folder, FILES)})
    (folder / RECORD).unlink(missing_ok=True)


def make_room_for_result(out: Path) -> None:
    """Set aside what a new result must not overwrite: a baseline, or a user's files with the same names."""
    earlier = earlier_result(out)
    if earlier and earlier.is_baseline:
        set_aside(out, RESULT_FILES, "baseline", "a baseline")
    elif not earlier and not has_own_items(out):  # pdmd has left neither a result nor an unfinished one
        set_aside(out, RESULT_FILES, "files", "files that are named like those of a result")


def earlier_result(out: Path) -> Result | None:
    """Return the result that a folder holds, or None if it holds no readable result."""
    try:
        return load(out / "result.json")
    except UserError:
        return None
