"""The command `pdmd reproduce TABLE`, which tests the claims of the Phased DMD paper on the small built-in teachers.

A table is one experiment, which trains students, measures them, and writes a Markdown page. Most tables are described
as data, in TABLES. The others have modules of their own: those in BY_PROTOCOL, `figure2` (the paper's Figure 2), and
`modes` (the modes of a Gaussian mixture).

This module checks the options, and calls the module that makes the table. It imports those modules late, so that
`pdmd --help` stays quick.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from pdmd.errors import INTERRUPTED, Interrupted, UserError, check_known, check_number
from pdmd.io.files import named_files
from pdmd.reproduce.tables import ABLATIONS, FAST_MOTION, PAPER_BASELINES, TABLES, THREE_METHODS

if TYPE_CHECKING:
    from pdmd.reproduce.students import ReproduceOptions

ALL = "all"
#: The tables that `pdmd reproduce all` makes.
IN_ALL = ("figure2", "modes", *(name for name, table in TABLES.items() if table.in_all))
#: The tables whose tests were fixed in advance, by a protocol in reports/paper. Only they measure with networks
#: such as RAFT, whose weights need a download.
BY_PROTOCOL = (FAST_MOTION, PAPER_BASELINES, THREE_METHODS)
BY_PROTOCOL_TEXT = f"{FAST_MOTION}, {PAPER_BASELINES} and {THREE_METHODS}"
NOT_IN_ALL = tuple(name for name, table in TABLES.items() if not table.in_all)
KNOWN = (*BY_PROTOCOL, ABLATIONS, *IN_ALL, ALL, *NOT_IN_ALL)
TABLE_HELP = (
    f"The main tables are {FAST_MOTION} and {PAPER_BASELINES}. '{ABLATIONS}' adds the paper's two ablations to "
    f"{FAST_MOTION}. '{ALL}' makes only {', '.join(IN_ALL)}. The others are {', '.join((THREE_METHODS, *NOT_IN_ALL))}."
)


def reproduce(
    table: Annotated[str, typer.Argument(metavar="TABLE", help=TABLE_HELP)],
    teacher: Annotated[
        str,
        typer.Option(
            metavar="MODEL", help="sprites, or the folder of another model trained on its synthetic data set."
        ),
    ] = "sprites",
    i2v_teacher: Annotated[str, typer.Option(metavar="MODEL", help="The teacher for image to video.")] = "sprites-i2v",
    seeds: Annotated[
        int | None, typer.Option(metavar="N", help="Training seeds per student.  [the table's own number, mostly 3]")
    ] = None,
    limit: Annotated[int | None, typer.Option(metavar="N", help="Use only the first N prompts of a suite.")] = None,
    set_: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="KEY=VALUE",
            help="Override a setting of every student; repeatable. Setting lr skips the sweep of learning rates.",
        ),
    ] = None,
    runs: Annotated[Path, typer.Option(metavar="DIR", help="The folder of students and samples.")] = Path("runs/paper"),
    out: Annotated[Path, typer.Option(metavar="DIR", help="The folder of the tables and saved results.")] = Path(
        "reports/paper"
    ),
    weights: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME=PATH",
            help=f"For {BY_PROTOCOL_TEXT}: weights for raft, lpips_trunk or dinov2; repeatable.  [the cached weights]",
        ),
    ] = None,
    fetch: Annotated[bool, typer.Option("--fetch", help=f"For {BY_PROTOCOL_TEXT}: download missing weights.")] = False,
) -> None:
    """Test the paper's claims on the built-in models.

    If --out has saved results, as it does in a clone, the tables are redrawn from them; only figure2 always trains
    its nine small networks. To train the students again, which takes hours, give new folders for --runs and --out.
    After an interruption, the same command resumes.
    """
    check_known(f"there is no table {table!r}", table, KNOWN)
    trains_ablations = table == ABLATIONS
    if trains_ablations:  # the ablations are a section of the page of FAST_MOTION
        table = FAST_MOTION
    overrides = tuple(set_ or ())
    check_number("--seeds", seeds)
    check_number("--limit", limit)
    if (weights or fetch) and table not in BY_PROTOCOL:
        raise UserError(f"only {BY_PROTOCOL_TEXT} take --weights and --fetch; leave them out for {table}")
    if table == FAST_MOTION:
        _check_fast_motion_options(teacher, i2v_teacher, overrides)
    files = named_files("--weights", weights or [])

    from pdmd.benchmark.results import provenance
    from pdmd.reproduce.model_results import all_lines
    from pdmd.reproduce.students import ReproduceOptions

    command = provenance.command()
    options = ReproduceOptions(teacher, i2v_teacher, seeds, limit, overrides, runs, out, command, files, fetch)
    wanted = IN_ALL if table == ALL else (table,)
    start = time.monotonic()
    # Note what exists already, to say at the end what is new. Each line of the saved results is one measurement.
    students_before, results_before = _finished_students(runs), all_lines(options)
    try:
        _make_tables(wanted, options, trains_ablations)
    except Interrupted as stop:
        print(f"interrupted at step {stop}; the same command continues", file=sys.stderr)
        raise typer.Exit(INTERRUPTED) from None
    if table not in BY_PROTOCOL:
        print(out / "README.md")
    if "figure2" in wanted:
        print("trained the networks of figure2, which has no saved results")
    if table != "figure2":
        new_students = _finished_students(runs) - students_before
        new_results = all_lines(options) - results_before
        print(_work_done(len(new_students), len(new_results)))
    print(f"{(time.monotonic() - start) / 60:.0f} minutes")


def _check_fast_motion_options(teacher: str, i2v_teacher: str, overrides: Sequence[str]) -> None:
    """Check that the options change nothing that the protocol of `fast-motion` fixes. Raises UserError if they do."""
    if (teacher, i2v_teacher) != ("sprites", "sprites-i2v"):
        raise UserError(f"{FAST_MOTION} has its own teachers; leave out --teacher and --i2v-teacher")
    keys = {text.partition("=")[0].strip() for text in overrides}
    if "lr" in keys or "seed" in keys:
        raise UserError(f"{FAST_MOTION} takes its learning rates and seeds from its protocol; leave out lr and seed")


def _make_tables(names: Sequence[str], options: ReproduceOptions, trains_ablations: bool) -> None:
    """Make these tables, and print the path of each page."""
    from pdmd.reproduce import fast_motion, make_table, modes, one_dimension, three_methods

    if FAST_MOTION in names:
        print(fast_motion.make(options, trains_ablations), flush=True)
    for name in PAPER_BASELINES, THREE_METHODS:
        if name in names:
            print(three_methods.make(name, options), flush=True)
    if "figure2" in names:
        print(one_dimension.make(options), flush=True)
    if "modes" in names:
        print(modes.make(options), flush=True)

    # The remaining tables are data in tables.py. Prepare them all at once, so that several processes can share the
    # training.
    data_tables = [name for name in names if name in TABLES]
    if data_tables:
        parts = [part for name in data_tables for part in TABLES[name].parts]
        learning_rates = make_table.prepare(parts, options)
        for name in data_tables:
            print(make_table.make(name, options, learning_rates), flush=True)


def _finished_students(runs: Path) -> set[Path]:
    return set(runs.glob("students/**/student/student.json"))


def _work_done(students: int, measurements: int) -> str:
    """Return a message that says whether the tables rest on new training, or only on saved results."""
    if students or measurements:
        return f"students trained: {students}; new measurements: {measurements}"
    return "students trained: 0; only redrew saved results\nto train again, give new folders for --runs and --out"
