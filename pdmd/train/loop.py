"""Drives the Trainer in a run's folder: logs, validation, checkpoints, signals and resuming."""

from __future__ import annotations

import time
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from pdmd.distributed import processes
from pdmd.errors import Interrupted, UserError, during
from pdmd.io.progress import Bars
from pdmd.plan import WARM_START
from pdmd.train import advice, checkpoints, compat
from pdmd.train.reporter import Reporter
from pdmd.train.rounding import keep_small_updates
from pdmd.train.run import Run
from pdmd.train.run_trainer import RunTrainer
from pdmd.train.schedule import stage_name, stage_of
from pdmd.train.signals import Signals
from pdmd.train.task import Task, write_student
from pdmd.train.validation import StageValidator
from pdmd.train.validation_metrics import MOTION_IN, ValidationMetrics
from pdmd.train.validation_set import ValidationSet
from pdmd.trainees import NotFinite

#: A checkpoint is written at least this often, however long a step takes.
CHECKPOINT_SECONDS = 30 * 60
#: After a signal, a run has this many seconds to finish its step. Then it stops before the next micro-batch, and will
#: resume from the last checkpoint. A step of a large model takes an hour, and clusters kill a process soon after the
#: signal.
GRACE = 15.0


class Diverged(UserError):  # noqa: N818 - says what happened
    """A run produced a NaN or an infinity."""


def train(run: Run, task: Task, resume: bool, report: Reporter) -> Path:
    """Train to the end and return the student's folder. With `resume`, continue from the newest checkpoint.

    Raises Interrupted once the state is saved, Diverged at a NaN or an infinity, and UserError for bad input.
    """
    with closing(run), advice.memory_advice(run, task.teacher.kind):
        if processes.rank() == 0:
            corrections = compat.correction_warnings(run, task.source)
            teacher, prompts = task.teacher, task.batches.sha256
            differences = run.note_or_compare(teacher.identity(), prompts, teacher.pin, teacher.earlier_identities())
            for warning in differences + corrections:
                report.warn(warning)
        run.adopt(task.config, processes.broadcast(checkpoints.last_step(run.checkpoints)))
        task = replace(task, changes=run.changes, earlier_rules=run.has_earlier_rules)
        if task.earlier_rules:
            compat.keep_shift(task.teacher)
        task.batches.bars = report.bars
        write_student(task, _all_steps(run, task, resume, report), run.student)
        return run.student


def _all_steps(run: Run, task: Task, resume: bool, report: Reporter) -> RunTrainer:
    """Train from the newest checkpoint, or from the start, to the last step. Returns the finished trainer."""
    config, signals = task.config, Signals()
    _let_signals_stop(run, task, signals)
    trainer, validation_set = _start(run, task, resume, report.bars)
    report.log(trainer.learning_rates)
    validator, saved_at = None, time.monotonic()
    with signals:
        while not trainer.finished:
            stage, step = trainer.stage, trainer.done + 1
            validator = validator or StageValidator(run, trainer, validation_set, report.warn)

            # Train and validate.
            try:
                with during("a training step"):
                    row = train_step(trainer)
                row |= validator.after_step(row)
            except NotFinite as name:
                problem = f"{name} is not finite at step {step}, {stage_name(stage)}"
                raise Diverged(f"{problem}; {advice.after_nan(run, task, stage)}") from None
            run.log(step, stage=stage, **row)
            report.on_step(step, config.generator_steps, stage, row)
            stuck, ends_stage = validator.stuck, trainer.stage_is_over

            # At the end of a stage, begin the next stage that has any steps.
            if ends_stage:
                validator = None
                trainer.end_stage()
                if not trainer.finished:
                    keep_small_updates(trainer)
                    if stage == WARM_START:
                        report.log(trainer.learning_rates)

            # Save, and stop if there is a reason.
            stop = signals.waiting()
            overdue = processes.any_rank(time.monotonic() - saved_at > CHECKPOINT_SECONDS)
            if step % config.checkpoint_every == 0 or ends_stage or stop or overdue or stuck:
                with during("saving"):
                    checkpoints.save(trainer, run.checkpoints, config.keep)
                saved_at = time.monotonic()
            if stop and not trainer.finished:
                raise Interrupted(step)
            if stuck:
                raise UserError(f"stopped and saved at step {step}: {stuck}")
    checkpoints.prune(run.checkpoints, config.keep)  # the run may have been killed before it pruned for the last time
    return trainer


def train_step(trainer: RunTrainer) -> dict[str, float]:
    """Make the trainer's next update. Returns its metrics, with the seconds that it took."""
    start = time.perf_counter()
    return trainer.update() | {"seconds": time.perf_counter() - start}


def _let_signals_stop(run: Run, task: Task, signals: Signals) -> None:
    """Make the run stop before the next micro-batch once a signal has been pending for GRACE seconds."""

    def check_signals() -> None:
        if signals.waiting(GRACE):
            raise Interrupted(checkpoints.last_step(run.checkpoints))

    task.batches.split = replace(task.batches.split, before_part=check_signals)


def _start(run: Run, task: Task, resume: bool, bars: Bars) -> tuple[RunTrainer, ValidationSet | None]:
    """The trainer, and the validation set unless validation is off. Rows that were logged after the last
    checkpoint are dropped."""
    config, teacher, batches = task.config, task.teacher, task.batches
    reference = processes.broadcast(ValidationMetrics.read(run.teacher_row(), "teacher")) if resume else None
    saved = checkpoints.list_checkpoints(run.checkpoints) if resume else []  # a run may end before its first one
    if saved:
        last_saved_step = checkpoints.step_of(saved[-1])
    else:
        last_saved_step = 0 if reference else -1  # the row of step 0 has the teacher's metrics
    run.rewind(last_saved_step)
    run.forget_best(later_than=last_saved_step)
    validation_set = None
    if config.probe_every:
        with during("validation"):
            prompts = batches.main_prompts.prompts
            validation_set = ValidationSet(teacher, prompts, batches.split, reference, bars)
        if not reference:  # log the teacher's metrics now: for a large teacher they took hours
            run.add_to_log(max(last_saved_step, 0), **validation_set.reference.flat("teacher"), **MOTION_IN)
    if saved:
        trainer = _resumed(run, task)
    else:
        trainer = RunTrainer(task)
        keep_small_updates(trainer)
    task.start.clear()
    return trainer, validation_set


def _resumed(run: Run, task: Task) -> RunTrainer:
    """The trainer in the newest checkpoint."""
    checkpoint = checkpoints.newest(run.checkpoints)
    step = checkpoints.step_of(checkpoint)
    extended = step == run.finished_at  # a finished run's checkpoint has the stage of its last step, not of the next
    trainer = RunTrainer(task, step - 1 if extended else step)
    keep_small_updates(trainer)
    checkpoints.load(trainer, checkpoint)
    if extended and trainer.stage != stage_of(task.config, step)[0]:
        trainer.begin_stage()
        keep_small_updates(trainer)
    elif extended:  # a run ends with the EMA in place of the latest weights
        trainer.swap_ema()
    return trainer
