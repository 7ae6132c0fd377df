"""Dynamic degree against cases worked out by hand."""

import math

import numpy as np
import pytest

from pdmd.benchmark.metrics.common.inputs import ClipView
from pdmd.benchmark.metrics.dynamic_degree import (
    WITHOUT_BLANK,
    DynamicDegree,
    dynamic,
    frame_interval,
    pair_score,
    quirk,
)


@pytest.mark.parametrize(
    ("fps", "n"), [(1, 1), (8, 1), (11.9, 1), (12, 2), (16, 2), (20, 2), (24, 3), (25, 3), (30, 4)]
)
def test_frame_interval_rounds_halves_to_even(fps: float, n: int) -> None:
    assert frame_interval(fps) == n


def test_pair_score_is_the_mean_of_the_top_twentieth() -> None:
    field = np.zeros((10, 10, 2), np.float32)
    field.reshape(-1, 2)[:7, 0] = [9, 8, 7, 6, 5, 4, 3]  # int(0.05 * 100) = 5
    assert pair_score(field) == pytest.approx(7.0)
    field = np.zeros((7, 7, 2), np.float32)
    field[3, 3] = (0, -2)  # int(0.05 * 49) = 2
    assert pair_score(field) == pytest.approx(1.0)


def test_nan_is_an_error_and_not_static() -> None:
    field = np.full((10, 10, 2), np.nan, np.float32)
    with pytest.raises(ValueError, match="nan"):
        pair_score(field)
    with pytest.raises(ValueError, match="nan"):
        dynamic([1.0, math.nan], 64, 64)
    with pytest.raises(ValueError, match="too few"):
        pair_score(np.zeros((4, 4, 2), np.float32))


@pytest.mark.parametrize(
    ("over", "pairs", "expected"),
    [
        (4, 16, True),  # n = 17: round(4.25) = 4 pairs needed
        (3, 16, False),
        (0, 1, True),  # n = 2: round(0.5) = 0 pairs needed, so always dynamic
        (0, 0, False),  # one frame: the check never runs
        (0, 2, False),  # n = 3: round(0.75) = 1
        (1, 2, True),
        (1, 5, False),  # n = 6: round(1.5) = 2
        (2, 9, True),  # n = 10: round(2.5) = 2, the even one
    ],
)
def test_dynamic_needs_a_quarter_of_the_frames(over: int, pairs: int, expected: bool) -> None:
    scores = [1.6] * over + [1.4] * (pairs - over)  # threshold 6 * 64 / 256 = 1.5
    verdict = dynamic(scores, 64, 100)
    assert verdict.threshold == 1.5
    assert verdict.dynamic is expected
    assert verdict.scores == tuple(scores)


def test_the_threshold_is_strict_and_quirks_are_flagged() -> None:
    assert not dynamic([1.5] * 16, 64, 64).dynamic
    assert "always dynamic" in (quirk(2) or "")
    assert "never dynamic" in (quirk(1) or "")
    assert quirk(3) is None


def test_a_single_frame_has_the_column_without_blank_pairs_too() -> None:
    """It has no pair of frames, so only the clip can say that the estimator marks blank pairs."""
    clip = ClipView(1, 64, 64, fps=None, marks_blank_pairs=True)
    assert DynamicDegree(clip).value() == 0
    assert clip.facts[WITHOUT_BLANK] == 0
