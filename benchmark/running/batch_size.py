"""Chooses how many samples `pdmd bench` generates at once, if the user gives no --batch-size."""

from __future__ import annotations

from collections.abc import Sequence

from ..generating.generation import BATCH_SIZE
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
    if not models or not device.startswith("cuda"):
        return BATCH_SIZE
    import torch

    room = SHARE_OF_GPU * torch.cuda.get_device_properties(device).total_memory
    pixels = max((frames or model.frames) * model.size[0] * model.size[1] for model in models)
    batch_size = BATCH_SIZE
    while batch_size > 1 and batch_size * pixels * BYTES_PER_PIXEL > room:
        batch_size //= 2
    return batch_size
