"""Samples of the frozen experts that a later phase starts from, stored in a pool.

A pool depends only on the seed, the phase and the step, so a resumed run has the same one. It consists of blocks, each
from a random stream of its own. Usually a block is a batch, and each step draws a new one in place of the oldest.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import torch
from torch import Tensor

from pdmd.config import Config
from pdmd.plan import Phase

#: Samples in a block that is not a batch.
BLOCK = 64


@dataclass
class Pool:
    """The samples `x`, on the teacher's device. On the CPU, the number of each one's prompt, and the random stream of
    each block."""

    x: Tensor
    rows: Tensor
    streams: list[tuple[int, ...]]

    def draw(self, count: int, rng: torch.Generator) -> tuple[Tensor, Tensor]:
        """Some samples, and the numbers of their prompts."""
        index = torch.randint(len(self.x), (count,), generator=rng)
        return self.x[index], self.rows[index]

    def replace(self, blocks: Sequence[int], x: Tensor, rows: Tensor, size: int) -> None:
        """Put new samples into these blocks, which have `size` samples each."""
        for i, part, some in zip(blocks, x.split(size), rows.split(size), strict=True):
            at = slice(i * size, i * size + len(part))
            self.x[at], self.rows[at] = part, some


def has_pool(config: Config, phase: Phase) -> bool:
    """Whether the samples that a phase starts from are stored: the experts before it no longer change."""
    plan = config.plan()
    before = {p.expert for p in plan.before(phase)}
    in_training = {p.expert for phases in plan.stages if phase in phases for p in phases}
    return bool(before and config.pool and not in_training & before)


def block_sizes(config: Config) -> list[int]:
    """How many samples each block has. All have as many, but the last one may have fewer if it is not a batch."""
    if config.pool_refresh is None:
        return [config.batch] * -(-config.pool // config.batch)
    return [min(BLOCK, config.pool - start) for start in range(0, config.pool, BLOCK)]


def streams(config: Config, step: int, drawn: int) -> list[tuple[int, ...]]:
    """The random stream of each block at a step. `drawn` counts the steps before it that took samples from the pool."""
    blocks = len(block_sizes(config))
    if config.pool_refresh is not None:
        return [(step // config.pool_refresh if config.pool_refresh else 0, i * BLOCK) for i in range(blocks)]
    newest = blocks + drawn
    return [(newest - (newest - i) % blocks,) for i in range(blocks)]
