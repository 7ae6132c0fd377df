"""Small clips of the example film, and the harmless drift that another kernel would give them."""

from collections.abc import Callable
from functools import cache
from pathlib import Path

import cv2
import numpy as np

from pdmd.media import read_video, write_png, write_video
from tests.support.viewer_students import levels

FILMS = sorted((Path(__file__).parents[2] / "examples" / "base").glob("*.mp4"))[1:9]
SIZE, LENGTH = (224, 128), 17
Change = Callable[[np.ndarray], np.ndarray]  # of frames, float32 (T, H, W, 3)


@cache
def film(number: int) -> np.ndarray:
    return read_video(FILMS[number], SIZE).frames[:LENGTH]


@cache
def drifted(number: int) -> np.ndarray:
    """The same clip with its details moved by about half a pixel."""
    moves = cv2.resize(np.random.default_rng(number).normal(0, 0.4, (6, 10, 2)), SIZE)
    places = (np.dstack(np.meshgrid(*map(np.arange, SIZE))) + moves).astype(np.float32)
    return np.stack(
        [cv2.remap(f, places, None, cv2.INTER_LANCZOS4, borderMode=cv2.BORDER_REFLECT) for f in film(number)]
    )


def changed(number: int, change: Change) -> np.ndarray:
    return np.ascontiguousarray(levels(change(drifted(number).astype(np.float32))))


def folder(name: str, change: Change | None = None, count: int = 4, images: bool = False, first: int = 0) -> str:
    """A folder of the film's clips or first frames; with a `change`, of their drifted copies. From another `first`
    clip on, the same names have other scenes."""
    for number in range(count):
        frames = changed(first + number, change) if change else film(first + number)
        if images:
            write_png(Path(name, f"{FILMS[number].stem}.png"), frames[0])
        else:
            write_video(Path(name, FILMS[number].name), frames, 8)
    return name


def unchanged(frames: np.ndarray) -> np.ndarray:
    return frames


def swapped(frames: np.ndarray) -> np.ndarray:
    return frames[..., [1, 2, 0]]


def setting(where: tuple | slice, value: float | np.ndarray) -> Change:
    def change(frames: np.ndarray) -> np.ndarray:
        frames[where] = value
        return frames

    return change


def blobs(size: tuple[int, int], grain: int, channels: int = 3, seed: int = 0) -> np.ndarray:
    """Noise as a decoder draws it, with blobs of `grain` pixels: uint8 (H, W, 3). It is grey with one channel."""
    latent = np.random.default_rng(seed).normal(115, 40, (size[1] // grain, size[0] // grain, channels))
    return levels(cv2.resize(latent * np.ones(3), size, interpolation=cv2.INTER_CUBIC))
