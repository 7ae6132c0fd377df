"""The subject's motion is the optical flow that is left once the camera's move is taken out.

The paper's optical flow is a mean over all pixels, so a moving camera hides people and animals in slow motion. This
metric is a mean over the frame too, in pixels a frame, but only of what moves against the scene:

1. The camera's move is what most of the frame does between two frames. The rest of the flow is the "remainder".
2. A point's remainder counts only if it stands out from that of the other points, and if the frames confirm it. This
   removes the estimator's errors, as in a clear sky.
3. A remainder that is undone in the step before or after does not count. This removes noise and boiling. A strong
   remainder must be undone in both steps, since a subject that bounces turns round too.

Parallax counts as a subject's motion, and a subject that fills more than half of the frame is taken for the camera.
judging/align/subjects.py decides which clips have a subject at all.

`SubjectMotion` gets a clip's flow pair by pair, and reads it only at a `Grid` of points. `step_of` applies rules 1 and
2 to a pair, which gives a `Step`. `MovingPoints` applies rule 3 to three consecutive steps.
"""

import math
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache

import cv2
import numpy as np

from ..common.arithmetic import ONE_FRAME, finite, magnitude, percentiles
from ..common.inputs import ClipView, PairFlow
from ..common.spec import STILL, MetricSpec, bounded

# Further columns of items.csv, which are means over the frame like the metric itself
ACROSS = "subject_across_camera"  # the part of the subject's motion at right angles to the camera's move
CAMERA_X, CAMERA_Y = "camera_x_at_subject", "camera_y_at_subject"  # the size of the camera's flow where a subject moves
CAMERA = "camera_flow"  # the length of the camera's flow
AREA = "subject_area"  # the share of the frame in which a subject moves
COLUMNS = ACROSS, CAMERA_X, CAMERA_Y, CAMERA, AREA

GRID_ROWS = 40  # the flow is read at a grid of points, of which at least this many span the short side
FITTED = np.s_[1::3, 1::3]  # the points of that grid to which the camera's move is fitted
PARAMETERS = 8  # of the model of the camera's move
REFITS = 2  # how often that model is fitted again, without the outliers of the fit before
INLIER_LIMIT = 2.5  # a refit uses the points whose remainder is within this many times the median
STANDS_OUT = 2.5  # a remainder counts from this many times the frame's median remainder
MIN_REMAINDER = 1 / 4000  # and from this share of the short side

# To confirm a remainder, the later frame is warped back onto the earlier frame twice: by the camera's move alone, and
# by the whole flow. The first squared error must exceed ERROR_RATIO times the second, plus ROUNDING squared grey
# levels. The frames are compared as small, blurred pictures, which have little grain.
ERROR_RATIO, ROUNDING = 1.5, 0.05
PIXELS_PER_POINT = 2  # of such a picture, in each axis
FLICKER_WINDOW = 9  # pixels a side: a difference that is even over this window is a change of brightness
ERROR_WINDOW = 3  # points a side: where the errors are averaged

MAX_UNKNOWN = 0.2  # from this share of zero vectors on, they may mislead the fit of the camera

STEPS = 3  # each step is judged with the step before and the step after
REGION = 3  # points a side: where the remainder of those steps is averaged
REVERSAL = 10.0  # motion in the opposite direction cancels this many times its length
STRONG = 6.0  # a remainder is strong from this many times the frame's median
TINY = 1e-6  # keeps a division finite


@dataclass(frozen=True)
class Step:
    """The motion of the grid's points between two consecutive frames. The flows are (h, w, 2).

    moves     the whole flow, in rows and columns of the grid
    camera    the camera's part of the flow, in pixels
    subject   the remainder where it counts, in pixels, and zero elsewhere
    regional  the mean remainder around each point, whether it counts or not, in pixels
    """

    moves: np.ndarray
    camera: np.ndarray
    subject: np.ndarray
    regional: np.ndarray


class SubjectMotion:
    """Measures the subject's motion in one clip."""

    def __init__(self, clip: ClipView) -> None:
        self.clip = clip
        self.grid: Grid | None = None
        self.picture = np.empty(0)  # the `small_picture` of the latest frame
        self.steps: deque[Step] = deque(maxlen=STEPS)
        self.means: list[list[float]] = []  # for each step: the subject's motion, followed by the COLUMNS

    def add(self, pair: PairFlow) -> None:
        if pair.stride != 1:  # the frames are not consecutive
            return
        self.grid = self.grid or Grid(self.clip, pair.flow)
        assert pair.pictures
        before = self.picture if self.steps else small_picture(pair.pictures[0], self.grid)
        self.picture = small_picture(pair.pictures[1], self.grid)
        self.steps.append(step_of(pair, Pictures(before, self.picture, self.grid), self.grid))
        if len(self.steps) == STEPS:
            self.means.append(self.latest_points().means())

    def latest_points(self) -> MovingPoints:
        """Return the moving points of the last step but one. A clip of two or three frames gives its first step."""
        if len(self.steps) == STEPS:
            earlier, step, later = self.steps
            return MovingPoints(step, [(earlier, -1), (later, 1)])
        first, *others = self.steps
        return MovingPoints(first, [(other, 1) for other in others])

    def value(self) -> float:
        """Return the subject's motion in pixels a frame, and record the COLUMNS among the clip's `facts`."""
        if not self.steps:
            raise ValueError(ONE_FRAME)
        means = self.means or [self.latest_points().means()]
        motion, *columns = np.mean(means, axis=0).tolist()
        self.clip.facts.update(zip(COLUMNS, columns, strict=True))
        return motion


def step_of(pair: PairFlow, pictures: Pictures, grid: Grid) -> Step:
    """Split a pair's flow into the camera's part and the subject's. Raises ValueError if the flow is not finite."""
    flow = np.ascontiguousarray(pair.flow[grid.index])
    finite(float(flow.sum()), "the flow")
    if pair.blank:  # there is nothing to follow, so the flow is a guess
        flow = np.zeros_like(flow)
    camera, camera_error = best_camera(flow, pictures, grid)
    remainder = flow - camera

    lengths = magnitude(remainder)
    (median,) = percentiles(lengths, 50)
    stands_out = lengths > max(STANDS_OUT * median, MIN_REMAINDER * grid.size.min())
    stays_in_frame = grid.stays_inside(flow) & grid.stays_inside(camera)  # the flow of other points is a guess
    flow_error = pictures.error_of(flow)
    is_confirmed = ERROR_RATIO * flow_error + ROUNDING < camera_error
    is_subject = stands_out & stays_in_frame & is_confirmed
    subject = cv2.copyTo(remainder, is_subject.view(np.uint8))  # zero at all other points
    return Step(flow / grid.spacing, camera, subject, cv2.blur(remainder, (REGION, REGION)))


def best_camera(flow: np.ndarray, pictures: Pictures, grid: Grid) -> tuple[np.ndarray, np.ndarray]:
    """Return the flow (h, w, 2) of the camera's move, and the error (h, w) that it leaves in the pictures.

    The estimator DIS gives a zero where nothing moves, but also where it has failed, as in flicker. So with many zeros,
    the camera is fitted with and without them, and the fit that explains most of the picture better is taken.
    """
    is_nonzero = magnitude(flow[FITTED]) > 0
    camera = fitted_camera(flow, np.ones_like(is_nonzero), grid)
    error = pictures.error_of(camera)
    if 1 - is_nonzero.mean() > MAX_UNKNOWN:
        other_camera = fitted_camera(flow, is_nonzero, grid)
        other_error = pictures.error_of(other_camera)
        points_better = (other_error + ROUNDING < error).sum()
        points_worse = (error + ROUNDING < other_error).sum()
        if points_better > points_worse:
            return other_camera, other_error
    return camera, error


def fitted_camera(flow: np.ndarray, is_used: np.ndarray, grid: Grid) -> np.ndarray:
    """Return the flow (h, w, 2) of the camera's move that explains most of the used points among the FITTED ones.

    A shift, a zoom and a rotation are fitted by least median of squares, which ignores up to half of the points. The
    whole model of `Grid.terms` is then fitted to the points that agree.
    """
    points, vectors, terms = grid.points[FITTED][is_used], flow[FITTED][is_used], grid.terms[FITTED][is_used]
    if len(points) < PARAMETERS:
        return np.zeros_like(flow)
    move, _ = cv2.estimateAffinePartial2D(points, points + vectors, method=cv2.LMEDS, confidence=0.9999, refineIters=0)
    fitted = np.zeros_like(vectors) if move is None else points @ move[:, :2].T + move[:, 2] - points
    for _ in range(REFITS):
        errors = magnitude(vectors - fitted)
        agrees = errors <= INLIER_LIMIT * percentiles(errors, 50)[0]
        design = terms[agrees].reshape(-1, PARAMETERS)
        _, solution = cv2.solve(design.T @ design, design.T @ vectors[agrees].reshape(-1, 1), flags=cv2.DECOMP_SVD)
        parameters = solution.ravel()
        fitted = (terms.reshape(-1, PARAMETERS) @ parameters).reshape(vectors.shape)
    return (grid.terms.reshape(-1, PARAMETERS) @ parameters).reshape(flow.shape)


class MovingPoints:
    """The n points at which a subject moves in one step, and how much of their motion lasts.

    A point loses its motion to the extent that it moves the opposite way in the `neighbours`. These come with -1 for
    the step before, and with 1 for the step after.

    is_subject  selects the points from the grid, bool (h, w)
    speed       their speeds (n,), in pixels
    opposite    how far each neighbour moves each point against its direction (neighbours, n), in pixels
    lasting     the share of each point's motion that counts (n,)
    """

    def __init__(self, step: Step, neighbours: Sequence[tuple[Step, int]]) -> None:
        self.step = step
        speed = magnitude(step.subject)
        self.is_subject = speed > 0
        self.speed = speed[self.is_subject]
        x, y = step.subject[self.is_subject].T

        self.opposite = np.zeros((max(1, len(neighbours)), len(x)), np.float32)
        for index, (neighbour, sign) in enumerate(neighbours):
            positions_then = _positions(*speed.shape) + sign * step.moves  # follows each point into that step
            then_x, then_y = _read_at(neighbour.regional, positions_then, cv2.INTER_NEAREST)[self.is_subject].T
            self.opposite[index] = -(x * then_x + y * then_y) / self.speed

        (median,) = percentiles(magnitude(step.regional), 50)
        is_strong = self.speed > STRONG * median
        in_any_step, in_every_step = self.opposite.sum(axis=0), len(self.opposite) * self.opposite.min(axis=0)
        opposite = np.where(is_strong, in_every_step, in_any_step)
        self.lasting = np.clip(1 - REVERSAL * opposite / self.speed, 0, 1)

    def counted(self) -> np.ndarray:
        """Return the share of its motion with which each point of the grid counts, float32 (h, w)."""
        shares = np.zeros(self.is_subject.shape, np.float32)
        shares[self.is_subject] = self.lasting
        return shares

    def means(self) -> list[float]:
        """Return the subject's motion, followed by the COLUMNS, all as means over the frame."""
        x, y = self.step.subject[self.is_subject].T
        camera_x, camera_y = self.step.camera[self.is_subject].T
        across = abs(x * camera_y - y * camera_x) / (np.hypot(camera_x, camera_y) + TINY)
        lengths = np.stack([self.speed, across, abs(camera_x), abs(camera_y)])

        grid_points = self.is_subject.size
        camera, area = float(magnitude(self.step.camera).mean()), float(self.lasting.sum()) / grid_points
        means = lengths @ self.lasting / grid_points
        return [*means.tolist(), camera, area]


class Grid:
    """The points at which a clip's flow is read. `flow` may have more or fewer vectors than the frame has pixels.

    size     the frame's width and height, in pixels
    index    selects the points from a flow
    spacing  the distance between neighbouring points in x and in y (h, w, 2), in pixels
    points   their positions (h, w, 2), in pixels from the frame's corner
    terms    the flow (h, w, 2, 8) that each of the eight parameters of a camera's move causes
    """

    def __init__(self, clip: ClipView, flow: np.ndarray) -> None:
        self.size = np.array([clip.width, clip.height], np.float32)
        step = max(1, min(flow.shape[:2]) // GRID_ROWS)
        self.index = np.s_[step // 2 :: step, step // 2 :: step]
        pixels_per_vector = self.size / np.array(flow.shape[1::-1], np.float32)
        self.spacing = np.broadcast_to(step * pixels_per_vector, flow[self.index].shape).copy()  # see `Pictures.scale`
        self.points = (_positions(*flow.shape[:2])[self.index] + 0.5) * pixels_per_vector

        # Between two frames, a homography is close to a shift, a linear map and two quadratic terms of perspective
        # (Bergen et al., Hierarchical model-based motion estimation, ECCV 1992).
        x, y = np.moveaxis((self.points - self.size / 2) / self.size.min(), -1, 0)
        one, zero = np.ones_like(x), np.zeros_like(x)
        along_x = np.stack([one, x, y, zero, zero, zero, x * x, x * y], axis=-1)
        along_y = np.stack([zero, zero, zero, one, x, y, x * y, y * y], axis=-1)
        self.terms = np.stack([along_x, along_y], axis=-2)

    def stays_inside(self, flow: np.ndarray) -> np.ndarray:
        """Return which points are still in the frame after moving by `flow` (h, w, 2), bool (h, w)."""
        return cv2.inRange(self.points + flow, (0, 0), tuple(self.size.tolist())) > 0


def small_picture(grey: np.ndarray, grid: Grid) -> np.ndarray:
    """Return a frame as a blurred float32 picture, with PIXELS_PER_POINT for each point of the grid."""
    rows, columns = grid.points.shape[:2]
    small = cv2.resize(grey, (PIXELS_PER_POINT * columns, PIXELS_PER_POINT * rows), interpolation=cv2.INTER_AREA)
    return cv2.GaussianBlur(small.astype(np.float32), (0, 0), 1)


class Pictures:
    """The `small_picture` of two consecutive frames, on which a flow at the grid's points can be tested."""

    def __init__(self, before: np.ndarray, after: np.ndarray, grid: Grid) -> None:
        self.before, self.after = before, after
        self.size, self.grid_size = before.shape[::-1], grid.points.shape[1::-1]
        # `scale` turns pixels of the frame into those of a picture. It is tiled, as NumPy is slow on a last axis of 2.
        self.scale = np.tile(np.array(self.size, np.float32) / grid.size, (self.grid_size[0], 1))

    def error_of(self, flow: np.ndarray) -> np.ndarray:
        """Return the pictures' squared difference around each point (h, w), once the flow (h, w, 2) is undone."""
        ends = _positions(*self.before.shape) + cv2.resize(flow * self.scale, self.size)
        difference = _read_at(self.after, ends, cv2.INTER_LINEAR) - self.before
        difference -= cv2.blur(difference, (FLICKER_WINDOW, FLICKER_WINDOW))
        by_point = cv2.resize(difference**2, self.grid_size, interpolation=cv2.INTER_AREA)
        return cv2.blur(by_point, (ERROR_WINDOW, ERROR_WINDOW))


@lru_cache(8)
def _positions(height: int, width: int) -> np.ndarray:
    """Return the x and y of each pixel of an image, float32 (H, W, 2)."""
    y, x = np.indices((height, width), np.float32)
    return cv2.merge([x, y])


def _read_at(image: np.ndarray, positions: np.ndarray, interpolation: int) -> np.ndarray:
    border = cv2.BORDER_REPLICATE
    return cv2.remap(image, positions, None, interpolation, borderMode=border)


SPEC = MetricSpec(
    unit="pixels a frame",
    direction="higher",
    better="more motion",
    worse="less motion",
    interval=bounded(0, math.inf),
    scale="ratio",
    network="raft",
    world=False,  # in `pans` only the camera moves, and in `sprites` the camera stands still
    of_flow=SubjectMotion,
    diagnosis=STILL,
    secondary=True,
    version=2,
)
