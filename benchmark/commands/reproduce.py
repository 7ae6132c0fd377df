"""The command `pdmd reproduce`."""

from __future__ import annotations

import sys
import time
from pathlib import Path
from typing import Annotated

import typer

from pdmd.errors import INTERRUPTED, check_known, check_number

from ..reproduce.tables import TABLES

ALL = "all"
IN_ALL = ("figure2", "modes", *(name for name, table in TABLES.items() if table.in_all))
KNOWN = (*IN_ALL, ALL, *(name for name, table in TABLES.items() if not table.in_all))


def reproduce(
    table: Annotated[str, typer.Argument(metavar="TABLE", help=f"{', '.join(KNOWN)}.")],
    teacher: Annotated[str, typer.Option(help="sprites, or the folder of another teacher of its world.")] = "sprites",
    i2v_teacher: Annotated[str, typer.Option(help="The teacher for image to video.")] = "sprites-i2v",
    seeds: Annotated[
        int | None, typer.Option(help="Training seeds per student.  [the table's own number, mostly 3]")
    ] = None,
    limit: Annotated[int | None, typer.Option(metavar="N", help="Use only the first N prompts of a suite.")] = None,
    set_: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="KEY=VALUE",
            help="A setting of every student; lr skips the learning rate sweep; repeatable.",
        ),
    ] = None,
    runs: Annotated[Path, typer.Option(help="The folder of students and samples.")] = Path("runs/paper"),
    out: Annotated[Path, typer.Option(help="The folder of the tables.")] = Path("reports/paper"),
) -> None:
    """Test the paper's claims on the built-in models.

    It takes minutes with saved results, and hours without. If it is interrupted, the same command resumes.
    """
    check_known(f"there is no table {table!r}", table, KNOWN)
    check_number("--seeds", seeds)
    check_number("--limit", limit)

    from pdmd.train import Interrupted

    from ..reproduce import modes, one_dimension
    from ..reproduce.make_table import make, prepare
    from ..reproduce.students import ReproduceOptions
    from ..results import provenance

    options = ReproduceOptions(teacher, i2v_teacher, seeds, limit, tuple(set_ or ()), runs, out, provenance.command())
    wanted = IN_ALL if table == ALL else (table,)
    comparisons = [name for name in wanted if name in TABLES]
    start = time.monotonic()
    try:
        if "figure2" in wanted:
            print(one_dimension.make(options), flush=True)
        if "modes" in wanted:
            print(modes.make(options), flush=True)
        if comparisons:
            # All at once, so that several processes can share the training.
            learning_rates = prepare([part for name in comparisons for part in TABLES[name].parts], options)
            for name in comparisons:
                print(make(name, options, learning_rates), flush=True)
    except Interrupted as stop:
        print(f"interrupted at step {stop}; the same command continues", file=sys.stderr)
        raise typer.Exit(INTERRUPTED) from None
    print(out / "README.md")
    print(f"{(time.monotonic() - start) / 60:.0f} minutes")
