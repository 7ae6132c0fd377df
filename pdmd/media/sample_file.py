"""Writes an image or a clip in the format that its file's name asks for, without loss where that format allows.

Clips are stored in RGB. Chromium plays such a .webm, but shows an .mp4 in wrong colours; VLC and mpv play all formats.
"""

from fractions import Fraction
from itertools import pairwise
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from pdmd.errors import UserError
from pdmd.io.files import write_atomically

from .array_file import ARRAY, write_array
from .image_file import TIME_UNIT
from .reading import Frames
from .writing import LOSSLESS, Encoder, encode_video

#: Pillow's format and options for each ending. Only JPEG and GIF lose something.
IMAGE_FORMATS: dict[str, tuple[str, dict[str, Any]]] = {
    **dict.fromkeys([".png", ".apng"], ("PNG", {})),
    **dict.fromkeys([".jpg", ".jpeg"], ("JPEG", {"quality": 100, "subsampling": 0})),
    **dict.fromkeys([".tif", ".tiff"], ("TIFF", {})),
    ".webp": ("WEBP", {"lossless": True}),
    ".gif": ("GIF", {}),
    ".bmp": ("BMP", {}),
}
#: All of these store RGB, because the conversion to YUV rounds.
VIDEO_ENCODERS = {
    **dict.fromkeys([".mp4", ".m4v", ".mov"], Encoder("libx264rgb", "rgb24", {"qp": "0", "threads": "1"})),
    **dict.fromkeys([".mkv", ".avi"], LOSSLESS.encoder),
    ".webm": Encoder("libvpx-vp9", "gbrp", {"lossless": "1", "cpu-used": "4", "colorspace": "rgb", "threads": "1"}),
}


def write_sample(path: Path, frames: Frames, fps: Fraction) -> None:
    """Write an image or a clip, whose frames are uint8 (H, W, 3). The file is written whole or not at all.

    Raises UserError if the format is unknown or cannot hold the frames, or if the file cannot be written.
    """
    ending = path.suffix.lower()
    if ending == ARRAY:
        pixels = np.stack(list(frames))
        write_array(path, pixels[0] if len(pixels) == 1 else pixels)
    elif ending in VIDEO_ENCODERS:
        encode_video(path, frames, fps, VIDEO_ENCODERS[ending])
    elif ending in IMAGE_FORMATS:
        _write_with_pillow(path, frames, fps)
    else:
        endings = ", ".join([*IMAGE_FORMATS, *VIDEO_ENCODERS, ARRAY])
        raise UserError(f"cannot write {path}: its format is unknown; end its name with one of {endings}")


def _write_with_pillow(path: Path, frames: Frames, fps: Fraction) -> None:
    """Write one frame as an image, or several as an animation that loops."""
    name, options = IMAGE_FORMATS[path.suffix.lower()]
    first, *others = (Image.fromarray(frame) for frame in frames)
    if others:
        can_be_animated = name in TIME_UNIT
        if not can_be_animated:
            raise UserError(f"cannot write {path}: {name} holds one image, not {len(frames)} frames; name an .mp4")
        durations = _durations(len(frames), fps, TIME_UNIT[name])
        options = options | {"save_all": True, "append_images": others, "duration": durations, "loop": 0}
    write_atomically(path, lambda temporary: first.save(temporary, name, **options))


def _durations(count: int, fps: Fraction, unit: Fraction) -> list[float]:
    """Return how long each of `count` frames stays, in ms, in a format that counts time in `unit` seconds.

    The frames' starts are rounded, and not their durations, so that errors do not add up. For example, three frames of
    a GIF at 30 fps last 30, 40 and 30 ms.
    """
    starts = [round(number / (fps * unit)) for number in range(count + 1)]
    return [float(1000 * unit * (end - start)) for start, end in pairwise(starts)]
