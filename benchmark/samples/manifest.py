"""Reads and writes manifest.jsonl, which lists the samples of a folder, one Sample on each line.

pdmd writes a line for each sample that it generates. Such a line has all of FIELDS, and a checksum of them that reveals
damage. Users may also write a manifest for the samples of another tool, with lines such as this:

    {"id": "fox", "prompt": "a red fox", "seed": 0, "file": "clips/fox.mp4"}

These lines have no checksum, and are read more leniently.
"""

import io
import json
import os
import re
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Any

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.files import decode, parse_json
from pdmd.media import path_inside

MANIFEST_FILE = "manifest.jsonl"
#: The further manifests in a folder that pdmd has written, which recorded.py explains.
RANK_MANIFESTS, OTHER_SAMPLES = "manifest-[0-9]*.jsonl", "others.jsonl"

SHA256 = re.compile("[0-9a-f]{64}")

#: The values of `Sample.why`, which says how a file was matched to its prompt. A file that is named after a known
#: prompt has "prompt id" or "prompt text" instead.
MANIFEST, NAME = "manifest", "file name"
PATTERN = "pattern"  # the pattern of --names
PAIRED = "file name, paired with another folder's"  # the sample's id is then the same in both folders
NO_SEED = ", without a seed"  # is appended if nothing states the seed

#: A comparison fails if more than this share of another tool's samples are damaged.
MAX_DAMAGED_SHARE = 0.05
#: This many rows are examined to find out where the paths in another tool's manifest start.
ROWS_TRIED = 20


class NotASample(str):
    """The reason why a file is left out as not being a sample at all, such as a grid of samples or a copy.

    It is ordinary text. Its class only lets `isinstance` tell it from the reasons for leaving out other files.
    """


@dataclass(frozen=True)
class Sample:
    """One image or clip, with its prompt and seed.

    id        the id of its prompt, which all samples of that prompt share
    prompt    the text of the prompt; empty if it is unknown
    file      its path, relative to the sample folder
    sha256    the file's checksum; another tool's sample may have none
    identity  the hash of everything that determines the sample; None for another tool's sample
    why       how the file was matched to its prompt, such as MANIFEST
    """

    id: str
    prompt: str
    seed: int
    file: str
    sha256: str | None = None
    identity: str | None = None
    why: str = MANIFEST

    @property
    def is_guessed(self) -> bool:
        """Return whether no prompt is known, so that the id and the seed are guessed from the file's name."""
        return self.why.removesuffix(NO_SEED) in (NAME, PAIRED)

    @property
    def by_pattern(self) -> bool:
        return self.why.removesuffix(NO_SEED) == PATTERN

    @property
    def states_seed(self) -> bool:
        return not self.why.endswith(NO_SEED)


FIELDS = ("id", "prompt", "seed", "file", "sha256", "identity")


def manifest_line(sample: Sample) -> str:
    """Return a sample's line for the manifest. Its last field, `check`, is a checksum of the other fields."""
    row = {name: getattr(sample, name) for name in FIELDS}
    check = json_sha256(row)[:16]
    return json.dumps(row | {"check": check}) + "\n"


def read_manifest(path: Path, torn_tail: bool = False) -> list[Sample]:
    """Return the samples of a manifest. With `torn_tail`, a last line that a killed run left unfinished is skipped.

    Raises UserError, naming the line, for any other line that is damaged or is not a sample.
    """
    try:
        lines = list(io.StringIO(decode(path.read_bytes())))
    except (OSError, ValueError) as error:
        raise UserError(f"cannot read the manifest {path}: {error}") from None
    if torn_tail and lines and not lines[-1].endswith("\n"):
        lines.pop()

    samples: list[Sample] = []
    unchecked_lines: list[int] = []  # the numbers of the lines without a checksum, as other tools write them
    for number, text in enumerate(lines, start=1):
        if not text.strip():
            continue
        row = _parse_line(text, path, number)
        is_by_pdmd = row.keys() == {*FIELDS, "check"}
        sample = _sample_from(row, is_by_pdmd)
        if sample is None:
            raise UserError(f"{path}, line {number}: not a manifest line; it needs id, prompt, seed and file")
        if not is_by_pdmd:
            unchecked_lines.append(number)
        elif text.strip() != manifest_line(sample).strip():
            raise _damaged(path, number)
        samples.append(sample)
    is_mixed = 0 < len(unchecked_lines) < len(samples)
    if is_mixed:  # pdmd wrote this manifest, so a line without a checksum is damaged
        raise _damaged(path, unchecked_lines[0])
    return samples


def _parse_line(text: str, path: Path, number: int) -> dict[str, Any]:
    """Return the JSON object in a line. Raises UserError if it has none."""
    cause = ""
    try:
        row = parse_json(text)
        if isinstance(row, dict):
            return row
    except json.JSONDecodeError as error:
        cause = f" ({error.msg}, column {error.colno})"
    except ValueError:  # the syntax is right, but a value is not
        problem = "a value is NaN, infinite, too large or not valid text"
        raise UserError(f"{path}, line {number}: {problem}; correct it, and give each seed as a whole number") from None
    advice = "write one JSON object on each line, without commas between them or brackets around them"
    raise UserError(f"{path}, line {number}: not a manifest line{cause}; {advice}")


def _sample_from(row: dict[str, Any], is_by_pdmd: bool) -> Sample | None:
    """Return the sample that a line's object describes, or None if a field is missing or has the wrong type."""
    values: dict[str, Any] = {name: row.get(name) for name in FIELDS}
    values["prompt"] = values["prompt"] or ""
    if not is_by_pdmd:
        try:
            values = _in_our_types(values)
        except ValueError, AttributeError, TypeError:
            return None
    types = {"id": str, "prompt": str, "seed": int, "file": str}
    is_valid = all(isinstance(values[name], kind) for name, kind in types.items())
    return Sample(**values) if is_valid else None


def _in_our_types(values: dict[str, Any]) -> dict[str, Any]:
    """Return another tool's fields with the id as text, an integer seed, no identity, and only a valid sha256."""
    return values | {
        "id": str(values["id"]) if type(values["id"]) is int else values["id"],
        "seed": _as_integer(values["seed"]),
        "identity": None,
        "sha256": values["sha256"] if SHA256.fullmatch(str(values["sha256"])) else None,
    }


def is_foreign(path: Path) -> bool:
    """Return whether a file named manifest.jsonl is no manifest of samples at all, but some other tool's log.

    That is assumed if its first line has none of the keys "id", "file" and "check".
    """
    try:
        row = parse_json(decode(path.read_bytes()).lstrip().partition("\n")[0])
    except OSError, ValueError:
        return False  # read_manifest will say what is wrong
    return isinstance(row, dict) and not row.keys() & {"id", "file", "check"}


def _damaged(path: Path, number: int) -> UserError:
    return UserError(f"{path}, line {number}: damaged, its check does not match; delete the line and run again")


def _as_integer(value: Any) -> Any:
    """Convert a seed such as 3.0 or "3", as spreadsheet programs write it, to an integer.

    Other numbers are returned as they are. Raises ValueError for a text that is not a number.
    """
    if isinstance(value, str) and value.isdecimal():
        return int(value)
    if isinstance(value, (str, float)) and float(value).is_integer():
        return int(float(value))
    return value


def with_relative_paths(folder: Path, rows: Sequence[Sample]) -> list[Sample]:
    """Return the rows of another tool's manifest, with their paths made relative to the manifest's folder.

    The tool may write absolute paths, paths relative to its working directory, or Windows paths. If none of the files
    is found, the folder was moved or the paths start elsewhere, so their leading folders are stripped.
    """
    files = []
    for row in rows:
        file = row.file
        if "\\" in file and not is_file(folder, file):  # a backslash may also be part of a name
            file = file.replace("\\", "/")
        files.append(_without_prefix(file, folder.resolve()))
    if not any(is_file(folder, file) for file in files):
        prefix = _stale_prefix(folder, files)
        if prefix is not None:
            files = [_without_prefix(file, prefix) for file in files]
    return [replace(row, file=file) for row, file in zip(rows, files, strict=True)]


def _without_prefix(file: str, prefix: Path | PurePosixPath) -> str:
    """Return a path relative to the folder `prefix`. A path outside that folder is returned as it is."""
    path = PurePosixPath(file)
    return str(path.relative_to(prefix)) if path.is_relative_to(prefix) else file


def _stale_prefix(folder: Path, files: Sequence[str]) -> PurePosixPath | None:
    """Return the leading folders to strip from the paths, so that they lead to files in `folder`; None if none fit.

    For example, "runs/7/clips/fox.mp4" gives "runs/7" if the folder has clips/fox.mp4. The first such match decides.
    """
    for file in files[:ROWS_TRIED]:
        if PurePosixPath(file).is_absolute() and os.path.exists(file):
            return None  # the file belongs to another folder
        parts = PurePosixPath(file).parts
        for start in range(1, len(parts)):
            if is_file(folder, str(PurePosixPath(*parts[start:]))):
                return PurePosixPath(*parts[:start])
    return None


def is_file(folder: Path, file: str) -> bool:
    """Return whether the folder has this file or clip. An absolute path, or a path through "..", is never inside."""
    try:
        return path_inside(folder, file).exists()
    except UserError:
        return False


def grouped[T, K: Hashable](items: Iterable[T], key: Callable[[T], K]) -> dict[K, list[T]]:
    """Group items by their key. The groups, and the items in each group, keep the order of `items`."""
    groups: dict[K, list[T]] = {}
    for item in items:
        groups.setdefault(key(item), []).append(item)
    return groups
