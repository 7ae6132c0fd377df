"""Teachers whose velocity has a closed form."""

import copy

import torch
from torch import Tensor, nn

from pdmd.protocol import Teacher
from pdmd.teachers import load_teacher

MIXTURE = load_teacher("mixture")
MEANS, STD = torch.tensor([[-1.0], [2.0]]), 0.5


class GaussianVelocity(nn.Module):
    """The exact velocity of a Gaussian with a mean for each class, plus a correction that starts at zero."""

    def __init__(self) -> None:
        super().__init__()
        self.correction = nn.Parameter(torch.zeros(4, 2))

    def forward(self, x: Tensor, t: Tensor, labels: Tensor) -> Tensor:
        t, mean = t[:, None], MEANS[labels]
        slope, offset = (t ** torch.arange(4) @ self.correction).split(1, dim=1)
        slope = slope + (t - (1 - t) * STD**2) / (t**2 + (1 - t) ** 2 * STD**2)
        return slope * (x - (1 - t) * mean) - mean + offset


class Gaussians(Teacher):
    """A teacher with nothing but the protocol's five methods."""

    def __init__(self) -> None:
        self.net = GaussianVelocity()

    def network(self, t=1.0):
        return copy.deepcopy(self.net)

    def velocity(self, net, x, t, cond):
        return net(x, t, cond)

    def guided(self, x, t, cond):
        return self.net(x, t, cond).detach()

    def initial_noise(self, n, t, rng):
        return torch.randn(n, 1, generator=rng)

    def training_conditions(self):
        return torch.arange(2)
