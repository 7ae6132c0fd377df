"""Rollouts: the student's steps from noise to the samples x_s at the end of a phase."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.flow import euler, x0_from_velocity
from pdmd.plan import Phase, by_expert
from pdmd.protocol import Cond

__all__ = ["Experts", "Rollout", "jumps", "network_of", "rollout", "simulate"]

#: (network, x_t (n, ...), t (n,), condition) -> velocity (n, ...), float32.
Velocity = Callable[[nn.Module, Tensor, Tensor, Any], Tensor]


@dataclass(frozen=True)
class Rollout:
    """`x_s` (n, ...) are the samples at the phase's end. `x0` is the student's last estimate of the clean samples,
    without gradient. `inputs` are the samples before each step."""

    x_s: Tensor
    x0: Tensor
    inputs: tuple[Tensor, ...] = ()

    def detached(self) -> Rollout:
        """The samples without their graph and without the inputs of the steps."""
        return Rollout(self.x_s.detach(), self.x0)


class Experts(nn.ModuleDict):
    """Experts that train together, by index: {"0": ..., "1": ...}."""


def network_of(expert: nn.Module, phase: Phase, step: int) -> nn.Module:
    """The network that takes a step of the phase. A plain ModuleDict with the experts' indices holds experts if the
    phase has a boundary or its members have the same shapes. Any other is one network that keeps its layers by name."""
    index = str(phase.experts[step])
    if isinstance(expert, Experts):
        return expert[index]
    if not isinstance(expert, nn.ModuleDict) or not all(str(k) in expert for k in phase.experts):
        return expert
    has_forward = type(expert).forward is not nn.Module.forward
    are_copies = len({_shapes(net) for net in expert.values()}) == 1
    return expert[index] if phase.boundary or (are_copies and not has_forward) else expert


def _shapes(net: nn.Module) -> tuple[torch.Size, ...]:
    return tuple(parameter.shape for parameter in net.parameters())


def _velocity_at(velocity: Velocity, expert: nn.Module, phase: Phase, step: int, x: Tensor, cond: Cond) -> Tensor:
    """The student's velocity (n, ...) at the start of a step."""
    t, index = x.new_full((len(x),), phase.times[step]), str(phase.experts[step])
    if type(expert) is not nn.ModuleDict or phase.boundary or index not in expert:
        return velocity(network_of(expert, phase, step), x, t, cond)
    try:  # numbered layers may look like experts, but only a velocity for layers can use the whole ModuleDict
        return velocity(expert, x, t, cond)
    except (NotImplementedError, AttributeError, KeyError, TypeError):
        return velocity(expert[index], x, t, cond)


def rollout(velocity: Velocity, expert: nn.Module, phase: Phase, x: Tensor, cond: Cond, stop: int) -> Rollout:
    """Run `stop` steps of the phase from x (n, ...) at `phase.start`. The last step jumps to `phase.end`.

    Only the last step carries gradient, as in SGTS (Self-Forcing, arXiv 2506.08009). With `full_graph` all steps do.
    With `each_step` or under torch.no_grad no step does, and `jumps` recomputes steps with gradient later.
    """
    times = (*phase.times[:stop], phase.end)
    needs_graph, inputs = torch.is_grad_enabled() and not phase.each_step, []
    for i, (t, s) in enumerate(pairwise(times)):
        with torch.set_grad_enabled(needs_graph and (phase.full_graph or i == stop - 1)):
            inputs.append(x)
            v = _velocity_at(velocity, expert, phase, i, x, cond)
            x0 = x0_from_velocity(x, v, t)
            x = euler(x, v, t, s)
    return Rollout(x, x0.detach(), tuple(inputs))


def jumps(velocity: Velocity, expert: nn.Module, phase: Phase, sample: Rollout, cond: Cond) -> Iterator[Tensor]:
    """Recompute the rollout's last step with gradient, as a jump from its input to `phase.end`, and yield the result
    (n, ...). With `each_step`, do so for every step.

    The input of a step is a constant, so the gradient reaches only that step. The jumps are computed lazily, which
    keeps one graph in memory at a time.
    """
    steps = range(len(sample.inputs))  # a rollout may have stopped early
    for i in steps if phase.each_step else steps[-1:]:
        x, t = sample.inputs[i], phase.times[i]
        v = _velocity_at(velocity, expert, phase, i, x, cond)
        yield euler(x, v, t, phase.end)


@torch.no_grad()
def simulate(
    velocity: Velocity, experts: Sequence[nn.Module], phases: Sequence[Phase], x: Tensor, cond: Cond
) -> Tensor:
    """Run whole phases without gradient, each step with its expert, from x (n, ...) at the first phase's start."""
    for phase in by_expert(phases):
        x = rollout(velocity, experts[phase.expert], phase, x, cond, phase.steps).x_s
    return x
