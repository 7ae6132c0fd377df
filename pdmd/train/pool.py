"""The pool: cached samples of the frozen experts, from which a later phase starts.

A pool depends only on the seed, the phase and the step, so a resumed run has the same pool. It consists of blocks, each
with its own random stream. By default a block is a batch, and each step replaces the oldest block.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

import torch
from torch import Tensor

from pdmd.config import Config
from pdmd.plan import Phase

#: The size of a block if `pool_refresh` is set.
BLOCK = 64


@dataclass
class Pool:
    """The samples `x`, on the teacher's device. `rows` has the index of each sample's prompt, on the CPU, and `streams`
    has the key of each block's random stream."""

    x: Tensor
    rows: Tensor
    streams: list[tuple[int, ...]]

    def draw(self, count: int, rng: torch.Generator) -> tuple[Tensor, Tensor]:
        """`count` random samples, and the indices of their prompts."""
        index = torch.randint(len(self.x), (count,), generator=rng)
        return self.x[index], self.rows[index]

    def replace(self, blocks: Sequence[int], x: Tensor, rows: Tensor, size: int) -> None:
        """Put new samples into these blocks, which have `size` samples each."""
        for i, block, block_rows in zip(blocks, x.split(size), rows.split(size), strict=True):
            span = slice(i * size, i * size + len(block))
            self.x[span], self.rows[span] = block, block_rows


def has_pool(config: Config, phase: Phase) -> bool:
    """Whether the phase starts from a pool. That requires the experts before it to be frozen."""
    plan = config.plan()
    earlier_experts = {earlier.expert for earlier in plan.before(phase)}
    experts_in_training: set[int] = set()
    for stage_phases in plan.stages:
        if phase in stage_phases:
            experts_in_training.update(trained.expert for trained in stage_phases)
    return bool(earlier_experts and config.pool and earlier_experts.isdisjoint(experts_in_training))


def block_sizes(config: Config) -> list[int]:
    """The number of samples in each block. If `pool_refresh` is set, the last block may be smaller than the others."""
    if config.pool_refresh is None:
        return [config.batch] * math.ceil(config.pool / config.batch)
    return [min(BLOCK, config.pool - start) for start in range(0, config.pool, BLOCK)]


def streams(config: Config, step: int, earlier_draws: int) -> list[tuple[int, ...]]:
    """The random stream of each block at a step. `drawn` counts the steps before it that took samples from the pool."""
    block_count = len(block_sizes(config))
    if config.pool_refresh is None:
        newest_key = block_count + earlier_draws
        ages = [(newest_key - i) % block_count for i in range(block_count)]
        return [(newest_key - age,) for age in ages]
    refills = step // config.pool_refresh if config.pool_refresh else 0
    return [(refills, i * BLOCK) for i in range(block_count)]
