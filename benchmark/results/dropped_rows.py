"""Says which results a new joint report no longer shows, and which command shows them again."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import unquote_to_bytes

from pdmd.errors import UserError
from pdmd.io.markers import ownership_of

from .schema import STALE, load

#: A line at the end of a joint report.md, which links to the report in a result's folder.
LINK = re.compile(r"^- \[.*\]\((\S+)/report\.md\)$", re.MULTILINE)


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
    report = out / "report.md"
    if not ownership_of(report).kind:
        return []
    links = LINK.findall(report.read_text("utf-8", "replace"))
    folders = [out / os.fsdecode(unquote_to_bytes(link)) for link in links]
    return [folder for folder in folders if (folder / "result.json").is_file() and not (folder / STALE).exists()]
