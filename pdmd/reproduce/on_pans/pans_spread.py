"""Measures the diversity of a model of the toy world `pans`: how much do the clips of one prompt differ?

In `pans`, a camera turns in a circular panorama. A latent has a row for each frame, which is a ring of CELLS cells with
a bright spot where the camera points. A last row selects the scene. A "path" is the spot's position in each frame, and
"blur" is the rows' distance from perfect spots.

The latents give the camera's true path, so the true diversity is known. The measures of the Phased DMD paper, LPIPS and
DINOv2's similarity, look at the middle frames of the decoded clips instead. `draw_latents` samples a model, and
`spread_and_lpips` and `similarity` measure those latents, as reports/paper/protocol-diversity.md defines it.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import cycle
from typing import Any

import numpy as np
import torch
from torch import Tensor

from pdmd.benchmark.metrics.common.arithmetic import pair_mean
from pdmd.benchmark.metrics.diversity.seeds_alike import seeds_alike
from pdmd.benchmark.metrics.world.fidelity import fidelity
from pdmd.benchmark.suites import DIVERSITY, load_prompts
from pdmd.domains.pans import PansReader
from pdmd.domains.pans_world import grammar
from pdmd.domains.pans_world.decoder import decode
from pdmd.domains.pans_world.world import CELLS, FRAMES, HEADINGS, TOP_SPEED, path_and_blur, spot, velocity_of, wrapped
from pdmd.sample import Sampler

from ..on_sprites.replicates import Values
from .pans_worlds import PANS, World

#: The number of clips per prompt whose latents are measured.
LATENT_CLIPS = 512
#: How many of these clips are also decoded, for a student and for the teacher.
STUDENT_CLIPS, TEACHER_CLIPS = 8, 32
#: A student's noise seeds begin at its training seed times this number. The teacher's begin at 0.
NOISES = 100_000
MIDDLE = FRAMES // 2
#: To count modes, velocities are rounded to multiples of this, in cells a frame.
VELOCITY_STEP = 0.5


def spread_and_lpips(latents: dict[str, Tensor], decoded: int, lpips: Any) -> Values:
    """Return the measures of a model's latents, which are given by prompt. Each measure is a mean over the prompts.

    LPIPS and fidelity (prompt accuracy) use the pixels of each prompt's first `decoded` clips. The other measures use
    the true paths and the blur of all clips. `lpips` is the benchmark's LPIPS network.
    """
    reader = PansReader()
    by_prompt = []
    for prompt, x in latents.items():
        path, blur = path_and_blur(x)
        clips, perfect_clips = as_clips(x[:decoded]), as_clips(without_blur(x[:decoded]))
        values = {
            "lpips": pair_mean(lpips.distances(clips[:, MIDDLE])),
            "lpips_without_blur": pair_mean(lpips.distances(perfect_clips[:, MIDDLE])),
            "fidelity": float(np.mean([fidelity(reader, prompt, reader.read(clip)) for clip in clips])),
            "modes": effective_modes(path),
            "first_spread": spread(path[:, 0]),
            "middle_spread": spread(path[:, MIDDLE]),
            "velocity_spread": spread(velocity_of(path)),
            "speed": float(velocity_of(path).abs().mean()),
            "blur": float(blur.mean()),
        }
        by_prompt.append(values)
    means = {}
    for measure in by_prompt[0]:
        means[measure] = float(np.mean([values[measure] for values in by_prompt]))
    return means


def similarity(latents: dict[str, Tensor], dinov2: Any) -> Values:
    """Return the mean cosine of DINOv2's embeddings between the middle frames of each prompt's clips."""
    by_prompt = []
    for x in latents.values():
        embeddings = dinov2.embed(as_clips(x)[:, MIDDLE])
        by_prompt.append(dict(enumerate(embeddings)))  # `seeds_alike` takes a prompt's embeddings by seed
    return {"dinov2_similarity": float(seeds_alike(by_prompt).mean())}


def prompts_of(world: World, limit: int | None) -> list[str]:
    """Return the diversity suite's prompts.

    In a world with headings, each prompt also says where the camera starts: north, east, south and west in turn.
    """
    texts = [prompt.text for prompt in load_prompts(DIVERSITY, PANS.name, limit=limit).prompts]
    if not world.headings:
        return texts
    prompts = []
    for text, heading in zip(texts, cycle(grammar.FACTORS["heading"])):
        prompts.append(grammar.prompt(grammar.parse(text) | {"heading": heading}))
    return prompts


def draw_latents(model: Sampler, prompts: Sequence[str], seed: int, count: int) -> dict[str, Tensor]:
    """Sample `count` latents for each prompt. The model's training `seed` decides which noise seeds they get."""
    latents = {}
    for number, prompt in enumerate(prompts):
        first = NOISES * seed + LATENT_CLIPS * number
        latents[prompt] = model.latents([prompt] * count, range(first, first + count))
    return latents


def as_clips(latents: Tensor) -> np.ndarray:
    """Return the decoded clips, uint8 (n, FRAMES, H, W, 3)."""
    return (255 * decode(latents)).round().byte().permute(0, 2, 3, 4, 1).numpy()


def without_blur(latents: Tensor) -> Tensor:
    """Return the latents with each frame replaced by the nearest perfect frame.

    The decoder would also mix several scenes if the last row were unclear. That row goes through a softmax, so it is
    scaled up here until only one scene is left.
    """
    path, _ = path_and_blur(latents)
    return torch.cat([spot(path), 1e4 * latents[:, FRAMES:]], dim=1)


def effective_modes(path: Tensor) -> float:
    """Return the effective number of modes among paths (n, FRAMES), which is the exponential of their entropy.

    A path's mode is the quarter of the ring in which it starts, together with its rounded velocity. For example, paths
    that fall evenly into four modes give 4.
    """
    quarter = (path[:, 0] * HEADINGS / CELLS).floor()  # HEADINGS is 4, and the ring has CELLS cells
    velocity = (velocity_of(path).clamp(-TOP_SPEED, TOP_SPEED) / VELOCITY_STEP).round()
    _, counts = torch.stack([quarter, velocity], dim=1).long().unique(dim=0, return_counts=True)
    return float(torch.special.entr(counts / len(path)).sum().exp())


def spread(values: Tensor) -> float:
    """Return the mean distance between two of the values (n,), taken the short way round the ring."""
    return pair_mean(wrapped(values[:, None] - values).abs().numpy())
