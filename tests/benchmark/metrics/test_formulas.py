"""The formulas of the metrics against cases worked out by hand."""

from __future__ import annotations

import itertools
import math

import numpy as np
import pytest

from pdmd.benchmark.metrics.common.arithmetic import pair_mean
from pdmd.benchmark.metrics.common.similarity import cosines
from pdmd.benchmark.metrics.dynamic_degree import dynamic, frame_interval, pair_score, quirk
from pdmd.benchmark.metrics.optical_flow import clip_magnitude, mean_magnitude
from pdmd.benchmark.metrics.world.factor_diversity import entropy, expected_entropy, factor_entropies


def test_mean_magnitude_and_clip_mean() -> None:
    flow = np.zeros((2, 2, 2), np.float32)
    flow[0, 0] = (3, 4)
    assert mean_magnitude(flow) == pytest.approx(5 / 4)
    assert clip_magnitude([1.0, 2.0, 6.0]) == 3.0
    with pytest.raises(ValueError, match="one frame"):
        clip_magnitude([])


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
    for call in (lambda: pair_score(field), lambda: mean_magnitude(field)):
        with pytest.raises(ValueError, match="nan"):
            call()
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


def test_the_mean_is_over_pairs_and_no_image_meets_itself() -> None:
    matrix = np.array([[9.0, 1, 2], [1, 9, 6], [2, 6, 9]])
    assert pair_mean(matrix) == 3
    with pytest.raises(ValueError, match="no pair"):
        pair_mean(np.ones((1, 1)))
    with pytest.raises(ValueError, match="nan"):
        pair_mean(np.full((2, 2), np.nan))


def test_cosines_against_known_angles() -> None:
    angles = np.deg2rad([0, 60, 180])
    found = cosines(np.stack([np.cos(angles), np.sin(angles)], axis=1).astype(np.float32))
    np.testing.assert_allclose(found, [[1, 0.5, -1], [0.5, 1, -0.5], [-1, -0.5, 1]], atol=1e-6)
    for wrong in (np.zeros((2, 3)), np.ones((2, 3)), np.full((2, 3), np.nan)):
        with pytest.raises(ValueError, match="length 1"):
            cosines(wrong)


@pytest.mark.parametrize(
    ("readings", "values", "expected"),
    [
        ("aaaaaaaa", 4, 0.0),
        ("aaaabbbb", 2, 1.0),
        ("aabbccdd", 4, 1.0),
        ("aaaabbbb", 4, 0.5),
        ("aabbcdef", 6, (2 * 0.25 * math.log(4) + 4 * 0.125 * math.log(8)) / math.log(6)),
        ("abc", 6, 1.0),  # three readings cannot show more than three values
        ("aaab----", 2, -(7 / 8 * math.log(7 / 8) + 1 / 8 * math.log(1 / 8)) / math.log(2)),
        ("--------", 4, 0.0),
        ("a-------", 4, 0.0),
    ],
)
def test_entropy_by_hand(readings: str, values: int, expected: float) -> None:
    assert entropy([None if r == "-" else r for r in readings], values) == pytest.approx(expected)


def test_an_illegible_reading_never_adds_diversity() -> None:
    for counts in itertools.product(range(4), repeat=3):
        readings: list[str | None] = [v for v, n in zip("abc", counts, strict=True) for _ in range(n)]
        if len(readings) >= 2:
            least = min(entropy([*readings, v], 3) for v in "abc")
            assert entropy([*readings, None], 3) == pytest.approx(least)


def test_the_expected_entropy_is_the_mean_over_every_draw() -> None:
    every = [entropy(draw, 3) for draw in itertools.product("abc", repeat=4)]
    assert expected_entropy(4, 3) == pytest.approx(np.mean(every))
    assert expected_entropy(10_000, 4) == pytest.approx(1, abs=1e-3)


def test_only_open_factors_count() -> None:
    readings = [{"count": "one", "size": s, "colour": "red"} for s in ("small", "large")]
    values = {"count": 2, "size": 2, "colour": 6}
    assert factor_entropies(readings, ["colour"], values) == {"count": 0, "size": 1}
    with pytest.raises(ValueError, match="no factor open"):
        factor_entropies(readings, values, values)
