"""Tells whether two frames show the same scene, and how far that scene has moved between them.

The frames are a new sample's and its reference's, from the same seed. `align` tells a small move or a flip from another
scene. A frame is given as the luma of its cells: a grey picture of about 30 cells on the short side (cells.py). Only
its structure is compared, which is its luma without the local mean.
"""

from dataclasses import dataclass

import cv2
import numpy as np

from .cells import median

WINDOW = 7, 7  # cells over which structure is compared
FLAT = 1.0  # squared grey levels: a window with less variance has no structure
FLOW_SIDE = 60  # pixels on the short side of the pictures between which the flow is estimated
CLOSE = 0.97  # frames with a higher similarity have not moved, so no flow is estimated
#: A frame counts as flipped if flipping it back gives more than this similarity, and also halves 1 - similarity.
MIN_FLIPPED_SIMILARITY = 0.75
NEIGHBOURHOOD = 4  # cells that move together in a rigid scene
PARALLAX = 0.15  # near things move against far things by this share of the camera's move
LEFT_RIGHT = "mirrored"
#: The words for each way of flipping a frame, and the index that flips it back.
FLIPS = {LEFT_RIGHT: np.s_[:, ::-1], "upside down": np.s_[::-1, :], "turned upside down": np.s_[::-1, ::-1]}


@dataclass(frozen=True)
class Alignment:
    """How a new frame fits its reference.

    similarity  the similarity of the two frames as they are: 1 for the same scene, and about 0 for different scenes
    aligned     their similarity once the new frame is moved back, or flipped back
    shift       how far a typical point has moved, as a share of the short side
    bend        the part of that shift which no move of the camera explains, as when shapes melt
    flip        how the new frame is flipped, as a key of FLIPS; empty if it is not flipped
    """

    similarity: float
    aligned: float
    shift: float = 0.0
    bend: float = 0.0
    flip: str = ""


@dataclass(frozen=True)
class _Structure:
    """A frame's luma without its local mean (`detail`), and the variance of that detail in the window around each cell.
    Both are float32 (rows, columns)."""

    detail: np.ndarray
    variance: np.ndarray


def align(reference: np.ndarray, new: np.ndarray) -> Alignment:
    """Return how well a new frame fits its reference. Both are the luma of their cells, uint8 (rows, columns).

    The cheap explanations are tried first: the frame has not moved, or it is flipped. Only then is the flow estimated.
    """
    before, after = _structure(reference), _structure(new)
    unaligned = _correlation(before, after)
    if unaligned > CLOSE:
        return Alignment(unaligned, unaligned)

    for flip, flipped_view in FLIPS.items():
        flipped = _correlation(before, _Structure(after.detail[flipped_view], after.variance[flipped_view]))
        if flipped > MIN_FLIPPED_SIMILARITY and 1 - flipped < (1 - unaligned) / 2:
            return Alignment(unaligned, flipped, flip=flip)

    # Warp the new frame back onto the reference, along the optical flow.
    flow = _flow(reference, new)
    positions = np.dstack(np.meshgrid(np.arange(new.shape[1]), np.arange(new.shape[0]))).astype(np.float32)
    x, y = cv2.split(positions + flow)
    moved_back = cv2.remap(np.ascontiguousarray(new), x, y, cv2.INTER_CUBIC, borderMode=cv2.BORDER_REPLICATE)
    aligned = _correlation(before, _structure(moved_back))
    moves = flow / min(new.shape)  # as shares of the short side
    return Alignment(
        similarity=unaligned,
        aligned=max(unaligned, aligned),
        shift=_median_length(moves),
        bend=_deformation(positions, moves),
    )


def similarity(reference: np.ndarray, new: np.ndarray) -> float:
    """Return the similarity of two frames as they are: 1 for the same scene, and about 0 for different scenes.

    It is the median correlation of small windows. Neither a change of tone nor a single ruined region lowers it, so it
    measures how much of the scene was drawn differently.
    """
    return _correlation(_structure(reference), _structure(new))


def _correlation(reference: _Structure, new: _Structure) -> float:
    """Return the median correlation of the windows in which the reference has structure, or 1 if it has none."""
    has_structure = reference.variance > FLAT
    if not has_structure.any():
        return 1.0
    covariance = cv2.blur(reference.detail * new.detail, WINDOW)
    correlations = covariance / np.sqrt(np.maximum(reference.variance * new.variance, 1e-3))
    return abs(float(median(correlations[has_structure])))  # an inverted picture shows the same scene


def _deformation(positions: np.ndarray, moves: np.ndarray) -> float:
    """Return how far a typical point moves against its neighbours, in the unit of `moves`.

    The camera's move is fitted as an affine map and taken away. A moving camera also shifts near things against far
    things, so an allowance for this parallax is subtracted from the result. Both arguments are (rows, columns, 2).
    """
    points = np.dstack([positions, np.ones(positions.shape[:2])])
    affine_map = np.linalg.lstsq(points.reshape(-1, 3), moves.reshape(-1, 2), rcond=None)[0]
    camera_moves = points @ affine_map
    remaining = moves - camera_moves
    against_neighbours = remaining - cv2.GaussianBlur(remaining, (0, 0), NEIGHBOURHOOD)
    return max(0.0, _median_length(against_neighbours) - PARALLAX * _median_length(camera_moves))


def _median_length(moves: np.ndarray) -> float:
    return float(median(np.hypot(moves[..., 0], moves[..., 1])))


def _structure(luma: np.ndarray) -> _Structure:
    picture = luma.astype(np.float32)
    detail = picture - cv2.blur(picture, (5, 5))
    return _Structure(detail, cv2.blur(detail * detail, WINDOW))


def _flow(reference: np.ndarray, new: np.ndarray) -> np.ndarray:
    """Return the optical flow from the reference to the new frame, float32 (rows, columns, 2), in cells."""
    scale = FLOW_SIDE / min(new.shape)
    pictures = [cv2.resize(luma, None, fx=scale, fy=scale, interpolation=cv2.INTER_CUBIC) for luma in (reference, new)]
    estimator = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST)
    estimator.setFinestScale(0)
    flow = estimator.calc(pictures[0], pictures[1], None)  # type: ignore[call-overload]
    return cv2.resize(flow, new.shape[::-1], interpolation=cv2.INTER_AREA) / scale
