"""Chooses the files for the main table, which stand beside the report of several models.

table.csv and table.tex are common names. If the user keeps a file of that name there, it stays, and pdmd's table is
called pdmd-table.csv or pdmd-table.tex.

A job may also tidy up pdmd's table before it publishes it, and drop the marker. That is not the user's own file: it
moves to NAME.earlier, or the job would keep publishing old numbers.
"""

from __future__ import annotations

import csv
import re
from pathlib import Path

from pdmd.io.markers import CSV_MARKER_COLUMN, TEXT_MARKER, ends_with_marker, is_file
from pdmd.io.outputs import remove_output

from ..metrics.table import METRICS, title

TABLE_CSV, TABLE_TEX = TABLES = "table.csv", "table.tex"
PREFIX = "pdmd-"
CHECKSUM = "crc32:"  # how each cell of table.csv's marker begins
#: The titles in table.csv that anybody's table may have, and those that point to pdmd. So does a metric's title with
#: its network, such as "optical flow (DIS)". A table that pandas has saved may begin with a column without a title.
COMMON_TITLES = "", "row", "model", "n", "nfe", "verdict"
TELLING_TITLES = "role", "fails on quality", CSV_MARKER_COLUMN
#: Parts of table.tex: the lines around the table, its caption, and its head with the networks in a second line.
PDMDS_LATEX = re.compile(
    r"\\pdmdalone|Results of the suite \\emph|Method & .*arrow\$.*\\\\\s+&.*\((DIS|RAFT|AlexNet|VGG-16|thumbnails)\)"
)


def table_file(out: Path, name: str) -> Path:
    """Return the path of pdmd's table in the folder `out`. `name` is one of TABLES."""
    return out / (PREFIX + name) if _is_users(out / name) else out / name


def remove_table(out: Path, name: str) -> None:
    """Remove pdmd's table under either name, as `remove_output` does. Raises UserError if that fails."""
    for path in out / name, out / (PREFIX + name):
        if not _is_users(path):
            remove_output(path)


def _is_users(path: Path) -> bool:
    """Return whether the user has written a file or appended to it. A job that logs into table.csv may well have found
    pdmd's table there on its first night."""
    if not is_file(path) or ends_with_marker(path):
        return False
    try:
        text = path.read_text("utf-8-sig", "replace")
    except OSError:
        return True
    is_edited_table = _is_edited_csv(text) if path.name.endswith(TABLE_CSV) else _is_edited_latex(text)
    return not is_edited_table


def _is_edited_csv(text: str) -> bool:
    """Return whether a text is pdmd's table with other columns or in another layout, and without appended rows."""
    lines = [line for line in text.splitlines() if line.strip() and not line.startswith("#")]
    if not lines or (CHECKSUM in text and CHECKSUM not in lines[-1]):
        return False
    try:
        rows = list(csv.reader(lines, delimiter=max(",;\t", key=lines[0].count)))
    except csv.Error:
        return False
    if any(len(row) != len(rows[0]) for row in rows):
        return False
    transposed = [list(column) for column in zip(*rows, strict=True)]
    return _has_pdmds_layout(rows) or _has_pdmds_layout(transposed)


def _has_pdmds_layout(rows: list[list[str]]) -> bool:
    """Return whether rows begin with pdmd's titles, and have each model once. A log has a model once for each night."""
    header = [_folded(cell) for cell in rows[0]]
    if "model" in header:
        models = [row[header.index("model")] for row in rows[1:]]
        if len(set(models)) < len(models):
            return False
    metric_titles = {_folded(title(name)) for name in METRICS}
    telling = [cell for cell in header if cell in TELLING_TITLES or cell.rpartition(" (")[0] in metric_titles]
    has_only_pdmds_titles = all(cell in telling or cell in COMMON_TITLES for cell in header)
    return len(telling) >= (1 if has_only_pdmds_titles else 2)


def _folded(cell: str) -> str:
    return cell.strip().lower().replace("_", " ")


def _is_edited_latex(text: str) -> bool:
    """Return whether a text is pdmd's table, or a part of it, without its marker and without appended text."""
    if TEXT_MARKER.search(text.encode()) or text.count(r"\begin{tabular") > 1:
        return False
    last_line = text.strip().rpartition("\n")[2].strip()
    ends_as_latex = last_line.startswith(("\\", "%")) or last_line.endswith(("}", "\\\\"))
    return ends_as_latex and bool(PDMDS_LATEX.search(text))
