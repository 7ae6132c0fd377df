"""Previews of clips: the few small frames that reports show. An image is a clip of one frame.

Scoring decodes each clip anyway, so it collects these frames in PreviewFrames, and puts them into the "spool", a
temporary store on disk. A report calls `preview_of`, which only decodes a clip if the spool does not have it.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

import cv2
import numpy as np

from pdmd.io.checksums import digest
from pdmd.media import Clip, read_through
from pdmd.media.kinds import check_file

from .spool import spool

STRIP = 6  # the number of frames in a strip
STRIP_SIDE = 128  # pixels: largest short side of a frame in a strip
THUMB_SIDE = 256  # pixels: largest short side of the first frame
SMALL = 128  # pixels: reports enlarge frames of up to this height without smoothing

T = TypeVar("T")


@dataclass(frozen=True)
class ClipPreview:
    """A few shrunk frames of a clip, each uint8 (h, w, 3).

    length, height, width  the number of frames and the size of the clip itself
    first                  the first frame, which may be larger than the frames of the strip
    strip                  up to STRIP evenly spaced frames
    steps                  each frame of the strip together with the clip's next frame, to show the motion. The clip's
                           last frame comes with the frame before it
    """

    length: int
    height: int
    width: int
    first: np.ndarray
    strip: Sequence[np.ndarray]
    steps: Sequence[tuple[np.ndarray, np.ndarray]]


def preview_of(path: Path) -> ClipPreview:
    """Return the preview of a video or an image. A clip that this process has scored is usually in the spool. Tiny
    clips are never stored there, so they are decoded again.

    Raises UserError if the file cannot be read.
    """

    def decode(clip: Clip) -> PreviewFrames:
        collected = PreviewFrames(len(clip))
        for index, frame in zip(collected.indices, clip.pick(collected.indices), strict=True):
            collected.add(index, frame)
        return collected

    check_file(path)
    with suppress(OSError):  # decoding, below, will say what is wrong
        if collected := PreviewFrames.kept(path):
            return collected.preview()
    return read_through(path, decode).preview()


def evenly(items: Sequence[T], n: int) -> list[T]:
    """Return at most n of the items, evenly spaced from the first to the last."""
    indices = np.linspace(0, len(items) - 1, min(n, len(items))).round().astype(int).tolist()
    return [items[index] for index in sorted({*indices})]


class PreviewFrames:
    """Collects the frames for a ClipPreview while a clip of `length` frames is decoded.

    Call `add` with at least the frames at `indices`, and then `preview` or `keep`.
    """

    def __init__(self, length: int) -> None:
        self.length = length
        self.size = (0, 0)  # the clip's height and width
        self.strip = evenly(range(length), STRIP)  # the indices of the strip's frames
        # The preview's `steps` are pairs of consecutive frames. These are the indices of the pairs' earlier frames.
        self.starts = [min(index, length - 2) for index in self.strip] if length > 1 else []
        self.indices = sorted({*self.strip, *self.starts, *(start + 1 for start in self.starts)})
        self.first = np.empty(0, np.uint8)
        self.frames: dict[int, np.ndarray] = {}

    def add(self, index: int, frame: np.ndarray) -> None:
        """Shrink and store a frame, uint8 (H, W, 3), if the preview needs the frame at this index."""
        if index == 0:
            self.size = (frame.shape[0], frame.shape[1])
            self.first = shrunk(frame, THUMB_SIDE)
        if index in self.indices:
            self.frames[index] = shrunk(frame, STRIP_SIDE)

    def preview(self) -> ClipPreview:
        strip = [self.frames[index] for index in self.strip]
        steps = [(self.frames[start], self.frames[start + 1]) for start in self.starts]
        return ClipPreview(self.length, *self.size, self.first, strip, steps)

    def keep(self, path: Path) -> None:
        """Put the frames into the spool, where `preview_of` finds them. Raises OSError if the clip's file is gone."""
        frames = np.stack([self.frames[index] for index in self.indices])
        spool().put(("preview", digest(path)), [np.array([self.length, *self.size]), self.first, frames])

    @staticmethod
    def kept(path: Path) -> PreviewFrames | None:
        """Return what `keep` has stored for a clip, or None if the spool does not have it.

        Raises OSError if the clip's file is gone.
        """
        arrays = spool().get(("preview", digest(path)))
        if arrays is None:
            return None
        shape, first, frames = arrays
        length, height, width = shape.tolist()
        collected = PreviewFrames(length)
        collected.size = (height, width)
        collected.first = first
        collected.frames = dict(zip(collected.indices, frames, strict=True))
        return collected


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
