"""The three scales of a comparison, what they could have seen, and the verdict."""

from __future__ import annotations

import math

import numpy as np
import pytest

from pdmd.benchmark import paired_tests, stats
from pdmd.benchmark.paired_tests import (
    BETTER,
    FLOW_FLOOR,
    SAME,
    UNDECIDED,
    WORSE,
    Difference,
    MeanShare,
    PairedValues,
    Ratio,
    Share,
    verdict,
)
from pdmd.benchmark.stats import Interval

RNG = np.random.default_rng(0)
OLD, NEW = RNG.normal(0.5, 0.1, 30), RNG.normal(0.45, 0.1, 30)
MANY = Ratio(*RNG.lognormal(0, 1, (2, 220)))
YES, NO = (RNG.random(220) < 0.6).astype(float), (RNG.random(220) < 0.4).astype(float)


def test_ratios_are_of_geometric_means_and_still_clips_count_as_the_floor() -> None:
    first, second = np.array([0.0, 0.0, 0.4, 0.005]), np.array([0.0, 0.04, 0.1, 0.0])
    assert Ratio(first, second).drops == pytest.approx([0, math.log(FLOW_FLOOR / 0.04), math.log(4), 0])
    assert Ratio.inner(0.2) == pytest.approx(math.log(1 / 0.8))
    assert Ratio.stated(2 * Ratio.inner(0.2)) == pytest.approx(1 - 0.8**2)
    assert -Ratio.stated(-math.log(1.3)) == pytest.approx(0.3)
    assert Difference.inner(0.2) == Difference.stated(0.2) == 0.2


def test_scales_by_metric() -> None:
    assert paired_tests.scale_of("optical_flow_dis", OLD, NEW) is Ratio
    assert paired_tests.scale_of("lpips", OLD, NEW) is Difference
    assert paired_tests.scale_of("dynamic_degree", YES, NO) is Share
    assert paired_tests.scale_of("dynamic_degree", YES, (YES + NO) / 2) is MeanShare  # several seeds a prompt


@pytest.mark.parametrize("drop", [Difference(OLD, NEW), Ratio(OLD, NEW), MANY, Share(YES, NO)])
def test_bound_interval_and_p_value_of_a_scale_agree(drop) -> None:
    interval = drop.interval(0.9)
    assert drop.bound(0.95) == pytest.approx(interval.low)
    assert -type(drop)(drop.second, drop.first).bound(0.95) == pytest.approx(interval.high)
    assert drop.margin_p_value(interval.low) == pytest.approx(0.05)
    assert drop.margin_p_value(interval.low - 0.01) < 0.05


def test_a_loss_is_the_old_one_s_lead_where_higher_is_better() -> None:
    assert PairedValues("lpips", "higher", OLD, NEW).losses.drops == pytest.approx(OLD - NEW)
    assert PairedValues("dinov3_similarity", "lower", OLD, NEW).losses.drops == pytest.approx(NEW - OLD)


def test_t_power_is_how_often_the_test_rejects() -> None:
    rng, alpha, distance = np.random.default_rng(1), 0.025, 0.6
    drawn = rng.normal(size=(2500, 21))
    rejected = np.mean([stats.t_margin_p_value(x + distance, 0.0) < alpha for x in drawn])
    spread = (drawn[0] - drawn[0].mean()) / drawn[0].std(ddof=1)
    assert paired_tests.t_power(spread, distance, alpha) == pytest.approx(rejected, abs=0.03)
    assert paired_tests.t_power(spread, 0.0, alpha) == pytest.approx(alpha)


def test_share_power_is_how_often_newcombe_s_bound_passes_the_margin() -> None:
    rng, margin, alpha = np.random.default_rng(2), 0.12, 0.025

    def pair(lost: float) -> PairedValues:
        """Most prompts are almost certainly dynamic, or not."""
        chance, old, new = rng.beta(0.236, 0.377, 220), *rng.random((2, 220))
        return PairedValues("dynamic_degree", "higher", 1.0 * (old < chance), 1.0 * (new < chance * (1 - lost)))

    pairs = [pair(0.24 / 0.385) for _ in range(800)]
    passed = np.mean([p.losses.margin_p_value(margin) < alpha for p in pairs])
    said = np.median([p.losses.power(0.24, margin, alpha) for p in pairs])
    before = np.median([pair(0).losses.power(0.24, margin, alpha) for _ in range(100)])
    assert passed > 0.8
    assert said == pytest.approx(passed, abs=0.06)
    assert before == pytest.approx(passed, abs=0.06)


@pytest.mark.parametrize("drop", [Difference(OLD, NEW), Ratio(OLD, NEW), Share(YES, NO)])
def test_detectable_is_where_power_is_four_fifths(drop) -> None:
    least = drop.detectable(0.05, 0.025)
    assert least > 0.05
    assert drop.power(least, 0.05, 0.025) == pytest.approx(0.8, abs=1e-6)
    assert drop.detectable(0.05, 0.0125) > least


@pytest.mark.parametrize("rounding", [0, 1e-16])
def test_without_spread_a_loss_is_seen_that_its_test_rejects(rounding: float) -> None:
    drop = Difference(np.full(30, 0.5), np.array([0.5, 0.5 + rounding, 0.5] * 10))
    least = drop.detectable(0.05, 0.01)
    assert 0.05 < least < 0.06
    assert stats.t_margin_p_value(np.full(30, least), 0.05) == pytest.approx(0.01)


@pytest.mark.parametrize(
    ("low", "high", "margin", "says"),
    [
        (-0.04, 0.04, 0.05, SAME),
        (0.01, 0.04, 0.05, SAME),  # a gain, but within the margin
        (-0.04, -0.01, 0.05, SAME),
        (0.01, 0.06, 0.05, BETTER),
        (0.06, 0.09, 0.05, BETTER),
        (-0.06, -0.01, 0.05, WORSE),
        (-0.09, -0.06, 0.05, WORSE),
        (-0.06, 0.01, 0.05, UNDECIDED),
        (-0.01, 0.06, 0.05, UNDECIDED),
        (-0.05, 0.04, 0.05, UNDECIDED),  # the margin itself is not within
        (-0.01, 0.01, None, UNDECIDED),
        (0.01, 0.02, None, BETTER),
        (-0.02, -0.01, None, WORSE),
    ],
)
def test_verdicts(low: float, high: float, margin: float | None, says: str) -> None:
    assert verdict(Interval(low, high, 0.95, "t"), margin) == says


def test_power_is_a_number_however_certain_it_is() -> None:
    drops = 0.01 * (np.arange(60) % 2) + 0.1
    chances = [paired_tests.t_power(drops, distance, 0.05) for distance in np.linspace(-0.1, 0.1, 401)]
    assert np.isfinite(chances).all()
    assert (np.diff(chances) >= -1e-12).all()
    assert (chances[0], chances[-1]) == (0, 1)
