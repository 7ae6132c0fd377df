"""Counts the forward and backward passes of a run. They are a method's cost, whatever the model and the machine.

`pdmd train --dry-run` multiplies these counts by the cost of one pass to estimate a run's time. Start at `passes`.

A training step updates the critic (the fake score network) `fits` times, and then the student once. Each update needs a
"rollout", in which the student samples from noise. A `Plan` divides the student's steps into "phases", and groups the
phases into "stages", which are trained one after another. A later phase may start its rollouts from the "pool", a cache
of the earlier phases' outputs. A "warm start" first trains the student by regression on the teacher, without a critic.
"""

import math
from dataclasses import astuple, dataclass

import numpy as np

from pdmd.config import Config
from pdmd.plan import WARM_START, Phase, Plan
from pdmd.regression import warm_start_plan
from pdmd.train.data.batches import has_pool
from pdmd.train.memory.sizes import Size
from pdmd.train.schedule import stage_name, stage_steps
from pdmd.train.validating import validation_set

#: A backward pass in full fine-tuning costs this many forward passes.
BACKWARD = 2


@dataclass(frozen=True)
class Passes:
    """The number of passes for each sample of a training step. `forward` counts those of all networks together."""

    forward: float
    student_backward: float
    critic_backward: float


def passes(config: Config, guided: bool = True) -> Passes:
    """Return the passes for each sample of a step, on average over all of a run's steps.

    Evaluating a `guided` teacher takes two forward passes.
    """
    plan = config.plan()
    teacher_passes = 2 if guided else 1
    updates_by_phase: list[float] = []
    passes_by_phase = []
    if plan.warm_start:
        regression = warm_start_plan(plan)  # the warm start as a plan of its own
        updates_by_phase.append(plan.warm_start.updates)
        passes_by_phase.append(_passes_of(config, regression, regression.phases[0], teacher_passes))
    for phases, stage_length in zip(plan.stages, config.stage_lengths, strict=True):
        for phase in phases:
            updates_by_phase.append(stage_length / len(phases))
            passes_by_phase.append(_passes_of(config, plan, phase, teacher_passes))
    means = np.average([astuple(counts) for counts in passes_by_phase], axis=0, weights=updates_by_phase)
    return Passes(*means.tolist())


def _passes_of(config: Config, plan: Plan, phase: Phase, teacher_passes: int) -> Passes:
    """Return the passes of one training step in a phase of the run's plan, or of its warm start.

    One evaluation of the teacher takes `teacher_passes` forward passes.
    """
    forward = 0.0

    # Usually each rollout first takes the steps of the earlier phases. A rollout that starts from the pool skips them.
    earlier_steps = sum(earlier.steps for earlier in plan.before(phase))
    if earlier_steps and has_pool(config, phase):
        if config.pool_refresh is None:  # the default: each training step samples one new batch for the pool
            forward += earlier_steps
        earlier_steps = 0

    if plan.has_fake:  # the method has a critic
        # The critic is updated `fits` times. Each time takes one pass of the critic and a new rollout, except that the
        # last may reuse the rollout of the student's update.
        new_rollouts = plan.fits - 1 if plan.reuses_sample(phase) else plan.fits
        passes_per_rollout = earlier_steps + plan.rollout_steps(phase, of_fake=True)
        forward += plan.fits + new_rollouts * passes_per_rollout
        # The student's update takes a rollout, the teacher, and the critic.
        forward += earlier_steps + plan.rollout_steps(phase) + teacher_passes + 1
    else:
        # Without a critic, each step runs the student once, and the teacher at several points.
        forward += earlier_steps + phase.steps * (1 + teacher_passes * plan.points)

    all_steps_get_gradients = phase.full_graph or phase.each_step  # by default only a rollout's last step does
    student_backward = phase.steps if all_steps_get_gradients else 1
    critic_backward = plan.fits if plan.has_fake else 0
    return Passes(forward, student_backward, critic_backward)


def validation_passes(size: Size, config: Config, groups: int = 1) -> float:
    """Return about how many forward passes all validations of a run take, on each of the `groups` that share them.

    A group is one process, or the processes that split one sample's tokens. train/validating/ has what is counted.
    """
    if not config.probe_every:
        return 0.0
    plan = config.plan()
    teacher_passes = 2 if size.guided else 1
    samples = math.ceil(validation_set.PROMPTS * validation_set.SEEDS / groups)
    extra_samples = math.ceil(validation_set.EXTRA_PROMPTS / groups)
    batch = math.ceil(config.batch / groups)
    judges_prompts = not size.first_frame_latent
    judging = 2 if judges_prompts else 0  # a pass with the sample's own prompt, and a pass with a wrong one
    progress = 2 if config.dtype == "bfloat16" else 1  # how far the student has moved

    total: float = samples * (size.steps * teacher_passes + judging)  # the teacher's own samples
    for stage, updates in stage_steps(config).items():
        if stage == WARM_START or not updates:
            continue
        phase = plan.stages[stage][0]
        earlier_steps = sum(earlier.steps for earlier in plan.before(phase))
        student_steps = earlier_steps + sum(trained.steps for trained in plan.stages[stage])
        total += samples * (earlier_steps + progress + teacher_passes)  # where the student stands as the stage begins

        each_validation: float = samples * (progress + student_steps + judging)
        if plan.has_fake:  # the critic's lag, on a new batch
            each_validation += batch * (plan.rollout_steps(phase, of_fake=True) + 1)
        if stage < len(plan.stages) - 1:  # the teacher finishes the samples
            each_validation += samples * validation_set.FINISH_STEPS * teacher_passes
        elif judges_prompts:  # the samples are judged again, together with those of further prompts
            each_validation += samples * judging + extra_samples * (student_steps + judging)
        before_last_update = (updates.stop - 1) // config.probe_every - updates.start // config.probe_every
        total += (before_last_update + 1) * each_validation
    return total


def first_pools(config: Config) -> int:
    """Return the total of the forward passes that fill each later phase's pool before the phase's first step."""
    plan = config.plan()
    total = 0
    for phases, updates in zip(plan.stages, config.stage_lengths, strict=True):
        phase = phases[0]
        if updates and has_pool(config, phase):
            total += config.pool * sum(earlier.steps for earlier in plan.before(phase))
    return total


def updates_in_words(config: Config) -> str:
    """Describe how a run's updates are divided, such as "32 in the warm start, 0 in phase 1, 166 in phase 2".

    Return an empty string if the run sets neither `warm_start` nor `phase_steps`.
    """
    if not (config.warm_start or config.phase_steps):
        return ""
    shares = [f"{config.warm_start:,} in the warm start"] if config.warm_start else []
    shares += [f"{updates:,} in {stage_name(stage)}" for stage, updates in enumerate(config.stage_lengths)]
    return ", ".join(shares)


def network_calls(config: Config) -> int:
    """Return the training compute of a run with an unconditional teacher, in forward passes of one image.

    Validation does not count.
    """
    counts = passes(config, guided=False)
    per_sample = counts.forward + BACKWARD * (counts.student_backward + counts.critic_backward)
    return round(config.generator_steps * config.batch * per_sample + first_pools(config))
