"""Clips that show nothing, as failed trainings make them. Each is a function of frames, height, width and a seed."""

from collections.abc import Callable

import cv2
import numpy as np


def with_grain(picture: Callable[..., np.ndarray | float], grain: float = 2.0) -> Callable[..., np.ndarray]:
    """`picture` gives grey levels from the frame's number, and x and y between -1 and 1."""

    def clip(frames: int, height: int, width: int, seed: int = 0) -> np.ndarray:
        number, y, x = np.meshgrid(range(frames), np.linspace(-1, 1, height), np.linspace(-1, 1, width), indexing="ij")
        grey = picture(number, x, y) + np.random.default_rng(seed).normal(0, grain, x.shape)
        return grey.clip(0, 255).astype(np.uint8)[..., None].repeat(3, axis=-1)

    return clip


BLANK_CLIPS = {
    "grey": with_grain(lambda number, x, y: 128),
    "grey without grain": with_grain(lambda number, x, y: 128, 0),
    "grey with heavy grain": with_grain(lambda number, x, y: 128, 8),
    "black": with_grain(lambda number, x, y: 4),
    "a gradient": with_grain(lambda number, x, y: 128 + 60 * x),
    "a vignette": with_grain(lambda number, x, y: 180 * np.cos(np.hypot(x, y) / 2) ** 4),
    "flicker": with_grain(lambda number, x, y: 100 + 40 * (number % 2)),
    "black bars": with_grain(lambda number, x, y: 128 * (abs(y) < 0.75)),
    "a logo": with_grain(lambda number, x, y: 128 + 100 * ((x > 0.7) & (y > 0.8))),
}


def of_blobs(
    size: int, strength: float = 30, layout: float = 0, bars: tuple[float, float] = (0, 0)
) -> Callable[..., np.ndarray]:
    """Coloured blobs of `size` pixels that are new in every frame, as latents of noise decode.

    `strength` is their standard deviation in grey levels, and `layout` is that of a fixed, blurred picture under them.
    `bars` are the shares of the height and of the width that a black bar covers on either side.
    """

    def clip(frames: int, height: int, width: int, seed: int = 0) -> np.ndarray:
        rng = np.random.default_rng(seed)
        coarse = rng.normal(128, strength, (frames, height // size, width // size, 3))
        blobs = np.stack([cv2.resize(frame, (width, height), interpolation=cv2.INTER_CUBIC) for frame in coarse])
        blobs += cv2.resize(rng.normal(0, layout, (3, 5, 3)), (width, height), interpolation=cv2.INTER_CUBIC)
        rows, columns = round(bars[0] * height), round(bars[1] * width)
        blobs[:, :rows] = blobs[:, height - rows :] = 0
        blobs[:, :, :columns] = blobs[:, :, width - columns :] = 0
        return blobs.clip(0, 255).astype(np.uint8)

    return clip


NOISE_CLIPS = {
    "grey": BLANK_CLIPS["grey"],
    **{f"blobs of {size} pixels": of_blobs(size) for size in (1, 2, 4, 8, 16)},
    "blobs between black bars": of_blobs(8, bars=(0.2, 0)),
    "blobs in a portrait frame": of_blobs(8, bars=(0, 0.34)),
    "faint blobs on a blurred picture": of_blobs(16, strength=8, layout=50),
}
