"""Refuses a user's subclass of Trainer if a run would ignore parts of it, or could not save them.

A run differs from the user's own loop in two ways: the methods of its class RunTrainer take precedence over the
subclass's, and the Trainer's arguments come from the run's settings. So a subclass that works in the user's own loop
may not work in a run. Each check raises UserError with advice.
"""

from collections.abc import Mapping, Sequence
from dataclasses import fields
from numbers import Real
from typing import Any

from pdmd.errors import UserError
from pdmd.guards.trainer_checks import signature_of
from pdmd.trainer import Trainer

#: The public methods that a run never calls, with advice for a subclass that overrides them.
NOT_CALLED = {
    "step": "override update instead",
    "sample": "its students always take Euler steps, so rename the method",
    "save": "it writes its own student, so rename the method",
}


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
        signature_of(subclass).bind("teacher", "plan", **dict.fromkeys(keywords))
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
