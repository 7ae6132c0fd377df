"""Decides on which prompts the subject's motion is compared, and prepares their values.

A prompt counts only if the base's clip has a subject. If nothing but the camera moves, the value is the estimator's
error, and a student with a smaller error has lost nothing.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import compress

import numpy as np

from ...metrics.motion.subject_motion import ACROSS, CAMERA_X, CAMERA_Y
from ...metrics.table import FLOW, SUBJECT_MOTION
from ..paired_tests import MIN_PROMPTS, VISIBLE_SHARE, PairedValues
from .aligned_results import AlignedResults
from .equal_noise import subjects_under_equal_noise
from .paired_values import statistic_by_prompt

#: A clip has a subject if its value exceeds both of these shares: of its optical flow, and of its short side. Made
#: pans, zooms and rotations without a subject mostly stay below them, unless they are heavily compressed.
FLOW_SHARE, SIDE_SHARE = 0.01, 1e-4
#: If a smaller share of the prompts seems to have a subject, these may well be the estimator's largest errors.
MIN_PROMPT_SHARE = 0.2

#: Two cameras move alike if the cosine between their flows is at least this, whatever their speeds and signs.
SAME_AXIS = 0.9
#: A camera moves if its flow at the subject is at least this share of the subject's motion.
MOVING_CAMERA = 0.5
#: The motion across the camera's move is more than the estimator's error if it is this share of the subject's motion.
MIN_ACROSS = 0.15


def of_subjects(paired: PairedValues, results: AlignedResults) -> PairedValues | None:
    """Return the subject's motion in the prompts that have a subject, or None if too few prompts have one."""
    if paired.problem:
        return paired
    flow, _ = _by_prompt(paired, results, paired.metric.replace(SUBJECT_MOTION, FLOW))
    short_side = np.minimum(_by_prompt(paired, results, "height")[0], _by_prompt(paired, results, "width")[0])
    least_visible = np.fmax(FLOW_SHARE * flow, SIDE_SHARE * short_side)
    has_subject = paired.base > least_visible
    if has_subject.sum() < max(MIN_PROMPTS, MIN_PROMPT_SHARE * len(paired.ids)):
        return None

    ids = tuple(compress(paired.ids, has_subject))
    paired = replace(paired, ids=ids, base=paired.base[has_subject], student=paired.student[has_subject])
    paired = subjects_under_equal_noise(_across_the_camera(paired, results), results)
    # As with optical flow, the ratio to a frozen subject would be huge and arbitrary, so both values get a floor.
    floor = np.maximum(least_visible[has_subject], VISIBLE_SHARE * np.maximum(paired.base, paired.student))
    return replace(paired, base=np.maximum(paired.base, floor), student=np.maximum(paired.student, floor))


def _across_the_camera(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values, with the student's share taken across the camera's move where both cameras move alike.

    A camera that follows its subject hides slow motion a second time: a subject that stays in the frame moves against
    the scene at the camera's speed, however slow it is otherwise. Parallax has that direction too. Neither affects the
    motion at right angles to the camera's move. For example, if a runner bobs up and down at 30 % of the base's speed
    under the same pan, the student's value becomes 30 % of the base's.

    A subject that moves only along with the camera, or against it, keeps its values.
    """
    motion = np.stack([paired.base, paired.student])  # (2, n), like the next three
    across, x, y = (_by_prompt(paired, results, column) for column in (ACROSS, CAMERA_X, CAMERA_Y))
    camera = np.hypot(x, y)
    both_cameras_move = (camera > MOVING_CAMERA * motion).all(axis=0)
    on_same_axis = x.prod(axis=0) + y.prod(axis=0) > SAME_AXIS * camera.prod(axis=0)
    moves_across = (across > MIN_ACROSS * motion).any(axis=0) & (across[0] > 0)
    uses_across = both_cameras_move & on_same_axis & moves_across
    student = paired.student.copy()
    student[uses_across] = paired.base[uses_across] * across[1, uses_across] / across[0, uses_across]
    return replace(paired, student=student)


def _by_prompt(paired: PairedValues, results: AlignedResults, column: str) -> np.ndarray:
    """Return a column of items.csv for the base and the student (2, n), with NaN for a prompt that lacks it."""
    rows = []
    for means in statistic_by_prompt(results, column):
        rows.append([means.get(prompt, np.nan) for prompt in paired.ids])
    return np.array(rows)
