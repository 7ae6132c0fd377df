"""Protects the samples that are already in a model's folder, `out`, when a benchmark writes into that folder again.

Samples can take hours, so they are not thrown away. Suppose that a model was benchmarked with 4 steps, and now runs
with 8. `make_room` moves the old samples and their result into out/earlier/SAMPLER-HASH/, and says why. If the model is
later run with 4 steps again, they move back and are reused.

Samples that a model has to make anew with the same settings move into earlier/outdated/, and never come back. The sets
that were there before become outdated-2/ and so on. Such a set is deleted once the model has finished all its samples
again, so a job that runs every day does not fill the disk, and a short trial never displaces a whole benchmark.

A "record" is the content of a folder's generation.json, which says how its samples were made. A "series" is all samples
of one model with the same settings and the same file of prompts. `out` holds one series at a time.
"""

import re
import shutil
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from shlex import quote
from typing import Any

from pdmd.errors import UserError, note
from pdmd.io.checksums import json_sha256, sha256
from pdmd.io.files import identity_without_path, parse_json
from pdmd.io.markers import ownership_of
from pdmd.io.outputs import EARLIER, free_place, move_aside
from pdmd.io.records import Difference, differences
from pdmd.teachers.sources.model_files import PIN
from pdmd.teachers.sources.model_source import FUNCTION

from ..results.saved import has_own_items
from ..results.schema import Result, load
from ..samples.manifest import Sample, is_file, read_manifest

RECORD = "generation.json"
#: The record's key for the timesteps and the guidance with which the network was called.
SCHEDULE = "schedule"
#: The key in a function's identity for the checksum of its first sample.
FIRST_SAMPLE = "first_sample"
#: The file that marks samples whose command has not finished (reuse.py).
UNFINISHED = ".unfinished"
#: A benchmark writes these beside the record: the result, the manifests that list the samples, and the samples
#: themselves, in media/. Anything else in the folder is the user's.
RESULT_FILES = (
    *("result.json", "report.md", "report.html", "clips.png", "seeds.png"),
    *("items.csv", "prompts.csv", "embeddings.npz", "dinov[23].npz", "signatures.npz"),
)
MANIFESTS = ("manifest*.jsonl", "others.jsonl")
SAMPLE_FILES = (UNFINISHED, *MANIFESTS, "media")
FILES = (*RESULT_FILES, *SAMPLE_FILES)
#: The folder in earlier/ for the samples that a model has had to make anew, although its settings were the same.
OUTDATED = "outdated"
#: It is appended to a teacher's name if another model of the benchmark has the same name.
TEACHER_SUFFIX = "-teacher"
#: The entries of a record that an option of the same name sets.
OPTIONS = ("batch_size", "steps", "guidance", "shift", "height", "width", "dtype", "device")
#: What a message calls the entries of a record whose keys would not tell a user much.
ENTRY_NAMES = {
    "sha256": "the model's checksum",
    "configuration": "the checksum of its configuration",
    FIRST_SAMPLE: "the checksum of its first sample",
    "fine_tune": "lora",
    "added_lora": "lora",
}
#: Another model differs in nearly everything, so a message names only this many differences.
MOST_DIFFERENCES = 4


def make_room(out: Path, record: Mapping[str, Any]) -> None:
    """Prepare `out` for the samples that `record`, the new generation.json, describes.

    Other samples are moved aside. Matching samples are restored from earlier/, or else copied from the teacher's other
    folder. Raises UserError if files cannot be moved.
    """
    try:
        previous = record_in(out)
        if previous is None:
            set_aside(out, (RECORD, *MANIFESTS), "files", "lists of samples that are not pdmd's")
        elif series_name(previous) != series_name(record) and has_samples(out):
            _set_samples_aside(out, previous, record)
        if not has_samples(out):
            _bring_back(out, series_name(record))
        if not has_samples(out):
            _copy_from_other_name(out, record)
    except OSError as error:
        raise UserError(f"cannot move the earlier samples in {out}: {error.strerror}; give another --out") from error


def series_name(record: Mapping[str, Any]) -> str:
    """Return SAMPLER-HASH, which names a record's series of samples, and its folder in earlier/.

    The hash does not cover --limit, so a run with more prompts can reuse the samples of a run with fewer.
    """
    model, media, prompts, first_frames = _series(record)
    sampler = re.sub(r"\W+", "-", str(model.get("sampler") or model.get("kind")))
    checksum = json_sha256([model, media, (prompts, first_frames)], sort_keys=True)
    return f"{sampler}-{checksum[:8]}"


def _series(record: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any], str | None, list[Any]]:
    """Return what defines a series: the model, the files' format, the prompts' checksum and the first input image.

    It reads the raw record, so that a damaged one raises an error.
    """
    model = {
        key: value
        for key, value in identity_without_path(lasting_identity(record["model"])).items()
        if key not in ("name", "domain", PIN)
    }
    media = {key: record["media"].get(key) for key in ("fps", "video", "batch_size")}
    if autocast := record.get("computed", {}).get("autocast"):
        media["autocast"] = autocast
    first_frames = list(record.get("first_frames", {}).get("of", {}).values())
    # For image-to-video, `first_frames` lists each prompt's input image. Only the first is hashed, since the list's
    # length depends on --limit.
    return model, media, record["prompts"].get("sha256"), first_frames[:1]


def lasting_identity(identity: Mapping[str, Any]) -> dict[str, Any]:
    """Return a model's identity without the checksum of a function's first sample, which any rounding changes."""
    is_function = identity.get("kind") == FUNCTION
    return {key: value for key, value in identity.items() if not (is_function and key == FIRST_SAMPLE)}


def record_in(folder: Path) -> Mapping[str, Any] | None:
    """Return the folder's generation.json, or None if it is missing or damaged. The samples' model is then unknown."""
    try:
        record = parse_json((folder / RECORD).read_bytes())
        series_name(record)  # raises if a part of the record is missing or has the wrong type
    except OSError, ValueError, KeyError, TypeError, AttributeError:
        return None
    return record


def has_samples(folder: Path) -> bool:
    return any((folder / "media").glob("[!.]*"))


def make_room_for_result(out: Path) -> None:
    """Set aside what a new result must not overwrite: a baseline, or a user's files with the same names.

    A baseline is a result that the user has accepted as the standard for later ones. Neither is ever restored.
    """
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


# Moving and copying


def _set_samples_aside(out: Path, previous: Mapping[str, Any], record: Mapping[str, Any]) -> None:
    """Move the samples in `out`, which `previous` describes, into earlier/ with their result. Say what differs in
    the new `record`."""
    # An existing folder is used again if it has no samples, as after an interrupted move.
    place = free_place(out / EARLIER / series_name(previous), may_go=lambda place: not (place / "media").exists())
    _move_samples_and_result(out, place)
    changes = differences(_what_decides(previous), _what_decides(record))
    note(f"{out} had other samples: {listed(changes)}; they are now in {place}; {way_back(changes)}")


def _bring_back(out: Path, series: str) -> None:
    """Move the samples of a series and their result from earlier/ back into `out`, if there are any."""
    sampler, _, _ = series.rpartition("-")
    for place in sorted(out.glob(f"{EARLIER}/{sampler}-*")):
        record = record_in(place)
        if record and series_name(record) == series:
            _move_samples_and_result(place, out)
            if not any(place.iterdir()):
                place.rmdir()
            return


def _move_samples_and_result(folder: Path, to: Path) -> None:
    """Move a folder's samples and its result into the folder `to`.

    The samples move last, and both folders have the record until then. So if the move is interrupted, the next run can
    complete it.
    """
    to.mkdir(parents=True, exist_ok=True)
    if (folder / RECORD).is_file():
        shutil.copyfile(folder / RECORD, to / RECORD)
    move_aside({entry: to / entry.name for entry in _samples_and_result(folder)})
    (folder / RECORD).unlink(missing_ok=True)


def set_aside(out: Path, patterns: Sequence[str], name: str, what: str) -> None:
    """Move the files in `out` that match the glob `patterns` into a new folder earlier/NAME. `what` describes the files
    in the message. Raises UserError if they cannot be moved."""
    entries = _matching_paths(out, patterns)
    if not entries:
        return
    place = free_place(out / EARLIER / name)
    move_aside({entry: place / entry.name for entry in entries})
    note(f"{out} had {what}; see {place}")


def set_outdated_aside(out: Path) -> Path:
    """Move the samples in `out` and their result into earlier/outdated/, and return that folder."""
    place = out / EARLIER / OUTDATED
    if place.exists():
        move_aside({place: free_place(place)})
    move_aside({entry: place / entry.name for entry in _samples_and_result(out)})
    return place


def delete_replaced(out: Path, finished: Collection[Sample]) -> None:
    """Delete each older set of outdated samples whose prompts and seeds are all among the `finished` samples. The last
    set stays in any case, and so does every file that pdmd has not written, or that somebody has changed."""
    covered = {(sample.prompt, sample.seed) for sample in finished}
    for place in (out / EARLIER).glob(f"{OUTDATED}-[0-9]*"):
        with suppress(UserError, OSError):  # with a damaged manifest, it is unknown which files are pdmd's
            manifests = _matching_paths(place, MANIFESTS)
            samples = []
            for manifest in manifests:
                samples += read_manifest(manifest, torn_tail=True)
            if manifests and all((sample.prompt, sample.seed) in covered for sample in samples):
                _delete_set(place, samples, manifests)


def _delete_set(place: Path, samples: Sequence[Sample], manifests: Sequence[Path]) -> None:
    """The manifests go last, so that the next command can complete an interrupted deletion."""
    for sample in samples:
        if is_file(place, sample.file) and sha256(place / sample.file) == sample.sha256:
            (place / sample.file).unlink()
    results = [file for file in _matching_paths(place, RESULT_FILES) if not ownership_of(file).is_edited]
    for file in *results, place / UNFINISHED, *manifests:
        file.unlink(missing_ok=True)
    for folder in place / "media", place:
        with suppress(OSError):  # it has a file of the user's
            folder.rmdir()


def _samples_and_result(folder: Path) -> list[Path]:
    """Return what pdmd has written into a folder beside the record, with media/ last. Without a result, a file such as
    prompts.csv is the user's."""
    has_result = (folder / "result.json").exists() or has_own_items(folder)
    return _matching_paths(folder, FILES if has_result else SAMPLE_FILES)


def _matching_paths(folder: Path, patterns: Sequence[str]) -> list[Path]:
    entries: list[Path] = []
    for pattern in patterns:
        entries += folder.glob(pattern)
    return entries


def _copy_from_other_name(out: Path, record: Mapping[str, Any]) -> None:
    """Copy the samples that `record` describes into `out`, if the same model has made them under its other name.

    A teacher's folder is usually called NAME, but NAME-teacher if another model of the benchmark has that name too. The
    samples are not moved, because the user's jobs may read both folders.

    The result is not copied, because it contains that other name. If the copying is interrupted, the checksums in the
    manifests expose the incomplete files.
    """
    other_folder = under_other_name(out)
    for folder in (other_folder, other_folder / EARLIER / series_name(record)):
        previous = record_in(folder)
        if previous and series_name(previous) == series_name(record) and has_samples(folder):
            (out / "media").mkdir(parents=True, exist_ok=True)
            for file in _matching_paths(folder, (RECORD, *MANIFESTS)):
                shutil.copyfile(file, out / file.name)
            for sample in (folder / "media").glob("[!.]*"):
                shutil.copyfile(sample, out / "media" / sample.name)
            return


def under_other_name(out: Path) -> Path:
    """Return the other folder that a teacher's samples may be in: NAME for NAME-teacher, and the reverse."""
    if out.name.endswith(TEACHER_SUFFIX):
        return out.parent / out.name.removesuffix(TEACHER_SUFFIX)
    return out.parent / (out.name + TEACHER_SUFFIX)


# Telling the user what has changed


def _what_decides(record: Mapping[str, Any]) -> dict[str, Any]:
    """Return the entries of a record that `series_name` covers, under the names that messages use."""
    model, media, prompts, first_frames = _series(record)
    entries = {ENTRY_NAMES.get(key, key): value for key, value in model.items()}
    entries |= record.get("computed", {})  # has the dtype and the device even if they are the defaults
    return entries | media | {"the checksum of the prompts": prompts, "the first input image": first_frames}


def listed(changes: Sequence[Difference]) -> str:
    """Return the first few differences between two records, in words."""
    words = ", ".join(map(str, changes[:MOST_DIFFERENCES])) or "another version of pdmd has made them"
    unnamed = len(changes) - MOST_DIFFERENCES
    return f"{words}, and {unnamed} more" if unnamed > 0 else words


def way_back(changes: Sequence[Difference]) -> str:
    """Return how a user gets the old samples used again, with options to paste if options alone can do it."""
    options = []
    for change in changes:
        if change.name in OPTIONS and isinstance(change.old, (int, float, str)):
            options.append(f"--{change.name.replace('_', '-')} {quote(str(change.old))}")
    if options and len(options) == len(changes):
        return f"to reuse them, give {' '.join(options)}"
    return "to reuse them, repeat the command that made them, with the same files"


# Asking about samples that may be reused


def folders_with_samples(out: Path) -> list[Path]:
    """Return the existing folders from which a benchmark could take a model's samples: its folder under either name,
    and what was set aside there."""
    folders = []
    for folder in out, under_other_name(out):
        if folder.is_dir():
            folders += [folder, *sorted(folder.glob(f"{EARLIER}/*"))]
    return folders


def earlier_batch_sizes(out: Path, record: Mapping[str, Any]) -> list[int]:
    """Return the batch sizes with which a run of `record` could reuse existing samples, the most samples first.

    The batch size is part of a series, so samples made in batches of 4 are of no use to a run with batches of 8.
    """
    counts: Counter[int] = Counter()
    for folder in folders_with_samples(out):
        previous = record_in(folder)
        batch_size = previous["media"].get("batch_size") if previous else None
        if not previous or not isinstance(batch_size, int) or batch_size < 1:
            continue
        rebatched = {**record, "media": record["media"] | {"batch_size": batch_size}}
        has_same_length = previous["media"].get("frames") == record["media"]["frames"]
        if has_same_length and series_name(previous) == series_name(rebatched):
            counts[batch_size] = max(counts[batch_size], len(list(folder.glob("media/[!.]*"))))
    return [batch_size for batch_size, count in counts.most_common() if count]


def recorded_schedule(out: Path, record: Mapping[str, Any]) -> dict[str, Any]:
    """Return {SCHEDULE: ...} from the folder's generation.json, so that reused samples keep their recorded schedule.

    The dict is empty if that file has no schedule, or describes other samples than the new `record`.
    """
    previous = record_in(out)
    if previous is None or SCHEDULE not in previous:
        return {}
    is_same = series_name(previous) == series_name(record) and previous["media"] == record["media"]
    return {SCHEDULE: previous[SCHEDULE]} if is_same else {}
