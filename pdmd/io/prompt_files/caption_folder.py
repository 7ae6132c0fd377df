"""Reads the prompts in a folder.

Usually the folder is a data set with a caption beside each clip or image, such as cat.txt beside cat.mp4. It may also
hold text files alone: each is then one caption, or a list with one prompt per line.
"""

from collections.abc import Callable, Iterable
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.files import decode, is_clutter
from pdmd.io.prompt_files.foreign_prompts import MEDIA, are_file_names
from pdmd.io.prompt_files.prompt_table import Row

CAPTIONS = (".txt", ".caption")  # the endings of captions beside clips or images
#: Without clips beside them, files that all have at least this many lines are lists of prompts.
LIST_LINES = 3


def folder_rows(
    folder: Path,
    log: Callable[[str], object] | None = None,
    recursive: bool = True,
    lists: bool = True,
    skip_file_lists: bool = True,
) -> list[Row]:
    """Return the prompts in a folder and, if `recursive`, in its subfolders.

    A row has the prompt's place for messages, and its values: ("cat.txt", {"text": "a cat", "file_name": "/cat.mp4"}).

    If any text file has a clip or an image beside it, the text files without one are ignored. With `lists` turned off,
    no file is read as a list. A data set's list of its own files is skipped. `log` gets a message if some clips or
    images have no caption.

    Raises UserError if there is no prompt, or if a file cannot be read.
    """
    files = sorted(_visible_files(folder, recursive))
    media_by_stem = {path.with_suffix(""): path.absolute() for path in files if path.suffix.lower() in MEDIA}
    text_files = [path for path in files if path.suffix.lower() in CAPTIONS]
    beside_media = [path for path in text_files if path.with_suffix("") in media_by_stem]
    texts = {path: _read(path) for path in beside_media or text_files}
    if skip_file_lists and not beside_media:
        texts = {path: text for path, text in texts.items() if not _lists_files(path, text)}
    are_lists = lists and not beside_media and all(_is_list(text) for text in texts.values())

    rows: list[Row] = []
    for path, text in texts.items():
        if are_lists:
            rows += _list_rows(path, text)
        elif text.strip():
            values = {"text": " ".join(text.split())}
            if beside_media:
                values["file_name"] = str(media_by_stem[path.with_suffix("")])
            rows.append((str(path), values))
    if not rows:
        raise UserError(f"{folder} has no captions: it needs a .txt file for each clip, or name a file of prompts")
    if log and beside_media:
        _report_uncaptioned(media_by_stem, rows, log)
    return rows


def _lists_files(path: Path, text: str) -> bool:
    return are_file_names([row["text"] for _, row in _list_rows(path, text)])


def _report_uncaptioned(media_by_stem: dict[Path, Path], rows: list[Row], log: Callable[[str], object]) -> None:
    """Name the clips and images without a caption. A subfolder without any captions, such as masks/, does not count."""
    captioned = {Path(row["file_name"]) for _, row in rows}
    folders = {file.parent for file in captioned}
    uncaptioned = [stem for stem, file in media_by_stem.items() if file.parent in folders and file not in captioned]
    if uncaptioned:
        share = f"{len(uncaptioned):,} of {len(uncaptioned) + len(captioned):,} clips or images"
        log(f"{share} are left out, because they have no caption; write one in {uncaptioned[0]}.txt, and so on")


def _list_rows(path: Path, text: str) -> list[Row]:
    """Return a row for each line of a list of prompts, except for blank lines and comments."""
    rows: list[Row] = []
    for number, line in enumerate(text.split("\n"), start=1):
        prompt = line.strip()
        if prompt and not prompt.startswith("#"):
            rows.append((f"{path}, line {number}", {"text": prompt}))
    return rows


def _visible_files(folder: Path, recursive: bool) -> Iterable[Path]:
    for path in folder.iterdir():
        if is_clutter(path.name):
            continue
        if recursive and path.is_dir() and not path.is_symlink():
            yield from _visible_files(path, recursive)
        else:
            yield path


def _read(path: Path) -> str:
    try:
        return decode(path.read_bytes())
    except (OSError, ValueError) as error:
        raise UserError(f"cannot read prompts {path}: {error}") from error


def _is_list(text: str) -> bool:
    """Return whether a text has a prompt in each line, and is not one caption of several paragraphs.

    Paragraphs have blank lines between them, so that about every other line is blank. A list has fewer blank lines.
    """
    lines = text.strip().split("\n")
    blank_lines = [line for line in lines if not line.strip()]
    return len(lines) >= LIST_LINES and 2 * len(blank_lines) < len(lines) - 1
