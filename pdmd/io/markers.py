"""How pdmd knows its own files: each report, page, comment, plot and sample has a marker that names its kind.

Text ends in a comment with its length and checksum, which show whether somebody has edited it. JSON and CSV have no
room for a marker, and are known by their keys, which no release may change.
"""

from __future__ import annotations

import os
import re
import zlib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.io import compat
from pdmd.io.files import is_device, parse_json, write_bytes

#: The kinds of files. NUMBERS is what `pdmd bench --json` writes, and RESULT is a result.json.
COMPARISON, REPORT, SAMPLE, NUMBERS, RESULT = "comparison", "report", "sample", "numbers", "result"
TEXT_MARKER = re.compile(rb"<!-- pdmd-output: (comparison|report) (\d{1,12}) ([0-9a-f]{8}) -->")
BINARY_MARKER = re.compile(rb"Comment\0pdmd-output: (report|sample)")
PNG = b"\x89PNG"  # how a PNG begins
PNG_END = 12  # the length of a PNG's last chunk, in bytes
#: A marker is sought in this many bytes at either end of a file. Pages may have many megabytes of clips.
END_BYTES = 2**20

COMPARISON_KEYS = {"schema_version", "outcomes", "changes"}
SAME_SEED_KEYS = {"schema_version", "verdict", "tolerance", "pairs"}
SETS_KEYS = {"schema_version", "reference", "sets"}  # with "teacher" a benchmark's, and otherwise a comparison's
RESULT_KEYS = {"schema_version", "generation", "metrics"}
MIXTURE_KEYS = {"shares", "coverage", "weights_tv"}
DRY_RUN_KEYS = {"teacher", "memory_bytes", "disk_bytes"}
PAPER_COLUMNS = b"section,ordering,metric,n,lead (95 % interval),d,"


@dataclass(frozen=True)
class Ownership:
    """What a file is to pdmd. The `kind` of a user's file is empty. A file `is_marked` if it has a marker and is
    mostly pdmd's work, which notes that quote a comment are not."""

    kind: str = ""
    is_edited: bool = False
    is_marked: bool = False

    @property
    def is_disposable(self) -> bool:
        """Whether pdmd can write the whole file again cheaply."""
        return self.kind in (COMPARISON, REPORT, NUMBERS) and not self.is_edited


def marked_text(text: str, kind: str) -> str:
    """Markdown, HTML or XML with the marker as its last line."""
    text = text.removesuffix("\n") + "\n"
    return f"{text}<!-- pdmd-output: {kind} {len(text.encode())} {zlib.crc32(text.encode()):08x} -->\n"


def add_marker(file: Path, kind: str) -> None:
    """Add the marker to a PNG, an MP4 or a numpy file, where their readers skip it."""
    content = file.read_bytes()
    marker = f"Comment\0pdmd-output: {kind}".encode()
    if content.startswith(PNG):
        chunk = len(marker).to_bytes(4) + b"tEXt" + marker + zlib.crc32(b"tEXt" + marker).to_bytes(4)
        write_bytes(file, content[:-PNG_END] + chunk + content[-PNG_END:])
    else:  # as a box of free space in MP4
        write_bytes(file, content + (8 + len(marker)).to_bytes(4) + b"free" + marker)


def owned(path: Path) -> Ownership:
    """What the file at a path is. One that cannot be read counts as the user's."""
    try:
        return _read_ownership(path) if is_file(path) else Ownership()
    except OSError:
        return Ownership()


def is_file(path: Path) -> bool:
    """Whether a path names an ordinary file. /dev/stdout does not, even if it is redirected into one."""
    return os.path.isfile(path) and not is_device(path)


def _read_ownership(path: Path) -> Ownership:
    """Recognise a file by its JSON keys, by its marker, or else by its wording."""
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
    return _from_wording(head)


def _from_text_marker(content: bytes, marker: re.Match[bytes]) -> Ownership:
    """Compare a file's content with the length and the checksum that its marker has recorded."""
    kind, written_length, written_checksum = marker.groups()
    marker_line = marker[0] + b"\n"
    text = content.removesuffix(marker_line)
    is_edited = not content.endswith(marker_line) or zlib.crc32(text) != int(written_checksum, 16)
    is_mostly_pdmds = len(content) - len(marker[0]) <= 2 * int(written_length)
    return Ownership(kind.decode(), is_edited, is_marked=is_mostly_pdmds)


def _from_wording(head: bytes) -> Ownership:
    """Recognise a file without a marker by how it begins: a report of an early version, or the paper's CSV table."""
    if compat.matches(head, compat.COMPARISONS):
        return Ownership(COMPARISON)
    if compat.matches(head, compat.OTHER_REPORTS) or head.startswith(PAPER_COLUMNS):
        return Ownership(REPORT)
    if compat.matches(head, compat.EDITED_COMMENTS):
        return Ownership(COMPARISON, is_edited=True)
    return Ownership()


def _kind_of_json(path: Path) -> str:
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
