"""The methods as data. A method is a function that returns a Plan, and the trainer never branches on its name.

A plan splits the student's N sampling steps into "phases", and each step is taken by one of the student's networks, an
"expert". Training goes through "stages", usually one for each phase. The "critic", called `fake` in names, is DMD's
fake score network. With SGTS (stochastic gradient truncation), sampling stops at a random step, and only that step is
trained.

In the table, t is the noise level at which the student's samples are compared with the teacher's, and s is the level at
which a phase ends. The critic's target is "exact" for Phased DMD's score matching above s, and "x0" for TDM's
regression on the student's x0 (loss.py).

| method     | steps | phases | gradient through                | t drawn from          | critic's target |
|------------|-------|--------|---------------------------------|-----------------------|-----------------|
| dmd        | 1     | 1      | the step                        | (0, 1)                | exact           |
| few-step   | N     | 1      | all N steps                     | (0, 1)                | exact           |
| stepwise   | N     | 1      | each step by itself             | (0, 1)                | exact           |
| sgts       | N     | 1      | the last step, at a random stop | (0, 1)                | exact           |
| tdm        | N     | N      | the phase's step                | disjoint: (s, start)  | x0              |
| phased     | N     | K      | the last step; SGTS in a phase  | nested: (s, 1)        | exact           |
| trajectory | N     | K      | each step by itself             | on the student's path | no critic       |
| path       | N     | K      | each step by itself             | on the teacher's path | no critic       |

Sources: DMD, arXiv 2311.18828; SGTS, Self-Forcing, arXiv 2506.08009; TDM, arXiv 2503.06674; Phased DMD,
arXiv 2510.27684. `stepwise` is pdmd's own method. It stops the gradient between steps as DRTune does, arXiv 2405.00760.
`trajectory` learns on the student's own path, as pi-Flow does, arXiv 2510.14974. `path` learns where the teacher's
small steps lead, as SFD does, arXiv 2409.19681, but starts these steps from the student's sample.
"""

import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from typing import Any, Literal, get_args

from pdmd.errors import UserError, check_choices, check_known, check_number

__all__ = [
    "METHODS", "PAPER_NAMES", "Along", "FakeSamples", "Interval", "Phase", "Plan", "Regression", "Target", "WarmStart",
    "Weight", "by_expert", "dmd", "few_step", "on_grid", "path", "phased", "sgts", "split", "stepwise", "tdm",
    "trajectory", "with_floor", "with_options", "with_two_networks",
]  # fmt: skip

Interval = Literal["nested", "disjoint"]
Target = Literal["exact", "naive", "x0"]
Weight = Literal["paper", "normalised"]
FakeSamples = Literal["stopped", "finished"]
Along = Literal["line", "path"]
Regression = Literal["path", "trajectory"]
#: The number of the warm start among the stages. The plan's own stages count from 0.
WARM_START = -1
#: The time shift of Wan's steps. Small models need about 1.
DEFAULT_SHIFT = 5.0


@dataclass(frozen=True)
class Phase:
    """A phase's steps, and how they are trained.

    `times` are the phase's noise levels, from the end of the previous phase down to its own end s. The student's
    samples are compared with the teacher's at noise levels t, which are drawn between `low` and `high`. A t below
    `floor` is raised to it. `expert` is the index of the network that takes the steps. `boundary`, if set, is a number
    of steps: the expert takes only that many, and the next expert takes the rest.

    By default only the last step carries gradient. With `full_graph` the gradient flows through all steps. With
    `each_step` every step gets a gradient, but it does not flow through later steps, so only one step's graph is in
    memory at a time. With `random_stop` a rollout jumps to the phase's end after a random number of steps (SGTS).
    """

    times: tuple[float, ...]
    low: float
    high: float
    expert: int
    full_graph: bool = False
    random_stop: bool = False
    each_step: bool = False
    boundary: int | None = None
    floor: float = 0.0

    @property
    def start(self) -> float:
        return self.times[0]

    @property
    def end(self) -> float:
        """The noise level s of the samples x_s that the phase produces."""
        return self.times[-1]

    @property
    def steps(self) -> int:
        return len(self.times) - 1

    @property
    def experts(self) -> tuple[int, ...]:
        """The index of the expert that takes each step."""
        first_steps = self.boundary or self.steps
        return (self.expert,) * first_steps + (self.expert + 1,) * (self.steps - first_steps)


def by_expert(phases: Sequence[Phase]) -> list[Phase]:
    """Return the phases cut at their boundaries, so that each part is sampled by one expert."""
    parts = []
    for phase in phases:
        if phase.boundary is None:
            parts.append(phase)
        else:
            parts.append(replace(phase, times=phase.times[: phase.boundary + 1], boundary=None))
            parts.append(replace(phase, times=phase.times[phase.boundary :], expert=phase.expert + 1, boundary=None))
    return parts


@dataclass(frozen=True)
class WarmStart:
    """A number of `updates` by regression before a plan's phases, as in CausVid (arXiv 2412.07772).

    Every expert starts from the resulting weights. `method` is the plan of a method without a critic, whose phases are
    not used.
    """

    updates: int
    method: Plan


@dataclass(frozen=True)
class Plan:
    """A method: its phases, the critic's target and the weight of the student's gradient.

    weight        "paper" is Phased DMD's weight, and "normalised" is DMD's
    interleaved   each training step picks a phase at random. Otherwise the phases are trained one after the other
    fits          the number of critic updates per student update
    ema           the decay of the student's EMA, which is exported in place of its latest weights; 0 turns it off
    t_shift       the time shift of the noise levels t; with 1 they are uniform
    fake_samples  the rollouts that the critic learns from: "stopped" at random if the phase has `random_stop`, or
                  "finished", as at inference
    reuse_sample  the last critic update follows the student's update and reuses its samples, as in DMD2

    A plan with `points` has no critic. Each of the student's steps is regressed on the guided teacher's mean velocity:

    points          how often the teacher is evaluated within a step
    along           where these points lie: on the student's straight "line", or on the teacher's own "path"
    unit_gradients  the gradient of each step is scaled to norm 1, so that all steps count equally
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
        """The noise levels of the sampling trajectory, from noise down to 0."""
        step_ends = [t for phase in self.phases for t in phase.times[1:]]
        return (self.phases[0].start, *step_ends)

    @property
    def experts(self) -> tuple[int, ...]:
        """The index of the expert that takes each step."""
        return tuple(expert for phase in self.phases for expert in phase.experts)

    @property
    def stages(self) -> tuple[tuple[Phase, ...], ...]:
        """The phases in the order of training: one at a time, or all together if they are interleaved."""
        return (self.phases,) if self.interleaved else tuple((phase,) for phase in self.phases)

    def trained_experts(self, stage: int) -> list[int]:
        """Return the indices of the experts that a stage trains."""
        return sorted({part.expert for part in by_expert(self.stages[stage])})

    def before(self, phase: Phase) -> tuple[Phase, ...]:
        return self.phases[: self.phases.index(phase)]

    def rollout_steps(self, phase: Phase, of_fake: bool = False) -> float:
        """Return the mean number of network calls in a rollout of the phase: for a student update, or with `of_fake`
        for a critic update.

        A phase of 4 steps needs 4 calls, or 2.5 if it stops at random. With `each_step` a student update needs 8,
        because it takes every step twice: without gradient, and then with gradient.
        """
        if phase.each_step and not of_fake:
            return 2 * phase.steps
        random_stop = phase.random_stop and not (of_fake and self.fake_samples == "finished")
        return (1 + phase.steps) / 2 if random_stop else phase.steps

    def reuses_sample(self, phase: Phase) -> bool:
        """Return whether the critic reuses the samples of the student's update in this phase. That is impossible if the
        critic needs finished rollouts and the student's rollouts may stop early."""
        same_samples = self.fake_samples == "stopped" or not phase.random_stop
        return self.reuse_sample and self.fits > 0 and same_samples

    def level(self, expert: int) -> float:
        """Return the noise level that selects the teacher's network from which an expert is initialised.

        For the expert that takes the first step, the level is 1. For a later expert it is the middle of the expert's
        first phase, such as 0.4 for a phase from 0.8 to 0, but at least that phase's `floor`.
        """
        phase = next(phase for phase in by_expert(self.phases) if phase.expert == expert)
        return 1.0 if expert == self.experts[0] else max((phase.start + phase.end) / 2, phase.floor)

    def fake_level(self, stage: int) -> float:
        """Return the noise level that selects the teacher's network from which the critic is initialised: the middle of
        the range that the critic is trained on in this stage. This is `fake_levels` for a single critic."""
        return self.fake_levels(stage)[0]

    def fake_levels(self, stage: int, bounds: Sequence[float] = ()) -> list[float]:
        """Return a noise level for each of the teacher's networks that the critic's range of levels overlaps in this
        stage.

        The range is cut at the teacher's `bounds`, given from the highest down, and the middle of each part is
        returned. For example, the range from 0 to 1 with a bound at 0.8 gives [0.9, 0.4].
        """
        phases = self.stages[stage]
        low, high = min(max(phase.low, phase.floor) for phase in phases), max(phase.high for phase in phases)
        inner_bounds = [bound for bound in bounds if low < bound < high]
        return [(s + t) / 2 for t, s in pairwise((high, *inner_bounds, low))]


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
    """Split N steps into K phases of nearly equal length, the longer phases first. With `boundary` the first phase has
    that many steps, and the other phases share the rest. With `shared` all phases use the same expert.
    `shift` is the steps' time shift: 5 suits large latents such as Wan's, and 1 suits small models.

    `interval` says where a phase draws t: from its end up to 1 if "nested", or up to its start if "disjoint". The other
    flags become the fields of each Phase.

    Raises ValueError unless 1 <= K <= N, or if the boundary leaves a phase without a step.
    """
    from pdmd.flow import time_grid  # imported late, so that bad settings are refused before torch loads

    if not 1 <= phases <= steps:
        raise ValueError(f"phases must lie between 1 and the number of steps ({steps}), got {phases}")
    check_known(f"no interval {interval!r}", interval, get_args(Interval))
    grid = time_grid(steps, shift)
    borders = _even_borders(0, steps, phases)
    if boundary is not None:
        if phases == 1 or not 1 <= boundary <= steps - phases + 1:
            raise ValueError(f"no boundary after step {boundary} of {steps} leaves each of {phases} phases a step")
        borders = [0, *_even_borders(boundary, steps, phases - 1)]
    split_phases = []
    for k, (first, last) in enumerate(pairwise(borders)):
        times = grid[first : last + 1]
        high = {"nested": 1.0, "disjoint": times[0]}[interval]
        expert = 0 if shared else k
        can_stop_early = random_stop and len(times) > 2
        split_phases.append(Phase(times, times[-1], high, expert, full_graph, can_stop_early, each_step))
    return tuple(split_phases)


def _even_borders(first: int, last: int, parts: int) -> list[int]:
    """Return the borders that cut the steps from `first` to `last` into even parts: [0, 3, 5] for 0, 5 and 2 parts."""
    return [first + math.ceil(k * (last - first) / parts) for k in range(parts + 1)]


def dmd(*, shift: float = DEFAULT_SHIFT) -> Plan:
    """Return the plan of the original DMD, with one step and one phase."""
    return Plan(split(1, 1, shift))


def few_step(*, steps: int = 4, shift: float = DEFAULT_SHIFT) -> Plan:
    """Return the plan of DMD with N steps in one phase. The gradient flows through all steps."""
    return Plan(split(steps, 1, shift, full_graph=True))


def stepwise(*, steps: int = 4, shift: float = DEFAULT_SHIFT) -> Plan:
    """Return a plan with N steps in one phase. Every step gets a gradient, which does not flow through later steps, and
    a pull towards the finished sample (`loss.student_loss`)."""
    return Plan(split(steps, 1, shift, each_step=True))


def sgts(*, steps: int = 4, shift: float = DEFAULT_SHIFT) -> Plan:
    """Return the plan of DMD with SGTS, with N steps in one phase."""
    return Plan(split(steps, 1, shift, random_stop=True))


def phased(
    *,
    steps: int = 4,
    phases: int = 2,
    shift: float = DEFAULT_SHIFT,
    interval: Interval = "nested",
    random_stop: bool = True,
    boundary: int | None = None,
) -> Plan:
    """Return the plan of Phased DMD: N steps in K phases, with an expert for each phase. With `random_stop`, a phase of
    several steps uses SGTS. `split` describes the other arguments."""
    return Plan(split(steps, phases, shift, interval=interval, random_stop=random_stop, boundary=boundary))


def trajectory(*, steps: int = 4, phases: int = 1, shift: float = DEFAULT_SHIFT, points: int = 2) -> Plan:
    """Return a plan with N steps without a critic. Each step learns the teacher's mean velocity along the student's own
    path."""
    return Plan(split(steps, phases, shift, each_step=True), fits=0, points=points)


def path(*, steps: int = 4, phases: int = 1, shift: float = DEFAULT_SHIFT, points: int = 3) -> Plan:
    """Return a plan with N steps without a critic. Each step learns where the teacher's small steps lead from the same
    sample."""
    return Plan(split(steps, phases, shift, each_step=True), fits=0, points=points, along="path", unit_gradients=True)


def tdm(*, steps: int = 4, shift: float = DEFAULT_SHIFT, interval: Interval = "disjoint") -> Plan:
    """Return the plan of TDM: N phases of one step each. The phases share one network and are trained together on
    disjoint intervals."""
    return Plan(split(steps, steps, shift, interval=interval, shared=True), target="x0", interleaved=True)


#: The methods by name. A run's settings override the fields of the plan, and every recipe sets `weight` and `fits`. To
#: train with the plan's own values, set them again: `--set weight=paper --set fits=4`.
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
#: A method's name in the Phased DMD paper -> its name here.
PAPER_NAMES = {"dmd2": "sgts"}


def training_schedule(plan: Plan, updates: int | Sequence[int]) -> dict[int, range]:
    """Return the range of update numbers of each stage, beginning with WARM_START.

    `updates` is either a count for each of the plan's stages, or a total. A total includes the warm start, and the
    rest of it is split evenly. For example, a total of 400 with a warm start of 100 and two stages gives

        {WARM_START: range(0, 100), 0: range(100, 250), 1: range(250, 400)}

    Raises UserError if `updates` does not fit the plan.
    """
    warm_start = plan.warm_start.updates if plan.warm_start else 0
    stages = len(plan.stages)
    if not isinstance(updates, Iterable):
        check_number("updates", updates, warm_start + stages)
        each, rest = divmod(updates - warm_start, stages)
        updates = [each] * (stages - 1) + [each + rest]
    if len(updates) != stages or min(updates) < 0 or warm_start + sum(updates) == 0:
        raise UserError(f"updates {updates}: give a total, or a count for each of the plan's {stages} stage(s)")
    ends = accumulate([warm_start, *updates], initial=0)
    return {stage: range(*span) for stage, span in enumerate(pairwise(ends), start=WARM_START)}


def stage_at(schedule: dict[int, range], done: int) -> int:
    """Return the stage that follows `done` updates. After the end it is the last stage that has any updates."""
    return max(stage for stage, updates in schedule.items() if updates and updates.start <= done)


def expert_at(t: Any, bounds: Sequence[float]) -> Any:
    """Return the index of the teacher's network for noise level t, a number or a tensor. That is the number of the
    teacher's `bounds` above t, so network 0 has the highest noise."""
    return sum(t < bound for bound in bounds)


def with_two_networks(plan: Plan, boundary: int) -> Plan:
    """Return the plan with one expert for its first `boundary` steps, and another for the rest. Its phases stay the
    same, so both experts train together. Phased DMD's rival on Wan2.2 is SGTS with two such networks.

    Raises ValueError if the plan has several experts already, or if the boundary leaves an expert without a step.
    """
    steps = len(plan.experts)
    if max(plan.experts) > 0:
        raise ValueError("each of its phases has a network already; leave out boundary or phases")
    if not 1 <= boundary < steps:
        raise ValueError(f"no boundary after step {boundary} of {steps} leaves each of two networks a step")
    phases, steps_left = [], boundary  # the steps that the first expert has yet to take
    for phase in plan.phases:
        if steps_left <= 0:
            phases.append(replace(phase, expert=1))
        else:
            phases.append(replace(phase, boundary=steps_left if steps_left < phase.steps else None))
        steps_left -= phase.steps
    return replace(plan, phases=tuple(phases))


def with_floor(plan: Plan, floor: float) -> Plan:
    """Return the plan with the noise levels t of its early phases clamped to at least `floor`.

    Phased DMD does this on Wan2.2, so that its first phase only ever asks the teacher's high-noise network. A phase is
    clamped if all its steps start above `floor`. The last phase never is.

    Raises ValueError if no phase is clamped.
    """
    *early, last = plan.phases
    clamped = [replace(phase, floor=floor) if phase.times[-2] > floor else phase for phase in early]
    if clamped == early:
        raise ValueError(f"no phase before the last has all its steps above t_floor={floor:g}; set t_floor=0")
    return replace(plan, phases=(*clamped, last))


def on_grid(plan: Plan, grid: Sequence[float]) -> Plan:
    """Return the plan with its steps at the noise levels `grid`. Raises ValueError unless `grid` is as long as the
    plan's grid."""
    # Each old noise level -> its new level. A range of t that reaches up to 1 now ends at the new grid's first level.
    moved = dict(zip(plan.grid, grid, strict=True)) | {1.0: grid[0]}
    phases = []
    for phase in plan.phases:
        times = tuple(moved[t] for t in phase.times)
        low, high = moved.get(phase.low, phase.low), moved.get(phase.high, phase.high)
        phases.append(replace(phase, times=times, low=low, high=high))
    return replace(plan, phases=tuple(phases))


def with_options(plan: Plan, **options: object) -> Plan:
    """Return the plan with some fields replaced. None keeps the method's own value. A plan without a critic ignores
    `fits`."""
    changed = {name: value for name, value in options.items() if value is not None}
    if not plan.has_fake:
        changed.pop("fits", None)
    return replace(plan, **changed)  # type: ignore[arg-type]
