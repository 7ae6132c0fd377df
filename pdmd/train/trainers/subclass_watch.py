"""Watches a user's subclass of Trainer during a run, to log its learning rates and to warn where resuming would differ.

pdmd cannot know under which key an attribute is saved, so it compares only the numbers inside (subclass_values.py). For
example, if `self.count` has become 37 and the `state_dict` has no 37 anywhere, the attribute counts as unsaved.

A "late schedule" is a learning rate scheduler that the subclass makes in its first update and does not save. After
resuming, the subclass makes it again and winds it forward. If pdmd had restored the decayed learning rate before that,
the rate would decay twice. So this file detects late schedules, and subclass_state.py then restores the rate later.
"""

from __future__ import annotations

import random
from collections.abc import Hashable, Iterator, Set
from contextlib import ExitStack, contextmanager
from functools import partial

import numpy as np
import torch
from torch.optim import Optimizer

from pdmd.guards.overrides import learning_rates_of
from pdmd.train.trainers import subclass_state
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.trainers.subclass_values import MAX_ITEMS, values_in
from pdmd.trainer import Trainer

#: The trainer's attributes that a run saves, or makes again when it resumes. Newer ones begin with `_pdmd_`.
RUN_ATTRIBUTES = (
    "teacher", "cond", "task", "config", "done", "stage", "schedule", "experts", "student", "critic", "ema", "pools",
    "_conditions",
)  # fmt: skip
#: By role, the name of the learning rate in the log, which is also the name of its setting.
RATE_NAMES = {"expert": "lr", "fake": "fake_lr"}


class SubclassWatch:
    """Watches a trainer that has just been made or resumed. In a run without a subclass it does nothing."""

    def __init__(self, trainer: RunTrainer) -> None:
        self.trainer, self.is_active = trainer, trainer.task.trainer is not Trainer
        #: The number of finished updates when this process began or resumed the run.
        self._first_done = trainer.done
        #: The numbers that each of the subclass's attributes had at that time.
        self._initial_values = self._values() if self.is_active else {}
        #: The attributes that a warning has named already.
        self._reported: set[str] = set()
        #: The late schedules, by the name of the attribute that holds each.
        self._late_schedules: dict[str, object] = {}

    @contextmanager
    def update(self) -> Iterator[dict[str, float]]:
        """Watch the update in this block, and warn if it draws from a global random generator.

        The yielded dict receives the learning rates of the update's optimiser steps, for the log. The keys are "lr" and
        "fake_lr" for an optimiser's first parameter group, and "lr/1" and so on for further groups.
        """
        trainer, rates = self.trainer, dict[str, float]()
        if not self.is_active:
            yield rates
            return

        # `note_rates` runs before each optimiser step, and records two things. `rates` gets the learning rates, for the
        # log. `factors` gets the trend of each role's rates: 0.99 if the update has run `lr *= 0.99` before the role's
        # first step. After resuming, subclass_state.py uses that trend to continue a late schedule.
        rates_before = {role: learning_rates_of(trainee.optimizer) for role, trainee in trainer.trainees.items()}
        factors: dict[str, list[float]] = {}

        def note_rates(role: str, optimizer: Optimizer, *_: object) -> None:
            name, used = RATE_NAMES[role], learning_rates_of(optimizer)
            for index, lr in enumerate(used):
                rates[f"{name}/{index}" if index else name] = lr
            pairs = zip(used, rates_before[role], strict=False)
            factors.setdefault(role, [lr / before if before else 1.0 for lr, before in pairs])

        # Note the state before the update, and let the update run. A "first" update is the first of a stage, or the
        # first since this process began or resumed the run.
        generators, attributes = _global_generators(trainer.teacher.device), _with_items(_attributes(trainer))
        is_first_update = trainer.done in (self._first_done, trainer.schedule[trainer.stage].start)
        with ExitStack() as hooks:
            for role, trainee in trainer.trainees.items():
                hooks.enter_context(trainee.optimizer.register_step_pre_hook(partial(note_rates, role)))
            yield rates

        # Compare with the state after the update.
        for library, state in _global_generators(trainer.teacher.device).items():
            if state != generators[library]:
                trainer._pdmd_overrides.warn_once(
                    f"an update of {type(trainer).__name__} draws from the global generator of {library}, so neither "
                    "the seed nor resuming would repeat it; draw in draw_batch, from its rng"
                )
        self._note_late_schedules(attributes, is_first_update)
        # A first update starts from the initial learning rates, so its factors do not show a schedule's trend.
        if not is_first_update:
            trainer._pdmd_rate_factors = factors
        if trainer.done == self._first_done + 1:
            # Serialise the subclass's state once, and discard the result. If it cannot be saved, the error comes now,
            # and not at the first checkpoint after hours.
            subclass_state.packed(trainer)

    def _note_late_schedules(self, before: dict[str, object], is_first_update: bool) -> None:
        """Update the record of late schedules after an update, and tell the trainer whether there are any.

        `before` has the subclass's attributes before the update. Only the first update of a stage or of a resumed run
        can add a schedule. A schedule is forgotten once its attribute holds another object.
        """
        now = _with_items(_attributes(self.trainer))
        for name, value in now.items() if is_first_update else ():
            if before.get(name) is not value and self._is_unsaved_schedule(value):
                self._late_schedules[name] = value
        self._late_schedules = {name: value for name, value in self._late_schedules.items() if now.get(name) is value}
        self.trainer._pdmd_has_late_schedule = bool(self._late_schedules)

    def _is_unsaved_schedule(self, value: object) -> bool:
        """Return whether a value looks like a learning rate schedule that the subclass's `state_dict` does not save.

        It looks like a schedule if it has an `optimizer`, as schedulers do, or if it contains an initial learning rate.
        """
        rates: set[Hashable] = set()
        for groups in self.trainer._pdmd_initial_groups.values():
            rates |= values_in([group.get("lr") for group in groups])
        has_optimizer = isinstance(getattr(value, "__dict__", {}).get("optimizer"), Optimizer)
        if not has_optimizer and rates.isdisjoint(values_in(value)):
            return False
        # It counts as saved if all its numbers appear somewhere in the `state_dict`.
        saved_values = values_in(subclass_state.added_state(self.trainer), is_saved=True)
        return not (saved_values and values_in(value) <= saved_values)

    def warn_of_unsaved_state(self) -> None:
        """Warn of the attributes that training has changed, if the subclass's `state_dict` lacks their new numbers."""
        if not self.is_active:
            return
        saved_values, unsaved = values_in(subclass_state.added_state(self.trainer), is_saved=True), []
        for name, values in self._values().items():
            new_values = values - self._initial_values.get(name, set())
            if name not in self._reported and not new_values <= saved_values:
                unsaved.append(name)
        if unsaved:
            self._reported.update(unsaved)
            self.trainer._pdmd_overrides.warn_once(
                f"{type(self.trainer).__name__} changes {', '.join(unsaved)}, which checkpoints do not save; if "
                "the loss or the learning rate depends on that, a resumed run may differ, so add it to state_dict and "
                "load_state_dict, and make any scheduler in make_optimizer (docs/extend.md)"
            )

    def _values(self) -> dict[str, Set[Hashable]]:
        """Return the numbers in each of the subclass's attributes, without the objects that the run saves itself."""
        trainer = self.trainer
        skipped: list[object] = [*map(vars(trainer).get, RUN_ATTRIBUTES), *trainer.ema.values()]
        networks = [*trainer.experts]
        for trainee in trainer.trainees.values():
            skipped += [trainee.optimizer, *trainee.optimizer.param_groups]
            networks.append(trainee.net)
        for net in networks:
            skipped += [net, *net.parameters(), *net.buffers()]
        return {name: values_in(value, skipped) for name, value in _attributes(trainer).items()}


def _attributes(trainer: RunTrainer) -> dict[str, object]:
    """Return the attributes that the subclass and its instance have added, under names such as "self.scheduler"."""
    members: dict[str, object] = {}
    for cls in reversed(trainer.task.trainer.__mro__):
        if cls not in Trainer.__mro__:
            members |= vars(cls)
    attributes = {}
    for name, value in (members | vars(trainer)).items():
        if name not in RUN_ATTRIBUTES and not name.startswith(("__", "_pdmd_")):
            attributes[f"self.{name}"] = value
    return attributes


def _with_items(attributes: dict[str, object]) -> dict[str, object]:
    """Return the attributes, and the items of those that are small dicts, under names such as self.parts['a']."""
    items: dict[str, object] = {}
    for name, value in attributes.items():
        if type(value) is dict and len(value) <= MAX_ITEMS:
            items |= {f"{name}[{key!r}]": item for key, item in value.items()}
    return attributes | items


def _global_generators(device: torch.device) -> dict[str, object]:
    """Return the states of the global random generators, by library, in a form that == can compare."""
    of_torch = [torch.get_rng_state()]
    if device.type == "cuda" and torch.cuda.is_initialized():
        of_torch.append(torch.cuda.get_rng_state(device))
    elif device.type == "mps":
        of_torch.append(torch.mps.get_rng_state())
    _, keys, *position = np.random.get_state()
    return {
        "torch": [state.numpy().tobytes() for state in of_torch],
        "numpy": (np.asarray(keys).tobytes(), position),
        "Python": random.getstate(),
    }
