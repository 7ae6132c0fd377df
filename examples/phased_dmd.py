"""Phased DMD (arXiv 2510.27684) and DMD with SGTS, side by side. Needs only torch, and half a minute of one core.

The teacher is a mixture of 16 modes with different weights. We distil it into two students that take 4 steps each, and
count how many of their points land in the wrong mode, or group. Both students are trained by the same function,
`train_phase`. DMD trains one network for all 4 steps. Phased DMD trains one network for the first two steps, then
another network for the rest.

Noise levels run from t = 1 (pure noise) to t = 0 (clean): x_t = (1 - t) x0 + t eps. Networks predict v = eps - x0.
"""

import copy
import math
from itertools import pairwise

import torch
from torch import nn

AXIS = torch.tensor([-1.5, -0.5, 0.5, 1.5]) / math.sqrt(1.25)
CENTRES, SPREAD = torch.cartesian_prod(AXIS, AXIS), 0.1
MODE_WEIGHTS = torch.tensor([(5 + 7 * mode % 16) / 200 for mode in range(16)])
BATCH, UPDATES, CRITIC_UPDATES = 256, 400, 4
# A method is a list of phases. A phase is the noise levels that one network steps through.
METHODS = {"DMD with SGTS": [[1.0, 0.75, 0.5, 0.25, 0.0]], "Phased DMD": [[1.0, 0.75, 0.5], [0.5, 0.25, 0.0]]}


def teacher(x_t, t):
    """The teacher's velocity. For a mixture of Gaussians it is known exactly."""
    variance = (1 - t) ** 2 * SPREAD**2 + t**2
    offset = x_t[:, None] - (1 - t)[:, None] * CENTRES  # from each mode: (n, 16, 2)
    mode_posterior = (MODE_WEIGHTS.log() - offset.pow(2).sum(-1) / (2 * variance)).softmax(-1)
    mode_velocity = ((t - (1 - t) * SPREAD**2) / variance)[:, None] * offset - CENTRES
    return (mode_posterior[:, :, None] * mode_velocity).sum(1)


class Network(nn.Module):
    """A small velocity network. It only has to learn how the data differs from one wide Gaussian."""

    def __init__(self):
        super().__init__()
        hidden = [nn.Linear(10, 128), nn.SiLU(), nn.Linear(128, 128), nn.SiLU(), nn.Linear(128, 128), nn.SiLU()]
        self.layers = nn.Sequential(*hidden, nn.Linear(128, 2))

    def forward(self, x_t, t):
        std = ((1 - t) ** 2 + t**2).sqrt()
        angles = math.pi * t * torch.tensor([1, 2, 4, 8])
        features = torch.cat([x_t / std, angles.sin(), angles.cos()], dim=1)
        return (2 * t - 1) * x_t / std**2 + self.layers(features) / std


def descend(optimizer, loss):
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()


def pretrain(updates=1500):
    """A network that imitates the teacher. It stands for the pretrained model from which all others start."""
    network = Network()
    optimizer = torch.optim.Adam(network.parameters())
    schedule = torch.optim.lr_scheduler.OneCycleLR(optimizer, max_lr=4e-3, total_steps=updates)
    for _ in range(updates):
        x0 = CENTRES[torch.multinomial(MODE_WEIGHTS, 512, replacement=True)] + SPREAD * torch.randn(512, 2)
        t = torch.rand(512, 1)
        x_t = (1 - t) * x0 + t * torch.randn(512, 2)
        descend(optimizer, (network(x_t, t) - teacher(x_t, t)).pow(2).mean())
        schedule.step()
    return network


def euler_step(network, x, t, s):
    return x + (s - t) * network(x, torch.full((len(x), 1), t))


@torch.no_grad()
def generate(trained, count):
    """Points from noise, through all phases that are trained so far: a list of (network, noise levels)."""
    x = torch.randn(count, 2)
    for network, levels in trained:
        for t, s in pairwise(levels):
            x = euler_step(network, x, t, s)
    return x


def sample_with_sgts(student, x, levels):
    """Stochastic gradient truncation: take a random number of steps, then jump to the phase's end. Only the jump is
    trained. In DMD this often asks the student to finish a sample in one or two steps, which costs diversity."""
    steps = int(torch.randint(len(levels) - 1, ()))
    with torch.no_grad():
        for t, s in pairwise(levels[: steps + 1]):
            x = euler_step(student, x, t, s)
    return euler_step(student, x, levels[steps], levels[-1])


def add_noise(x_s, s):
    """Take samples from noise level s up to a random level t: x_t = alpha x_s + sigma eps."""
    t = s + (1 - s) * (0.02 + 0.96 * torch.rand(len(x_s), 1))
    alpha = (1 - t) / (1 - s)
    sigma = (t**2 - alpha**2 * s**2).sqrt()
    eps = torch.randn_like(x_s)
    return alpha * x_s + sigma * eps, t, alpha, sigma, eps


def train_phase(pretrained, trained, levels, updates):
    """Train the network of one phase, so that its samples x_s are spread like the teacher's at noise level s."""
    s, student, critic = levels[-1], copy.deepcopy(pretrained), copy.deepcopy(pretrained)
    student_optimizer = torch.optim.Adam(student.parameters(), lr=5e-4, betas=(0.0, 0.999))
    critic_optimizer = torch.optim.Adam(critic.parameters(), lr=1e-3, betas=(0.0, 0.999))
    for _ in range(updates):
        # 1. The critic learns the velocity of the student's samples. If s > 0, these are still noisy and x0 is unknown.
        #    The paper's target needs only x_s, and is exact all the same. For s = 0 it is the usual eps - x0.
        for _ in range(CRITIC_UPDATES):
            with torch.no_grad():
                x_s = sample_with_sgts(student, generate(trained, BATCH), levels)
            x_t, t, alpha, sigma, eps = add_noise(x_s, s)
            target = ((1 - s) ** 2 * t + (1 - t) * s**2) / ((1 - s) ** 2 * sigma) * eps - x_s / (1 - s)
            weight = (10 * sigma**2).clamp(max=1)  # the target grows without bound as t comes close to s
            descend(critic_optimizer, (weight * (critic(x_t, t) - target) ** 2).mean())

        # 2. The student moves its samples where the teacher and the critic disagree: the reverse KL's gradient.
        x_s = sample_with_sgts(student, generate(trained, BATCH), levels)
        with torch.no_grad():
            x_t, t, alpha, sigma, eps = add_noise(x_s, s)
            gradient = alpha * (1 - t) / t * (teacher(x_t, t) - critic(x_t, t))
        descend(student_optimizer, (x_s * gradient).mean())
    return student


def total_variation(points):
    """The total variation of the modes' weights: the share of points that would have to change their mode."""
    counts = torch.bincount(torch.cdist(points, CENTRES).argmin(1), minlength=16)
    return float((counts / len(points) - MODE_WEIGHTS).abs().sum() / 2)


if __name__ == "__main__":
    torch.manual_seed(0)
    torch.set_num_threads(1)
    pretrained = pretrain()
    for name, phases in METHODS.items():
        trained = []
        for levels in phases:  # earlier phases are frozen, and make the samples that this phase starts from
            trained.append((train_phase(pretrained, trained, levels, UPDATES // len(phases)), levels))
        print(f"{name:14} {total_variation(generate(trained, 8192)):4.0%} of the points are in the wrong mode")
