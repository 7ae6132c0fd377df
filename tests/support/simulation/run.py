"""A training run on a simulated GPU: does it succeed, and how much memory does it take?

The trainer's own step runs on fake CUDA tensors. What is on the wrong device, or of a wrong shape or dtype, raises as
it would on a GPU. Fragmentation, kernels and communication between GPUs are not simulated.
"""

import gc
import math
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import islice, pairwise

import numpy as np
import torch
from torch import Tensor

from pdmd.config import Config
from pdmd.distributed import sharding
from pdmd.draw import Batch
from pdmd.plan import Phase
from pdmd.teachers.interface import Prompts
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.published import Blueprint
from pdmd.train.data.batches import Batches
from pdmd.train.data.sizes import Bucket
from pdmd.train.memory.estimate import (
    ACTIVATIONS,
    CRITIC,
    DECODING,
    EMA,
    ENCODING,
    FIRST_FRAMES,
    FROZEN,
    GATHERED,
    POOL,
    SAMPLING,
    SAVING,
    STEP,
    STUDENT,
)
from pdmd.train.memory.sizes import build_encoder
from pdmd.train.preparing.checks import check_tokens
from pdmd.trainees import Trainee
from tests.gpu_test.blank import blank_teacher
from tests.support.simulation.cuda import GPU
from tests.support.simulation.gpu import fake_gpu
from tests.support.simulation.meter import Meter
from tests.support.trainers import trainer_at

#: What a GPU is sold as -> the GB that it has. Smaller ones count in GiB; error correction takes a part of larger ones.
CARDS = {24: 25.8, 32: 34.2, 48: 48.0, 80: 80.0}
#: All blocks are alike, so the whole network is extrapolated linearly from networks with these numbers of blocks.
FEWER_BLOCKS, MORE_BLOCKS = 3, 4


@dataclass(frozen=True)
class Piece:
    """What a piece of a step takes: `memory` has the bytes at its peak, by what they are for, `flops` its
    floating-point operations for one sample."""

    memory: dict[str, float]
    flops: float

    @property
    def peak(self) -> float:
        return sum(self.memory.values())

    def towards(self, other: Piece, times: float) -> Piece:
        """This piece plus `times` the difference between another one and it: linear extrapolation."""
        sizes = {name: (self.memory.get(name, 0), size) for name, size in other.memory.items()}
        memory = {name: few + times * (more - few) for name, (few, more) in sizes.items()}
        return Piece(memory, self.flops + times * (other.flops - self.flops))


class _FirstMicroBatch(Batch):
    """A batch that yields only its first micro-batch."""

    def parts(self, count: int) -> Iterator[tuple[Batch, float]]:
        return islice(super().parts(count), 1)


class _Batches(Batches):
    """Batches whose rollouts take all steps of the last phase. What they start from is not sampled."""

    def own_rows(self, batch: Batch) -> Batch:
        batch = super().own_rows(batch)
        return _FirstMicroBatch(batch.start, batch.cond, self.plan.phases[-1].steps, batch.t, batch.eps)

    def _simulate(
        self,
        experts: object,
        earlier_phases: tuple[Phase, ...],
        z: Tensor,
        prompt_indices: Tensor,
        bucket: Bucket,
        block_size: int,
    ) -> Tensor:
        return z


def measure(spec: str, blueprint: Blueprint, config: Config) -> tuple[Piece, Piece, Piece]:
    """Three pieces of the last phase: a critic update, a student update, and a forward pass with the memory of
    sampling."""
    config = replace(config, prompt_count=1)  # they all have one length
    plan, meter = config.plan(), Meter()
    flops, peaks = list[float](), list[dict[str, float]]()
    stage = len(plan.stages) - 1
    with fake_gpu(meter):
        teacher = blank_teacher(spec, blueprint, config.compute)
        if teacher.first_frames:  # a published teacher has no first frames of its own to train on
            black = np.zeros((*teacher.size, 3), np.uint8)
            teacher.training_prompts = lambda *_: Prompts(["a prompt"], [black])
        batches = _Batches(teacher, config)
        if config.context > 1:
            check_tokens(teacher, config, [teacher.frames])
        for net in teacher.experts:
            sharding.shard(net, teacher.device, config.context)
        trainer = trainer_at(teacher, config, stage, batches)
        if trainer.critic and config.fake_experts and teacher.bounds:
            trainer._level = lambda phase: (phase.low + phase.high) / 2
        trainees = {STUDENT: trainer.student, CRITIC: trainer.critic}

        def next_piece() -> None:
            flops.append(meter.flops)
            if config.accumulate > 1:  # all micro-batches but the first add to the gradients that are there
                make_gradients(trainees.values())
            for name, trainee in trainees.items():
                meter.name(name, tensors_of(trainee))
            meter.name(POOL, (pool.x for pool in trainer.pools.values()))
            meter.name(EMA, trainer.ema.values())
            peaks.append(meter.parts(ACTIVATIONS))
            meter.restart()

        make_gradients(trainees.values())
        for trainee in trainees.values():
            trainee.optimizer.step()  # makes its moments
        meter.name(FROZEN, (p for net in teacher.experts for p in net.parameters()))
        gc.collect()  # building a network leaves reference cycles
        batches.split = replace(batches.split, before_part=next_piece)
        trainer.update()
        next_piece()
        _, batch = trainer.validation_inputs(plan.stages[stage][0])
        ((part, _),) = batch.parts(config.accumulate)
        with torch.no_grad():
            teacher.velocity(trainer.student.net, part.start, part.t, part.cond)
        flops.append(meter.flops)
        meter.restart()
        teacher.guided(part.start, part.t, part.cond)
        peaks.append(meter.parts(ACTIVATIONS))
    critic_update, student_update, forward = (
        config.context / len(part) * (end - start) for start, end in pairwise(flops)
    )
    return Piece(peaks[1], critic_update), Piece(peaks[2], student_update), Piece(peaks[3], forward)


def make_gradients(trainees: Iterable[Trainee]) -> None:
    for p in (p for trainee in trainees for p in trainee.net.parameters() if p.grad is None):
        p.grad = torch.zeros_like(p)


def tensors_of(trainee: Trainee) -> list[Tensor]:
    """The weights of a network in training, their gradients and the optimiser's moments."""
    weights = list(trainee.net.parameters())
    moments = [x for values in trainee.optimizer.state.values() for x in values.values()]
    return [*weights, *(p.grad for p in weights if p.grad is not None), *moments]


def simulate(config: Config) -> dict[str, float]:
    """Bytes of one GPU at each moment of a run, whatever device is set. The teacher may also be a published size."""
    spec = str(SHIPPED.get(config.teacher, config.teacher))
    blueprint, short = (
        find_planned(spec).blueprint,
        replace(config, device="cuda", fits=1, image_every=0, compile=False),
    )
    moments, blocks = memory_outside_steps(spec, blueprint, short), blocks_of(blueprint)
    pieces = [measure(spec, with_blocks(blueprint, min(count, blocks)), short) for count in (FEWER_BLOCKS, MORE_BLOCKS)]
    times = max(0, blocks - FEWER_BLOCKS) / (MORE_BLOCKS - FEWER_BLOCKS)
    critic_update, student_update, forward = (few.towards(more, times) for few, more in zip(*pieces, strict=True))
    step = max(critic_update, student_update, key=lambda piece: piece.peak).memory
    lasting = {name: size for name, size in step.items() if name not in (ACTIVATIONS, GATHERED)}
    if DECODING in moments:  # the networks in training are there, too
        moments[DECODING] += sum(size for name, size in lasting.items() if name != FROZEN)
    return {STEP: sum(step.values()), SAMPLING: forward.peak, SAVING: sum(lasting.values()), **moments}


#: What diffusers' configurations call the number of blocks of a kind.
BLOCK_COUNT_KEYS = ("num_layers", "num_single_layers", "n_layers")


def blocks_of(blueprint: Blueprint) -> int:
    """The number of transformer blocks; with several kinds, of the largest equal groups that they form."""
    return math.gcd(*(blueprint.transformer.get(name, 0) for name in BLOCK_COUNT_KEYS))


def with_blocks(blueprint: Blueprint, count: int) -> Blueprint:
    """A copy with `count` transformer blocks, or groups of them."""
    net, groups = blueprint.transformer, blocks_of(blueprint)
    return replace(
        blueprint, transformer=net | {name: net[name] // groups * count for name in BLOCK_COUNT_KEYS if name in net}
    )


#: The tokens of a prompt, with those of a template around it.
TOKENS = 550


def memory_outside_steps(spec: str, blueprint: Blueprint, config: Config) -> dict[str, float]:
    """Bytes for encoding prompts and first frames and for decoding, while the transformers are offloaded. What training
    keeps on the GPU is not counted."""
    meter, moments = Meter(), dict[str, float]()
    with fake_gpu(meter), torch.no_grad():
        teacher = blank_teacher(spec, with_blocks(blueprint, 1), config.compute)
        for net in teacher.experts:
            net.cpu()

        def measure(moment: str, run: Callable[[], object]) -> None:
            gc.collect()  # building a network leaves reference cycles
            meter.restart()
            run()
            moments[moment] = sum(meter.parts("").values())

        if config.probe_every:
            measure(DECODING, lambda: teacher.decode(torch.zeros(1, *teacher.shape(teacher.frames), device=GPU)))
        if teacher.first_frames:
            clip = torch.zeros(1, 3, 1 if teacher.is_5b else teacher.frames, *teacher.size, device=GPU)
            measure(FIRST_FRAMES, lambda: teacher.pipeline.vae.encode(clip))
            del clip

        def encode() -> None:
            encoder, ids = build_encoder(blueprint).to(GPU), torch.zeros(1, TOKENS, dtype=torch.long).to(GPU)
            encoder(input_ids=ids, attention_mask=torch.ones_like(ids), output_hidden_states=True)

        measure(ENCODING, encode)
    return moments
