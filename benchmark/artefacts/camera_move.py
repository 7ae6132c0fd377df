"""Measures how much of a scene changes apart from the camera's move, however fast the camera is.

The camera's move is an affine map. It is tracked in short hops, because a direct search loses a fast pan. What remains
once it is undone is compared with the picture's own texture, and not with the whole change, which grows with the speed.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

import cv2
import numpy as np

from ..metrics.common.arithmetic import percentiles

TRACKED_GRID = 12, 8  # columns and rows of the points that are tracked
MIN_OVERLAP = 0.5  # the camera is followed while this share of the first picture stays in view
ECC_CRITERIA = cv2.TERM_CRITERIA_COUNT | cv2.TERM_CRITERIA_EPS, 10, 1e-4
REGION_SHARE = 1 / 8  # a region's side, as a share of the picture's short side
BUSIEST_PERCENTILE = 95  # of the regions; so a small thing that moves is enough
TEXTURE_FLOOR = 2.0  # grey levels a pixel, added to the texture so that noise in a flat region does not count


def change_beside_camera(pictures: Sequence[np.ndarray]) -> tuple[float, float, float]:
    move, hops = np.eye(3), 0
    for before, after in pairwise(pictures):
        further = _tracked_move(before, after) @ move
        if hops and _overlap(further, before.shape) < MIN_OVERLAP:
            break
        move, hops = further, hops + 1
    start, end = (cv2.GaussianBlur(pictures[i].astype(np.float32), (0, 0), 1) for i in (0, hops))
    change = float(abs(end - start).mean())
    affine = move[:2].astype(np.float32)
    try:
        _, affine = cv2.findTransformECC(start, end, affine.copy(), cv2.MOTION_AFFINE, ECC_CRITERIA)
    except cv2.error:
        pass
    end[:2]=end[-2:]=np.nan; end[:,:2]=end[:,-2:]=np.nan
    flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    residual = abs(cv2.warpAffine(end, affine, start.shape[::-1], flags=flags, borderValue=np.nan) - start)
    inside = np.isfinite(residual)
    if inside.mean() < .25: return change, change, 9, 9, 9
    side = max(3,round(REGION_SHARE * min(start.shape)))
    tex = np.hypot(*np.gradient(start))
    r = cv2.blur(np.nan_to_num(residual), (side, side))[inside] / (cv2.blur(tex, (side, side))[inside] + TEXTURE_FLOOR)
    return change, float(residual[inside].mean()), *np.percentile(r,[95,99]), residual[inside].mean()/(tex[inside].mean()+.5)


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
