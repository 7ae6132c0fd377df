"""What a clip's optical flow says: mean flow, VBench's dynamic degree, steadiness, and how the camera moves.

All come from one pass over the flow, pair by pair, so that memory does not grow with the clip.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction

import cv2
import numpy as np

from .. import metrics
from ..features.estimators import FlowEstimator, with_size
from ..metrics import MAD, ONE_FRAME, magnitude
from .blank_frames import BlankPairs

#: Of steadiness.
WINDOW, LEAST_PAIRS = 0.25, 4  # seconds that a point is followed, and frame pairs: the median of fewer shows no jump
POINTS = 4  # pixels between the start points in frames of DENSE, more in larger ones; SMALL frames use every pixel
DENSE = 480  # pixels of the short side
SMALL = 240  # pixels of the short side
SLOW = 1 / 1000  # of the short side, per frame: slower motion hardly counts
#: Of the camera. What a prompt can say of it: the component of `CameraPath.moved`, and its sign.
MOVES = {"right": (0, 1), "left": (0, -1), "up": (1, 1), "down": (1, -1), "in": (2, 1), "out": (2, -1)}
STILL = "still"
STATED = re.compile(rf"\bcamera \w+ (?:\w+ly )?(?:to the )?({'|'.join([*MOVES, STILL])})(?=[.,;]|$)", re.IGNORECASE)
SPACING = 12  # pixels between the points of the fit; small frames use more points, and large ones have ROWS
ROWS = 40
ROUNDS = 20
TUKEY = 4.685  # deviations: points further off do not count
EXACT = 1e-7  # of the short side: the least deviation, for flow that the fit explains fully
SLIGHT = 0.02  # of the short side, over the whole clip: less motion hardly counts


@dataclass(frozen=True)
class ClipMotion:
    """What a clip's optical flow says. `fps` is the file's, `lengths` has the mean flow of each frame pair.
    `without_blank` is the same if frame pairs with nothing to follow count as still; None for an estimator that finds
    no flow there anyway."""

    fps: Fraction | None
    lengths: Sequence[float]
    dynamic: metrics.Dynamic
    steadiness: Steadiness
    camera: CameraPath
    without_blank: ClipMotion | None = None

    @property
    def flow(self) -> float:
        """In pixels a frame. Raises ValueError for a single frame."""
        return metrics.clip_magnitude(self.lengths)


def optical_flow(frames: Iterable[np.ndarray], estimator: FlowEstimator) -> float:
    """The mean flow over a clip's frame pairs, in pixels a frame. Raises ValueError for a single frame."""
    return metrics.clip_magnitude([metrics.mean_magnitude(pair.flow) for pair in estimator.pairs(frames)])


def kept_interval(fps: Fraction | None) -> int:
    """VBench keeps every n-th frame of a clip for its dynamic degree; this is n."""
    return metrics.frame_interval(fps) if fps else 1


def clip_motion(
    frames: Iterable[np.ndarray],
    fps: Fraction | None,
    estimator: FlowEstimator,
    interval: int,
    follow_camera: bool = False,
) -> ClipMotion:
    """All numbers from one pass over the flow: most frame pairs serve several. `interval` as in `kept_interval`. The
    camera is followed only if asked for: that takes time."""
    height, width, frames = with_size(frames)
    steadiness, camera = Steadiness(height, width, float(fps or 0)), CameraPath(height, width)
    lengths, scores = list[float](), list[float]()
    blank = BlankPairs(interval) if getattr(estimator, "guesses_on_blank_frames", False) else None
    is_blank: dict[int, list[bool]] = {1: [], interval: []}
    for pair in estimator.pairs(blank.watch(frames) if blank else frames, interval):
        if blank:
            is_blank[pair.stride].append(blank.is_blank(pair))
        if pair.stride == 1:
            lengths.append(metrics.mean_magnitude(pair.flow))
            steadiness.add(pair.flow)
            if follow_camera:
                camera.add(pair.flow)
        if pair.stride == interval:
            scores.append(metrics.pair_score(pair.padded))
    motion = ClipMotion(fps, lengths, metrics.dynamic(scores, height, width), steadiness, camera)
    if blank is None:
        return motion
    lengths = np.where(is_blank[1], 0.0, lengths).tolist()
    scores = np.where(is_blank[interval], 0.0, scores).tolist()
    without_blank = replace(motion, lengths=lengths, dynamic=metrics.dynamic(scores, height, width))
    return replace(motion, without_blank=without_blank)


@dataclass
class _Window:
    """Points that start at the same frame: where they are now (h, w, 2), whether they never left the frame (h, w), and
    their steps, each (h, w, 2) in pixels."""

    now: np.ndarray
    inside: np.ndarray
    steps: list[np.ndarray] = field(default_factory=list)


class Steadiness:
    """The share of a clip's motion that leads somewhere.

    Objects that move take their points with them. Boiling texture and shaking move points back and forth, flicker and
    popping content move them once and leave them there. All of that raises optical flow too. So points are followed for
    a quarter of a second: how far each one gets, over how far it went. A single jump does not count as getting
    somewhere, since the median of a point's steps must agree.

    Takes the flow of a clip's frame pairs one by one, so that memory does not grow with the clip. The clip's length
    need not be known."""

    def __init__(self, height: int, width: int, fps: float) -> None:
        self.pairs = max(LEAST_PAIRS, round(WINDOW * fps))
        self.still = SLOW * min(height, width)
        short = min(height, width)
        step = 1 if short < SMALL else max(POINTS, POINTS * short // DENSE)
        across, down = (np.arange(0, side, step, dtype=np.float32) for side in (width, height))
        self.grid = np.stack(np.meshgrid(across, down), axis=-1)
        self.last = width - 1, height - 1
        self.open: list[_Window] = []
        self.seen = 0  # pairs
        self.closed: list[tuple[float, float, int]] = []  # `_sums` of the other windows

    def add(self, flow: np.ndarray) -> None:
        """The flow from the next frame to its successor, (H', W', 2) in pixels of the frame. It may have more values
        than the frame has pixels."""
        if self.seen % max(1, self.pairs // 2) == 0:
            self.open.append(_Window(self.grid, np.ones(self.grid.shape[:2], bool)))
        self.seen += 1
        scale = np.divide(flow.shape[1::-1], [side + 1 for side in self.last], dtype=np.float32)
        scale = np.tile(scale, (self.grid.shape[1], 1))  # NumPy is slow on short last axes
        for window in self.open:
            places = (window.now + 0.5) * scale - 0.5
            window.steps.append(cv2.remap(flow, places, np.empty(0), cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE))
            window.now = window.now + window.steps[-1]
            window.inside = window.inside & (cv2.inRange(window.now, (0, 0), self.last) > 0)
        if len(self.open[0].steps) == self.pairs:
            self.closed.append(_sums(self.open.pop(0)))

    def _means(self) -> tuple[float, float]:
        """How far points get and how long their paths are, in pixels a frame. In a clip shorter than a window, points
        are followed from its first frame to its last."""
        if self.seen < 2:
            raise ValueError("two frames are too few for steadiness" if self.seen else ONE_FRAME)
        net, way, points = np.sum(self.closed or [_sums(self.open[0])], axis=0).tolist()
        if not points:
            frames = min(self.seen, self.pairs) + 1
            raise ValueError(f"no point stays in the frame for {frames} frames, which steadiness needs")
        return net / points, way / points

    @property
    def net_flow(self) -> float:
        """How far points get, in pixels a frame. Raises ValueError if none could be followed, or for two frames."""
        return self._means()[0]

    @property
    def value(self) -> float:
        """In (0, 1]; 1 for still clips and for motion in one direction. Raises ValueError like `net_flow`."""
        net, way = self._means()
        return (net + self.still) / (way + self.still)


def _sums(window: _Window) -> tuple[float, float, int]:
    """How far the points of a window get and how long their paths are, in pixels a frame and summed over the points
    that never left the frame, and the number of these."""
    steps = np.stack(window.steps)
    net = np.minimum(magnitude(steps.mean(axis=0)), magnitude(median(window.steps)))
    way = magnitude(steps).mean(axis=0)
    net_sum, way_sum = (float((length * window.inside).sum(dtype=np.float64)) for length in (net, way))
    return net_sum, way_sum, int(window.inside.sum())


def median(arrays: Sequence[np.ndarray]) -> np.ndarray:
    """The median of a few arrays, value by value. It is np.median, many times faster: whole arrays are sorted."""
    ordered = list(arrays)
    for end in range(len(ordered) - 1, 0, -1):
        for i in range(end):
            a, b = ordered[i : i + 2]
            ordered[i : i + 2] = np.minimum(a, b), np.maximum(a, b)
    middle = len(ordered) // 2
    return ordered[middle] if len(ordered) % 2 else (ordered[middle - 1] + ordered[middle]) / 2


def stated_move(prompt: str) -> str:
    """The camera's move in a prompt, such as "right" for "The camera pans right". Raises ValueError if it states
    none."""
    if found := STATED.search(prompt):
        return found[1].lower()
    raise ValueError('the prompt states no camera move, such as "The camera pans right."')


def fit(flow: np.ndarray, places: np.ndarray) -> np.ndarray:
    """Shift x, shift y, growth and turn (4,) of the flow (n, 2) at places (n, 2) around the centre.

    The model is u = t + g (x, y) + r (-y, x). Tukey's weights leave out points that move otherwise.
    """
    (x, y), one, none = places.T, np.ones(len(places)), np.zeros(len(places))
    design = np.concatenate([np.stack([one, none, x, -y], 1), np.stack([none, one, y, x], 1)])
    seen = flow.T.ravel()
    found = np.array([*np.median(flow, axis=0), 0.0, 0.0])
    for _ in range(ROUNDS):
        off = seen - design @ found
        scale = TUKEY * max(MAD * float(np.median(np.abs(off))), EXACT)
        weights = np.clip(1 - (off / scale) ** 2, 0, None) ** 2
        weighted = design.T * weights
        before, found = found, np.linalg.lstsq(weighted @ design, weighted @ seen, rcond=None)[0]
        if abs(found - before).max() < EXACT:
            break
    return found


class CameraPath:
    """Does the camera move as the prompt says? In each flow field its part is what most of the frame does: a shift, a
    growth and a turn. Objects that move are outliers of this fit. Takes the flow of a clip's frame pairs one by one."""

    def __init__(self, height: int, width: int) -> None:
        self.size = np.array([width, height])
        self.moved = np.zeros(3)  # right, up and in: the shift in short sides, and half the growth, over the clip

    def add(self, flow: np.ndarray) -> None:
        """The flow from the next frame to its successor, (H', W', 2) in pixels of the frame. It may have more values
        than the frame has pixels."""
        short = self.size.min()
        spacing = max(min(SPACING, short // SPACING), short // ROWS)
        step = max(1, spacing * flow.shape[1] // int(self.size[0]))
        at = np.stack(np.meshgrid(*(np.arange(step // 2, n, step) for n in flow.shape[1::-1])), axis=-1)
        places = ((at + 0.5) / flow.shape[1::-1] - 0.5) * self.size / short
        found = fit(flow[at[..., 1], at[..., 0]].reshape(-1, 2).astype(np.float64) / short, places.reshape(-1, 2))
        self.moved += found[:3] * (-1, 1, 0.5)  # the picture moves left if the camera moves right

    def followed(self, move: str) -> float:
        """How much of the camera's motion is the stated move, in (-1, 1); for "still", in (0, 1], how little there
        is."""
        motion = float(abs(self.moved).sum()) + SLIGHT
        if move == STILL:
            return SLIGHT / motion
        component, sign = MOVES[move]
        return sign * float(self.moved[component]) / motion + 0.0  # 0, not -0
