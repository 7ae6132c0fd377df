"""Tells the files that pdmd has written from the user's files, so that a command never overwrites the user's work.

`ownership_of` recognises pdmd's files in four ways, and the functions from `marked_text` on write the markers:

- Markdown, HTML, XML and LaTeX end in a marker: a comment with the file's kind, and with the length and the checksum
  of the text, which show whether somebody has edited it.
- Plots and samples have a binary marker with their kind, in a place that image and video readers skip.
- A report's table.csv has no comments, so its last column holds the checksum.
- JSON and other CSV files have no marker. They are recognised by their keys, which no release may change.
"""

import os
import re
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.io.csv_file import spreadsheet_text
from pdmd.io.files import is_device, parse_json, write_bytes

#: The kinds of files. COMPARISON is what `pdmd compare` writes, REPORT is any other report or plot, and SAMPLE is a
#: generated image or clip. NUMBERS is what `pdmd bench --json` writes, and RESULT is a result.json.
COMPARISON, REPORT, SAMPLE, NUMBERS, RESULT = "comparison", "report", "sample", "numbers", "result"
#: Its groups are the kind, and the length in bytes and the CRC-32 of the text before the marker.
TEXT_MARKER = re.compile(rb"<!-- pdmd-output: (comparison|report) (\d{1,12}) ([0-9a-f]{8}) -->")
BINARY_MARKER = re.compile(rb"Comment\0pdmd-output: (report|sample)")
#: The title of a marked CSV file's last column, and a cell of that column. Its group is the CRC-32 of the file's text
#: without these cells.
CSV_MARKER_COLUMN = "pdmd-output"
CSV_MARKER = re.compile(rb"crc32:([0-9a-f]{8})$", re.MULTILINE)
PNG = b"\x89PNG"  # how a PNG begins
PNG_END = 12  # the length of a PNG's last chunk, in bytes
#: A marker is sought in this many bytes at either end of a file. Pages may have many megabytes of clips.
END_BYTES = 2**20

# The keys by which each of pdmd's JSON files is recognised, and the start of the CSV table of the paper's claims.
COMPARISON_KEYS = {"schema_version", "outcomes", "changes"}
SAME_SEED_KEYS = {"schema_version", "verdict", "tolerance", "pairs"}
SETS_KEYS = {"schema_version", "reference", "sets"}  # `pdmd bench` adds the key "teacher", and `pdmd compare` does not
RESULT_KEYS = {"schema_version", "generation", "metrics"}
MIXTURE_KEYS = {"shares", "coverage", "weights_tv"}
DRY_RUN_KEYS = {"teacher", "memory_bytes", "disk_bytes"}
PAPER_COLUMNS = b"section,ordering,metric,n,lead (95 % interval),d,"


@dataclass(frozen=True)
class Ownership:
    """Whose a file is. The defaults describe a file of the user's.

    kind       one of the kinds above if pdmd has written the file, and "" otherwise
    is_edited  whether somebody has changed the file since pdmd wrote it
    is_marked  whether the file has a marker and is mostly pdmd's work. A user's long notes that only quote a report
               have its marker too, but do not count.
    """

    kind: str = ""
    is_edited: bool = False
    is_marked: bool = False

    @property
    def is_disposable(self) -> bool:
        """Whether pdmd can write the whole file again cheaply."""
        return self.kind in (COMPARISON, REPORT, NUMBERS) and not self.is_edited


def ownership_of(path: Path) -> Ownership:
    """Return whose the file at a path is. A file that is missing or cannot be read counts as the user's."""
    try:
        return _read_ownership(path) if is_file(path) else Ownership()
    except OSError:
        return Ownership()


def _read_ownership(path: Path) -> Ownership:
    """Recognise a file by its JSON keys, by its marker, or by the columns of the paper's table."""
    with path.open("rb") as file:
        head = file.read(END_BYTES)
        file.seek(max(len(head), path.stat().st_size - END_BYTES))
        head_and_tail = head + file.read()
    if head.startswith(b"{"):
        kind = _kind_of_json(path)
        if kind:
            return Ownership(kind)
    if marker := TEXT_MARKER.search(head_and_tail):
        return _from_text_marker(path.read_bytes(), marker)
    if marker := BINARY_MARKER.search(head_and_tail[-64:]):
        return Ownership(marker[1].decode(), is_marked=True)
    has_marker_column = head.partition(b"\n")[0].endswith(f",{CSV_MARKER_COLUMN}".encode())
    if has_marker_column:
        return _from_csv_marker(path.read_bytes())
    return Ownership(REPORT) if head.startswith(PAPER_COLUMNS) else Ownership()


def _from_text_marker(content: bytes, marker: re.Match[bytes]) -> Ownership:
    """Compare a file's content with the length and the checksum that its marker has recorded.

    The file counts as mostly pdmd's work if its text is at most twice as long as the text that pdmd wrote. A LaTeX
    table is meant to be edited, so after any edit it counts as the user's work, and no later copy replaces it.
    """
    kind, written_length, written_checksum = marker.groups()
    marker_line = marker[0] + b"\n"
    text = content.removesuffix(marker_line)
    is_edited = not content.endswith(marker_line) or zlib.crc32(text) != int(written_checksum, 16)
    is_mostly_pdmds = len(content) - len(marker[0]) <= 2 * int(written_length)
    is_edited_latex = is_edited and b"\n% " + marker[0] in content
    return Ownership(kind.decode(), is_edited, is_marked=is_mostly_pdmds and not is_edited_latex)


def _from_csv_marker(content: bytes) -> Ownership:
    """Compare a CSV file's content with the checksum in its last column.

    The marker has no length, so an edited file never counts as mostly pdmd's work, and no later copy replaces it.
    """
    checksum = zlib.crc32(CSV_MARKER.sub(b"", content))
    is_edited = set(CSV_MARKER.findall(content)) != {b"%08x" % checksum}
    return Ownership(REPORT, is_edited, is_marked=not is_edited)


def _kind_of_json(path: Path) -> str:
    """Return the kind of a JSON file by its keys, or "" if it is not one of pdmd's."""
    try:
        content: dict[str, Any] = parse_json(path.read_bytes())
    except ValueError:
        return ""
    if _has_keys(content, SETS_KEYS):
        return NUMBERS if "teacher" in content else COMPARISON
    if _has_keys(content, SAME_SEED_KEYS) or _has_keys(content, COMPARISON_KEYS):
        return COMPARISON
    if _has_keys(content, RESULT_KEYS):
        return RESULT
    if _has_keys(content, DRY_RUN_KEYS):
        return REPORT
    # `pdmd bench --json` writes a result for each model.
    if content and all(_has_keys(value, RESULT_KEYS) or _has_keys(value, MIXTURE_KEYS) for value in content.values()):
        return NUMBERS
    return ""


def _has_keys(content: object, keys: set[str]) -> bool:
    return isinstance(content, dict) and keys <= content.keys()


def marked_text(text: str, kind: str) -> str:
    """Return Markdown, HTML or XML with the marker as its last line."""
    return _with_marker(text.removesuffix("\n") + "\n", kind)


def marked_latex(text: str) -> str:
    """Return a report in LaTeX with the marker in a comment, as its last line."""
    return _with_marker(text.removesuffix("\n") + "\n% ", REPORT)


def marked_csv(rows: Sequence[Sequence[object]]) -> str:
    """Return a report's header and rows as CSV for spreadsheets, with the marker in a further column."""
    header, *body = rows

    def text_with(marker: str) -> str:
        marked_rows = [[*row, marker] for row in body]
        return spreadsheet_text([[*header, CSV_MARKER_COLUMN], *marked_rows])

    checksum = zlib.crc32(text_with("").encode())
    return text_with(f"crc32:{checksum:08x}")


def _with_marker(text: str, kind: str) -> str:
    return f"{text}<!-- pdmd-output: {kind} {len(text.encode())} {zlib.crc32(text.encode()):08x} -->\n"


def add_marker(file: Path, kind: str) -> None:
    """Add the marker to a PNG, an MP4 or a numpy file, where their readers skip it."""
    content = file.read_bytes()
    marker = f"Comment\0pdmd-output: {kind}".encode()
    if content.startswith(PNG):  # as a text chunk before the last chunk
        chunk = len(marker).to_bytes(4) + b"tEXt" + marker + zlib.crc32(b"tEXt" + marker).to_bytes(4)
        write_bytes(file, content[:-PNG_END] + chunk + content[-PNG_END:])
    else:  # as a box of free space in MP4
        write_bytes(file, content + (8 + len(marker)).to_bytes(4) + b"free" + marker)


def is_file(path: Path) -> bool:
    """Return whether a path names an ordinary file. /dev/stdout does not, even if it is redirected into a file."""
    return os.path.isfile(path) and not is_device(path)
