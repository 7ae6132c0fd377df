"""Finds frames in which optical flow has nothing to follow: blank frames, noise that is new in every frame, and cuts.

RAFT has no way to say "I do not know". On a plain grey clip with a little grain it reports tens of pixels a frame, and
a failed training often ends in such clips. The metrics of motion are still reported as RAFT and VBench define them. But
each clip also gets a second set of values, in which such pairs of frames count as standing still. Comparisons between
models use that second set.

score.py gets the flow of every clip from `flow_pairs`, which runs the estimator and marks such pairs as `blank`. To
decide that, each frame is reduced to its `Structure`: a small blurred picture. A pair is marked if its frames show
`nothing_to_follow`, or if its flow `is_guess`: the flow is large, but undoing it does not make the frames agree.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

import cv2
import numpy as np

from ..features.dis import halved
from ..features.estimators import MIN_SIDE, FlowEstimator, pixel_grid, warp
from ..metric_record import GUARD_KEY
from ..metrics.common.arithmetic import MAD, magnitude
from ..metrics.common.bars import between_bars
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
#: A flow is large if its mean length is at least LARGE_PIXELS and at least LARGE_SHARE of the short side.
LARGE_PIXELS, LARGE_SHARE = 1.5, 0.01
#: Frames are compared in patches of this many points a side. A patch with less than MIN_VARIANCE, in squared grey
#: levels, is plain, and fits any flow.
PATCH, MIN_VARIANCE = 5, 0.125
#: The limits of a `Fit`, and the share of the patches in which a flow has to explain the change. reports/real has the
#: values of real clips, noise and cuts.
MIN_SIMILARITY, MIN_EXPLAINED, BEST_PATCHES = 0.3, 0.45, 0.1
#: A result records this number. If you change which pairs get marked, raise it.
GUARD_VERSION = 2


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


def flow_provenance(estimator: FlowEstimator) -> dict[str, Any]:
    """Return an estimator's provenance, with the version of the rule that marks its pairs, if they get marked."""
    if not guesses_on_blank_frames(estimator):
        return estimator.provenance()
    return estimator.provenance() | {GUARD_KEY: GUARD_VERSION}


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
        return nothing_to_follow(before, after) or is_guess(pair.flow, before, after)


def nothing_to_follow(before: Structure, after: Structure) -> bool:
    """Return whether no motion can be seen between two frames. That is so if either frame is blank, or if the frames
    are almost blank and equal."""
    if before.blank or after.blank:
        return True
    unchanged = np.abs(after.detail - before.detail).max() < max(before.tolerance, after.tolerance)
    return bool(unchanged) and before.flat_share >= FLAT_SHARE


def is_guess(flow: np.ndarray, before: Structure, after: Structure) -> bool:
    """Return whether a flow (H', W', 2) in pixels is large, although the two frames do not confirm it."""
    height, width = (before.spacing * points for points in before.picture.shape[:2])
    if magnitude(flow).mean() < large_flow(height, width):
        return False
    return not fit_of(flow, before, after).confirms_flow


def large_flow(height: int, width: int) -> float:
    """Return the mean length, in pixels, from which a flow between frames of this size counts as large."""
    return max(LARGE_PIXELS, LARGE_SHARE * min(height, width))


@dataclass(frozen=True)
class Fit:
    """How well two frames agree once their flow is undone.

    The frames are compared in small patches, each with the same weight whatever its contrast. Otherwise the outline of
    a runner, where no flow can be right, would outweigh the dull ground that the flow has followed.

    similarity  the patches' mean correlation. It is near 1 for the same scene, and near 0 for noise or a cut
    explained   the share of the change that the flow explains in its BEST_PATCHES. It is low for noise over a fixed
                picture, which looks like the same scene with any flow
    """

    similarity: float
    explained: float

    @property
    def confirms_flow(self) -> bool:
        return self.similarity >= MIN_SIMILARITY and self.explained >= MIN_EXPLAINED


def fit_of(flow: np.ndarray, before: Structure, after: Structure) -> Fit:
    """Return how well a flow (H', W', 2) in pixels fits two frames."""
    rows, columns = before.picture.shape[:2]
    steps = cv2.resize(flow, (columns, rows), interpolation=cv2.INTER_AREA) / before.spacing  # in points of the grid
    ends = steps + pixel_grid(rows, columns)  # x and y to which each point moves
    stays_inside = ((ends >= -0.5) & (ends <= (columns - 0.5, rows - 0.5))).all(axis=-1)
    moved_back = warp(after.picture, steps, cv2.INTER_LINEAR)

    texture, change = _variance(before.picture), _variance(after.picture - before.picture)
    correlation = _covariance(before.picture, moved_back) / np.sqrt(texture * _variance(moved_back))
    explained = 1 - _variance(moved_back - before.picture) / change
    correlation[~stays_inside] = explained[~stays_inside] = 0  # the later frame cannot confirm a flow that leaves it

    has_texture, has_changed = (texture > MIN_VARIANCE) & before.clear_of_bars, change > MIN_VARIANCE
    if not (has_texture.any() and has_changed.any()):
        return Fit(0.0, 0.0)
    return Fit(float(correlation[has_texture].mean()), float(np.quantile(explained[has_changed], 1 - BEST_PATCHES)))


def _variance(picture: np.ndarray) -> np.ndarray:
    """Return the variance (h, w) in the patch around each point of a picture (h, w, 3), but at least MIN_VARIANCE."""
    return np.maximum(_covariance(picture, picture), MIN_VARIANCE)


def _covariance(first: np.ndarray, second: np.ndarray) -> np.ndarray:
    """Return the covariance (h, w) of two pictures (h, w, 3) in the patch around each point, averaged over colours."""
    patch = PATCH, PATCH
    return (cv2.blur(first * second, patch) - cv2.blur(first, patch) * cv2.blur(second, patch)).mean(axis=-1)


@dataclass(frozen=True)
class Structure:
    """What a frame shows, on a grid of h x w points.

    picture        the blurred frame, (h, w, 3) in grey levels
    detail         that picture minus its smooth background
    clear_of_bars  the points whose patches have no part of a black bar, bool (h, w)
    tolerance      differences below this many grey levels may be grain
    flat_share     the share of the frame that has no edge
    spacing        the distance between neighbouring points, in pixels
    """

    picture: np.ndarray
    detail: np.ndarray
    clear_of_bars: np.ndarray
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
        picture=np.ascontiguousarray(blurred),
        detail=np.ascontiguousarray(blurred - background),
        clear_of_bars=_clear_of_bars(frame, points),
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


def _clear_of_bars(frame: np.ndarray, points: slice) -> np.ndarray:
    """Return which `points` of a frame are far enough from its black bars, bool (h, w). The bars' edges are the same in
    every frame, and would make noise between them look like one scene."""
    is_lit = np.zeros(frame.shape[:2], np.uint8)
    is_lit[between_bars(frame)] = 1
    reach = PATCH + 2  # the blur spreads an edge by one more point on either side
    return cv2.erode(np.ascontiguousarray(is_lit[points, points]), np.ones((reach, reach), np.uint8)) > 0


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
