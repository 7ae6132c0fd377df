"""Decodes images with Pillow, as a viewer shows them: upright, in sRGB, and on white where they are transparent.

Animated GIF, PNG, WebP and AVIF files are read as clips. A file is read in two steps: `image_times` checks it and says
when its frames appear, and `image_frames` then yields their pixels.
"""

import os
import re
import threading
import warnings
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from fractions import Fraction
from itertools import count
from pathlib import Path
from typing import BinaryIO, cast

import numpy as np
from PIL import Image, ImageOps, PngImagePlugin

from pdmd.errors import UserError

from .picture import check_picture, in_srgb
from .timing import Times

FORMATS = ("PNG", "JPEG", "BMP", "TIFF", "WEBP", "GIF", "AVIF")  # Pillow's names
ANIMATED = ("PNG", "WEBP", "GIF", "AVIF")  # several pictures in another format, such as TIFF, are not a clip
#: The resolution of each format's timestamps, in seconds.
TIME_UNIT = {"GIF": Fraction(1, 100), "WEBP": Fraction(1, 1000), "AVIF": Fraction(1, 1000), "PNG": Fraction(1, 10**6)}
#: In ms. If a frame states less than the minimum, viewers show it for the default duration.
MIN_DURATION, DEFAULT_DURATION = 20, 100
#: The bytes with which PNG and AVIF state an HDR transfer function (PQ or HLG), within the first HEADER_BYTES.
HDR = re.compile(rb"cICP.[\x10\x12]|colrnclx..\0[\x10\x12]", re.DOTALL)
HEADER_BYTES = 2**16
#: The limit on a PNG's "notes": its unpacked text or colour profile. Pillow's own limit is 1 MB, which is too little
#: for the workflows that ComfyUI stores in its images.
MAX_NOTE_BYTES = 64 * 2**20
SETTINGS_LOCK = threading.Lock()  # Python's filter of warnings and Pillow's limits belong to all threads


def image_times(path: Path) -> Times:
    """Return the timestamps of an animation's frames. A still image is one frame without a timestamp.

    Raises UserError if the file cannot be read, is cut short, is HDR or exceeds the limits of size.
    """
    with opened_image(path) as image:
        check_picture(path, *image.size)
        if image.format in ("PNG", "AVIF") and _is_hdr(path):
            raise UserError(f"{path} is an HDR picture; save it with standard colours (sRGB)")
        # A single frame that states a duration is treated as an animation.
        if not has_animation(image) and not image.info.get("duration"):
            return Times(1)
        times = _animation_times(image)
        if image.format == "GIF" and not _has_end_mark(image):
            raise UserError(f"{path} is cut short; copy or make it again")
    return times


def _animation_times(image: Image.Image) -> Times:
    """Return the timestamps of an animation's frames, by adding up their durations."""
    unit = TIME_UNIT[str(image.format)]
    starts = []
    end = 0
    for duration in _map_frames(image, _duration):
        starts.append(end)
        milliseconds = duration if duration >= MIN_DURATION else DEFAULT_DURATION
        end += round(milliseconds / (1000 * unit))
    return Times(len(starts), starts, end, unit)


def image_frames(path: Path) -> Iterator[np.ndarray]:
    """Yield an image, or each frame of an animation, as uint8 (H, W, 3). Raises UserError if the file cannot be read.

    Pillow takes no more memory than the picture needs, whatever a hostile file claims.
    """
    with opened_image(path) as image:
        yield from _map_frames(image, lambda frame: rgb_pixels(path, frame))


def image_size(path: Path) -> tuple[int, int]:
    """Return the stored width and height, from the header alone. Raises UserError if the file cannot be read."""
    with opened_image(path) as image:
        return image.size


def is_picture(path: Path) -> bool:
    """Return whether Pillow can open the file as an image or an animation."""
    return _image_passes(path, lambda image: True)


def is_animated(path: Path) -> bool:
    return _image_passes(path, has_animation)


def _image_passes(path: Path, predicate: Callable[[Image.Image], bool]) -> bool:
    """Open an image and return `predicate(image)`. Returns False if the file cannot be opened."""
    try:
        with opened_image(path) as image:
            return predicate(image)
    except UserError:
        return False


@contextmanager
def opened_image(path: Path) -> Iterator[Image.Image]:
    """Open an image file for a `with` block.

    Any failure to open it, or to read it in the block, becomes a UserError.
    """
    try:
        with _pillow_settings():
            opened = Image.open(path, formats=FORMATS)
        with opened as image:
            yield image
    except UserError:
        raise
    except Image.DecompressionBombError as error:
        raise UserError(f"{path} is refused: {error}") from error
    except Exception as error:  # whatever a damaged file makes Pillow raise
        if "MAX_TEXT" in str(error):
            raise UserError(f"{path} has more than {MAX_NOTE_BYTES >> 20} MB of notes; save it without them") from error
        raise UserError(f"{path} is not a readable image of 8 or 16 bits a channel, or it is cut short") from error


@contextmanager
def _pillow_settings() -> Iterator[None]:
    """Silence Pillow's warnings and set its limit on PNG text chunks, then restore the calling program's settings."""
    with SETTINGS_LOCK, warnings.catch_warnings():
        warnings.simplefilter("ignore")
        previous_limit = PngImagePlugin.MAX_TEXT_CHUNK
        PngImagePlugin.MAX_TEXT_CHUNK = MAX_NOTE_BYTES
        try:
            yield
        finally:
            PngImagePlugin.MAX_TEXT_CHUNK = previous_limit


def _map_frames[T](image: Image.Image, function: Callable[[Image.Image], T]) -> Iterator[T]:
    """Yield the result of `function` for an image, or for each frame of an animation.

    An animated PNG may begin with a fallback picture for viewers that cannot play it. That picture is skipped.
    """
    indices: Iterable[int] = [0]
    if image.format in ANIMATED:
        has_fallback = getattr(image, "default_image", False)
        indices = count(1 if has_fallback else 0)
    for index in indices:
        with _pillow_settings():
            try:
                image.seek(index)
            except EOFError:
                return
            result = function(image)
        yield result


def _duration(frame: Image.Image) -> float:
    """Return a frame's duration in ms. A WebP frame reports its duration only once its pixels are loaded."""
    frame.load()
    return frame.info.get("duration") or 0


def has_animation(image: Image.Image) -> bool:
    return image.format in ANIMATED and getattr(image, "is_animated", False)


def _is_hdr(path: Path) -> bool:
    with path.open("rb") as file:
        return HDR.search(file.read(HEADER_BYTES)) is not None


def _has_end_mark(image: Image.Image) -> bool:
    """Return whether a GIF whose frames have all been read ended with its end mark. If not, it is cut short."""
    file = cast(BinaryIO, image.fp)  # type: ignore[attr-defined]
    file.seek(-1, os.SEEK_CUR)
    return file.read(1) == b";"


def rgb_pixels(path: Path, image: Image.Image) -> np.ndarray:
    """Return an image as uint8 (H, W, 3) in sRGB, upright and on white. 16-bit grey keeps its upper 8 bits.

    Raises UserError for 32-bit and floating-point pixels, because nothing says which value is white. `path` is only
    used in that message.
    """
    if image.mode in ("I", "F"):
        raise UserError(f"{path} has 32-bit pixels, whose white is unknown; save it with 8 or 16 bits a channel")
    upright = ImageOps.exif_transpose(image)
    if upright.mode.startswith("I;16"):
        upright = Image.fromarray((np.asarray(upright) >> 8).astype(np.uint8))
    upright = in_srgb(upright)
    if not upright.has_transparency_data:
        return np.asarray(upright if upright.mode == "RGB" else upright.convert("RGB"))
    rgba = upright.convert("RGBA")
    return np.asarray(Image.alpha_composite(Image.new("RGBA", rgba.size, "white"), rgba).convert("RGB"))
