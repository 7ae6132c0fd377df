"""Compares how much the two models' cameras move, as in "camera motion: -60 %". The camera has no gate.

The optical flow of a clip comes from its camera and from its subjects. The reports use the camera's change to say which
of them has lost the motion. It affects a gate in one case only, which is `without_blame_for_camera`.

Three limits answer three questions. The first two never fall below FLOW_FLOOR, the least flow that counts as motion:

    field          question                                               limit
    matters        is the camera a fair part of either side's flow?       CAMERA_SHARE, a fifth
    is_base_still  is the base's camera too slow to show a ratio to it?   VISIBLE_SHARE, a tenth
    differs        does the student's camera clearly move less, or more?  CLEAR_FACTOR
"""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from ..metrics.motion.subject_motion import CAMERA
from ..metrics.table import BACKS_UP, name_by_dis, parse_name
from .align.sample_statistics import statistic_by_prompt
from .align.values import Aligned
from .change_records import CameraChange, CameraRole, as_change
from .changes import equal_tails
from .checks import FAILED, UNDECIDED
from .evidence import Basis, MeasuredGate, UnmeasuredGate
from .paired_values import MIN_PROMPTS, VISIBLE_SHARE
from .scales import FLOW_FLOOR, Difference, RatioOfMeans

CAMERA_MOTION = "camera_motion"  # names the camera's row, as a metric's name does
#: The camera matters if it causes this share of either side's flow. That is low, because the parallax of a travelling
#: camera can be several times the camera's own flow.
CAMERA_SHARE = 0.2
#: Two cameras, or two moving areas, differ clearly if their ratio is beyond this factor, and its interval excludes 1.
#: Real clips at half speed keep 95 % of their moving area (reports/metrics).
CLEAR_FACTOR = 1.25

NOT_BLAMED = "the camera moves less, so lost parallax may explain the loss"

GateOutcome = MeasuredGate | UnmeasuredGate


def camera_change(aligned: Aligned, level: float) -> CameraChange | None:
    """Return how the camera's mean flow has changed, or None unless both results have measured it."""
    results = aligned.results
    # The camera is measured together with the subjects, so their metric tells the estimator. BACKS_UP maps the
    # subjects' metric to the flow of the same estimator: {"subject_motion_dis": "optical_flow_dis", ...}.
    flow_metric = next((flow for name, flow in BACKS_UP.items() if results.is_subject_motion(name)), None)
    base_by_prompt, student_by_prompt = statistic_by_prompt(results, CAMERA)
    ids = [prompt for prompt in base_by_prompt if prompt in student_by_prompt]
    if flow_metric is None or not ids:
        return None
    base_values = np.array([base_by_prompt[prompt] for prompt in ids])
    student_values = np.array([student_by_prompt[prompt] for prompt in ids])
    cameras = RatioOfMeans(base_values, student_values)

    # The mean flows in pixels a frame: first the cameras' parts, and then the whole flows. A camera has no better
    # direction, so "higher" only says that the base is first, and that a slower camera is a positive loss.
    base_camera, student_camera = cameras.averages("higher")
    measured_means = {values.metric: values.measured_means for values in aligned.values}
    base_flow, student_flow = measured_means.get(flow_metric) or (0.0, 0.0)  # 0 if the flow cannot be compared
    matters_in_base = base_camera > max(FLOW_FLOOR, CAMERA_SHARE * base_flow)
    matters_in_student = student_camera > max(FLOW_FLOOR, CAMERA_SHARE * student_flow)

    # The base's camera looks still beside ten times its motion, whether in its own clips or in the student's camera.
    is_base_still = base_camera <= max(FLOW_FLOOR, VISIBLE_SHARE * max(base_flow, student_camera))
    interval = None
    if is_base_still:
        # The ratio to a still camera is arbitrary, so no interval is shown. From here on, only `differs_clearly` reads
        # `cameras`. With a floor under both sides, it can still tell whether the student's camera has begun to move.
        floor = max(FLOW_FLOOR, VISIBLE_SHARE * max(base_camera, student_camera))
        cameras = RatioOfMeans(np.maximum(base_values, floor), np.maximum(student_values, floor))
    elif len(ids) >= MIN_PROMPTS:
        loss = cameras.interval(equal_tails(level))
        # A loss is a negative change, so the ends swap.
        interval = replace(loss, low=as_change(loss.high, "higher"), high=as_change(loss.low, "higher"))
    return CameraChange(
        n=len(ids),
        change=student_camera / max(base_camera, FLOW_FLOOR) - 1,
        interval=interval,
        stopped=0,  # prompts that have lost all motion are only counted for the optical flow
        basis=Basis.MEAN,
        status="",  # no gate judges the camera
        base=base_camera,
        student=student_camera,
        metric=name_by_dis(CAMERA_MOTION) if parse_name(flow_metric).is_by_dis else CAMERA_MOTION,
        is_base_still=is_base_still,
        matters=matters_in_base or matters_in_student,
        differs=differs_clearly(cameras, level),
        role=_role(base_camera, student_camera, base_flow, student_flow) if matters_in_base else CameraRole.NONE,
    )


def _role(base_camera: float, student_camera: float, base_flow: float, student_flow: float) -> CameraRole:
    """Return the camera's part in the lost flow. For example, the whole flow falls from 10 to 6:

    - A camera that falls from 5 to 2 has itself lost 3 of those 4 pixels a frame. It is the MAIN_CAUSE.
    - A camera that falls from 3 to 1.5 has lost 50 %, and the whole flow only 40 %. It is a POSSIBLE_CAUSE, because the
      rest may be its parallax.
    """
    flow_loss, camera_loss = base_flow - student_flow, base_camera - student_camera
    if flow_loss > 0:
        if camera_loss > flow_loss / 2:
            return CameraRole.MAIN_CAUSE
        if camera_loss / base_camera >= flow_loss / base_flow:
            return CameraRole.POSSIBLE_CAUSE
    return CameraRole.NONE


def without_blame_for_camera(outcomes: Sequence[GateOutcome], camera: CameraChange | None) -> tuple[GateOutcome, ...]:
    """Return the outcomes, with the subjects' gate undecided if it has failed together with a slower camera.

    A travelling camera makes the near ground pass like a subject, so the camera alone may explain both losses. The gate
    on the flow must have failed too, and so the student still fails.
    """
    if camera is None or not camera.differs or camera.role is CameraRole.NONE:
        return tuple(outcomes)
    failed = {outcome.metric for outcome in outcomes if outcome.status == FAILED and outcome.losses}
    spared = {subjects for subjects, flow in BACKS_UP.items() if subjects in failed and flow in failed}
    decided = []
    for outcome in outcomes:
        has_same_estimator = parse_name(outcome.metric).is_by_dis == parse_name(camera.metric).is_by_dis
        if outcome.metric in spared and has_same_estimator:
            losses = tuple(replace(loss, status=UNDECIDED) for loss in outcome.losses)
            outcome = replace(outcome, status=UNDECIDED, reason=NOT_BLAMED, losses=losses)
        decided.append(outcome)
    return tuple(decided)


def differs_clearly(ratio: Difference, level: float) -> bool:
    """Return whether two sides differ by more than CLEAR_FACTOR, and by more than chance.

    `ratio` is a scale whose `loss` is the share that is lost, such as RatioOfMeans. Every scale is a `Difference`.
    """
    student_over_base = 1 - ratio.loss
    if ratio.n < MIN_PROMPTS or 1 / CLEAR_FACTOR < student_over_base < CLEAR_FACTOR:
        return False
    interval = ratio.interval(equal_tails(level))
    return interval.low > 0 or interval.high < 0
