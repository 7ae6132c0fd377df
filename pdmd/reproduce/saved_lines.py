"""Reads and writes the saved results of `pdmd reproduce`: OUT/results/STEM.jsonl, with one line of JSON per model.

Training a student takes minutes to hours, but its result is only a few kilobytes, so results are committed. A clone
can then redraw the tables without training. Each line ends with its sha256, so that an edited line is noticed.

The repository has these files compressed, as STEM.jsonl.gz. A compressed file is only read, and only while there is no
STEM.jsonl. The first new result writes STEM.jsonl with all lines.
"""

import gzip
import json
import zlib
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.files import parse_json, wait_for_lock, write_text

from .students import ReproduceOptions


def lines_file(options: ReproduceOptions, file_stem: str) -> Path:
    """Return the path of the file with one kind of results, such as "images", "motion", "freeze" or "modes"."""
    return options.out / "results" / f"{file_stem}.jsonl"


def read_line(options: ReproduceOptions, file_stem: str, model_name: str) -> dict[str, Any] | None:
    """Return the model's parsed line, or None if there is none. Raises UserError if the line was edited."""
    file = file_to_read(lines_file(options, file_stem))
    text = next((line for line in _lines(file) if _model_in(line) == model_name), None)
    if text is None:
        return None
    try:
        row = parse_json(text)
        saved_checksum = row.pop("sha256")
        intact = saved_checksum == json_sha256(row)
    except ValueError, KeyError, AttributeError:
        intact = False
    if not intact:
        raise UserError(f"{file}: the line of {model_name} was changed; restore it, or delete it to measure again")
    return row


def write_line(options: ReproduceOptions, file_stem: str, model_name: str, content: Mapping[str, Any]) -> None:
    """Write `content` as the model's line, replacing an earlier line. The file stays sorted by name."""
    row = {"model": model_name, **content}
    line = json.dumps(row | {"sha256": json_sha256(row)}) + "\n"
    options.runs.mkdir(parents=True, exist_ok=True)
    with (options.runs / "results.lock").open("ab") as lock:
        wait_for_lock(lock)  # another process may be saving a result
        file = lines_file(options, file_stem)
        others = [text for text in _lines(file_to_read(file)) if _model_in(text) != model_name]
        write_text(file, "".join(sorted([*others, line], key=_model_in)))


def all_lines(options: ReproduceOptions) -> set[str]:
    """Return the lines of all readable files of results. Each line is one measurement of a model."""
    lines: set[str] = set()
    for path in options.out.glob("results/*.jsonl*"):
        plain = path.with_name(path.name.removesuffix(".gz"))
        if plain.suffix == ".jsonl":
            with suppress(UserError):  # a damaged file only stops the tables that need it
                lines.update(_lines(file_to_read(plain)))
    return lines


def file_to_read(file: Path) -> Path:
    """Return the file of results itself, or its compressed copy if only the copy exists."""
    compressed = file.with_name(f"{file.name}.gz")
    return compressed if compressed.is_file() and not file.is_file() else file


def _lines(file: Path) -> list[str]:
    """Return the lines of a plain or compressed file, or [] if it is absent. Raises UserError if it is damaged."""
    if not file.is_file():
        return []
    try:
        text = _decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_text(encoding="utf-8")
    except (gzip.BadGzipFile, EOFError, zlib.error, UnicodeDecodeError) as error:
        raise UserError(f"{file} is damaged; restore it, or delete it to measure again") from error
    return text.splitlines(keepends=True)


@lru_cache(maxsize=1)  # a table looks up hundreds of lines in one file
def _decompress(content: bytes) -> str:
    # gzip accepts an empty file. It would pass for a file without results, and every student would be trained again.
    if not content:
        raise EOFError("the file is empty")
    return gzip.decompress(content).decode("utf-8")


def _model_in(line: str) -> str:
    """Return the model's name in a line, without parsing the whole line."""
    return line.partition('"model": "')[2].partition('"')[0]
