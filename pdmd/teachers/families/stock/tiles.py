"""Decides when the autoencoder of an unmodified diffusers pipeline decodes in tiles.

Tiles take less memory, but change the pixels a little. So they are used only for large latents, or after the GPU has
run out of memory. Once tiling is on, it stays on for that autoencoder.
"""

from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor

from pdmd.io.console.once import log_once_per_command

#: Latents with more elements are always decoded in tiles. This is just above Wan's clip of 81 frames of 480 x 832.
UNTILED_ELEMENTS = 2**21


def enable_tiles(vae: Any) -> bool:
    """Let an autoencoder decode in tiles from now on. Returns False if it already does, or cannot."""
    if getattr(vae, "use_tiling", True):
        return False
    vae.enable_tiling()
    return True


def in_tiles_if_needed(vae: Any, latent: Tensor, decode: Callable[[], Tensor]) -> Tensor:
    """Return decode(), in tiles if the latent is large or if the GPU has no room for it otherwise."""
    if latent.numel() > UNTILED_ELEMENTS:
        enable_tiles(vae)
    try:
        return decode()
    except torch.OutOfMemoryError:
        if not enable_tiles(vae):
            raise
    torch.cuda.empty_cache()  # outside the except block, whose traceback keeps the tensors alive
    log_once_per_command("the GPU has no room to decode a whole sample, so samples are decoded in tiles")
    return decode()
