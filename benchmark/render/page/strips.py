"""Draws a strip of a clip's frames, for a cause that is hard to see while the clip plays.

- A clip that decays is shown from its start to its end.
- For a loss of the subjects' motion, whatever counts as a subject is tinted. The metric takes everything that moves
  differently from the camera for a subject, so a tinted road shows at a glance that it has measured parallax instead.

`over_time` and `with_tinted_subjects` take a result and a sample's row of items.csv. They return a data URL, or "" if
the clip cannot be read.
"""

from collections.abc import Sequence
from functools import partial

import cv2
import numpy as np

from pdmd.domains import domain_of
from pdmd.errors import UserError
from pdmd.media import Clip, read_through

from ...artefacts.detectors import ItemRow
from ...features.dis import VERSIONS, dis_version
from ...features.estimators import FlowEstimator
from ...metrics.common.inputs import ClipView
from ...metrics.motion.subject_motion import STEPS, SubjectMotion
from ...results.saved import SavedResult
from ...samples.frame_format import size_of
from ...samples.preview import evenly, preview_of, shrunk
from ...scoring.blank_frames import flow_pairs
from ..formats.embedded_media import picture_uri

FRAMES_OVER_TIME = 4
MOMENTS = 0.2, 0.5, 0.8  # where the tinted frames are, as shares of the clip's length
SIDE = 160  # pixels: a tinted frame is shrunk to this short side
TINT, OPACITY = (255, 0, 255), 0.55  # magenta, which few scenes have
ABOUT_THE_TINT = "Magenta marks what counts as a subject. If that is scenery, the figure is not about the subjects."


def over_time(saved: SavedResult, row: ItemRow) -> str:
    try:
        frames = preview_of(saved.file_of(row))
    except UserError:
        return ""
    return picture_uri(np.hstack(evenly(frames, FRAMES_OVER_TIME)))


def with_tinted_subjects(saved: SavedResult, row: ItemRow) -> str:
    # The subjects are found in the optical flow. If a version of the fast estimator DIS has measured the result, use
    # that version. The network RAFT is too slow for a page, so it is replaced by the DIS for this kind of video.
    flow_name = saved.result.measured.flow_name
    if flow_name not in VERSIONS:
        flow_name = domain_of(saved.result.made.model.domain).flow
    estimator = dis_version(flow_name)
    try:
        frames = read_through(saved.file_of(row), partial(tinted_frames, estimator), moving=True, size=size_of(row))
    except UserError, ValueError:  # the page already lists this problem, from the measuring
        return ""
    return picture_uri(np.hstack(frames))


def tinted_frames(estimator: FlowEstimator, clip: Clip) -> list[np.ndarray]:
    """Return a few small frames of a clip, uint8 (h, w, 3), with their subjects tinted."""
    # A step is the flow from one frame to the next. To find the subjects of a step, the metric also looks at the steps
    # before and after it, which makes STEPS steps. So each tinted frame needs a run of STEPS + 1 frames.
    length = min(STEPS + 1, len(clip))
    starts = sorted({round(moment * (len(clip) - length)) for moment in MOMENTS})
    indices = sorted({start + offset for start in starts for offset in range(length)})
    frames = dict(zip(indices, clip.pick(indices), strict=True))
    return [_tinted([frames[start + offset] for offset in range(length)], estimator) for start in starts]


def _tinted(frames: Sequence[np.ndarray], estimator: FlowEstimator) -> np.ndarray:
    """Return one frame of a run, in which the points that the metric has counted as subjects are tinted."""
    height, width = frames[0].shape[:2]
    meter = SubjectMotion(ClipView(len(frames), height, width, fps=None))
    for pair in flow_pairs(frames, estimator, interval=1):
        meter.add(pair)
    # The metric judges the middle step of a full run, which begins at frame 1, and the first step of a shorter run.
    frame = shrunk(frames[1 if len(frames) > STEPS else 0], SIDE)
    small_height, small_width = frame.shape[:2]
    mask = meter.latest_points().counted()  # on the flow's grid, from 0 to 1: how much a point counts as a subject
    opacity = OPACITY * cv2.resize(mask, (small_width, small_height))[..., None]
    return ((1 - opacity) * frame + opacity * TINT).round().astype(np.uint8)
