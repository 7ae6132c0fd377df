"""Steps a trainer beside the transcription of the paper, and compares their weights and gradients."""

from collections.abc import Iterable

import pytest
import torch
from torch import Tensor, nn

from pdmd.trainer import Trainer
from tests.support import paper_algorithm as paper


class Mlp(nn.Module):
    """A random velocity for samples (n, 2, 3), which depends strongly on x, on t and on a condition (n, 4)."""

    def __init__(self, seed: int) -> None:
        super().__init__()
        rng = torch.Generator().manual_seed(seed)
        self.first = nn.Parameter(0.4 * torch.randn(6 + 1 + 4, 7, generator=rng))
        self.second = nn.Parameter(0.4 * torch.randn(7, 6, generator=rng))

    def forward(self, x: Tensor, t: Tensor, cond: Tensor) -> Tensor:
        inputs = torch.cat([x.flatten(1), 3 * t[:, None] - 1, cond], dim=1)
        return ((inputs @ self.first).tanh() @ self.second).view_as(x)


def weights_of(nets: Iterable[nn.Module]) -> Tensor:
    return nn.utils.parameters_to_vector(nn.ModuleList(nets).parameters()).detach()


def gradient_of(nets: Iterable[nn.Module]) -> Tensor:
    return torch.cat([p.grad.flatten() for p in nn.ModuleList(nets).parameters() if p.grad is not None])


def assert_same_gradient(ours: Tensor, expected: Tensor) -> None:
    assert (ours - expected).norm() < 1e-3 * expected.norm()


def assert_same_training(
    trainer: Trainer, draws: list[paper.Draw], teacher: paper.Pretrained, recipe: paper.Recipe, outliers: float = 0.0
) -> list[nn.Module]:
    """Train to the end, and return the paper's experts. The trainer has to append what it draws to `draws`.

    Adam hides a gradient's scale, so gradients are compared too. It also turns the rounding error of a gradient near
    zero into a whole step, so a large network needs a share of `outliers`.
    """

    def assert_same_weights(ours: Iterable[nn.Module], expected: Iterable[nn.Module]) -> None:
        weights = weights_of(expected)  # the paper has no experts yet for the later phases
        is_close = (weights_of(ours)[: len(weights)] - weights).abs() < 2e-3 * recipe.lr
        assert (~is_close).float().mean() <= outliers

    states = paper.train(teacher, recipe, iter(lambda: draws.pop(0), None))
    for _ in range(sum(recipe.updates)):
        metrics, expected = trainer.update(), next(states)
        assert not draws
        assert metrics == pytest.approx({name: expected.metrics[name] for name in metrics}, rel=1e-3)
        assert_same_gradient(gradient_of([trainer.critic.net]), gradient_of(expected.critics))
        assert_same_gradient(gradient_of(trainer.experts), gradient_of(expected.experts[-1:]))
        assert_same_weights([trainer.critic.net], expected.critics)
        assert_same_weights(trainer.experts, expected.experts)
        if trainer.stage_is_over:
            trainer.end_stage()
    assert trainer.finished
    experts = next(states).experts
    assert_same_weights(trainer.experts, experts)
    return experts
