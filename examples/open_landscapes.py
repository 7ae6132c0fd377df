"""A teacher whose few-step students lose the diversity of single images (reports/paper/diversity-of-images.md).

    pdmd train --teacher open_landscapes.py:make --recipe pans --set weight=paper --method sgts
    pdmd train --teacher open_landscapes.py:make --recipe pans --set weight=paper --method phased

The teacher first trains for a minute. A prompt names a season and a time of day, and leaves the landscape open. An
image has two rows of latents: a spot where the camera points, and a one-hot code of the scene.
"""

from itertools import product
from pathlib import Path

import torch
from torch import Tensor, nn
from torch.nn.functional import one_hot

import pdmd
from pdmd.teachers import load_teacher

SEASONS, TIMES = ["spring", "summer", "autumn", "winter"], ["morning", "afternoon", "evening", "night"]
PROMPTS = [f"{season} {time}" for season, time in product(SEASONS, TIMES)]
#: The number of lands, skies, seasons and times of day, and the height of their code.
SIZES, HEIGHT = [5, 3, 4, 4], 2.0
CELLS = sum(SIZES)
#: The network predicts x0, which gives a velocity when it is divided by t. Below this t it is not trained.
MIN_T = 0.05
WEIGHTS = Path("open_landscapes.pt")


class Net(nn.Module):
    """The velocity eps - x0 at x = (1 - t) x0 + t eps, given the code of a season and a time of day."""

    def __init__(self, width: int = 128, depth: int = 3) -> None:
        super().__init__()
        self.latents_in, self.latents_out = nn.Linear(2 * CELLS, width), nn.Linear(width, 2 * CELLS)
        self.context = nn.Sequential(nn.Linear(1 + len(SEASONS + TIMES), width), nn.SiLU(), nn.Linear(width, width))
        self.blocks = nn.ModuleList()
        for _ in range(depth):
            layers = nn.LayerNorm(width), nn.Linear(width, width), nn.SiLU(), nn.Linear(width, width)
            self.blocks.append(nn.Sequential(*layers))

    def forward(self, x: Tensor, t: Tensor, cond: Tensor) -> Tensor:
        h, context = self.latents_in(x.flatten(1)), self.context(torch.cat([4 * t[:, None] - 2, cond], dim=1))
        for block in self.blocks:
            h = h + block(h + context)
        return (x - self.latents_out(h).view_as(x)) / t.view(-1, 1, 1).clamp(min=MIN_T)


def latents(position: Tensor, scene: list[Tensor]) -> Tensor:
    """The latents (n, 2, CELLS) of a camera's positions on a ring of cells, and of lands, skies, seasons and times."""
    distance = (torch.arange(CELLS) - position[:, None] + CELLS / 2) % CELLS - CELLS / 2
    spot = 4 * torch.exp(-0.5 * (distance / 1.2) ** 2) - 0.75
    code = torch.cat([one_hot(factor, size) for factor, size in zip(scene, SIZES, strict=True)], dim=1)
    return torch.stack([spot, HEIGHT * code], dim=1)


def real_latents(n: int) -> Tensor:
    """Random images. 40 % have their season's typical land, and each other land has 15 %."""
    land, sky, season, time = (torch.randint(size, (n,)) for size in SIZES)
    land = torch.where(torch.rand(n) < 0.25, season, land)
    return latents(CELLS * torch.rand(n), [land, sky, season, time])


def condition(prompts: list[str]) -> Tensor:
    """Which seasons and times of day the prompts name, (n, 8)."""
    cond = torch.zeros(len(prompts), len(SEASONS + TIMES))
    for row, prompt in enumerate(prompts):
        cond[row, [(SEASONS + TIMES).index(word) for word in prompt.split()]] = 1
    return cond


def as_clips(x: Tensor) -> Tensor:
    """Still clips in the latents of `pans`, which have six frames and a code of height 0.5."""
    return torch.cat([x[:, :1].expand(-1, 6, -1), x[:, 1:] * 0.5 / HEIGHT], dim=1)


def trained_net(weights: Path, updates: int = 6000, batch: int = 128) -> Net:
    """The teacher's network, trained by flow matching. It is kept in the file `weights`."""
    torch.manual_seed(0)
    net = Net()
    if weights.exists():
        net.load_state_dict(torch.load(weights))
        return net
    optimizer = torch.optim.Adam(net.parameters(), fused=True)
    schedule = torch.optim.lr_scheduler.OneCycleLR(optimizer, 4e-3, total_steps=updates)
    for _ in range(updates):
        x0, eps, t = real_latents(batch), torch.randn(batch, 2, CELLS), MIN_T + (1 - MIN_T) * torch.rand(batch)
        has_prompt = torch.rand(batch, 1) > 0.15
        cond = has_prompt * x0[:, 1, -len(SEASONS + TIMES) :] / HEIGHT
        level = t.view(-1, 1, 1)
        loss = (level * (net(torch.lerp(x0, eps, level), t, cond) - (eps - x0)) ** 2).mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        schedule.step()
    torch.save(net.state_dict(), weights)
    return net


def make(weights: Path = WEIGHTS) -> pdmd.FlowModel:
    """The teacher. The decoder of the built-in `pans` paints its images."""
    pans = load_teacher("pans")

    def to_pixels(x: Tensor) -> Tensor:
        first_frames = pans.decode(as_clips(x))[:, 0]
        return torch.from_numpy(first_frames).permute(0, 3, 1, 2) / 255

    net = trained_net(weights)
    return pdmd.FlowModel(
        net, (2, CELLS), prompts=PROMPTS, condition=condition, to_pixels=to_pixels, guidance=3.0, name="landscapes"
    )
