"""Saves a run's finished updates wherever the run stops, so that it resumes to the same weights.

A run may stop in the middle of an update. An update consists of several optimiser steps of the critic, which take most
of its time, and one step of the student. So a checkpoint from the middle of an update records how many steps the critic
has taken. The resumed run repeats that update with the same random numbers, and skips those steps. The state of a
user's subclass of Trainer is saved as it was before the update.

Sometimes a run cannot save when it stops: validation may kill the process, and an update without a critic changes the
student several times. So the run writes a spare checkpoint beforehand. It goes into a separate folder, because it may
have diverged, and must not replace a good checkpoint yet.

The training loop makes each update inside `Saver.watching`, and calls `Saver.save` between updates or after a signal.
`trainer.done` is the number of finished updates. A "timed" checkpoint is one that the loop writes every half hour.
"""

import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from torch.optim import Optimizer

from pdmd.config import Config
from pdmd.distributed import processes
from pdmd.errors import during
from pdmd.run import Run
from pdmd.train.saved_state import checkpoints
from pdmd.train.trainers import subclass_state
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.trainers.subclass_optimizers import GroupSettings, group_changes, group_settings

#: The next checkpoint may be this many times as large as the spare one, which may lack a critic and the optimisers'
#: moments.
MAX_GROWTH = 8
#: The same for a timed checkpoint. It may hold hours of work, so it is given up only if the disk is nearly full.
MAX_GROWTH_OF_TIMED = 1.5
#: Copying a subclass's state takes about a second per GB. Above this many bytes, it is not done for a short update.
LARGE_STATE = 2**24


class Saver:
    """Writes a run's checkpoints, and tracks whether the run can stop without losing work.

    A new Saver recovers the spare checkpoint of a process that was killed. It removes no older checkpoint yet, since
    the spare one may prove damaged.
    """

    def __init__(self, run: Run, config: Config) -> None:
        self.folder = run.checkpoints
        self.spare_folder = run.checkpoints / checkpoints.SPARE
        self.config = config
        self._recover_spare()
        #: The number of finished updates in the newest checkpoint, spare or not.
        self.step: int = processes.broadcast(checkpoints.last_step(self.folder))
        #: How long that checkpoint took to write.
        self.seconds = 0.0
        #: The number of the critic's optimiser steps in the current update so far.
        self.critic_steps = 0
        #: After resuming within an update: how many of the critic's steps were already taken, and are skipped.
        self.saved_critic_steps = 0
        #: Whether stopping now would lose finished updates. loop.py then finishes the update in spite of a signal.
        self.must_finish_update = False
        #: The state of the user's subclass before the current update; empty if there is no subclass or no copy.
        self._subclass_bytes = b""
        self._has_large_state = False

    @contextmanager
    def watching(self, trainer: RunTrainer, is_short: bool) -> Iterator[None]:
        """Follow the optimiser steps of the update in this block, so that a stopped run can be saved.

        `is_short` says that the update is quick enough to finish in the time that a signal leaves.
        """
        self._subclass_bytes = b""
        if self._has_unsaved_updates(trainer):
            self._copy_subclass_state(trainer, is_short)

        def before_student_step(*_: object) -> None:
            # From here on the student holds part of this update, so its earlier weights can no longer be saved. If
            # earlier updates are unsaved, this update must therefore be finished.
            self.must_finish_update = self._has_unsaved_updates(trainer)

        with ExitStack() as hooks:
            hooks.enter_context(trainer.student.optimizer.register_step_pre_hook(before_student_step))
            if trainer.critic:
                self._count_critic_steps(trainer.critic.optimizer, hooks)
            yield

        # The update is finished. If it was interrupted, these values stay, and `save` puts them into the checkpoint.
        self._subclass_bytes = b""
        self.critic_steps = self.saved_critic_steps = 0
        self.must_finish_update = False

    def _has_unsaved_updates(self, trainer: RunTrainer) -> bool:
        return trainer.done > self.step

    def _copy_subclass_state(self, trainer: RunTrainer, is_short: bool) -> None:
        """Copy the subclass's state before an update, so that it can be saved if the update is interrupted.

        If the state is large and the update is short, the copy is skipped, and the update may not be interrupted.
        """
        self.must_finish_update = processes.any_rank(is_short and self._has_large_state)
        if not self.must_finish_update:
            self._subclass_bytes = subclass_state.packed(trainer, verify=False)
            self._has_large_state = len(self._subclass_bytes) > LARGE_STATE

    def _count_critic_steps(self, critic_optimizer: Optimizer, hooks: ExitStack) -> None:
        """Count the optimiser's steps until `hooks` is closed, and skip the steps that the checkpoint has already."""
        settings_before_step: list[GroupSettings] = []
        depth = 0  # torch calls the hooks again if an optimiser's step calls that of its parent class

        def before_step(optimizer: Optimizer, *_: object) -> None:
            nonlocal depth, settings_before_step
            depth += 1
            if depth > 1:
                return
            self.critic_steps += 1
            if self._subclass_bytes:
                settings_before_step = group_settings(optimizer)
            if self.critic_steps <= self.saved_critic_steps:
                optimizer.zero_grad(set_to_none=True)  # an optimiser skips parameters without a gradient

        def after_step(optimizer: Optimizer, *_: object) -> None:
            nonlocal depth
            depth -= 1
            # A user's optimiser may change its own settings in a step, such as the learning rate. A resumed run would
            # skip this step and miss that change, so the update must be finished.
            if depth == 0 and self._subclass_bytes and any(group_changes(optimizer, settings_before_step)):
                self.must_finish_update = True

        hooks.enter_context(critic_optimizer.register_step_pre_hook(before_step))
        hooks.enter_context(critic_optimizer.register_step_post_hook(after_step))

    def save(self, trainer: RunTrainer, spare: bool = False) -> None:
        """Save the finished updates, unless they are saved already. All ranks must call this.

        With `spare`, they go into the spare checkpoint.
        """
        if not self._has_unsaved_updates(trainer):
            if not spare:  # if only the spare checkpoint has the updates, move it in among the others
                self.keep_spare()
            return
        start = time.monotonic()
        self._make_room()
        processes.barrier()
        folder, keep = (self.spare_folder, 1) if spare else (self.folder, self.config.keep)
        with during("saving"):
            checkpoints.save(trainer, folder, keep, self.critic_steps, self._subclass_bytes)
        if not spare:
            self.remove_spare()
        self.step = trainer.done
        self.seconds = time.monotonic() - start

    def _make_room(self) -> None:
        """If the disk may not hold another checkpoint, first remove those that the next checkpoint replaces anyway.

        A run asks for no disk space for the spare checkpoint, and is not refused if it has none for a timed one.
        """
        if processes.rank() > 0:
            return
        if self.spare_folder.is_dir() and _lacks_room(self.spare_folder, MAX_GROWTH):
            self.remove_spare()
        saved = checkpoints.list_checkpoints(self.folder)
        has_extra = len(saved) > self.config.keep and not checkpoints.is_regular(saved[-1], self.config)
        if has_extra and _lacks_room(saved[-1], MAX_GROWTH_OF_TIMED):
            checkpoints.remove(saved[-1])

    def keep_spare(self) -> None:
        """Make the spare checkpoint, if there is one, the run's newest checkpoint."""
        if processes.rank() == 0:
            self._recover_spare()
            self.prune()

    def prune(self) -> None:
        checkpoints.prune(self.folder, self.config.keep, self.config)

    def _recover_spare(self) -> None:
        if processes.rank() > 0:
            return
        for checkpoint in checkpoints.list_checkpoints(self.spare_folder):
            checkpoints.remove(self.folder / checkpoint.name)
            checkpoint.rename(self.folder / checkpoint.name)
        self.remove_spare()

    def remove_spare(self) -> None:
        if processes.rank() > 0:
            return
        for checkpoint in checkpoints.list_checkpoints(self.spare_folder):
            checkpoints.remove(checkpoint)
        shutil.rmtree(self.spare_folder, ignore_errors=True)


def _lacks_room(folder: Path, growth: float) -> bool:
    size = sum(file.stat().st_size for file in folder.rglob("*"))
    return shutil.disk_usage(folder).free < growth * size
