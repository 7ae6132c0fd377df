"""Steadiness: the share of a clip's motion that leads somewhere.

Objects that move take their points with them. Boiling texture and shaking move points back and forth, and flicker or
popping content moves them once and leaves them there. All of that raises optical flow too. So points are followed for a
quarter of a second, and steadiness is how far they get over how far they went. A single jump does not count as getting
somewhere, since the median of a point's steps must agree.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import cv2
import numpy as np

from ..common.arithmetic import NO_FRAME_RATE, ONE_FRAME, magnitude, mean_over_prompts
from ..common.diagnoses import UNSTABLE
from ..common.inputs import ClipsByPrompt, ClipView, PairFlow
from ..common.spec import MetricSpec, bounded

WINDOW, MIN_PAIRS = 0.25, 4  # seconds that a point is followed, and frame pairs: the median of fewer shows no jump
POINT_SPACING = 4  # pixels between the start points, up to a short side of REFERENCE_SIDE; more in larger frames
REFERENCE_SIDE = 480  # pixels
SMALL_SIDE = 240  # in frames with a shorter side, every pixel is followed
SLOW_MOTION = 1 / 1000  # of the short side, per frame: slower motion hardly counts


@dataclass
class _Window:
    """Points that start at the same frame: where they are now (h, w, 2), whether they never left the frame (h, w), and
    their steps, each (h, w, 2) in pixels."""

    now: np.ndarray
    inside: np.ndarray
    steps: list[np.ndarray] = field(default_factory=list)


class PointTracks:
    """Follows a grid of points through the flow of consecutive frames, in overlapping windows of time."""

    def __init__(self, height: int, width: int, fps: float) -> None:
        self.pairs = max(MIN_PAIRS, round(WINDOW * fps))
        self.still = SLOW_MOTION * min(height, width)
        short = min(height, width)
        step = 1 if short < SMALL_SIDE else max(POINT_SPACING, POINT_SPACING * short // REFERENCE_SIDE)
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
            positions = (window.now + 0.5) * scale - 0.5
            window.steps.append(
                cv2.remap(flow, positions, np.empty(0), cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
            )
            window.now = window.now + window.steps[-1]
            window.inside = window.inside & (cv2.inRange(window.now, (0, 0), self.last) > 0)
        if len(self.open[0].steps) == self.pairs:
            self.closed.append(_sums(self.open.pop(0)))

    def _means(self) -> tuple[float, float]:
        """How far points get and how long their paths are, in pixels a frame. In a clip shorter than a window, points
        are followed from its first frame to its last."""
        if self.seen < 2:
            raise ValueError("two frames are too few for steadiness" if self.seen else ONE_FRAME)
        net, path, points = np.sum(self.closed or [_sums(self.open[0])], axis=0).tolist()
        if not points:
            frames = min(self.seen, self.pairs) + 1
            raise ValueError(f"no point stays in the frame for {frames} frames, which steadiness needs")
        return net / points, path / points

    @property
    def net_flow(self) -> float:
        """How far points get, in pixels a frame. Raises ValueError if none could be followed, or for two frames."""
        return self._means()[0]

    @property
    def value(self) -> float:
        """The steadiness, in (0, 1]: 1 for still clips and for motion in one direction. Raises ValueError if no point
        could be followed, or for two frames."""
        net, path = self._means()
        return (net + self.still) / (path + self.still)


def _sums(window: _Window) -> tuple[float, float, int]:
    """How far the points of a window get and how long their paths are, in pixels a frame and summed over the points
    that never left the frame, and the number of these."""
    steps = np.stack(window.steps)
    net = np.minimum(magnitude(steps.mean(axis=0)), magnitude(median(window.steps)))
    path = magnitude(steps).mean(axis=0)
    net_sum, path_sum = (float((length * window.inside).sum(dtype=np.float64)) for length in (net, path))
    return net_sum, path_sum, int(window.inside.sum())


def median(arrays: Sequence[np.ndarray]) -> np.ndarray:
    """The element-wise median of a few arrays. It equals np.median, but is many times faster."""
    ordered = list(arrays)
    for end in range(len(ordered) - 1, 0, -1):
        for i in range(end):
            a, b = ordered[i : i + 2]
            ordered[i : i + 2] = np.minimum(a, b), np.maximum(a, b)
    middle = len(ordered) // 2
    return ordered[middle] if len(ordered) % 2 else (ordered[middle - 1] + ordered[middle]) / 2


class Steadiness:
    """Measures the steadiness of one clip."""

    def __init__(self, clip: ClipView) -> None:
        self.clip = clip
        self.tracks = PointTracks(clip.height, clip.width, float(clip.fps or 0))

    def add(self, pair: PairFlow) -> None:
        if pair.stride == 1:
            self.tracks.add(pair.flow)

    def value(self) -> float:
        if not self.clip.fps and self.clip.frames > 2:
            raise ValueError(NO_FRAME_RATE)
        self.clip.facts["net_flow"] = self.tracks.net_flow
        return self.tracks.value


def details(prompts: ClipsByPrompt) -> dict[str, Any]:
    """How far points get, in pixels a frame."""
    return {"net_flow": mean_over_prompts(prompts, lambda clip: clip.facts["net_flow"])}


SPEC = MetricSpec(
    unit="share of the motion",
    direction="higher",
    better="steadier",
    worse="less steady",
    interval=bounded(0, 1),
    network="raft",
    when_low="points move but get nowhere, as in shaking, boiling or flicker",
    of_flow=Steadiness,
    details=details,
    diagnosis=UNSTABLE,
    secondary=True,
)
