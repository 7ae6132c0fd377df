"""The training loop."""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Callable, Iterable
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import torch

from pdmd.config import Config
from pdmd.draw import random_stream
from pdmd.errors import UserError, during
from pdmd.io.checksums import write_sums
from pdmd.io.files import whole_folder
from pdmd.io.progress import Bars, no_bars
from pdmd.prompt_files.prompt_file import Say
from pdmd.run import PROBE_FILE, Run
from pdmd.scale import networks, processes
from pdmd.step import fit_fake, fit_fake_on, reused_samples, update_student
from pdmd.teachers import Compute, Teacher
from pdmd.teachers.load import load_teacher, save_student
from pdmd.teachers.model_files import CARD
from pdmd.trainees import NotFinite, finite
from pdmd.training import checkpoints
from pdmd.training import state as states
from pdmd.training.batches import Batches
from pdmd.training.health import LEAST_DIVERSITY, MOST_SATURATED, FakeWatch, Figures, fake_lag
from pdmd.training.probe import FIRST_LOOK, Headway, Probe
from pdmd.training.signals import Signals
from pdmd.training.state import State, first_step, stage_of

#: (step, total, stage, figures of the step); called after every generator step.
Report = Callable[[int, int, int, dict[str, float]], None]

#: A checkpoint is written at least this often, however long a step takes.
CHECKPOINT_SECONDS = 30 * 60
#: After a signal a run has this many seconds to end its step. Then it stops before the next part of a batch, a pool or
#: a health check, and the last checkpoint counts: a step of a large model takes an hour, and clusters kill a process
#: soon after the signal.
GRACE = 15.0
#: An earlier student counts as better than the last one if its gap (`Figures.gap`) is smaller by this much.
MARGIN = 0.1
#: A run whose student will hardly learn stops if its remaining steps would take longer than this. Others only warn.
STUCK_SECONDS = 30 * 60


class Interrupted(Exception):  # noqa: N818 - a stop that was asked for
    """Ctrl-C, SIGTERM or a closed terminal. Holds the step whose state is saved."""


class Diverged(UserError):  # noqa: N818 - says what happened
    """A run ended at a number that is not finite."""


@dataclass(frozen=True)
class Task:
    """What a configuration asks for, loaded and ready to train. `start` has the weights of `start_from` until the
    experts have taken them."""

    config: Config
    teacher: Teacher
    batches: Batches
    start: list[states.Weights] = field(default_factory=list)


def prepare(
    config: Config, say: Say | None = None, begun: str = "", checkpointed: bool = False, tune: Say | None = None
) -> Task:
    """Load the teacher and the prompts. Writes nothing. Raises UserError for bad input.

    `say` and `begun` are those of `Batches`. A run that is `checkpointed` does not need its `start_from` any more. With
    `tune`, the task gets the fastest `attention` and `compile`, and `tune` is told the timings.
    """
    processes.check_shares(config.batch, config.context, processes.size())
    with processes.in_turn():
        with during("loading the teacher"):
            teacher = teacher_of(config, config.compute)
        teacher.shape(teacher.frames)  # raises UserError if the family makes no clips of this length
        teacher.check_student(config.plan().grid, lora="lora" in (config.student, config.fake))
        start = states.start_weights(teacher, config) if config.start_from and not checkpointed else []
        batches = Batches(teacher, config, say, begun)
    if config.context > 1:
        check_tokens(teacher, config, batches.banks)
    if tune:
        config = _tuned(config, teacher, batches, tune)
    for net in teacher.experts:
        networks.shard(net, teacher.device, config.context)
    return Task(config, teacher, batches, start)


def _tuned(config: Config, teacher: Teacher, batches: Batches, tell: Say) -> Config:
    """Set the teacher up for the fastest way to compute, and return the configuration that says so."""
    from pdmd.teachers import speed
    from pdmd.teachers.pipeline import PipelineTeacher

    if not isinstance(teacher, PipelineTeacher) or config.context > 1:  # shared tokens limit both choices
        return config
    trials = []
    if processes.rank() == 0:
        tell("timing ways to compute a block; --set tune=false skips this")
        trials = speed.trials(teacher, batches.banks[teacher.frames].read(torch.tensor([0])))
    trials = processes.agreed(trials)
    for line in speed.in_words(trials):
        tell(line)
    fastest = speed.fastest(trials).compute
    teacher.run_as(fastest)
    return replace(config, attention=fastest.attention, compile=fastest.compile)


def teacher_of(config: Config, compute: Compute) -> Teacher:
    """The configuration's teacher."""
    own = config.lora_files, config.teacher_lora_strength
    return load_teacher(
        config.teacher, config.guidance_weights, config.embeddings_folder, compute, config.negative_prompt, *own
    )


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
    run: Run, task: Task, resume: bool, report: Report, say: Say, bars: Bars = no_bars, tell: Say = lambda text: None
) -> Path:
    """Train to the end and return the student's folder. `resume` goes on from the newest checkpoint. `bars` shows how
    far those samples are that take long before steps begin. `say` gets warnings, `tell` other news.

    Raises Interrupted once the state is saved, Diverged at a number that is not finite, and UserError for bad input.
    """
    with closing(run):
        if processes.rank() == 0:
            for warning in run.note_or_compare(task.teacher.identity(), task.batches.sha256):
                say(warning)
        run.adopt(task.config, processes.agreed(checkpoints.last_step(run.checkpoints)))
        task.batches.bars = bars
        write_student(task, _all_steps(run, task, resume, report, say, bars, tell), run.student)
        return run.student


def _all_steps(run: Run, task: Task, resume: bool, report: Report, say: Say, bars: Bars, tell: Say) -> State:
    """Train from the newest checkpoint, or from the start, to the last step. Returns the state after it."""
    config, signals = task.config, Signals()
    _let_signals_stop(run, task, signals)
    state, probe = _start(run, task, resume, bars)
    tell(state.rates)
    watch, saved_at = None, time.monotonic()
    with signals:
        while state.step < config.generator_steps:
            stage, end = stage_of(config, state.step)
            watch = watch or _StageWatch(run, task, state, stage, probe, say)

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

            # At the end of a stage its averaged weights count, and the next stage begins.
            if step == end:
                watch = None
                states.swap_average(state)
                if step < config.generator_steps:
                    state = states.begin_stage(task.teacher, config, state.experts, stage + 1, step)

            # Save, and stop if there is a reason.
            stop = signals.waiting()
            overdue = processes.anywhere(time.monotonic() - saved_at > CHECKPOINT_SECONDS)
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


def _let_signals_stop(run: Run, task: Task, signals: Signals) -> None:
    """Make the run give up before the next part of any batch, once a signal has waited for GRACE seconds."""

    def check_signals() -> None:
        if signals.waiting(GRACE):
            raise Interrupted(checkpoints.last_step(run.checkpoints))

    task.batches.split = replace(task.batches.split, before_part=check_signals)


def _start(run: Run, task: Task, resume: bool, bars: Bars) -> tuple[State, Probe | None]:
    """The state to train from, and the probe if there are health checks. Logs after the last checkpoint are dropped."""
    config, teacher, batches = task.config, task.teacher, task.batches
    reference = processes.agreed(Figures.read(run.first_row(), "teacher")) if resume else None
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
            probe = Probe(teacher, batches.banks[teacher.frames].prompts, batches.split, reference, bars)
        if not (saved or reference):  # log them at once: for a large teacher they took hours
            run.log(0, **probe.reference.flat("teacher"))
    state = _load_state(run, task) if saved else states.begin(teacher, config, start=task.start)
    task.start.clear()
    return state, probe


class _StageWatch:
    """Watches one stage of a run, and warns. `stuck` is the reason to stop the run, once there is one."""

    def __init__(self, run: Run, task: Task, state: State, stage: int, probe: Probe | None, say: Say) -> None:
        self.run, self.task, self.state, self.stage, self.probe, self.say = run, task, state, stage, probe, say
        self.start, self.end = first_step(task.config, stage), stage_of(task.config, state.step)[1]
        self.fake = FakeWatch()
        self.headway = Headway(probe, task.config.plan(), state, stage) if probe and task.teacher.experts else None
        self.stuck = ""

    def look(self, row: dict[str, float]) -> dict[str, float]:
        """Look at the step that was just made, whose figures are in `row`. Returns further figures to log."""
        step, figures = self.state.step, {}
        if "fake_loss" in row and self.fake.diverges(row["fake_loss"]):
            self.say(f"step {step}: F diverges: its loss grew {self.fake.growth:.0f} times; lower fake_lr")
        if self.probe is None:
            return {}
        due = step % self.task.config.probe_every == 0 or step == self.end
        first_look = step - self.start == FIRST_LOOK
        if self.headway and (due or first_look):
            figures["moved"] = self.headway.measure()
        if self.headway and first_look:
            self._warn_or_stop(self.headway.warning(figures["moved"], self.end - step), row["seconds"])
        if due:
            with during("a health check"):
                figures |= _lag(self.task, self.state, self.stage)  # F knows the latest weights, not their average
                states.swap_average(self.state)
                figures |= _health(self.run, self.task, self.state, self.stage, self.probe, self.say)
                states.swap_average(self.state)
        return figures

    def _warn_or_stop(self, warning: str, step_seconds: float) -> None:
        if not warning:
            return
        config = self.task.config
        seconds_left = step_seconds * (config.generator_steps - self.state.step)
        if config.stop_if_stuck and processes.anywhere(seconds_left > STUCK_SECONDS):
            self.stuck = warning
        else:
            self.say(f"step {self.state.step}: {warning}")


def _load_state(run: Run, task: Task) -> State:
    """The state in the newest checkpoint."""
    checkpoint = checkpoints.newest(run.checkpoints)
    step = checkpoints.step_of(checkpoint)
    stage, _ = stage_of(task.config, min(step, task.config.generator_steps - 1))
    state = states.begin(task.teacher, task.config, stage, step)
    checkpoints.load(state, checkpoint)
    if step == run.finished_at:  # a run ends with the averaged weights in place of the latest ones
        states.swap_average(state)
    return state


def train_step(task: Task, state: State, stage: int) -> dict[str, float]:
    """One training step: a few updates of F, if there is one, then one of the student. Returns what is logged."""
    start, config, plan, batches = time.perf_counter(), task.config, task.config.plan(), task.batches
    rng = random_stream(config.seed, 0, stage, state.step)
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
    states.set_rate(state, config)
    update = update_student(nets, plan, phase, batch, config.accumulate, before_part)
    if fresh_fits < fits:
        gaps.append(fit_fake_on(nets, plan, phase, reused_samples(update)))
    for name, average in (state.average or {}).items():
        average.lerp_(state.expert.net.get_parameter(name).data, 1 - plan.ema)

    losses = [processes.mean(gap) for gap in gaps]
    row = {"fake_loss": float(torch.stack(losses).mean()) if losses else 0.0} if state.fake else {}
    row |= {"gradient": float(processes.mean(update.gradient)), "gradient_norm": float(update.norm)}
    if update.normaliser is not None:
        quantiles = batches.split.gather(update.normaliser).cpu().quantile(torch.tensor([0.1, 0.5, 0.9])).tolist()
        row |= dict(zip(("normaliser/10%", "normaliser/50%", "normaliser/90%"), quantiles, strict=True))
    return row | {"seconds": time.perf_counter() - start}


def _not_finite(run: Run, step: int, stage: int, name: NotFinite) -> Diverged:
    """Says which tensor is not finite, in which step and phase, and what to go back to."""
    saved = checkpoints.list_checkpoints(run.checkpoints)
    back = f"the last good checkpoint is {saved[-1]}" if saved else "there is no checkpoint yet"
    return Diverged(f"{name} is not finite at step {step}, phase {stage + 1}; {back}; lower lr or fake_lr")


def _health(run: Run, task: Task, state: State, stage: int, probe: Probe, say: Say) -> dict[str, float]:
    """The probe's figures after a step. Warns if the student loses its diversity or over-saturates, and keeps the best
    student of the last stage."""
    plan = task.config.plan()
    latents = finite("the probe's sample", probe.sample(plan, state, stage))
    figures = probe.measure(latents, partial(run.preview, f"step-{state.step:06d}"))
    finished = stage == len(plan.stages) - 1
    if finished:
        figures = replace(figures, following=processes.agreed(probe.wide_following(latents, plan, state)))
    if figures.distance < LEAST_DIVERSITY * probe.reference.distance:
        share = figures.distance / probe.reference.distance
        say(f"step {state.step}: the probe's diversity is {share:.0%} of the teacher's; the student may be collapsing")
    if (times := figures.saturation(probe.reference)) > MOST_SATURATED:
        say(f"step {state.step}: colour or contrast is {times:.1f} times the teacher's; the student may over-saturate")
    if figures.ignores_prompts(probe.reference):
        say(f"step {state.step}: the student follows its prompts less than half as well as the teacher")
    if finished:
        _keep_best(run, task, state, figures.gap(probe.reference), say)
    return figures.flat("probe")


def _lag(task: Task, state: State, stage: int) -> dict[str, float]:
    """How far F lags behind the student, if there is an F."""
    if not state.fake:
        return {}
    plan, batches, key = task.config.plan(), task.batches, (stage, state.step)
    phase = plan.stages[stage][0]
    level = batches.level(phase, *key)
    batch = batches.draw(state, phase, task.teacher.frames, random_stream(task.config.seed, 2, *key), level)
    nets, before_part = state.networks(task.teacher, level), batches.split.before_part
    return {"fake_lag": fake_lag(nets, plan, phase, batch, task.config.accumulate, before_part)}


def _keep_best(run: Run, task: Task, state: State, gap: float, say: Say) -> None:
    """Keep the student if it is the best so far; at the end, only if it is better than the last one. A long run can get
    worse: its samples lose their diversity, or over-saturate."""
    best, gap = processes.agreed((run.best(), gap))  # processes that decide differently wait for each other
    if state.step < task.config.generator_steps:
        if best and gap >= best[1]:
            return
        write_student(task, state, run.folder / f"best-{state.step:06d}", gap)
        if best and processes.rank() == 0:
            shutil.rmtree(best[0])
    elif best and gap - best[1] > MARGIN:
        say(f"the student in {best[0]} may be better than the last one: its samples were closer to the teacher's")
    else:
        run.forget_best()


def write_student(task: Task, state: State, to: Path, gap: float | None = None) -> None:
    """Write the student into the new folder `to` with its checksums, whole or not at all; also its `gap` if given."""
    config, teacher, experts = task.config, task.teacher, state.experts
    plan = config.plan()
    if processes.size() > 1:
        weights = [networks.weights_of(net) for net in experts]
        if processes.rank() > 0:
            processes.wait()  # it can take longer than GPUs wait for an exchange
            return
        teacher = teacher_of(config, replace(config.compute, device="cpu"))
        experts = states.first_experts(teacher, config)
        for net, trained in zip(experts, weights, strict=True):
            net.load_state_dict(trained)
    try:
        with whole_folder(to) as temporary:
            save_student(teacher, experts, plan.grid, plan.experts, temporary)
            if gap is not None:
                (temporary / PROBE_FILE).write_text(json.dumps({"step": state.step, "gap": gap}))
            write_sums(temporary, CARD)
    except OSError as error:
        advice = "move it away" if isinstance(error, FileExistsError) else "make room"
        raise UserError(f"cannot write {to}: {error.strerror}; {advice} and use --resume") from None
    processes.wait()
