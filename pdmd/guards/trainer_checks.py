"""Checks the arguments of a `Trainer` (trainer.py), so that a mistake is refused instead of training a wrong student.

Users build trainers, plans and even teachers by hand in Python, where nothing else would check them. A new Trainer
calls `check_arguments`, and `check_state` when it resumes.

A "plan" describes the distillation method. It splits the student's sampling steps into phases, and gives each step a
network, an "expert". Its `grid` has the noise levels of the steps, and `has_fake` says if the method has a critic.
"""

import inspect
import math
from annotationlib import Format
from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from numbers import Integral, Real
from typing import Any

from torch import nn

from pdmd.errors import UserError, warn
from pdmd.flow import shift_of
from pdmd.plan import DEFAULT_SHIFT, Phase, Plan, WarmStart
from pdmd.step import dmd_loss

#: A time shift in float32 can round the first noise level to a little above 1.
HIGHEST_T = 1.001
#: A plan's default shift gets a warning if it differs from the teacher's by more than this factor.
MAX_SHIFT_RATIO = 3.0


def check_arguments(trainer: Any) -> None:
    """Check all arguments of a new Trainer. Raises UserError for the first mistake."""
    plan = trainer.plan
    loss = vars(trainer).get("loss", dmd_loss)  # the argument loss=, and not a subclass's method
    check_plan(plan)
    check_teacher(trainer.teacher, plan)
    check_numbers(vars(trainer))
    if trainer.cond is not None:
        check_encoded(trainer.cond)
    is_a_loss = takes(loss, arguments_of(dmd_loss), follow_wrapped=False)  # a decorator may supply some arguments
    require(is_a_loss, f"loss is {loss!r}; give a function like pdmd.step.dmd_loss")
    require(loss is dmd_loss or plan.has_fake, "a plan without a critic would not use loss=; leave it out")
    if trainer.warm_start_lr:
        require(plan.warm_start, "a plan without a warm start would not use warm_start_lr=; leave it out")
    _warn_of_default_shift(trainer.teacher, plan)


def check_plan(plan: Plan) -> None:
    """Check a plan, which may have been built by hand."""
    require(isinstance(plan, Plan), f"plan is a {type(plan).__name__}; give a Plan, such as pdmd.plan.phased()")
    require(isinstance(plan.phases, list | tuple), "plan.phases must be a tuple of phases")
    for phase in plan.phases:
        _check_phase(phase)
    require(plan.phases and plan.phases[-1].end == 0, "the plan needs a last phase that ends at noise level 0")
    for phase, following in pairwise(plan.phases):
        require(phase.end == following.start, f"the phase after {phase.times} must start at {phase.end}")
    experts = sorted(set(plan.experts))
    require(experts == list(range(len(experts))), f"the plan's experts are {experts}; number them from 0")

    _check_count("plan.points", plan.points, 0)  # how often a method without a critic evaluates the teacher per step
    _check_count("plan.fits", plan.fits, 1 if plan.has_fake else 0)  # the critic's updates per student update
    _check_positive("plan.t_shift", plan.t_shift)
    require(0 <= plan.ema < 1, f"plan.ema is {plan.ema}; give a decay from 0 to below 1")
    require(not (plan.has_fake and plan.unit_gradients), "a plan with a critic takes no unit_gradients")
    if plan.warm_start is not None:
        method = plan.warm_start.method if isinstance(plan.warm_start, WarmStart) else None
        is_regression = isinstance(method, Plan) and not method.has_fake
        require(is_regression, "plan.warm_start needs a method without a critic, as in WarmStart(100, path())")
        _check_count("plan.warm_start.updates", plan.warm_start.updates, 0)


def _check_phase(phase: Phase) -> None:
    """Check a phase's noise levels. Its steps go through `times`, from `start` down to `end`. Training draws t between
    `low` and `high`, and raises it to `floor`. After `boundary` steps, if that is set, the next expert takes over."""
    name = f"the phase {phase.times}"
    descends = phase.steps > 0 and all(t > s for t, s in pairwise(phase.times))
    require(descends and phase.start <= HIGHEST_T, f"{name} needs noise levels that fall, from at most 1")
    require(phase.end <= phase.low < phase.high <= HIGHEST_T, f"{name} needs end <= low < high <= 1")
    require(0 <= phase.floor < phase.high, f"{name} needs 0 <= floor < high")
    require(phase.boundary in (None, *range(1, phase.steps)), f"the boundary of {name} must lie between two steps")
    require(not (phase.full_graph and phase.each_step), f"{name} has both full_graph and each_step; choose either")


def check_teacher(teacher: Any, plan: Plan) -> None:
    """Check that the teacher is loaded. If it comes from `load_teacher`, also check that a student with the plan's
    noise levels could be saved."""
    require(hasattr(teacher, "guided"), "the teacher is not loaded; give pdmd.teachers.load_teacher(teacher)")
    if is_built_in(teacher):
        teacher.check_student(plan.grid, False)  # False stands for a student without LoRA


def is_built_in(teacher: object) -> bool:
    """Return whether a teacher comes from `load_teacher`, and is not the user's own class for the protocol Teacher."""
    return hasattr(teacher, "check_student")


def check_numbers(arguments: Mapping[str, Any]) -> None:
    """Check the counts and the optimisers' settings among a Trainer's arguments."""
    for name, lowest in ("batch", 1), ("accumulate", 1), ("seed", 0):
        _check_count(name, arguments[name], lowest)
    updates = arguments["updates"]
    counts = updates if isinstance(updates, list | tuple) else [updates]
    for count in counts:
        _check_count("updates", count, 0)
    for name in "lr", "critic_lr":
        _check_positive(name, arguments[name])
    if arguments["warm_start_lr"] is not None:
        _check_positive("warm_start_lr", arguments["warm_start_lr"])
    lr_decay, betas = arguments["lr_decay"], arguments["betas"]
    require(lr_decay in (True, False), f"lr_decay is {lr_decay!r}; give True or False")
    require(isinstance(betas, list | tuple) and len(betas) == 2, f"betas is {betas!r}; give two numbers")


def check_encoded(cond: Any) -> None:
    """Check that the conditions are encoded, and are not still a list of prompts."""
    require(hasattr(cond, "to") and len(cond), "cond is empty or not encoded; give teacher.encode(prompts)")


def _warn_of_default_shift(teacher: Any, plan: Plan) -> None:
    """Warn if the plan has the default time shift, and the teacher has a very different one.

    The default shift is Wan's. With it, the student of a small model hardly beats the undistilled teacher.
    """
    shift = getattr(teacher, "shift", None)
    # A plan does not store its shift, so `shift_of` computes it from the grid. That needs a second noise level below 1.
    has_default_shift = plan.grid[1] < 1 and math.isclose(shift_of(plan.grid), DEFAULT_SHIFT, rel_tol=1e-3)
    if not (has_default_shift and isinstance(shift, int | float)):
        return
    if not 1 / MAX_SHIFT_RATIO <= shift / DEFAULT_SHIFT <= MAX_SHIFT_RATIO:
        warn(
            f"the plan has the default shift of {DEFAULT_SHIFT:g}, and the teacher has {shift:g}, so the student may "
            f"be poor; pass the teacher's shift, as in phased(shift={shift:g})"
        )


def fixed_arguments(trainer: Any) -> dict[str, str]:
    """Return the arguments that must stay the same when a Trainer resumes from a saved state, by name and as text."""
    plan = trainer.plan
    arguments = {name: getattr(trainer, name) for name in ("batch", "lr", "critic_lr", "lr_decay", "seed")}
    arguments["betas"] = tuple(map(float, trainer.betas))
    arguments["updates"] = [len(updates) for updates in trainer.schedule.values() if updates]
    arguments |= {f"plan.{name}": getattr(plan, name) for name in ("grid", "experts", "has_fake", "ema")}
    return {name: str(value) for name, value in arguments.items()}


def check_state(state: Any, trainer: Any) -> None:
    """Check that `state` comes from `state_dict()` of a trainer with the same `fixed_arguments`."""
    require(isinstance(state, Mapping) and "arguments" in state, "give load_state_dict the result of state_dict()")
    for name, value in fixed_arguments(trainer).items():
        saved = state["arguments"].get(name, value)
        require(saved == value, f"the state has {name} = {saved}, not {value}; give the trainer the same arguments")


def check_copies(nets: Sequence[nn.Module]) -> None:
    """Check that the networks share no trainable weights."""
    trainable = [id(weights) for net in nets for weights in net.parameters() if weights.requires_grad]
    require(len(set(trainable)) == len(trainable), "the teacher's network() must return a new copy at each call")


# Helpers


def require(holds: object, problem: str) -> None:
    """Raise UserError with this `problem` unless the condition `holds`."""
    if not holds:
        raise UserError(f"Trainer: {problem}")


def _check_count(name: str, count: Any, lowest: int) -> None:
    is_whole = isinstance(count, Integral)
    require(is_whole and count >= lowest, f"{name} is {count!r}; give an integer of at least {lowest}")


def _check_positive(name: str, number: Any) -> None:
    require(isinstance(number, Real) and float(number) > 0, f"{name} is {number!r}; give a number above 0")


def signature_of(function: Callable[..., object], follow_wrapped: bool = True) -> inspect.Signature:
    """Return the signature of a user's function or class. Its type hints are not evaluated, because they may name
    classes that only a type checker imports."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.STRING)


def arguments_of(method: Callable[..., object]) -> list[str]:
    """Return the names of a method's arguments, without self."""
    return [name for name in signature_of(method).parameters if name != "self"]


def takes(function: Any, arguments: Sequence[str], follow_wrapped: bool = True) -> bool:
    """Return whether a function can be called with this many positional arguments."""
    try:
        signature_of(function, follow_wrapped).bind(*arguments)
    except TypeError:
        return False
    except ValueError:  # a function written in C may have no signature
        return True
    return True
