"""Makes the undistilled teachers of `pdmd bench --with-untrained`. They are the teacher with fewer steps, and so
show what a student has to beat at its NFE. Each becomes a row of the result table, such as wan-euler-8-calls.

The solvers are "euler", "pc" (a predictor-corrector), and "unguided", which is Euler without CFG. `calls` always means
the NFE. `Guided` is pdmd's sampler for a teacher with CFG.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from torch import Tensor

from pdmd.errors import OptionError
from pdmd.io.console.terminal import log
from pdmd.sample import WARM_UP_STEPS, Guided, expert_flow
from pdmd.teachers import Cond, expert_at

from ...suites import SOLVERS, UNGUIDED, UNTRAINED_SOLVERS
from ...unpaired.ladder import rung

#: The default NFE of the undistilled teachers. Only the values below the teacher's NFE are used.
DEFAULT_CALLS = (4, 8, 16, 32)


def untrained_rows(teacher: Guided, calls: Sequence[int] = (), solvers: Sequence[str] = ()) -> list[Guided]:
    """Return a sampler for each undistilled teacher that `plan_rows` plans.

    `teacher` is the teacher's usual sampler. All rows share its networks, which are in `teacher.teacher`.
    """
    models = []
    for row in plan_rows(teacher.name, teacher.steps, teacher.teacher.network_calls, calls, solvers):
        if row.solver == UNGUIDED:
            model: Guided = Unguided(teacher.teacher, row.steps, teacher.compute)
        else:
            model = rung(teacher, row.solver, row.steps)  # a sampler with CFG, and with this solver and these steps
        model.name, model.untrained = row.name, True
        model.prompt_suffix = teacher.prompt_suffix
        models.append(model)
    return models


@dataclass(frozen=True)
class UntrainedRow:
    """The plan of one undistilled teacher: `steps` steps of a `solver`. `calls` is the NFE of these steps."""

    name: str
    solver: str
    steps: int
    calls: int


def plan_rows(
    name: str, steps: int, nfe_of_steps: Callable[[int], int], calls: Sequence[int], solvers: Sequence[str]
) -> list[UntrainedRow]:
    """Return a row for each of the `solvers` at each NFE in `calls`. The teacher is called `name` and usually
    takes `steps` steps. `nfe_of_steps` returns its NFE for a number of steps.

    For example, with CFG an NFE of 8 gives the row NAME-euler-8-calls with 4 steps, and NAME-unguided-8-calls with 8.

    An empty `calls` means DEFAULT_CALLS, and an empty `solvers` means "euler" and "pc". If both are empty and the
    teacher has CFG, "unguided" is added.

    Raises UserError for an NFE that is too low for one step, or no lower than the teacher's NFE.
    """
    teacher_nfe = nfe_of_steps(steps)
    has_cfg = teacher_nfe > steps

    if not solvers:
        solvers = UNTRAINED_SOLVERS if has_cfg and not calls else SOLVERS
    calls = sorted(set(calls)) or [default for default in DEFAULT_CALLS if default < teacher_nfe]

    if steps == 1 and not calls:
        raise OptionError(f"--with-untrained: {name} takes one step already; leave it out")
    if not calls:
        raise OptionError(
            f"--with-untrained: {name} takes only {teacher_nfe} NFE; choose fewer with --untrained-calls N"
        )
    if UNGUIDED in solvers and not has_cfg:
        raise OptionError(f"--untrained-solver {UNGUIDED}: {name} has no CFG to leave out; choose euler")
    for wanted in calls:
        if not nfe_of_steps(1) <= wanted < teacher_nfe:
            raise OptionError(
                f"--untrained-calls {wanted}: {name} takes {nfe_of_steps(1)} NFE for one step and {teacher_nfe} for "
                "all; choose at least the first and fewer than the second"
            )

    guided_steps = sorted({_steps_within(nfe_of_steps, wanted) for wanted in calls})
    rows = []
    for solver in dict.fromkeys(solvers):
        if solver == UNGUIDED:  # without CFG, each step is one call
            steps_and_calls = [(count, count) for count in calls]
        else:
            steps_and_calls = [(count, nfe_of_steps(count)) for count in guided_steps]
        for row_steps, row_calls in steps_and_calls:
            rows.append(UntrainedRow(f"{name}-{solver}-{row_calls}-calls", solver, row_steps, row_calls))
    return rows


def _steps_within(nfe_of_steps: Callable[[int], int], calls: int) -> int:
    """Return the most steps that take an NFE of at most `calls`. Log a note if these steps take fewer calls."""
    steps = 1
    while nfe_of_steps(steps + 1) <= calls:
        steps += 1
    if nfe_of_steps(steps) < calls:
        log(f"--untrained-calls {calls}: a step with CFG takes 2 NFE, so the rows with CFG have {nfe_of_steps(steps)}")
    return steps


class Unguided(Guided):
    """The teacher's Euler steps without CFG. That is what a student samples before its first update."""

    @property
    def guidance(self) -> float:
        return 1.0

    @property
    def network_calls(self) -> int:
        return self.steps

    def flow(self, x: Tensor, cond: Cond) -> Tensor:
        """Return the samples for the noise `x`. Each step uses the teacher's expert for its noise level."""
        teacher = self.teacher
        grid = teacher.grid(self.steps)
        experts = [expert_at(t, teacher.bounds) for t in grid[:-1]]
        return expert_flow(teacher, teacher.experts, experts, teacher.from_noise(x, grid[0]), cond, grid, self.progress)

    def short_flow(self, x: Tensor, cond: Cond) -> Tensor:
        """Sample with at most WARM_UP_STEPS steps, which warms the networks up before they are timed."""
        return Unguided(self.teacher, min(WARM_UP_STEPS, self.steps)).flow(x, cond)
