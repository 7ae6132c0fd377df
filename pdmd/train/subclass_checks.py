"""Refuses a subclass of Trainer with parts that a run would ignore or could not save. Each check raises UserError."""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from dataclasses import fields
from typing import Any

from torch import Tensor

from pdmd.errors import UserError
from pdmd.trainees import Trainee
from pdmd.trainer import Trainer

#: The public methods that a run never calls, with advice for a subclass that overrides them.
NOT_CALLED = {
    "step": "override update instead",
    "sample": "its students always take Euler steps, so rename the method",
    "save": "it writes its own student, so rename the method",
    "state_dict": "its checkpoints hold no state of a subclass, so train in your own loop",
    "load_state_dict": "its checkpoints hold no state of a subclass, so train in your own loop",
}


def check_all_used(subclass: type[Trainer], run_trainer: type[Trainer]) -> None:
    """A run must be able to construct the subclass, and must not ignore or replace anything that it defines."""
    arguments = [field.name for field in fields(Trainer) if field.name != "loss"]
    replaced = [name for name in vars(run_trainer) if not name.startswith("__") and name != "begin_stage"]
    unused = NOT_CALLED | dict.fromkeys(arguments, "use the run's settings (docs/settings.md)")
    unused |= dict.fromkeys(replaced, "docs/extend.md lists the methods to override")
    for name, advice in unused.items():
        if getattr(subclass, name, None) is not getattr(Trainer, name, None):
            raise UserError(f"a run would not use {subclass.__name__}.{name}; {advice}")
    keywords = [name for name in arguments if name not in ("teacher", "plan", "cond")]
    try:
        inspect.signature(subclass).bind("teacher", "plan", **dict.fromkeys(keywords))
    except TypeError as error:
        raise UserError(
            f"a run cannot construct {subclass.__name__}: {error}; take Trainer's arguments, and give yours defaults"
        ) from error


def check_unchanged(trainer: Trainer, attributes: Mapping[str, Any]) -> None:
    """The constructor must keep the run's `attributes`, because the student and the checkpoints follow config.json."""
    for name, value in attributes.items():
        if getattr(trainer, name) is not value:
            raise UserError(
                f"{type(trainer).__name__} changes self.{name}, which belongs to the run; use the run's settings "
                "(docs/settings.md), or another name"
            )


def watch_optimizer(trainee: Trainee) -> None:
    """Check at each step that a checkpoint can hold the optimiser's state: only tensors for the network's parameters.
    Otherwise a resumed run would differ, or the first checkpoint would fail after hours."""
    name, settings = type(trainee.optimizer).__name__, list[str]()
    optimised: set[Tensor] = set()
    for group in trainee.optimizer.param_groups:
        optimised.update(group["params"])
    if not optimised <= set(trainee.net.parameters()):
        raise UserError(f"{name} has parameters outside its network, which a run cannot save; train in your own loop")

    def before_step(optimizer: Any, *_: object) -> None:
        settings[:] = _group_settings(optimizer)

    def after_step(optimizer: Any, *_: object) -> None:
        if settings != _group_settings(optimizer) or not _has_only_tensors(optimizer):
            raise UserError(
                f"{name} has state besides tensors for each parameter, which a run cannot save; use another "
                "optimiser, or train in your own loop"
            )

    trainee.optimizer.register_step_pre_hook(before_step)
    trainee.optimizer.register_step_post_hook(after_step)


def _has_only_tensors(optimizer: Any) -> bool:
    values: list[object] = []
    for state in optimizer.state.values():
        values.extend(state.values())
    return all(isinstance(value, Tensor) for value in values)


def _group_settings(optimizer: Any) -> list[str]:
    return [repr(group | {"params": None}) for group in optimizer.param_groups]
