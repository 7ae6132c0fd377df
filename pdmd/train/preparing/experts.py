"""Matches the student's networks to a teacher that has an expert for each range of noise levels, such as Wan2.2.

Each of the student's networks starts as a copy of one of the teacher's experts, and should take the sampling steps in
that expert's range. `bounds` are the noise levels at which the teacher changes its expert. For example, the bounds are
(0.9,), and the student's four steps start at 1, 0.94, 0.83 and 0.63. The first two steps then belong to expert 0, and
the other two to expert 1.

With the setting `student_experts`, which is the default for such a teacher, `on_teachers_experts` arranges that. It
chooses the setting `boundary`, the number of steps that the student's first network takes, here 2.

In a `plan`, `grid` has the steps' noise levels, and `experts` has the student's network for each step.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.plan import DEFAULT_SHIFT, Plan
from pdmd.teachers import expert_at


def on_teachers_experts(config: Config, bounds: Sequence[float]) -> Config:
    """Return the configuration with a `boundary` that puts each step on the teacher's expert for its noise level.

    Without `student_experts`, or if the steps follow the teacher's experts already, the configuration is unchanged.

    Raises UserError if the method cannot follow the teacher's experts, or if the user has set a `boundary` that does
    not follow them.
    """
    if not config.student_experts:
        return config
    matched = _matched(config, bounds)
    if matched is None:
        raise UserError(
            f"{_describe_misplaced(config, bounds)}; {_advice(config, bounds)}, or to train it anyway, add --set "
            "student_experts=false"
        )
    return matched


def experts_note(config: Config, bounds: Sequence[float]) -> str:
    """Return a line that names the steps that `student_experts=false` leaves on another expert, or ""."""
    if not _misplaced_steps(config.plan(), bounds):
        return ""
    return f"with student_experts=false, {_describe_misplaced(config, bounds)}"


def _matched(config: Config, bounds: Sequence[float]) -> Config | None:
    """Return the configuration with a `boundary` that follows the teacher's experts; None if there is none."""
    if not _misplaced_steps(config.plan(), bounds):
        return config
    experts = _teacher_expert_of_each_step(config.plan(), bounds)
    matched = replace(config, boundary=config.boundary or experts.count(experts[0]))
    with suppress(UserError):  # the method may take no such boundary
        if not _misplaced_steps(matched.plan(), bounds):
            return matched
    return None


def _describe_misplaced(config: Config, bounds: Sequence[float]) -> str:
    misplaced = _misplaced_steps(config.plan(), bounds)
    steps = ("steps " if len(misplaced) > 1 else "step ") + ", ".join(str(step) for step in misplaced)
    levels = ", ".join(f"{bound:.3g}" for bound in bounds)
    return (
        f"{config.method} trains {steps} of {len(config.plan().experts)} on another transformer than the teacher uses, "
        f"which switches at the noise level {levels}"
    )


def _advice(config: Config, bounds: Sequence[float]) -> str:
    """Return the options for the smallest change of the settings with which the steps follow the teacher's experts."""
    experts = _teacher_expert_of_each_step(config.plan(), bounds)
    boundary = experts.count(experts[0])
    candidates: list[dict[str, Any]] = [
        {"boundary": boundary},
        {"phases": 2},
        {"phases": 2, "boundary": boundary},
        {"shift": DEFAULT_SHIFT},  # if all steps belong to one expert, the student's second network has none
        {"phases": 1},
    ]
    for changes in candidates:
        with suppress(UserError):  # the method refuses these settings
            if _matched(replace(config, **changes), bounds):
                options = " ".join(f"--set {name}={value:g}" for name, value in changes.items())
                return f"to follow the teacher, use {options}"
    return "to follow the teacher, use other values for steps, shift, phases or boundary"


def _teacher_expert_of_each_step(plan: Plan, bounds: Sequence[float]) -> list[int]:
    """Return for each of the student's steps the index of the teacher's expert at the noise level where it starts."""
    return [expert_at(t, bounds) for t in plan.grid[:-1]]


def _misplaced_steps(plan: Plan, bounds: Sequence[float]) -> list[int]:
    """Return the steps, counted from 1, whose network is not initialised from the teacher's expert for that step."""
    # `plan.level` is the noise level whose expert a network of the student starts from.
    initialised_from = [expert_at(plan.level(network), bounds) for network in plan.experts]
    teachers_experts = _teacher_expert_of_each_step(plan, bounds)
    return [step + 1 for step, expert in enumerate(teachers_experts) if initialised_from[step] != expert]
