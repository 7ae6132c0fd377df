"""The command `pdmd history`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from pdmd.errors import visible

from .report import check_results_exist


def history(
    results: Annotated[
        list[Path], typer.Argument(metavar="RESULT", help="Results, baselines, or folders to search for them.")
    ],
    out: Annotated[Path, typer.Option(metavar="DIR", help="The folder for history.html and history.png.")] = Path(
        "history"
    ),
    prompt: Annotated[
        str | None,
        typer.Option(metavar="ID", help="The prompt whose samples are shown, by its id.  [the one that changed most]"),
    ] = None,
) -> None:
    """Show how a model's numbers changed over time, or by checkpoint."""
    check_results_exist(results)

    from ..render.result_report.history import histories, write

    for path in write(histories(results), out, prompt):
        print(visible(path))
