"""DMD, SGTS and Phased DMD, transcribed from the paper (arXiv 2510.27684). It imports nothing from pdmd.

Tests compare whole trainings with this file. It keeps the paper's alpha and sigma, and simplifies nothing.
"""

from collections.abc import Callable, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass
from itertools import pairwise

import torch
from torch import Tensor, nn


@dataclass(frozen=True)
class Pretrained:
    """A teacher. Its first expert has the noise levels from `boundary` up, and each expert has its own CFG scale."""

    experts: Sequence[nn.Module]
    boundary: float
    cfg: Sequence[float]
    empty_prompt: Tensor
    call: Callable[[nn.Module, Tensor, Tensor, Tensor], Tensor] = lambda net, x, t, cond: net(x, t, cond)

    def expert_at(self, t: float) -> int:
        return 0 if t >= self.boundary else 1

    def copy(self, expert: int) -> nn.Module:
        return deepcopy(self.experts[expert]).requires_grad_(True)

    @torch.no_grad()
    def guided(self, x: Tensor, t: Tensor, cond: Tensor) -> Tensor:
        by_expert = []
        for net, w in zip(self.experts, self.cfg, strict=True):
            v_cond, v_uncond = self.call(net, x, t, cond), self.call(net, x, t, self.empty_prompt.expand_as(cond))
            by_expert.append(v_uncond + w * (v_cond - v_uncond))
        return torch.stack([by_expert[self.expert_at(level)][row] for row, level in enumerate(t)])


@dataclass(frozen=True)
class Recipe:
    """`phases` has each phase's noise levels, and `updates` its number of student updates. The student's expert of
    phase k copies the teacher's `student_from[k]`. Its critic has a network for each expert in `critic_from[k]`."""

    phases: Sequence[Sequence[float]]
    updates: Sequence[int]
    student_from: Sequence[int]
    critic_from: Sequence[Sequence[int]]
    full_graph: bool = False
    weight: str = "paper"
    target: str = "exact"
    critic_updates: int = 2
    finished_rollouts: bool = False
    reuse_sample: bool = False
    lr: float = 3e-3
    critic_lr: float = 7e-3
    lr_decay: bool = False
    betas: tuple[float, float] = (0.3, 0.8)
    ema: float = 0.6


@dataclass(frozen=True)
class Draw:
    """What is random in one update of a network. The rollout starts from z, and takes `stop` steps in its phase."""

    z: Tensor
    cond: Tensor
    stop: int
    t: Tensor
    eps: Tensor


@dataclass(frozen=True)
class State:
    """The experts so far and the critic's networks, with their last gradients, and what the update reports."""

    experts: list[nn.Module]
    critics: list[nn.Module]
    metrics: dict[str, float]


def shifted(u, shift: float):
    return shift * u / (1 + (shift - 1) * u)


def noise_levels(steps_of_phases: Sequence[int], shift: float) -> list[list[float]]:
    total, first, phases = sum(steps_of_phases), 0, []
    for steps in steps_of_phases:
        phases.append([shifted(1 - step / total, shift) for step in range(first, first + steps + 1)])
        first += steps
    return phases


def position_of_t(t: Tensor, low: float, high: float, t_shift: float) -> Tensor:
    """Maps t to (0, 1), where it should be uniform: the shift is undone, and 2 % are cut from each end."""
    u, u_low, u_high = (level / (t_shift - (t_shift - 1) * level) for level in (t, low, high))
    return ((u - u_low) / (u_high - u_low) - 0.02) / 0.96


def euler_steps(
    teacher: Pretrained, net: nn.Module, levels: Sequence[float], x: Tensor, cond: Tensor, full_graph: bool = False
) -> tuple[Tensor, Tensor]:
    """The sample at the last level, and the last step's estimate of x0."""
    for t, s in pairwise(levels):
        x = x if full_graph else x.detach()
        v = teacher.call(net, x, torch.full((len(x),), t), cond)
        x, x0 = x + (s - t) * v, x - t * v
    return x, x0.detach()


class Noised:
    """Samples x_s, taken up to the drawn noise levels."""

    def __init__(self, x_s: Tensor, s: float, draw: Draw) -> None:
        t = draw.t.view(-1, *[1] * (x_s.ndim - 1))
        self.alpha_s, self.sigma_s, self.alpha_t, self.sigma_t = 1 - s, s, 1 - t, t
        self.alpha_ts = self.alpha_t / self.alpha_s
        self.sigma_ts = (self.sigma_t**2 - self.alpha_ts**2 * self.sigma_s**2).sqrt()
        self.x_s, self.eps = x_s.detach(), draw.eps
        self.x_t = self.alpha_ts * self.x_s + self.sigma_ts * self.eps

    def exact_target(self) -> Tensor:
        numerator = self.alpha_s**2 * self.sigma_t + self.alpha_t * self.sigma_s**2
        return numerator / (self.alpha_s**2 * self.sigma_ts) * self.eps - self.x_s / self.alpha_s

    def weighted_error(self, v: Tensor, target: Tensor) -> Tensor:
        return ((1 / self.sigma_ts**2).clamp(max=10) * (self.sigma_ts * (v - target)) ** 2).mean()

    def paper_gradient(self, teacher_v: Tensor, critic_v: Tensor) -> Tensor:
        w_ts = self.alpha_t * self.alpha_ts / (self.alpha_t * self.sigma_t + self.sigma_t**2)
        return w_ts * (teacher_v - critic_v)

    def normaliser(self, teacher_v: Tensor, x0: Tensor) -> Tensor:
        teacher_x0 = self.x_t - self.sigma_t * teacher_v
        return (x0 - teacher_x0).abs().mean(tuple(range(1, x0.ndim)), keepdim=True)

    def normalised_gradient(self, teacher_v: Tensor, critic_v: Tensor, x0: Tensor) -> Tensor:
        teacher_x0, critic_x0 = self.x_t - self.sigma_t * teacher_v, self.x_t - self.sigma_t * critic_v
        return (critic_x0 - teacher_x0) / self.normaliser(teacher_v, x0)


def descend(net: nn.Module, optimizer: torch.optim.Optimizer, loss: Tensor) -> float:
    """Returns the gradient's norm before it was clipped."""
    optimizer.zero_grad()
    loss.backward()
    norm = nn.utils.clip_grad_norm_(net.parameters(), 1.0)
    optimizer.step()
    return float(norm)


class PhaseTraining:
    """Trains the phase that follows the `frozen` experts. Its student and its critic start from the teacher."""

    def __init__(self, teacher: Pretrained, recipe: Recipe, frozen: Sequence[nn.Module]) -> None:
        phase = len(frozen)
        self.teacher, self.recipe, self.frozen = teacher, recipe, frozen
        self.levels, self.s = recipe.phases[phase], recipe.phases[phase][-1]
        self.student = teacher.copy(recipe.student_from[phase])
        self.critics = nn.ModuleList(teacher.copy(expert) for expert in recipe.critic_from[phase])
        self.student_optimizer = torch.optim.Adam(self.student.parameters(), recipe.lr, recipe.betas)
        self.critic_optimizer = torch.optim.Adam(self.critics.parameters(), recipe.critic_lr, recipe.betas)

    def sample(self, draw: Draw, stop: int) -> tuple[Tensor, Tensor]:
        """Backward simulation: the frozen experts, then `stop` steps of the student, of which the last jumps to s."""
        x = draw.z
        for expert, levels in zip(self.frozen, self.recipe.phases, strict=False):
            x, _ = euler_steps(self.teacher, expert, levels, x, draw.cond)
        levels = [*self.levels[:stop], self.s]
        return euler_steps(self.teacher, self.student, levels, x.detach(), draw.cond, self.recipe.full_graph)

    def critic(self, x_t: Tensor, draw: Draw) -> Tensor:
        """A critic with two networks needs all t of an update on one side of the teacher's boundary."""
        (side,) = set(map(self.teacher.expert_at, draw.t)) if len(self.critics) > 1 else {0}
        return self.teacher.call(self.critics[side], x_t, draw.t, draw.cond)

    def update_critic(self, draw: Draw, x_s: Tensor, x0: Tensor) -> float:
        """Returns the critic's error against the velocity that leads to the student's x0."""
        noised = Noised(x_s, self.s, draw)
        v = self.critic(noised.x_t, draw)
        target = {"exact": noised.exact_target(), "naive": draw.eps - noised.x_s}[self.recipe.target]
        descend(self.critics, self.critic_optimizer, noised.weighted_error(v, target))
        return float(noised.weighted_error(v.detach(), (noised.x_t - x0) / noised.sigma_t))

    def update_student(self, draw: Draw, x_s: Tensor, x0: Tensor) -> dict[str, float]:
        noised = Noised(x_s, self.s, draw)
        teacher_v = self.teacher.guided(noised.x_t, draw.t, draw.cond)
        critic_v = self.critic(noised.x_t, draw).detach()
        gradient = {
            "paper": noised.paper_gradient(teacher_v, critic_v),
            "normalised": noised.normalised_gradient(teacher_v, critic_v, x0),
        }[self.recipe.weight]
        norm = descend(self.student, self.student_optimizer, (gradient * x_s).mean())
        normaliser = noised.normaliser(teacher_v, x0)
        quantiles = {f"normaliser/{percent}%": float(normaliser.quantile(percent / 100)) for percent in (10, 50, 90)}
        return {"gradient": float(gradient.square().mean()), "gradient_norm": norm, **quantiles}

    def update(self, draws: Iterator[Draw]) -> dict[str, float]:
        recipe, errors = self.recipe, []
        for _ in range(recipe.critic_updates - recipe.reuse_sample):
            draw = next(draws)
            stop = len(self.levels) - 1 if recipe.finished_rollouts else draw.stop
            errors.append(self.update_critic(draw, *self.sample(draw, stop)))
        draw = next(draws)
        sample = self.sample(draw, draw.stop)
        metrics = self.update_student(draw, *sample)
        if recipe.reuse_sample:
            errors.append(self.update_critic(draw, *sample))
        return metrics | {"fake_loss": sum(errors) / len(errors)}


def train(teacher: Pretrained, recipe: Recipe, draws: Iterator[Draw]) -> Iterator[State]:
    """Yields the state after each update, and at last the finished experts. A finished expert has its EMA's weights."""
    finished: list[nn.Module] = []
    for updates in recipe.updates:
        training = PhaseTraining(teacher, recipe, finished)
        ema = deepcopy(training.student)
        for done in range(updates):
            if recipe.lr_decay:  # three updates of warm-up, times a line down to zero
                factor = min((done + 1) / 3, 1) * (updates - done) / updates
                training.student_optimizer.param_groups[0]["lr"] = factor * recipe.lr
            metrics = training.update(draws)
            for average, weights in zip(ema.parameters(), training.student.parameters(), strict=True):
                average.data = recipe.ema * average.data + (1 - recipe.ema) * weights.data
            yield State([*finished, training.student], list(training.critics), metrics)
        finished = [*finished, ema]
    yield State(finished, [], {})
