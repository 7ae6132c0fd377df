"""Makes the samples and prompts that each training step starts from.

Phased DMD splits the student's sampling steps into phases, and trains a network (an "expert") for each in turn. The
first phase starts from noise. A later phase starts from what the frozen earlier experts make of noise. Sampling that
anew for each update is slow (`fresh_starts`), so such samples are usually cached in a "pool" (`refill_pool`). A pool
consists of blocks. Each block has a key, which seeds its noise, and it is sampled again when its key changes.

A run may train on several sizes, and a video model also on single frames ("stills"). A "bucket" is one such shape: a
number of frames and the index of a size. Each step trains on one bucket, and each bucket has its prompts and its pool.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

import torch
from torch import Tensor, nn

from pdmd.config import Config
from pdmd.distributed import processes
from pdmd.distributed.processes import RowSplit
from pdmd.draw import Batch, Stream, random_stream
from pdmd.errors import during
from pdmd.io.console.progress import Bars, no_bars
from pdmd.io.prompt_files.prompt_file import Log
from pdmd.plan import Phase
from pdmd.rollout import simulate
from pdmd.teachers import Cond, Prompts, Teacher
from pdmd.train.data.prompt_images import Cropped, crops_for_each_size
from pdmd.train.data.sizes import Bucket, parse_sizes, size_index_of_step
from pdmd.train.data.training_prompts import EncodedPrompts, LazyConditions, checksum, encode_prompts, prompts_of
from pdmd.trainer import Trainer

#: The size of a pool's block if `pool_refresh` is set.
BLOCK = 64


class Batches:
    """Holds a run's encoded prompts, and draws the noise or the earlier phases' samples that a batch starts from."""

    def __init__(self, teacher: Teacher, config: Config, warn: Log | None = None, resumed_sha256: str = "") -> None:
        """Read the run's prompts, and encode each of them once. All ranks must call this.

        `warn` gets warnings about the prompts. If it is given, slow encoding also shows a progress bar. For a resumed
        run, `resumed_sha256` is the checksum of the prompts that the run began with.
        """
        self.teacher, self.config, self.plan = teacher, config, config.plan()
        micro_batch_size = config.rows_at_once(processes.world_size()) if samples_in_micro_batches(config) else None
        #: How the samples of a batch are split over the ranks, and into micro-batches.
        self.split = RowSplit(config.context, micro_batch_size)
        #: Whether every `image_every`-th step trains on single frames instead of clips.
        self.with_stills = trains_on_stills(config, teacher)
        prompts_by_frames = prompts_of(config, teacher, frame_counts(config, teacher), warn, resumed_sha256)
        #: The checksum of all prompts and first frames.
        self.sha256 = checksum(prompts_by_frames.values())
        #: The teacher at each of the run's sizes.
        self.sized_teachers = teachers_at_sizes(config, teacher)
        #: The prompts of each bucket.
        self.encoded_prompts: dict[Bucket, EncodedPrompts] = {}
        show_progress = bool(warn) and processes.rank() == 0
        for frames, prompts in prompts_by_frames.items():
            for size_index, sized_teacher in enumerate(self.sized_teachers):
                self.encoded_prompts[Bucket(frames, size_index)] = self._encode(prompts, sized_teacher, show_progress)
        #: The bucket of each step so far; a cache for `_count_earlier_steps`.
        self._step_buckets: list[Bucket] = []
        #: Makes a progress bar while a large pool is sampled.
        self.bars: Bars = no_bars

    def _encode(self, prompts: Prompts, sized_teacher: Teacher, show_progress: bool) -> EncodedPrompts:
        """Return the encoded prompts of a bucket.

        Buckets with equal prompts usually share one encoding. But if the prompts have first frames and the run sets
        `sizes`, these are cropped to each bucket's size, so each bucket is encoded by itself.
        """
        if prompts.images and crops_for_each_size(self.config, self.teacher):
            cropped = Cropped(prompts.images, *sized_teacher.size)
            return encode_prompts(sized_teacher, Prompts(prompts.texts, cropped), show_progress)
        for encoded in self.encoded_prompts.values():
            if encoded.prompts == prompts:
                return encoded
        return encode_prompts(self.teacher, prompts, show_progress)

    @property
    def main_prompts(self) -> EncodedPrompts:
        """The prompts for samples of the teacher's own size and length."""
        return self.encoded_prompts[Bucket(self.teacher.frames)]

    def bucket(self, step: int) -> Bucket:
        """Return the bucket that a step trains on: its size, and its number of frames, which is 1 or the teacher's."""
        every = self.config.image_every
        is_on_stills = self.with_stills and step % every == every - 1
        frames = 1 if is_on_stills else self.teacher.frames
        return Bucket(frames, size_index_of_step(self.config, step))

    def _count_earlier_steps(self, bucket: Bucket, step: int) -> int:
        """Return how many of the steps before `step` trained on this bucket."""
        for new_step in range(len(self._step_buckets), step):
            self._step_buckets.append(self.bucket(new_step))
        return self._step_buckets[:step].count(bucket)

    def own_rows(self, batch: Batch) -> Batch:
        """Return this rank's share of a batch. If the batch has LazyConditions, this reads the share's conditions."""
        return batch[self.split.own(len(batch))]

    def fresh_starts(
        self, experts: Sequence[nn.Module], earlier_phases: tuple[Phase, ...], bucket: Bucket, rng: torch.Generator
    ) -> tuple[Tensor, Tensor]:
        """Return a batch of new samples (batch, ...) at the end of the `earlier_phases`, and their prompts' indices."""
        z, prompt_indices = self._noise(self.config.batch, bucket, rng)
        return self._simulate(experts, earlier_phases, z, prompt_indices, bucket, len(z)), prompt_indices

    def _noise(self, n: int, bucket: Bucket, rng: torch.Generator) -> tuple[Tensor, Tensor]:
        """Return noise (n, ...) at the plan's first noise level, and the index of a random prompt for each sample."""
        z = self.sized_teachers[bucket.size_index].initial_noise(n, self.plan.grid[0], rng, bucket.frames)
        return z, torch.randint(len(self.encoded_prompts[bucket].prompts), (n,), generator=rng)

    def _simulate(
        self,
        experts: Sequence[nn.Module],
        earlier_phases: tuple[Phase, ...],
        z: Tensor,
        prompt_indices: Tensor,
        bucket: Bucket,
        block_size: int,
    ) -> Tensor:
        """Run the noise z (n, ...) through the `earlier_phases`, and return the resulting samples (n, ...).

        All samples pass through one expert before the next, so an offloaded expert moves to the device only once.

        Each block of `block_size` samples is run by itself, because rounding can depend on the other samples in a
        batch. So a block of the pool is the same whether it is sampled alone or with the whole pool, as after resuming.
        """
        prompts = self.encoded_prompts[bucket]
        prompt_index_blocks = prompt_indices.split(block_size)
        block_count = math.ceil(len(z) / block_size)
        bars = self.bars if block_count > 1 else no_bars  # a single block is quick
        phase_bars = bars("samples for the next phase", [block_count] * len(earlier_phases))
        for phase, update_bar in zip(earlier_phases, phase_bars, strict=True):
            run_phase = partial(simulate, self.teacher.velocity, experts, (phase,))
            blocks: list[Tensor] = []
            with self.teacher.hold(experts[phase.expert]):
                for block, block_prompt_indices in zip(z.split(block_size), prompt_index_blocks, strict=True):
                    update_bar(len(blocks), block_count)
                    if processes.world_size() > 1:
                        cond: Cond | LazyConditions = LazyConditions(prompts, block_prompt_indices)
                    else:
                        cond = prompts.read(block_prompt_indices)
                    blocks.append(self.split.sample(run_phase, block, cond))
            update_bar(block_count, block_count)
            z = torch.cat(blocks)
        return z

    def refill_pool(
        self, cached: Pool | None, trainer: Trainer, earlier_phases: tuple[Phase, ...], bucket: Bucket
    ) -> Pool:
        """Return the pool that the trainer's next update draws from.

        `cached` is the bucket's pool so far, whose outdated blocks are sampled again and replaced in place. If `cached`
        is None, all blocks are sampled.
        """
        earlier_draws = self._count_earlier_steps(bucket, trainer.done)
        block_keys = _block_keys(self.config, trainer.done, earlier_draws)
        block_sizes = _block_sizes(self.config)
        outdated = cached.outdated_blocks(block_keys) if cached else range(len(block_keys))
        if cached and not outdated:
            return cached

        # A size index of 0 is left out of the seed, so that the first size gets the same noise as in a run with only
        # one size.
        bucket_key = bucket if bucket.size_index else (bucket.frames,)
        noise_blocks, prompt_index_blocks = [], []
        for i in outdated:
            rng = random_stream(self.config.seed, Stream.POOL, trainer.stage, *bucket_key, *block_keys[i])
            block_noise, block_prompt_indices = self._noise(block_sizes[i], bucket, rng)
            noise_blocks.append(block_noise)
            prompt_index_blocks.append(block_prompt_indices)
        z, prompt_indices = torch.cat(noise_blocks), torch.cat(prompt_index_blocks)
        with during("sampling for the next phase"):
            x = self._simulate(trainer.experts, earlier_phases, z, prompt_indices, bucket, block_sizes[0])

        if cached is None:
            return Pool(x, prompt_indices, block_keys)
        cached.replace(outdated, x, prompt_indices, block_sizes[0], block_keys)
        return cached


def samples_in_micro_batches(config: Config) -> bool:
    """Return whether a run saves memory, so that sampling for the pool and for validation uses micro-batches too."""
    return config.accumulate > 1 or config.checkpointing


def trains_on_stills(config: Config, teacher: Teacher) -> bool:
    """Return whether a run on a video model trains some of its steps on single frames."""
    return config.image_every > 0 and teacher.frames > 1 and not teacher.first_frames


def frame_counts(config: Config, teacher: Teacher) -> list[int]:
    """Return the numbers of frames that a run's samples have: the teacher's, and 1 if it also trains on stills."""
    if trains_on_stills(config, teacher):
        return [teacher.frames, 1]
    return [teacher.frames]


def teachers_at_sizes(config: Config, teacher: Teacher) -> list[Teacher]:
    """Return the teacher at each of the run's `sizes`, or only the teacher as it is if the run sets no sizes."""
    if teacher.has_fixed_size:  # it was loaded at the run's only size
        return [teacher]
    return [teacher.at_size(*size) for size in parse_sizes(config)] or [teacher]


# The pool


@dataclass
class Pool:
    """The cached samples of one phase and one bucket.

    The setting `pool` is the number of samples. By default a block is a batch, and each training step replaces the
    oldest block. With `pool_refresh`, the whole pool is replaced every `pool_refresh` steps instead, or never if that
    is 0. A block's noise depends only on the seed, the phase and the block's key, so a resumed run has the same pool.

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


def _block_sizes(config: Config) -> list[int]:
    """Return the number of samples in each block. With `pool_refresh`, the last block may be smaller."""
    if config.pool_refresh is None:
        return [config.batch] * math.ceil(config.pool / config.batch)
    return [min(BLOCK, config.pool - start) for start in range(0, config.pool, BLOCK)]


def _block_keys(config: Config, step: int, earlier_draws: int) -> list[tuple[int, ...]]:
    """Return the key of each block's random stream at a step. A block is sampled again whenever its key changes.

    By default a key is a serial number. `earlier_draws` counts the earlier steps that took samples from the pool, and
    each of these steps gave the oldest block the next number. For example, with three blocks:

        earlier_draws   0          1          2
        keys            3, 1, 2    3, 4, 2    3, 4, 5

    With `pool_refresh`, a key is the number of refills so far together with the index of the block's first sample.
    """
    block_count = len(_block_sizes(config))
    if config.pool_refresh is None:
        newest_key = block_count + earlier_draws
        ages = [(newest_key - i) % block_count for i in range(block_count)]
        return [(newest_key - age,) for age in ages]
    refills = step // config.pool_refresh if config.pool_refresh else 0
    return [(refills, i * BLOCK) for i in range(block_count)]
