"""Turns weights that are quantised to eight bits, such as FP8, back into float32.

A quantised weight is stored with a second tensor, its scale, by which it must be multiplied. The scale has one number
for the whole matrix, for each row, or for each block.
"""

import math
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch
from safetensors import safe_open
from torch import Tensor

from pdmd.teachers.sources.headers import QUANTISATION_MARK, scales_in

#: The usual side of a block of weights that share one scale. The last block of a row or column may be shorter.
BLOCK = 128
BYTES_PER_OPENING = 2**23


def scaled(x: Tensor, scale: Tensor) -> Tensor:
    """Return the stored weight x times its scale, in float32. Raises ValueError for an unsupported dtype or shape."""
    is_mxfp8 = scale.dtype == torch.uint8 and x.dtype != torch.uint8
    if is_mxfp8:  # its scales are exponents, which different programs store in different orders
        raise ValueError("its weights are in MXFP8; give the model in plain FP8, or in 16 or 32 bits")
    missing_dims = [1] * (x.ndim - scale.ndim)
    scale = scale.float().reshape(*scale.shape, *missing_dims)
    if x.dtype == torch.uint8:
        raise ValueError("its weights are packed into fewer than eight bits; give the model in 8, 16 or 32 bits")
    for dim, (size, blocks) in enumerate(zip(x.shape, scale.shape, strict=True)):
        if blocks in (1, size):  # the scale broadcasts along this dimension
            continue
        side = _block_side(size, blocks)
        if math.ceil(size / side) != blocks:
            raise ValueError(f"a scale of shape {tuple(scale.shape)} does not fit a weight of {tuple(x.shape)}")
        scale = scale.repeat_interleave(side, dim).narrow(dim, 0, size)
    return x.float() * scale


def _block_side(size: int, blocks: int) -> int:
    """Return how many weights share a scale along a dimension that has `size` weights and `blocks` scales.

    That is BLOCK, unless the number of scales contradicts it and divides the dimension evenly.
    """
    if size % blocks == 0 and math.ceil(size / BLOCK) != blocks:
        return size // blocks
    return BLOCK


class WeightReader:
    """Reads tensors by name, and multiplies each by its scale if it has one.

    `stored` has the file of each tensor, as from `tensor_files`. `scales` has the names of the scales, as from
    `scales_in`.

    Opening a file parses the entries of all its tensors, so a file stays open for the next tensors. But what was read
    from an open file stays in memory, so the file is opened anew after BYTES_PER_OPENING.
    """

    def __init__(self, stored: Mapping[str, Path], scales: Mapping[str, str]) -> None:
        self.stored, self.scales = stored, scales
        self._path: Path | None = None
        self._file: Any = None
        self._bytes_read = 0

    def read(self, name: str) -> Tensor:
        x = self._tensor(name)
        return scaled(x, self._tensor(self.scales[name])) if name in self.scales else x

    def _tensor(self, name: str) -> Tensor:
        if self._path != self.stored[name]:
            self._path, self._bytes_read = self.stored[name], 0
            self._file = safe_open(self._path, "pt")
        x: Tensor = self._file.get_tensor(name)
        self._bytes_read += x.nbytes
        if self._bytes_read > BYTES_PER_OPENING:
            self._path = self._file = None
        # x is a view of the file, and would keep its neighbours in memory. That matters only if x is small.
        return x if x.nbytes > BYTES_PER_OPENING else x.clone()


def dequantised(tensors: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Return a file's tensors with their scales applied. The scales and other tensors of quantisation are left out."""
    scales = scales_in(tensors.keys())
    scale_names = set(scales.values())
    weights = {}
    for name, x in tensors.items():
        if name in scales:
            weights[name] = scaled(x, tensors[scales[name]])
        elif name not in scale_names and not QUANTISATION_MARK.search(name):
            weights[name] = x
    return weights
