"""Tells the camera's motion from the subjects', and says when the subjects' figure cannot be trusted.

The metric `subject_motion` is the area that moves against the scene, times its speed. So it only measures a loss of
speed if two other things stay the same:

- The camera. When a camera travels, the near ground passes faster than the distance, and this parallax counts as a
  subject. A student whose camera stands still then seems to have slow subjects.
- The subjects' size. A smaller subject has a lower value at the same speed.

`camera_change` compares the two cameras, and `doubt_about_subjects` checks both conditions. A doubt usually only adds a
caveat. `without_blame_for_camera` is the one case in which it changes a gate.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

import numpy as np

from ..metrics.motion.subject_motion import AREA, CAMERA
from ..metrics.table import BACKS_UP, name_by_dis, parse_name
from .align.sample_statistics import statistic_by_prompt
from .align.subjects import column_by_prompt
from .align.values import Aligned
from .changes import equal_tails
from .checks import FAILED, UNDECIDED, Caveat
from .comparison import CameraChange, CameraRole, SubjectDoubt
from .evidence import Basis, MeasuredGate, UnmeasuredGate
from .paired_tests import FLOW_FLOOR, MIN_PROMPTS, VISIBLE_SHARE, Difference, PairedValues, RatioOfMeans, SmallRatio

CAMERA_MOTION = "camera_motion"  # names the camera's row, as a metric's name does
#: The camera matters if it causes this share of either side's flow. That is low, because the parallax of a travelling
#: camera can be several times the camera's own flow.
CAMERA_SHARE = 0.2
#: Two cameras, or two moving areas, differ clearly if their ratio is beyond this factor, and its interval excludes 1.
#: Real clips at half speed keep 95 % of their moving area (reports/metrics).
CLEAR_FACTOR = 1.25
#: Subjects that keep less than this would have to be half as wide to be as fast, so their size is no excuse.
LEAST_SHARE_BY_SIZE = 0.25

UNSURE = "the figure for its subjects' motion is unsure"
OTHER_CAMERA = "its camera moves {direction}, which changes that figure too"
SMALLER = "what moves covers {percent:.0f} % less of the frame, so they may be smaller and not slower"
LARGER = "what moves covers {percent:.0f} % more of the frame, so larger subjects may hide slow motion"
NOT_BLAMED = "the camera moves less, so lost parallax may explain the loss"

GateOutcome = MeasuredGate | UnmeasuredGate


def camera_change(aligned: Aligned, level: float) -> CameraChange | None:
    """Return how the camera's mean flow has changed, or None unless both results have measured it."""
    results = aligned.results
    flow_metric = next((flow for name, flow in BACKS_UP.items() if results.availability(name).is_subject_motion), None)
    if flow_metric is None:
        return None
    base_by_prompt, student_by_prompt = statistic_by_prompt(results, CAMERA)
    ids = [prompt for prompt in base_by_prompt if prompt in student_by_prompt and prompt not in results.other_format]
    if not ids:
        return None
    cameras = RatioOfMeans(np.array([base_by_prompt[i] for i in ids]), np.array([student_by_prompt[i] for i in ids]))
    base, student = cameras.averages("higher")
    base_flow, student_flow = _mean_flows(aligned, flow_metric)

    is_base_still = base <= max(FLOW_FLOOR, VISIBLE_SHARE * max(base_flow, student))
    moves_in_base = base > max(FLOW_FLOOR, CAMERA_SHARE * base_flow)
    moves_in_student = student > max(FLOW_FLOOR, CAMERA_SHARE * student_flow)
    interval = None
    if len(ids) >= MIN_PROMPTS and not is_base_still:
        loss = cameras.interval(equal_tails(level))
        interval = replace(loss, low=0.0 - loss.high, high=0.0 - loss.low)
    # The ratio to a still camera is arbitrary, so the test for a difference raises both cameras to a floor.
    floor = max(FLOW_FLOOR, VISIBLE_SHARE * max(base, student))
    with_floor = RatioOfMeans(np.maximum(cameras.first, floor), np.maximum(cameras.second, floor))
    return CameraChange(
        n=len(ids),
        change=student / max(base, FLOW_FLOOR) - 1,
        interval=interval,
        stopped=0,
        basis=Basis.MEAN,
        status="",
        base=base,
        student=student,
        metric=name_by_dis(CAMERA_MOTION) if parse_name(flow_metric).is_by_dis else CAMERA_MOTION,
        is_base_still=is_base_still,
        matters=moves_in_base or moves_in_student,
        differs=_differs_clearly(with_floor if is_base_still else cameras, level),
        role=_role_in_loss(base, student, base_flow, student_flow) if moves_in_base else CameraRole.NONE,
    )


def doubt_about_subjects(aligned: Aligned, camera: CameraChange | None, level: float) -> SubjectDoubt | None:
    """Return why the subjects' figure is unsure, or None if there is no such figure or no such reason."""
    subjects = _subjects(aligned)
    if subjects is None or subjects.problem or subjects.same_files or camera is None:
        return None
    if camera.matters and camera.differs:
        return SubjectDoubt(subjects.metric, OTHER_CAMERA.format(direction="less" if camera.change < 0 else "more"))

    base_area, student_area = column_by_prompt(subjects, aligned.results, AREA)
    is_known = np.isfinite(base_area) & np.isfinite(student_area)
    floor = VISIBLE_SHARE * np.fmax(base_area, student_area)  # as for the metric itself
    areas = SmallRatio(np.maximum(base_area, floor)[is_known], np.maximum(student_area, floor)[is_known])
    if not _differs_clearly(areas, level):
        return None
    motion_kept, area_kept = 1 - subjects.losses.loss, 1 - areas.loss
    if area_kept < 1 and motion_kept >= LEAST_SHARE_BY_SIZE:
        return SubjectDoubt(subjects.metric, SMALLER.format(percent=100 * (1 - area_kept)))
    is_clearly_faster = motion_kept / area_kept > CLEAR_FACTOR
    if area_kept > 1 and not is_clearly_faster:
        return SubjectDoubt(subjects.metric, LARGER.format(percent=100 * (area_kept - 1)))
    return None


def without_blame_for_camera(outcomes: Sequence[GateOutcome], camera: CameraChange | None) -> tuple[GateOutcome, ...]:
    """Return the outcomes, with the subjects' gate undecided if it has failed together with a slower camera.

    That needs the gate on the flow to have failed for that camera, so the student still fails.
    """
    if camera is None or not camera.differs or camera.role is CameraRole.NONE:
        return tuple(outcomes)
    failed = {outcome.metric for outcome in outcomes if outcome.status == FAILED and outcome.losses}
    spared = {subjects for subjects, flow in BACKS_UP.items() if {subjects, flow} <= failed}
    decided = []
    for outcome in outcomes:
        if outcome.metric in spared and parse_name(outcome.metric).is_by_dis == parse_name(camera.metric).is_by_dis:
            losses = tuple(replace(loss, status=UNDECIDED) for loss in outcome.losses)
            outcome = replace(outcome, status=UNDECIDED, reason=NOT_BLAMED, losses=losses)
        decided.append(outcome)
    return tuple(decided)


def caveats_on_subjects(doubt: SubjectDoubt | None, outcomes: Sequence[GateOutcome]) -> Iterator[Caveat]:
    """Yield the doubt as a caveat, if the gate on the subjects counts for the verdict."""
    if doubt and any(outcome.metric == doubt.metric and outcome.losses and outcome.decides for outcome in outcomes):
        yield Caveat(UNSURE, doubt.cause)


def _role_in_loss(base_camera: float, student_camera: float, base_flow: float, student_flow: float) -> CameraRole:
    flow_loss, camera_loss = base_flow - student_flow, base_camera - student_camera
    if flow_loss <= 0:
        return CameraRole.NONE
    if camera_loss > flow_loss / 2:
        return CameraRole.MAIN_CAUSE
    return CameraRole.POSSIBLE_CAUSE if camera_loss / base_camera >= flow_loss / base_flow else CameraRole.NONE


def _subjects(aligned: Aligned) -> PairedValues | None:
    for values in aligned.values:
        if aligned.results.availability(values.metric).is_subject_motion:
            return values
    return None


def _mean_flows(aligned: Aligned, metric: str) -> tuple[float, float]:
    """Return the mean flow of the base and of the student, as measured. Both are 0 if it cannot be compared."""
    for values in aligned.values:
        if values.metric == metric and values.measured_means:
            return values.measured_means
    return 0.0, 0.0


def _differs_clearly(ratio: Difference, level: float) -> bool:
    if ratio.n < MIN_PROMPTS or 1 / CLEAR_FACTOR < 1 - ratio.loss < CLEAR_FACTOR:
        return False
    interval = ratio.interval(equal_tails(level))
    return interval.low > 0 or interval.high < 0
