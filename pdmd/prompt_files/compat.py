"""How earlier versions read files of prompts. A resumed run uses the reader that gives the prompts it began with."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from pdmd.prompt_files.caption_folder import folder_rows
from pdmd.prompt_files.prompt_file import (
    LineFilter,
    clean_prompts,
    prompt_content,
    raw_rows,
    read_rows,
    without_comments,
    without_notes,
    without_options,
)
from pdmd.prompt_files.prompt_table import Row

#: What 0.2.0 left out as options after a prompt. It also matches parts of some sentences.
OPTIONS_OF_0_2 = re.compile(
    r"(?:^|\s+)(?:(?:--|—)[a-z]+[\s=]+[\d.]|--[a-z]+(?=\s*$|\s+--[a-z])|--(?:n|no|neg|i|ei|ci|cn|ctr|style|[cs]ref)\s).*",
    re.IGNORECASE | re.DOTALL,
)


def _earlier_rows(path: Path, filter_lines: LineFilter) -> list[Row]:
    """The rows of a file or folder. Up to 0.3.0 pdmd knew no subfolders, no lists in a folder, and no title lines."""
    if path.is_dir():
        return folder_rows(path, recursive=False, lists=False)
    return raw_rows(prompt_content(path), str(path), filter_lines, titles=False)


def _as_in_second_0_3(path: Path) -> list[Row]:
    """The second 0.3.0 kept a file's name before its caption, unless a bar separated them."""
    return clean_prompts(raw_rows(prompt_content(path), str(path), without_notes), str(path), None)


def _as_in_0_3(path: Path) -> list[Row]:
    """The first 0.3.0 kept LoRA tags, odd spaces and empty prompts."""
    return without_options(_earlier_rows(path, without_notes), str(path), None)


def _as_in_0_2(path: Path) -> list[Row]:
    """0.2.0 took some sentences for options, and kept the notes of image programs."""
    rows = _earlier_rows(path, without_comments)
    return [(where, {**row, "text": OPTIONS_OF_0_2.sub("", row["text"])}) for where, row in rows]


def _with_comments(path: Path) -> list[Row]:
    """Before 0.2.0, comments and options were trained on."""
    return _earlier_rows(path, lambda lines, *_: lines)


def _all_lines(path: Path) -> list[Row]:
    """The first release trained on each line of a table, with its byte order mark."""
    text = prompt_content(path).decode(errors="replace")
    lines = text.replace("\r\n", "\n").replace("\r", "\n").split("\n")
    return [("", {"text": line.strip()}) for line in lines if line.strip()]


def with_only_image(rows: Sequence[Row]) -> list[Row]:
    """Up to 0.4.0, a prompt's image was its `image`, or else its `file_name`, whatever other columns there were."""
    return [(where, {"text": row["text"], "image": row.get("image") or row.get("file_name")}) for where, row in rows]


#: Today's reader, then the earlier readers from the newest to the oldest.
READINGS = (read_rows, _as_in_second_0_3, _as_in_0_3, _as_in_0_2, _with_comments, _all_lines)
