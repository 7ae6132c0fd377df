"""Previews of clips: the few small frames that reports show. An image is a clip of one frame.

Scoring decodes each clip anyway, so it collects these frames in PreviewFrames, and puts them into the "spool", a
temporary store on disk. A report calls `preview_of`, which only decodes a clip if the spool does not have it.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import cv2
import numpy as np

from pdmd.io.checksums import digest
from pdmd.media import read_through
from pdmd.media.kinds import check_file

from .spool import spool

STRIP = 6  # the number of frames in a strip
STRIP_SIDE = 128  # pixels: largest short side of a frame in a strip
SMALL = 128  # pixels: reports enlarge frames of up to this height without smoothing


def preview_of(path: Path) -> list[np.ndarray]:
    """Return up to STRIP evenly spaced, shrunk frames of a video or an image, each uint8 (h, w, 3).

    Raises UserError if the file cannot be read.
    """
    check_file(path)
    with suppress(OSError):  # decoding, below, will say what is wrong
        if frames := spool().get(("preview", digest(path))):
            return frames
    frames = read_through(path, lambda clip: clip.pick(evenly(range(len(clip)), STRIP)))
    return [shrunk(frame, STRIP_SIDE) for frame in frames]


def evenly[T](items: Sequence[T], n: int) -> list[T]:
    """Return at most n of the items, evenly spaced from the first to the last."""
    indices = np.linspace(0, len(items) - 1, min(n, len(items))).round().astype(int).tolist()
    return [items[index] for index in sorted({*indices})]


class PreviewFrames:
    """Collects the preview while a clip of `length` frames is decoded. Call `add` with at least the frames at
    `indices`."""

    def __init__(self, length: int) -> None:
        self.indices = evenly(range(length), STRIP)
        self.frames: dict[int, np.ndarray] = {}

    def add(self, index: int, frame: np.ndarray) -> None:
        if index in self.indices:
            self.frames[index] = shrunk(frame, STRIP_SIDE)

    def keep(self, path: Path) -> None:
        """Put the frames into the spool, where `preview_of` finds them. Raises OSError if the clip's file is gone."""
        spool().put(("preview", digest(path)), [self.frames[index] for index in self.indices])


def shrunk(image: np.ndarray, side: int) -> np.ndarray:
    """Scale an image down so that its short side has at most `side` pixels, and its long side at most 4 times that."""
    height, width = image.shape[:2]
    scale = min(side / min(height, width), 4 * side / max(height, width))
    size = max(1, round(scale * width)), max(1, round(scale * height))
    if scale >= 1:
        return image
    while image.shape[0] >= 2 * size[1] and image.shape[1] >= 2 * size[0]:  # halving is several times as fast
        rows, columns = image.shape[0] // 2, image.shape[1] // 2
        image = cv2.resize(image[: 2 * rows, : 2 * columns], (columns, rows), interpolation=cv2.INTER_AREA)
    return cv2.resize(image, size, interpolation=cv2.INTER_AREA)
