"""Refuses what a Trainer would accept and then train wrongly. Every function raises UserError or returns None."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from numbers import Integral, Real
from typing import Any

from torch import nn

from pdmd.errors import UserError
from pdmd.plan import Phase, Plan, WarmStart

#: A time shift in float32 can round the first noise level to a little above 1.
HIGHEST_T = 1.001


def _require(holds: object, problem: str) -> None:
    if not holds:
        raise UserError(f"Trainer: {problem}")


def _check_count(name: str, count: Any, lowest: int) -> None:
    is_whole = isinstance(count, Integral)
    _require(is_whole and count >= lowest, f"{name} is {count!r}; give an integer of at least {lowest}")


def _check_positive(name: str, number: Any) -> None:
    _require(isinstance(number, Real) and float(number) > 0, f"{name} is {number!r}; give a number above 0")


def check_teacher(teacher: Any, plan: Plan) -> None:
    """pdmd's own teachers also know at which noise levels they can have a student."""
    _require(hasattr(teacher, "guided"), "the teacher is not loaded; give pdmd.teachers.load_teacher(teacher)")
    if hasattr(teacher, "check_student"):
        teacher.check_student(plan.grid, False)


def check_encoded(cond: Any) -> None:
    _require(hasattr(cond, "to") and len(cond), "cond is empty or not encoded; give teacher.encode(prompts)")


def check_copies(nets: Sequence[nn.Module]) -> None:
    """The networks must share no trainable weights."""
    trainable = [id(weights) for net in nets for weights in net.parameters() if weights.requires_grad]
    _require(len(set(trainable)) == len(trainable), "the teacher's network() must return a new copy at each call")


def check_numbers(arguments: Mapping[str, Any]) -> None:
    """Check the counts and the optimisers' settings among a Trainer's arguments."""
    for name, lowest in ("batch", 1), ("accumulate", 1), ("seed", 0):
        _check_count(name, arguments[name], lowest)
    updates = arguments["updates"]
    for count in updates if isinstance(updates, list | tuple) else [updates]:
        _check_count("updates", count, 0)
    for name in "lr", "critic_lr":
        _check_positive(name, arguments[name])
    if arguments["warm_start_lr"] is not None:
        _check_positive("warm_start_lr", arguments["warm_start_lr"])
    lr_decay, betas = arguments["lr_decay"], arguments["betas"]
    _require(lr_decay in (True, False), f"lr_decay is {lr_decay!r}; give True or False")
    _require(isinstance(betas, list | tuple) and len(betas) == 2, f"betas is {betas!r}; give two numbers")


def check_plan(plan: Plan) -> None:
    """Check a plan, which may have been built by hand."""
    _require(isinstance(plan, Plan), f"plan is a {type(plan).__name__}; give a Plan, such as pdmd.plan.phased()")
    _require(isinstance(plan.phases, list | tuple), "plan.phases must be a tuple of phases")
    for phase in plan.phases:
        _check_phase(phase)
    _require(plan.phases and plan.phases[-1].end == 0, "the plan needs a last phase that ends at noise level 0")
    for phase, following in pairwise(plan.phases):
        _require(phase.end == following.start, f"the phase after {phase.times} must start at {phase.end}")
    experts = sorted(set(plan.experts))
    _require(experts == list(range(len(experts))), f"the plan's experts are {experts}; number them from 0")

    _check_count("plan.points", plan.points, 0)
    _check_count("plan.fits", plan.fits, 1 if plan.has_fake else 0)
    _check_positive("plan.t_shift", plan.t_shift)
    _require(0 <= plan.ema < 1, f"plan.ema is {plan.ema}; give a decay from 0 to below 1")
    _require(not (plan.has_fake and plan.unit_gradients), "a plan with a critic takes no unit_gradients")
    if plan.warm_start is not None:
        method = plan.warm_start.method if isinstance(plan.warm_start, WarmStart) else None
        is_regression = isinstance(method, Plan) and not method.has_fake
        _require(is_regression, "plan.warm_start needs a method without a critic, as in WarmStart(100, path())")
        _check_count("plan.warm_start.updates", plan.warm_start.updates, 0)


def _check_phase(phase: Phase) -> None:
    name = f"the phase {phase.times}"
    descends = phase.steps > 0 and all(t > s for t, s in pairwise(phase.times))
    _require(descends and phase.start <= HIGHEST_T, f"{name} needs noise levels that fall, from at most 1")
    _require(phase.end <= phase.low < phase.high <= HIGHEST_T, f"{name} needs end <= low < high <= 1")
    _require(0 <= phase.floor < phase.high, f"{name} needs 0 <= floor < high")
    _require(phase.boundary in (None, *range(1, phase.steps)), f"the boundary of {name} must lie between two steps")
    _require(not (phase.full_graph and phase.each_step), f"{name} has both full_graph and each_step; choose either")
