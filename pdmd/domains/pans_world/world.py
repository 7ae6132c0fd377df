"""The latents of the test world `pans`, in which a camera pans over a circular panorama.

A clip's latent has the shape (FRAMES + 1, CELLS). Each of the first FRAMES rows is a ring of cells, with a bright spot
where the camera points in that frame. The last row holds the scene, as a one-hot code for each of its factors: land,
sky, season and time. The motion is independent of the scene.
"""

from dataclasses import dataclass

import torch
from torch import Tensor
from torch.nn.functional import one_hot

from pdmd.domains.pans_world.grammar import FACTORS, SCENE_FACTORS

FRAMES, CELLS, FPS = 6, 16, 8
SHAPE = (FRAMES + 1, CELLS)
#: The standard deviation of the spot, in cells.
SPOT_WIDTH = 1.2
#: The value that stands for 1 in the scene's one-hot codes. It is low so that CFG, which acts on these codes, does not
#: dominate the gradient.
CODE_HEIGHT = 0.5
#: This share of the clips stands still. The others pan left or right, at a constant speed of up to TOP_SPEED cells a
#: frame.
STILL_SHARE, TOP_SPEED = 0.3, 2.0
#: The number of values of each factor, in the order of their codes.
SCENE_SIZES = [len(values) for values in SCENE_FACTORS.values()]
#: The number of headings. A heading, such as north, is the quarter of the ring in which the camera starts.
HEADINGS = len(FACTORS["heading"])


@dataclass(frozen=True)
class Clips:
    """A batch of true clips, with what a prompt can say about them.

    `latents` is (n, *SHAPE). `scenes` has the one-hot codes of the scene's factors side by side, (n, sum(SCENE_SIZES)).
    `headings` is one-hot, (n, HEADINGS).
    """

    latents: Tensor
    scenes: Tensor
    headings: Tensor


def wrapped(distance: Tensor) -> Tensor:
    """Return a signed distance in cells, taken the short way round the ring. For example, 15 becomes -1."""
    return (distance + CELLS / 2) % CELLS - CELLS / 2


def spot(position: Tensor) -> Tensor:
    """Return the perfect row (..., CELLS) of a camera at `position` (...), in cells.

    The row is a Gaussian bump, scaled to a mean of about 0 and a variance of about 1.
    """
    distance = wrapped(torch.arange(CELLS) - position[..., None])
    return 4 * torch.exp(-0.5 * (distance / SPOT_WIDTH) ** 2) - 0.75


def draw_clips(n: int, rng: torch.Generator, top_speed: float = TOP_SPEED) -> Clips:
    """Return n random clips of the world."""
    moves = torch.rand(n, generator=rng) > STILL_SHARE
    max_speed = torch.where(moves, top_speed, 0.0)
    velocity = max_speed * (2 * torch.rand(n, generator=rng) - 1)
    start = CELLS * torch.rand(n, generator=rng)
    path = start[:, None] + velocity[:, None] * torch.arange(FRAMES)
    codes = [one_hot(torch.randint(size, (n,), generator=rng), size) for size in SCENE_SIZES]
    scenes = torch.cat(codes, dim=1).float()
    quarter = (start * HEADINGS / CELLS).long() % HEADINGS
    latents = torch.cat([spot(path), CODE_HEIGHT * scenes[:, None]], dim=1)
    return Clips(latents, scenes, one_hot(quarter, HEADINGS).float())


def path_and_blur(latents: Tensor) -> tuple[Tensor, Tensor]:
    """Return the camera's true positions (n, FRAMES) in cells, and each clip's blur (n,).

    Each frame's row is matched with the nearest perfect row, which gives the position. The blur is the RMS distance
    between a clip's rows and these perfect rows.
    """
    candidates = torch.arange(0, CELLS, 0.02)
    distances, nearest = torch.cdist(latents[:, :FRAMES].cpu(), spot(candidates)).min(-1)
    return candidates[nearest], (distances.square().mean(1) / CELLS).sqrt()


def velocity_of(path: Tensor) -> Tensor:
    """Return the velocity (n,) of paths (n, FRAMES), in cells a frame.

    The velocity is the net displacement divided by the number of steps, because blur makes a spot jitter, and jitter is
    not motion.
    """
    return wrapped(path.diff(dim=1)).mean(1)


def speed_and_blur(latents: Tensor) -> tuple[Tensor, Tensor]:
    """Return the true speed of each clip in cells a frame, and its blur, both (n,)."""
    path, blur = path_and_blur(latents)
    return velocity_of(path).abs(), blur
