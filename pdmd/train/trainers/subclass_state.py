"""Saves and restores the part of a checkpoint that belongs to a user's subclass of Trainer.

Such a subclass may keep state of its own, such as a running mean, and may change the learning rates with a scheduler. A
resumed run needs both to continue exactly. checkpoints.py stores the networks and the optimisers' moments. For a
subclass it also stores the bytes from `packed`, and calls `restore` after loading. Each rank has a file of its own,
since a subclass's running means come from that rank's rows of the batches. The files hold:

    state         what the subclass's `state_dict` adds
    groups        by role, the settings of each parameter group that training has changed, as a scheduler does
    base_rates    by role, each group's learning rate before any scheduler changed it
    rate_factors  by role, the factor by which the last update changed each group's rate before its step

A "role" says whose optimiser is meant: "expert" for the student's, and "fake" for the critic's. `trainer.task.trainer`
is the user's class. Attributes that begin with `_pdmd_` are the run's own notes on the trainer, such as
`_pdmd_initial_groups`, the settings of each parameter group when its optimiser was made.

A "late schedule" is a scheduler that the subclass makes in its first update. It makes that scheduler again after
resuming, so the saved settings have to be restored later than usual. That rare case has its own section.
"""

import io
import math
import pickle
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.optim import Optimizer
from torch.utils._pytree import tree_leaves

from pdmd.distributed import processes
from pdmd.errors import UserError, first_line
from pdmd.guards.overrides import learning_rates_of
from pdmd.io.console.once import log_once_per_command
from pdmd.plan import WARM_START
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.trainers.subclass_optimizers import GroupSettings, group_changes
from pdmd.trainer import Trainer
from pdmd.upgrade.checkpoints import upgraded_subclass_state

#: The keys of a parameter group that are scaled if the user resumes with another learning rate.
RATES = ("lr", "initial_lr")
#: Every GPU that a saved tensor may have been on; `_read` maps them all to this rank's device. A function would be
#: simpler than this list, but torch takes no function as `map_location` for sharded tensors.
GPUS = ("mps", "mps:0", *(f"cuda:{index}" for index in range(128)))
#: What torch raises for a value that it cannot write, or does not read with `weights_only`.
NOT_STORABLE = (pickle.PickleError, AttributeError, TypeError, RuntimeError)


# Saving


def packed(trainer: RunTrainer, verify: bool = True) -> bytes:
    """Return the bytes of this rank's file; empty in a run without a subclass.

    Raises UserError if a value cannot be written. With `verify`, it also does so if a value could not be read again.
    """
    if trainer.task.trainer is Trainer:
        return b""
    groups, base_rates = {}, {}
    for role, initial_groups in trainer._pdmd_initial_groups.items():
        changes = group_changes(trainer.trainees[role].optimizer, initial_groups)
        groups[role] = [_plain_settings(trainer, changed) for changed in changes]
        base_rates[role] = [_base_rate(group) for group in initial_groups]
    state = added_state(trainer)
    content = {
        "state": state,
        "groups": groups,
        "base_rates": base_rates,
        "rate_factors": dict(trainer._pdmd_rate_factors),
    }
    try:
        return _to_bytes(content, verify)
    except NOT_STORABLE as error:
        where = _find_unstorable(state, f"{type(trainer).__name__}.state_dict()")
        raise UserError(
            f"a checkpoint cannot hold {where or first_line(error)}; convert it to tensors, Python's numbers, strings, "
            "lists or dicts, or give its state_dict()"
        ) from error


def _plain_settings(trainer: RunTrainer, group: GroupSettings) -> GroupSettings:
    """Return the settings of a parameter group that a file can hold, and name the others."""
    plain = {}
    for key, value in group.items():
        if all(isinstance(leaf, int | float | str | Tensor | None) for leaf in tree_leaves(value)):
            plain[key] = value
        else:
            log_once_per_command(
                f"checkpoints do not save {key!r} in an optimiser's group, so a resumed run may differ; keep numbers, "
                "strings or tensors there"
            )
    return plain


def _to_bytes(value: object, verify: bool = True) -> bytes:
    """Return a value as torch.save writes it. With `verify`, this raises unless it can be read with `weights_only`."""
    file = io.BytesIO()
    torch.save(value, file)
    if verify:
        file.seek(0)
        torch.load(file, map_location="cpu", weights_only=True)
    return file.getvalue()


def _find_unstorable(value: object, path: str) -> str:
    """Return the path and the type of the first value inside `value` that cannot be stored; empty if all can.

    `path` is the name of `value` itself, to which the keys of inner values are added, as in ['scheduler'].
    """
    try:
        _to_bytes(value)
    except NOT_STORABLE:
        if isinstance(value, Mapping | list | tuple):
            items = value.items() if isinstance(value, Mapping) else enumerate(value)
            for key, item in items:
                if inner := _find_unstorable(item, f"{path}[{key!r}]"):
                    return inner
        return f"{path}, a {type(value).__name__}"
    return ""


# Loading


def restore(trainer: RunTrainer, checkpoint: Path) -> None:
    """Give a trainer, whose networks are loaded, the subclass's part of a checkpoint. Says what is not restored."""
    saved_ranks = len(list(checkpoint.glob("trainer-*.pt")))
    content: dict[str, Any] = {}
    if saved_ranks:  # if the run has more processes than before, several ranks read the same file
        content = _read(checkpoint / file_name(processes.rank() % saved_ranks), trainer.teacher.device)

    trainer._pdmd_rate_factors = content.get("rate_factors", {})
    groups_by_role, has_rescaled_schedule = _saved_groups(trainer, content)
    late_roles = [role for role, groups in groups_by_role.items() if _lacks_scheduler(trainer, role, groups)]
    for role in groups_by_role.keys() - late_roles:
        _restore_groups(trainer.trainees[role].optimizer, groups_by_role[role])

    name = type(trainer).__name__
    if state := content.get("state"):
        _check_process_count(trainer, state, checkpoint, saved_ranks)
        if has_rescaled_schedule:
            log_once_per_command(
                f"if {name} restores a scheduler, that may keep the old learning rate; metrics.jsonl shows the rates"
            )
        if has_state_dict(trainer):
            with _without_base_state(trainer):
                trainer.load_state_dict(state)
    elif has_state_dict(trainer):
        log_once_per_command(f"{checkpoint} was saved without {name}.state_dict, so that state starts over")

    for role in late_roles:
        if _lacks_scheduler(trainer, role, groups_by_role[role]):
            _restore_at_first_step(trainer, role, groups_by_role[role])
        else:  # `load_state_dict` has made it
            _restore_groups(trainer.trainees[role].optimizer, groups_by_role[role])


def _saved_groups(trainer: RunTrainer, content: Mapping[str, Any]) -> tuple[dict[str, list[GroupSettings]], bool]:
    """Return by role the settings to restore from the `content` of a rank's file, at the run's present learning rates.

    Also returns whether the run resumes with a new learning rate in a group that has a scheduler.
    """
    groups_by_role, has_rescaled_schedule = {}, False
    for role, saved_groups in content.get("groups", {}).items():
        initial_groups = trainer._pdmd_initial_groups[role]
        old_rates = content["base_rates"][role]
        if not len(trainer.trainees[role].optimizer.param_groups) == len(saved_groups) == len(old_rates):
            log_once_per_command("an optimiser has other groups than in the checkpoint, so its settings start over")
            continue
        for saved_group, initial_group, old_rate in zip(saved_groups, initial_groups, old_rates, strict=True):
            is_rescaled = _rescale_rates(saved_group, old_rate, _base_rate(initial_group))
            if is_rescaled and "initial_lr" in initial_group:  # torch's schedulers add that key
                has_rescaled_schedule = True
        groups_by_role[role] = saved_groups
    return groups_by_role, has_rescaled_schedule


def _check_process_count(trainer: RunTrainer, state: Mapping[str, Any], checkpoint: Path, saved_ranks: int) -> None:
    """Say so if the run now has another number of processes than when it saved the state.

    Raises UserError instead if that state has sharded tensors, which are recognised by their method `to_local`.
    """
    if saved_ranks == processes.world_size():
        return
    name = type(trainer).__name__
    if any(hasattr(value, "to_local") for value in tree_leaves(state)):
        raise UserError(f"{name}'s state in {checkpoint} has sharded tensors; resume with {saved_ranks} processes")
    log_once_per_command(
        f"{checkpoint} has {name}'s state for {saved_ranks} process(es), not {processes.world_size()}; what differs "
        "between processes does not continue exactly"
    )


def _read(file: Path, device: torch.device) -> dict[str, Any]:
    """Return the content of a rank's file. Tensors that were on any GPU are loaded onto this rank's `device`."""
    try:
        content = torch.load(file, map_location=dict.fromkeys(GPUS, str(device)), weights_only=True)
        return upgraded_subclass_state(dict(content))
    except Exception as error:  # a damaged file may raise anything
        raise UserError(f"checkpoint {file} is damaged: {first_line(error)}; delete its folder, and resume") from error


def _rescale_rates(saved: GroupSettings, old_rate: Any, new_rate: Any) -> bool:
    """Scale a group's saved rates in place if the user resumes with a new learning rate. Returns whether it is new.

    `saved` has the group's saved settings. `old_rate` and `new_rate` are its base rates in the checkpoint and now. For
    example, a rate has decayed from 4e-4 to 2e-4. If the user resumes with lr=1e-4, it continues at 5e-5.
    """
    if not old_rate or new_rate == old_rate:
        return False
    for key in saved.keys() & RATES:
        saved[key] = saved[key] / old_rate * new_rate
    return True


def _restore_groups(optimizer: Optimizer, changes: list[GroupSettings]) -> None:
    """Restore the settings that training has changed. The others stay as `make_optimizer` gives them now."""
    for group, changed in zip(optimizer.param_groups, changes, strict=False):
        for key, value in changed.items():
            group[key] = np.array(value) if isinstance(group.get(key), np.ndarray) else value


# Late schedules


def _lacks_scheduler(trainer: RunTrainer, role: str, saved_groups: list[GroupSettings]) -> bool:
    """Return whether an optimiser had a scheduler when it was saved, which the subclass has not made again yet.

    torch's schedulers add the key "initial_lr" to each group. So does pdmd's own decay, which is no scheduler.
    """
    if role == "expert" and (trainer.lr_decay or trainer.stage == WARM_START):
        return False
    pairs = zip(saved_groups, trainer.trainees[role].optimizer.param_groups, strict=False)
    return any("initial_lr" in saved and "initial_lr" not in group for saved, group in pairs)


@contextmanager
def noting_rate_factors(trainer: RunTrainer, is_first_update: bool) -> Iterator[None]:
    """Note by what factor the update in this block changes each learning rate before its step, for `_continued_rate`.

    The first update of a stage or of a resumed run starts from the initial rates, so it does not show the trend.
    """
    factors: dict[str, list[float]] = {}

    def note(role: str, rates_before: list[float], optimizer: Optimizer, *_: object) -> None:
        pairs = zip(learning_rates_of(optimizer), rates_before, strict=False)
        factors.setdefault(role, [rate / before if before else 1.0 for rate, before in pairs])

    with ExitStack() as hooks:
        for role in trainer._pdmd_initial_groups:  # none without a subclass
            optimizer = trainer.trainees[role].optimizer
            hooks.enter_context(optimizer.register_step_pre_hook(partial(note, role, learning_rates_of(optimizer))))
        yield
    if not is_first_update:
        trainer._pdmd_rate_factors = factors


def _restore_at_first_step(trainer: RunTrainer, role: str, saved_groups: list[GroupSettings]) -> None:
    """Restore an optimiser's settings just before its first step, and only those that the subclass has not set by then.

    This is for a late schedule, which the subclass makes again and winds forward to the number of updates that are
    done. If the learning rate were restored before that, the scheduler would take it for the initial rate, and decay it
    twice.
    """
    optimizer = trainer.trainees[role].optimizer
    initial_groups = trainer._pdmd_initial_groups[role]
    last_factors = dict(enumerate(trainer._pdmd_rate_factors.get(role, [])))

    def restore_once(*_: object) -> None:
        if not saved_groups:  # the hook runs before every step, and its first call has cleared the list
            return
        groups = zip(saved_groups, group_changes(optimizer, initial_groups), initial_groups, strict=False)
        for index, (saved, set_again, initial) in enumerate(groups):
            _reconcile_with_subclass(saved, set_again, initial, last_factors.get(index, 1))
        _restore_groups(optimizer, saved_groups)
        saved_groups.clear()

    optimizer.register_step_pre_hook(restore_once)


def _reconcile_with_subclass(
    saved: GroupSettings, set_again: GroupSettings, initial: GroupSettings, last_factor: float
) -> None:
    """Change a group's `saved` settings in place, so that restoring them does not undo the subclass's work.

    `set_again` has the settings that the subclass has set since the run resumed. They are removed from `saved`.

    The learning rate needs more care, because the subclass may have derived it from the `initial` rate instead of the
    saved one. So if the two rates differ, `_continued_rate` chooses the right one, which goes back into `saved`. It
    chooses by `last_factor`, the factor by which the last update changed the rate. A factor of 1 gives it nothing to go
    by, and the subclass's rate then stays.
    """
    saved_rate, new_rate = saved.get("lr"), set_again.get("lr")
    for key in set_again:
        saved.pop(key, None)
    if not saved_rate or not new_rate or _is_same_rate(new_rate, saved_rate):
        return
    if initial.get("lr") and not _is_same_rate(last_factor, 1):
        saved["lr"] = _continued_rate(new_rate, initial["lr"], saved_rate, last_factor)


def _continued_rate(new_rate: Any, initial_rate: Any, saved_rate: Any, last_factor: float) -> Any:
    """Return the learning rate for a resumed run's first step, for which the subclass has set `new_rate`.

    For example, the rate began at 1.0 and was saved at 0.5. There are two cases:

    - The subclass computes the rate from the number of the update. It sets 0.495, and that is right.
    - It does `lr *= 0.99` in each update. It has now multiplied the initial rate, and sets 0.99. The same factor has to
      be applied to the saved rate instead.

    pdmd cannot see which case it is. So it takes the candidate that is closer to what the trend predicts: the saved
    rate times `last_factor`, the factor of the last update.
    """
    expected = saved_rate * last_factor
    applied_to_saved = saved_rate * (new_rate / initial_rate)
    return min(new_rate, applied_to_saved, key=lambda rate: abs(rate - expected))


def _is_same_rate(rate: Any, other: Any) -> bool:
    """Return whether two learning rates differ only by rounding. Either may be a tensor in float32."""
    return math.isclose(rate, other, rel_tol=1e-6)


# For both saving and loading


def added_state(trainer: RunTrainer) -> dict[str, Any]:
    """Return the subclass's `state_dict()`, in which Trainer's own part is only the counters `done` and `stage`.

    The result is empty if the subclass does not override that method. Raises UserError if the method returns no dict.
    """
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


def _base_rate(group: GroupSettings) -> Any:
    """Return a new parameter group's learning rate, before a scheduler has applied its first factor."""
    return group.get("initial_lr", group.get("lr"))


def has_state_dict(trainer: RunTrainer) -> bool:
    return trainer.task.trainer.state_dict is not Trainer.state_dict


@contextmanager
def _without_base_state(trainer: RunTrainer) -> Iterator[None]:
    """Make Trainer's own `state_dict` and `load_state_dict` skip the networks in this block.

    A subclass calls these methods through `super()`, but checkpoints.py stores the networks already.
    """
    trainer._pdmd_saves_subclass_only = True
    try:
        yield
    finally:
        trainer._pdmd_saves_subclass_only = False


def file_name(rank: int) -> str:
    return f"trainer-{rank:05d}.pt"
