"""Says when the figure for the subjects' motion may measure something else than their speed. That only adds a caveat.

The metric `subject_motion` is the area that moves against the scene, times its speed. So it only shows a loss of speed
if two other things stay the same:

- The camera. When a camera travels, the near ground passes faster than the distance, and this parallax counts as a
  subject. A student whose camera stands still then seems to have slow subjects.
- The subjects' size. A dog that covers half the area has half the value at the same speed.
"""

from collections.abc import Iterator, Sequence

import numpy as np

from ..metrics.motion.subject_motion import AREA
from .align.subjects import column_by_prompt
from .align.values import Aligned
from .camera import CLEAR_FACTOR, differs_clearly
from .change_records import CameraChange, SubjectDoubt
from .checks import Caveat
from .evidence import Outcome
from .paired_values import VISIBLE_SHARE
from .scales import SmallRatio

#: Smaller subjects can only explain a loss if at least this share of the motion is kept, as by a subject of half the
#: width and height. A greater loss is believed, and gets no caveat.
LEAST_SHARE_BY_SIZE = 0.25

UNSURE = "the figure for its subjects' motion is unsure"
OTHER_CAMERA = "its camera moves {direction}, which changes that figure too"
SMALLER = "what moves covers {percent:.0f} % less of the frame, so they may be smaller and not slower"
LARGER = "what moves covers {percent:.0f} % more of the frame, so larger subjects may hide slow motion"


def doubt_about_subjects(aligned: Aligned, camera: CameraChange | None, level: float) -> SubjectDoubt | None:
    """Return why the subjects' figure is unsure, or None if there is no such figure or no such reason."""
    subjects = next((values for values in aligned.values if aligned.results.is_subject_motion(values.metric)), None)
    if subjects is None or subjects.problem or subjects.same_files or camera is None:
        return None
    if camera.matters and camera.differs:  # it causes a fair part of the flow, and has clearly changed (camera.py)
        return SubjectDoubt(subjects.metric, OTHER_CAMERA.format(direction="less" if camera.change < 0 else "more"))

    base_area, student_area = column_by_prompt(subjects, aligned.results, AREA)
    is_known = np.isfinite(base_area) & np.isfinite(student_area)
    floor = VISIBLE_SHARE * np.fmax(base_area, student_area)  # so that a vanished subject has a finite ratio
    areas = SmallRatio(np.maximum(base_area, floor)[is_known], np.maximum(student_area, floor)[is_known])
    if not differs_clearly(areas, level):
        return None
    # The student's values as shares of the base's. Motion over area is then the ratio of the speeds.
    motion_kept, area_kept = 1 - subjects.losses.loss, 1 - areas.loss
    if area_kept < 1 and motion_kept >= LEAST_SHARE_BY_SIZE:
        return SubjectDoubt(subjects.metric, SMALLER.format(percent=100 * (1 - area_kept)))
    # Larger subjects can hide a loss of speed, unless the motion has grown clearly more than the area.
    is_clearly_faster = motion_kept / area_kept > CLEAR_FACTOR
    if area_kept > 1 and not is_clearly_faster:
        return SubjectDoubt(subjects.metric, LARGER.format(percent=100 * (area_kept - 1)))
    return None


def caveats_on_subjects(doubt: SubjectDoubt | None, outcomes: Sequence[Outcome]) -> Iterator[Caveat]:
    """Yield the doubt as a caveat, if the gate on the subjects counts for the verdict."""
    if doubt and any(outcome.metric == doubt.metric and outcome.losses and outcome.decides for outcome in outcomes):
        yield Caveat(UNSURE, doubt.cause)
