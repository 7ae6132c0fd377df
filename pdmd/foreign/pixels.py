"""Turns what a pipeline or a function returns into pixels."""

from __future__ import annotations

from typing import Any

import numpy as np
import torch
from PIL import Image

#: Floats may leave the range from 0 to 1 by this much, as those of a decoder that is not clamped do.
OVERSHOOT = 0.25


def as_pixels(output: Any) -> np.ndarray:
    """One image or clip as uint8 (frames, H, W, 3).

    `output` may be a PIL image, an array or a tensor, a list of these, or the output of a diffusers pipeline. Values
    are uint8, or floats from 0 to 1. Raises ValueError for anything else.
    """
    x = _as_array(output)
    if x.ndim == 5 and len(x) == 1:  # a batch of one clip
        x = x[0]
    if x.ndim == 3:
        x = x[None]
    if x.ndim == 4 and x.shape[-1] != 3 and x.shape[1] == 3:
        x = x.transpose(0, 2, 3, 1)
    if x.ndim != 4 or x.shape[-1] != 3 or not x.size:
        raise ValueError(f"its sample has the shape {x.shape}, not (height, width, 3) or (frames, height, width, 3)")
    if x.dtype == np.uint8:
        return np.ascontiguousarray(x)
    if x.dtype.kind != "f":
        raise ValueError(f"its pixels are {x.dtype}, not uint8 or floats from 0 to 1")
    if not np.isfinite(x).all():
        raise ValueError(
            "its sample is not finite (NaN or infinite): its weights are damaged, or its precision too low"
        )
    if x.min() < -OVERSHOOT or x.max() > 1 + OVERSHOOT:
        raise ValueError(f"its pixels run from {x.min():.3g} to {x.max():.3g}; floats must run from 0 to 1")
    return np.ascontiguousarray((255 * x.clip(0, 1)).round().astype(np.uint8))


def _as_array(output: Any) -> np.ndarray:
    if isinstance(output, Image.Image):
        return np.asarray(output.convert("RGB"))
    if isinstance(output, torch.Tensor):
        return (output.float() if output.is_floating_point() else output).detach().cpu().numpy()
    if isinstance(output, np.ndarray):
        return output
    if isinstance(output, list | tuple) and output:
        return np.stack([_as_array(frame) for frame in output])
    for name in "frames", "videos", "images":
        if getattr(output, name, None) is not None:
            return _as_array(getattr(output, name))
    raise ValueError(f"it returned {type(output).__name__}, not an image or a clip")
