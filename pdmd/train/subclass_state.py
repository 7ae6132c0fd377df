"""The part of a checkpoint that belongs to a subclass of Trainer: what its `state_dict` adds, and the settings of the
optimisers' groups, which a scheduler changes.

Each rank has a file of its own, since its running means come from its own rows. The files are read with `weights_only`.
"""

from __future__ import annotations

import io
import math
import pickle
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.optim import Optimizer
from torch.utils._pytree import tree_leaves

from pdmd.distributed import processes
from pdmd.errors import UserError, first_line
from pdmd.train.run_trainer import RunTrainer
from pdmd.train.subclass_checks import Group, changed_settings
from pdmd.train.subclass_values import values_in
from pdmd.trainer import Trainer

#: The keys of a group that follow the run's learning rate if that is changed.
RATES = ("lr", "initial_lr")
#: The devices that a file may name. torch takes no function as `map_location` for sharded tensors.
GPUS = ("mps", "mps:0", *(f"cuda:{index}" for index in range(128)))
#: What torch raises for a value that it cannot write, or does not read with `weights_only`.
NOT_STORABLE = (pickle.PickleError, AttributeError, TypeError, RuntimeError)


def file_name(rank: int) -> str:
    return f"trainer-{rank:05d}.pt"


def has_state_dict(trainer: RunTrainer) -> bool:
    return trainer.task.trainer.state_dict is not Trainer.state_dict


@contextmanager
def _without_base_state(trainer: RunTrainer) -> Iterator[None]:
    """In this block, Trainer's own `state_dict` and `load_state_dict` leave the networks to the checkpoint."""
    trainer._pdmd_saves_subclass_only = True
    try:
        yield
    finally:
        trainer._pdmd_saves_subclass_only = False


def added_state(trainer: RunTrainer) -> dict[str, Any]:
    """The subclass's `state_dict()`, in which Trainer's own part is only `done` and `stage`; empty if it has no such
    method. Raises UserError if the method returns no dict."""
    if not has_state_dict(trainer):
        return {}
    with _without_base_state(trainer):
        state: object = trainer.state_dict()
    if not isinstance(state, Mapping):
        raise UserError(
            f"{type(trainer).__name__}.state_dict returned a {type(state).__name__}; return super().state_dict() with "
            "your own keys added"
        )
    return dict(state)


# Saving


def packed(trainer: RunTrainer, verify: bool = True) -> bytes:
    """The content of this rank's file; empty in a run without a subclass. Raises UserError if a value cannot be
    written, or with `verify` if it could not be read again."""
    if trainer.task.trainer is Trainer:
        return b""
    groups, base_rates = {}, {}
    for role, initial_groups in trainer._pdmd_initial_groups.items():
        changes = changed_settings(trainer.trainees[role].optimizer, initial_groups)
        groups[role] = [_plain_settings(trainer, changed) for changed in changes]
        base_rates[role] = [_base_rate(group) for group in initial_groups]
    state = added_state(trainer)
    content: dict[str, object] = {"state": state, "groups": groups, "base_rates": base_rates}
    if trainer._pdmd_has_late_schedule:
        content |= {"has_late_schedule": True, "rate_factors": dict(trainer._pdmd_rate_factors)}
    try:
        return _stored(content, verify)
    except NOT_STORABLE as error:
        where = _unstorable(state, f"{type(trainer).__name__}.state_dict()")
        raise UserError(
            f"a checkpoint cannot hold {where or first_line(error)}; convert it to tensors, Python's numbers, strings, "
            "lists or dicts, or give its state_dict()"
        ) from error


def _plain_settings(trainer: RunTrainer, group: Group) -> Group:
    """The settings that a file can hold. Warns of the others."""
    plain = {}
    for key, value in group.items():
        if all(isinstance(leaf, int | float | str | Tensor | None) for leaf in tree_leaves(value)):
            plain[key] = value
        else:
            trainer._pdmd_overrides.warn_once(
                f"checkpoints do not save {key!r} in an optimiser's group, so a resumed run may differ; keep numbers, "
                "strings or tensors there"
            )
    return plain


def _stored(value: object, verify: bool = True) -> bytes:
    file = io.BytesIO()
    torch.save(value, file)
    if verify:
        file.seek(0)
        torch.load(file, map_location="cpu", weights_only=True)
    return file.getvalue()


def _unstorable(value: object, path: str) -> str:
    """The path and the type of the first value inside this one that cannot be stored; empty if all can."""
    try:
        _stored(value)
    except NOT_STORABLE:
        if isinstance(value, Mapping | list | tuple):
            for key, item in value.items() if isinstance(value, Mapping) else enumerate(value):
                if inner := _unstorable(item, f"{path}[{key!r}]"):
                    return inner
        return f"{path}, a {type(value).__name__}"
    return ""


# Loading


def restore(trainer: RunTrainer, checkpoint: Path) -> None:
    """Give a trainer, whose networks are loaded, the rest of its state. Warns of anything that is not restored."""
    name, warn = type(trainer).__name__, trainer._pdmd_overrides.warn_once
    count = len(list(checkpoint.glob("trainer-*.pt")))
    content = _read(checkpoint / file_name(processes.rank() % count), trainer.teacher.device) if count else {}
    state = content.get("state")

    trainer._pdmd_rate_factors = content.get("rate_factors", {})
    has_changed_rate = False
    for role, groups in content.get("groups", {}).items():
        optimizer, initial_groups = trainer.trainees[role].optimizer, trainer._pdmd_initial_groups[role]
        old_rates = content["base_rates"][role]
        if not len(optimizer.param_groups) == len(groups) == len(old_rates):
            warn("an optimiser has other groups than in the checkpoint, so its settings start over")
            continue
        for changed, initial_group, old_rate in zip(groups, initial_groups, old_rates, strict=True):
            is_rescaled = _rescale_rates(changed, old_rate, _base_rate(initial_group))
            has_changed_rate |= is_rescaled and "initial_lr" in initial_group
        if content.get("has_late_schedule"):
            _restore_at_first_step(trainer, role, groups)
        else:
            _restore_groups(optimizer, groups)
    if not state:
        if has_state_dict(trainer):
            warn(f"{checkpoint} was saved without {name}.state_dict, so that state starts over")
        return

    if count != processes.world_size():
        if any(hasattr(value, "to_local") for value in tree_leaves(state)):
            raise UserError(f"{name}'s state in {checkpoint} has sharded tensors; resume with {count} processes")
        warn(
            f"{checkpoint} has {name}'s state for {count} process(es), not {processes.world_size()}; what differs "
            "between processes does not continue exactly"
        )
    if has_changed_rate:
        warn(f"if {name} restores a scheduler, that may keep the earlier learning rate; metrics.jsonl shows the rates")
    saved_values = {key: values_in(value, is_saved=True) for key, value in state.items()}
    if has_state_dict(trainer):
        with _without_base_state(trainer):
            trainer.load_state_dict(state)
    restored = added_state(trainer)
    lost = [repr(key) for key, values in saved_values.items() if values != values_in(restored.get(key), is_saved=True)]
    if lost:
        warn(f"{name}.load_state_dict has not restored {', '.join(lost)} from {checkpoint}; the run continues without")


def _read(file: Path, device: torch.device) -> dict[str, Any]:
    """A rank's file. What was on any GPU comes to this rank's device."""
    try:
        return dict(torch.load(file, map_location=dict.fromkeys(GPUS, str(device)), weights_only=True))
    except Exception as error:  # a damaged file may raise anything
        raise UserError(f"checkpoint {file} is damaged: {first_line(error)}; delete its folder, and resume") from error


def _rescale_rates(changed: Group, old_rate: Any, new_rate: Any) -> bool:
    """If the user resumes with a new learning rate, scale the saved rates with it. Returns whether it is new."""
    if not old_rate or new_rate == old_rate:
        return False
    for key in changed.keys() & RATES:
        changed[key] = changed[key] / old_rate * new_rate
    return True


def _restore_groups(optimizer: Optimizer, changes: list[Group]) -> None:
    """Restore the settings that training has changed. The others stay as `make_optimizer` gives them now."""
    for group, changed in zip(optimizer.param_groups, changes, strict=False):
        for key, value in changed.items():
            group[key] = np.array(value) if isinstance(group.get(key), np.ndarray) else value


def _restore_at_first_step(trainer: RunTrainer, role: str, changes: list[Group]) -> None:
    """Restore only what the subclass has not set by then. If it makes a schedule in its first update, and winds it
    forward to `done`, it would take a restored learning rate for the initial one, and decay it twice."""
    optimizer, initial_groups = trainer.trainees[role].optimizer, trainer._pdmd_initial_groups[role]
    factors = dict(enumerate(trainer._pdmd_rate_factors.get(role, [])))

    def restore_once(*_: object) -> None:
        if not changes:
            return
        groups = zip(changes, changed_settings(optimizer, initial_groups), initial_groups, strict=False)
        for index, (changed, set_again, initial) in enumerate(groups):
            saved_rate, rate = changed.get("lr"), set_again.get("lr")
            for key in set_again:
                changed.pop(key, None)
            if not saved_rate or not rate or _is_same_rate(rate, saved_rate):
                continue
            if initial.get("lr") and not _is_same_rate(factors.get(index, 1), 1):
                changed["lr"] = _continued_rate(rate, initial["lr"], saved_rate, factors[index])
        _restore_groups(optimizer, changes)
        changes.clear()

    optimizer.register_step_pre_hook(restore_once)


def _continued_rate(set_again: Any, initial: Any, saved: Any, last_factor: float) -> Any:
    """The learning rate of a resumed run's first step. A subclass may have set the right rate, or have multiplied the
    initial rate where it means the last rate. The right candidate continues the trend of the last update."""
    expected, multiplied = saved * last_factor, saved * (set_again / initial)
    return min(set_again, multiplied, key=lambda rate: abs(rate - expected))


def _is_same_rate(rate: Any, other: Any) -> bool:
    """Whether two learning rates differ only by rounding. Either may be a tensor in float32."""
    return math.isclose(rate, other, rel_tol=1e-6)


def _base_rate(group: Group) -> Any:
    """A new group's learning rate, before a scheduler's first factor."""
    return group.get("initial_lr", group.get("lr"))
