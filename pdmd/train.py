"""The training loop."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import torch

from pdmd.config import Config
from pdmd.distributed import processes, sharding
from pdmd.draw import Stream, random_stream
from pdmd.errors import UserError, during
from pdmd.io.progress import Bars, no_bars
from pdmd.plan import warm_start_plan
from pdmd.prompt_files.prompt_file import Log
from pdmd.run import Run
from pdmd.step import fit_fake, fit_fake_on, reused_samples, update_student
from pdmd.teachers import Teacher
from pdmd.trainees import Networks, NotFinite
from pdmd.training import checkpoints
from pdmd.training import state as states
from pdmd.training.batches import Batches
from pdmd.training.ema import update_ema
from pdmd.training.schedule import WARM_START, stage_name, stage_of
from pdmd.training.signals import Signals
from pdmd.training.state import State
from pdmd.training.task import Task, teacher_of, write_student
from pdmd.training.validation import StageValidator
from pdmd.training.validation_metrics import ValidationMetrics
from pdmd.training.validation_set import ValidationSet

#: (step, total, stage, figures of the step); called after every generator step.
Report = Callable[[int, int, int, dict[str, float]], None]

#: A checkpoint is written at least this often, however long a step takes.
CHECKPOINT_SECONDS = 30 * 60
#: After a signal a run has this many seconds to end its step. Then it stops before the next part of a batch, a pool or
#: a health check, and the last checkpoint counts: a step of a large model takes an hour, and clusters kill a process
#: soon after the signal.
GRACE = 15.0


class Interrupted(Exception):  # noqa: N818 - a stop that was asked for
    """Ctrl-C, SIGTERM or a closed terminal. Holds the step whose state is saved."""


class Diverged(UserError):  # noqa: N818 - says what happened
    """A run ended at a number that is not finite."""


def prepare(
    config: Config, say: Log | None = None, begun: str = "", checkpointed: bool = False, tune: Log | None = None
) -> Task:
    """Load the teacher and the prompts. Writes nothing. Raises UserError for bad input.

    `say` and `begun` are those of `Batches`. A run that is `checkpointed` does not need its `start_from` any more. With
    `tune`, the task gets the fastest `attention` and `compile`, and `tune` is told the timings.
    """
    processes.check_shares(config.batch, config.context, processes.world_size())
    with processes.main_process_first():
        with during("loading the teacher"):
            teacher = teacher_of(config, config.compute)
        teacher.shape(teacher.frames)  # raises UserError if the family makes no clips of this length
        teacher.check_student(config.plan().grid, lora="lora" in (config.student, config.fake))
        start = states.start_weights(teacher, config) if config.start_from and not checkpointed else []
        batches = Batches(teacher, config, say, begun)
    if config.context > 1:
        check_tokens(teacher, config, batches.encoded_prompts)
    if tune:
        config = _tuned(config, teacher, batches, tune)
    for net in teacher.experts:
        sharding.shard(net, teacher.device, config.context)
    return Task(config, teacher, batches, start)


def _tuned(config: Config, teacher: Teacher, batches: Batches, tell: Log) -> Config:
    """Set the teacher up for the fastest way to compute, and return the configuration that says so."""
    from pdmd.teachers.families.pipeline import PipelineTeacher
    from pdmd.training import tuner

    if not isinstance(teacher, PipelineTeacher) or config.context > 1:  # shared tokens limit both choices
        return config
    trials = []
    if processes.rank() == 0:
        tell("timing ways to compute a block; --set tune=false skips this")
        trials = tuner.trials(teacher, batches.encoded_prompts[teacher.frames].read(torch.tensor([0])))
    trials = processes.broadcast(trials)
    for line in tuner.in_words(trials):
        tell(line)
    fastest = tuner.fastest(trials).compute
    teacher.run_as(fastest)
    return replace(config, attention=fastest.attention, compile=fastest.compile)


def check_tokens(teacher: Teacher, config: Config, lengths: Iterable[int]) -> None:
    """Raises UserError if `context` processes cannot share the tokens of clips of these lengths, in frames."""
    if config.compile:
        raise UserError("context does not work with compile; leave one of them out")
    for frames in lengths:
        tokens = teacher.tokens(frames)
        if tokens is None:
            raise UserError(
                f"context = {config.context}: teacher {teacher.name} cannot split its tokens over processes"
            )
        if tokens % config.context:
            raise UserError(f"context = {config.context} does not divide the {tokens} tokens of a sample")


def train(
    run: Run, task: Task, resume: bool, report: Report, say: Log, bars: Bars = no_bars, tell: Log = lambda text: None
) -> Path:
    """Train to the end and return the student's folder. `resume` goes on from the newest checkpoint. `bars` shows how
    far those samples are that take long before steps begin. `say` gets warnings, `tell` other news.

    Raises Interrupted once the state is saved, Diverged at a number that is not finite, and UserError for bad input.
    """
    with closing(run):
        if processes.rank() == 0:
            for warning in run.note_or_compare(task.teacher.identity(), task.batches.sha256):
                say(warning)
        run.adopt(task.config, processes.broadcast(checkpoints.last_step(run.checkpoints)))
        task.batches.bars = bars
        write_student(task, _all_steps(run, task, resume, report, say, bars, tell), run.student)
        return run.student


def _all_steps(run: Run, task: Task, resume: bool, report: Report, say: Log, bars: Bars, tell: Log) -> State:
    """Train from the newest checkpoint, or from the start, to the last step. Returns the state after it."""
    config, signals = task.config, Signals()
    _let_signals_stop(run, task, signals)
    state, probe = _start(run, task, resume, bars)
    tell(state.rates)
    watch, saved_at = None, time.monotonic()
    with signals:
        while state.step < config.generator_steps:
            stage, end = stage_of(config, state.step)
            watch = watch or StageValidator(run, task, state, stage, probe, say)

            # Train, and look at the result.
            step = state.step + 1
            try:
                with during("a training step"):
                    row = train_step(task, state, stage)
                state.step = step
                row |= watch.look(row)
            except NotFinite as name:
                raise _not_finite(run, step, stage, name) from None
            run.log(step, stage=stage, **row)
            report(step, config.generator_steps, stage, row)
            stuck = watch.stuck

            # At the end of a stage, the next one that has steps begins.
            if step == end:
                watch = None
                states.end_stage(task.teacher, config, state, stage)
                if step < config.generator_steps:
                    state = _next_stage(task, state)
                    if stage == WARM_START:
                        tell(state.rates)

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
                resume_anyway = f"to go on all the same: pdmd train --resume --out {run.folder}"
                raise UserError(f"stopped and saved at step {step}: {stuck}; {resume_anyway}")
    checkpoints.prune(run.checkpoints, config.keep)  # a run killed while it saved its last checkpoint saves no more
    return state


def _next_stage(task: Task, state: State) -> State:
    """The state at the start of the stage that the next step belongs to."""
    stage, _ = stage_of(task.config, state.step)
    return states.begin_stage(task.teacher, task.config, state.experts, stage, state.step)


def _let_signals_stop(run: Run, task: Task, signals: Signals) -> None:
    """Make the run give up before the next part of any batch, once a signal has waited for GRACE seconds."""

    def check_signals() -> None:
        if signals.waiting(GRACE):
            raise Interrupted(checkpoints.last_step(run.checkpoints))

    task.batches.split = replace(task.batches.split, before_part=check_signals)


def _start(run: Run, task: Task, resume: bool, bars: Bars) -> tuple[State, ValidationSet | None]:
    """The state to train from, and the probe if there are health checks. Logs after the last checkpoint are dropped."""
    config, teacher, batches = task.config, task.teacher, task.batches
    reference = processes.broadcast(ValidationMetrics.read(run.first_row(), "teacher")) if resume else None
    saved = checkpoints.list_checkpoints(run.checkpoints) if resume else []  # a run may end before its first one
    if saved:
        last_kept = checkpoints.step_of(saved[-1])
    else:
        last_kept = 0 if reference else -1  # the row of step 0 has the teacher's figures
    run.rewind(last_kept)
    run.forget_best(later_than=last_kept)
    probe = None
    if config.probe_every:
        with during("a health check"):
            probe = ValidationSet(
                teacher, batches.encoded_prompts[teacher.frames].prompts, batches.split, reference, bars
            )
        if not (saved or reference):  # log them at once: for a large teacher they took hours
            run.log(0, **probe.reference.flat("teacher"))
    first_stage, _ = stage_of(config, 0)
    state = _load_state(run, task) if saved else states.begin(teacher, config, first_stage, start=task.start)
    task.start.clear()
    return state, probe


def _load_state(run: Run, task: Task) -> State:
    """The state in the newest checkpoint."""
    checkpoint = checkpoints.newest(run.checkpoints)
    step = checkpoints.step_of(checkpoint)
    extended = step == run.finished_at  # then the checkpoint has the stage of the last step, not that of the next one
    stage, _ = stage_of(task.config, step - 1 if extended else step)
    state = states.begin(task.teacher, task.config, stage, step)
    checkpoints.load(state, checkpoint)
    if extended and stage != stage_of(task.config, step)[0]:
        return _next_stage(task, state)
    if extended:  # a run ends with the averaged weights in place of the latest ones
        states.swap_in_ema(state)
    return state


def train_step(task: Task, state: State, stage: int) -> dict[str, float]:
    """One training step: a few updates of F, if there is one, then one of the student. Returns what is logged."""
    if stage == WARM_START:
        return warm_start_step(task, state)
    start, config, plan, batches = time.perf_counter(), task.config, task.config.plan(), task.batches
    rng = random_stream(config.seed, Stream.UPDATE, stage, state.step)
    phase = plan.stages[stage][int(torch.randint(len(plan.stages[stage]), (), generator=rng))]
    frames = batches.frames(state.step)
    level = batches.level(phase, stage, state.step) if state.fake else None
    nets, before_part = state.networks(task.teacher, level), batches.split.before_part
    fits = plan.fits
    if plan.has_fake and config.image_fits is not None and frames != task.teacher.frames:
        fits = config.image_fits
    fresh_fits = fits - 1 if fits and plan.reuses_sample(phase) else fits

    gaps = []
    for _ in range(fresh_fits):
        batch = batches.draw(state, phase, frames, rng, level)
        gaps.append(fit_fake(nets, plan, phase, batch, config.accumulate, before_part))
    batch = batches.draw(state, phase, frames, rng, level)
    states.set_learning_rate(state, config)
    update = update_student(nets, plan, phase, batch, config.accumulate, before_part)
    if fresh_fits < fits:
        gaps.append(fit_fake_on(nets, plan, phase, reused_samples(update)))
    if state.ema:
        update_ema(state.ema, state.expert.net, plan.ema)

    losses = [processes.mean(gap) for gap in gaps]
    row = {"fake_loss": float(torch.stack(losses).mean()) if losses else 0.0} if state.fake else {}
    row |= {"gradient": float(processes.mean(update.gradient)), "gradient_norm": float(update.norm)}
    if update.normaliser is not None:
        quantiles = batches.split.gather(update.normaliser).cpu().quantile(torch.tensor([0.1, 0.5, 0.9])).tolist()
        row |= dict(zip(("normaliser/10%", "normaliser/50%", "normaliser/90%"), quantiles, strict=True))
    return row | {"seconds": time.perf_counter() - start}


def warm_start_step(task: Task, state: State) -> dict[str, float]:
    """One step of the warm start: each of the student's sampling steps learns by regression. Returns what is logged."""
    start, config, batches = time.perf_counter(), task.config, task.batches
    plan = warm_start_plan(config.plan(), task.teacher.bounds)
    rng, frames = random_stream(config.seed, Stream.WARM_START, state.step), batches.frames(state.step)
    states.set_learning_rate(state, config)
    errors, norms = [], []
    for phase in plan.phases:
        nets = Networks(task.teacher, replace(state.expert, net=state.experts[phase.expert]), None)
        batch = batches.draw_fresh(state, plan, phase, frames, rng)
        with task.teacher.hold(nets.student.net):
            update = update_student(nets, plan, phase, batch, config.accumulate, batches.split.before_part)
        errors.append(float(processes.mean(update.gradient)))
        norms.append(float(update.norm))
    return {"gradient": sum(errors) / len(errors), "gradient_norm": max(norms), "seconds": time.perf_counter() - start}


def _not_finite(run: Run, step: int, stage: int, name: NotFinite) -> Diverged:
    """Says which tensor is not finite, in which step and phase, and what to go back to."""
    saved = checkpoints.list_checkpoints(run.checkpoints)
    back = f"the last good checkpoint is {saved[-1]}" if saved else "there is no checkpoint yet"
    rates = "warm_start_lr" if stage == WARM_START else "lr or fake_lr"
    return Diverged(f"{name} is not finite at step {step}, {stage_name(stage)}; {back}; lower {rates}")
