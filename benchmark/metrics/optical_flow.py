"""Optical flow says how much a clip moves. It is one of the paper's four metrics.

It is the mean length of the flow vectors over all pixels and all pairs of consecutive frames, in pixels a frame. So it
depends strongly on a clip's size and frame rate. The flow is RAFT's (features/raft.py); the paper's is UniMatch's.

RAFT also reports motion in blank frames, which have nothing to follow. The metric counts that motion, but `OpticalFlow`
also notes what the value would be without it.

The benchmark makes an `OpticalFlow` for each clip, calls `add` with the flow of each pair of frames, and then `value`.
"""

import math
import statistics
from collections.abc import Sequence
from typing import Any

import numpy as np

from .common.arithmetic import ONE_FRAME, finite, magnitude, mean, mean_over_prompts
from .common.inputs import ClipsByPrompt, ClipView, PairFlow
from .common.spec import STILL, MetricSpec, bounded

#: The column of items.csv with the clip's value if blank frame pairs count as still.
WITHOUT_BLANK = "optical_flow_without_blank"
#: Pixels a frame. A clip with a higher flow always counts as visibly moving.
MAX_SLOW_DRIFT = 0.25


def mean_magnitude(flow: np.ndarray) -> float:
    """Return the mean length of a flow's vectors (H, W, 2), in pixels. Raises ValueError if a vector is not finite."""
    return finite(float(magnitude(flow).mean(dtype=np.float64)), "mean flow")


def clip_magnitude(pairs: Sequence[float]) -> float:
    """Return a clip's flow in pixels a frame, from the `mean_magnitude` of each pair of frames.

    Raises ValueError if there is no pair.
    """
    if not pairs:
        raise ValueError(ONE_FRAME)
    return finite(math.fsum(pairs) / len(pairs), "mean flow")


class OpticalFlow:
    """Measures the mean flow of one clip."""

    def __init__(self, clip: ClipView) -> None:
        self.clip = clip
        self.lengths: list[float] = []
        self.lengths_without_blank: list[float] = []

    def add(self, pair: PairFlow) -> None:
        if pair.stride != 1:  # the frames are not consecutive
            return
        length = mean_magnitude(pair.flow)
        self.lengths.append(length)
        if pair.blank is not None:  # the estimator marks blank frames, because it finds false motion in them
            self.lengths_without_blank.append(0.0 if pair.blank else length)

    def value(self) -> float:
        """Return the clip's mean flow. If blank frames were marked, also note the column WITHOUT_BLANK."""
        flow = clip_magnitude(self.lengths)
        if self.lengths_without_blank:
            self.clip.facts[WITHOUT_BLANK] = clip_magnitude(self.lengths_without_blank)
        return flow


def details(prompts: ClipsByPrompt) -> dict[str, Any]:
    """Return the notes for result.json: the median over prompts, and the mean as a share of the frame's short side."""
    prompt_means = [mean(clip.value for clip in clips) for clips in prompts]
    per_short_side = mean_over_prompts(prompts, lambda clip: clip.value / clip.short_side)
    return {"frame_stride": 1, "median": statistics.median(prompt_means), "per_short_side": per_short_side}


SPEC = MetricSpec(
    unit="pixels a frame",
    direction="higher",
    better="more motion",
    worse="less motion",
    interval=bounded(0, math.inf),
    scale="ratio",
    network="raft",
    version=2,
    of_flow=OpticalFlow,
    details=details,
    diagnosis=STILL,
    # If the flow clearly more than doubles, artefacts may be the cause, and the verdict is undecided. The largest clear
    # rise of a model without such artefacts in reports/real is by a factor of 1.65.
    max_sound_rise=2.0,
)
