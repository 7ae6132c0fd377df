"""Tables of prompts: from a spreadsheet, or Parquet."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterator
from typing import Any

from pdmd.errors import UserError, first_line, visible, warn_once
from pdmd.io.csv_file import as_written
from pdmd.libraries.installed import install_command, version_of

TABLES = {".csv": ",;\t", ".tsv": "\t,;"}  # by ending: what may stand between cells, the usual first
PARQUET = b"PAR1"  # what such a file begins with
TEXT = ("text", "prompt", "caption", "prompt_en", "cap")  # names for the prompt itself; VBench's, and Open-Sora's
MAX_TITLE_LINES = 10  # above a table's header
MAX_HEADER_WORDS = 3  # in the name of a column

#: Where a prompt stands, such as "p.csv, line 3", and its values. "text" is the prompt.
Row = tuple[str, dict[str, Any]]


def parquet_rows(content: bytes, name: str) -> list[Row]:
    try:
        from pyarrow.parquet import ParquetFile
    except ImportError as error:
        advice = first_line(error) if version_of("pyarrow") else f"run: {install_command({'pyarrow': None})}"
        raise UserError(f"cannot read prompts {name}: Parquet needs pyarrow; {advice}") from error
    try:
        file = ParquetFile(io.BytesIO(content))
        names = file.schema_arrow.names
        header = [column.casefold() for column in names]
        column = names[header.index(_prompt_column(header, names, name))]
        files = [field.name for field in file.schema_arrow if _names_files(field)]
        records = file.read([column, *files]).to_pylist()
    except (OSError, ValueError) as error:
        raise UserError(f"cannot read prompts {name}: {first_line(error)}") from error
    rows: list[Row] = []
    for i, record in enumerate(records, start=1):
        if isinstance(record[column], str):
            cells = {key.casefold(): record[key] for key in files if record[key]}
            rows.append((f"{name}, row {i}", cells | {"text": record[column]}))
    return rows


def _names_files(field: Any) -> bool:
    """Whether a column of Parquet may hold the names of images. Other columns are not read, since they can be large."""
    is_text = re.fullmatch(r"(\w*list<\w+: )?\w*string>?", str(field.type))
    return bool(is_text and re.search("image|video|file.?name|control.?path", field.name.casefold()))


def title_lines(text: str, separators: str) -> int:
    """How many lines stand above a table's header, which is the first line with a cell named like a column of prompts.
    0 if there is none among the first lines."""
    for above, line in enumerate(text.split("\n", MAX_TITLE_LINES + 1)[: MAX_TITLE_LINES + 1]):
        cells = [cell.strip(' "').casefold() for cell in re.split(f"[{separators}]", line)]
        if any(cell in TEXT for cell in cells) and all(len(cell.split()) <= MAX_HEADER_WORDS for cell in cells):
            return 0 if re.fullmatch(r"\s*(sep=.\s*)?", "\n".join(text.split("\n", above)[:above])) else above
    return 0


def table_rows(text: str, name: str, separators: str) -> list[Row]:
    """The rows of a table that has a column for the prompt. The separators are tried in order. If none works, raises
    the UserError of the separator that is most frequent in the first row."""
    dialects: list[tuple[str, str | None]] = [(separator, '"') for separator in separators]
    if separators[0] == "\t" or "\t" in text:  # between tabs, a quotation mark may be text, as in PartiPrompts
        dialects.append(("\t", None))
    problems = []
    for separator, quote in dialects:
        try:
            return list(_rows_with_separator(text, name, separator, quote))
        except UserError as error:
            problems.append((text.lstrip("\n").partition("\n")[0].count(separator), error))
    raise max(problems, key=lambda problem: problem[0])[1]


def _rows_with_separator(text: str, name: str, separator: str, quote: str | None) -> Iterator[Row]:
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=separator, quotechar=quote, strict=True)
    header: list[str] = []
    column = ""
    try:
        for cells in reader:
            row, where = [as_written(cell.strip()) for cell in cells], f"{name}, line {reader.line_num}"
            if not any(row) or (not header and row[0].startswith("sep=")):  # a hint for Excel
                continue
            if not header:
                header = [cell.casefold() for cell in row]
                column = _prompt_column(header, row, name)
                continue
            if any(row[len(header) :]):
                raise UserError(
                    f"{where}: it has more cells than the first row; put quotes around text with {separator!r}"
                )
            if quote is None and len(row) < len(header) and row[-1].startswith('"') and row[-1].count('"') % 2:
                raise UserError(f"{where}: a quoted cell continues on the next line")
            if separator == "\t" and any("\t" in cell and "\n" in cell for cell in row):
                warn_once(f"{where}: quotation marks join several rows into one cell; if they are text, use JSON")
            values = {key: value for key, value in zip(header, row, strict=False) if key and value}
            values.pop("tags", None)  # a list, which a cell cannot be
            yield where, {**values, "text": values.get(column, "")}
    except csv.Error as error:
        raise UserError(f"{name}, line {reader.line_num}: not a valid table ({error})") from error


def _prompt_column(header: list[str], shown: list[str], name: str) -> str:
    """The column of the prompt. Raises UserError, with all columns, unless there is exactly one."""
    columns = [column for column in header if column in TEXT]
    if len(columns) == 1:
        return columns[0]
    what = f"has {' and '.join(columns)}, so rename one" if columns else "needs a column called text, prompt or caption"
    raise UserError(f"{name} {what}; its columns are: {visible(', '.join(filter(None, shown)))}")
