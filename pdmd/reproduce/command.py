"""The command `pdmd reproduce TABLE`, which tests the claims of the Phased DMD paper on the small built-in teachers.

The modules that make the tables are imported late, so that `pdmd --help` stays quick.
"""

import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from pdmd.errors import INTERRUPTED, Interrupted, UserError, check_known, check_number, print_message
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


def reproduce(
    table: Annotated[str, typer.Argument(metavar="TABLE", help="The experiment to run, from the lists above.")],
    teacher: Annotated[
        str,
        typer.Option(
            metavar="MODEL",
            help="The teacher of the experiments on sprites. To try another teacher, give the folder of a model that "
            "was trained on the same synthetic clips.",
        ),
    ] = "sprites",
    i2v_teacher: Annotated[
        str, typer.Option(metavar="MODEL", help="The teacher of the experiments on image to video.")
    ] = "sprites-i2v",
    seeds: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            help="Train each student N times, with different seeds. Fewer seeds are quicker, but give less certain "
            "verdicts.  [set by the experiment, mostly 3]",
        ),
    ] = None,
    limit: Annotated[
        int | None,
        typer.Option(metavar="N", help="Measure with only the first N prompts, for a quick trial.  [all prompts]"),
    ] = None,
    set_: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="KEY=VALUE",
            help="Change a training setting for every student, as in --set batch=8 (docs/settings.md). If you set lr, "
            "pdmd skips its search for the best learning rate. Repeatable.",
        ),
    ] = None,
    runs: Annotated[
        Path, typer.Option(metavar="DIR", help="The folder for the trained students and their samples.")
    ] = Path("runs/paper"),
    out: Annotated[
        Path,
        typer.Option(
            metavar="DIR", help="The folder for the tables, and for the saved measurements that they are drawn from."
        ),
    ] = Path("reports/paper"),
    weights: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME=PATH",
            help="Load a metric's network from this path. NAME is raft, lpips_trunk or dinov2. Only "
            f"{BY_PROTOCOL_TEXT} use these networks. Repeatable.  [the caches of torch hub and Hugging Face]",
        ),
    ] = None,
    fetch: Annotated[
        bool,
        typer.Option(
            "--fetch", help=f"Download the networks that the metrics need. Only {BY_PROTOCOL_TEXT} use these networks."
        ),
    ] = False,
) -> None:
    """Test the claims of the Phased DMD paper on tiny models.

    Each experiment trains students of a built-in teacher, measures them, and writes a page with a table. To make the
    paper's tables for your model, use pdmd bench instead (docs/evaluate.md#tables-for-a-paper).

    A clone of pdmd has saved measurements in reports/paper, so the command only redraws the tables there. To train the
    students again, which takes hours, give new folders for --runs and --out. If the command is interrupted, repeat it
    to continue.

    The main experiments compare Phased DMD with DMD and with SGTS, which is DMD with stochastic gradient truncation:

    \b
      fast-motion      whether the students keep the fast motion of pans
      ablations        fast-motion, with the paper's two ablations added
      paper-baselines  against the paper's rival methods, on sprites
      three-methods    against one-step DMD and SGTS, on sprites

    The name all runs these eight experiments, and no others:

    \b
      figure2          the critic's target; always trains nine small networks
      modes            how well each method keeps the modes of a mixture
      table2           diversity between the seeds of a prompt
      table3           motion of the clips
      target           the critic's exact target against the naive target
      intervals        nested against disjoint ranges of noise levels
      phases           the number of phases, and the boundary between two
      freeze           a longer second phase after the same first phase

    These experiments take hours more:

    \b
      longer           twice the training
      power            Phased DMD against SGTS, with eight training seeds
      methods          the methods at about equal training compute
      trajectory       a student that is trained without a critic
      curves           the methods at three scales of guidance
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
    from pdmd.reproduce.saved_lines import all_lines
    from pdmd.reproduce.students import ReproduceOptions

    command = provenance.command()
    options = ReproduceOptions(teacher, i2v_teacher, seeds, limit, overrides, runs, out, command, files, fetch)
    wanted = IN_ALL if table == ALL else (table,)
    if table == ALL:
        main_commands = f"pdmd reproduce {FAST_MOTION} and pdmd reproduce {PAPER_BASELINES}"
        print_message(f"note: {ALL} leaves out the two main tables; for those, run {main_commands}")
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
    from pdmd.reproduce import modes, one_dimension
    from pdmd.reproduce.on_pans import fast_motion
    from pdmd.reproduce.on_sprites import make_table, three_methods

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
