"""The overview of several results, and its lines in a terminal."""

from __future__ import annotations

import io
from pathlib import Path

from rich.console import Console

from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.render.result_report.overview import Overview
from pdmd.benchmark.render.result_report.terminal import show_overview


def overview_of(*paths: Path) -> Overview:
    overview = report_on(paths, paths[0].parent / "report")[1]
    assert overview
    return overview


def screen(overview: Overview, width: int = 80) -> list[str]:
    console = Console(file=io.StringIO(), force_terminal=True, width=width, color_system=None)
    show_overview(overview, console)
    return console.file.getvalue().splitlines()
