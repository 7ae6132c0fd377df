"""Lets small updates reach a network's forward pass in bfloat16.

Trained weights are float32, and autocast rounds them in every pass. A weight that starts exactly on a value of bfloat16
is rounded back to it until its change is half a step of bfloat16, which takes hundreds of updates at a learning rate of
4e-7. So each weight starts at a random place among the numbers that round to its value. The first forward pass stays
the same, and afterwards the rounded weights follow the float32 weights on average (reports/lora). For adapters, see
teachers/runtime/fused_lora.py.
"""

from __future__ import annotations

import math

import torch
from torch import Tensor, nn

from pdmd.distributed import sharding
from pdmd.draw import Stream, random_stream
from pdmd.train.run_trainer import RunTrainer

#: The layers whose parameters autocast rounds. Norms and tables compute with their float32 values.
ROUNDED_LAYERS = (nn.Linear, nn.Conv1d, nn.Conv2d, nn.Conv3d, nn.ConvTranspose2d, nn.MultiheadAttention)
#: This many numbers of float32 lie between two neighbours in bfloat16.
BFLOAT16_SPACING = 2**16
#: The offsets repeat after this many weights. It is a prime, so that no two rows of a matrix get the same.
PERIOD = 65537


def keep_small_updates(trainer: RunTrainer) -> None:
    """Prepare the networks of a stage that is about to begin, if the run guards its small updates."""
    if not trainer.task.keeps_small_updates:
        return
    config = trainer.config
    if "lora" in (config.student, config.fake):
        from pdmd.teachers.runtime.fused_lora import fuse_adapters  # loads PEFT

        for net in trainer.teacher.experts:
            fuse_adapters(net)
    rng = random_stream(config.seed, Stream.DITHER, trainer.done)
    if trainer.critic and config.fake == "full":
        dither(trainer.critic.net, rng)
    if config.student == "full":
        dither(trainer.student.net, rng)
        trainer.update_ema(decay=0.0)


@torch.no_grad()
def dither(net: nn.Module, rng: torch.Generator) -> None:
    """Move the trained weights that lie on a value of bfloat16 within their rounding interval, in place. The result
    does not depend on the device, or on how the network is sharded."""
    half_spacing = BFLOAT16_SPACING // 2
    offsets = torch.randint(1 - half_spacing, half_spacing, (PERIOD,), generator=rng, dtype=torch.int32)
    for layer in net.modules():
        if not isinstance(layer, ROUNDED_LAYERS):
            continue
        for parameter in layer.parameters(recurse=False):
            if parameter.requires_grad:
                shard, shard_start = sharding.own_shard(parameter.data)
                start = int(torch.randint(PERIOD, (), generator=rng)) + shard_start
                _add_offsets(shard, offsets.roll(-start % PERIOD).to(shard.device))


def _add_offsets(weights: Tensor, one_period: Tensor) -> None:
    """Add the repeated offsets to the bits of the float32 weights. Zeros stay, since no update of them is lost."""
    bits = weights.view(torch.int32)
    repeats = math.ceil(bits.numel() / PERIOD)
    offsets = one_period.repeat(repeats)[: bits.numel()].view(bits.shape)
    mask = (bits % BFLOAT16_SPACING == 0) & (weights != 0)  # the low 16 bits of a bfloat16 value are zero
    bits += offsets * mask
