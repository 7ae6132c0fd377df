"""Finds a student whose colour channels are in the wrong order, such as BGR, or whose pictures are negatives.

If a student draws other scenes than its base, no single pair proves such a bug. But two models give a prompt similar
colours, such as green grass and a blue sky. So each bug is undone in turn. That moves a sound student's colours away
from the base's in most prompts, and it moves the colours of a student with that bug closer.

A "repair" undoes one bug. Its "gain" in a pair says by how many grey levels it brings the student's colours closer to
the base's. The gain is negative if the repair harms.
"""

from collections.abc import Sequence

import cv2
import numpy as np

from ...artefacts.cells import TONE
from ...artefacts.detectors import ItemRow
from ...artefacts.faults import FAULTS, SWAPPED_COLOURS
from ...artefacts.signature import Signature
from ...samples.preview import evenly
from ...stats import sign_flip
from ..checks import FAILED, PASSED, UNDECIDED
from ..evidence import Check, count_check
from ..gate_files import Gates
from .majority import count_against_reference
from .stored_pairs import StoredSignatures, comparable_pair

WRONG_ORDERS = [2, 1, 0], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1]  # of the channels; the first is BGR
#: The repairs as matrices (6, 3, 3) that multiply an RGB colour: one for each wrong order, and one for a negative. The
#: negative needs no offset, because only the differences between channels are compared.
REPAIRS = np.array([np.eye(3)[order] for order in WRONG_ORDERS] + [-np.eye(3)])
SURVEYED_PROMPTS = 64
MIN_COLOUR = 6.0  # grey levels: a greyer base says nothing, since two sound models may have opposite faint tints
MIN_VISIBLE_GAIN = 3.0  # grey levels by which a repair must move a sample's colours, for the sample to count
#: A repair must help this many times as many prompts as it harms. If the prompts leave the colours to chance, it helps
#: as many as it harms.
MIN_ODDS = 2
DOUBTFUL_P = 0.05  # a bug with a lower p-value rules out a pass, even if it is not proven


def check_colours(stored: StoredSignatures, gates: Gates) -> tuple[Check, ...]:
    """Return one check that counts the samples with swapped colours, or no check if the prompts show no such bug."""
    rows = stored.results.paired_rows

    # Choose the best repair, and judge it. The test needs independent pairs, so it gets one pair of each prompt.
    pair_by_prompt = {student_row["id"]: (base_row, student_row) for base_row, student_row in rows}
    surveyed_gains = _gains(stored, evenly(list(pair_by_prompt.values()), SURVEYED_PROMPTS))
    best_repair = int(surveyed_gains.sum(axis=0).argmax())
    status = _status(surveyed_gains[:, best_repair], gates)
    if status == PASSED:
        return ()

    # Count all samples that this repair visibly helps.
    gains = _gains(stored, rows)[:, best_repair]
    severities = np.where(gains > MIN_VISIBLE_GAIN, gains, 0)
    description = FAULTS[SWAPPED_COLOURS].description
    count = count_against_reference(SWAPPED_COLOURS, description, severities, stored.results, status, notable=True)
    return (count_check(count),)


def _status(gains: np.ndarray, gates: Gates) -> str:
    """Judge a repair's `gains` in each prompt. All repairs share the rate of false alarms.

    The test weighs each prompt by its gain, since a true repair helps much where it helps, and harms only a little.
    """
    visible = gains[abs(gains) > MIN_VISIBLE_GAIN]
    helped, harmed = (visible > 0).sum(), (visible < 0).sum()
    if visible.sum() <= 0 or helped < MIN_ODDS * harmed:
        return PASSED
    p = sign_flip(visible).p  # a permutation test of "the repair helps and harms alike"
    if p > DOUBTFUL_P:
        return PASSED
    return FAILED if p <= gates.alpha_share * (1 - gates.level) / len(REPAIRS) else UNDECIDED


def _gains(stored: StoredSignatures, rows: Sequence[tuple[ItemRow, ItemRow]]) -> np.ndarray:
    """Return the gain of each repair in each pair (pairs, repairs). A pair that cannot be compared gets zeros."""
    gains = np.zeros((len(rows), len(REPAIRS)))
    for index, (base_row, student_row) in enumerate(rows):
        if pair := comparable_pair(stored, base_row, student_row):
            gains[index] = _gains_of_repairs(_colours(pair.base), _colours(pair.student))
    return gains


def _gains_of_repairs(base: np.ndarray, student: np.ndarray) -> np.ndarray:
    """Return by how many grey levels each repair brings the student's colours (cells, 3) closer to the base's."""
    target = _palette(base)
    if abs(target).mean() < MIN_COLOUR:
        return np.zeros(len(REPAIRS))
    distance = abs(_palette(student) - target).mean()
    repaired = student @ REPAIRS  # (repairs, cells, 3)
    return distance - abs(_palette(repaired) - target).mean(axis=(1, 2))


def _colours(signature: Signature) -> np.ndarray:
    """Return the RGB colours of every second cell across and down the middle frame, (cells, 3)."""
    tone = signature.cells[len(signature.cells) // 2, ::2, ::2, TONE]
    return cv2.cvtColor(np.ascontiguousarray(tone), cv2.COLOR_YCrCb2RGB).reshape(-1, 3).astype(float)


def _palette(colours: np.ndarray) -> np.ndarray:
    """Return the sorted differences R - B, G - R and B - G of `colours` (..., cells, 3), in the same shape.

    The differences ignore the brightness, and sorting ignores where things are.
    """
    return np.sort(colours - np.roll(colours, 1, axis=-1), axis=-2)
