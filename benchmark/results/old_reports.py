"""Deals with the reports that an earlier benchmark has left in an output folder, before new ones replace them.

Each result has a report.md and a report.html. A benchmark of several models also writes a "joint report" in the folder
above, with its main table as table.csv and table.tex. Old reports would show old verdicts, so they are deleted.

But pdmd only deletes its own files, which it recognises by a "marker" that it writes into them. table.csv and table.tex
are common names. If the user keeps a file of that name there, it stays, and pdmd's table is called pdmd-table.csv or
pdmd-table.tex.
"""

from __future__ import annotations

import csv
import os
import re
import shlex
from collections.abc import Collection, Sequence
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from pdmd.errors import UserError, note
from pdmd.io.markers import CSV_MARKER_COLUMN, TEXT_MARKER, ends_with_marker, is_file, ownership_of
from pdmd.io.outputs import remove_output

from ..metrics.table import METRICS, title
from .schema import STALE, load

#: A line at the end of a joint report.md, which links to the report in a result's folder.
LINK = re.compile(r"^- \[.*\]\((\S+)/report\.md\)$", re.MULTILINE)
TABLE_CSV, TABLE_TEX = TABLES = "table.csv", "table.tex"
PREFIX = "pdmd-"
CHECKSUM = "crc32:"  # how each cell of table.csv's marker begins
#: Column titles of table.csv that any table may have. The empty title is that of the index, if pandas saved the table.
COMMON_TITLES = "", "row", "model", "n", "nfe", "verdict"
#: Column titles that show that pdmd wrote the table. A metric with its network, "optical flow (DIS)", shows that too.
TELLING_TITLES = "role", "fails on quality", CSV_MARKER_COLUMN
#: Parts of table.tex: the lines around the table, its caption, and its head with the networks in a second line.
PDMDS_LATEX = re.compile(
    r"\\pdmdalone|Results of the suite \\emph|Method & .*arrow\$.*\\\\\s+&.*\((DIS|RAFT|AlexNet|VGG-16|thumbnails)\)"
)


def delete_reports(out: Path, own_tables: Collection[Path] | None = None) -> None:
    """Delete report.md, report.html and the tables beside them, if pdmd wrote them.

    `own_tables` is the answer of `users_tables`, if the caller has asked already.
    """
    if own_tables is None:
        own_tables = users_tables(out)
    for name in "report.md", "report.html":
        remove_output(out / name)
    for name in TABLES:
        remove_table(out, name, own_tables)


def remove_joint_report(file: Path) -> None:
    """Delete the reports and tables of several models, if pdmd wrote them and they link to the result in `file`."""
    report, page = file.parents[1] / "report.md", file.parents[1] / "report.html"
    link = f"]({quote(os.fsencode(file.parent.name))}/report.md)"
    written_by_pdmd = ownership_of(page).kind and ownership_of(report).kind  # only pdmd's own files have a `kind`
    if written_by_pdmd and link in report.read_text("utf-8", "replace"):
        delete_reports(report.parent)
        note(f"deleted the earlier {page} and report.md; their results are kept, and pdmd report shows them again")


def dropped_rows_note(out: Path, files: Sequence[Path]) -> str:
    """Return a line on the rows that the joint report in `out` loses if it is replaced by a report of these
    result.json `files`, or "" if it loses none."""
    earlier = _folders_in_report(out)
    new = [file.parent for file in files]
    new_places = {folder.resolve() for folder in new}
    dropped = [folder for folder in earlier if folder.resolve() not in new_places]
    if not dropped:
        return ""
    try:
        prompts = [load(folder / "result.json").made.prompts for folder in (*new, *dropped)]
    except UserError:  # pdmd report could not read that result either
        return ""

    # Results on other prompts may not fit into one table.
    if all(record == prompts[0] for record in prompts):
        purpose, folders = "to see all results", [*new, *dropped]
    else:
        purpose, folders = "to see the earlier results", dropped
    rows = dropped[0].name + (f" and {len(dropped) - 1} more" if len(dropped) > 1 else "")
    command = shlex.join(["pdmd", "report", *map(str, folders)])
    return f"the new report leaves out {rows}; {purpose}, run: {command}"


def _folders_in_report(out: Path) -> list[Path]:
    """Return the folders of the results that pdmd's joint report in `out` links to, if they are still valid."""
    folders = _linked_folders(out)
    return [folder for folder in folders if (folder / "result.json").is_file() and not (folder / STALE).exists()]


def _linked_folders(out: Path) -> list[Path]:
    """Return the folder of each model in pdmd's joint report in `out`. The list is empty if there is no such report."""
    report = out / "report.md"
    if not ownership_of(report).kind:
        return []
    links = LINK.findall(report.read_text("utf-8", "replace"))
    return [out / os.fsdecode(unquote_to_bytes(link)) for link in links]


# Whose table is it?


def users_tables(out: Path, new_files: Sequence[Path] = ()) -> set[Path]:
    """Return the tables in `out` that are the user's own, which pdmd must leave alone.

    The last joint report shows which models pdmd's table had, so ask before that report is deleted or replaced. If it
    is gone, the result.json files of the coming report, `new_files`, stand in for it.
    """
    reported = _linked_folders(out) or [file.parent for file in new_files]
    tables: set[Path] = set()
    for name in TABLES:
        tables.update(path for path in table_paths(out, name) if _is_users(path, reported))
    return tables


def table_paths(out: Path, name: str) -> tuple[Path, Path]:
    """Return the usual path of one of the TABLES, and the path for pdmd's table if the user's own has the first."""
    return out / name, out / (PREFIX + name)


def remove_table(out: Path, name: str, own_tables: Collection[Path]) -> None:
    """Remove pdmd's table under either name, as `remove_output` does. Raises UserError if that fails."""
    for path in table_paths(out, name):
        if path not in own_tables:
            remove_output(path)


def _is_users(path: Path, reported: Sequence[Path]) -> bool:
    """Return whether a table is the user's own. `reported` are the folders of the models in pdmd's last table.

    A table that ends with the marker is pdmd's. Without the marker, there are two cases:

    - A script has tidied up pdmd's table to publish it. That still counts as pdmd's, or the script would go on
      publishing old numbers. When it is replaced, it is kept as NAME.earlier.
    - The user has written the table, or has added rows to pdmd's, as for a nightly log or a leaderboard. That is the
      user's. It stays so for as long as pdmd's table lies beside it.
    """
    if not is_file(path) or ends_with_marker(path):
        return False
    if is_file(path.with_name(PREFIX + path.name)):
        return True
    try:
        text = path.read_text("utf-8-sig", "replace")
    except OSError:
        return True
    models = (
        _models_in_edited_csv(text, path.parent) if path.name.endswith(TABLE_CSV) else _models_in_edited_latex(text)
    )
    return models is None or _has_further_models(models, reported, path.parent)


def _has_further_models(models: Sequence[str], reported: Sequence[Path], out: Path) -> bool:
    """Return whether a table has a model that pdmd's last table lacked. A script may rename the models, so an unknown
    name alone does not show that."""
    if not reported:
        return False
    earlier_models = _models_with_results(out) - {folder.name for folder in reported}
    return len(models) > len(reported) or not earlier_models.isdisjoint(models)


def _models_with_results(out: Path) -> set[str]:
    return {file.parent.name for file in out.glob("*/result.json")}


def _models_in_edited_csv(text: str, out: Path) -> list[str] | None:
    """Return the model of each row if a text is pdmd's table with other columns or in another layout. Return None for
    any other text, and if rows were appended to pdmd's."""
    lines = [line for line in text.splitlines() if line.strip() and not line.startswith("#")]
    if not lines:
        return None
    has_rows_after_marker = CHECKSUM in text and CHECKSUM not in lines[-1]
    if has_rows_after_marker:
        return None
    delimiter = max(",;\t", key=lines[0].count)  # whichever the first line has most often
    try:
        rows = list(csv.reader(lines, delimiter=delimiter))
    except csv.Error:
        return None
    if any(len(row) != len(rows[0]) for row in rows):
        return None
    transposed = [list(column) for column in zip(*rows, strict=True)]
    for table in rows, transposed:
        if _has_pdmds_layout(table, out):
            header = [_folded(cell) for cell in table[0]]
            column = header.index("model") if "model" in header else 0
            return [row[column] for row in table[1:]]
    return None


def _has_pdmds_layout(rows: list[list[str]], out: Path) -> bool:
    """Return whether rows begin with pdmd's titles, and have each model once. A log has a model once for each night.

    If pdmd's marker is gone, a table with titles of the user's, or without any metric, also has to name a model that
    has a result in `out`.
    """
    header = [_folded(cell) for cell in rows[0]]
    metric_titles = {_folded(title(name)) for name in METRICS}
    metric_columns = [cell for cell in header if cell.rpartition(" (")[0] in metric_titles]  # "optical flow (dis)"
    telling_columns = [cell for cell in header if cell in TELLING_TITLES or cell in metric_columns]
    has_only_pdmds_titles = all(cell in telling_columns or cell in COMMON_TITLES for cell in header)

    if "model" in header:
        models = [row[header.index("model")] for row in rows[1:]]
        repeats_a_model = len(set(models)) < len(models)
        if repeats_a_model:
            return False
        titles_are_enough = CSV_MARKER_COLUMN in header or (metric_columns and has_only_pdmds_titles)
        if not titles_are_enough and _models_with_results(out).isdisjoint(models):
            return False

    # Among titles of the user's own, a single title like pdmd's may be a coincidence.
    return len(telling_columns) >= (1 if has_only_pdmds_titles else 2)


def _folded(cell: str) -> str:
    return cell.strip().lower().replace("_", " ")


def _models_in_edited_latex(text: str) -> list[str] | None:
    """Return the model of each row if a text is pdmd's table, or a part of it, without its marker. Return None for any
    other text, and if text was appended to pdmd's."""
    if TEXT_MARKER.search(text.encode()) or text.count(r"\begin{tabular") > 1:
        return None
    last_line = text.strip().rpartition("\n")[2].strip()
    ends_as_latex = last_line.startswith(("\\", "%")) or last_line.endswith(("}", "\\\\"))
    if not (ends_as_latex and PDMDS_LATEX.search(text)):
        return None
    body = text.partition(r"\midrule")[2]
    return [line.partition("&")[0].strip().replace(r"\_", "_") for line in body.splitlines() if "&" in line]
