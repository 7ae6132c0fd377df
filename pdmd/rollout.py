"""Rollouts: the student's steps from noise to the samples x_s at the end of a phase. Methods without a critic also need
the teacher's mean velocity over one of these steps."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import torch
from torch import Tensor, nn

from pdmd._earlier_names import earlier_keywords
from pdmd.flow import euler, x0_from_velocity
from pdmd.plan import Phase, by_expert
from pdmd.teachers import Cond, Teacher

#: (network, x_t (n, ...), t (n,), condition) -> velocity (n, ...), float32.
Velocity = Callable[[nn.Module, Tensor, Tensor, Any], Tensor]
#: Fine details appear at the lowest noise levels, so on the way to t = 0 the teacher's steps shrink with this power.
SHRINK = 1.5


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


@earlier_keywords(generator="rng")
def draw_stop(phase: Phase, rng: torch.Generator) -> int:
    """The number of steps in a rollout: uniform from 1 to `phase.steps` if the phase has a random stop, else all."""
    if not phase.random_stop:
        return phase.steps
    return int(torch.randint(1, phase.steps + 1, (), generator=rng, device=rng.device))


class Experts(nn.ModuleDict):
    """Experts that train together, by index: {"0": ..., "1": ...}."""


def network_of(expert: nn.Module, phase: Phase, step: int) -> nn.Module:
    """The network that takes a step of the phase. A plain ModuleDict is one network that keeps its layers by name,
    unless the phase has a boundary and the ModuleDict has the experts on both sides of it."""
    index = str(phase.experts[step])
    if isinstance(expert, Experts):
        return expert[index]
    if isinstance(expert, nn.ModuleDict) and phase.boundary and all(str(k) in expert for k in phase.experts):
        return expert[index]
    return expert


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
            v = velocity(network_of(expert, phase, i), x, x.new_full((len(x),), t), cond)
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
        v = velocity(network_of(expert, phase, i), x, x.new_full((len(x),), t), cond)
        yield euler(x, v, t, phase.end)


@torch.no_grad()
def simulate(
    velocity: Velocity, experts: Sequence[nn.Module], phases: Sequence[Phase], x: Tensor, cond: Cond
) -> Tensor:
    """Run whole phases without gradient, each step with its expert, from x (n, ...) at the first phase's start."""
    for phase in by_expert(phases):
        x = rollout(velocity, experts[phase.expert], phase, x, cond, phase.steps).x_s
    return x


@torch.no_grad()
def along_line(teacher: Teacher, x: Tensor, v: Tensor, cond: Cond, t: float, s: float, points: int) -> Tensor:
    """The guided teacher's mean velocity (n, ...) on the straight line that the student's velocity v follows from x at
    noise level t down to s. It uses the midpoint rule with `points` equal intervals."""
    total = torch.zeros_like(x)
    for k in range(points):
        u = t + (k + 0.5) / points * (s - t)
        total += teacher.guided(euler(x, v, t, u), x.new_full((len(x),), u), cond)
    return total / points


@torch.no_grad()
def along_path(
    teacher: Teacher, x: Tensor, v: Tensor, cond: Cond, t: float, s: float, points: int, shrink: float = SHRINK
) -> Tensor:
    """The guided teacher's mean velocity (n, ...) on its own path from x at noise level t down to s, in `points` small
    steps. The student's velocity v is not used. On the way to s = 0 the steps shrink with the power `shrink`."""
    power = shrink if s == 0 else 1.0
    levels = [t, *(s + (t - s) * (1 - k / points) ** power for k in range(1, points + 1))]
    return (x - predict_and_correct(teacher, x, cond, levels)) / (t - s)


@torch.no_grad()
def predict_and_correct(
    teacher: Teacher, x: Tensor, cond: Cond, levels: Sequence[float], euler_last: bool = False
) -> Tensor:
    """The guided teacher's latents (n, ...) at the last of the noise `levels`, from x at the first.

    The solver is of second order and calls the teacher once per step. The Adams-Bashforth rule predicts a step. The
    velocity at the predicted point first corrects that step by the trapezoidal rule, and then predicts the next step.
    Nothing corrects the last step. If that step is long, `euler_last` keeps it from overshooting.
    """
    x_u, v_u = x, teacher.guided(x, x.new_full((len(x),), levels[0]), cond)
    predicted = euler(x_u, v_u, levels[0], levels[1])
    for u_previous, u, u_next in zip(levels, levels[1:], levels[2:], strict=False):
        v_previous, v_u = v_u, teacher.guided(predicted, x.new_full((len(x),), u), cond)
        x_u = euler(x_u, (v_previous + v_u) / 2, u_previous, u)
        if euler_last and u_next == levels[-1]:
            return euler(x_u, v_u, u, u_next)
        slope = (v_u - v_previous) / (u - u_previous)
        predicted = euler(x_u, v_u + slope * (u_next - u) / 2, u, u_next)
    return predicted


#: The regression target of a method without a critic, for each value of `Plan.along`.
MEAN_VELOCITY = {"line": along_line, "path": along_path}
