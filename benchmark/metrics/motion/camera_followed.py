"""The metric `camera_followed` says whether a clip's camera moves as the prompt states, as in "The camera pans right."

For each pair of frames, `fit` finds the camera's part of the optical flow. That is what most of the frame does: a
shift, a zoom and a rotation. Objects that move are outliers of this fit. `CameraPath` adds up the shifts and zooms over
the clip, and the value is the share of that motion which goes in the stated direction. It is near 1 for the stated
move, and near -1 for the opposite move.
"""

import re
from typing import Any

import numpy as np

from ..common.arithmetic import MAD, ONE_FRAME, mean
from ..common.inputs import ClipsByPrompt, ClipView, PairFlow
from ..common.spec import OFF_PROMPT, MetricSpec, bounded

#: The moves that a prompt can state, each with its index in `CameraPath.moved` and its sign there.
MOVES = {"right": (0, 1), "left": (0, -1), "up": (1, 1), "down": (1, -1), "in": (2, 1), "out": (2, -1)}
STILL = "still"
#: Matches "camera", a verb, perhaps an adverb, and the move at the end of a clause: "camera pans slowly to the left."
STATED = re.compile(rf"\bcamera \w+ (?:\w+ly )?(?:to the )?({'|'.join([*MOVES, STILL])})(?=[.,;]|$)", re.IGNORECASE)
SPACING = 12  # pixels between the points of the fit; in small frames they lie closer together
MAX_ROWS = 40  # in large frames, about this many points span the short side
ITERATIONS = 20  # of the fit, at most
TUKEY = 4.685  # points that are more standard deviations away from the fit do not count
TOLERANCE = 1e-7  # of the short side: the smallest deviation, for flow that the fit explains fully
SLIGHT_MOTION = 0.02  # of the short side, over the whole clip: less motion hardly counts


class CameraFollowed:
    """Measures whether the camera of one clip moves as its prompt says."""

    def __init__(self, clip: ClipView) -> None:
        self.clip = clip
        self.path = CameraPath(clip.height, clip.width)

    def add(self, pair: PairFlow) -> None:
        if pair.stride == 1:  # consecutive frames; pairs that skip frames would count the same motion again
            self.path.add(pair.flow)

    def value(self) -> float:
        if self.clip.frames == 1:
            raise ValueError(ONE_FRAME)
        right, up, forward = self.path.moved.tolist()
        self.clip.facts.update(camera_right=right, camera_up=up, camera_in=forward)
        return self.path.followed(stated_move(self.clip.prompt))


def stated_move(prompt: str) -> str:
    """Return the camera's move in a prompt, such as "right" for "The camera pans right".

    Raises ValueError if the prompt states no move.
    """
    if match := STATED.search(prompt):
        return match[1].lower()
    raise ValueError('the prompt states no camera move, such as "The camera pans right."')


def fit(flow: np.ndarray, positions: np.ndarray) -> np.ndarray:
    """Return the shift in x, the shift in y, the zoom and the rotation (4,) that explain most of a flow.

    `flow` (n, 2) has the vectors at the `positions` (n, 2), which are measured from the frame's centre. The model is

        flow at (x, y) = shift + zoom * (x, y) + rotation * (-y, x)

    It is fitted by iteratively reweighted least squares, starting from the median shift. The weights are Tukey's
    biweight, which ignores points that move in another way.
    """
    (x, y), ones, zeros = positions.T, np.ones(len(positions)), np.zeros(len(positions))
    # Each point gives two equations: first come those for x of all points, and then those for y.
    design = np.concatenate([np.stack([ones, zeros, x, -y], 1), np.stack([zeros, ones, y, x], 1)])
    observed = flow.T.ravel()
    motion = np.array([*np.median(flow, axis=0), 0.0, 0.0])
    for _ in range(ITERATIONS):
        residuals = observed - design @ motion
        # MAD turns the median absolute residual into a standard deviation.
        scale = TUKEY * max(MAD * float(np.median(np.abs(residuals))), TOLERANCE)
        weights = np.clip(1 - (residuals / scale) ** 2, 0, None) ** 2
        weighted = design.T * weights
        previous, motion = motion, np.linalg.lstsq(weighted @ design, weighted @ observed, rcond=None)[0]
        if abs(motion - previous).max() < TOLERANCE:
            break
    return motion


class CameraPath:
    """Adds up the camera's motion over the flow of consecutive frames."""

    def __init__(self, height: int, width: int) -> None:
        self.size = np.array([width, height])
        # How far the camera has moved right, up and in, in units of the frame's short side. "In" is half the zoom,
        # which is how far the zoom moves a point that lies half a short side from the centre.
        self.moved = np.zeros(3)

    def add(self, flow: np.ndarray) -> None:
        """Add the camera's motion between the next two frames.

        `flow` is (H', W', 2), in pixels of the frame. It may have more vectors than the frame has pixels.
        """
        # Choose a grid of points. `spacing` is in pixels of the frame, and `step` is in vectors of the flow.
        short_side = self.size.min()
        spacing = max(min(SPACING, short_side // SPACING), short_side // MAX_ROWS)
        step = max(1, spacing * flow.shape[1] // int(self.size[0]))
        flow_size = flow.shape[1::-1]  # width and height
        columns, rows = (np.arange(step // 2, length, step) for length in flow_size)
        pixels = np.stack(np.meshgrid(columns, rows), axis=-1)  # each point's x and y in the flow's array

        # The fit gets positions and flow as shares of the short side, with the origin in the frame's centre.
        positions = ((pixels + 0.5) / flow_size - 0.5) * self.size / short_side
        vectors = flow[pixels[..., 1], pixels[..., 0]].reshape(-1, 2).astype(np.float64) / short_side
        motion = fit(vectors, positions.reshape(-1, 2))
        self.moved += motion[:3] * (-1, 1, 0.5)  # the picture moves left if the camera moves right

    def followed(self, move: str) -> float:
        """Return the share of the camera's motion that is the stated move, between -1 and 1.

        For the move "still", the result is 1 if the camera does not move, and falls towards 0 the more it moves.
        """
        motion = float(abs(self.moved).sum()) + SLIGHT_MOTION
        if move == STILL:
            return SLIGHT_MOTION / motion
        component, sign = MOVES[move]
        return sign * float(self.moved[component]) / motion + 0.0  # 0, not -0


def details(prompts: ClipsByPrompt) -> dict[str, Any]:
    """Return the notes for result.json: the metric's mean for each move that the prompts state."""
    by_move: dict[str, list[float]] = {}
    for clips in prompts:
        by_move.setdefault(stated_move(clips[0].prompt), []).append(mean(clip.value for clip in clips))
    return {"by_move": {move: mean(values) for move, values in by_move.items()}}


SPEC = MetricSpec(
    unit="share of the camera's motion",
    direction="higher",
    better="better",
    worse="worse",
    title="camera accuracy",
    interval=bounded(-1, 1),
    network="raft",
    when_low="the camera moves in another way than the prompt says",
    of_flow=CameraFollowed,
    details=details,
    diagnosis=OFF_PROMPT,
)
