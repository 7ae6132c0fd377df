"""Validates the student during a run: decides when that is due, warns of problems, and keeps the best student so far.

The training loop makes a `StageMonitor` for each stage, which is a part of training with a critic of its own. The
monitor sees every step. When it says that validation is due, the loop calls `validate`, which samples the student on
fixed prompts and noise (the `validation_set`).

The teacher's metrics on the same prompts are the "reference", and a student's "gap" says how far its metrics are from
the reference. In the settings and in the log, "probe" means validation, and "fake" means the critic.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path

import torch
from torch import Tensor, nn

from pdmd.distributed import processes
from pdmd.errors import OutOfMemory, UserError, during
from pdmd.io.prompt_files.prompt_file import Log
from pdmd.plan import WARM_START
from pdmd.run import Run, remove_student
from pdmd.teachers import Cond, expert_at
from pdmd.train.advice import LR_INCREASE, lower_rates, scaled_rates
from pdmd.train.task import write_student
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.validating.validation_metrics import CriticMonitor, ValidationMetrics, critic_lag
from pdmd.train.validating.validation_set import MIN_GUIDANCE_NORM, ValidationSet
from pdmd.trainer import Trainer

#: An earlier student counts as better than the last student if its gap to the teacher is smaller by this much.
GAP_MARGIN = 0.1
#: A run whose student hardly learns stops if its remaining steps would take longer than this. Shorter runs only warn.
STUCK_SECONDS = 30 * 60
#: GuidanceProgress measures the student after FIRST_CHECK updates of a stage. The run warns if, at that speed, the
#: student would end the stage with less progress than MIN_PROGRESS, which means that it would hardly learn.
FIRST_CHECK, MIN_PROGRESS = 10, 0.1
#: Scaling a sample by this factor hardly changes it, but gives it independent rounding errors in bfloat16.
NUDGE = 1 + 2**-6


class StageMonitor:
    """Watches one stage for a critic that diverges and for a student that hardly learns, and warns of them.

    The warm start, an optional stage before all others, is not validated, because the student's networks get their
    weights only at its end.
    """

    def __init__(self, run: Run, trainer: RunTrainer, validation_set: ValidationSet | None, warn: Log) -> None:
        self.run, self.trainer, self.warn = run, trainer, warn
        self.task, self.stage = trainer.task, trainer.stage
        self.validation_set = None if self.stage == WARM_START else validation_set
        #: The number of finished updates at the stage's start and at its end.
        self.start, self.end = trainer.schedule[self.stage].start, trainer.schedule[self.stage].stop
        self.critic_monitor = CriticMonitor()
        #: Measures how far the student's velocity has moved from the unguided teacher's, as a share of the change that
        #: guidance makes. It is None without validation, or if the teacher has no guidance.
        self.guidance_progress = None
        if self.validation_set and self.task.teacher.experts:
            progress = GuidanceProgress(self.validation_set, trainer, self.task.keeps_small_updates)
            self.guidance_progress = progress if progress.has_guidance else None
        #: The reason to stop the run because its student hardly learns; empty while there is none.
        self.stuck = ""

    @property
    def validation_is_due(self) -> bool:
        """Whether the step that just ended is to be validated."""
        step = self.trainer.done
        return self.validation_set is not None and (step % self.task.config.probe_every == 0 or step == self.end)

    def after_step(self, row: dict[str, float]) -> dict[str, float]:
        """Check the step that just ended, whose metrics are in `row`, and return further metrics to log.

        These are "moved", the student's progress, and "fake_lag", the critic's lag. Most steps have neither.
        """
        if "fake_loss" in row and self.critic_monitor.diverges(row["fake_loss"]):
            self._warn_of_diverging_critic()

        metrics = {}
        step = self.trainer.done
        is_due = self.validation_is_due
        is_first_check = step - self.start == FIRST_CHECK  # one early look at whether the student learns at all
        if self.guidance_progress and (is_due or is_first_check):
            metrics["moved"] = self.guidance_progress.measure()
            if is_first_check:
                warning = self.guidance_progress.warning(metrics["moved"], self.end - step)
                self._warn_or_stop(warning, row["seconds"])
        if is_due:
            with during("validation"):
                metrics |= _critic_lag_metric(self.trainer)
        return metrics

    def _warn_of_diverging_critic(self) -> None:
        growth = self.critic_monitor.growth
        command = self.run.resume_command_with(fake_lr=lower_rates(self.trainer, self.stage)["fake_lr"])
        problem = f"step {self.trainer.done}: the critic diverges: its loss grew {growth:.0f} times"
        self.warn(f"{problem}; if the previews get worse, stop the run and lower fake_lr with: {command}")

    def _warn_or_stop(self, warning: str, step_seconds: float) -> None:
        """Pass on the `warning` that the student hardly learns, unless it is empty.

        If the run would take much longer and has `stop_if_stuck`, this sets `stuck` instead, which stops the run.
        """
        if not warning:
            return
        config, step = self.task.config, self.trainer.done
        seconds_left = step_seconds * (config.generator_steps - step)
        command = self.run.resume_command_with(lr=LR_INCREASE * scaled_rates(self.trainer, config)["lr"])
        if config.stop_if_stuck and processes.any_rank(seconds_left > STUCK_SECONDS):
            self.stuck = f"{warning}; --resume continues anyway, or raise lr with: {command}"
        else:
            self.warn(f"step {step}: {warning}; train longer, or stop the run and raise lr with: {command}")


def validate(run: Run, trainer: RunTrainer, stage: int, validation_set: ValidationSet, warn: Log) -> dict[str, float]:
    """Return the validation metrics of the student's EMA, after a step of this stage that has been saved."""
    stage_has_ended = trainer.finished or trainer.stage != stage
    if stage_has_ended:  # the trainer has then already replaced the student's weights by their EMA
        return _validate(run, trainer, stage, validation_set, warn)
    trainer.swap_ema()
    metrics = _validate(run, trainer, stage, validation_set, warn)
    trainer.swap_ema()
    return metrics


def _validate(run: Run, trainer: RunTrainer, stage: int, validation_set: ValidationSet, warn: Log) -> dict[str, float]:
    """Return the metrics of the trainer's current weights, under their names in the log.

    This also writes a preview, warns of metrics outside their limits, and in the last stage keeps the best student.
    """
    step = trainer.done
    try:
        metrics = validation_set.student_metrics(trainer, stage, partial(run.preview, f"step-{step:06d}"))
    except OutOfMemory:
        raise
    except UserError as error:
        advice = f"step {step} is saved; to continue without validation: {run.resume_command_with(probe_every=0)}"
        raise UserError(f"{error}; {advice}") from error
    for warning in metrics.warnings(validation_set.reference).values():
        warn(f"step {step}: {warning} (docs/symptoms.md)")
    if stage == len(trainer.plan.stages) - 1:
        _keep_best(run, trainer, metrics, validation_set.reference, warn)
    return metrics.flat("probe")


def _critic_lag_metric(trainer: RunTrainer) -> dict[str, float]:
    """Return how far the critic lags behind the student, as the metric "fake_lag"; empty if there is no critic."""
    if not trainer.critic:
        return {}
    phase = trainer.plan.stages[trainer.stage][0]
    nets, batch = trainer.validation_inputs(phase)
    before_part = trainer.task.batches.split.before_part
    return {"fake_lag": critic_lag(nets, trainer.plan, phase, batch, trainer.accumulate, before_part)}


def has_declined(metrics: ValidationMetrics, reference: ValidationMetrics, best_gap: float) -> bool:
    """Return whether a student is clearly farther from the teacher than the best earlier student was.

    With `clear_only`, the gap ignores differences from the teacher that the choice of noise can explain.
    """
    return metrics.gap(reference, clear_only=True) - best_gap > GAP_MARGIN


def _keep_best(
    run: Run, trainer: RunTrainer, metrics: ValidationMetrics, reference: ValidationMetrics, warn: Log
) -> None:
    """Keep the student with the smallest gap so far in a folder best-STEP.

    A long run can get worse: its samples may lose their diversity, or over-saturate.
    """
    # `best` is the folder and the gap of the best earlier student, or None. The values are broadcast, because ranks
    # that disagreed on whether to save the student would deadlock.
    best, gap = processes.broadcast((run.best(), metrics.gap(reference)))
    if trainer.finished:
        _remove_best_unless_better(run, best, metrics, reference, warn)
    else:
        _save_if_best(run, trainer, best, gap)


def _save_if_best(run: Run, trainer: RunTrainer, best: tuple[Path, float] | None, gap: float) -> None:
    """Save the student as best-STEP if its `gap` is the smallest so far, in place of the earlier `best` student."""
    folder = run.folder / f"best-{trainer.done:06d}"
    if best is None:
        write_student(trainer.task, trainer, folder, gap)
        return
    best_folder, best_gap = best
    if gap >= best_gap:
        return
    write_student(trainer.task, trainer, folder, gap)
    if processes.rank() == 0:
        remove_student(best_folder)


def _remove_best_unless_better(
    run: Run, best: tuple[Path, float] | None, metrics: ValidationMetrics, reference: ValidationMetrics, warn: Log
) -> None:
    """At the end of a run, remove the `best` student unless it is clearly better than the last, which has `metrics`."""
    if best is not None:
        folder, best_gap = best
        if has_declined(metrics, reference, best_gap):
            warn(f"the student in {folder} may be better than the last one: its samples were closer to the teacher's")
            return
    run.forget_best()


# Noticing early that the student hardly learns


class GuidanceProgress:
    """Measures how far the student has moved since its stage began, to notice early that it hardly learns.

    The student starts as a copy of the teacher without guidance, and must at least learn what guidance does. So its
    progress is how far its velocity has moved, divided by how far guidance moves the teacher's velocity. Both are
    measured at the stage's first noise level. A progress of 0.1 means a tenth of that distance.

    In bfloat16, rounding errors can be larger than a slow student's change, and would pass for progress. The student's
    change is then measured twice, at the samples and at slightly scaled samples. Both measurements have nearly the same
    true change, but independent errors. So their inner product estimates the square of the true change, and the errors
    average out.
    """

    @torch.no_grad()
    def __init__(self, validation_set: ValidationSet, trainer: Trainer, has_rounding_errors: bool = False) -> None:
        self.teacher, self.split, self.cond = validation_set.teacher, validation_set.split, validation_set.cond
        plan = trainer.plan
        phase = plan.stages[trainer.stage][0]
        self.net, self.t = trainer.experts[phase.expert], phase.start
        x = validation_set.run(plan.before(phase), trainer)
        self.sample_sets = [x, NUDGE * x] if has_rounding_errors else [x]
        # The teacher's network from which this expert of the student was initialised.
        initial_net = self.teacher.experts[expert_at(plan.level(phase.expert), self.teacher.bounds)]
        self.initial_velocities = self._velocities(initial_net)
        guidance = self._velocity(self.teacher.guided, x) - self.initial_velocities[0]
        self.guidance_norm = processes.broadcast(float(guidance.norm()))

    @property
    def has_guidance(self) -> bool:
        """Whether guidance changes the teacher's velocity. Without it, progress has no scale."""
        return self.guidance_norm >= MIN_GUIDANCE_NORM

    def _velocities(self, net: nn.Module) -> list[Tensor]:
        """Return a network's velocities (n, ...) at each of the one or two `sample_sets`."""
        return [self._velocity(partial(self.teacher.velocity, net), x) for x in self.sample_sets]

    def _velocity(self, velocity: Callable[[Tensor, Tensor, Cond], Tensor], samples: Tensor) -> Tensor:
        """Evaluate a function velocity(x, t, cond) at the samples (n, ...), at the stage's first noise level."""

        def flow(x: Tensor, cond: Cond) -> Tensor:
            return velocity(x, x.new_full((len(x),), self.t), cond)

        return self.split.sample(flow, samples, self.cond)

    @torch.no_grad()
    def measure(self) -> float:
        """Return how far the student's velocity has moved, as a fraction of the change that guidance makes."""
        changes = [
            now - initial for now, initial in zip(self._velocities(self.net), self.initial_velocities, strict=True)
        ]
        if len(changes) == 1:
            distance = changes[0].norm()
        else:  # measured twice, so that the rounding errors cancel
            distance = (changes[0] * changes[1]).sum().clamp(min=0).sqrt()
        return processes.broadcast(float(distance) / self.guidance_norm)

    def warning(self, moved: float, remaining_updates: int) -> str:
        """Return a warning if the student is too slow for the stage's remaining updates; otherwise an empty string.

        `moved` is the result of `measure` after FIRST_CHECK updates.
        """
        at_end = moved * (FIRST_CHECK + remaining_updates) / FIRST_CHECK
        if at_end >= MIN_PROGRESS:
            return ""
        return (
            f"the student has moved {moved:.2%} of the distance that guidance alone requires; at this speed it will "
            f"reach {at_end:.0%} and hardly learn"
        )
