"""Finds the prompts with which an earlier release began a run. The run has recorded only their checksum.

pdmd has learnt to leave out more of what is not a prompt, so the same file can give other prompts today. A resumed run
tries each reader in READINGS, until one gives the recorded prompts. A reader returns a `Row` for each prompt, such as
("prompts.txt, line 3", {"text": "a cat"}), and is built from the steps of today's reader.
"""

import re
from collections.abc import Callable, Sequence
from importlib.resources import files
from pathlib import Path

import numpy as np

from pdmd.domains.captions import compose
from pdmd.errors import UserError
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

#: Whether a run crops images of another shape. Up to 0.19.0 it did not, and such a run continues as it began.
CROPPINGS = True, False
#: What 0.2.0 left out as options after a prompt. It also matches parts of some sentences.
OPTIONS_OF_0_2 = re.compile(
    r"(?:^|\s+)(?:(?:--|—)[a-z]+[\s=]+[\d.]|--[a-z]+(?=\s*$|\s+--[a-z])|--(?:n|no|neg|i|ei|ci|cn|ctr|style|[cs]ref)\s).*",
    re.IGNORECASE | re.DOTALL,
)


def prompts_of_file[T](
    path: Path, if_recorded: Callable[[Sequence[Row]], T | None], with_images: bool, warn: Log | None
) -> T | None:
    """Return a run's prompts as an earlier release read them from a file; None if no release read them so.

    `if_recorded` returns the prompts in some rows if they have the recorded checksum, and otherwise None.
    """
    for read_as in READINGS:
        try:
            rows = read_as(path)
        except UserError:
            continue
        if prompts := if_recorded(rows):
            return prompts
        if with_images and (prompts := if_recorded(_with_only_image(rows))):
            if warn:
                warn(
                    f"begun with an older pdmd, which took the results in {path} for the images to edit: the run "
                    "continues with them; to train on the sources, start it again with another --out"
                )
            return prompts
    return None


def built_in_captions(count: int, seed: int, clips: bool) -> list[list[str]]:
    """Return the lists of default prompts that earlier releases had.

    0.4.0 did not shorten its composed captions. Before them, pdmd took random lines of prompts/training.txt.
    """
    lines = files("pdmd.prompts").joinpath("training.txt").read_text(encoding="utf-8").splitlines()
    random_lines = [lines[i] for i in np.random.default_rng(seed).permutation(len(lines))[:count]]
    return [compose(count, seed, clips=clips), random_lines]


def _earlier_rows(path: Path, filter_lines: LineFilter) -> list[Row]:
    """Return the rows of a file or folder as pdmd read them up to 0.3.0, before any cleaning of the prompts.

    Those versions did not know subfolders, lists of prompts in a folder, or title lines above a table. `filter_lines`
    selects the lines of a text file that are prompts.
    """
    if path.is_dir():
        return folder_rows(path, recursive=False, lists=False, skip_file_lists=False)
    return raw_rows(prompt_content(path), str(path), filter_lines, titles=False)


def _as_in_0_19(path: Path) -> list[Row]:
    """Read as the versions up to 0.19.0 did. In a folder, they took a data set's list of its files for prompts too."""
    if not path.is_dir():
        return read_rows(path)
    return clean_prompts(folder_rows(path, skip_file_lists=False), str(path), None)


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


def _with_only_image(rows: Sequence[Row]) -> list[Row]:
    """Return the rows with only their prompt and the image that pdmd chose up to 0.4.0.

    That image was the column `image`, or else `file_name`, whatever other columns there were.
    """
    return [(where, {"text": row["text"], "image": row.get("image") or row.get("file_name")}) for where, row in rows]


#: The readers from the newest to the oldest. Up to 0.17.0, a run took all of today's rows, whatever its `prompt_count`.
READINGS = (read_rows, _as_in_0_19, _as_in_0_15, _as_in_second_0_3, _as_in_0_3, _as_in_0_2, _with_comments, _all_lines)
