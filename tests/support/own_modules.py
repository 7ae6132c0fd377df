"""Small modules as users write them, as teachers. `pdmd train --teacher` takes this file's functions."""

from dataclasses import replace

import torch
from torch import Tensor, nn

import pdmd

SHAPE, CLASSES = (1, 4, 4), ["a", "b", "c"]


class Net(nn.Module):
    """It has what makes real modules awkward: dropout, batch norm, frozen, tied and unused parameters, and a list of
    modules that are never called as a whole."""

    def __init__(self, size: int = 16) -> None:
        super().__init__()
        self.label = nn.Embedding(len(CLASSES) + 1, size).requires_grad_(False)
        self.stages = nn.ModuleList(nn.ModuleList([nn.Linear(size, size), nn.BatchNorm1d(size)]) for _ in range(2))
        self.stages[1][0].weight = self.stages[0][0].weight
        self.dropout, self.unused = nn.Dropout(0.5), nn.Linear(2, 2)

    def forward(self, x: Tensor, t: Tensor, labels: Tensor | None = None) -> Tensor:
        h = x.flatten(1) + t[:, None] + (0 if labels is None else self.label(labels))
        for linear, norm in self.stages:
            h = self.dropout(norm(linear(h)).tanh())
        return x + h.view_as(x)


def seeded(kind: type[Net] = Net, seed: int = 0, **options: int) -> Net:
    with torch.random.fork_rng(devices=()):
        torch.manual_seed(seed)
        return kind(**options)


def labels_of(prompts: list[str]) -> Tensor:
    return torch.tensor([[*CLASSES, ""].index(prompt) for prompt in prompts])


def images(net: nn.Module | None = None, **changes: object) -> pdmd.FlowModel:
    """A Net is untrained, so it has no convention, and may fit any by chance."""
    net = seeded() if net is None else net
    options = {"prompts": CLASSES, "condition": labels_of, "guidance": 2.0, "steps": 4}
    options["check_convention"] = not isinstance(net, Net)
    return pdmd.FlowModel(net, SHAPE, **options | changes)


def clips() -> pdmd.FlowModel:
    """Clips of 5 frames, decoded to 64 x 64."""

    def to_pixels(x: Tensor) -> Tensor:
        return nn.functional.interpolate(x / 2 + 0.5, (5, 64, 64), mode="trilinear")

    return replace(images(seeded(size=80), to_pixels=to_pixels, fps=8), shape=(1, 5, 4, 4))


def unseeded() -> pdmd.FlowModel:
    torch.seed()
    return images(Net())


def with_scalar() -> pdmd.FlowModel:
    net = seeded()
    net.scale = nn.Parameter(torch.tensor(1.0))
    return images(net)


def points() -> pdmd.FlowModel:
    """Points in the plane, without a condition."""
    return pdmd.FlowModel(seeded(size=2), (2,), steps=4, check_convention=False)


def frechet_distance(a: Tensor, b: Tensor) -> float:
    a, b = a.flatten(1).double(), b.flatten(1).double()
    cov_a, cov_b = a.T.cov(), b.T.cov()
    overlap = torch.linalg.eigvals(cov_a @ cov_b).real.clamp(min=0).sqrt().sum()
    return float((a.mean(0) - b.mean(0)).square().sum() + cov_a.trace() + cov_b.trace() - 2 * overlap)
