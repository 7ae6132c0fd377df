"""Finds frames in which optical flow has nothing to follow: blank frames, and noise that is new in every frame.

RAFT has no way to say "I do not know". On a plain grey clip with a little grain it reports tens of pixels a frame, and
a failed training often ends in such clips. The metrics of motion are still reported as RAFT and VBench define them. But
each clip also gets a second set of values, in which such pairs of frames count as standing still. Comparisons between
models use that second set.

score.py gets the flow of every clip from `flow_pairs`, which runs the estimator and marks such pairs as `blank`. To
decide that, each frame is reduced to its `Structure`: a small blurred picture without its smooth background. A pair is
marked if these structures show `nothing_to_follow`, or if its flow is large but `explains_nothing` of their difference.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import lru_cache

import cv2
import numpy as np

from ..features.dis import halved
from ..features.estimators import MIN_SIDE, FlowEstimator, pixel_grid, warp
from ..metrics.common.arithmetic import MAD, magnitude
from ..metrics.common.inputs import PairFlow

#: Frames are blurred over about this many pixels a side, which removes most grain. Small frames get half.
BLUR = 8
#: The degree of the polynomial that is subtracted from a frame, to remove gradients and vignettes.
DEGREE = 4
#: A point stands out if it differs by CONTRAST grey levels, plus DEVIATIONS standard deviations of the blurred grain.
CONTRAST, DEVIATIONS = 4.0, 5.0
#: The estimate of grain is capped at this many grey levels, because anything stronger may be a fine texture.
MAX_GRAIN = 12.0
#: A frame is almost blank if FLAT_SHARE of it is flat; the rest may be black bars, a watermark or a horizon. Flat means
#: that neighbouring points differ by less than FLAT_STEP grey levels, apart from grain.
FLAT_SHARE, FLAT_STEP = 0.7, 0.5
#: A flow is large if its mean length is at least LARGE_PIXELS and at least LARGE_SHARE of the short side. A large flow
#: is a guess if warping by it leaves more than UNEXPLAINED of the difference between the frames.
LARGE_PIXELS, LARGE_SHARE, UNEXPLAINED = 1.5, 0.01, 0.8


def flow_pairs(frames: Iterable[np.ndarray], estimator: FlowEstimator, interval: int) -> Iterator[PairFlow]:
    """Yield the estimator's flow between neighbouring frames, and between every `interval`-th frame.

    If the estimator guesses on blank frames, each pair's `blank` says whether its flow is such a guess. A pair of
    neighbouring frames also gets both frames as small grey `pictures`, for the metrics that check the flow against
    them. Raises ValueError if the estimator fails on the clip.
    """
    pictures: deque[np.ndarray] = deque()  # of the frames whose pairs are still to come

    def watched_frames() -> Iterator[np.ndarray]:
        for frame in frames:
            pictures.append(halved(cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY)))
            yield frame

    for pair in marked_pairs(watched_frames(), estimator, interval):
        if pair.stride == 1:  # the frames are neighbours
            pair = replace(pair, pictures=(pictures.popleft(), pictures[0]))
        yield pair


def marked_pairs(frames: Iterable[np.ndarray], estimator: FlowEstimator, interval: int) -> Iterator[PairFlow]:
    """Yield the pairs of `flow_pairs`, without their pictures."""
    if not guesses_on_blank_frames(estimator):
        yield from estimator.pairs(frames, interval)
        return
    blank_pairs = BlankPairs(interval)
    for pair in estimator.pairs(blank_pairs.watch(frames), interval):
        yield replace(pair, blank=blank_pairs.is_blank(pair))


def guesses_on_blank_frames(estimator: FlowEstimator) -> bool:
    """Return whether an estimator reports motion where there is nothing to see, so that such pairs must be marked."""
    return getattr(estimator, "guesses_on_blank_frames", False)


class BlankPairs:
    """Looks at a clip's frames while an estimator of flow reads them, and then judges each of the estimator's pairs.

    The estimator makes pairs with two strides: of neighbouring frames, and of every `interval`-th frame. For each
    stride, `pending` holds the structures of the frames whose pairs are still to be judged.
    """

    def __init__(self, interval: int) -> None:
        self.pending: dict[int, deque[Structure]] = {1: deque(), interval: deque()}

    def watch(self, frames: Iterable[np.ndarray]) -> Iterator[np.ndarray]:
        """Yield the frames unchanged, and note the structure of each."""
        for number, frame in enumerate(frames):
            current = structure(frame)
            for stride, pending in self.pending.items():
                if number % stride == 0:
                    pending.append(current)
            yield frame

    def is_blank(self, pair: PairFlow) -> bool:
        """Return whether the flow of the next pair is only a guess. The pairs of each stride must come in order."""
        pending = self.pending[pair.stride]
        before, after = pending.popleft(), pending[0]
        return nothing_to_follow(before, after) or explains_nothing(pair.flow, before, after)


def nothing_to_follow(before: Structure, after: Structure) -> bool:
    """Return whether no motion can be seen between two frames. That is so if either frame is blank, or if the frames
    are almost blank and equal."""
    if before.blank or after.blank:
        return True
    unchanged = np.abs(after.detail - before.detail).max() < max(before.tolerance, after.tolerance)
    return bool(unchanged) and before.flat_share >= FLAT_SHARE


def explains_nothing(flow: np.ndarray, before: Structure, after: Structure) -> bool:
    """Return whether a flow (H', W', 2) in pixels is large, although warping by it does not turn one frame into the
    other. Such a flow is a guess."""
    rows, columns = before.detail.shape[:2]
    flow = cv2.resize(flow, (columns, rows), interpolation=cv2.INTER_AREA)
    lengths = magnitude(flow)
    if lengths.mean() < max(LARGE_PIXELS, LARGE_SHARE * before.spacing * min(rows, columns)):
        return False

    steps = flow / before.spacing  # in points of the grid
    ends = steps + pixel_grid(rows, columns)  # x and y to which each point moves
    inside = ((ends >= 0) & (ends <= (columns - 1, rows - 1))).all(axis=-1)
    change = ((after.detail - before.detail) ** 2).sum(axis=-1)
    residual = ((warp(after.detail, steps, cv2.INTER_LINEAR) - before.detail) ** 2).sum(axis=-1)
    unexplained = np.where(inside, residual, change)  # a flow that leaves the frame explains none of the change
    # Each point is weighted by the length of its flow.
    return bool((lengths * unexplained).sum() > UNEXPLAINED * (lengths * change).sum())


@dataclass(frozen=True)
class Structure:
    """What a frame shows besides a smooth background, on a grid of h x w points.

    detail      the blurred frame minus its background, (h, w, 3) in grey levels
    tolerance   differences below this many grey levels may be grain
    flat_share  the share of the frame that has no edge
    spacing     the distance between neighbouring points, in pixels
    """

    detail: np.ndarray
    tolerance: float
    flat_share: float
    spacing: int

    @property
    def blank(self) -> bool:
        return bool(np.abs(self.detail).max() < self.tolerance)


def structure(frame: np.ndarray) -> Structure:
    """Return the structure of a frame, uint8 (H, W, 3)."""
    width = BLUR if min(frame.shape[:2]) >= MIN_SIDE else BLUR // 2
    spacing = width // 2
    points = slice(width // 4, None, spacing)
    blurred = _blurred_at(frame, points, width)

    grain = MAD * float(np.median(np.abs(frame[points, points] - blurred)))  # a robust standard deviation
    grain_tolerance = DEVIATIONS * min(grain, MAX_GRAIN) / width  # the blur divides the grain by its width

    rows, columns = blurred.shape[:2]
    # The background is the polynomial that fits best, first along each column and then along each row.
    background = np.einsum("ij,jkc,kl->ilc", _smoothing(rows), blurred, _smoothing(columns), optimize=True)
    return Structure(
        detail=np.ascontiguousarray(blurred - background),
        tolerance=CONTRAST + grain_tolerance,
        flat_share=_flat_share(blurred, FLAT_STEP + grain_tolerance / 2),
        spacing=spacing,
    )


def _blurred_at(frame: np.ndarray, points: slice, width: int) -> np.ndarray:
    """Blur a frame over about `width` pixels, and return its rows and columns at `points`, float32 (h, w, 3)."""
    sigma = width / (2 * np.sqrt(np.pi))  # leaves as much noise as the mean of a square of that width
    kernel_size = round(8 * sigma + 1) | 1  # odd, and as long as in cv2.GaussianBlur
    kernel = cv2.getGaussianKernel(kernel_size, sigma, cv2.CV_32F)
    no_blur = np.ones(1, np.float32)
    blurred_down = cv2.sepFilter2D(frame, cv2.CV_32F, no_blur, kernel)[points]
    return cv2.sepFilter2D(blurred_down, -1, kernel, no_blur)[:, points]  # across, only in the rows that are kept


def _flat_share(blurred: np.ndarray, max_step: float) -> float:
    """Return the share of points that differ by less than `max_step` from their left and their upper neighbour."""
    across = np.abs(np.diff(blurred, axis=1))[1:]
    down = np.abs(np.diff(blurred, axis=0))[:, 1:]
    is_flat = np.maximum(across, down).max(axis=-1) < max_step
    return float(is_flat.mean()) if is_flat.size else 1.0


@lru_cache(4)
def _smoothing(n: int) -> np.ndarray:
    """Return the matrix (n, n) that replaces n values by the polynomial that fits them best. The polynomial has DEGREE,
    or a lower degree if the values are few."""
    basis, _ = np.linalg.qr(np.vander(np.linspace(-1, 1, n), min(DEGREE, n // 4) + 1))
    return (basis @ basis.T).astype(np.float32)
