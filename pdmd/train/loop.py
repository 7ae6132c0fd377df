"""The training loop of `pdmd train`: it makes the trainer's updates, and logs, validates and saves between them.

The distillation itself is `Trainer.update` (pdmd/trainer.py), which `train_step` calls once for each step. This file
adds what a job of hours or days needs. Read `train`, then `_Loop.all_steps` and `_Loop._step`.

    run     the run's folder: its config.json, its log and its checkpoints
    task    what is loaded to train on: the settings, the teacher and the encoded prompts
    stage   a part of training with a critic and optimisers of its own; in Phased DMD, one phase
    row     the metrics of one step, as they go into the log
    spare   a checkpoint that is written just before risky work, and that the next checkpoint replaces

Ctrl-C, SIGTERM and a closed terminal do not stop a run at once. `Signals` only notes them, and the loop saves and stops
at its next chance. A resumed run then reaches the same weights as one that was never stopped.
"""

import gc
import math
import signal
import threading
import time
from contextlib import ExitStack, closing, nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from types import FrameType

from pdmd.config.run_record.run_config import recorded_warm_start_lr_width
from pdmd.distributed import processes
from pdmd.errors import Interrupted, UserError, during
from pdmd.io.console.command import warnings_as_sigterm
from pdmd.io.console.progress import Bars
from pdmd.io.modes import Modes
from pdmd.plan import WARM_START
from pdmd.run import Run, remove_student
from pdmd.train import advice
from pdmd.train.reporter import Reporter
from pdmd.train.saved_state import checkpoints
from pdmd.train.saved_state.lost_checkpoints import keep_earlier_work
from pdmd.train.saved_state.retention import SNAPSHOT, is_regular, snapshot_steps
from pdmd.train.saved_state.saving import Saver
from pdmd.train.schedule import stage_name, stage_of
from pdmd.train.task import Task, check_student_can_be_written, write_student
from pdmd.train.trainers import subclass_state
from pdmd.train.trainers.rounding import keep_small_updates
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.trainers.subclass_checks import check_stage_ended, checked_metrics
from pdmd.train.trainers.subclass_optimizers import used_rates
from pdmd.train.validating.spread import report_spread
from pdmd.train.validating.validation import StageMonitor, validate
from pdmd.train.validating.validation_metrics import MOTION_IN, ValidationMetrics
from pdmd.train.validating.validation_set import ValidationSet
from pdmd.trainees import NotFinite
from pdmd.trainer import Trainer
from pdmd.upgrade.runs import corrected_since

#: A checkpoint is written at least this often, however long a step takes.
CHECKPOINT_SECONDS = 30 * 60
#: After a signal, a run has this many seconds to finish its step. Then it stops before the next micro-batch, and saves
#: the finished updates. A step of a large model takes an hour, and clusters kill a process soon after the signal.
GRACE = 15.0
#: A method without a critic changes the student several times in a step, so it cannot be saved in the middle of one. If
#: its steps take longer than GRACE, a signal could therefore lose all steps since the last checkpoint. So each such
#: step is followed by a spare checkpoint, provided that saving takes at most this share of the step's time.
SAVING_SHARE = 0.05
#: The signal of a closed terminal. Windows has none.
HANGUP = getattr(signal, "SIGHUP", None)


class Diverged(UserError):  # noqa: N818 - says what happened
    """A run produced a NaN or an infinity."""


def train(run: Run, task: Task, resume: bool, report: Reporter) -> Path:
    """Train to the end and return the student's folder. With `resume`, continue from the newest checkpoint.

    Raises Interrupted once the state is saved, Diverged at a NaN or an infinity, and UserError for bad input.
    """
    with closing(run), advice.memory_advice(run, task.teacher.kind):
        # Record the teacher and the prompts of a new run. A resumed run is compared with that record instead. It is
        # refused if they have changed, and told of other changes, such as new versions of libraries.
        if processes.rank() == 0:
            for line in run.note_or_compare(task.teacher, task.batches.sha256, task.start_sha256):
                report.log(line)
            if line := corrected_since(run.content):
                report.log(line)
            if resume and (line := keep_earlier_work(run)):  # sets aside files that resuming would destroy
                report.log(line)

        # Store the present settings in the run's config.json.
        saver = Saver(run, task.config)
        run.adopt(task.config, saver.step)
        warm_start_lr_width = recorded_warm_start_lr_width(run.folder, run.content)
        task = replace(task, changes=run.changes, warm_start_lr_width=warm_start_lr_width)

        # Train, and write the student.
        task.batches.bars = report.bars
        trainer = _Loop(run, task, saver, resume, report).all_steps()
        write_student(task, trainer, run.student)
        report_spread(trainer, report)  # takes the place of validation for samples that are not images
        return run.student


class _Loop:
    """A run in training, from its newest checkpoint or from the start."""

    def __init__(self, run: Run, task: Task, saver: Saver, resume: bool, report: Reporter) -> None:
        self.run, self.task, self.config, self.report = run, task, task.config, report
        self.saver, self.signals = saver, Signals()
        _let_signals_stop(task, self.signals, saver)
        step = saver.step if resume else 0  # a resumed run has step 0 too if it stopped before its first checkpoint
        #: If the run stopped while it validated the checkpoint's step: that step's row, which is still to be logged.
        self.pending_row = processes.broadcast(run.pending_row(step))
        last_logged_step = step - 1 if self.pending_row else step
        teacher_metrics = _rewind_log(run, last_logged_step)
        # What a setting can break comes first, because the teacher's validation samples take hours for a large model.
        self.trainer = _resumed(run, task, saver) if step else _new_trainer(task)
        task.start.clear()  # frees the initial weights, which the trainer no longer needs
        if not self.trainer.finished:
            check_student_can_be_written(task, self.trainer)
        self.validation_set = _prepare_validation(run, task, last_logged_step, teacher_metrics, report.bars)
        self.first_step = self.trainer.done + 1
        self.saved_at = time.monotonic()
        self.longest_update = 0.0  # in seconds

    def all_steps(self) -> RunTrainer:
        """Train to the last step. Returns the finished trainer."""
        trainer = self.trainer
        # Remove older checkpoints only now that the newest has loaded, since it might have been damaged.
        self.saver.prune()
        self.report.log(trainer.learning_rates)
        with self.signals:
            try:
                if self.pending_row:
                    stage = int(self.pending_row.pop("stage"))
                    self._log(stage, self.pending_row | self._validate(stage))
                while not trainer.finished:
                    monitor = StageMonitor(self.run, trainer, self.validation_set, self.report.warn)
                    while trainer.done < monitor.end:
                        self._step(monitor)
            except Interrupted:
                self._save()
                raise Interrupted(trainer.done) from None
            finally:
                self.saver.keep_spare()
        return trainer

    def _step(self, monitor: StageMonitor) -> None:
        """Make one update, and validate, log and save it as needed. `monitor` watches the current stage."""
        trainer = self.trainer
        stage, step = trainer.stage, trainer.done + 1

        # Train. Meanwhile the saver follows the optimisers' steps, so that it can save the run if a signal stops it.
        try:
            keeping_savable = self.saver.watching(trainer, is_short=self.longest_update < GRACE)
            has_subclass = self.task.trainer is not Trainer  # it may change its learning rates, so they are logged
            noting_rates = used_rates(trainer.trainees if has_subclass else {})
            noting_factors = subclass_state.noting_rate_factors(trainer, step in (self.first_step, monitor.start + 1))
            with during("a training step"), keeping_savable, noting_rates as learning_rates, noting_factors:
                row = train_step(trainer)
            if step == self.first_step:  # if a subclass's state cannot be saved, fail now and not after hours
                subclass_state.packed(trainer)
            self.longest_update = max(self.longest_update, row["seconds"])
            row = learning_rates | row
            with suppress(Interrupted):  # the update is finished, so the run logs it before it stops
                row |= monitor.after_step(row)
        except NotFinite as error:
            raise self._diverged(error, step, stage) from None

        # At the end of a stage, begin the next stage that has any steps.
        ends_stage = trainer.stage_is_over
        if ends_stage:
            trainer.end_stage()
            check_stage_ended(trainer)
            if trainer.teacher.device.type != "cpu":
                gc.collect()  # frees the earlier critic, which has reference cycles if it is sharded or compiled
            if not trainer.finished:
                keep_small_updates(trainer)  # keeps bfloat16 from rounding away the new stage's updates

        if step in snapshot_steps(self.config):
            self._write_snapshot()

        # Validate. That may kill the process, so first store the step's row and write a spare checkpoint.
        if monitor.validation_is_due:
            self.run.log_later(step, stage=stage, **row)
            self._save(spare=True)
            row |= self._validate(stage)
        self._log(stage, row)
        if stage == WARM_START and trainer.stage != WARM_START:
            self.report.log(trainer.learning_rates)

        # Save, and stop after a signal or if the student hardly learns (`monitor.stuck`).
        if self.signals.waiting() and not trainer.finished:
            raise Interrupted
        overdue = processes.any_rank(time.monotonic() - self.saved_at > CHECKPOINT_SECONDS)
        if is_regular(self.config, step) or overdue or monitor.stuck:
            self._save()
            self.saved_at = time.monotonic()
        elif not trainer.critic and self._is_worth_a_spare(row["seconds"]):
            self._save(spare=True)
        if monitor.stuck:
            raise UserError(f"stopped and saved at step {step}: {monitor.stuck}")

    def _write_snapshot(self) -> None:
        """Write the student's EMA into snapshot-STEP. A run that repeats this step replaces the snapshot."""
        trainer = self.trainer
        folder = self.run.folder / f"{SNAPSHOT}-{trainer.done:06d}"
        if processes.rank() == 0 and folder.is_dir():
            remove_student(folder)
        trainer.swap_ema()
        write_student(self.task, trainer, folder)
        trainer.swap_ema()

    def _is_worth_a_spare(self, step_seconds: float) -> bool:
        """Return whether a step took longer than GRACE, and so long that saving it would add little to its time."""
        return bool(processes.broadcast(step_seconds > max(GRACE, self.saver.seconds / SAVING_SHARE)))

    def _save(self, spare: bool = False) -> None:
        self.saver.save(self.trainer, spare)

    def _validate(self, stage: int) -> dict[str, float]:
        """The validation metrics of the step that was just saved."""
        if self.validation_set is None:
            return {}
        try:
            with during("validation"):
                return validate(self.run, self.trainer, stage, self.validation_set, self.report.warn)
        except NotFinite as error:
            raise self._diverged(error, self.trainer.done, stage) from None

    def _log(self, stage: int, row: dict[str, float]) -> None:
        self.run.log(self.trainer.done, stage=stage, **row)
        was_validated = "probe/distance" in row  # the log's keys call validation "probe"
        if self.validation_set and was_validated:  # a live plot compares the student's metrics with the teacher's
            row = row | self.validation_set.reference.flat("teacher")
        self.report.on_step(self.trainer.done, self.config.generator_steps, stage, row)

    def _diverged(self, error: NotFinite, step: int, stage: int) -> Diverged:
        """Remove the spare checkpoint, and return the error to raise for a NaN or an infinity."""
        self.saver.remove_spare()  # it is so recent that it has probably diverged too
        problem = f"{error} is not finite at step {step}, {stage_name(stage)}"
        return Diverged(f"{problem}; {advice.after_nan(self.run, self.trainer, stage)}")


def train_step(trainer: RunTrainer) -> dict[str, float]:
    """Make the trainer's next update. Returns its metrics, with the seconds that it took."""
    start, done = time.perf_counter(), trainer.done
    with Modes(autocast=trainer.task.autocast).applied() if trainer.task.autocast else nullcontext():
        metrics = trainer.update()
    return checked_metrics(trainer, metrics, done) | {"seconds": time.perf_counter() - start}


def _let_signals_stop(task: Task, signals: Signals, saver: Saver) -> None:
    """Make the run stop before the next micro-batch once a signal has been pending for GRACE seconds."""

    def check_signals() -> None:
        if signals.waiting(GRACE) and not saver.must_finish_update:
            raise Interrupted

    task.batches.split = replace(task.batches.split, before_part=check_signals)


def _rewind_log(run: Run, step: int) -> ValidationMetrics | None:
    """Remove the log's rows and the best students that came after `step`, since the run will repeat those steps.

    Returns the teacher's validation metrics if the log has them, so that they need not be measured again.
    """
    teacher_metrics = processes.broadcast(ValidationMetrics.read(run.teacher_row(), "teacher"))
    # The log's row for step 0 holds the teacher's metrics. Without them, a run that starts over clears the whole log.
    clears_log = step == 0 and not teacher_metrics
    run.rewind(-1 if clears_log else step)
    run.forget_best(later_than=step)
    return teacher_metrics


def _prepare_validation(
    run: Run, task: Task, step: int, teacher_metrics: ValidationMetrics | None, bars: Bars
) -> ValidationSet | None:
    """Return the run's validation set, or None if validation is off.

    Without `teacher_metrics`, the teacher is measured now, and its metrics are logged at `step`.
    """
    if not task.config.probe_every:
        return None
    with during("validation"):
        prompts = task.batches.main_prompts.prompts
        validation_set = ValidationSet(task.teacher, prompts, task.batches.split, teacher_metrics, bars)
    if not teacher_metrics:  # log the teacher's metrics now: for a large teacher they took hours
        run.add_to_log(step, **validation_set.reference.flat("teacher"), **MOTION_IN)
    return validation_set


def _new_trainer(task: Task) -> RunTrainer:
    trainer = RunTrainer(task)
    keep_small_updates(trainer)
    return trainer


def _resumed(run: Run, task: Task, saver: Saver) -> RunTrainer:
    """Return the trainer in the newest checkpoint.

    A run is "extended" if it had finished at that checkpoint, and the user has since given it more steps. Such a
    checkpoint has not moved on to a next stage, since there was none. So the trainer is made for the stage of the last
    finished step, and loaded. It then either begins a new stage, or continues the same one.
    """
    checkpoint = checkpoints.newest(run.checkpoints)
    step = checkpoints.step_of(checkpoint)
    extended = step == run.finished_at
    trainer = RunTrainer(task, step - 1 if extended else step)
    keep_small_updates(trainer)
    checkpoints.load(trainer, checkpoint)
    trainer._pdmd_overrides.is_resumed = True
    saver.saved_critic_steps = checkpoints.critic_steps_in(checkpoint)
    if extended and trainer.stage != stage_of(task.config, step)[0]:
        trainer.begin_stage()
        keep_small_updates(trainer)
    elif extended:  # the end of the run swapped the EMA with the latest weights, so swap them back
        trainer.swap_ema()
    return trainer


class Signals:
    """Notes Ctrl-C, SIGTERM, a scheduler's warning and SIGHUP, so that the run can finish its step and save."""

    first_signal_time = math.inf  # by time.monotonic; infinite until a signal comes

    def __enter__(self) -> Signals:
        numbers = [signal.SIGINT, signal.SIGTERM]
        if HANGUP and signal.getsignal(HANGUP) != signal.SIG_IGN:  # under nohup the run is meant to continue
            numbers.append(HANGUP)
        if threading.current_thread() is not threading.main_thread():  # only that thread gets signals
            numbers = []
        self._restore = ExitStack()
        for number in numbers:
            earlier_handler = signal.signal(number, self._catch)
            self._restore.callback(signal.signal, number, earlier_handler)
        self._restore.enter_context(warnings_as_sigterm())
        return self

    def _catch(self, number: int, frame: FrameType | None) -> None:
        self.first_signal_time = min(self.first_signal_time, time.monotonic())

    def waiting(self, seconds: float = 0.0) -> bool:
        """Return whether any rank got a signal at least this many seconds ago. All ranks must call this."""
        return processes.any_rank(time.monotonic() - self.first_signal_time >= seconds)

    def __exit__(self, *_: object) -> None:
        self._restore.close()
