"""Reads prompts from a table: CSV or TSV as spreadsheets write them, or Parquet.

A table needs a header with exactly one column for the prompt, under one of the names in TEXT. The readers return rows
whose keys are the column names in lower case, with the prompt under "text".
"""

import csv
import io
import re
from collections.abc import Iterator
from decimal import Decimal
from typing import Any
from uuid import UUID

from pdmd.errors import UserError, first_line, visible
from pdmd.io.csv_file import as_written
from pdmd.io.libraries.installed import install_command, version_of

#: A table's file ending -> the characters that may separate its cells, with the usual one first.
TABLES = {".csv": ",;\t", ".tsv": "\t,;"}
#: The bytes that a Parquet file begins with, and its usual ending.
PARQUET, PARQUET_ENDING = b"PAR1", ".parquet"
#: The names of a column or a JSON key that holds the prompt. The last two are VBench's and Open-Sora's.
TEXT = ("text", "prompt", "caption", "prompt_en", "cap")
#: The endings of still images, and those of all images and clips, by which a column of files is recognised.
STILLS = (".png", ".jpg", ".jpeg", ".webp", ".bmp", ".tif", ".tiff", ".avif", ".heic")
ENDINGS = (*STILLS, ".mp4", ".mov", ".mkv", ".avi", ".webm", ".gif", ".m4v", ".mpg", ".mpeg")
MAX_TITLE_LINES = 10  # above a table's header
MAX_HEADER_WORDS = 3  # in the name of a column

#: Where a prompt stands, such as "p.csv, line 3", and its values. "text" is the prompt.
Row = tuple[str, dict[str, Any]]


def table_rows(text: str, name: str, separators: str) -> list[Row]:
    """Return the rows of a CSV or TSV table, read with the first of the `separators` that works.

    If none works, raises the UserError of the likeliest separator: the one that is most frequent in the first line.
    """
    dialects: list[tuple[str, str | None]] = [(separator, '"') for separator in separators]
    if separators[0] == "\t" or "\t" in text:
        # Some TSV files, such as PartiPrompts, use quotation marks as ordinary text. So also try tabs without quoting.
        dialects.append(("\t", None))
    failures = []
    for separator, quote in dialects:
        try:
            return list(_rows_with_separator(text, name, separator, quote))
        except UserError as error:
            failures.append((separator, error))
    top_line = text.lstrip("\n").partition("\n")[0]
    _, likeliest_error = max(failures, key=lambda failure: top_line.count(failure[0]))
    raise likeliest_error


def _rows_with_separator(text: str, name: str, separator: str, quote: str | None) -> Iterator[Row]:
    """Yield the rows of a table in one dialect, without their empty cells. Raises UserError if the dialect is wrong.

    `quote` is the character that encloses a cell, or None if quotation marks are ordinary text.
    """
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=separator, quotechar=quote, strict=True)
    header: list[str] = []
    prompt_column = ""
    try:
        for raw_cells in reader:
            cells = [as_written(cell.strip()) for cell in raw_cells]  # drops the apostrophe that escapes a formula
            if not any(cells):
                continue
            if not header:
                if not cells[0].startswith("sep="):  # such a line is a hint for Excel, and the header follows it
                    header = [cell.casefold() for cell in cells]
                    prompt_column = _prompt_column(header, cells, name)
                continue
            where = f"{name}, line {reader.line_num}"
            _check_cells(cells, len(header), separator, quote, where)
            values = {column: cell for column, cell in zip(header, cells, strict=False) if column and cell}
            values.pop("tags", None)  # a prompt's tags must be a list, which a cell cannot be
            yield where, {**values, "text": values.get(prompt_column, "")}
    except csv.Error as error:
        raise UserError(f"{name}, line {reader.line_num}: not a valid table ({error})") from error


def _check_cells(cells: list[str], column_count: int, separator: str, quote: str | None, where: str) -> None:
    """Raise UserError if a row was split into the wrong cells."""
    if any(cells[column_count:]):
        raise UserError(f"{where}: it has more cells than the first row; put quotes around text with {separator!r}")
    # A short row that ends in an open quotation mark shows that the file does use quoting, so `quote=None` is wrong.
    ends_in_open_quote = cells[-1].startswith('"') and cells[-1].count('"') % 2 == 1
    if quote is None and len(cells) < column_count and ends_in_open_quote:
        raise UserError(f"{where}: a quoted cell continues on the next line")


def check_no_joined_rows(rows: list[Row]) -> None:
    """Raise UserError if a cell has tabs and line breaks, as it does when quotation marks in a TSV file are text."""
    for where, row in rows:
        if any("\t" in cell and "\n" in cell for cell in row.values()):
            raise UserError(f"{where}: quotation marks join several rows into one cell; save the prompts as .jsonl")


def _prompt_column(header: list[str], original_names: list[str], name: str) -> str:
    """Return the name of the prompt's column in a lower-case `header`.

    Raises UserError unless there is exactly one such column. The message lists all columns by their `original_names`.
    """
    candidates = [column for column in header if column in TEXT]
    if len(candidates) == 1:
        return candidates[0]
    if candidates:
        problem = f"has {' and '.join(candidates)}, so rename one"
    else:
        problem = "needs a column called text, prompt or caption"
    all_columns = ", ".join(column for column in original_names if column)
    raise UserError(f"{name} {problem}; its columns are: {visible(all_columns)}")


def title_lines(text: str, separators: str) -> int:
    """Return how many lines of a title stand above a table's header, or 0 if no header is among the first lines.

    The result is also 0 if only blank lines and Excel's hint "sep=;" stand above it, because `table_rows` skips these.
    """
    first_lines = text.split("\n", MAX_TITLE_LINES + 1)[: MAX_TITLE_LINES + 1]
    for index, line in enumerate(first_lines):
        if _is_header(line, separators):
            above = "\n".join(first_lines[:index])
            is_blank_or_hint = re.fullmatch(r"\s*(sep=.\s*)?", above)
            return 0 if is_blank_or_hint else index
    return 0


def _is_header(line: str, separators: str) -> bool:
    """Return whether a line has only short cells, of which one is named like a column of prompts."""
    cells = [cell.strip(' "').casefold() for cell in re.split(f"[{separators}]", line)]
    return any(cell in TEXT for cell in cells) and all(len(cell.split()) <= MAX_HEADER_WORDS for cell in cells)


def parquet_rows(content: bytes, name: str) -> list[Row]:
    """Return the rows of a Parquet file. Raises UserError if the file cannot be read.

    Only the prompts, their ids and the names of images or clips are kept, because other columns can be large.
    """
    try:
        from pyarrow.parquet import ParquetFile
    except ImportError as error:
        advice = first_line(error) if version_of("pyarrow") else f"run: {install_command({'pyarrow': None})}"
        raise UserError(f"cannot read prompts {name}: Parquet needs pyarrow; {advice}") from error
    try:
        file = ParquetFile(io.BytesIO(content))
        columns = file.schema_arrow.names
        header = [column.casefold() for column in columns]
        prompt_column = columns[header.index(_prompt_column(header, columns, name))]
        prompts = file.read([prompt_column]).column(0).to_pylist()
        others: dict[str, list[Any]] = {}
        for field in file.schema_arrow:
            if field.name != prompt_column:
                others |= _ids_or_files(file, field)
    except (OSError, ValueError) as error:
        raise UserError(f"cannot read prompts {name}: {first_line(error)}") from error
    rows: list[Row] = []
    for index, prompt in enumerate(prompts):
        where = f"{name}, row {index + 1}"
        cells = {column: _as_in_json(values[index], where) for column, values in others.items()}
        filled = {column: cell for column, cell in cells.items() if cell not in (None, "", [])}
        rows.append((where, filled | {"text": _prompt_in(prompt, prompt_column, where)}))
    return rows


def _prompt_in(cell: Any, column: str, where: str) -> str:
    """Return the prompt in a cell of Parquet: its text, or the only text in its list, as Open-Sora has it."""
    value = _as_in_json(cell, where)
    texts = value if isinstance(value, list) else [value]
    if texts in ([], [None]):
        return ""
    if len(texts) > 1 or not isinstance(texts[0], str):
        content = f"{len(texts)} values" if len(texts) > 1 else f"a value of the type {type(texts[0]).__name__}"
        raise UserError(f"{where}: {column!r} has {content}; give each row one prompt, as a string")
    return texts[0]


def _as_in_json(cell: Any, where: str) -> Any:
    """Return a cell of Parquet with text in place of its bytes, decimals and UUIDs."""
    if isinstance(cell, list):
        return [_as_in_json(item, where) for item in cell]
    if isinstance(cell, Decimal | UUID):
        return str(cell)
    if isinstance(cell, bytes):
        try:
            return cell.decode()
        except UnicodeError:
            raise UserError(f"{where}: it has bytes that are not UTF-8 text; store the column as strings") from None
    return cell


def parquet_columns(content: bytes) -> list[str]:
    """Return the names of all columns in lower case, for a file that `parquet_rows` has read."""
    from pyarrow.parquet import ParquetFile

    names = ParquetFile(io.BytesIO(content)).schema_arrow.names
    return [name.casefold() for name in names if not name.startswith("__index_level_")]  # pandas adds its index


def _ids_or_files(file: Any, field: Any) -> dict[str, list[Any]]:
    """Return a column of a Parquet file under its name in lower case, if it has ids or names files; otherwise {}."""
    from pyarrow import types

    name, kind = field.name.casefold(), field.type
    if types.is_struct(kind) and "path" in [part.name for part in kind]:  # an image of Hugging Face, beside its bytes
        images = file.read([f"{field.name}.path"]).column(0).to_pylist()
        return {name: [image and image["path"] for image in images]}
    while hasattr(kind, "value_type"):  # a list, or a dictionary of strings
        kind = kind.value_type
    is_text = types.is_string(kind) or types.is_large_string(kind) or str(kind) == "string_view"
    if not (is_text or name == "id"):
        return {}
    cells = file.read([field.name]).column(0).to_pylist()
    is_needed = re.search("^id$|image|video|file.?name|control.?path", name) or any(map(_ends_like_file, cells))
    return {name: cells} if is_needed else {}


def _ends_like_file(cell: Any) -> bool:
    if isinstance(cell, list):
        return any(map(_ends_like_file, cell))
    return isinstance(cell, str) and cell.lower().endswith(ENDINGS)
