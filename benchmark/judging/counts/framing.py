"""Finds the part of a scene that two samples both show, if the student frames the scene differently.

For example, the student may show the base's picture zoomed in by 20 %. That is no damage, so pair_damage.py then
compares only the shared parts. Another framing is a shift and a zoom: a picture that is stretched, turned or padded
with an empty border is not excused.

Everything works on the cells of signatures, uint8 (key frames, rows, columns, channels), so lengths are in cells.
A cell's channels have its luma, its chroma and its amount of detail.
"""

import math
from dataclasses import dataclass

import cv2
import numpy as np

from ...artefacts.alignment import similarity
from ...artefacts.cells import DETAIL, DOUBLING, FINE_DETAIL, LUMA
from ...artefacts.same_sample import MAX_SHIFT
from ...artefacts.signature import Signature

ZOOMS = np.geomspace(1 / 1.7, 1.7, 19).tolist()  # the search tries these, and then refines the best
MIN_SHARED_AREA = 1 / 3  # of each picture's area
MIN_SIMILARITY = 0.7  # of the shared parts
MAX_DISTORTION = 0.06  # the share by which a picture may be stretched, sheared or turned
#: OpenCV's image alignment, ECC, stops after 30 steps, or once a step gains less than 1e-4.
ECC_CRITERIA = cv2.TERM_CRITERIA_COUNT | cv2.TERM_CRITERIA_EPS, 30, 1e-4
#: Enlarging a picture by a factor z costs it up to DETAIL_PER_ZOOM * log2(z) doublings of detail.
DETAIL_PER_ZOOM = 1.5
MAX_FLAT_DETAIL = 2  # a cell with no more stored detail than this is of one flat colour
#: A border is padding if more than FLAT_BORDER_SHARE of its cells are flat. But if FLAT_SCENE_SHARE of the base's
#: cells are flat too, the scene itself is flat, as a clear sky is.
FLAT_BORDER_SHARE, FLAT_SCENE_SHARE = 0.9, 0.5


def shared_parts(base: Signature, student: Signature) -> tuple[Signature, Signature] | None:
    """Return the part of the scene that both samples show, as the base's signature and the student's, both in the
    base's framing. Return None unless the student's first frame shows the base's scene in another framing."""
    if len(base) != len(student):  # only their first frames show the same moment
        base, student = base.first_frame, student.first_frame
    first = _find_framing(base.cells[0], student.cells[0])
    if first is None or first.shift(base.cells[0].shape) <= MAX_SHIFT:  # no such scene, or the same framing
        return None
    if _has_empty_border(base.cells[0], student.cells[0], first):
        return None

    # Cut each key frame to its shared part, and then cut all these parts to one size.
    parts = [_shared_cells(base.cells[0], student.cells[0], first)]
    for base_frame, student_frame in zip(base.cells[1:], student.cells[1:], strict=True):
        framing = _find_framing(base_frame, student_frame) or first  # the two cameras may move differently
        parts.append(_shared_cells(base_frame, student_frame, framing))
    rows, columns = np.min([base_part.shape[:2] for base_part, _ in parts], axis=0)
    base_cells = np.stack([base_part[:rows, :columns] for base_part, _ in parts])
    student_cells = np.stack([student_part[:rows, :columns] for _, student_part in parts])
    student_cells = _with_detail_before_zoom(base_cells, student_cells, first.zoom)
    return Signature(base_cells, base.timeline), Signature(student_cells, student.timeline)


@dataclass(frozen=True)
class _Framing:
    """The base's cell at (x, y) lies at zoom * (x, y) + offset in the student's frame."""

    zoom: float
    offset: tuple[float, float]

    def in_student(self, base_shape: tuple[int, ...]) -> tuple[np.ndarray, np.ndarray]:
        """Return where the base's rows (rows,) and its columns (columns,) lie in the student's frame."""
        x, y = self.offset
        return self.zoom * np.arange(base_shape[0]) + y, self.zoom * np.arange(base_shape[1]) + x

    def shift(self, shape: tuple[int, ...]) -> float:
        """Return how far a typical cell has moved, as a share of the short side."""
        rows, columns = self.in_student(shape)
        distances = np.hypot((rows - np.arange(len(rows)))[:, None], columns - np.arange(len(columns)))
        return float(np.median(distances)) / min(shape[:2])


def _find_framing(base: np.ndarray, student: np.ndarray) -> _Framing | None:
    """Return the framing in which the student's frame shows the base's scene, or None if there is none. Both frames are
    cells, uint8 (rows, columns, CHANNELS)."""
    # 1. Fit an affine map from the base to the student: a coarse search, which OpenCV's ECC then refines.
    base_structure, student_structure = _structure(base), _structure(student)
    guess = _coarse_map(base_structure, student_structure)
    try:
        _, affine = cv2.findTransformECC(base_structure, student_structure, guess, cv2.MOTION_AFFINE, ECC_CRITERIA)
    except cv2.error:  # the frames have too little in common
        return None

    # 2. The map must be nearly a pure zoom and shift. Reduce it to these, so that the frame's centre lands as before.
    linear = affine[:, :2]
    zoom = float(np.trace(linear)) / 2
    distortion = max(abs(linear[0, 0] - linear[1, 1]), abs(linear[0, 1]), abs(linear[1, 0]))
    if distortion >= MAX_DISTORTION * zoom:
        return None
    height, width = base.shape[:2]
    centre = (np.array([width, height]) - 1) / 2
    x, y = linear @ centre + affine[:, 2] - zoom * centre
    framing = _Framing(zoom, (float(x), float(y)))

    # 3. The shared part must be large enough in both pictures, and must look alike.
    rows, columns = framing.in_student(base.shape)
    share_of_base = _is_inside(rows).mean() * _is_inside(columns).mean()
    smaller_share = share_of_base * min(1, zoom**2)  # in the student, the same part has zoom**2 times the area
    if smaller_share < MIN_SHARED_AREA:
        return None
    base_part, student_part = _shared_cells(base, student, framing)
    return framing if similarity(base_part[..., LUMA], student_part[..., LUMA]) > MIN_SIMILARITY else None


def _structure(cells: np.ndarray) -> np.ndarray:
    """Return a frame's luma without its local mean, float32 (rows, columns). Strong edges are damped, so that a single
    ruined region does not decide the fit."""
    luma = cells[..., LUMA].astype(np.float32)
    detail = luma - cv2.blur(luma, (7, 7))
    return detail / np.sqrt(cv2.blur(detail * detail, (7, 7)) + 4)  # the 4 keeps faint noise from being amplified


def _coarse_map(base: np.ndarray, student: np.ndarray) -> np.ndarray:
    """Return the affine map (2, 3) from the base's cells to the student's that fits best, among ZOOMS and shifts by
    whole cells. Both arguments are results of `_structure`."""
    margin_y, margin_x = len(base) // 2, base.shape[1] // 2
    padded = cv2.copyMakeBorder(base, margin_y, margin_y, margin_x, margin_x, cv2.BORDER_CONSTANT, value=0)
    best_score, best_map = -math.inf, np.eye(2, 3)
    for zoom in ZOOMS:
        unzoomed = cv2.resize(student, None, fx=1 / zoom, fy=1 / zoom)
        products = cv2.matchTemplate(padded, unzoomed, cv2.TM_CCORR)  # the dot product at every shift
        _, product, _, (left, top) = cv2.minMaxLoc(products)
        score = product * zoom  # as a correlation, since the norm of `unzoomed` falls with the zoom
        if score > best_score:
            # Remove the padding from the shift, and zoom it. The halves convert between cells' centres and corners.
            x, y = zoom * (margin_x - left + 0.5) - 0.5, zoom * (margin_y - top + 0.5) - 0.5
            best_score, best_map = score, np.array([[zoom, 0, x], [0, zoom, y]])
    return best_map.astype(np.float32)


def _is_inside(positions: np.ndarray) -> np.ndarray:
    """Return which of the positions (n,) lie within a frame's side of n cells, give or take a quarter cell."""
    return (positions > -0.25) & (positions < len(positions) - 0.75)


def _shared_cells(base: np.ndarray, student: np.ndarray, framing: _Framing) -> tuple[np.ndarray, np.ndarray]:
    """Return the cells of the base's frame that the student shows too, and the student's cells at the same places."""
    rows, columns = framing.in_student(base.shape)
    has_row, has_column = _is_inside(rows), _is_inside(columns)
    x, y = np.meshgrid(columns[has_column].astype(np.float32), rows[has_row].astype(np.float32))
    channels = []
    for channel in np.moveaxis(student, -1, 0):
        channels.append(cv2.remap(channel.copy(), x, y, cv2.INTER_CUBIC, borderMode=cv2.BORDER_REPLICATE))
    return base[has_row][:, has_column], np.dstack(channels)


def _has_empty_border(base: np.ndarray, student: np.ndarray, framing: _Framing) -> bool:
    """Return whether the part that only the student shows is padding, such as a black bar."""
    rows, columns = framing.in_student(base.shape)
    is_new = np.ones(student.shape[:2], bool)  # the cells outside the base's picture, with one cell to spare
    top, left = max(0, math.floor(rows[0]) - 1), max(0, math.floor(columns[0]) - 1)
    is_new[top : math.ceil(rows[-1]) + 2, left : math.ceil(columns[-1]) + 2] = False
    if not is_new.any():
        return False
    flat_in_border = (student[is_new][:, DETAIL] <= MAX_FLAT_DETAIL).mean()
    flat_in_base = (base[..., DETAIL] <= MAX_FLAT_DETAIL).mean()
    return bool(flat_in_border > FLAT_BORDER_SHARE and flat_in_base < FLAT_SCENE_SHARE)


def _with_detail_before_zoom(base: np.ndarray, student: np.ndarray, zoom: float) -> np.ndarray:
    """Return the student's cells without the change of detail that the zoom explains: a closer view of the same things
    has less detail in each cell, and a wider view has more. Twice the detail adds DOUBLING to its stored value."""
    cells = student.astype(np.float32)
    explained = -DOUBLING * DETAIL_PER_ZOOM * math.log2(zoom)  # the largest change that is undone
    for channel in DETAIL, FINE_DETAIL:
        change = cells[..., channel].mean() - base[..., channel].mean()
        cells[..., channel] -= np.clip(change, min(0, explained), max(0, explained))
    return cells.round().clip(0, 255).astype(np.uint8)
