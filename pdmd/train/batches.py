"""Draws the batches of a run: they start from noise, or from samples of the frozen experts."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import product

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
from pdmd.teachers import Prompts, Teacher, expert_at
from pdmd.train import pool
from pdmd.train.pool import Pool
from pdmd.train.prompt_images import Cropped
from pdmd.train.sizes import Bucket, parse_sizes, size_of_step
from pdmd.train.training_prompts import EncodedPrompts, LazyConditions, checksum, encoded, prompts_of
from pdmd.trainer import Trainer


class Batches:
    """Draws the batches of a run. Each prompt is encoded once. The first phase starts from noise. A later phase starts
    from a pool, unless the networks before it are still in training: then new samples are generated for each batch."""

    def __init__(self, teacher: Teacher, config: Config, warn: Log | None = None, resumed_sha256: str = "") -> None:
        """`warn` gets warnings about the prompts; with it, slow encoding also shows a progress bar. For a resumed run,
        `resumed_sha256` is the checksum of the prompts that it began with. All ranks must call this."""
        self.teacher, self.config, self.plan = teacher, config, config.plan()
        saves_memory = config.accumulate > 1 or config.checkpointing  # then sampling uses micro-batches, too
        self.split = RowSplit(config.context, config.rows_at_once(processes.world_size()) if saves_memory else None)
        self.with_stills = trains_on_stills(config, teacher)
        prompts = prompts_of(config, teacher, [teacher.frames, *[1] * self.with_stills], warn, resumed_sha256)
        #: The checksum of all prompts and first frames.
        self.sha256 = checksum(prompts.values())
        #: The teacher at each of the run's sizes.
        self.sized = [teacher.at_size(*size) for size in parse_sizes(config)] or [teacher]
        #: The prompts of each bucket: of each size, and of single frames too if every `image_every`-th step has those.
        self.encoded_prompts: dict[Bucket, EncodedPrompts] = {}
        show_progress = bool(warn) and processes.rank() == 0
        for frames, size in product(prompts, range(len(self.sized))):
            self.encoded_prompts[Bucket(frames, size)] = self._encode(prompts[frames], self.sized[size], show_progress)
        #: The bucket of each step so far.
        self._schedule: list[Bucket] = []
        #: Makes a progress bar while a large pool is sampled.
        self.bars: Bars = no_bars

    def _encode(self, prompts: Prompts, teacher: Teacher, show_progress: bool) -> EncodedPrompts:
        """Buckets share their encoded prompts, unless each has first frames of its own size."""
        if prompts.images and self.config.sizes:
            return encoded(teacher, Prompts(prompts.texts, Cropped(prompts.images, *teacher.size)), show_progress)
        identical = (known for known in self.encoded_prompts.values() if known.prompts == prompts)
        return next(identical, None) or encoded(self.teacher, prompts, show_progress)

    @property
    def main_prompts(self) -> EncodedPrompts:
        """The prompts for samples of the teacher's own size and length."""
        return self.encoded_prompts[Bucket(self.teacher.frames)]

    def bucket(self, step: int) -> Bucket:
        """The size that a step trains on, and its number of frames: 1, or the teacher's."""
        every = self.config.image_every
        frames = 1 if self.with_stills and step % every == every - 1 else self.teacher.frames
        return Bucket(frames, size_of_step(self.config, step))

    def _earlier_steps(self, bucket: Bucket, step: int) -> int:
        """How many of the steps before `step` trained on this bucket."""
        self._schedule += map(self.bucket, range(len(self._schedule), step))
        return self._schedule[:step].count(bucket)

    def level(self, phase: Phase, *step: int) -> float | None:
        """Pick the teacher's expert for this step, and return a noise level in its range. All t of the step then lie in
        that range, so no other expert has to be loaded. None unless the critic has a network for each expert."""
        if not (self.config.fake_experts and self.teacher.bounds):
            return None
        rng = random_stream(self.config.seed, Stream.TEACHER_EXPERT, *step)
        return max(float(draw_t(self.plan, phase, torch.empty(1), rng)), phase.floor)  # float32 rounds 0.9 down

    def own_rows(self, batch: Batch) -> Batch:
        """This rank's rows of a batch. If its conditions are lazy, those of these rows are read now."""
        return batch[self.split.own(len(batch))]

    def fresh_starts(
        self, experts: Sequence[nn.Module], before: tuple[Phase, ...], bucket: Bucket, rng: torch.Generator
    ) -> tuple[Tensor, Tensor]:
        """New samples (batch, ...) at the end of the phases `before`, and the index of each sample's prompt."""
        z, rows = self._noise(self.config.batch, bucket, rng)
        return self._simulate(experts, before, z, rows, bucket, len(z)), rows

    def _noise(self, n: int, bucket: Bucket, rng: torch.Generator) -> tuple[Tensor, Tensor]:
        """Noise at the plan's first noise level, and the index of each sample's prompt."""
        z = self.sized[bucket.size].initial_noise(n, self.plan.grid[0], rng, bucket.frames)
        return z, torch.randint(len(self.encoded_prompts[bucket].prompts), (n,), generator=rng)

    def _simulate(
        self,
        experts: Sequence[nn.Module],
        before: tuple[Phase, ...],
        z: Tensor,
        rows: Tensor,
        bucket: Bucket,
        at_once: int,
    ) -> Tensor:
        """Run the noise z through the phases `before`. All samples pass through one expert before the next, since an
        expert may be offloaded. A sample's last digits can depend on its batch, so blocks of `at_once` samples stay
        together."""
        prompts, velocity, count = self.encoded_prompts[bucket], self.teacher.velocity, -(-len(z) // at_once)
        bars = self.bars if count > 1 else no_bars  # a single block is quick
        for phase, update in zip(before, bars("samples for the next phase", [count] * len(before)), strict=True):
            run_phase, blocks = partial(simulate, velocity, experts, (phase,)), list[Tensor]()
            with self.teacher.hold(experts[phase.expert]):
                for block, block_rows in zip(z.split(at_once), rows.split(at_once), strict=True):
                    update(len(blocks), count)
                    cond = (
                        LazyConditions(prompts, block_rows) if processes.world_size() > 1 else prompts.read(block_rows)
                    )
                    blocks.append(self.split.sample(run_phase, block, cond))
            update(count, count)
            z = torch.cat(blocks)
        return z

    def refilled(self, cached: Pool | None, trainer: Trainer, before: tuple[Phase, ...], bucket: Bucket) -> Pool:
        """The pool of the trainer's next update. The blocks that are missing or outdated in `cached` are sampled."""
        config, stage = self.config, trainer.stage
        drawn = self._earlier_steps(bucket, trainer.done)
        streams, sizes = pool.streams(config, trainer.done, drawn), pool.block_sizes(config)
        outdated = [i for i, stream in enumerate(streams) if cached is None or cached.streams[i] != stream]
        if cached and not outdated:
            return cached
        key = bucket if bucket.size else (bucket.frames,)  # the first size has the seeds of a run with one size
        noise = [
            self._noise(sizes[i], bucket, random_stream(config.seed, Stream.POOL, stage, *key, *streams[i]))
            for i in outdated
        ]
        z, rows = (torch.cat(blocks) for blocks in zip(*noise, strict=True))
        with during("sampling for the next phase"):
            x = self._simulate(trainer.experts, before, z, rows, bucket, sizes[0])
        if cached is None:
            return Pool(x, rows, streams)
        cached.replace(outdated, x, rows, sizes[0])
        cached.streams = streams
        return cached


def trains_on_stills(config: Config, teacher: Teacher) -> bool:
    """Whether some steps of a run on clips train on single frames."""
    return config.image_every > 0 and teacher.frames > 1 and not teacher.first_frames


def answered(bounds: Sequence[float], level: float | None) -> tuple[float, float]:
    """The range of noise levels of the teacher's expert for `level`; all noise levels if `level` is None."""
    if level is None:
        return EVERYWHERE
    edges, expert = (1.0, *bounds, 0.0), expert_at(level, bounds)
    return edges[expert + 1], edges[expert]
