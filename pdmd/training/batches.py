"""Draws the batches of a run: they start from noise, or from samples of the frozen experts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

import torch
from torch import Tensor

from pdmd.config import Config
from pdmd.distributed import processes
from pdmd.distributed.processes import RowSplit
from pdmd.draw import EVERYWHERE, Batch, Stream, draw, draw_t, random_stream
from pdmd.errors import during
from pdmd.io.progress import Bars, no_bars
from pdmd.plan import Phase, Plan
from pdmd.prompt_files.prompt_file import Log
from pdmd.rollout import simulate
from pdmd.teachers import Teacher, expert_at
from pdmd.training import pool
from pdmd.training.pool import Pool
from pdmd.training.state import State
from pdmd.training.training_prompts import EncodedPrompts, LazyConditions, checksum, encoded, prompts_of


class Batches:
    """Draws the batches of a run. Each prompt is encoded once. The first phase starts from noise. A later phase starts
    from a pool, unless the networks before it are still in training: then new samples are generated for each batch."""

    def __init__(self, teacher: Teacher, config: Config, warn: Log | None = None, resumed_sha256: str = "") -> None:
        """`warn` gets warnings about the prompts; with it, slow encoding also shows a progress bar. For a resumed run,
        `resumed_sha256` is the checksum of the prompts that it began with."""
        self.teacher, self.config, self.plan = teacher, config, config.plan()
        saves_memory = config.accumulate > 1 or config.checkpointing  # then sampling uses micro-batches, too
        self.split = RowSplit(config.context, config.rows_at_once(processes.world_size()) if saves_memory else None)
        with_stills = config.image_every > 0 and teacher.frames > 1 and not teacher.first_frames
        prompts = prompts_of(config, teacher, [teacher.frames, *[1] * with_stills], warn, resumed_sha256)
        #: The checksum of all prompts and first frames.
        self.sha256 = checksum(prompts.values())
        #: dict: The prompts by the number of frames of their samples. There are two entries if every
        #: `config.image_every`-th step trains on single frames.
        self.encoded_prompts: dict[int, EncodedPrompts] = {}
        for frames, frame_prompts in prompts.items():
            identical = (known for known in self.encoded_prompts.values() if known.prompts == frame_prompts)
            self.encoded_prompts[frames] = next(identical, None) or encoded(
                teacher, frame_prompts, show_progress=warn is not None
            )
        #: Makes a progress bar while a large pool is sampled.
        self.bars: Bars = no_bars

    def frames(self, step: int) -> int:
        """The number of frames that a step trains on: 1, or the teacher's."""
        every = self.config.image_every
        return 1 if len(self.encoded_prompts) > 1 and step % every == every - 1 else self.teacher.frames

    def level(self, phase: Phase, *step: int) -> float | None:
        """Pick the teacher's expert for this step, and return a noise level in its range. All t of the step then lie in
        that range, so no other expert has to be loaded. None unless the critic has a network for each expert."""
        if not (self.config.fake_experts and self.teacher.bounds):
            return None
        rng = random_stream(self.config.seed, Stream.TEACHER_EXPERT, *step)
        return max(float(draw_t(self.plan, phase, torch.empty(1), rng)), phase.floor)  # float32 rounds 0.9 down

    def draw(self, state: State, phase: Phase, frames: int, rng: torch.Generator, level: float | None = None) -> Batch:
        """This rank's rows of a batch. With `level`, all t belong to the same expert of the teacher."""
        start, rows = self._starts(state, phase, frames, rng)
        batch = draw(self.plan, phase, start, rows, rng, answered(self.teacher.bounds, level))
        return self._own_rows(batch, rows, frames)

    def draw_fresh(self, state: State, plan: Plan, phase: Phase, frames: int, rng: torch.Generator) -> Batch:
        """This rank's rows of a batch for a phase of another plan, such as the warm start. It never uses a pool."""
        z, rows = self._noise(self.config.batch, frames, rng)
        start = self._simulate(state, plan.before(phase), z, rows, frames, len(z))
        return self._own_rows(draw(plan, phase, start, rows, rng), rows, frames)

    def _own_rows(self, batch: Batch, rows: Tensor, frames: int) -> Batch:
        """This rank's rows of a batch, with the conditions of their prompts."""
        local = self.split.own(len(rows))
        cond = self.encoded_prompts[frames].read(rows[local])  # only this rank's: each has 8 to 13 MB for FLUX.2-klein
        return replace(batch[local], cond=cond)

    def _starts(self, state: State, phase: Phase, frames: int, rng: torch.Generator) -> tuple[Tensor, Tensor]:
        """Samples (batch, ...) at the phase's start, and the index of each sample's prompt."""
        before = self.plan.before(phase)
        if pool.has_pool(self.config, phase):
            stage = next(i for i, phases in enumerate(self.plan.stages) if phase in phases)
            return self._pool(state, stage, before, frames).draw(self.config.batch, rng)
        z, rows = self._noise(self.config.batch, frames, rng)
        return self._simulate(state, before, z, rows, frames, len(z)), rows

    def _noise(self, n: int, frames: int, rng: torch.Generator) -> tuple[Tensor, Tensor]:
        """Noise at the plan's first noise level, and the index of each sample's prompt."""
        z = torch.randn((n, *self.teacher.shape(frames)), generator=rng).to(self.teacher.device)
        z = self.teacher.from_noise(z, self.plan.grid[0])
        return z, torch.randint(len(self.encoded_prompts[frames].prompts), (n,), generator=rng)

    def _simulate(
        self, state: State, before: tuple[Phase, ...], z: Tensor, rows: Tensor, frames: int, at_once: int
    ) -> Tensor:
        """Run the noise z through the phases `before`. All samples pass through one expert before the next, since an
        expert may be offloaded. A sample's last digits can depend on its batch, so blocks of `at_once` samples stay
        together."""
        prompts, velocity, count = self.encoded_prompts[frames], self.teacher.velocity, -(-len(z) // at_once)
        bars = self.bars if count > 1 else no_bars  # a single block is quick
        for phase, update in zip(before, bars("samples for the next phase", [count] * len(before)), strict=True):
            run_phase, blocks = partial(simulate, velocity, state.experts, (phase,)), list[Tensor]()
            with self.teacher.hold(state.experts[phase.expert]):
                for block, block_rows in zip(z.split(at_once), rows.split(at_once), strict=True):
                    update(len(blocks), count)
                    cond = (
                        LazyConditions(prompts, block_rows) if processes.world_size() > 1 else prompts.read(block_rows)
                    )
                    blocks.append(self.split.sample(run_phase, block, cond))
            update(count, count)
            z = torch.cat(blocks)
        return z

    def _pool(self, state: State, stage: int, before: tuple[Phase, ...], frames: int) -> Pool:
        """The pool that a step of a later phase draws from. Blocks that are missing or outdated are sampled first."""
        config, drawn, cached = self.config, state.step, state.pools.get(frames)
        if len(self.encoded_prompts) > 1:  # only steps of this length count
            drawn = drawn // config.image_every if frames == 1 else drawn - drawn // config.image_every
        streams, sizes = pool.streams(config, state.step, drawn), pool.block_sizes(config)
        outdated = [i for i, stream in enumerate(streams) if cached is None or cached.streams[i] != stream]
        if cached and not outdated:
            return cached
        noise = [
            self._noise(sizes[i], frames, random_stream(config.seed, Stream.POOL, stage, frames, *streams[i]))
            for i in outdated
        ]
        z, rows = (torch.cat(blocks) for blocks in zip(*noise, strict=True))
        with during("sampling for the next phase"):
            x = self._simulate(state, before, z, rows, frames, sizes[0])
        if cached is None:
            cached = state.pools[frames] = Pool(x, rows, streams)
        else:
            cached.replace(outdated, x, rows, sizes[0])
            cached.streams = streams
        return cached


def answered(bounds: Sequence[float], level: float | None) -> tuple[float, float]:
    """The range of noise levels of the teacher's expert for `level`; all noise levels if `level` is None."""
    if level is None:
        return EVERYWHERE
    edges, expert = (1.0, *bounds, 0.0), expert_at(level, bounds)
    return edges[expert + 1], edges[expert]
