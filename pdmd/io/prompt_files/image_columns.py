"""Finds the columns of a file of prompts that name the images that a model starts from.

Image-to-video models and editing models need an image with each prompt, and data sets have many names for that column.
There are two kinds. A DESCRIBED column, such as `image`, names the image or clip that the prompt describes. A column in
SOURCES, such as `edit_image`, names an image that is to be edited.

Data sets for editing have both kinds, and their `image` is the result of the edit. A student learns from its teacher
and not from that result, so it needs only the source.

A `Row` is a prompt's place in its file and its cells, such as ("a.csv, line 2", {"text": "a cat", "image": "1.png"}).
"""

import os
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.files import typed_path
from pdmd.io.prompt_files.prompt_table import ENDINGS, STILLS, TEXT, Row

#: The images to edit, as DiffSynth-Studio, musubi-tuner and diffusers' scripts name them. Several references may have
#: numbered columns, such as control_path_0 and control_path_1.
SOURCES = ("edit_image", "kontext_images", "control_path", "input_image", "original_image", "source_image")
#: The image or clip that a prompt describes. If a row has several of these columns, the first in this order counts.
DESCRIBED = ("image", "file_name", "images", "input_image", "image_path", "video", "video_path")
#: The columns under which data sets name the file that a caption belongs to.
FILE_COLUMNS = "file_name", "filename", "file", "path", "video", "video_path", "media_path", "image_path"
#: A name in a list that a table has as text, such as ["a.png", "b.png"].
QUOTED = re.compile(r"\"([^\"]+)\"|'([^']+)'")


def image_columns(rows: Sequence[Row], edits: bool) -> list[list[str]]:
    """Return, for each row, the columns that name its images. `edits` is True for a model that edits images.

    An editing model takes its images from a column in SOURCES, if any row has such a column. A row that lacks it cannot
    fall back on `image`, which would be the result of the edit. In all other cases, a column in DESCRIBED is used.

    Raises UserError, with the place in the file, if a row names no image.
    """
    source = _source_name(rows) if edits else None
    columns_by_row = []
    for where, row in rows:
        columns = _columns_with_images(row, source)
        if not columns:
            name = source or "image"
            candidates = unused_columns([(where, row)], DESCRIBED)
            advice = f": if that is {candidates[0]!r}, call this column {name!r}" if candidates else ""
            raise UserError(f"{where}: {name!r} is missing; the model needs an image with each prompt{advice}")
        columns_by_row.append(columns)
    return columns_by_row


def source_images(rows: Sequence[Row]) -> list[list[str]]:
    """Return the file names of each row's images to edit, or an empty list if the rows have no column in SOURCES."""
    if _source_name(rows) is None:
        return []
    columns_by_row = image_columns(rows, edits=True)
    return [row_images(row, columns) for (_, row), columns in zip(rows, columns_by_row, strict=True)]


def described_images(rows: Sequence[Row]) -> list[list[str]]:
    """Return the file names of the images that each row's prompt describes. A row without any gets an empty list."""
    return [row_images(row, _columns_with_images(row, source=None)) for _, row in rows]


def row_images(row: Mapping[str, Any], columns: Sequence[str]) -> list[str]:
    """Return the file names in these columns of a row."""
    names = []
    for column in columns:
        names += file_names(row[column])
    return names


def file_names(cell: Any) -> list[str]:
    """Return the file names in a cell, which holds one name or a list of names. Anything else gives an empty list."""
    if isinstance(cell, list):
        return cell if all(isinstance(name, str) and name for name in cell) else []
    if not isinstance(cell, str) or not cell:
        return []
    if cell.startswith("[") and cell.endswith("]"):
        return [double_quoted or single_quoted for double_quoted, single_quoted in QUOTED.findall(cell)]
    return [cell]


def is_file_column(column: str) -> bool:
    """Return whether pdmd knows a column as one that names images or clips."""
    return is_source_column(column) or _is_described_column(column)


def _is_described_column(column: str) -> bool:
    return column in FILE_COLUMNS or column in _described_columns([column])


def check_files_are_used(
    rows: Sequence[Row], path: Path, model: str, takes_images: bool, frames: int, advice: str = ""
) -> None:
    """Raise UserError if a column names images or clips that a model would not get, whatever the column is called.

    The exception is a data set's own file, which its caption describes, as in `video`. That is no input, but a result.
    For a model that makes clips, still images in a column such as `image` are first frames. Those in `file_name` are
    not, since video models are often fine-tuned on a data set of images.

    `frames` is the length of the model's samples, or 0 if that is unknown. `advice` says how the files could be used.
    """
    if path.is_dir() or path.suffix.lower() == ".txt":  # these have no columns that the user could remove
        return
    used = _used_columns(rows, takes_images, edits=frames == 1)
    for column in unused_columns(rows, used, path.parent):
        files = _files_in(rows, column, path.parent)
        are_stills = all(name.lower().endswith(STILLS) for _, name in files)
        are_first_frames = are_stills and frames > 1 and not takes_images and column not in FILE_COLUMNS
        if is_source_column(column) or not _is_described_column(column) or are_first_frames:
            where, name = files[0]
            raise UserError(
                f"{where}: {model} would not get the file {name!r} in the column {column!r}{advice}; to go on without "
                "these files, remove that column"
            )


def _used_columns(rows: Sequence[Row], takes_images: bool, edits: bool) -> set[str]:
    source = _source_name(rows) if edits else None
    used: set[str] = set()
    for _, row in rows if takes_images else ():
        used.update(_columns_with_images(row, source))
    return used


def is_source_column(column: str) -> bool:
    """Return whether a column has one of the names in SOURCES, in any spelling."""
    return any(_numbered_columns(name, [column]) for name in SOURCES)


def unused_file_columns(rows: Sequence[Row], takes_images: bool, edits: bool) -> list[str]:
    """Return the columns of images or clips that pdmd knows, but that this model does not use, to tell the user.

    An example is the column `video` with a text-to-video model. In pdmd's own prompts, the column `image` describes a
    first frame in words. Such a column names no file, so it is not returned.
    """
    used = _used_columns(rows, takes_images, edits)
    filled: dict[str, None] = {}  # an ordered set
    for _, row in rows:
        for column, cell in row.items():
            if cell and (column != "image" or any(text.lower().endswith(ENDINGS) for text in _texts_in(cell))):
                filled[column] = None
    return [column for column in filled if column not in used and is_file_column(column)]


def unused_columns(rows: Sequence[Row], used: Collection[str], folder: Path = Path()) -> list[str]:
    """Return the columns that name images or clips, apart from those that are `used` and those that hold prompts.
    Their paths are relative to `folder`."""
    columns: dict[str, None] = {}  # an ordered set
    for _, row in rows:
        columns |= dict.fromkeys(row)
    return [column for column in columns if column not in (*used, *TEXT) and _files_in(rows, column, folder)]


def _files_in(rows: Sequence[Row], column: str, folder: Path) -> list[tuple[str, str]]:
    """Return the place and the name of each image or clip in a column.

    A text with spaces may be a path, as "my clips/a cat.mp4" is, or a note, as "better than the old render.png" is. It
    counts as a path if pdmd knows the column, if the column has several texts that all end like files, or if it exists.
    """
    texts: list[tuple[str, str]] = []
    for where, row in rows:
        texts += [(where, text) for text in _texts_in(row.get(column))]
    candidates = [(where, text) for where, text in texts if _ends_like_file(text)]
    if is_file_column(column) or len(candidates) == len(texts) > 1:
        return candidates
    return [(where, text) for where, text in candidates if " " not in text or os.path.isfile(typed_path(text, folder))]


def _ends_like_file(text: str) -> bool:
    """Return whether a text ends in the name of an image or a clip. The bare ending in "send it as .png" is no name."""
    return text.lower().endswith(ENDINGS) and not text.rpartition(".")[0].endswith(" ")


def _texts_in(cell: Any) -> list[str]:
    """Return the texts in a cell, at any depth. Hugging Face stores an image as {"bytes": null, "path": "1.png"}."""
    if not isinstance(cell, Mapping | list):
        return file_names(cell)
    texts = []
    for item in cell.values() if isinstance(cell, Mapping) else cell:
        texts += _texts_in(item)
    return texts


def _columns_with_images(row: Mapping[str, Any], source: str | None) -> list[str]:
    """Return the columns in which a row names its images.

    With a `source` such as "control_path", these are all filled columns of that name, with or without a number.
    Otherwise only the first filled column in DESCRIBED counts.
    """
    candidates = _numbered_columns(source, row) if source else _described_columns(row)
    filled = [column for column in candidates if file_names(row.get(column))]
    return filled if source else filled[:1]


def _source_name(rows: Sequence[Row]) -> str | None:
    """Return the first of the SOURCES that any row has filled in, or None if there is none."""
    filled_columns: set[str] = set()
    for _, row in rows:
        filled_columns.update(column for column, cell in row.items() if file_names(cell))
    for name in SOURCES:
        if _numbered_columns(name, filled_columns):
            return name
    return None


def _numbered_columns(name: str, columns: Collection[str]) -> list[str]:
    """Return the columns that are called `name`, with or without a number, in the order of their numbers.

    An example is ["control_path", "control_path_0", "control_path_1"].
    """
    numbers = {}
    for column in columns:
        if match := re.fullmatch(rf"{_normalised(name)}(\d{{0,4}})", _normalised(column)):
            numbers[column] = int(match[1] or -1)
    return sorted(numbers, key=lambda column: numbers[column])


def _described_columns(columns: Collection[str]) -> list[str]:
    """Return all names in DESCRIBED, followed by those `columns` that spell one of them in another way."""
    names = [_normalised(name) for name in DESCRIBED]
    other_spellings = [column for column in columns if _normalised(column) in names and column not in DESCRIBED]
    other_spellings.sort(key=lambda column: names.index(_normalised(column)))
    return [*DESCRIBED, *other_spellings]


def _normalised(column: str) -> str:
    """Return a column's name without case and separators, so that Edit Image, edit-image and editImage are equal."""
    return re.sub(r"[\s_-]", "", column.casefold())
