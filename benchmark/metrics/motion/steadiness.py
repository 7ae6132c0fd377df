"""Steadiness is the share of a clip's motion that leads somewhere. It tells real motion from artefacts.

An object that moves takes its points with it. Boiling texture and shaking move points back and forth. Flicker and
popping content move them once, and leave them there. All of these raise the optical flow too.

So points are followed through the flow for a quarter of a second. Steadiness is their net distance from the start,
divided by the length of their path. A single jump should not count as getting somewhere. So a point's net distance per
frame is capped at the length of its median step, which one jump hardly changes.

The benchmark gives `Steadiness` a clip's flow, one pair of frames at a time, and `PointTracks` follows the points.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import cv2
import numpy as np

from ..common.arithmetic import NO_FRAME_RATE, ONE_FRAME, magnitude, mean_over_prompts
from ..common.inputs import ClipsByPrompt, ClipView, PairFlow
from ..common.spec import UNSTABLE, MetricSpec, bounded

#: A point is followed for WINDOW seconds. It takes one step for each pair of consecutive frames, and at least MIN_PAIRS
#: steps, because the median of fewer steps cannot tell a jump from motion.
WINDOW, MIN_PAIRS = 0.25, 4
POINT_SPACING = 4  # pixels between the start points, up to a short side of REFERENCE_SIDE; more in larger frames
REFERENCE_SIDE = 480  # pixels
SMALL_SIDE = 240  # in frames with a shorter side, every pixel is followed
SLOW_MOTION = 1 / 1000  # a speed, as a share of the short side per frame; slower motion hardly counts


class Steadiness:
    """Measures the steadiness of one clip."""

    def __init__(self, clip: ClipView) -> None:
        self.clip = clip
        self.tracks = PointTracks(clip.height, clip.width, float(clip.fps or 0))

    def add(self, pair: PairFlow) -> None:
        if pair.stride == 1:  # only consecutive frames
            self.tracks.add(pair.flow)

    def value(self) -> float:
        """Return the clip's steadiness, and record its net flow among the clip's `facts`, where `details` reads it."""
        if not self.clip.fps and self.clip.frames > 2:
            raise ValueError(NO_FRAME_RATE)
        self.clip.facts["net_flow"] = self.tracks.net_flow
        return self.tracks.value


@dataclass
class _Window:
    """A grid of points that are followed from the same frame on.

    now     where the points are now (h, w, 2), in pixels
    inside  whether each point has always stayed in the frame (h, w)
    steps   how the points moved in each pair of frames so far, each (h, w, 2) in pixels
    """

    now: np.ndarray
    inside: np.ndarray
    steps: list[np.ndarray] = field(default_factory=list)


class PointTracks:
    """Follows a grid of points through the flow of consecutive frames.

    The points are followed for a window of time, which is `pairs` steps long. A new window opens whenever the previous
    window is half over. Of a finished window, only its `_sums` are kept.
    """

    def __init__(self, height: int, width: int, fps: float) -> None:
        self.pairs = max(MIN_PAIRS, round(WINDOW * fps))
        self.still = SLOW_MOTION * min(height, width)  # added to net distance and path, so that a still clip gets 1
        short = min(height, width)
        step = 1 if short < SMALL_SIDE else max(POINT_SPACING, POINT_SPACING * short // REFERENCE_SIDE)
        across, down = (np.arange(0, side, step, dtype=np.float32) for side in (width, height))
        self.grid = np.stack(np.meshgrid(across, down), axis=-1)
        self.last = width - 1, height - 1  # x and y of the last pixel
        self.open: list[_Window] = []
        self.seen = 0  # the number of pairs so far
        self.closed: list[tuple[float, float, int]] = []  # the `_sums` of the finished windows

    def add(self, flow: np.ndarray) -> None:
        """Move the points of all open windows by the flow between the next two frames.

        `flow` is (H', W', 2), in pixels of the frame. It may have more vectors than the frame has pixels.
        """
        if self.seen % max(1, self.pairs // 2) == 0:
            self.open.append(_Window(self.grid, np.ones(self.grid.shape[:2], bool)))
        self.seen += 1
        # `scale` converts a position in the frame to a position in the flow's array.
        flow_size, frame_size = flow.shape[1::-1], [side + 1 for side in self.last]  # both as width and height
        scale = np.divide(flow_size, frame_size, dtype=np.float32)
        scale = np.tile(scale, (self.grid.shape[1], 1))  # only for speed: broadcasting a last axis of 2 is slow
        for window in self.open:  # read the flow at each point's position, and move the point by it
            positions = (window.now + 0.5) * scale - 0.5
            window.steps.append(
                cv2.remap(flow, positions, np.empty(0), cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
            )
            window.now = window.now + window.steps[-1]
            window.inside = window.inside & (cv2.inRange(window.now, (0, 0), self.last) > 0)
        if len(self.open[0].steps) == self.pairs:
            self.closed.append(_sums(self.open.pop(0)))

    def _means(self) -> tuple[float, float]:
        """Return the points' mean net distance and their mean length of path, both in pixels a frame.

        In a clip that is shorter than a window, the points are followed from its first frame to its last.
        """
        if self.seen < 2:
            raise ValueError("two frames are too few for steadiness" if self.seen else ONE_FRAME)
        net, path, points = np.sum(self.closed or [_sums(self.open[0])], axis=0).tolist()
        if not points:
            frames = min(self.seen, self.pairs) + 1
            raise ValueError(f"no point stays in the frame for {frames} frames, which steadiness needs")
        return net / points, path / points

    @property
    def net_flow(self) -> float:
        """The points' mean net distance, in pixels a frame. Raises ValueError if no point could be followed, or for a
        clip of fewer than three frames."""
        return self._means()[0]

    @property
    def value(self) -> float:
        """The steadiness, in (0, 1]. It is 1 for still clips and for motion in one direction. Raises ValueError in the
        same cases as `net_flow`."""
        net, path = self._means()
        return (net + self.still) / (path + self.still)


def _sums(window: _Window) -> tuple[float, float, int]:
    """Return the sum of the points' net distances, the sum of the lengths of their paths, and the number of points.

    Both sums are in pixels a frame. Only the points that never left the frame count.
    """
    steps = np.stack(window.steps)
    net_per_frame, median_step = magnitude(steps.mean(axis=0)), magnitude(median(window.steps))
    net = np.minimum(net_per_frame, median_step)  # the cap keeps a single jump from counting
    path = magnitude(steps).mean(axis=0)
    net_sum, path_sum = (float((length * window.inside).sum(dtype=np.float64)) for length in (net, path))
    return net_sum, path_sum, int(window.inside.sum())


def median(arrays: Sequence[np.ndarray]) -> np.ndarray:
    """Return the element-wise median of a few arrays. It equals np.median, but is many times faster."""
    ordered = list(arrays)
    for end in range(len(ordered) - 1, 0, -1):  # a bubble sort of all elements at once
        for i in range(end):
            a, b = ordered[i : i + 2]
            ordered[i : i + 2] = np.minimum(a, b), np.maximum(a, b)
    middle = len(ordered) // 2
    return ordered[middle] if len(ordered) % 2 else (ordered[middle - 1] + ordered[middle]) / 2


def details(prompts: ClipsByPrompt) -> dict[str, Any]:
    """Return the note for result.json: the points' mean net distance, in pixels a frame."""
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
