"""Chooses how many samples `pdmd bench` generates at once, if the user gives no --batch-size."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from ..generating.earlier import earlier_batch_sizes
from ..generating.generation import BATCH_SIZE, Generation
from .request import Request
from .unloaded import LazyModel

#: The activations of Wan's 14B models with CFG take this many bytes for each pixel of a clip. Smaller models take less,
#: but a sample that is large enough for this to matter keeps a GPU busy by itself.
BYTES_PER_PIXEL = 250
#: A batch may take this share of a GPU's memory. The rest is for weights.
SHARE_OF_GPU = 1 / 8


def default_batch_size(models: Sequence[LazyModel], frames: int | None, device: str) -> int:
    """Return one batch size for all models: BATCH_SIZE, halved until a batch of the largest samples fits on the GPU.

    `frames` is the suite's length of a sample, or None for each model's own length.

    Another batch size gives other samples, which a repeated run could not reuse. So the choice depends on a GPU's total
    memory, and not on the memory that is free at the moment.
    """
    if any(model.one_at_a_time for model in models):
        return 1
    batch_size = BATCH_SIZE
    while not all(fits(batch_size, model, frames, device) for model in models):
        batch_size //= 2
    return batch_size


def fits(batch_size: int, model: Any, frames: int | None, device: str) -> bool:
    """Return whether a batch of a model's samples fits on the device. A single sample always counts as fitting."""
    if batch_size == 1 or not device.startswith("cuda"):
        return True
    import torch

    room = SHARE_OF_GPU * torch.cuda.get_device_properties(device).total_memory
    pixels = (frames or model.frames) * model.size[0] * model.size[1]
    return bool(batch_size * pixels * BYTES_PER_PIXEL <= room)


def with_earlier_batch_size(generation: Generation, request: Request) -> Generation:
    """Return the generation with the batch size of its model's existing samples, so that they are reused.

    The default depends on the other models, so a further model would otherwise have all of them sampled again. A batch
    size that the user has given stays, and so does the default if the earlier batch is too large for any rank's GPU.
    All ranks must call this.
    """
    if not request.prefers_earlier_batch_size:
        return generation
    model, shard = generation.model, request.shard
    sizes = earlier_batch_sizes(request.out / model.name, generation.record()) if shard.rank == 0 else []
    for batch_size in shard.gather(sizes)[0]:
        if all(shard.gather(fits(batch_size, model, request.suite.frames, request.device))):
            return replace(generation, batch_size=batch_size)
    return generation
