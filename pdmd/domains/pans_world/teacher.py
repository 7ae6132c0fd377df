"""The built-in teacher `pans`: a small MLP, trained by flow matching on the latents of a camera that pans (world.py).

`python -m pdmd.domains.pans_world.teacher` trains the shipped weights again, in a minute. The teacher has no
text encoder: its condition has a 1 for each word of the prompt that states a factor, such as "dunes" or "night".
"""

from collections.abc import Callable, Sequence
from itertools import chain
from pathlib import Path

import torch
from safetensors.torch import load_file, save_file
from torch import Tensor, nn

from pdmd.domains.pans_world import grammar
from pdmd.domains.pans_world.decoder import decode
from pdmd.domains.pans_world.world import CELLS, FPS, FRAMES, SHAPE, TOP_SPEED, Clips, draw_clips
from pdmd.flow_model import FlowModel
from pdmd.io.checksums import check_sums, sha256

WEIGHTS = Path(__file__).with_name("teacher.safetensors")
#: The condition has a column for each of these words.
WORDS = tuple(chain.from_iterable(grammar.FACTORS.values()))
GUIDANCE = 3.0
#: The networks predict x0, which gives a velocity when it is divided by t. Below this t they are not trained.
MIN_T = 0.05
UPDATES, BATCH, LEARNING_RATE = 6000, 128, 4e-3
# The probabilities that a training prompt ...
EMPTY_SHARE = 0.15  # is empty, for CFG
OPEN_SHARE = 0.1  # leaves out a given factor of the scene
HEADING_SHARE = 0.3  # has the heading, which says where the camera starts


class Mlp(nn.Module):
    """A residual MLP on the flattened latent. Its head predicts x0, and `forward` returns the velocity."""

    def __init__(self, width: int = 128, depth: int = 3) -> None:
        super().__init__()
        self.embed = nn.Linear((FRAMES + 1) * CELLS, width)
        self.embed_condition = nn.Sequential(nn.Linear(1 + len(WORDS), width), nn.SiLU(), nn.Linear(width, width))
        self.blocks = nn.ModuleList(
            nn.Sequential(nn.LayerNorm(width), nn.Linear(width, width), nn.SiLU(), nn.Linear(width, width))
            for _ in range(depth)
        )
        self.head = nn.Linear(width, (FRAMES + 1) * CELLS)

    def forward(self, x: Tensor, t: Tensor, cond: Tensor) -> Tensor:
        hidden = self.embed(x.flatten(1))
        context = self.embed_condition(with_time(cond, t))
        for block in self.blocks:
            hidden = hidden + block(hidden + context)
        return velocity(x, self.head(hidden).view_as(x), t)


def with_time(cond: Tensor, t: Tensor) -> Tensor:
    """Return the condition with the noise level t, scaled to [-2, 2], as an extra first column: (n, 1 + len(WORDS))."""
    return torch.cat([4 * t[:, None] - 2, cond], dim=1)


def velocity(x: Tensor, x0: Tensor, t: Tensor) -> Tensor:
    """Return the velocity at the noisy latents x that a prediction of x0 implies."""
    return (x - x0) / t.view(-1, 1, 1).clamp(min=MIN_T)


def condition(prompts: Sequence[str]) -> Tensor:
    """Return which of WORDS each prompt has, (n, len(WORDS)). Raises ValueError for a prompt of another world."""
    cond = torch.zeros(len(prompts), len(WORDS))
    for row, prompt in enumerate(prompts):
        cond[row, [WORDS.index(word) for word in grammar.parse(prompt).values()]] = 1
    return cond


def flow_model(net: nn.Module, name: str = "pans") -> FlowModel:
    """Return a network of this world as a teacher, with the world's decoder and a prompt for every scene."""
    prompts = [grammar.prompt(scene) for scene in grammar.SCENES]
    return FlowModel(
        net, SHAPE, prompts=prompts, condition=condition, to_pixels=decode, guidance=GUIDANCE, fps=FPS, name=name
    )


def load() -> FlowModel:
    """Return the built-in teacher. Raises UserError if its weights are damaged."""
    check_sums(WEIGHTS.with_suffix(".sha256"))
    with torch.device("meta"):  # no random numbers are drawn
        net = Mlp()
    net.load_state_dict(load_file(WEIGHTS), assign=True)
    return flow_model(net)


def train(network: Callable[[], nn.Module] = Mlp, top_speed: float = TOP_SPEED, updates: int = UPDATES) -> nn.Module:
    """Train a new network by flow matching, and return it. Its camera pans at up to `top_speed` cells a frame."""
    with torch.random.fork_rng(devices=[]):
        torch.default_generator.manual_seed(0)
        net = network()
    rng = torch.Generator().manual_seed(0)
    optimizer = torch.optim.Adam(net.parameters(), fused=True)
    schedule = torch.optim.lr_scheduler.OneCycleLR(optimizer, LEARNING_RATE, total_steps=updates)

    for _ in range(updates):
        clips = draw_clips(BATCH, rng, top_speed)
        cond = _training_condition(clips, rng)
        x0, eps = clips.latents, torch.randn(clips.latents.shape, generator=rng)
        t = MIN_T + (1 - MIN_T) * torch.rand(BATCH, generator=rng)
        level = t.view(-1, 1, 1)
        x_t = torch.lerp(x0, eps, level)
        # The weight t damps the errors at small t, which grow when the predicted x0 is turned into a velocity.
        loss = (level * (net(x_t, t, cond) - (eps - x0)) ** 2).mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        schedule.step()
    return net


def _training_condition(clips: Clips, rng: torch.Generator) -> Tensor:
    """Return the condition (BATCH, len(WORDS)) of prompts for the clips, from which words are dropped at random."""

    def random_mask(probability: float, columns: int = 1) -> Tensor:
        return torch.rand(BATCH, columns, generator=rng) < probability

    scenes = clips.scenes.masked_fill(random_mask(OPEN_SHARE, clips.scenes.shape[1]), 0)
    headings = clips.headings.masked_fill(~random_mask(HEADING_SHARE), 0)
    return torch.cat([scenes, headings], dim=1).masked_fill(random_mask(EMPTY_SHARE), 0)


if __name__ == "__main__":
    save_file(train().state_dict(), WEIGHTS)
    WEIGHTS.with_suffix(".sha256").write_text(f"{sha256(WEIGHTS)}  {WEIGHTS.name}\n")
