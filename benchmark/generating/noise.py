"""Tells whether a model still makes a sample, although it may not repeat every bit of it.

On a GPU, two calls with the same seed can round differently. So a sample counts as the same if it is about as close to
a new call as two new calls are to each other. A model that repeats every bit has no noise, and gets no allowance.

Pixels are uint8 (n, frames, H, W, 3), and all differences are in grey levels.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

import cv2
import numpy as np

#: A difference may be this many times the largest that was seen between two new calls.
MARGIN = 2.0
#: The most calls for one sample. The first few may happen to be closer to each other than usual.
MOST_CALLS = 8
#: Two calls that differ by more than this show other pictures, as when a function ignores its seed. That is no noise.
MOST_NOISE = 12.0
#: Pixels are compared as the means of squares with this side, in which a codec's errors mostly cancel.
SQUARE = 4
#: A lossy codec may answer the least noise with other errors in a whole clip, or with none. Changing the last bit of
#: every so many values shows how large that answer can be.
FLIPPED_EVERY = 101


class Gap(NamedTuple):
    """How two versions of a sample differ.

    pixels  the root mean square of their difference, over SQUAREs
    detail  the difference of their mean gradients. Noise hardly changes it, but a blur does
    """

    pixels: float
    detail: float


@dataclass
class Noise:
    """The largest differences that a model has shown between two calls. It grows as more samples are checked."""

    pixels: float = 0.0
    detail: float = 0.0

    def explains(
        self,
        old: np.ndarray,
        remake: Callable[[], np.ndarray],
        as_stored: Callable[[np.ndarray], np.ndarray] = lambda pixels: pixels,
    ) -> bool:
        """Return whether the model still makes the pixels `old`, but for its noise.

        `remake` calls the model. If `old` was read from files, `as_stored` gives new pixels the same loss by the codec.
        """
        first_call = np.array(remake())  # a copy, since a function may draw into the same array again
        versions = [as_stored(first_call)]
        if versions[0].shape != old.shape:
            return False
        gaps_to_old = [gap_between(old, versions[0])]
        while not any(map(self._allows, gaps_to_old)):
            if len(versions) == MOST_CALLS:
                return False
            call = np.array(remake())
            is_exact = len(versions) == 1 and np.array_equal(call, first_call) and self == Noise()
            if is_exact or call.shape != first_call.shape:
                return False
            version = as_stored(call.copy())
            call.flat[len(versions) :: FLIPPED_EVERY] ^= 1
            for other in *versions, as_stored(call):
                gap = gap_between(other, version)
                self.pixels, self.detail = max(self.pixels, gap.pixels), max(self.detail, gap.detail)
            if self.pixels > MOST_NOISE:
                return False
            versions.append(version)
            gaps_to_old.append(gap_between(old, version))
        return True

    def _allows(self, gap: Gap) -> bool:
        return gap.pixels <= MARGIN * self.pixels and gap.detail <= MARGIN * self.detail


def gap_between(first: np.ndarray, second: np.ndarray) -> Gap:
    """Return the largest differences of any sample in two batches of the same shape."""
    pixels = detail = 0.0
    for first_clip, second_clip in zip(first, second, strict=True):
        squared_errors, lost_details = [], []
        for first_frame, second_frame in zip(first_clip, second_clip, strict=True):  # a whole clip may take gigabytes
            a, b = first_frame.astype(np.float32), second_frame.astype(np.float32)
            squared_errors.append(np.square(_shrunk(a - b)).mean())
            lost_details.append(_mean_gradient(a) - _mean_gradient(b))
        pixels = max(pixels, float(np.sqrt(np.mean(squared_errors))))
        detail = max(detail, abs(float(np.mean(lost_details))))
    return Gap(pixels, detail)


def _shrunk(frame: np.ndarray) -> np.ndarray:
    height, width = frame.shape[:2]
    return cv2.resize(frame, (max(1, width // SQUARE), max(1, height // SQUARE)), interpolation=cv2.INTER_AREA)


def _mean_gradient(frame: np.ndarray) -> float:
    steps = np.abs(np.diff(frame, axis=0)).sum() + np.abs(np.diff(frame, axis=1)).sum()
    return float(steps / frame.size)
