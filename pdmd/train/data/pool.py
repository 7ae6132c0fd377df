"""The pool: cached samples of the student's frozen experts, from which a later phase of training starts.

A pool consists of blocks, and each block is sampled from its own random stream. The streams depend only on the seed,
the phase and the training step, so a resumed run has the same pool.

The setting `pool` is the number of samples. By default a block is a batch, and each training step replaces the oldest
block. With `pool_refresh`, the whole pool is replaced every `pool_refresh` steps instead, or never if that is 0.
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
    """The cached samples of one phase.

    x        the samples (n, ...), on the teacher's device
    rows     the index of each sample's prompt (n,), on the CPU
    streams  for each block, the key of the random stream that it was sampled from
    """

    x: Tensor
    rows: Tensor
    streams: list[tuple[int, ...]]

    def draw(self, count: int, rng: torch.Generator) -> tuple[Tensor, Tensor]:
        """Return `count` samples, drawn at random with replacement, and the indices of their prompts."""
        index = torch.randint(len(self.x), (count,), generator=rng)
        return self.x[index], self.rows[index]

    def outdated_blocks(self, keys: Sequence[tuple[int, ...]]) -> Sequence[int]:
        return [i for i, key in enumerate(keys) if self.streams[i] != key]

    def replace(
        self, blocks: Sequence[int], x: Tensor, prompt_indices: Tensor, block_size: int, keys: list[tuple[int, ...]]
    ) -> None:
        """Overwrite the blocks with these indices with the new samples x. `keys` are those of all blocks afterwards."""
        for i, block, indices in zip(blocks, x.split(block_size), prompt_indices.split(block_size), strict=True):
            span = slice(i * block_size, i * block_size + len(block))
            self.x[span], self.rows[span] = block, indices
        self.streams = keys


def has_pool(config: Config, phase: Phase) -> bool:
    """Return whether a phase starts from a pool. That needs earlier phases whose experts are frozen, and `pool` > 0."""
    plan = config.plan()
    earlier_experts = {earlier.expert for earlier in plan.before(phase)}
    experts_in_training: set[int] = set()
    for stage_phases in plan.stages:
        if phase in stage_phases:
            experts_in_training.update(trained.expert for trained in stage_phases)
    return bool(earlier_experts and config.pool and earlier_experts.isdisjoint(experts_in_training))


def block_sizes(config: Config) -> list[int]:
    """Return the number of samples in each block. With `pool_refresh`, the last block may be smaller."""
    if config.pool_refresh is None:
        return [config.batch] * math.ceil(config.pool / config.batch)
    return [min(BLOCK, config.pool - start) for start in range(0, config.pool, BLOCK)]


def block_keys(config: Config, step: int, earlier_draws: int) -> list[tuple[int, ...]]:
    """Return the key of each block's random stream at a step. A block is sampled again whenever its key changes.

    By default a key is a serial number. `earlier_draws` counts the earlier steps that took samples from the pool, and
    each of these steps gave the oldest block the next number. For example, with three blocks:

        earlier_draws   0          1          2
        keys            3, 1, 2    3, 4, 2    3, 4, 5

    With `pool_refresh`, a key is the number of refills so far together with the index of the block's first sample.
    """
    block_count = len(block_sizes(config))
    if config.pool_refresh is None:
        newest_key = block_count + earlier_draws
        ages = [(newest_key - i) % block_count for i in range(block_count)]
        return [(newest_key - age,) for age in ages]
    refills = step // config.pool_refresh if config.pool_refresh else 0
    return [(refills, i * BLOCK) for i in range(block_count)]
