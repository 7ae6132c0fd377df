"""Saves a run's finished updates, whenever it stops, so that it resumes to the same weights.

Most of an update goes to the critic's optimiser steps. A checkpoint from the middle of an update records how many the
critic has taken. The resumed run repeats that update with the same random numbers, and skips those steps.
A subclass's state is saved as it was before that update. If it is large, a short update is finished instead.

Saving afterwards is impossible if validation kills the process, and in an update without a critic, which changes the
student several times. So a spare checkpoint comes first. It joins the others only if the run stops, since it would
displace those that `keep` asks for.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from torch.optim import Optimizer

from pdmd.distributed import processes
from pdmd.errors import during
from pdmd.train import checkpoints, subclass_state
from pdmd.train.run import Run
from pdmd.train.run_trainer import RunTrainer
from pdmd.train.subclass_checks import Group, changed_settings, group_settings

#: The next checkpoint may be this many times as large as the spare one, with a critic and the optimisers' moments.
MAX_GROWTH = 8
#: Copying a subclass's state takes about a second per GB. Above this many bytes, it is not done for a short update.
LARGE_STATE = 2**24


class Saver:
    """Writes a run's checkpoints. It first recovers the spare checkpoint of a process that was killed, but prunes
    nothing, since that checkpoint may yet prove damaged."""

    def __init__(self, run: Run, keep: int) -> None:
        self.folder, self.spare_folder, self.keep = run.checkpoints, run.checkpoints / checkpoints.SPARE, keep
        self._recover_spare()
        #: The step of the newest checkpoint, spare or not, and how long it took to write.
        self.step: int = processes.broadcast(checkpoints.last_step(self.folder))
        self.seconds = 0.0
        #: The critic's steps in the current update, and how many of them came with the checkpoint.
        self.critic_steps = self.saved_critic_steps = 0
        #: Whether stopping now would lose finished updates.
        self.must_finish_update = False
        #: The subclass's state before the current update.
        self._of_subclass = b""
        self._has_large_state = False

    @contextmanager
    def watching(self, trainer: RunTrainer, is_short: bool) -> Iterator[None]:
        """Follow the optimiser steps of the update in this block. If it `is_short`, a signal leaves it time to end."""
        self._of_subclass = b""
        if trainer.done > self.step:
            self.must_finish_update = processes.any_rank(is_short and self._has_large_state)
            if not self.must_finish_update:
                self._of_subclass = subclass_state.packed(trainer, verify=False)
                self._has_large_state = len(self._of_subclass) > LARGE_STATE
        critic_settings: list[Group] = []
        depth = 0  # torch calls the hooks again if an optimiser's step calls that of its parent class

        def before_student_step(*_: object) -> None:
            self.must_finish_update = trainer.done > self.step

        def before_critic_step(optimizer: Optimizer, *_: object) -> None:
            nonlocal depth
            depth += 1
            if depth > 1:
                return
            self.critic_steps += 1
            if self._of_subclass:
                critic_settings[:] = group_settings(optimizer)
            if self.critic_steps <= self.saved_critic_steps:
                optimizer.zero_grad(set_to_none=True)  # it skips parameters without a gradient

        def after_critic_step(optimizer: Optimizer, *_: object) -> None:
            nonlocal depth
            depth -= 1
            if depth == 0 and self._of_subclass and any(changed_settings(optimizer, critic_settings)):
                self.must_finish_update = True  # a skipped step would not change the groups in the same way

        with ExitStack() as hooks:
            hooks.enter_context(trainer.student.optimizer.register_step_pre_hook(before_student_step))
            if trainer.critic:
                hooks.enter_context(trainer.critic.optimizer.register_step_pre_hook(before_critic_step))
                hooks.enter_context(trainer.critic.optimizer.register_step_post_hook(after_critic_step))
            yield
        self._of_subclass = b""
        self.critic_steps = self.saved_critic_steps = 0
        self.must_finish_update = False

    def save(self, trainer: RunTrainer, spare: bool = False) -> None:
        """Save the finished updates, unless they are saved already. All ranks must call this."""
        if trainer.done > self.step:
            start = time.monotonic()
            self._make_room()
            processes.barrier()
            folder, keep = (self.spare_folder, 1) if spare else (self.folder, self.keep)
            with during("saving"):
                checkpoints.save(trainer, folder, keep, self.critic_steps, self._of_subclass)
            if not spare:
                self.remove_spare()
            self.step, self.seconds = trainer.done, time.monotonic() - start
        elif not spare:
            self.keep_spare()

    def _make_room(self) -> None:
        """Remove the spare checkpoint early if the disk is nearly full: a run asks for room for only `keep` + 1."""
        if processes.rank() > 0 or not self.spare_folder.is_dir():
            return
        size = sum(file.stat().st_size for file in self.spare_folder.rglob("*"))
        if shutil.disk_usage(self.spare_folder).free < MAX_GROWTH * size:
            self.remove_spare()

    def keep_spare(self) -> None:
        """Make the spare checkpoint, if there is one, the run's newest checkpoint."""
        if processes.rank() == 0:
            self._recover_spare()
            checkpoints.prune(self.folder, self.keep)

    def _recover_spare(self) -> None:
        if processes.rank() > 0:
            return
        for checkpoint in checkpoints.list_checkpoints(self.spare_folder):
            shutil.rmtree(self.folder / checkpoint.name, ignore_errors=True)
            checkpoint.rename(self.folder / checkpoint.name)
        self.remove_spare()

    def remove_spare(self) -> None:
        if processes.rank() > 0:
            return
        for checkpoint in checkpoints.list_checkpoints(self.spare_folder):
            checkpoints.remove(checkpoint)
        shutil.rmtree(self.spare_folder, ignore_errors=True)
