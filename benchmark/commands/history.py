"""The command `pdmd history`."""

from pathlib import Path
from typing import Annotated

import typer

from pdmd.errors import visible

from .report import check_results_exist


def history(
    results: Annotated[
        list[Path],
        typer.Argument(
            metavar="RESULT",
            help="The results to plot: folders that pdmd bench wrote, or baselines that you stored with pdmd compare "
            "--accept. pdmd also searches the subfolders.",
        ),
    ],
    out: Annotated[Path, typer.Option(metavar="DIR", help="The folder that gets history.html and history.png.")] = Path(
        "history"
    ),
    prompt: Annotated[
        str | None,
        typer.Option(
            metavar="ID",
            help="Show the samples of this prompt from each result. Give the prompt's id, such as m003.  [the prompt "
            "that changed most]",
        ),
    ] = None,
) -> None:
    """Plot how a model's metrics changed over time or in training.

    The command reads results that pdmd bench has stored, and draws a curve for each metric. Baselines stand in the
    order of acceptance, checkpoints in the order of training, and other results by date. The page also shows how the
    samples of one prompt changed.
    """
    check_results_exist(results)

    from ..render.history.page import write
    from ..render.history.points import histories

    for path in write(histories(results), out, prompt):
        print(visible(path))
