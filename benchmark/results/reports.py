"""Deletes the reports that describe a result, before the result is replaced. They would show old verdicts.

Each result has a report.md and a report.html. A benchmark of several models also writes a "joint report" in the folder
above, with its main table as table.csv and table.tex.

pdmd only deletes files with its marker (pdmd/io/markers.py). Any other file of such a name moves to NAME.earlier when
the new report is written.
"""

import os
import re
import shlex
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from pdmd.errors import UserError, note, visible
from pdmd.io.markers import ownership_of
from pdmd.io.outputs import remove_output

from ..upgrade.results import RENAMED_TABLES
from .schema import STALE, load

#: A line at the end of a joint report.md, which links to the report in a result's folder.
LINK = re.compile(r"^- \[.*\]\((\S+)/report\.md\)$", re.MULTILINE)
TABLE_CSV, TABLE_TEX = TABLES = "table.csv", "table.tex"
JOINT_REPORT = "report.md", "report.html", *TABLES


def delete_reports(out: Path) -> None:
    """Delete report.md, report.html and the tables beside them, if pdmd wrote them."""
    for name in *JOINT_REPORT, *RENAMED_TABLES:
        remove_output(out / name)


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


def tables_in_words(folder: Path, full_paths: bool = False) -> str:
    """Name the tables that pdmd has written into a report's folder, such as "table.csv and table.tex", or return ""."""
    paths = [folder / name for name in TABLES if ownership_of(folder / name).is_disposable]
    return " and ".join(visible(path) if full_paths else path.name for path in paths)
