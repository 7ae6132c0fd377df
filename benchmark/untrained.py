"""What comes for free: the teacher with fewer steps. A student has gained only what it has beyond these rows."""

from __future__ import annotations

from collections.abc import Sequence

from pdmd.errors import UserError
from pdmd.sample import Guided

from .report.terminal import log
from .sets.ladder import rung
from .suites import SOLVERS

#: The network calls of the rows, as far as the teacher itself takes more.
DEFAULT_CALLS = (4, 8, 16, 32)


def untrained_rows(teacher: Guided, calls: Sequence[int] = (), solvers: Sequence[str] = ()) -> list[Guided]:
    """The teacher with each of the `solvers` at each number of network `calls`; by default with all solvers at
    DEFAULT_CALLS. The rows share the teacher's networks.

    Raises UserError for calls that are too few for one step, or no fewer than the teacher's own.
    """
    all_steps = set()
    for wanted in calls or [default for default in DEFAULT_CALLS if default < teacher.network_calls]:
        all_steps.add(_steps_within(teacher, wanted))
    if not all_steps:
        raise UserError(
            f"--with-untrained: {teacher.name} takes only {teacher.network_calls} network calls; "
            "choose fewer with --untrained-calls N"
        )
    rows = []
    for solver in dict.fromkeys(solvers or SOLVERS):
        for steps in sorted(all_steps):
            row = rung(teacher, solver, steps)
            row.name, row.untrained = f"{teacher.name}-{solver}-{row.network_calls}-calls", True
            row.prompt_suffix = teacher.prompt_suffix
            rows.append(row)
    return rows


def _steps_within(teacher: Guided, calls: int) -> int:
    """The most steps that take no more than these network calls."""
    calls_of = teacher.teacher.network_calls
    if not calls_of(1) <= calls < teacher.network_calls:
        raise UserError(
            f"--untrained-calls {calls}: {teacher.name} takes {calls_of(1)} network calls for one step and "
            f"{teacher.network_calls} for all; choose at least the first and fewer than the second"
        )
    steps = 1
    while calls_of(steps + 1) <= calls:
        steps += 1
    if calls_of(steps) < calls:
        log(f"--untrained-calls {calls}: a guided step takes two calls, so this row has {calls_of(steps)}")
    return steps
