"""Undistilled baselines: the teacher with fewer steps. A student has gained only what it has beyond these rows."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from torch import Tensor

from pdmd.errors import OptionError
from pdmd.sample import WARM_UP_STEPS, Guided, expert_flow
from pdmd.teachers import Cond, expert_at
from pdmd.teachers.sources.sampling_record import SamplingRecord

from .report.terminal import log
from .sets.ladder import rung
from .suites import SOLVERS, UNGUIDED, UNTRAINED_SOLVERS

#: The NFE of the rows, as far as the teacher's own is higher.
DEFAULT_CALLS = (4, 8, 16, 32)


class Unguided(Guided):
    """The teacher's Euler steps without CFG. That is what a student samples before its first update."""

    @property
    def record(self) -> SamplingRecord:
        return replace(super().record, guidance=1.0)

    @property
    def network_calls(self) -> int:
        return self.steps

    def flow(self, x: Tensor, cond: Cond) -> Tensor:
        teacher, grid = self.teacher, self.teacher.grid(self.steps)
        experts = [expert_at(t, teacher.bounds) for t in grid[:-1]]
        return expert_flow(teacher, teacher.experts, experts, teacher.from_noise(x, grid[0]), cond, grid, self.progress)

    def short_flow(self, x: Tensor, cond: Cond) -> Tensor:
        return Unguided(self.teacher, min(WARM_UP_STEPS, self.steps)).flow(x, cond)


def untrained_rows(teacher: Guided, calls: Sequence[int] = (), solvers: Sequence[str] = ()) -> list[Guided]:
    """The teacher with each of the `solvers` at each NFE in `calls`; by default with all solvers at
    DEFAULT_CALLS. Given only `calls`, it takes the two solvers with CFG, as version 0.4.0 did. The rows share the
    teacher's networks.

    Raises UserError for an NFE that is too low for one step, or no lower than the teacher's own.
    """
    has_cfg = teacher.network_calls > teacher.steps
    solvers = solvers or (UNTRAINED_SOLVERS if has_cfg and not calls else SOLVERS)
    calls = sorted(set(calls)) or [default for default in DEFAULT_CALLS if default < teacher.network_calls]
    if teacher.steps == 1 and not calls:
        raise OptionError(f"--with-untrained: {teacher.name} takes one step already; leave it out")
    if not calls:
        raise OptionError(
            f"--with-untrained: {teacher.name} takes only {teacher.network_calls} NFE; "
            "choose fewer with --untrained-calls N"
        )
    if UNGUIDED in solvers and not has_cfg:
        raise OptionError(f"--untrained-solver {UNGUIDED}: {teacher.name} has no CFG to leave out; choose euler")
    guided_steps = sorted({_steps_within(teacher, wanted) for wanted in calls})
    rows = []
    for solver in dict.fromkeys(solvers):
        if solver == UNGUIDED:
            of_solver: list[Guided] = [Unguided(teacher.teacher, steps, teacher.compute) for steps in calls]
        else:
            of_solver = [rung(teacher, solver, steps) for steps in guided_steps]
        for row in of_solver:
            row.name, row.untrained = f"{teacher.name}-{solver}-{row.network_calls}-calls", True
            row.resolved = replace(row.resolved, prompt_suffix=teacher.resolved.prompt_suffix)
        rows += of_solver
    return rows


def _steps_within(teacher: Guided, calls: int) -> int:
    """The most steps that take an NFE of at most `calls`."""
    calls_of = teacher.teacher.network_calls
    if not calls_of(1) <= calls < teacher.network_calls:
        raise OptionError(
            f"--untrained-calls {calls}: {teacher.name} takes {calls_of(1)} NFE for one step and "
            f"{teacher.network_calls} for all; choose at least the first and fewer than the second"
        )
    steps = 1
    while calls_of(steps + 1) <= calls:
        steps += 1
    if calls_of(steps) < calls:
        log(f"--untrained-calls {calls}: a step with CFG takes 2 NFE, so the rows with CFG have {calls_of(steps)}")
    return steps
