"""The CSV files that pdmd writes. Spreadsheets show their text as it is, and pdmd reads it back as it was."""

from __future__ import annotations

import csv
import io
import math
import re
from collections.abc import Iterable, Sequence
from itertools import chain
from pathlib import Path

from pdmd.errors import UserError

#: Text that a spreadsheet takes for a formula, also in full width, or that has our apostrophe before it.
FORMULA = re.compile("'*\\s*[-=+@\uff0d\uff1d\uff0b\uff20]")
ROW_NUMBER = "row"  # the first column of a file with a byte order mark
DECIMAL_COMMA = re.compile(r"-?\d+,\d+(E[-+]\d+)?")


def csv_text(rows: Iterable[Sequence[object]]) -> str:
    """Rows as CSV. Text that looks like a formula gets an apostrophe before it."""
    buffer = io.StringIO()
    writer = csv.writer(buffer, lineterminator="\r\n")  # these two characters get quotes
    lines = []
    for row in rows:
        writer.writerow([_escaped(cell) if isinstance(cell, str) else cell for cell in row])
        lines.append(buffer.getvalue().removesuffix("\r\n") + "\n")
        buffer.seek(0)
        buffer.truncate()
    return "".join(lines)


def _escaped(cell: str) -> str:
    return f"'{cell}" if FORMULA.match(cell) and not _is_number(cell) else cell


def _is_number(text: str) -> bool:
    try:
        return not math.isnan(float(text))
    except ValueError:
        return False


def read_csv(path: Path, needed: Sequence[str], plain: bool = False) -> list[dict[str, str]]:
    """Return the rows of a CSV file that pdmd wrote, each as a dict from column to text.

    The apostrophes that escape formulas are removed, and so is the column ROW_NUMBER. With `plain` the apostrophes
    stay, which is right for the files of pdmd 0.1, because that version escaped nothing. The file may have been saved
    again by a spreadsheet, with semicolons and decimal commas.

    Raises UserError if the file is damaged or lacks a `needed` column.
    """
    columns, rows, has_semicolons = _read_table(path)
    if missing := [column for column in needed if column not in columns]:
        raise UserError(f"{path} has no column {missing[0]!r}; run the benchmark again")
    # DictReader puts surplus cells under the key None, and gives missing cells the value None.
    if any(None in row or None in row.values() for row in rows):
        raise UserError(f"{path} is cut short or ragged; run the benchmark again")
    for row in rows:
        row.pop(ROW_NUMBER, None)
        for column, cell in row.items():
            text = _with_decimal_point(cell) if has_semicolons else cell
            row[column] = text if plain else as_written(text)
    return rows


def _read_table(path: Path) -> tuple[Sequence[str], list[dict[str, str]], bool]:
    """Return a CSV file's columns, its unchanged rows, and whether semicolons separate its cells."""
    try:
        with path.open(encoding="utf-8-sig", newline="") as f:
            header = f.readline()
            has_semicolons = header.count(";") > header.count(",")  # saved by a spreadsheet with decimal commas
            reader = csv.DictReader(chain([header], f), delimiter=";" if has_semicolons else ",", strict=True)
            return reader.fieldnames or (), list(reader), has_semicolons
    except OSError as error:
        raise UserError(f"cannot read {path}: {error.strerror or error}; a result needs this file") from error
    except (UnicodeDecodeError, csv.Error) as error:
        raise UserError(f"{path} is not a valid CSV file ({error}); run the benchmark again") from error


def _with_decimal_point(cell: str) -> str:
    return cell.replace(",", ".").lower() if DECIMAL_COMMA.fullmatch(cell) else cell


def spreadsheet_text(rows: Sequence[Sequence[object]]) -> str:
    """A header and its rows as the content of a CSV file that spreadsheets open correctly.

    Without a byte order mark, Excel garbles all letters beyond ASCII. A program that reads plain UTF-8 takes the mark
    for part of the first column's name, so such a file starts with a column of row numbers that nobody needs.
    """
    text = csv_text(rows)
    if text.isascii():
        return text
    header, *body = rows
    numbered_rows = [[number, *row] for number, row in enumerate(body, start=1)]
    return "\ufeff" + csv_text([[ROW_NUMBER, *header], *numbered_rows])


def as_written(cell: str) -> str:
    """A cell's text without the apostrophe that `csv_text` or another program put before a formula."""
    return cell[1:] if cell.startswith("'") and FORMULA.match(cell) else cell
