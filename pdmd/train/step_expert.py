"""Chooses the one expert of the teacher that a training step uses.

A teacher such as Wan2.2 has several experts, and the critic may have a network for each (`fake_experts`). A step then
draws all its t from one expert's range, so that no other expert has to be loaded.
"""

from __future__ import annotations

from collections.abc import Sequence

import torch

from pdmd.config import Config
from pdmd.draw import EVERYWHERE, Stream, draw_t, random_stream
from pdmd.plan import Phase, expert_at


def draw_expert_level(config: Config, bounds: Sequence[float], phase: Phase, stage: int, step: int) -> float | None:
    """Return a random noise level, which chooses the step's expert; None unless the critic has a network for each."""
    has_critic_per_expert = config.fake_experts and bounds
    if not has_critic_per_expert:
        return None
    rng = random_stream(config.seed, Stream.TEACHER_EXPERT, stage, step)
    # `phase.floor` is the lowest t that the phase trains on, and `draw_t` already raises t to it. But it does so in
    # float32, where 0.9 becomes 0.89999998, so the floor is applied again.
    return max(float(draw_t(config.plan(), phase, torch.empty(1), rng)), phase.floor)


def expert_range(bounds: Sequence[float], level: float | None) -> tuple[float, float]:
    """Return the lowest and the highest noise level of the teacher's expert that covers `level`.

    `bounds` are the noise levels at which the teacher changes its expert. For example, with the bounds (0.9,), the
    level 0.5 gives (0.0, 0.9). If `level` is None, the range covers all noise levels.
    """
    if level is None:
        return EVERYWHERE
    edges = (1.0, *bounds, 0.0)
    expert = expert_at(level, bounds)
    return edges[expert + 1], edges[expert]
