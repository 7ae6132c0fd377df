"""Recognises a sliding still: a clip in which the camera moves, and nothing else does.

camera_move.py defines the statistics. An older result has only `own_change`, which judges differently. So that a
difference between the two rules never passes for a difference between the models, both clips of a pair get one rule.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np

from ..metrics.table import FLOW
from .clip_statistics import DEFAULT_FPS, SPAN_SECONDS

MAX_SHARE = 0.35  # of a clip's change that the camera may leave unexplained
MAX_PIXELS = 0.65  # of `untracked_pixels`; compressed stills reach 0.35, and published clips with motion begin at 1.1
#: `own_change` may have lost a camera that moves by more than this share of the short side in SPAN_SECONDS.
FAST_CAMERA = 0.1
NO_FLOW = 0.02  # pixels a frame

Column = Callable[[str], np.ndarray]  # returns a statistic of each clip (n,), with NaN where a clip lacks it


def only_camera_moves(column: Column, partner_column: Column) -> np.ndarray:
    """Return which clips are sliding stills, bool (n,). The arguments read the clips and their partners."""
    is_tracked = np.isfinite(column("untracked_pixels"))
    partner_is_tracked = np.isfinite(partner_column("untracked_pixels"))
    by_tracking = (column("untracked_share") < MAX_SHARE) & (column("untracked_pixels") < MAX_PIXELS)

    # Nobody knows whether a fast clip of an older result is a sliding still, so a new clip is not counted against it.
    partner_may_be_missed = _is_fast(partner_column) & (partner_column("own_change") >= MAX_SHARE)
    by_own_change = (column("own_change") < MAX_SHARE) & ~(is_tracked & partner_may_be_missed)

    # A pair without flow is either so slow that both rules agree, or has a pan that its estimator cannot see, as dis-1
    # may not. Then no gate on the flow would catch a slower student, whereas the earlier rule does.
    has_no_flow = (column(FLOW) < NO_FLOW) & (partner_column(FLOW) < NO_FLOW)
    return np.where(is_tracked & partner_is_tracked & ~has_no_flow, by_tracking, by_own_change)


def _is_fast(column: Column) -> np.ndarray:
    frames = SPAN_SECONDS * np.nan_to_num(column("fps"), nan=DEFAULT_FPS)
    return column(FLOW) * frames > FAST_CAMERA * np.minimum(column("height"), column("width"))
