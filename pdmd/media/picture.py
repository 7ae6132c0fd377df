"""Limits the size of pictures, and converts their colours to what a usual screen (sRGB) shows.

An image states its colours with an ICC profile. A video states them with two codes from ITU-T H.273: `transfer` names
the curve between pixel values and light, and `primaries` names the gamut.

The readers of samples call `check_picture` for the size, `in_srgb` for an image, and `on_screen` for a video's frame.
"""

from functools import lru_cache, reduce
from io import BytesIO
from pathlib import Path

import cv2
import numpy as np
from PIL import Image, ImageCms

from pdmd.errors import UserError

MIN_SIDE = 8  # pixels
MAX_ASPECT = 8  # longer side / shorter side
MAX_PIXELS = 36 * 10**6  # in an image or a frame; 8K fits, including the wider 8K of cinemas
PQ, HLG = 16, 18  # the codes of the two HDR transfer functions
#: The matrices that convert linear light to the primaries of BT.709, which sRGB shares. The keys are codes of
#: primaries: 9 is BT.2020, and 12 is Display P3, as phones write it.
TO_BT709 = {
    9: np.array([[1.6605, -0.5876, -0.0728], [-0.1246, 1.1329, -0.0083], [-0.0182, -0.1006, 1.1187]], np.float32),
    12: np.array([[1.2249, -0.2247, 0], [-0.0420, 1.0419, 0], [-0.0197, -0.0786, 1.0979]], np.float32),
}
#: The weights of red, green and blue in the luminance.
BT2020_LUMINANCE = np.array([[0.2627, 0.6780, 0.0593]], np.float32)
WHITE = 203  # the brightness of white paper in an HDR picture, in cd/m2 (ITU-R BT.2408)
GAMMA = 2.2
CODES = np.linspace(0, 1, 2**16)  # all 16-bit pixel values, scaled to the range from 0 to 1
SRGB_TOLERANCE = 2  # a profile counts as sRGB if it changes no colour by more than this many levels of 255


def check_picture(path: Path, width: int, height: int) -> None:
    """Raise UserError if a picture is too small, too narrow or too large."""
    if min(width, height) < MIN_SIDE:
        problem = f"a side is shorter than {MIN_SIDE}"
    elif max(width, height) > MAX_ASPECT * min(width, height):
        problem = f"one side is more than {MAX_ASPECT} times the other"
    elif width * height > MAX_PIXELS:
        problem = f"that is more than {MAX_PIXELS / 1e6:.0f} million pixels"
    else:
        return
    raise UserError(f"{path} is refused: it has {width} x {height} pixels, {problem}")


def is_wide(transfer: int, primaries: int) -> bool:
    """Return whether a video has colours or brightness that a usual screen cannot show."""
    return transfer in (PQ, HLG) or primaries in TO_BT709


def on_screen(pixels: np.ndarray, transfer: int, primaries: int) -> np.ndarray:
    """Convert a frame with a wide gamut or HDR, uint16 (H, W, 3), to uint8 in sRGB.

    The frame is converted to linear light, in which 1 is WHITE. Colours outside sRGB are clipped. In an HDR frame,
    everything up to half of WHITE keeps its brightness, and brighter parts approach the screen's white.
    """
    light = _linear_light(transfer)[pixels]
    if transfer == HLG:  # the screen's part of the curve, for a peak of 1000 cd/m2: ITU-R BT.2100
        light *= (1000 / WHITE) * cv2.transform(light, BT2020_LUMINANCE)[..., None] ** 0.2
    if primaries in TO_BT709:
        light = cv2.transform(light, TO_BT709[primaries])
    if transfer in (PQ, HLG):  # scale each pixel, so that a brightest channel b above 0.5 becomes 1 - 0.25 / b
        brightest = np.maximum(reduce(cv2.max, cv2.split(light)), 0.5)
        light *= ((1 - 0.25 / brightest) / brightest)[..., None]
    np.clip(light, 0, 1, out=light)
    table_indices = (cv2.sqrt(light) * (2**16 - 1)).astype(np.uint16)
    return _screen_codes()[table_indices]


@lru_cache
def _linear_light(transfer: int) -> np.ndarray:
    """Return a lookup table from the 65536 pixel values to linear light, as float32. A light of 1 is white.

    For HLG, the table has only the camera's part of the curve, and `on_screen` applies the rest.
    """
    if transfer == PQ:  # SMPTE ST 2084
        root = CODES ** (32 / 2523)
        light = (np.maximum(root - 0.8359375, 0) / (18.8515625 - 18.6875 * root)) ** (8192 / 1305) * 10000 / WHITE
    elif transfer == HLG:
        light = np.where(CODES <= 0.5, CODES**2 / 3, (np.exp((CODES - 0.55991073) / 0.17883277) + 0.28466892) / 12)
    else:
        light = CODES**GAMMA
    return light.astype(np.float32)


@lru_cache
def _screen_codes() -> np.ndarray:
    """Return a lookup table from light to the screen's pixel values, as uint8.

    Its index is 65535 times the square root of linear light, which gives finer steps in the dark.
    """
    return (255 * CODES ** (2 / GAMMA)).round().astype(np.uint8)


def in_srgb(image: Image.Image) -> Image.Image:
    """Return an image converted to sRGB by its colour profile.

    An image with no profile, or with sRGB's, is returned unchanged.
    """
    base = image if image.mode in ("L", "CMYK", "RGB") else image.convert("RGB")
    transform = _transform_to_srgb(image.info.get("icc_profile") or b"", base.mode)
    if transform is None:
        return image
    converted = ImageCms.applyTransform(base, transform)
    assert converted is not None
    if image.has_transparency_data:
        converted.putalpha(image.convert("RGBA").getchannel("A"))
    return converted


@lru_cache(maxsize=8)
def _transform_to_srgb(profile: bytes, mode: str) -> ImageCms.ImageCmsTransform | None:
    """Return the transform from an ICC profile to sRGB.

    Returns None if the transform would change nothing, or if the profile is missing, damaged or not for this PIL mode.
    """
    if not profile:
        return None
    try:
        source = ImageCms.ImageCmsProfile(BytesIO(profile))
        transform = ImageCms.buildTransform(source, ImageCms.createProfile("sRGB"), mode, "RGB")
    except ImageCms.PyCMSError, OSError:
        return None
    if mode == "RGB" and _keeps_colours(transform):
        return None
    return transform


def _keeps_colours(transform: ImageCms.ImageCmsTransform) -> bool:
    """Return whether a transform leaves a test picture of 9 x 9 x 9 colours as it is, within SRGB_TOLERANCE."""
    levels = np.linspace(0, 255, 9).astype(np.uint8)
    cube = np.stack(np.meshgrid(levels, levels, levels), axis=-1).reshape(27, 27, 3)
    converted = np.asarray(ImageCms.applyTransform(Image.fromarray(cube), transform))
    return bool(np.abs(converted.astype(int) - cube).max() <= SRGB_TOLERANCE)
