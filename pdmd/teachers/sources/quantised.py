"""Weights in eight bits, which are stored with a scale for each matrix, row or block."""

from __future__ import annotations

import math
from collections.abc import Mapping
from pathlib import Path

import torch
from safetensors import safe_open
from torch import Tensor

from pdmd.teachers.sources.headers import QUANTISATION_MARK, scales_in

#: The side of a block that shares a scale, unless the number of scales says otherwise. The last block may be short.
BLOCK = 128


def scaled(x: Tensor, scale: Tensor) -> Tensor:
    """Return the stored weight x times its scale, in float32. Raises ValueError for an unsupported dtype or shape."""
    if scale.dtype == torch.uint8 and x.dtype != torch.uint8:  # exponents, which programs store in different orders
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


def read_weight(name: str, stored: Mapping[str, Path], scales: Mapping[str, str]) -> Tensor:
    """A tensor from the file in which it is `stored`, times its scale if it has one."""

    def read(key: str) -> Tensor:
        with safe_open(stored[key], "pt") as file:
            return file.get_tensor(key)

    return scaled(read(name), read(scales[name])) if name in scales else read(name)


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
