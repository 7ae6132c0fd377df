"""How many forward and backward passes a run takes: the price of a method, whatever the model and the machine."""

from __future__ import annotations

from dataclasses import dataclass

from pdmd.config import Config
from pdmd.training.pool import has_pool

#: A backward pass through a whole network costs this many forward passes.
BACKWARD = 2


@dataclass(frozen=True)
class Passes:
    """Passes for each sample of a training step, on average over the phases."""

    forward: float
    student_backward: float
    fake_backward: float


def passes(config: Config, guided: bool = True) -> Passes:
    """A `guided` teacher takes two forward passes for each answer."""
    plan, teacher = config.plan(), 2 if guided else 1
    forward = student_backward = 0.0
    for phase in plan.phases:
        before = sum(earlier.steps for earlier in plan.before(phase))
        if has_pool(config, phase):
            forward += before * (config.pool_refresh is None)  # then each step adds a batch to the pool
            before = 0
        if plan.has_fake:
            fresh_rollouts = plan.fits - plan.reuses_sample(phase)
            forward += plan.fits + fresh_rollouts * (before + plan.rollout_steps(phase, of_fake=True))
            forward += before + plan.rollout_steps(phase) + teacher + 1
        else:
            forward += before + phase.steps * (1 + teacher * plan.points)
        student_backward += phase.steps if phase.full_graph or phase.each_step else 1
    phases = len(plan.phases)
    return Passes(forward / phases, student_backward / phases, plan.fits if plan.has_fake else 0)


def first_pools(config: Config) -> int:
    """The forward passes that fill each later phase's pool before its first step."""
    plan, total = config.plan(), 0
    for phase in plan.phases:
        if has_pool(config, phase):
            total += config.pool * sum(earlier.steps for earlier in plan.before(phase))
    return total


def network_calls(config: Config) -> int:
    """The price of a run with an unconditional teacher, in forward passes of one image. Health checks do not count."""
    each = passes(config, guided=False)
    per_sample = each.forward + BACKWARD * (each.student_backward + each.fake_backward)
    return round(config.generator_steps * config.batch * per_sample + first_pools(config))
