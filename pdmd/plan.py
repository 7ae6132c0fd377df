"""The methods as data. A method is a function that returns a Plan; nothing else knows its name.

A student makes a sample in N steps. A phase is a stretch of these steps with a network of its own, the phase's expert.
It goes from the noise level `start` down to s. Training has a stage for each phase, or one for all of them together. A
training step computes its batch in parts, to save memory. A method with F can have a warm start: a first stage in which
the student learns by regression, as in `path`. CausVid (arXiv 2412.07772) starts from regression, too.

| method   | steps | phases | gradient through                 | t drawn from            | F's target |
|----------|-------|--------|----------------------------------|-------------------------|------------|
| dmd      | 1     | 1      | the step                         | (0, 1)                  | exact      |
| few-step | N     | 1      | all N steps                      | (0, 1)                  | exact      |
| stepwise | N     | 1      | each step by itself              | (0, 1)                  | exact      |
| sgts     | N     | 1      | the last step, at a random stop  | (0, 1)                  | exact      |
| tdm      | N     | N      | the phase's step                 | disjoint: (s, start)    | x0         |
| phased   | N     | K      | the last step; SGTS in a phase   | nested: (s, 1)          | exact      |
| trajectory | N   | K      | each step by itself              | on the student's path   | no F       |
| path     | N     | K      | each step by itself              | on the teacher's path   | no F       |

Sources: DMD, arXiv 2311.18828; SGTS, Self-Forcing, arXiv 2506.08009; TDM, arXiv 2503.06674; Phased DMD,
arXiv 2510.27684. `stepwise` is pdmd's own. It cuts the gradient between steps as DRTune does, arXiv 2405.00760.
`trajectory` learns on the student's own path, as pi-Flow does, arXiv 2510.14974. `path` learns where the
teacher's own small steps lead, as SFD does, arXiv 2409.19681, but from the student's sample.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import groupby, pairwise
from typing import Literal, get_args

from pdmd.errors import check_choices, check_known

Interval = Literal["nested", "disjoint"]
Target = Literal["exact", "naive", "x0"]
Weight = Literal["paper", "normalised"]
FakeSamples = Literal["stopped", "finished"]
Along = Literal["line", "path"]
Regression = Literal["path", "trajectory"]


@dataclass(frozen=True)
class Phase:
    """One stretch of the sampling trajectory and how it is trained.

    `times` are its noise levels, from the end of the phase before down to its own end s. `low` and `high` bound the
    noise levels t at which the student's samples are compared with the teacher's. `expert` is the number of the network
    that makes its steps. With `full_graph` every step carries gradient, otherwise only the last one. With `each_step`
    every step carries gradient too, but none through the steps after it, so that one step at a time is in memory. With
    `random_stop` a rollout jumps to the end after a random number of steps (SGTS, stochastic gradient truncation).
    """

    times: tuple[float, ...]
    low: float
    high: float
    expert: int
    full_graph: bool = False
    random_stop: bool = False
    each_step: bool = False

    @property
    def start(self) -> float:
        return self.times[0]

    @property
    def end(self) -> float:
        """The noise level s of the samples x_s that the phase hands on."""
        return self.times[-1]

    @property
    def steps(self) -> int:
        return len(self.times) - 1


@dataclass(frozen=True)
class WarmStart:
    """So many `updates` by a `method` without F come before a plan's phases, and every expert starts from them.
    The method's own phases do not count: see `warm_start_plan`."""

    updates: int
    method: Plan


@dataclass(frozen=True)
class Plan:
    """A method: its phases, F's target and the weight of the student's gradient.

    Phases are trained one after the other; with `interleaved` each step trains one of them, drawn at random. `fits` is
    the number of updates of F before each update of the student. `ema` is the decay of the student's averaged weights,
    which are then exported; 0 turns it off. `t_shift` is the time shift of the noise levels t; 1 draws them uniformly.
    `fake_samples` are what F learns from: rollouts with the phase's random stop, or finished ones, as users get them.
    With `reuse_sample` the last update of F follows the student's and learns from the same samples, as in DMD2.

    With `points` there is no F. Each of the student's steps learns the guided teacher's mean velocity, from this many
    points `along` the student's straight line or the teacher's own path. With `unit_gradients` the gradient of each
    step is scaled to length 1, so that all steps count equally.
    """

    phases: tuple[Phase, ...]
    target: Target = "exact"
    weight: Weight = "paper"
    interleaved: bool = False
    fits: int = 4
    ema: float = 0.0
    t_shift: float = 1.0
    fake_samples: FakeSamples = "stopped"
    points: int = 0
    along: Along = "line"
    unit_gradients: bool = False
    reuse_sample: bool = False
    warm_start: WarmStart | None = None

    def __post_init__(self) -> None:
        check_choices(self)

    @property
    def has_fake(self) -> bool:
        return self.points == 0

    @property
    def grid(self) -> tuple[float, ...]:
        """The noise levels of the sampling trajectory, from 1 down to 0."""
        return (self.phases[0].start, *(t for phase in self.phases for t in phase.times[1:]))

    @property
    def experts(self) -> tuple[int, ...]:
        """The number of the expert that makes each step."""
        return tuple(phase.expert for phase in self.phases for _ in phase.times[1:])

    @property
    def stages(self) -> tuple[tuple[Phase, ...], ...]:
        """The phases in the order of training: one at a time, or all together if they are interleaved."""
        return (self.phases,) if self.interleaved else tuple((phase,) for phase in self.phases)

    def before(self, phase: Phase) -> tuple[Phase, ...]:
        """The phases whose samples a phase starts from."""
        return self.phases[: self.phases.index(phase)]

    def rollout_steps(self, phase: Phase, of_fake: bool = False) -> float:
        """The mean number of steps in a rollout of the phase: the student's, or one that F learns from. With
        `each_step` the student makes its steps twice, without gradient and with it."""
        if phase.each_step and not of_fake:
            return 2 * phase.steps
        random_stop = phase.random_stop and not (of_fake and self.fake_samples == "finished")
        return (1 + phase.steps) / 2 if random_stop else phase.steps

    def reuses_sample(self, phase: Phase) -> bool:
        """Whether F learns from the student's own samples in this phase. It cannot if F needs finished samples and the
        student's may stop early."""
        same_samples = self.fake_samples == "stopped" or not phase.random_stop
        return self.reuse_sample and self.fits > 0 and same_samples

    def level(self, expert: int) -> float:
        """The noise level whose teacher network an expert starts as, for teachers with several networks: 1 if the
        expert starts from pure noise, otherwise the middle of its first phase."""
        phase = next(phase for phase in self.phases if phase.expert == expert)
        return 1.0 if phase.start == 1 else (phase.start + phase.end) / 2

    def fake_level(self, stage: int) -> float:
        """The same for F: the middle of the noise levels that it is trained on."""
        return self.fake_levels(stage)[0]

    def fake_levels(self, stage: int, bounds: Sequence[float] = ()) -> list[float]:
        """`fake_level` for each of the teacher's experts that answers in the stage. Their noise levels end at `bounds`,
        from the highest down."""
        phases = self.stages[stage]
        low, high = min(phase.low for phase in phases), max(phase.high for phase in phases)
        return [(s + t) / 2 for t, s in pairwise((high, *(b for b in bounds if low < b < high), low))]


def split(
    steps: int,
    phases: int,
    shift: float,
    *,
    interval: Interval = "nested",
    shared: bool = False,
    full_graph: bool = False,
    random_stop: bool = False,
    each_step: bool = False,
    boundary: int | None = None,
) -> tuple[Phase, ...]:
    """N steps in K phases of nearly equal length, longer ones first. With `boundary` the first phase has that many
    steps, and the others share the rest.

    Raises ValueError unless 1 <= K <= N, or if the boundary leaves a phase without a step.
    """
    from pdmd.flow import time_grid  # loads torch, which an unknown method or setting need not wait for

    if not 1 <= phases <= steps:
        raise ValueError(f"phases must lie between 1 and the number of steps ({steps}), got {phases}")
    check_known(f"no interval {interval!r}", interval, get_args(Interval))
    grid = time_grid(steps, shift)
    borders = [-(-k * steps // phases) for k in range(phases + 1)]
    if boundary is not None:
        if phases == 1 or not 1 <= boundary <= steps - phases + 1:
            raise ValueError(f"no boundary after step {boundary} of {steps} leaves each of {phases} phases a step")
        borders = [0, *(boundary - (boundary - steps) * k // (phases - 1) for k in range(phases))]
    plan = []
    for k, (first, last) in enumerate(pairwise(borders)):
        times = grid[first : last + 1]
        high = {"nested": 1.0, "disjoint": times[0]}[interval]
        expert = 0 if shared else k
        plan.append(Phase(times, times[-1], high, expert, full_graph, random_stop and len(times) > 2, each_step))
    return tuple(plan)


def dmd(*, shift: float = 5.0) -> Plan:
    """One step, one phase."""
    return Plan(split(1, 1, shift))


def few_step(*, steps: int = 4, shift: float = 5.0) -> Plan:
    """N steps, one phase, gradient through the whole trajectory."""
    return Plan(split(steps, 1, shift, full_graph=True))


def stepwise(*, steps: int = 4, shift: float = 5.0) -> Plan:
    """N steps, one phase. Every step carries gradient, but none through the steps after it."""
    return Plan(split(steps, 1, shift, each_step=True))


def sgts(*, steps: int = 4, shift: float = 5.0) -> Plan:
    """N steps, one phase. A rollout stops after a random number of steps and jumps to the end; only the jump carries
    gradient."""
    return Plan(split(steps, 1, shift, random_stop=True))


def phased(
    *,
    steps: int = 4,
    phases: int = 2,
    shift: float = 5.0,
    interval: Interval = "nested",
    random_stop: bool = True,
    boundary: int | None = None,
) -> Plan:
    """N steps in K phases, each with its own expert; phases of several steps use SGTS unless `random_stop` is off."""
    return Plan(split(steps, phases, shift, interval=interval, random_stop=random_stop, boundary=boundary))


def trajectory(*, steps: int = 4, phases: int = 1, shift: float = 5.0, points: int = 2) -> Plan:
    """N steps, each of which learns the teacher's mean velocity on the student's own path. There is no F."""
    return Plan(split(steps, phases, shift, each_step=True), fits=0, points=points)


def path(*, steps: int = 4, phases: int = 1, shift: float = 5.0, points: int = 3) -> Plan:
    """N steps, each of which learns where the teacher's own small steps lead from the same sample. There is no F."""
    return Plan(split(steps, phases, shift, each_step=True), fits=0, points=points, along="path", unit_gradients=True)


def tdm(*, steps: int = 4, shift: float = 5.0, interval: Interval = "disjoint") -> Plan:
    """N phases of one step each. They share one network and are trained together on disjoint intervals."""
    return Plan(split(steps, steps, shift, interval=interval, shared=True), target="x0", interleaved=True)


#: The methods by name. A run's settings replace the fields of their plans, and every recipe sets `weight` and `fits`.
#: To train a method with its own ones, repeat them: `--set weight=paper --set fits=4`.
METHODS: dict[str, Callable[..., Plan]] = {
    "dmd": dmd,
    "few-step": few_step,
    "stepwise": stepwise,
    "sgts": sgts,
    "phased": phased,
    "tdm": tdm,
    "trajectory": trajectory,
    "path": path,
}


def warm_start_plan(plan: Plan, bounds: Sequence[float] = ()) -> Plan:
    """The plan of a warm start. One network learns all steps, and the plan's experts then start from it. If the teacher
    has several networks, whose noise levels end at `bounds`, the same holds for the experts that start as each of them.

    A phase's `expert` is the first of the experts that it stands for."""
    assert plan.warm_start

    def teacher_network(phase: Phase) -> int:
        return sum(plan.level(phase.expert) < bound for bound in bounds)

    phases = []
    for _, group in groupby(plan.phases, teacher_network):
        first, *others = group
        times = first.times
        for phase in others:
            times += phase.times[1:]
        phases.append(Phase(times, times[-1], 1.0, first.expert, each_step=True))
    return replace(plan.warm_start.method, phases=tuple(phases), interleaved=True)


def with_options(plan: Plan, **options: object) -> Plan:
    """The plan with some fields replaced. None keeps the method's own value, and a method without F never fits it."""
    changed = {k: v for k, v in options.items() if v is not None and (plan.has_fake or k != "fits")}
    return replace(plan, **changed)  # type: ignore[arg-type]
