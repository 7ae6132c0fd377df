"""Rollouts: the student's steps from noise to the samples x_s at the end of a phase."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

import torch
from torch import Tensor, nn

from pdmd.experts import Experts, Velocity, network_of, velocity_at
from pdmd.flow import euler, x0_from_velocity
from pdmd.plan import Phase, by_expert
from pdmd.protocol import Cond

__all__ = ["Experts", "Rollout", "jumps", "network_of", "rollout", "simulate"]


@dataclass(frozen=True)
class Rollout:
    """`x_s` (n, ...) are the samples at the phase's end. `x0` is the student's last estimate of the clean samples,
    without gradient. `inputs` are the samples before each step."""

    x_s: Tensor
    x0: Tensor
    inputs: tuple[Tensor, ...] = ()

    def detached(self) -> Rollout:
        """Return the samples without their graph and without the inputs of the steps."""
        return Rollout(self.x_s.detach(), self.x0)


def rollout(velocity: Velocity, expert: nn.Module, phase: Phase, x: Tensor, cond: Cond, stop: int) -> Rollout:
    """Run `stop` steps of the phase from x (n, ...) at `phase.start`. The last step jumps to `phase.end`.

    Usually only the last step carries gradient, as in SGTS. With `phase.full_graph` all steps do. With
    `phase.each_step` or under torch.no_grad no graph is kept here, and `jumps` can recompute the steps with gradient
    later.
    """
    times = (*phase.times[:stop], phase.end)
    needs_graph, inputs = torch.is_grad_enabled() and not phase.each_step, []
    for i, (t, s) in enumerate(pairwise(times)):
        with torch.set_grad_enabled(needs_graph and (phase.full_graph or i == stop - 1)):
            inputs.append(x)
            v = velocity_at(velocity, expert, phase, i, x, cond)
            x0 = x0_from_velocity(x, v, t)
            x = euler(x, v, t, s)
    return Rollout(x, x0.detach(), tuple(inputs))


def jumps(velocity: Velocity, expert: nn.Module, phase: Phase, sample: Rollout, cond: Cond) -> Iterator[Tensor]:
    """Recompute the rollout's last step with gradient, as a jump from its input to `phase.end`, and yield the result
    (n, ...). With `phase.each_step`, do so for every step.

    The input of a step is a constant, so the gradient reaches only that step. The jumps are computed lazily, which
    keeps one graph in memory at a time.
    """
    steps = range(len(sample.inputs))  # a rollout may have stopped early
    for i in steps if phase.each_step else steps[-1:]:
        x, t = sample.inputs[i], phase.times[i]
        v = velocity_at(velocity, expert, phase, i, x, cond)
        yield euler(x, v, t, phase.end)


@torch.no_grad()
def simulate(
    velocity: Velocity, experts: Sequence[nn.Module], phases: Sequence[Phase], x: Tensor, cond: Cond
) -> Tensor:
    """Run whole phases without gradient, each step with its expert, from x (n, ...) at the first phase's start."""
    for phase in by_expert(phases):
        x = rollout(velocity, experts[phase.expert], phase, x, cond, phase.steps).x_s
    return x
