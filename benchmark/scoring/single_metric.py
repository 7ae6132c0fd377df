"""Measures one metric of optical flow on one clip, outside a benchmark. A benchmark's flow is computed in score.py.

Python functions such as `pdmd.optical_flow(clip)` call this, and so does a comparison that measures a clip again with
added noise.
"""

import math
from collections.abc import Iterable
from fractions import Fraction
from itertools import islice
from typing import TYPE_CHECKING

import numpy as np

from pdmd.media import Frames

from ..features.estimators import FlowEstimator, with_size
from ..metrics.common.inputs import ClipView
from ..metrics.dynamic_degree import Dynamic, kept_interval, needed_pairs, pair_score, still_threshold
from ..metrics.motion.subject_motion import SubjectMotion
from ..metrics.optical_flow import clip_magnitude, mean_magnitude
from .blank_frames import flow_pairs

if TYPE_CHECKING:
    from ..features.raft import Raft


def mean_flow(frames: Iterable[np.ndarray], estimator: FlowEstimator) -> float:
    """Return a clip's `optical_flow`, in pixels a frame. Raises ValueError for a single frame."""
    return clip_magnitude([mean_magnitude(pair.flow) for pair in estimator.pairs(frames)])


def subject_motion(frames: Frames, estimator: FlowEstimator) -> float:
    """Return a clip's `subject_motion`, in pixels a frame. Raises ValueError for a single frame."""
    height, width, stream = with_size(frames)
    meter = SubjectMotion(ClipView(len(frames), height, width, fps=None))
    for pair in flow_pairs(stream, estimator, interval=1):
        meter.add(pair)
    return meter.value()


def dynamic_verdict(frames: Frames, fps: Fraction | None, raft: Raft, stop_early: bool = False) -> Dynamic:
    """Return VBench's verdict on whether a clip is dynamic, with the scores behind it.

    VBench keeps only every few frames, depending on the frame rate, so only these frames need their flow. A pair of
    kept frames moves if its score exceeds a threshold, and a clip is dynamic if enough pairs move. With `stop_early`,
    the scores end as soon as the remaining pairs cannot change the verdict.

    Raises ValueError if RAFT fails on the clip.
    """
    height, width, stream = with_size(frames)
    interval = kept_interval(fps)
    kept_frames = math.ceil(len(frames) / interval)
    threshold = still_threshold(height, width)
    needed = needed_pairs(kept_frames)
    max_batch = max(1, needed) if stop_early else 0  # small batches waste less on an early stop; 0 sets no limit

    scores = []
    moving = 0
    for pair in raft.pairs(islice(stream, 0, None, interval), max_batch=max_batch):
        scores.append(pair_score(pair.padded))  # the flow including the padding that RAFT adds to the frames
        if scores[-1] > threshold:
            moving += 1
        remaining = kept_frames - 1 - len(scores)
        if stop_early and (moving >= needed or moving + remaining < needed):
            break
    for _ in stream:  # decode the remaining frames, so that damage at the end of a file still raises an error
        pass
    is_dynamic = bool(scores) and moving >= needed
    return Dynamic(is_dynamic, tuple(scores), threshold, kept_frames, needed)
