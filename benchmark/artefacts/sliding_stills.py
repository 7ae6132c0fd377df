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
#: A student that is slower than its base by this factor is well beyond the default margin of the optical flow.
CLEARLY_FASTER = 1.5
NO_FLOW = 0.02  # pixels a frame

Column = Callable[[str], np.ndarray]  # returns a statistic of each clip (n,), with NaN where a clip lacks it


def only_camera_moves(column: Column, partner_column: Column) -> np.ndarray:
    """Return which clips are sliding stills, bool (n,). The arguments read the clips and their partners."""
    is_tracked = np.isfinite(column("untracked_pixels"))
    partner_is_tracked = np.isfinite(partner_column("untracked_pixels"))
    by_own_change = (column("own_change") < MAX_SHARE) & ~(is_tracked & _partner_is_too_fast(column, partner_column))

    # A pair without flow is either so slow that both rules agree, or has a pan that its estimator cannot see, as dis-1
    # may not. Then no gate on the flow would catch a slower student, whereas the earlier rule does.
    has_no_flow = (column(FLOW) < NO_FLOW) & (partner_column(FLOW) < NO_FLOW)
    return np.where(is_tracked & partner_is_tracked & ~has_no_flow, _by_tracking(column), by_own_change)


def uncounted_sliding_stills(column: Column, partner_column: Column) -> np.ndarray:
    """Return which clips are sliding stills that do not count, because their partners are from an older result and may
    be sliding stills too, bool (n,)."""
    partner_is_unknown = np.isnan(partner_column("untracked_pixels")) & (partner_column("own_change") >= MAX_SHARE)
    is_unclear = partner_is_unknown & (np.fmax(_speed(column), _speed(partner_column)) > FAST_CAMERA)
    return _by_tracking(column) & is_unclear & ~only_camera_moves(column, partner_column)


def _by_tracking(column: Column) -> np.ndarray:
    return (column("untracked_share") < MAX_SHARE) & (column("untracked_pixels") < MAX_PIXELS)


def _partner_is_too_fast(column: Column, partner_column: Column) -> np.ndarray:
    """Return for which clips the partner may be a sliding still whose camera `own_change` has lost, bool (n,).

    The clips themselves show which speeds `own_change` can follow. So only a clearly faster partner is in doubt.
    """
    is_followed = column("own_change") < MAX_SHARE
    fastest_followed = np.nan_to_num(_speed(column)[is_followed]).max(initial=0)
    is_too_fast = _speed(partner_column) > max(FAST_CAMERA, CLEARLY_FASTER * fastest_followed)
    return is_too_fast & (partner_column("own_change") >= MAX_SHARE)


def _speed(column: Column) -> np.ndarray:
    """Return how far each clip moves in SPAN_SECONDS, as a share of its short side (n,)."""
    frames = SPAN_SECONDS * np.nan_to_num(column("fps"), nan=DEFAULT_FPS)
    return column(FLOW) * frames / np.maximum(np.minimum(column("height"), column("width")), 1)
