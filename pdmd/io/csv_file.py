"""Writes CSV files that are safe to open in a spreadsheet, and reads them back, such as a result's items.csv.

A spreadsheet runs a cell that begins with =, +, - or @ as a formula, and a prompt may begin like that. Such a cell is
therefore written with an apostrophe before it, so `=1+1` becomes `'=1+1`. Reading removes the apostrophe again.
"""

import csv
import io
import math
import re
from collections.abc import Iterable, Sequence
from itertools import chain
from pathlib import Path

from pdmd.errors import UserError

#: The start of a formula, including the full-width forms of the four signs. Apostrophes may come before it: the text
#: `'=1` is written as `''=1`, so that it still has its own apostrophe after reading has removed one.
FORMULA = re.compile("'*\\s*[-=+@\uff0d\uff1d\uff0b\uff20]")
ROW_NUMBER = "row"  # the extra first column of a file with a byte order mark; see `spreadsheet_text`
DECIMAL_COMMA = re.compile(r"-?\d+,\d+(E[-+]\d+)?")
#: The most that the csv module allows on every system. Its default is less than a prompt may have.
MAX_CELL_LENGTH = 2**31 - 1


def csv_text(rows: Iterable[Sequence[object]]) -> str:
    """Return rows as CSV text, with a line feed after each row. Text that looks like a formula is escaped."""
    buffer = io.StringIO()
    # A cell that holds a CR or an LF must be quoted, but the writer only quotes for the characters of its own line
    # terminator. So it is given CR LF, and each row's ending is then replaced by LF.
    writer = csv.writer(buffer, lineterminator="\r\n")
    lines = []
    for row in rows:
        writer.writerow([_escaped(cell) if isinstance(cell, str) else cell for cell in row])
        lines.append(buffer.getvalue().removesuffix("\r\n") + "\n")
        buffer.seek(0)
        buffer.truncate()
    return "".join(lines)


def _escaped(cell: str) -> str:
    """Return a cell with an apostrophe before it if it looks like a formula. A number such as -0.5 needs none."""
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
    usual_limit = csv.field_size_limit(MAX_CELL_LENGTH)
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
    finally:
        csv.field_size_limit(usual_limit)  # the limit belongs to the whole process


def _with_decimal_point(cell: str) -> str:
    return cell.replace(",", ".").lower() if DECIMAL_COMMA.fullmatch(cell) else cell


def spreadsheet_text(rows: Sequence[Sequence[object]]) -> str:
    """Return a header and its rows as the content of a CSV file that spreadsheets open correctly.

    Text beyond ASCII gets a byte order mark, because Excel garbles it otherwise. But a program that reads plain UTF-8
    takes the mark for a part of the first column's name. So a file with the mark starts with an extra column of row
    numbers, which nobody needs.
    """
    text = csv_text(rows)
    if text.isascii():
        return text
    header, *body = rows
    numbered_rows = [[number, *row] for number, row in enumerate(body, start=1)]
    return "\ufeff" + csv_text([[ROW_NUMBER, *header], *numbered_rows])


def as_written(cell: str) -> str:
    """Return a cell's text without the apostrophe that `csv_text` or another program has put before a formula."""
    return cell[1:] if cell.startswith("'") and FORMULA.match(cell) else cell
