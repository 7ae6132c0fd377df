"""Refuses a user's subclass of Trainer if a run would ignore parts of it, or could not save them.

A run differs from the user's own loop in two ways: the methods of its class RunTrainer take precedence over the
subclass's, and the Trainer's arguments come from the run's settings. So a subclass that works in the user's own loop
may not work in a run. Each check raises UserError with advice.
"""

from __future__ import annotations

import copy
import inspect
from collections.abc import Mapping, Sequence
from dataclasses import fields
from numbers import Real
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.optim import Optimizer

from pdmd.distributed import processes
from pdmd.errors import UserError, first_line
from pdmd.trainees import Trainee
from pdmd.trainer import Trainer

#: The public methods that a run never calls, with advice for a subclass that overrides them.
NOT_CALLED = {
    "step": "override update instead",
    "sample": "its students always take Euler steps, so rename the method",
    "save": "it writes its own student, so rename the method",
}
#: The settings of one of an optimiser's parameter groups, such as "lr", without its parameters.
Group = dict[str, Any]


def check_all_used(subclass: type[Trainer], run_trainer: type[Trainer]) -> None:
    """Check that a run uses everything that the subclass defines, can resume it, and can construct it.

    `run_trainer` is the class RunTrainer, whose methods take the place of the subclass's.
    """
    # `loss` is left out: a run does not set it, so a subclass may.
    trainer_arguments = [field.name for field in fields(Trainer) if field.name != "loss"]
    _check_nothing_is_ignored(subclass, run_trainer, trainer_arguments)
    saves_state = subclass.state_dict is not Trainer.state_dict
    loads_state = subclass.load_state_dict is not Trainer.load_state_dict
    if saves_state != loads_state:
        raise UserError(f"{subclass.__name__} has only one of state_dict and load_state_dict; resuming needs both")
    _check_constructor(subclass, trainer_arguments)


def _check_nothing_is_ignored(
    subclass: type[Trainer], run_trainer: type[Trainer], trainer_arguments: Sequence[str]
) -> None:
    """Refuse a subclass that defines something that would have no effect in a run.

    There are three such things:

    - A method that a run never calls (NOT_CALLED).
    - A default for one of the `trainer_arguments`, such as `lr`, since the run's settings override it.
    - A method that RunTrainer defines too, and so replaces. `begin_stage` is allowed, because RunTrainer's version
      calls the subclass's.
    """
    replaced = [name for name in vars(run_trainer) if not name.startswith("__") and name != "begin_stage"]
    advice_by_name = NOT_CALLED | dict.fromkeys(trainer_arguments, "use the run's settings (docs/settings.md)")
    advice_by_name |= dict.fromkeys(replaced, "docs/extend.md lists the methods to override")
    for name, advice in advice_by_name.items():
        subclass_defines_it = getattr(subclass, name, None) is not getattr(Trainer, name, None)
        if subclass_defines_it:
            raise UserError(f"a run would not use {subclass.__name__}.{name}; {advice}")


def _check_constructor(subclass: type[Trainer], trainer_arguments: Sequence[str]) -> None:
    """Refuse a subclass whose constructor does not accept the arguments that a run passes, or needs others."""
    # A run passes the teacher and the plan by position, no `cond`, and everything else by keyword.
    keywords = [name for name in trainer_arguments if name not in ("teacher", "plan", "cond")]
    try:
        # Only the signature is tried, so the values are placeholders.
        inspect.signature(subclass).bind("teacher", "plan", **dict.fromkeys(keywords))
    except TypeError as error:
        raise UserError(
            f"a run cannot construct {subclass.__name__}: {error}; take Trainer's arguments, and give yours defaults"
        ) from error


def check_has_networks(trainer: Trainer) -> None:
    """Check that the subclass has let Trainer make the networks."""
    if not hasattr(trainer, "student"):
        raise UserError(
            f"{type(trainer).__name__} has made no networks; its __init__, __post_init__ and begin_stage must call "
            "those of super()"
        )


def check_unchanged(trainer: Trainer, attributes: Mapping[str, Any]) -> None:
    """Check that the subclass's constructor has kept the run's `attributes`, which are given by name.

    These come from the run's config.json, which also describes the saved student and the checkpoints. If the trainer
    used other values, that description would be wrong.
    """
    check_has_networks(trainer)
    for name, value in attributes.items():
        if getattr(trainer, name) is not value:
            raise UserError(
                f"{type(trainer).__name__} changes self.{name}, which belongs to the run; use the run's settings "
                "(docs/settings.md), or another name"
            )


def checked_metrics(trainer: Trainer, metrics: object, done_before: int) -> dict[str, float]:
    """Return the `metrics` from the trainer's `update` as numbers for the log. A tensor with one element is a number.

    `done_before` is the number of finished updates before that call. Raises UserError if a subclass's `update` has made
    no update, or has returned something that the log cannot hold.
    """
    name = f"{type(trainer).__name__}.update"
    if trainer.done <= done_before:
        raise UserError(f"{name} has made no update; call super().update()")
    # Trainer.update's dict has "gradient_norm", and at least one of "fake_loss" and "gradient".
    if (
        not isinstance(metrics, Mapping)
        or "gradient_norm" not in metrics
        or {"fake_loss", "gradient"}.isdisjoint(metrics)
    ):
        raise UserError(f"{name} must return the dict of super().update(), to which it may add numbers")
    numbers = {}
    for key, value in metrics.items():
        if not isinstance(key, str) or key in ("step", "stage"):
            raise UserError(f"{name} returned the key {key!r}; give a string other than 'step' and 'stage'")
        is_scalar = hasattr(value, "item") and all(size == 1 for size in value.shape)
        numbers[key] = value.item() if is_scalar else value
        if not isinstance(numbers[key], Real):
            raise UserError(f"{name} returned a {type(value).__name__} as {key!r}; give one number, such as a mean")
    return numbers


def check_stage_ended(trainer: Trainer) -> None:
    """Check that `end_stage` has begun the next stage. Otherwise the run would wait for that stage for ever."""
    if trainer.stage_is_over and not trainer.finished:
        raise UserError(f"{type(trainer).__name__}'s end_stage and begin_stage must call those of super()")


# Optimisers


def group_settings(optimizer: Optimizer) -> list[Group]:
    return [_plain_copy({**group, "params": None}) for group in optimizer.param_groups]


def _plain_copy(value: Any) -> Any:
    """Return a deep copy of a setting, with Python's numbers and lists in place of numpy's."""
    if isinstance(value, dict):
        return {key: _plain_copy(item) for key, item in value.items()}
    if type(value) in (list, tuple):
        return type(value)(map(_plain_copy, value))
    if isinstance(value, Tensor):
        return value.detach().clone()
    return value.tolist() if isinstance(value, np.generic | np.ndarray) else value


def changed_settings(optimizer: Optimizer, earlier: Sequence[Group]) -> list[Group]:
    """Return for each parameter group the settings that differ from the `earlier` result of `group_settings`."""
    changes = []
    for index, group in enumerate(group_settings(optimizer)):
        before = earlier[index] if index < len(earlier) else {}
        changed = [key for key in group if key not in before or not _is_same(group[key], before[key])]
        changes.append({key: group[key] for key in changed})
    return changes


def _is_same(value: object, other: object) -> bool:
    if isinstance(value, Tensor) and isinstance(other, Tensor):  # repr would round them
        return torch.equal(value, other)
    return value is other or repr(value) == repr(other)


def watch_optimizer(trainee: Trainee) -> None:
    """Check that an optimiser suits a run, and add a hook that checks its state after each step.

    Of an optimiser's state, a checkpoint can hold only tensors that belong to the network's parameters. With any other
    state, a resumed run would differ, or the first checkpoint would fail after hours.
    """
    name = type(trainee.optimizer).__name__
    if not isinstance(trainee.optimizer, Optimizer):
        raise UserError(f"make_optimizer returned a {name}; a run needs a torch.optim.Optimizer")
    optimised: set[Tensor] = set()
    for group in trainee.optimizer.param_groups:
        optimised.update(group["params"])
    if not optimised <= set(trainee.net.parameters()):
        raise UserError(
            f"make_optimizer's {name} has parameters outside its network; give those an optimiser of their own, and "
            "add both to state_dict"
        )
    if processes.world_size() > 1:
        _check_can_be_sharded(trainee.optimizer)

    def after_step(optimizer: Optimizer, *_: object) -> None:
        if not _has_only_tensors(optimizer):
            raise UserError(
                f"make_optimizer's {name} has state besides tensors for each parameter, which a run cannot save; use "
                "another optimiser, or train in your own loop"
            )

    trainee.optimizer.register_step_pre_hook(_without_empty_closure)
    trainee.optimizer.register_step_post_hook(after_step)


def _without_empty_closure(optimizer: Optimizer, args: Any, kwargs: dict[str, Any]) -> tuple[Any, dict[str, Any]]:
    """Drop the argument closure=None from an optimiser's step.

    To load a checkpoint, torch calls step(closure=None), but a user's `step` may take no closure.
    """
    return args, {} if kwargs == {"closure": None} else kwargs


def _has_only_tensors(optimizer: Optimizer) -> bool:
    values: list[object] = []
    for state in optimizer.state.values():
        values.extend(state.values())
    return all(isinstance(value, Tensor) for value in values)


def _check_can_be_sharded(optimizer: Optimizer) -> None:
    """Check that the optimiser can update sharded weights, by trying a copy of it on tiny ones.

    The optimiser is refused only if its copy fails on sharded weights and works on unsharded ones. A copy that fails on
    both may just be incomplete, since torch copies only an optimiser's groups and state, and not its other attributes.
    """
    error = _trial_error(optimizer, sharded=True)
    if error and not _trial_error(optimizer, sharded=False):
        raise UserError(
            f"make_optimizer's {type(optimizer).__name__} cannot update sharded weights ({first_line(error)}); use "
            "another optimiser, or one process"
        ) from error


def _trial_error(optimizer: Optimizer, sharded: bool) -> Exception | None:
    """Take a step with a copy of the optimiser, and return its error; None if the step works.

    The copy has no hooks, and tiny stand-ins as its parameters.
    """
    stand_ins = _tiny_parameters(optimizer, sharded)
    try:
        copy.deepcopy(optimizer, memo=stand_ins).step()  # deepcopy takes what the memo has, instead of copying it
    except Exception as error:
        if processes.lost_peer(error):  # another process has gone, which says nothing about the optimiser
            raise
        return error
    return None


def _tiny_parameters(optimizer: Optimizer, sharded: bool) -> dict[int, Any]:
    """Return a tiny stand-in for each of the optimiser's parameters, by the parameter's id.

    A stand-in has one row for each process, so that it can be sharded. To keep the trial short, only one stand-in of
    each kind gets a gradient, where a kind is a parameter group and a number of dimensions.
    """
    from torch.distributed.tensor import DTensor, distribute_tensor

    stand_ins: dict[int, Any] = {}
    kinds_with_gradient = set()
    for group_index, group in enumerate(optimizer.param_groups):
        for weights in group["params"]:
            shape = [processes.world_size() if axis == 0 else 2 for axis in range(weights.ndim)]
            ones = torch.ones(shape, dtype=weights.dtype, device=weights.device)
            if sharded and isinstance(weights, DTensor):
                ones = distribute_tensor(ones, weights.device_mesh, weights.placements, src_data_rank=None)
            stand_ins[id(weights)] = nn.Parameter(ones)
            kind = (group_index, weights.ndim)
            if weights.requires_grad and kind not in kinds_with_gradient:
                kinds_with_gradient.add(kind)
                stand_ins[id(weights)].grad = ones.clone()
    return stand_ins
