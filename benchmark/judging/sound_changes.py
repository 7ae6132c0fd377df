"""What a sound student may change in its base's scene: the tone, and where things are. Each function undoes one such
change in the student's signature, so that damaged_pairs.py can judge what remains."""

from __future__ import annotations

from collections.abc import Sequence

import cv2
import numpy as np
from scipy.spatial.distance import cdist

from ..artefacts.cells import CHROMA, DETAIL, DOUBLING, LUMA
from ..artefacts.signature import Signature

MAX_GAIN = 1.5  # the largest factor of contrast or colour that is undone
NEUTRAL = 128  # the chroma of grey
#: Two cells look the same up to this distance of their tone and detail.
SAME_LOOK = 20.0
MAX_MOVED = 1 / 3  # of a frame's cells; if more of them differ, the two samples share no background
MAX_GROWTH = 2  # a thing that has moved may cover this many times as many cells as in the base
MIN_TURNED_UP = 0.2  # of the changed cells show a thing that has moved; the others show its edges and what it uncovers
MIN_IN_ONE_PLACE = 0.9  # of all changed cells, if a model's changes count as lying in one place


def with_tone_of(base: Signature, student: Signature) -> Signature:
    """The student's signature with the base's brightness, contrast and amount of colour. All frames get the same
    correction, and hues stay as they are."""
    base_cells, cells = np.asarray(base.cells, np.float32), student.cells.astype(np.float32)
    contrast_gain = _gain(base_cells[..., LUMA].std(), cells[..., LUMA].std())
    colour_gain = _gain(abs(base_cells[..., CHROMA] - NEUTRAL).mean(), abs(cells[..., CHROMA] - NEUTRAL).mean())
    cells[..., LUMA] = base_cells[..., LUMA].mean() + (cells[..., LUMA] - cells[..., LUMA].mean()) / contrast_gain
    cells[..., CHROMA] = NEUTRAL + (cells[..., CHROMA] - NEUTRAL) / colour_gain
    # Detail grows with the contrast. It is stored as a logarithm, so it is made linear for the correction.
    detail = np.exp2(cells[..., DETAIL:] / DOUBLING) - 1
    cells[..., DETAIL:] = DOUBLING * np.log2(1 + detail / contrast_gain)
    return Signature(cells.round().clip(0, 255).astype(np.uint8), student.timeline)


def _gain(in_base: np.floating, in_student: np.floating) -> float:
    return float(np.clip((in_student + 1) / (in_base + 1), 1 / MAX_GAIN, MAX_GAIN))


def changed_cells(base: Signature, student: Signature) -> np.ndarray:
    """Which cells of two signatures of one shape look different, bool (key frames, rows, columns)."""
    return np.linalg.norm(_looks(student) - _looks(base), axis=-1) > SAME_LOOK


def stuck_cells(changed: Sequence[np.ndarray]) -> np.ndarray:
    """The place in which most pairs differ throughout, as with a decoder's broken tile, bool (rows, columns).
    `changed` has the `changed_cells` of each pair. There is no such place if the pairs also differ elsewhere, since
    sound students redraw the middle of most pictures."""
    share_of_pairs = np.mean([cells.all(axis=0) for cells in changed], axis=0)
    place = cv2.dilate((share_of_pairs > 0.5).astype(np.uint8), np.ones((3, 3), np.uint8)).astype(bool)
    changes = np.sum([cells.mean(axis=0) for cells in changed], axis=0)
    if changes[place].sum() >= MIN_IN_ONE_PLACE * changes.sum():
        return place
    return np.zeros_like(place)


def with_things_in_place(base: Signature, student: Signature, is_stuck: np.ndarray) -> Signature:
    """The student's signature with the base's cells wherever it only shows what the base shows elsewhere, and not much
    more of it. The cells that `is_stuck` marks, bool (rows, columns), stay as they are."""
    base_looks, student_looks = _looks(base), _looks(student)
    changes = changed_cells(base, student)
    if changes.mean(axis=(1, 2)).max() > MAX_MOVED:
        return student
    if not _has_moved_thing(base_looks[changes], student_looks[changes]):
        return student
    cells = student.cells.copy()
    for frame, is_changed in enumerate(changes):
        rows, columns = np.nonzero(is_changed & ~is_stuck)
        new_looks = student_looks[frame, rows, columns]
        count_in_base = np.max([_count_similar(new_looks, base_frame) for base_frame in base_looks], axis=0)
        count_in_student = _count_similar(new_looks, student_looks[frame])
        has_moved = count_in_student <= MAX_GROWTH * count_in_base
        places = frame, rows[has_moved], columns[has_moved]
        cells[places] = base.cells[places]
    return Signature(cells, student.timeline)


def _has_moved_thing(old_looks: np.ndarray, new_looks: np.ndarray) -> bool:
    """Whether some of the looks (n, 4) that the changed cells have lost turn up in other changed cells. A hole in the
    colour of the background takes something away, and brings none of it back."""
    return len(new_looks) > 0 and bool((_count_similar(new_looks, old_looks) > 0).mean() >= MIN_TURNED_UP)


def _looks(signature: Signature) -> np.ndarray:
    """The tone and the detail of each cell, float32 (key frames, rows, columns, 4)."""
    return signature.cells[..., : DETAIL + 1].astype(np.float32)


def _count_similar(looks: np.ndarray, frame: np.ndarray) -> np.ndarray:
    """For each of these `looks` (n, 4), how many cells of a `frame` (rows, columns, 4) look the same."""
    return (cdist(looks, frame.reshape(-1, frame.shape[-1])) <= SAME_LOOK).sum(axis=1)
