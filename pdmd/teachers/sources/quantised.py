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
    """A stored weight times its scale, in float32. Raises ValueError if the scale's type or shape does not fit."""
    if scale.dtype == torch.uint8 and x.dtype != torch.uint8:  # exponents, which programs store in different orders
        raise ValueError("its weights are in MXFP8; give the model in plain FP8, or in 16 or 32 bits")
    scale = scale.float().reshape(*scale.shape, *[1] * (x.ndim - scale.ndim))
    if x.dtype == torch.uint8:
        raise ValueError("its weights are packed into fewer than eight bits; give the model in 8, 16 or 32 bits")
    for dim, (size, blocks) in enumerate(zip(x.shape, scale.shape, strict=True)):
        if blocks not in (1, size):
            side = BLOCK if size % blocks or math.ceil(size / BLOCK) == blocks else size // blocks
            if math.ceil(size / side) != blocks:
                raise ValueError(f"a scale of shape {tuple(scale.shape)} does not fit a weight of {tuple(x.shape)}")
            scale = scale.repeat_interleave(side, dim).narrow(dim, 0, size)
    return x.float() * scale


def read_weight(name: str, stored: Mapping[str, Path], scales: Mapping[str, str]) -> Tensor:
    """A tensor from the file in which it is `stored`, times its scale if it has one."""

    def read(key: str) -> Tensor:
        with safe_open(stored[key], "pt") as file:
            return file.get_tensor(key)

    return scaled(read(name), read(scales[name])) if name in scales else read(name)


def dequantised(tensors: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """A file's tensors with their scales applied, and without the scales and the marks of quantisation."""
    scales = scales_in(tensors.keys())
    spent = set(scales.values())
    whole = {}
    for name, x in tensors.items():
        if name in scales:
            whole[name] = scaled(x, tensors[scales[name]])
        elif name not in spent and not QUANTISATION_MARK.search(name):
            whole[name] = x
    return whole
