"""Checks that the optimisers of a user's subclass of Trainer suit a run, and finds how their settings have changed.

A subclass may override `make_optimizer` to return any optimiser. But a run has to save that optimiser, and may shard
its weights, so `watch_optimizer` refuses one with which that would fail. A scheduler may also change an optimiser's
settings, such as its learning rate. `group_changes` finds these changes, so that a checkpoint can store them.
"""

import copy
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.optim import Optimizer

from pdmd.distributed import processes
from pdmd.errors import UserError, first_line
from pdmd.guards.overrides import learning_rates_of
from pdmd.trainees import Trainee

#: The settings of one of an optimiser's parameter groups, such as "lr", without its parameters.
GroupSettings = dict[str, Any]
#: By role, the name of the learning rate in the log, which is also the name of its setting.
RATE_NAMES = {"expert": "lr", "fake": "fake_lr"}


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


# The settings of an optimiser's parameter groups


def group_settings(optimizer: Optimizer) -> list[GroupSettings]:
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


def group_changes(optimizer: Optimizer, earlier: Sequence[GroupSettings]) -> list[GroupSettings]:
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


@contextmanager
def used_rates(trainees: Mapping[str, Trainee]) -> Iterator[dict[str, float]]:
    """Yield a dict that receives the learning rates of the optimiser steps in this block, for the log.

    The keys are "lr" and "fake_lr" for an optimiser's first parameter group, and "lr/1" and so on for further groups.
    """
    rates: dict[str, float] = {}

    def note_rates(name: str, optimizer: Optimizer, *_: object) -> None:
        for index, lr in enumerate(learning_rates_of(optimizer)):
            rates[f"{name}/{index}" if index else name] = lr

    with ExitStack() as hooks:
        for role, trainee in trainees.items():
            hooks.enter_context(trainee.optimizer.register_step_pre_hook(partial(note_rates, RATE_NAMES[role])))
        yield rates
