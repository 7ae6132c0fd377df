"""How many forward and backward passes a run takes: the price of a method, whatever the model and the machine."""

from __future__ import annotations

from dataclasses import astuple, dataclass

import numpy as np

from pdmd.config import Config
from pdmd.plan import Phase, Plan
from pdmd.regression import warm_start_plan
from pdmd.train.pool import has_pool
from pdmd.train.schedule import stage_name

#: A backward pass in full fine-tuning costs this many forward passes.
BACKWARD = 2


@dataclass(frozen=True)
class Passes:
    """Passes for each sample of a training step, on average over a run's steps."""

    forward: float
    student_backward: float
    critic_backward: float


def passes(config: Config, guided: bool = True) -> Passes:
    """A run's mean passes for each sample of a step. Evaluating a `guided` teacher takes two forward passes."""
    plan, teacher_passes = config.plan(), 2 if guided else 1
    updates: list[float] = []
    passes_per_update = []
    if plan.warm_start:
        regression = warm_start_plan(plan)
        updates.append(plan.warm_start.updates)
        passes_per_update.append(astuple(_passes_of(config, regression, regression.phases[0], teacher_passes)))
    for phases, length in zip(plan.stages, config.stage_lengths, strict=True):
        for phase in phases:
            updates.append(length / len(phases))
            passes_per_update.append(astuple(_passes_of(config, plan, phase, teacher_passes)))
    means = np.average(passes_per_update, axis=0, weights=updates)
    return Passes(*means.tolist())


def _passes_of(config: Config, plan: Plan, phase: Phase, teacher_passes: int) -> Passes:
    """The passes of one update in a phase of the run's plan or of its warm start. One evaluation of the teacher takes
    `teacher_passes`."""
    forward, earlier_steps = 0.0, sum(earlier.steps for earlier in plan.before(phase))
    if earlier_steps and has_pool(config, phase):
        forward += earlier_steps * (config.pool_refresh is None)  # then each step adds a batch to the pool
        earlier_steps = 0
    if plan.has_fake:
        fresh_rollouts = plan.fits - plan.reuses_sample(phase)
        forward += plan.fits + fresh_rollouts * (earlier_steps + plan.rollout_steps(phase, of_fake=True))
        forward += earlier_steps + plan.rollout_steps(phase) + teacher_passes + 1
    else:
        forward += earlier_steps + phase.steps * (1 + teacher_passes * plan.points)
    student_backward = phase.steps if phase.full_graph or phase.each_step else 1
    return Passes(forward, student_backward, plan.fits if plan.has_fake else 0)


def first_pools(config: Config) -> int:
    """The forward passes that fill each later phase's pool before its first step."""
    plan, total = config.plan(), 0
    for (phase, *_), updates in zip(plan.stages, config.stage_lengths, strict=True):
        if updates and has_pool(config, phase):
            total += config.pool * sum(earlier.steps for earlier in plan.before(phase))
    return total


def updates_in_words(config: Config) -> str:
    """How a run's updates are shared, such as "32 in the warm start, 0 in phase 1, 166 in phase 2". Empty if
    there is no warm start, and the phases share them evenly."""
    if not (config.warm_start or config.phase_steps):
        return ""
    shares = [f"{config.warm_start:,} in the warm start"] if config.warm_start else []
    shares += [f"{updates:,} in {stage_name(stage)}" for stage, updates in enumerate(config.stage_lengths)]
    return ", ".join(shares)


def network_calls(config: Config) -> int:
    """The price of a run with an unconditional teacher, in forward passes of one image. Validation does not count."""
    counts = passes(config, guided=False)
    per_sample = counts.forward + BACKWARD * (counts.student_backward + counts.critic_backward)
    return round(config.generator_steps * config.batch * per_sample + first_pools(config))
