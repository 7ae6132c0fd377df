"""manifest.jsonl, which lists the samples of a folder."""

from __future__ import annotations

import io
import json
import os
import re
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Any, TypeVar

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.files import decode, parse_json
from pdmd.media import path_inside

T = TypeVar("T")
K = TypeVar("K", bound=Hashable)

SHA256 = re.compile("[0-9a-f]{64}")
MANIFEST, NAME = "manifest", "file name"  # why a sample belongs to its prompt; other reasons are prompts in its name
PATTERN = "pattern"  # of --names
PAIRED = "file name, paired with another folder's"  # its id is then the same in both
NO_SEED = ", without a seed"  # ends the reason if nothing states the seed

MAX_DAMAGED_SHARE = 0.05  # of another tool's samples; if more are damaged, a comparison fails
ROWS_TRIED = 20  # to find the folder that a manifest's paths are relative to


class NotASample(str):
    """The reason why a grid or a copy is left out."""


@dataclass(frozen=True)
class Sample:
    """One file with its prompt and seed; `why` says how the file was matched to them. `file` is relative to the sample
    folder, `sha256` is the file's checksum, and `identity` is the hash of everything that determines the sample. Other
    tools' samples have no identity, and may have no checksum."""

    id: str
    prompt: str
    seed: int
    file: str
    sha256: str | None = None
    identity: str | None = None
    why: str = MANIFEST

    @property
    def only_named(self) -> bool:
        """Whether nothing but the file's name says what it shows."""
        return self.why.removesuffix(NO_SEED) in (NAME, PAIRED)

    @property
    def by_pattern(self) -> bool:
        return self.why.removesuffix(NO_SEED) == PATTERN

    @property
    def states_seed(self) -> bool:
        return not self.why.endswith(NO_SEED)


#: The fields of a line in a manifest.
FIELDS = ("id", "prompt", "seed", "file", "sha256", "identity")


def line(sample: Sample) -> str:
    """A sample's line in the manifest. Its `check` is the checksum of the rest."""
    row = {name: getattr(sample, name) for name in FIELDS}
    check = json_sha256(row)[:16]
    return json.dumps(row | {"check": check}) + "\n"


def read_manifest(path: Path, torn_tail: bool = False) -> list[Sample]:
    """The samples of a manifest. With `torn_tail`, a last line that a killed run left unfinished is skipped.

    Raises UserError, naming the line, for anything else that is not a sample.
    """
    try:
        lines = list(io.StringIO(decode(path.read_bytes())))
    except (OSError, ValueError) as error:
        raise UserError(f"cannot read the manifest {path}: {error}") from None
    samples: list[Sample] = []
    foreign: list[int] = []  # lines without a check, as other tools write them
    for i, text in enumerate(lines, start=1):
        if torn_tail and i == len(lines) and not text.endswith("\n"):
            break
        if not text.strip():
            continue
        try:
            row = parse_json(text)
        except ValueError as error:
            row = error
        if not isinstance(row, dict):
            cause = f" ({row.msg}, column {row.colno})" if isinstance(row, json.JSONDecodeError) else ""
            advice = "write one JSON object on each line, without commas between them or brackets around them"
            raise UserError(f"{path}, line {i}: not a manifest line{cause}; {advice}")
        try:
            checked = {*FIELDS, "check"} == row.keys()  # else another tool wrote it
            row = {name: row.get(name) for name in FIELDS}
            if not checked:
                row |= {
                    "id": str(row["id"]) if type(row["id"]) is int else row["id"],
                    "seed": _as_integer(row["seed"]),
                    "identity": None,
                }
                row["sha256"] = row["sha256"] if SHA256.fullmatch(str(row["sha256"])) else None
            sample = Sample(**row | {"prompt": row["prompt"] or ""})
            types = ((sample.id, str), (sample.prompt, str), (sample.seed, int), (sample.file, str))
            valid = all(isinstance(value, kind) for value, kind in types)
        except (ValueError, AttributeError, TypeError):
            valid = False
        if not valid:
            raise UserError(f"{path}, line {i}: not a manifest line; it needs id, prompt, seed and file")
        if checked and text.strip() != line(sample).strip():
            raise _damaged(path, i)
        foreign += [] if checked else [i]
        samples.append(sample)
    if foreign and len(foreign) < len(samples):  # the other lines are ours
        raise _damaged(path, foreign[0])
    return samples


def is_foreign(path: Path) -> bool:
    """Whether a manifest.jsonl is another tool's own log: its first line is an object without an id and a file."""
    try:
        row = parse_json(decode(path.read_bytes()).lstrip().partition("\n")[0])
    except (OSError, ValueError):
        return False  # reading it says what is wrong
    return isinstance(row, dict) and not row.keys() & {"id", "file", "check"}


def _damaged(path: Path, number: int) -> UserError:
    return UserError(f"{path}, line {number}: damaged, its check does not match; delete the line and run again")


def _as_integer(value: Any) -> Any:
    """A seed as an integer, if it is one. Spreadsheet programs write 3.0 or "3"."""
    if isinstance(value, str) and value.isdecimal():
        return int(value)
    return int(float(value)) if isinstance(value, (str, float)) and float(value).is_integer() else value


def relative(folder: Path, rows: Sequence[Sample]) -> list[Sample]:
    """The rows of another tool's manifest, with files relative to its folder.

    The tool may write absolute paths, paths relative to its working directory, or Windows paths. If none of the files
    is found, the folder was moved or the paths start elsewhere, so their leading folders are stripped.
    """

    def below(above: Path | PurePosixPath, file: str) -> str:
        path = PurePosixPath(file)
        return str(path.relative_to(above)) if path.is_relative_to(above) else file

    files = [row.file for row in rows]  # a backslash may also be part of a name
    files = [file if "\\" not in file or is_file(folder, file) else file.replace("\\", "/") for file in files]
    files = [below(folder.resolve(), file) for file in files]
    if not any(is_file(folder, file) for file in files):
        for file in files[:ROWS_TRIED]:
            if PurePosixPath(file).is_absolute() and os.path.exists(file):
                break  # it is another folder's
            parts = PurePosixPath(file).parts
            tails = (parts[i:] for i in range(1, len(parts)))
            if tail := next((tail for tail in tails if is_file(folder, str(PurePosixPath(*tail)))), None):
                files = [below(PurePosixPath(*parts[: -len(tail)]), file) for file in files]
                break
    return [replace(row, file=file) for row, file in zip(rows, files, strict=True)]


def is_file(folder: Path, file: str) -> bool:
    """Whether the folder has this file or clip. An absolute path, or one through "..", is never inside the folder."""
    try:
        return path_inside(folder, file).exists()
    except UserError:
        return False


def grouped(items: Iterable[T], key: Callable[[T], K]) -> dict[K, list[T]]:
    """Items by their key, in order."""
    groups: dict[K, list[T]] = {}
    for item in items:
        groups.setdefault(key(item), []).append(item)
    return groups
