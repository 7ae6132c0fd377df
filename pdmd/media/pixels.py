"""Turns tensors, arrays, PIL images and the outputs of diffusers pipelines into pixels, uint8 (frames, H, W, 3).

The messages of its errors are clauses such as "its pixels are int64", to which the caller adds the name of the model or
the sample. This module does not import torch.
"""

import sys
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from pdmd.media.image_file import has_animation, rgb_pixels

#: Floats may leave the range from 0 to 1 by this much, as those of a decoder that is not clamped do.
OVERSHOOT = 0.25
#: With `strict`, floats below this are refused. Values from -0.2 to 1 could be overshoot, but they could also be a pale
#: picture on the scale from -1 to 1.
STRICT_MINIMUM = -0.05
#: Where the outputs of diffusers' pipelines have their samples.
OUTPUT_FIELDS = "frames", "videos", "video", "images"


def as_pixels(output: Any, strict: bool = False) -> np.ndarray:
    """Return one image or clip as uint8 (frames, H, W, 3).

    `output` may be a PIL image, an array or a tensor, a list of these, or the output of a diffusers pipeline. An image
    is (H, W, 3) or (3, H, W), and a clip has its frames in front of that. Values are uint8, or floats from 0 to 1.
    A fourth channel on the last axis is alpha, and is laid over white. Raises ValueError for anything else.

    Set `strict` for pixels of unknown origin. Input that can be read in two ways, such as an array (3, 3, H, W) or
    (H, W, 4), is then refused too. A PIL image is then read as its file would be, upright and on white.
    """
    x = as_array(output, strict)
    original_shape = x.shape
    while x.ndim > 4 and len(x) == 1:  # a batch of one clip
        x = x[0]
    if x.ndim == 5:
        raise ValueError(f"its shape {x.shape} is a batch of {len(x)} clips; give one at a time")
    is_rgb = x.ndim in (3, 4) and 3 in (x.shape[-3], x.shape[-1])
    is_rgba = x.ndim in (3, 4) and x.shape[-1] == 4 and not (is_rgb or strict)
    if is_rgba and x.size:
        return _on_white(_as_uint8(x, -OVERSHOOT).reshape(-1, *x.shape[-3:]))
    if not is_rgb or not x.size:
        raise ValueError(f"its sample has the shape {original_shape}; {_shape_advice(original_shape)}")
    if strict:
        _check_one_layout(x, listed=isinstance(output, list | tuple) and len(output) > 1)
    if x.shape[-1] != 3:
        x = np.moveaxis(x, -3, -1)
    if x.ndim == 3:
        x = x[None]
    return np.ascontiguousarray(_as_uint8(x, STRICT_MINIMUM if strict else -OVERSHOOT))


def _on_white(frames: np.ndarray) -> np.ndarray:
    """Return uint8 frames (frames, H, W, 4) without their alpha channel, as a file of each would be read."""
    return np.stack([rgb_pixels(Path(), Image.fromarray(frame)) for frame in frames])


def samples_of(output: Any) -> Any:
    """Return the batch of samples in the output of a diffusers pipeline. Anything else is returned as it is."""
    for name in OUTPUT_FIELDS:
        if getattr(output, name, None) is not None:
            return getattr(output, name)
    return output


def as_array(output: Any, strict: bool = False) -> np.ndarray:
    """Return any input of `as_pixels` as an array, with its layout and range unchanged.

    Raises ValueError for other input.
    """
    torch = sys.modules.get("torch")  # whoever has a tensor has imported it
    if torch and isinstance(output, torch.Tensor):
        tensor = output.detach().cpu()
        return (tensor.float() if tensor.is_floating_point() else tensor).numpy()
    if isinstance(output, np.ndarray):
        return output
    if isinstance(output, Image.Image):
        return _pil_image_as_shown(output) if strict else np.asarray(output.convert("RGB"))
    if isinstance(output, list | tuple) and output:
        frames = [as_array(frame, strict) for frame in output]
        if len({(frame.shape, frame.dtype.kind) for frame in frames}) > 1:
            raise ValueError("its frames differ in shape or type; give all of them in one form and size")
        return np.stack(frames)
    return _pipeline_output_as_array(output, strict)


def _pipeline_output_as_array(output: Any, strict: bool) -> np.ndarray:
    """Return the samples in a diffusers pipeline's output as an array. Raises ValueError for any other object."""
    samples = samples_of(output)
    is_pipeline_output = samples is not output
    if not is_pipeline_output:
        what = "an empty list" if isinstance(output, list | tuple) else type(output).__name__
        raise ValueError(f"it is {what}, not pixels" if strict else f"it returned {what}, not an image or a clip")
    are_images = samples is getattr(output, "images", None)
    if strict and are_images and len(samples) > 1:
        raise ValueError(f"it is a pipeline's output of {len(samples)} images; give one of its .images at a time")
    return as_array(samples, strict)


def _pil_image_as_shown(image: Image.Image) -> np.ndarray:
    """Return a PIL image as its file would be read. Raises ValueError for an animation, and for 32-bit pixels."""
    if has_animation(image):
        raise ValueError("it is an animation, of which a PIL image shows one frame; give its file")
    if image.mode in ("I", "F"):
        raise ValueError(f"its pixels have PIL's mode {image.mode}, whose white is unknown; convert it to RGB")
    return rgb_pixels(Path(), image)


def _shape_advice(shape: tuple[int, ...]) -> str:
    """Return advice for a refused shape. A clip with its channels before its frames gets the exact remedy."""
    if len(shape) >= 4 and shape[-4] == 3 and shape[-3] != 1:
        axis = len(shape) - 4  # the axis of the channels, after any batch axes of length 1
        layout = f"({'1, ' * axis}3, frames, height, width)"
        return f"if that is {layout}, put the frames first with .swapaxes({axis}, {axis + 1})"
    return "give RGB as (height, width, 3) or (3, height, width), and for a clip the frames in front of that"


def _check_one_layout(x: np.ndarray, listed: bool) -> None:
    """Raise ValueError if either of two axes could be the channels.

    `listed` says that the frames came as the items of a list, so that the first axis is known to be the frames.
    """
    if x.shape[-1] == 3:
        if x.shape[-3] == 3 and x.dtype != np.uint8:  # pdmd's own pixels are uint8 with the channels last
            raise ValueError(f"its shape {x.shape} may have the channels first or last; give PIL images instead")
    elif x.ndim == 4 and len(x) == 3 and not listed:
        raise ValueError(f"its shape {x.shape} may have the frames or the channels first; give a list of its frames")


def _as_uint8(x: np.ndarray, minimum: float) -> np.ndarray:
    """Return pixels as uint8. Floats are clipped to the range from 0 to 1, and scaled.

    Raises ValueError for other integers, and for floats that are not finite, below `minimum` or above 1 + OVERSHOOT.
    """
    if x.dtype == np.uint8:
        return x
    if x.dtype.kind != "f":
        raise ValueError(f"its pixels are {x.dtype}; convert them to uint8, or to floats from 0 to 1")
    if not np.isfinite(x).all():
        raise ValueError(
            "its sample is not finite (NaN or infinite): its weights are damaged, or its precision too low"
        )
    low, high = x.min(), x.max()
    if low < minimum or high > 1 + OVERSHOOT:
        if low < minimum and high < 2:
            advice = "convert -1 to 1 with (x + 1) / 2, or else clip them"
        else:
            advice = "if they run to 255, divide them by 255"
        raise ValueError(f"its pixels run from {low:.3g} to {high:.3g}; floats must run from 0 to 1: {advice}")
    return (255 * x.clip(0, 1)).round().astype(np.uint8)
