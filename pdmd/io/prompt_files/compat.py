"""Reads a file of prompts in the ways that earlier versions of pdmd did.

Over time pdmd has learnt to leave out more of what is not a prompt, so the same file can give other prompts today. A
resumed run must continue with the prompts that it began with.

So the run tries each function in READINGS, until one gives the prompts that it has recorded. Each function returns a
`Row` for each prompt, such as ("prompts.txt, line 3", {"text": "a cat"}). It is built from the steps of today's reader:
`raw_rows` parses the file, with a filter for the lines of plain text, and `clean_prompts` removes other programs'
options, such as `--ar 16:9`.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from pdmd.io.prompt_files.caption_folder import folder_rows
from pdmd.io.prompt_files.prompt_file import (
    LineFilter,
    Log,
    clean_prompts,
    prompt_content,
    raw_rows,
    read_rows,
    split_names_at_other_separators,
    without_comments,
    without_notes,
    without_options,
)
from pdmd.io.prompt_files.prompt_table import Row

#: What 0.2.0 left out as options after a prompt. It also matches parts of some sentences.
OPTIONS_OF_0_2 = re.compile(
    r"(?:^|\s+)(?:(?:--|—)[a-z]+[\s=]+[\d.]|--[a-z]+(?=\s*$|\s+--[a-z])|--(?:n|no|neg|i|ei|ci|cn|ctr|style|[cs]ref)\s).*",
    re.IGNORECASE | re.DOTALL,
)


def _earlier_rows(path: Path, filter_lines: LineFilter) -> list[Row]:
    """Return the rows of a file or folder as pdmd read them up to 0.3.0, before any cleaning of the prompts.

    Those versions did not know subfolders, lists of prompts in a folder, or title lines above a table. `filter_lines`
    selects the lines of a text file that are prompts.
    """
    if path.is_dir():
        return folder_rows(path, recursive=False, lists=False)
    return raw_rows(prompt_content(path), str(path), filter_lines, titles=False)


def _as_in_0_15(path: Path) -> list[Row]:
    """Read as the versions up to 0.15.0 did. Of several bars after a file's name, they dropped only the first."""

    def with_file_names(lines: list[Row], name: str, log: Log | None) -> list[Row]:
        return split_names_at_other_separators(without_notes(lines, name, log))

    return clean_prompts(raw_rows(prompt_content(path), str(path), with_file_names), str(path), None)


def _as_in_second_0_3(path: Path) -> list[Row]:
    """Read as the later of the two versions called 0.3.0 did.

    It kept a file's name before a caption as part of the prompt, unless a bar (|) separated them.
    """
    return clean_prompts(raw_rows(prompt_content(path), str(path), without_notes), str(path), None)


def _as_in_0_3(path: Path) -> list[Row]:
    """Read as the earlier of the two versions called 0.3.0 did. It kept LoRA tags, odd spaces and empty prompts."""
    return without_options(_earlier_rows(path, without_notes), str(path), None)


def _as_in_0_2(path: Path) -> list[Row]:
    """Read as 0.2.0 did. It took some sentences for options, and kept notes such as "Negative prompt: ..."."""
    rows = _earlier_rows(path, without_comments)
    return [(where, {**row, "text": OPTIONS_OF_0_2.sub("", row["text"])}) for where, row in rows]


def _with_comments(path: Path) -> list[Row]:
    """Read as the versions before 0.2.0 did, which trained on comments and options too."""
    return _earlier_rows(path, lambda lines, *_: lines)


def _all_lines(path: Path) -> list[Row]:
    """Read as the first release did. It took each line for a prompt, even in a table, and kept a byte order mark."""
    text = prompt_content(path).decode(errors="replace")
    lines = text.replace("\r\n", "\n").replace("\r", "\n").split("\n")
    return [("", {"text": line.strip()}) for line in lines if line.strip()]


def with_only_image(rows: Sequence[Row]) -> list[Row]:
    """Return the rows with only their prompt and the image that pdmd chose up to 0.4.0.

    That image was the column `image`, or else `file_name`, whatever other columns there were.
    """
    return [(where, {"text": row["text"], "image": row.get("image") or row.get("file_name")}) for where, row in rows]


#: Today's reader, then the earlier readers from the newest to the oldest.
READINGS = (read_rows, _as_in_0_15, _as_in_second_0_3, _as_in_0_3, _as_in_0_2, _with_comments, _all_lines)
