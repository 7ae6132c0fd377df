"""Do two frames show one scene, and how far has it moved? Both are given by the luma of their cells."""

from __future__ import annotations

from dataclasses import dataclass

import cv2
import numpy as np

from .cells import median

WINDOW = 7, 7  # cells over which structure is compared
FLAT = 1.0  # squared grey levels: a window with less variance has no structure
FLOW_SIDE = 60  # pixels on the short side of the pictures between which the flow is estimated
CLOSE = 0.97  # frames with this similarity have not moved, which saves the flow
TURNED = 0.75  # a frame is flipped if flipping it back gives this similarity, and halves the dissimilarity
NEIGHBOURHOOD = 4  # cells that move together in a rigid scene
PARALLAX = 0.15  # near things move against far things by this share of the camera's move
LEFT_RIGHT = "mirrored"
FLIPS = {LEFT_RIGHT: np.s_[:, ::-1], "upside down": np.s_[::-1, :], "turned upside down": np.s_[::-1, ::-1]}


@dataclass(frozen=True)
class Alignment:
    """`similarity` is that of the two frames as they are, and `aligned` is that once the new frame is moved back.

    `shift` is how far a typical point has moved, as a share of the short side. `bend` is the part of that which no
    move of the camera explains. `flip` is a key of FLIPS, or empty.
    """

    similarity: float
    aligned: float
    shift: float = 0.0
    bend: float = 0.0
    flip: str = ""


@dataclass(frozen=True)
class _Structure:
    """A frame's luma without its local mean, and the variance of that in each window: float32 (rows, columns)."""

    detail: np.ndarray
    variance: np.ndarray


def align(reference: np.ndarray, new: np.ndarray) -> Alignment:
    """How the luma of a new frame's cells, uint8 (rows, columns), fits that of its reference."""
    before, after = _structure(reference), _structure(new)
    as_it_is = _correlation(before, after)
    if as_it_is > CLOSE:
        return Alignment(as_it_is, as_it_is)
    for flip, view in FLIPS.items():
        flipped = _correlation(before, _Structure(after.detail[view], after.variance[view]))
        if flipped > TURNED and 1 - flipped < (1 - as_it_is) / 2:
            return Alignment(as_it_is, flipped, flip=flip)

    flow = _flow(reference, new)
    places = np.dstack(np.meshgrid(np.arange(new.shape[1]), np.arange(new.shape[0]))).astype(np.float32)
    x, y = cv2.split(places + flow)
    moved_back = cv2.remap(np.ascontiguousarray(new), x, y, cv2.INTER_CUBIC, borderMode=cv2.BORDER_REPLICATE)
    moves = flow / min(new.shape)
    aligned = _correlation(before, _structure(moved_back))
    return Alignment(as_it_is, max(as_it_is, aligned), _typical(moves), _bend(places, moves))


def similarity(reference: np.ndarray, new: np.ndarray) -> float:
    """The median correlation of the windows in which the reference has structure: 1 for one scene, and about 0 for
    two. Neither a change of tone nor a ruined region lowers it, so it measures how much was redrawn."""
    return _correlation(_structure(reference), _structure(new))


def _correlation(reference: _Structure, new: _Structure) -> float:
    has_structure = reference.variance > FLAT
    if not has_structure.any():
        return 1.0
    covariance = cv2.blur(reference.detail * new.detail, WINDOW)
    correlations = covariance / np.sqrt(np.maximum(reference.variance * new.variance, 1e-3))
    return abs(float(median(correlations[has_structure])))  # a negative shows the same scene


def _bend(places: np.ndarray, moves: np.ndarray) -> float:
    """How far points move against their neighbours, once the camera's affine move and its parallax are taken away."""
    points = np.dstack([places, np.ones(places.shape[:2])])
    of_camera = points @ np.linalg.lstsq(points.reshape(-1, 3), moves.reshape(-1, 2), rcond=None)[0]
    remaining = moves - of_camera
    against_neighbours = remaining - cv2.GaussianBlur(remaining, (0, 0), NEIGHBOURHOOD)
    return max(0.0, _typical(against_neighbours) - PARALLAX * _typical(of_camera))


def _typical(moves: np.ndarray) -> float:
    return float(median(np.hypot(moves[..., 0], moves[..., 1])))


def _structure(luma: np.ndarray) -> _Structure:
    picture = luma.astype(np.float32)
    detail = picture - cv2.blur(picture, (5, 5))
    return _Structure(detail, cv2.blur(detail * detail, WINDOW))


def _flow(reference: np.ndarray, new: np.ndarray) -> np.ndarray:
    """Where each cell of the reference went, float32 (rows, columns, 2) in cells."""
    scale = FLOW_SIDE / min(new.shape)
    pictures = [cv2.resize(luma, None, fx=scale, fy=scale, interpolation=cv2.INTER_CUBIC) for luma in (reference, new)]
    estimator = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST)
    estimator.setFinestScale(0)
    flow = estimator.calc(pictures[0], pictures[1], None)  # type: ignore[call-overload]
    return cv2.resize(flow, new.shape[::-1], interpolation=cv2.INTER_AREA) / scale
