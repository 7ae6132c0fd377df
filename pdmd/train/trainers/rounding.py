"""Keeps small updates from being rounded away when a network's forward pass is in bfloat16.

Trained weights are float32, and autocast rounds them in every pass. The teacher's weights often lie exactly on values
of bfloat16. Such a weight is rounded back to its first value until it has moved half-way to the next one, so the
network does not change. That takes hundreds of updates at a learning rate of 4e-7.

So the weights are dithered: each weight starts at a random place among the numbers that round to its value. The first
forward pass stays the same, and afterwards the rounded weights follow the float32 weights on average (reports/lora).
For LoRA adapters, see teachers/runtime/fused_lora.py.
"""

import math

import torch
from torch import Tensor, nn

from pdmd.distributed import sharding
from pdmd.draw import Stream, random_stream
from pdmd.train.trainers.run_trainer import RunTrainer

#: The layers whose parameters autocast rounds. Norms and lookup tables compute with their float32 values.
ROUNDED_LAYERS = (nn.Linear, nn.Conv1d, nn.Conv2d, nn.Conv3d, nn.ConvTranspose2d, nn.MultiheadAttention)
#: This many numbers of float32 lie between two neighbours in bfloat16.
BFLOAT16_SPACING = 2**16
#: The random offsets repeat after this many weights. It is a prime, so that no two rows of a matrix get the same
#: offsets.
PERIOD = 65537


def keep_small_updates(trainer: RunTrainer) -> None:
    """Dither the student and the critic, if they are fully fine-tuned. A run calls this before each stage of training.

    `config.student` and `config.fake` (the critic) are each "full" or "lora". If either is a LoRA, the adapters are
    fused with their layers, which serves the same purpose.

    This does nothing in float32.
    """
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
        trainer.update_ema(decay=0.0)  # the EMA starts from the dithered weights


@torch.no_grad()
def dither(net: nn.Module, rng: torch.Generator) -> None:
    """Move each trained weight that lies on a value of bfloat16 to a random place in its rounding interval, in place.

    The result does not depend on the device, or on how the network is sharded.
    """
    half_spacing = BFLOAT16_SPACING // 2
    offsets = torch.randint(1 - half_spacing, half_spacing, (PERIOD,), generator=rng, dtype=torch.int32)
    for layer in net.modules():
        if not isinstance(layer, ROUNDED_LAYERS):
            continue
        for parameter in layer.parameters(recurse=False):
            if parameter.requires_grad:
                shard, shard_start = sharding.own_shard(parameter.data)
                # Each parameter begins at a random place in the cycle of offsets. Adding the index of the shard's
                # first weight gives every weight the offset that it would get without sharding.
                start = int(torch.randint(PERIOD, (), generator=rng)) + shard_start
                _add_offsets(shard, offsets.roll(-start % PERIOD).to(shard.device))


def _add_offsets(weights: Tensor, one_period: Tensor) -> None:
    """Add the offsets (PERIOD,), repeated as needed, to the bits of the float32 weights that lie on a bfloat16 value.

    Zeros stay as they are, since no update of a zero is lost.
    """
    bits = weights.view(torch.int32)
    repeats = math.ceil(bits.numel() / PERIOD)
    offsets = one_period.repeat(repeats)[: bits.numel()].view(bits.shape)
    mask = (bits % BFLOAT16_SPACING == 0) & (weights != 0)  # the low 16 bits of a bfloat16 value are zero
    bits += offsets * mask
