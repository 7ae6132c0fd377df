"""Makes the samples and prompts that each training step starts from.

The first phase starts from noise. A later phase starts from what the earlier experts make of noise, which usually comes
from the pool. `rows` always holds the index of each sample's prompt.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import partial

import torch
from torch import Tensor, nn

from pdmd.config import Config
from pdmd.distributed import processes
from pdmd.distributed.processes import RowSplit
from pdmd.draw import EVERYWHERE, Batch, Stream, draw_t, random_stream
from pdmd.errors import during
from pdmd.io.progress import Bars, no_bars
from pdmd.plan import Phase
from pdmd.prompt_files.prompt_file import Log
from pdmd.rollout import simulate
from pdmd.teachers import Cond, Prompts, Teacher, expert_at
from pdmd.train import pool
from pdmd.train.pool import Pool
from pdmd.train.prompt_images import Cropped, crops_images
from pdmd.train.sizes import Bucket, parse_sizes, size_of_step
from pdmd.train.training_prompts import EncodedPrompts, LazyConditions, checksum, encode_prompts, prompts_of
from pdmd.trainer import Trainer


class Batches:
    """Holds a run's encoded prompts, and draws the noise or the earlier phases' samples that a batch starts from."""

    def __init__(self, teacher: Teacher, config: Config, warn: Log | None = None, resumed_sha256: str = "") -> None:
        """Read the run's prompts, and encode each of them once. All ranks must call this.

        `warn` gets warnings about the prompts. If it is given, slow encoding also shows a progress bar. For a resumed
        run, `resumed_sha256` is the checksum of the prompts that the run began with.
        """
        self.teacher, self.config, self.plan = teacher, config, config.plan()
        saves_memory = config.accumulate > 1 or config.checkpointing  # then sampling uses micro-batches, too
        micro_batch_size = config.rows_at_once(processes.world_size()) if saves_memory else None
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
        if prompts.images and crops_images(self.config, self.teacher):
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
        return Bucket(frames, size_of_step(self.config, step))

    def _count_earlier_steps(self, bucket: Bucket, step: int) -> int:
        """Return how many of the steps before `step` trained on this bucket."""
        for new_step in range(len(self._step_buckets), step):
            self._step_buckets.append(self.bucket(new_step))
        return self._step_buckets[:step].count(bucket)

    def draw_expert_level(self, phase: Phase, *step: int) -> float | None:
        """Return a random noise level, which chooses the one expert of the teacher that a training step uses.

        A teacher such as Wan2.2 has several experts, and the critic may have a network for each (`fake_experts`). A
        step then draws all its t from one expert's range (`expert_range`), so that no other expert has to be loaded.
        In any other run, this returns None.

        The numbers in `step` identify the step, and seed the choice.
        """
        has_critic_per_expert = self.config.fake_experts and self.teacher.bounds
        if not has_critic_per_expert:
            return None
        rng = random_stream(self.config.seed, Stream.TEACHER_EXPERT, *step)
        # `phase.floor` is the lowest t that the phase trains on, and `draw_t` already raises t to it. But it does so in
        # float32, where 0.9 becomes 0.89999998, so the floor is applied again.
        return max(float(draw_t(self.plan, phase, torch.empty(1), rng)), phase.floor)

    def own_rows(self, batch: Batch) -> Batch:
        """Return this rank's share of a batch. If the batch has LazyConditions, this reads the share's conditions."""
        return batch[self.split.own(len(batch))]

    def fresh_starts(
        self, experts: Sequence[nn.Module], before: tuple[Phase, ...], bucket: Bucket, rng: torch.Generator
    ) -> tuple[Tensor, Tensor]:
        """Return a batch of new samples (batch, ...) at the end of the phases `before`, and their prompts' indices."""
        z, rows = self._noise(self.config.batch, bucket, rng)
        return self._simulate(experts, before, z, rows, bucket, len(z)), rows

    def _noise(self, n: int, bucket: Bucket, rng: torch.Generator) -> tuple[Tensor, Tensor]:
        """Return noise (n, ...) at the plan's first noise level, and the index of a random prompt for each sample."""
        z = self.sized_teachers[bucket.size].initial_noise(n, self.plan.grid[0], rng, bucket.frames)
        return z, torch.randint(len(self.encoded_prompts[bucket].prompts), (n,), generator=rng)

    def _simulate(
        self,
        experts: Sequence[nn.Module],
        before: tuple[Phase, ...],
        z: Tensor,
        rows: Tensor,
        bucket: Bucket,
        block_size: int,
    ) -> Tensor:
        """Run the noise z (n, ...) through the phases `before`, and return the resulting samples (n, ...).

        All samples pass through one expert before the next, so an offloaded expert moves to the device only once.

        Each block of `block_size` samples is run by itself, because rounding can depend on the other samples in a
        batch. So a block of the pool is the same whether it is sampled alone or with the whole pool, as after resuming.
        """
        prompts = self.encoded_prompts[bucket]
        block_count = math.ceil(len(z) / block_size)
        bars = self.bars if block_count > 1 else no_bars  # a single block is quick
        phase_bars = bars("samples for the next phase", [block_count] * len(before))
        for phase, show_progress in zip(before, phase_bars, strict=True):
            run_phase = partial(simulate, self.teacher.velocity, experts, (phase,))
            blocks: list[Tensor] = []
            with self.teacher.hold(experts[phase.expert]):
                for block, block_rows in zip(z.split(block_size), rows.split(block_size), strict=True):
                    show_progress(len(blocks), block_count)
                    if processes.world_size() > 1:
                        cond: Cond | LazyConditions = LazyConditions(prompts, block_rows)
                    else:
                        cond = prompts.read(block_rows)
                    blocks.append(self.split.sample(run_phase, block, cond))
            show_progress(block_count, block_count)
            z = torch.cat(blocks)
        return z

    def refill_pool(self, cached: Pool | None, trainer: Trainer, before: tuple[Phase, ...], bucket: Bucket) -> Pool:
        """Return the pool that the trainer's next update draws from.

        The pool is renewed as training goes on, and has to be the same in a resumed run. So it consists of blocks of
        samples, and each block's noise is seeded by a key, called its "stream". `pool.streams` says which key each
        block should have at a step. A block that was sampled with another key is outdated.

        `cached` is the bucket's pool so far, whose outdated blocks are sampled again and replaced in place. If `cached`
        is None, all blocks are sampled. `before` are the phases that make the samples.
        """
        earlier_draws = self._count_earlier_steps(bucket, trainer.done)
        streams = pool.streams(self.config, trainer.done, earlier_draws)
        block_sizes = pool.block_sizes(self.config)
        outdated = [i for i, stream in enumerate(streams) if cached is None or cached.streams[i] != stream]
        if cached and not outdated:
            return cached

        # Sample these blocks, each from the noise of its stream. `bucket.size` is an index into the run's sizes. The
        # index 0 is left out of the seed, so that the first size gets the same noise as in a run with only one size.
        bucket_key = bucket if bucket.size else (bucket.frames,)
        noise_blocks, row_blocks = [], []
        for i in outdated:
            rng = random_stream(self.config.seed, Stream.POOL, trainer.stage, *bucket_key, *streams[i])
            block_noise, block_rows = self._noise(block_sizes[i], bucket, rng)
            noise_blocks.append(block_noise)
            row_blocks.append(block_rows)
        z, rows = torch.cat(noise_blocks), torch.cat(row_blocks)
        with during("sampling for the next phase"):
            x = self._simulate(trainer.experts, before, z, rows, bucket, block_sizes[0])

        # Put them into the pool.
        if cached is None:
            return Pool(x, rows, streams)
        cached.replace(outdated, x, rows, block_sizes[0])
        cached.streams = streams
        return cached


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
