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
    """Draws the batches of a run. Each prompt is encoded once. The first phase starts from noise. A later one starts
    from a pool, unless the networks before it still change: then new samples are made for each batch."""

    def __init__(self, teacher: Teacher, config: Config, say: Log | None = None, begun: str = "") -> None:
        """`say` and `begun` are those of `prompts_of`."""
        self.teacher, self.config, self.plan = teacher, config, config.plan()
        short = config.accumulate > 1 or config.checkpointing  # of memory: then samples are made in parts, as in a step
        self.split = RowSplit(config.context, config.rows_at_once(processes.world_size()) if short else None)
        stills = config.image_every > 0 and teacher.frames > 1 and not teacher.first_frames
        prompts = prompts_of(config, teacher, [teacher.frames, *[1] * stills], say, begun)
        #: The checksum of all prompts and first frames.
        self.sha256 = checksum(prompts.values())
        #: The prompts by the number of frames of their samples. If every `config.image_every`-th step trains on single
        #: frames, there are two.
        self.encoded_prompts: dict[int, EncodedPrompts] = {}
        for frames, own in prompts.items():
            same = (bank for bank in self.encoded_prompts.values() if bank.prompts == own)
            self.encoded_prompts[frames] = next(same, None) or encoded(teacher, own, shown=say is not None)
        #: Shows how far a pool is that takes long.
        self.bars: Bars = no_bars

    def frames(self, step: int) -> int:
        """The number of frames that a step trains on: 1, or the teacher's."""
        every = self.config.image_every
        return 1 if len(self.encoded_prompts) > 1 and step % every == every - 1 else self.teacher.frames

    def level(self, phase: Phase, *step: int) -> float | None:
        """Pick the teacher's expert for this step, and return a noise level in its range. All t of the step then lie
        in that range, so no other expert has to be loaded. None unless F has a network for each expert."""
        if not (self.config.fake_experts and self.teacher.bounds):
            return None
        return float(
            draw_t(self.plan, phase, torch.empty(1), random_stream(self.config.seed, Stream.TEACHER_EXPERT, *step))
        )

    def draw(self, state: State, phase: Phase, frames: int, rng: torch.Generator, level: float | None = None) -> Batch:
        """This process's rows of a batch. With `level` all t belong to the same expert of the teacher."""
        start, rows = self._starts(state, phase, frames, rng)
        return self._own_rows(
            draw(self.plan, phase, start, rows, rng, answered(self.teacher.bounds, level)), rows, frames
        )

    def draw_fresh(self, state: State, plan: Plan, phase: Phase, frames: int, rng: torch.Generator) -> Batch:
        """`draw` for a phase of another plan, such as the warm start's. It never starts from a pool."""
        z, rows = self._noise(self.config.batch, frames, rng)
        start = self._simulate(state, plan.before(phase), z, rows, frames, len(z))
        return self._own_rows(draw(plan, phase, start, rows, rng), rows, frames)

    def _own_rows(self, batch: Batch, rows: Tensor, frames: int) -> Batch:
        """This process's rows of a whole batch, with the conditions of their prompts."""
        own = self.split.own(len(rows))
        return replace(
            batch[own], cond=self.encoded_prompts[frames].read(rows[own])
        )  # of 8 to 13 MB each for FLUX.2-klein

    def _starts(self, state: State, phase: Phase, frames: int, rng: torch.Generator) -> tuple[Tensor, Tensor]:
        """Samples (batch, ...) at the phase's start, and the number of each one's prompt."""
        before = self.plan.before(phase)
        if pool.has_pool(self.config, phase):
            stage = next(i for i, phases in enumerate(self.plan.stages) if phase in phases)
            return self._pool(state, stage, before, frames).draw(self.config.batch, rng)
        z, rows = self._noise(self.config.batch, frames, rng)
        return self._simulate(state, before, z, rows, frames, len(z)), rows

    def _noise(self, n: int, frames: int, rng: torch.Generator) -> tuple[Tensor, Tensor]:
        """Noise, and the number of the prompt that each sample will show."""
        z = torch.randn((n, *self.teacher.shape(frames)), generator=rng).to(self.teacher.device)
        return z, torch.randint(len(self.encoded_prompts[frames].prompts), (n,), generator=rng)

    def _simulate(
        self, state: State, before: tuple[Phase, ...], z: Tensor, rows: Tensor, frames: int, at_once: int
    ) -> Tensor:
        """Noise taken through the phases before, each by its expert: all samples go through one before the next, since
        an expert may have to come from the CPU. The last digits of a sample can depend on those that run with it, so
        blocks of `at_once` stay together."""
        bank, velocity, count = self.encoded_prompts[frames], self.teacher.velocity, -(-len(z) // at_once)
        bars = self.bars if count > 1 else no_bars  # what a step adds comes soon
        for phase, update in zip(before, bars("samples for the next phase", [count] * len(before)), strict=True):
            run, made = partial(simulate, velocity, state.experts, (phase,)), list[Tensor]()
            with self.teacher.hold(state.experts[phase.expert]):
                for part, some in zip(z.split(at_once), rows.split(at_once), strict=True):
                    update(len(made), count)
                    cond = LazyConditions(bank, some) if processes.world_size() > 1 else bank.read(some)
                    made.append(self.split.sample(run, part, cond))
            update(count, count)
            z = torch.cat(made)
        return z

    def _pool(self, state: State, stage: int, before: tuple[Phase, ...], frames: int) -> Pool:
        """The samples that a step of a later phase may start from. Those that are new are drawn."""
        config, drawn, known = self.config, state.step, state.pools.get(frames)
        if len(self.encoded_prompts) > 1:  # only steps of this length count
            drawn = drawn // config.image_every if frames == 1 else drawn - drawn // config.image_every
        streams, sizes = pool.streams(config, state.step, drawn), pool.block_sizes(config)
        new = [i for i, stream in enumerate(streams) if known is None or known.streams[i] != stream]
        if known and not new:
            return known
        noise = [
            self._noise(sizes[i], frames, random_stream(config.seed, Stream.POOL, stage, frames, *streams[i]))
            for i in new
        ]
        z, rows = (torch.cat(parts) for parts in zip(*noise, strict=True))
        with during("sampling for the next phase"):
            x = self._simulate(state, before, z, rows, frames, sizes[0])
        if known is None:
            known = state.pools[frames] = Pool(x, rows, streams)
        else:
            known.replace(new, x, rows, sizes[0])
            known.streams = streams
        return known


def answered(bounds: Sequence[float], level: float | None) -> tuple[float, float]:
    """The noise levels between which the teacher answers by its expert for `level`, or by any."""
    if level is None:
        return EVERYWHERE
    edges, expert = (1.0, *bounds, 0.0), expert_at(level, bounds)
    return edges[expert + 1], edges[expert]
