"""The report of several results, its cells, and its lines in a terminal."""

import io
from pathlib import Path

from rich.console import Console

from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.render.record.report import Report
from pdmd.benchmark.render.text import show


def joint(*paths: Path) -> Report:
    return report_on(paths, paths[0].parent / "report")[1]


def cells_of(report: Report, name: str) -> dict[str, str]:
    """The row of the report's table that begins with this model or metric, by head."""
    (row,) = [row for row in report.table.rows if row[0] == name]
    return dict(zip(report.table.head, row, strict=True))


def screen(report: Report, width: int = 80, quiet: bool = False) -> list[str]:
    console = Console(file=io.StringIO(), force_terminal=True, width=width, color_system=None)
    show(report, quiet, console)
    return [line.rstrip() for line in console.file.getvalue().splitlines()]
