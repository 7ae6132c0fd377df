"""Health checks during a run: when they are due, what they warn of, and which student is the best so far."""

from __future__ import annotations

import shutil
from dataclasses import replace
from functools import partial

from pdmd.distributed import processes
from pdmd.draw import Stream, random_stream
from pdmd.errors import during
from pdmd.prompt_files.prompt_file import Log
from pdmd.run import Run
from pdmd.trainees import finite
from pdmd.training import state as states
from pdmd.training.schedule import WARM_START, first_step, stage_of
from pdmd.training.state import State
from pdmd.training.task import Task, write_student
from pdmd.training.validation_metrics import LEAST_DIVERSITY, MOST_SATURATED, CriticMonitor, critic_lag
from pdmd.training.validation_set import FIRST_LOOK, GuidanceProgress, ValidationSet

#: An earlier student counts as better than the last one if its gap (`Figures.gap`) is smaller by this much.
MARGIN = 0.1
#: A run whose student will hardly learn stops if its remaining steps would take longer than this. Others only warn.
STUCK_SECONDS = 30 * 60


class StageValidator:
    """Watches one stage of a run, and warns. `stuck` is the reason to stop the run, once there is one. A warm start
    has no health checks: its experts only get their weights at its end."""

    def __init__(self, run: Run, task: Task, state: State, stage: int, probe: ValidationSet | None, say: Log) -> None:
        probe = None if stage == WARM_START else probe
        self.run, self.task, self.state, self.stage, self.probe, self.say = run, task, state, stage, probe, say
        self.start, self.end = first_step(task.config, stage), stage_of(task.config, state.step)[1]
        self.fake = CriticMonitor()
        self.headway = (
            GuidanceProgress(probe, task.config.plan(), state, stage) if probe and task.teacher.experts else None
        )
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
                states.swap_in_ema(self.state)
                figures |= _health(self.run, self.task, self.state, self.stage, self.probe, self.say)
                states.swap_in_ema(self.state)
        return figures

    def _warn_or_stop(self, warning: str, step_seconds: float) -> None:
        if not warning:
            return
        config = self.task.config
        seconds_left = step_seconds * (config.generator_steps - self.state.step)
        if config.stop_if_stuck and processes.any_rank(seconds_left > STUCK_SECONDS):
            self.stuck = warning
        else:
            self.say(f"step {self.state.step}: {warning}")


def _health(run: Run, task: Task, state: State, stage: int, probe: ValidationSet, say: Log) -> dict[str, float]:
    """The probe's figures after a step. Warns if the student loses its diversity or over-saturates, and keeps the best
    student of the last stage."""
    plan = task.config.plan()
    latents = finite("the probe's sample", probe.sample(plan, state, stage))
    figures = probe.measure(latents, partial(run.preview, f"step-{state.step:06d}"))
    finished = stage == len(plan.stages) - 1
    if finished:
        figures = replace(figures, following=processes.broadcast(probe.wide_following(latents, plan, state)))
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
    batch = batches.draw(
        state, phase, task.teacher.frames, random_stream(task.config.seed, Stream.VALIDATION, *key), level
    )
    nets, before_part = state.networks(task.teacher, level), batches.split.before_part
    return {"fake_lag": critic_lag(nets, plan, phase, batch, task.config.accumulate, before_part)}


def _keep_best(run: Run, task: Task, state: State, gap: float, say: Log) -> None:
    """Keep the student if it is the best so far; at the end, only if it is better than the last one. A long run can get
    worse: its samples lose their diversity, or over-saturate."""
    best, gap = processes.broadcast((run.best(), gap))  # processes that decide differently wait for each other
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
