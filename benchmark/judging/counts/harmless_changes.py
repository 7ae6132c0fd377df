"""Undoes harmless changes that a good student may make to the base's scene, so that they do not count as damage.

with_tone_of          another brightness, contrast or amount of colour
with_sharpness_of     a sharper picture
with_things_in_place  things in other places, such as a ball on the left of the same lawn instead of on the right

All work on the cells of signatures, uint8 (key frames, rows, columns, channels). The channels are, in this order: the
luma, two chroma values, the detail and the fine detail. The first four are a cell's "appearance". Both kinds of detail
are stored as logarithms, so that twice the detail adds DOUBLING.
"""

from collections.abc import Iterable, Mapping, Sequence

import cv2
import numpy as np
from scipy.spatial.distance import cdist

from ...artefacts.cells import CHROMA, DETAIL, DOUBLING, LUMA
from ...artefacts.signature import Signature

MAX_GAIN = 1.5  # the largest factor of contrast or colour that is undone; the rest stays, and may count as damage
FLAT_AND_DETAILED = 0.1, 0.9  # the quantiles of detail that stand for a flat cell and for a detailed cell
NEUTRAL = 128  # the chroma of grey
#: Two cells look the same up to this distance of their appearances.
MAX_APPEARANCE_DISTANCE = 20.0
#: If more than this share of a frame's cells differ, the two samples share no background, and no move is undone.
MAX_CHANGED_SHARE = 1 / 3
MAX_GROWTH = 2  # a thing that has moved may cover this many times as many cells as in the base
#: If a thing has moved, at least this share of the changed cells show it. The others show its edges and what it
#: uncovers.
MIN_MOVED_SHARE = 0.2
MIN_STUCK_SHARE = 0.9  # a model's changes lie in one place if that place has this share of all changed cells

#: For each shape of grid, the cells that `stuck_cells` has marked, bool (rows, columns).
StuckCells = Mapping[tuple[int, ...], np.ndarray]


def with_tone_of(base: Signature, student: Signature) -> Signature:
    """Return the student's signature with the base's brightness, contrast and amount of colour.

    All frames get the same correction, and hues stay as they are.
    """
    base_cells, cells = np.asarray(base.cells, np.float32), student.cells.astype(np.float32)
    contrast_gain = _gain(base_cells[..., LUMA].std(), cells[..., LUMA].std())
    colour_gain = _gain(abs(base_cells[..., CHROMA] - NEUTRAL).mean(), abs(cells[..., CHROMA] - NEUTRAL).mean())
    cells[..., LUMA] = base_cells[..., LUMA].mean() + (cells[..., LUMA] - cells[..., LUMA].mean()) / contrast_gain
    cells[..., CHROMA] = NEUTRAL + (cells[..., CHROMA] - NEUTRAL) / colour_gain
    cells[..., DETAIL:] = _stored_detail(_linear_detail(student) / contrast_gain)  # detail grows with the contrast
    return Signature(cells.round().clip(0, 255).astype(np.uint8), student.timeline)


def with_sharpness_of(base: Signature, student: Signature) -> Signature:
    """Return the student's signature with no more sharpness than the base's. Added noise remains.

    Sharpness multiplies the detail, and so widens the gap between flat and detailed cells. Noise fills the flat cells,
    and does not widen that gap. So the student's detail is divided by the factor by which the gap has grown.
    """
    base_detail, detail = _linear_detail(base), _linear_detail(student)
    # A gain below 1 would undo blur, which is damage. The + 1 keeps the ratio finite for a flat picture.
    gains = np.maximum(1, (_detail_gap(detail) + 1) / (_detail_gap(base_detail) + 1))
    cells = student.cells.copy()
    cells[..., DETAIL:] = _stored_detail(detail / gains).round()
    return Signature(cells, student.timeline)


def _detail_gap(detail: np.ndarray) -> np.ndarray:
    """Return how much more detail and fine detail (2,) a detailed cell has than a flat cell."""
    flat, detailed = np.quantile(detail, FLAT_AND_DETAILED, axis=(0, 1, 2))
    return detailed - flat


def _linear_detail(signature: Signature) -> np.ndarray:
    """Return each cell's detail and fine detail in grey levels, float32 (key frames, rows, columns, 2)."""
    return np.exp2(signature.cells[..., DETAIL:].astype(np.float32) / DOUBLING) - 1


def _stored_detail(detail: np.ndarray) -> np.ndarray:
    return DOUBLING * np.log2(1 + detail)


def _gain(in_base: np.floating, in_student: np.floating) -> float:
    """Return the factor from the base's amount to the student's, limited to MAX_GAIN in either direction."""
    return float(np.clip((in_student + 1) / (in_base + 1), 1 / MAX_GAIN, MAX_GAIN))


def with_things_in_place(base: Signature, student: Signature, stuck: StuckCells) -> Signature:
    """Return the student's signature with the base's cells put back wherever something has merely moved.

    If a ball has moved, every changed cell shows something that the base has too: the ball, or the lawn. So a changed
    cell counts as moved if some key frame of the base has similar cells. The student's frame may have at most
    MAX_GROWTH times as many such cells, because a colour that has flooded the picture is no move.

    The `stuck` cells stay as they are, because a change in the same place of most samples is a defect.
    """
    if base.cells.shape != student.cells.shape:  # the cells cannot be compared one by one
        return student
    base_cells, student_cells = _appearances(base), _appearances(student)
    changes = _changed_cells(base, student)
    share_a_background = changes.mean(axis=(1, 2)).max() <= MAX_CHANGED_SHARE
    if not (share_a_background and _has_moved_thing(base_cells[changes], student_cells[changes])):
        return student
    cells = student.cells.copy()
    is_stuck = stuck.get(base.cells.shape[1:], np.False_)  # by default, no cell is stuck
    for frame, is_changed in enumerate(changes & ~is_stuck):
        rows, columns = np.nonzero(is_changed)
        new_cells = student_cells[frame, rows, columns]
        count_in_base = np.max([_count_similar(new_cells, base_frame) for base_frame in base_cells], axis=0)
        count_in_student = _count_similar(new_cells, student_cells[frame])
        has_moved = count_in_student <= MAX_GROWTH * count_in_base
        places = frame, rows[has_moved], columns[has_moved]
        cells[places] = base.cells[places]
    return Signature(cells, student.timeline)


def _has_moved_thing(old_cells: np.ndarray, new_cells: np.ndarray) -> bool:
    """Return whether enough of the changed cells now look as one of the changed cells did in the base.

    The arguments are those cells' appearances in the base and in the student, both (n, 4). This tells a moved thing
    from a hole in the colour of the background, which removes a thing and puts it nowhere else.
    """
    return len(new_cells) > 0 and bool((_count_similar(new_cells, old_cells) > 0).mean() >= MIN_MOVED_SHARE)


def _changed_cells(base: Signature, student: Signature) -> np.ndarray:
    """Return which cells look different in two signatures of the same shape, bool (key frames, rows, columns)."""
    return np.linalg.norm(_appearances(student) - _appearances(base), axis=-1) > MAX_APPEARANCE_DISTANCE


def stuck_cells(pairs: Iterable[tuple[Signature, Signature]]) -> StuckCells:
    """Return the place where most pairs differ in every key frame.

    Such a place is a defect, such as a decoder's broken tile, and must not be excused as a thing that has moved.
    """
    changes_by_grid: dict[tuple[int, ...], list[np.ndarray]] = {}
    for base, student in pairs:
        if base.cells.shape == student.cells.shape:
            changes_by_grid.setdefault(base.cells.shape[1:], []).append(_changed_cells(base, student))
    return {grid: _stuck_place(changes) for grid, changes in changes_by_grid.items()}


def _stuck_place(changed: Sequence[np.ndarray]) -> np.ndarray:
    """Return the stuck cells, bool (rows, columns), from the `_changed_cells` of each pair.

    The place is marked only if nearly all changes lie in it. A good student redraws the middle of most pictures, so
    most of its pairs differ in the middle too. But they also differ elsewhere, and then no cell is marked.
    """
    # The place is where most pairs differ in all their key frames, plus a border of one cell.
    share_of_pairs = np.mean([cells.all(axis=0) for cells in changed], axis=0)
    place = cv2.dilate((share_of_pairs > 0.5).astype(np.uint8), np.ones((3, 3), np.uint8)).astype(bool)
    changes = np.sum([cells.mean(axis=0) for cells in changed], axis=0)
    return place if changes[place].sum() >= MIN_STUCK_SHARE * changes.sum() else np.zeros_like(place)


def _appearances(signature: Signature) -> np.ndarray:
    """Return each cell's appearance, float32 (key frames, rows, columns, 4)."""
    return signature.cells[..., : DETAIL + 1].astype(np.float32)


def _count_similar(cells: np.ndarray, frame: np.ndarray) -> np.ndarray:
    """Return, for each of these appearances (n, 4), how many cells of a `frame` (..., 4) look the same."""
    return (cdist(cells, frame.reshape(-1, frame.shape[-1])) <= MAX_APPEARANCE_DISTANCE).sum(axis=1)
