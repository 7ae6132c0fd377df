"""Decides on which prompts the metric `subject_motion` is compared, and corrects its values.

The subject is what moves against the scene, such as a running dog. Its motion is the optical flow that remains once the
camera's move is taken out, in pixels a frame. That is a mean over the whole frame, and so the subject's share of the
area times its speed. A dog that covers a tenth of the frame and runs 5 pixels a frame gives 0.5. The steps are:

1. Keep only the prompts in which the base's clip has a subject. If nothing but the camera moves, the number is only the
   error of the flow's estimator, and a student with a smaller error has lost nothing.
2. Leave out the prompts whose subjects are too fast for the estimator.
3. Correct for a camera that follows its subject (`_across_the_camera`).
4. Correct for grain in one side's clips, which hides motion (equal_noise.py).
5. Raise tiny values to a floor, so that their ratios stay meaningful.

Each step goes through `corrected(before, after, rule, note)`, which returns `after` with a record for the report.
"""

from dataclasses import replace
from itertools import compress

import numpy as np

from ...metrics.motion.subject_motion import ACROSS, AREA, CAMERA_X, CAMERA_Y
from ...metrics.table import BACKS_UP, parse_name
from ..corrections import Rule
from ..paired_values import MIN_PROMPTS, VISIBLE_SHARE, PairedValues
from .aligned_results import AlignedResults
from .corrected_values import ON_FLOOR, corrected
from .equal_noise import BASE, STUDENT, subjects_under_equal_noise
from .sample_statistics import statistic_by_prompt

#: A clip has a subject if its `subject_motion` exceeds FLOW_SHARE of its optical flow, and SIDE_SHARE of its short
#: side. Synthetic pans, zooms and rotations without a subject mostly stay below that, unless heavily compressed.
FLOW_SHARE, SIDE_SHARE = 0.01, 1e-4
#: If a smaller share of the prompts seems to have a subject, these may well be the estimator's largest errors.
MIN_PROMPT_SHARE = 0.2
#: DIS loses a subject that moves further than this share of the short side from one frame to the next. Above it, real
#: clips at half the base's speed read as fast as the base's (reports/metrics).
FASTEST_FOR_DIS = 0.06

#: Two cameras move alike if the cosine between their flows is at least this, whatever their speeds and signs.
SAME_AXIS_COSINE = 0.9
#: A camera moves if its flow at the subject is at least this share of the subject's motion.
MIN_CAMERA_SHARE = 0.5
#: The motion across the camera's move is more than the estimator's error if it is this share of the subject's motion.
MIN_ACROSS_SHARE = 0.15


def compared_subject_motion(paired: PairedValues, results: AlignedResults) -> PairedValues | None:
    """Return the subject's motion in the prompts that have a subject, or None if too few prompts have one."""
    if paired.problem:  # the values cannot be judged anyway
        return paired
    has_subject = paired.base > _least_visible(paired, results)
    if has_subject.sum() < max(MIN_PROMPTS, MIN_PROMPT_SHARE * len(paired.ids)):
        return None  # gate_fit.py then drops the default gates on the subjects, and fails those that the user requires

    note = f"the subject's motion counts only in the {has_subject.sum()} prompts in which the base has a subject"
    paired = corrected(paired, paired.of_prompts(set(compress(paired.ids, has_subject))), Rule.WITH_SUBJECT, note)
    paired = _without_too_fast(paired, results)
    paired = _across_the_camera(paired, results)
    paired = subjects_under_equal_noise(paired, results)
    # As with optical flow, the ratio to a frozen subject would be huge and arbitrary, so both values get a floor.
    floor = np.maximum(_least_visible(paired, results), VISIBLE_SHARE * np.maximum(paired.base, paired.student))
    with_floor = replace(paired, base=np.maximum(paired.base, floor), student=np.maximum(paired.student, floor))
    return corrected(paired, with_floor, Rule.FLOOR, ON_FLOOR)


def _least_visible(paired: PairedValues, results: AlignedResults) -> np.ndarray:
    """Return the value above which each prompt has a subject (n,), in pixels a frame."""
    base_flow, _ = column_by_prompt(paired, results, BACKS_UP[paired.metric])  # the flow by the same estimator
    return np.fmax(FLOW_SHARE * base_flow, SIDE_SHARE * _short_side(paired, results))


def _short_side(paired: PairedValues, results: AlignedResults) -> np.ndarray:
    height, _ = column_by_prompt(paired, results, "height")
    width, _ = column_by_prompt(paired, results, "width")
    return np.minimum(height, width)


def _without_too_fast(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values without the prompts in which DIS has lost the subjects of both sides.

    If only one side is too fast, its value is too low, but the prompt still shows which side is slower. All prompts
    stay if too few would be left for a verdict, and so do those of a result without the column AREA.
    """
    if not parse_name(paired.metric).is_by_dis:
        return paired
    # Each side's motion (n,) if its subject's area moved at the highest speed that DIS can follow
    top_speed = FASTEST_FOR_DIS * _short_side(paired, results)
    base_area, student_area = column_by_prompt(paired, results, AREA)  # the subject's share of the frame
    base_limit, student_limit = top_speed * base_area, top_speed * student_area
    is_too_fast = (paired.base > base_limit) & (paired.student > student_limit)
    if (~is_too_fast).sum() < MIN_PROMPTS:
        return paired
    note = f"in {is_too_fast.sum()} of the prompts, the subjects are too fast for DIS, so their motion is left out"
    return corrected(paired, paired.of_prompts(set(compress(paired.ids, ~is_too_fast))), Rule.TOO_FAST, note)


def _across_the_camera(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values, with the student's corrected in the prompts where both cameras follow the subject.

    Suppose that both models pan with a runner, but the student's runner is in slow motion. Both runners stay in the
    frame, so both move against the scene at the camera's speed, and their values are nearly equal. The slow motion only
    shows at right angles to the pan, or "across" it, where parallax has no effect either. So the models are compared by
    that part. If the student's runner bobs up and down at 30 % of the base's speed, the student's value becomes 30 % of
    the base's.

    A subject that moves only along with the camera, or against it, keeps its values.
    """
    # Each of these arrays is (2, n), with the rows BASE and STUDENT.
    motion = np.stack([paired.base, paired.student])
    across = column_by_prompt(paired, results, ACROSS)  # the part of `motion` at right angles to the camera's move
    # The camera's flow at the subject is stored without its signs, so a pan to the left equals a pan to the right.
    camera_x, camera_y = column_by_prompt(paired, results, CAMERA_X), column_by_prompt(paired, results, CAMERA_Y)
    camera_speed = np.hypot(camera_x, camera_y)

    both_cameras_move = (camera_speed > MIN_CAMERA_SHARE * motion).all(axis=0)
    dot_product = camera_x[BASE] * camera_x[STUDENT] + camera_y[BASE] * camera_y[STUDENT]
    on_same_axis = dot_product > SAME_AXIS_COSINE * camera_speed.prod(axis=0)
    moves_across = (across > MIN_ACROSS_SHARE * motion).any(axis=0) & (across[BASE] > 0)
    uses_across = both_cameras_move & on_same_axis & moves_across
    # The base's motion across may be only the estimator's error. Dividing by that would give the student any gain.
    base_across = np.maximum(across[BASE], MIN_ACROSS_SHARE * paired.base)
    student = np.where(uses_across, paired.base * across[STUDENT] / base_across, paired.student)
    note = f"in {uses_across.sum()} of the prompts, a followed subject is compared across the camera's move"
    return corrected(paired, replace(paired, student=student), Rule.ACROSS_CAMERA, note)


def column_by_prompt(paired: PairedValues, results: AlignedResults, column: str) -> np.ndarray:
    """Return a column of items.csv for the base and the student (2, n), with NaN for a prompt that lacks it."""
    base, student = statistic_by_prompt(results, column)
    in_base = [base.get(prompt, np.nan) for prompt in paired.ids]
    return np.array([in_base, [student.get(prompt, np.nan) for prompt in paired.ids]])
