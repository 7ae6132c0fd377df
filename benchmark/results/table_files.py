"""Chooses the files for the main table, which stand beside the report of several models.

table.csv and table.tex are common names. If the user keeps a file of that name there, it stays, and pdmd's table is
called pdmd-table.csv or pdmd-table.tex.
"""

from __future__ import annotations

from pathlib import Path

from pdmd.io.markers import ends_with_marker, is_file
from pdmd.io.outputs import remove_output

TABLE_CSV, TABLE_TEX = TABLES = "table.csv", "table.tex"
PREFIX = "pdmd-"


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
    return is_file(path) and not ends_with_marker(path)
