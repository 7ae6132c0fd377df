"""The training loop."""

from __future__ import annotations

import shutil
import time
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch

from pdmd._earlier_names import also_accepts, earlier_keywords
from pdmd.config import Config
from pdmd.distributed import processes, sharding
from pdmd.draw import Stream, random_stream
from pdmd.errors import Interrupted, UserError, during
from pdmd.flow_model import FlowModel
from pdmd.io.progress import Bars
from pdmd.plan import warm_start_plan
from pdmd.prompt_files.prompt_file import Log
from pdmd.run import Run
from pdmd.step import fit_fake, fit_fake_on, reused_samples, update_student
from pdmd.teachers.sources.names import ModelSource, find_model, names_checkpoint
from pdmd.trainees import NotFinite
from pdmd.training import advice, checkpoints, compat
from pdmd.training import state as states
from pdmd.training.batches import Batches
from pdmd.training.checkpoint_student import student_of
from pdmd.training.checks import check_samples, fitted
from pdmd.training.ema import update_ema
from pdmd.training.experts import experts_warning
from pdmd.training.prompt_images import in_shape_of_images
from pdmd.training.reporter import Reporter, ignore
from pdmd.training.rounding import keep_small_updates
from pdmd.training.schedule import WARM_START, stage_name, stage_of
from pdmd.training.signals import Signals
from pdmd.training.state import State
from pdmd.training.task import Task, teacher_of, write_student
from pdmd.training.validation import StageValidator
from pdmd.training.validation_metrics import MOTION_IN, ValidationMetrics
from pdmd.training.validation_set import ValidationSet

#: A checkpoint is written at least this often, however long a step takes.
CHECKPOINT_SECONDS = 30 * 60
#: After a signal, a run has this many seconds to finish its step. Then it stops before the next micro-batch, and will
#: resume from the last checkpoint. A step of a large model takes an hour, and clusters kill a process soon after the
#: signal.
GRACE = 15.0


class Diverged(UserError):  # noqa: N818 - says what happened
    """A run produced a NaN or an infinity."""


@earlier_keywords(say="warn", begun="resumed_sha256", tune="tuning_log")
def prepare(
    config: Config,
    warn: Log | None = None,
    resumed_sha256: str = "",
    checkpointed: bool = False,
    tuning_log: Log | None = None,
    source: ModelSource | None = None,
) -> Task:
    """Load the teacher and encode the prompts. Writes no run folder. Raises UserError for bad input.

    `warn` gets warnings about the teacher and the prompts. For a resumed run, `resumed_sha256` is the checksum of the
    prompts that it began with. A run that is `checkpointed` no longer loads its `start_from`. With `tuning_log`, the
    fastest `attention` and `compile` are measured and used, and the timings are logged there. `source` is the
    teacher, if its name is resolved already.
    """
    sharing = processes.check_shares(config.batch, config.context, processes.world_size())
    if sharing and warn:
        warn(sharing)
    source = source or find_model(config.teacher)
    pin = processes.broadcast(source.pin)
    if pin != source.pin:  # the hub has changed between the requests of two ranks
        source = find_model(config.teacher, pin)
    start_source = None
    if config.start_from and not checkpointed and names_checkpoint(config.start_from):
        start_source = _start_checkpoint(config, warn or ignore, source.module)
        config = replace(config, start_from=start_source.name)
    elif config.start_from and not checkpointed and source.module:
        start_source = find_model(config.start_from, module=source.module)
    with processes.main_process_first(), during("loading the teacher"):
        teacher = teacher_of(config, config.compute, source=source)
    check_samples(config, teacher)
    config = fitted(in_shape_of_images(config, teacher, bool(resumed_sha256), warn), teacher)
    if warn:
        for warning in filter(None, (*teacher.differences(), experts_warning(config, teacher.bounds))):
            warn(warning)
    with processes.main_process_first():
        start = states.start_weights(teacher, config, start_source) if config.start_from and not checkpointed else []
    if start_source and start_source.checkpoint:
        shutil.rmtree(start_source.folder.parent)  # it is temporary, and the run may take days
    batches = Batches(teacher, config, warn, resumed_sha256)
    if tuning_log and teacher.tunable and config.context == 1:  # context parallelism limits both choices
        config = _tuned(config, teacher, batches, tuning_log)
    for net in teacher.experts:
        sharding.shard(net, teacher.device, config.context)
    return Task(config, teacher, batches, start, source)


def _start_checkpoint(config: Config, warn: Log, module: FlowModel | None) -> ModelSource:
    """The student in the checkpoint of `start_from`. Rank 0 chooses the checkpoint, since its run may be going on."""
    checkpoint = processes.broadcast(checkpoints.named(Path(config.start_from), warn))
    with processes.main_process_first(), during("loading the teacher"):
        return student_of(checkpoint, config.device, warn, module)


def _tuned(config: Config, teacher: Any, batches: Batches, log: Log) -> Config:
    """Switch the teacher to the fastest attention backend and compile setting, and return the updated configuration."""
    from pdmd.training import tuner

    trials = []
    if processes.rank() == 0:
        log("timing attention backends and torch.compile on one block; --set tune=false skips this")
        trials = tuner.trials(teacher, batches.main_prompts.read(torch.tensor([0])))
    trials = processes.broadcast(trials)
    for line in tuner.in_words(trials):
        log(line)
    fastest = tuner.fastest(trials).compute
    teacher.run_as(fastest)
    return replace(config, attention=fastest.attention, compile=fastest.compile)


@also_accepts("pdmd.compat:train_with_callbacks", report=Reporter)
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


def _all_steps(run: Run, task: Task, resume: bool, report: Reporter) -> State:
    """Train from the newest checkpoint, or from the start, to the last step. Returns the state after it."""
    config, signals = task.config, Signals()
    _let_signals_stop(run, task, signals)
    state, validation_set = _start(run, task, resume, report.bars)
    report.log(state.learning_rates)
    validator, saved_at = None, time.monotonic()
    with signals:
        while state.step < config.generator_steps:
            stage, end = stage_of(config, state.step)
            validator = validator or StageValidator(run, task, state, stage, validation_set, report.warn)

            # Train and validate.
            step = state.step + 1
            try:
                with during("a training step"):
                    row = train_step(task, state, stage)
                state.step = step
                row |= validator.after_step(row)
            except NotFinite as name:
                problem = f"{name} is not finite at step {step}, {stage_name(stage)}"
                raise Diverged(f"{problem}; {advice.after_nan(run, task, stage)}") from None
            run.log(step, stage=stage, **row)
            report.on_step(step, config.generator_steps, stage, row)
            stuck = validator.stuck

            # At the end of a stage, begin the next stage that has any steps.
            if step == end:
                validator = None
                states.end_stage(task.teacher, config, state, stage)
                if step < config.generator_steps:
                    state = _next_stage(task, state)
                    if stage == WARM_START:
                        report.log(state.learning_rates)

            # Save, and stop if there is a reason.
            stop = signals.waiting()
            overdue = processes.any_rank(time.monotonic() - saved_at > CHECKPOINT_SECONDS)
            if step % config.checkpoint_every == 0 or step == end or stop or overdue or stuck:
                with during("saving"):
                    checkpoints.save(state, run.checkpoints, config.keep)
                saved_at = time.monotonic()
            if stop and step < config.generator_steps:
                raise Interrupted(step)
            if stuck:
                raise UserError(f"stopped and saved at step {step}: {stuck}")
    checkpoints.prune(run.checkpoints, config.keep)  # the run may have been killed before it pruned for the last time
    return state


def _next_stage(task: Task, state: State) -> State:
    """The state at the start of the stage that the next step belongs to."""
    stage, _ = stage_of(task.config, state.step)
    return _prepared(task, states.begin_stage(task.teacher, task.config, state.experts, stage, state.step))


def _prepared(task: Task, state: State) -> State:
    """The state at the start of a stage, ready for the run's precision."""
    if task.keeps_small_updates:
        keep_small_updates(task.teacher, task.config, state)
    return state


def _let_signals_stop(run: Run, task: Task, signals: Signals) -> None:
    """Make the run stop before the next micro-batch once a signal has been pending for GRACE seconds."""

    def check_signals() -> None:
        if signals.waiting(GRACE):
            raise Interrupted(checkpoints.last_step(run.checkpoints))

    task.batches.split = replace(task.batches.split, before_part=check_signals)


def _start(run: Run, task: Task, resume: bool, bars: Bars) -> tuple[State, ValidationSet | None]:
    """The state to train from, and the validation set unless validation is off. Rows that were logged after the last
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
    first_stage, _ = stage_of(config, 0)
    if saved:
        state = _load_state(run, task)
    else:
        state = _prepared(task, states.begin(teacher, config, first_stage, start=task.start))
    task.start.clear()
    return state, validation_set


def _load_state(run: Run, task: Task) -> State:
    """The state in the newest checkpoint."""
    checkpoint = checkpoints.newest(run.checkpoints)
    step = checkpoints.step_of(checkpoint)
    extended = step == run.finished_at  # a finished run's checkpoint has the stage of its last step, not of the next
    stage, _ = stage_of(task.config, step - 1 if extended else step)
    state = _prepared(task, states.begin(task.teacher, task.config, stage, step))
    checkpoints.load(state, checkpoint)
    if extended and stage != stage_of(task.config, step)[0]:
        return _next_stage(task, state)
    if extended:  # a run ends with the EMA in place of the latest weights
        states.swap_in_ema(state)
    return state


def train_step(task: Task, state: State, stage: int) -> dict[str, float]:
    """One training step: the critic updates, if the plan has a critic, and one student update. Returns the metrics."""
    if stage == WARM_START:
        return warm_start_step(task, state)
    start = time.perf_counter()
    config, plan, batches = task.config, task.config.plan(), task.batches
    rng = random_stream(config.seed, Stream.UPDATE, stage, state.step)
    phase = plan.stages[stage][int(torch.randint(len(plan.stages[stage]), (), generator=rng))]
    bucket = batches.bucket(state.step)
    level = batches.level(phase, stage, state.step) if state.fake else None
    nets, before_part = state.networks(task.teacher, level), batches.split.before_part
    critic_updates = plan.fits
    if plan.has_fake and config.image_fits is not None and bucket.frames != task.teacher.frames:
        critic_updates = config.image_fits
    fresh_updates = critic_updates - 1 if critic_updates and plan.reuses_sample(phase) else critic_updates

    gaps = []
    for _ in range(fresh_updates):
        batch = batches.draw(state, phase, bucket, rng, level)
        gaps.append(fit_fake(nets, plan, phase, batch, config.accumulate, before_part))
    batch = batches.draw(state, phase, bucket, rng, level)
    states.set_learning_rate(state, config)
    update = update_student(nets, plan, phase, batch, config.accumulate, before_part)
    if fresh_updates < critic_updates:
        gaps.append(fit_fake_on(nets, plan, phase, reused_samples(update)))
    if state.ema:
        update_ema(state.ema, state.expert.net, plan.ema)

    losses = [processes.mean(gap) for gap in gaps]
    row = {"fake_loss": float(torch.stack(losses).mean()) if losses else 0.0} if state.fake else {}
    row |= {"gradient": float(processes.mean(update.gradient)), "gradient_norm": float(update.norm)}
    if update.normaliser is not None:
        normalisers = batches.split.gather(update.normaliser)[: config.batch]
        quantiles = normalisers.cpu().quantile(torch.tensor([0.1, 0.5, 0.9])).tolist()
        row |= dict(zip(("normaliser/10%", "normaliser/50%", "normaliser/90%"), quantiles, strict=True))
    return row | {"seconds": time.perf_counter() - start}


def warm_start_step(task: Task, state: State) -> dict[str, float]:
    """One step of the warm start: each of the student's sampling steps learns by regression. Returns the metrics."""
    start = time.perf_counter()
    config, batches = task.config, task.batches
    plan = warm_start_plan(config.plan(), task.teacher.bounds)
    rng, bucket = random_stream(config.seed, Stream.WARM_START, state.step), batches.bucket(state.step)
    states.set_learning_rate(state, config)
    errors, norms = [], []
    for phase in plan.phases:
        nets = state.networks(task.teacher).with_student(state.experts[phase.expert])
        batch = batches.draw_fresh(state, plan, phase, bucket, rng)
        with task.teacher.hold(nets.student.net):
            update = update_student(nets, plan, phase, batch, config.accumulate, batches.split.before_part)
        errors.append(float(processes.mean(update.gradient)))
        norms.append(float(update.norm))
    return {"gradient": sum(errors) / len(errors), "gradient_norm": max(norms), "seconds": time.perf_counter() - start}
