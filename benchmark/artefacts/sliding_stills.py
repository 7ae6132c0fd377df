"""Recognises a sliding still: a clip in which the camera moves, and nothing else does, like a pan across a photograph.

A student can keep its teacher's optical flow in this way, although its scenes no longer live. So the camera's move is
estimated as an affine map, and undone. It is tracked in short hops, because a direct search loses a fast pan. What
remains gives two statistics, which are stored when a clip is scored. Both are low in a sliding still:

untracked_pixels  about how far things move in the busiest regions. The camera's speed does not affect it
untracked_share   the share of the whole change that remains, which is about 1 if the camera stands still

`camera_statistics` measures both. A comparison later calls `only_camera_moves` with the statistics of each clip and of
its "partner", the other model's clip for the same prompt.

`own_change` is the same share from a direct search. It decides for the pairs in which the estimator finds no flow.
"""

import contextlib
from collections.abc import Callable, Sequence
from itertools import pairwise

import cv2
import numpy as np

from ..metrics.common.arithmetic import percentiles
from ..metrics.table import FLOW

SPAN_SECONDS = 0.75  # the camera is followed through a few spans of a clip, each of this length
DEFAULT_FPS = 16  # for a clip that states no frame rate

# Judging
MAX_SHARE = 0.35  # of a clip's change that the camera may leave unexplained
MAX_PIXELS = 0.65  # of `untracked_pixels`; compressed stills reach 0.35, and published clips with motion begin at 1.1
NO_FLOW = 0.02  # pixels a frame

# Measuring
HOPS = 6  # in each span of time
CHANGE_FLOOR = 0.1  # grey levels: a smaller change is not divided by
TRACKED_GRID = 12, 8  # columns and rows of the points that are tracked
MIN_OVERLAP = 0.5  # the camera is followed while this share of the first picture stays in view
ECC_CRITERIA = cv2.TERM_CRITERIA_COUNT | cv2.TERM_CRITERIA_EPS, 10, 1e-4
DIRECT_SEARCH = cv2.TERM_CRITERIA_COUNT | cv2.TERM_CRITERIA_EPS, 20, 1e-3  # the criteria of `change_and_remainder`
REGION_SHARE = 1 / 8  # a region's side, as a share of the picture's short side
BUSIEST_PERCENTILE = 95  # of the regions; so a small thing that moves is enough
TEXTURE_FLOOR = 2.0  # grey levels a pixel, added to the texture so that noise in a flat region does not count

Column = Callable[[str], np.ndarray]  # returns a statistic of each clip (n,), with NaN where a clip lacks it


def only_camera_moves(column: Column, partner_column: Column) -> np.ndarray:
    """Return which clips are sliding stills, bool (n,). The arguments read the clips and their partners.

    One rule decides for both clips of a pair, so that a difference between the rules never passes for a difference
    between the models. If only one of the clips was tracked, neither counts.
    """
    is_tracked = np.isfinite(column("untracked_pixels"))
    partner_is_tracked = np.isfinite(partner_column("untracked_pixels"))
    by_tracking = (column("untracked_share") < MAX_SHARE) & (column("untracked_pixels") < MAX_PIXELS)
    by_own_change = column("own_change") < MAX_SHARE

    # If both clips of a pair without any optical flow are really that slow, the two rules agree. Otherwise the flow's
    # estimator has missed a pan, and only `own_change` can still show that the student is slower.
    has_no_flow = (column(FLOW) < NO_FLOW) & (partner_column(FLOW) < NO_FLOW)
    return np.where(is_tracked & ~has_no_flow, by_tracking, by_own_change) & (is_tracked == partner_is_tracked)


# Measuring a clip


def camera_statistics(spans: Sequence[Sequence[np.ndarray]]) -> dict[str, float]:
    """Return a clip's `untracked_share` and `untracked_pixels`. A span has the grey pictures of `span_indices`."""
    change, remainder, pixels = np.mean([_changes(pictures) for pictures in spans], axis=0)
    return {"untracked_share": remainder / max(change, CHANGE_FLOOR), "untracked_pixels": pixels}


def span_indices(start: int, span: int) -> list[int]:
    """Return the indices of the frames through which the camera is tracked, from `start` to `start + span`."""
    return np.unique(np.linspace(start, start + span, HOPS + 1).round().astype(int)).tolist()


def _changes(pictures: Sequence[np.ndarray]) -> tuple[float, float, float]:
    """Return by how many grey levels a span changes, how many of them remain once the camera's move is undone, and by
    about how many pixels things have then moved in its busiest regions."""
    # Track the camera, refine its move by OpenCV's ECC, and undo that move in the last picture.
    last, move = _follow_camera(pictures)
    start, end = (cv2.GaussianBlur(pictures[index].astype(np.float32), (0, 0), 1) for index in (0, last))
    unaligned = abs(end - start)
    with contextlib.suppress(cv2.error):  # if the pictures have too little in common, the tracked move has to do
        _, move = cv2.findTransformECC(start, end, move.copy(), cv2.MOTION_AFFINE, ECC_CRITERIA)
    end[:2] = end[-2:] = end[:, :2] = end[:, -2:] = np.nan  # the blur has distorted the edges
    residual = abs(_moved_back(end, move) - start)
    if np.isfinite(residual).mean() < MIN_OVERLAP / 2:  # the camera was lost
        residual = unaligned
    inside = np.isfinite(residual)

    # Turn the remaining grey levels into a distance. A move by one pixel changes a pixel by about the picture's slope
    # there, so each region's residual is divided by its slope.
    side = max(3, round(REGION_SHARE * min(start.shape)))
    slope = np.hypot(*(cv2.Sobel(start, cv2.CV_32F, dx, 1 - dx, ksize=1, scale=0.5) for dx in (0, 1)))
    pixels = cv2.blur(np.nan_to_num(residual), (side, side)) / (cv2.blur(slope, (side, side)) + TEXTURE_FLOOR)
    return float(unaligned.mean()), float(residual[inside].mean()), percentiles(pixels[inside], BUSIEST_PERCENTILE)[0]


def _follow_camera(pictures: Sequence[np.ndarray]) -> tuple[int, np.ndarray]:
    """Return the index of the last picture that still overlaps the first, and the camera's move (2, 3) up to it."""
    last, move = 0, np.eye(3)
    for before, after in pairwise(pictures):
        further = _tracked_move(before, after) @ move
        if last > 0 and _overlap(further, before.shape) < MIN_OVERLAP:
            break
        last, move = last + 1, further
    return last, move[:2].astype(np.float32)


def _tracked_move(before: np.ndarray, after: np.ndarray) -> np.ndarray:
    """Return the camera's move (3, 3) between two pictures that are close in time, or no move if it is not found."""
    height, width = before.shape
    x, y = np.meshgrid(np.linspace(0.1, 0.9, TRACKED_GRID[0]) * width, np.linspace(0.1, 0.9, TRACKED_GRID[1]) * height)
    points = np.dstack([x, y]).reshape(-1, 2).astype(np.float32)
    moved, status, _ = cv2.calcOpticalFlowPyrLK(before, after, points, points.copy(), winSize=(11, 11), maxLevel=3)
    is_tracked = status.ravel() == 1
    if is_tracked.sum() < 3:
        return np.eye(3)
    move, _ = cv2.estimateAffinePartial2D(points[is_tracked], moved[is_tracked], ransacReprojThreshold=1)
    return np.eye(3) if move is None else np.vstack([move, [0, 0, 1]])


def _overlap(move: np.ndarray, shape: tuple[int, ...]) -> float:
    """Return the share of a picture that is still in view after the camera's move (3, 3)."""
    flags = cv2.INTER_NEAREST | cv2.WARP_INVERSE_MAP
    return float(cv2.warpAffine(np.ones(shape, np.uint8), move[:2], shape[::-1], flags=flags).mean())


def _moved_back(picture: np.ndarray, move: np.ndarray) -> np.ndarray:
    """Return a picture, float32 (h, w), with the camera's move (2, 3) undone. What it does not show is NaN."""
    flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    return cv2.warpAffine(picture, move, picture.shape[::-1], flags=flags, borderValue=np.nan)


# The direct search


def change_and_remainder(before: np.ndarray, after: np.ndarray) -> tuple[float, float]:
    """Return by how many grey levels two pictures differ, and how much of that remains once the camera's move is
    undone. `own_change` is the ratio of the two.

    The camera's move is the affine map by which the pictures correlate best (Evangelidis and Psarakis, 2008). If no
    such map is found, the whole change remains. That often happens with a fast camera.
    """
    start, end = (cv2.GaussianBlur(picture.astype(np.float32), (0, 0), 1) for picture in (before, after))
    change = float(abs(end - start).mean())
    try:
        _, move = cv2.findTransformECC(start, end, np.eye(2, 3, dtype=np.float32), cv2.MOTION_AFFINE, DIRECT_SEARCH)
    except cv2.error:  # the pictures have too little in common
        return change, change
    residual = abs(_moved_back(end, move) - start)
    inside = np.isfinite(residual)
    if inside.mean() > 0.4:
        return change, float(residual[inside].mean())
    return change, change  # the pictures overlap too little
