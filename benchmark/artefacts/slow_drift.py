"""Recognises slow drift: a still shot that moves too slowly for anybody to see.

A student that loses such drift has not lost any motion, so comparisons must not count it as frozen.

The functions read what scoring has stored in a clip's row of items.csv: its mean optical flow, and its `pair_scores`.
As in VBench's dynamic degree, these are measured in pairs of frames that are `interval` frames apart. A pair's score is
how many pixels the fastest 5 % of the picture move.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from ..metrics.dynamic_degree import still_threshold
from ..metrics.optical_flow import MAX_SLOW_DRIFT
from ..metrics.table import FLOW, name_by_dis

#: In slow drift, even the fastest pixels stay below this share of VBench's threshold for motion.
THRESHOLD_SHARE = 1 / 6
#: Drift fills the frame. If the fastest pixels move this many times as far as the mean, a small object moves.
MAX_CONCENTRATION = 4
#: A clip that drifts by more than this share of its short side in all is a slow pan.
MAX_DRIFT = 0.05


@dataclass(frozen=True)
class _Motion:
    """What the optical flow says about one clip.

    flow        the mean flow, in pixels a frame
    is_slow     neither the mean flow nor the fastest pixels are fast enough to be seen
    is_spread   the motion fills the frame, and is not that of a small object
    drifts_far  over the whole clip, the motion adds up to a visible pan
    """

    flow: float
    is_slow: bool
    is_spread: bool
    drifts_far: bool


def only_drift_slowly(row: Mapping[str, str], partner: Mapping[str, str]) -> bool:
    """Return whether neither of two clips has motion that anybody sees. `partner` is the row of the other model's clip.

    Both clips must be slow. The faster clip's motion must also fill the frame, and must not add up to a visible pan.
    """
    first, second = _motion(row), _motion(partner)
    if first is None or second is None:
        return False
    faster = first if first.flow > second.flow else second
    return first.is_slow and second.is_slow and faster.is_spread and not faster.drifts_far


def moves_visibly(row: Mapping[str, str]) -> bool:
    """Return whether a clip's motion is visible even if its mean flow is low. That is so if a small object moves, or if
    a slow pan goes far."""
    motion = _motion(row)
    if motion is None:
        return False
    has_moving_object = not motion.is_slow and not motion.is_spread
    return motion.drifts_far or has_moving_object


def _motion(row: Mapping[str, str]) -> _Motion | None:
    """Return a clip's motion, from its row of items.csv. Return None for a sample without flow, such as an image."""
    try:
        flow = float(row.get(FLOW) or row[name_by_dis(FLOW)])  # the column's name depends on the estimator
        pair_scores = [float(score) for score in row["pair_scores"].split()]
        highest_score = max(pair_scores)
        frames_apart = int(row["interval"])
        height, width = int(row["height"]), int(row["width"])
        score_limit = THRESHOLD_SHARE * still_threshold(height, width)
        drifts_far = flow * int(row["frames"]) > MAX_DRIFT * min(height, width)
    except KeyError, ValueError, OverflowError:
        return None
    mean_score = sum(pair_scores) / len(pair_scores)
    return _Motion(
        flow=flow,
        is_slow=flow < MAX_SLOW_DRIFT and highest_score < score_limit,
        is_spread=mean_score < MAX_CONCENTRATION * flow * frames_apart,
        drifts_far=drifts_far,
    )
