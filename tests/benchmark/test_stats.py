"""Intervals and tests: published examples, enumeration, dualities, and what they cover."""

import itertools
import math
import tracemalloc

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scipy import stats as reference

from pdmd.benchmark import stats
from pdmd.benchmark.metrics.common.arithmetic import percentiles
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.stats import Cells
from pdmd.reproduce.verdict import holm, t_test

RNG = np.random.default_rng(0)
TAILS = 0.025, 0.025
SKEWED = RNG.gamma(1.5, 1.0, 21)


def ends(interval: stats.Interval | None) -> tuple[float, float]:
    assert interval is not None
    return interval.low, interval.high


def test_t_is_scipy_s() -> None:
    expected = reference.ttest_1samp(SKEWED, 0).confidence_interval(0.9)
    assert ends(stats.t_interval(SKEWED, 0.9)) == pytest.approx(tuple(expected))


def test_hall_s_ends_are_where_the_transformed_statistic_reaches_t() -> None:
    n, mean, s, g = len(SKEWED), SKEWED.mean(), SKEWED.std(ddof=1), reference.skew(SKEWED)
    for end, t in zip(ends(stats.hall_interval(SKEWED, 0.9)), reference.t.ppf([0.95, 0.05], n - 1), strict=True):
        u = (mean - end) / s
        assert (u + g * u**2 / 3 + g**2 * u**3 / 27 + g / (6 * n)) * math.sqrt(n) == pytest.approx(t)


def test_hall_moves_with_its_values_and_leans_to_the_long_tail() -> None:
    low, high = ends(stats.hall_interval(SKEWED))
    assert ends(stats.hall_interval(3 * SKEWED + 1)) == pytest.approx((3 * low + 1, 3 * high + 1))
    assert ends(stats.hall_interval(-SKEWED)) == pytest.approx((-high, -low))
    plain = ends(stats.t_interval(SKEWED))
    assert low > plain[0]
    assert high > plain[1]
    even = np.concatenate([SKEWED, -SKEWED])
    assert ends(stats.hall_interval(even)) == ends(stats.t_interval(even))


@pytest.mark.parametrize("interval", [stats.t_interval, stats.hall_interval])
def test_few_equal_and_broken_values(interval) -> None:
    assert interval([1.0]) is None
    assert ends(interval([2.0, 2.0, 2.0])) == (2.0, 2.0)
    with pytest.raises(ValueError, match="not finite"):
        interval([1.0, math.nan])


def test_what_is_drawn_for_many_prompts_does_not_depend_on_the_blocks(monkeypatch) -> None:
    x = np.random.default_rng(0).normal(0.1, 1, 221)
    whole = stats.sign_flip(x)
    monkeypatch.setattr(stats, "BLOCK", 5000)
    assert stats.sign_flip(x) == whole


def test_memory_does_not_grow_faster_than_the_number_of_prompts(monkeypatch) -> None:
    monkeypatch.setattr(stats, "RESAMPLES", 1999)
    x = np.random.default_rng(0).normal(0.1, 1, 11_000)
    tracemalloc.start()
    stats.sign_flip(x)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 60e6


def test_wilson_is_scipy_s_and_ends_at_0_and_1() -> None:
    for count, n in (0, 9), (4, 9), (9, 9):
        expected = reference.binomtest(count, n).proportion_ci(method="wilson")
        assert ends(stats.wilson_interval(count, n)) == pytest.approx(tuple(expected), abs=1e-15)
    assert ends(stats.wilson_interval(0, 9))[0] == 0
    assert ends(stats.wilson_interval(9, 9))[1] == 1


def test_newcombe_gives_the_published_intervals() -> None:
    """Complete response before and after consolidation (Cavo et al. 2012) and airway hyper-responsiveness
    (Bentur et al. 2009), as in Fagerland, Lydersen and Laake, Statistical Analysis of Contingency Tables, chapter 8,
    and in the R package contingencytables."""
    assert ends(stats.newcombe_interval(Cells(59, 6, 16, 80), TAILS)) == pytest.approx((-0.1186, -0.0046), abs=5e-5)
    assert ends(stats.newcombe_interval(Cells(1, 1, 7, 12), TAILS)) == pytest.approx((-0.507, -0.026), abs=5e-4)


TABLES = st.tuples(*[st.integers(0, 30)] * 4).filter(lambda t: sum(t) > 1)


def test_mcnemar_is_the_binomial_of_the_prompts_that_differ() -> None:
    assert stats.mcnemar(Cells(1, 1, 7, 12)).p == pytest.approx(2 * (1 + 8) / 2**8)
    assert stats.mcnemar(Cells(5, 0, 0, 5)).p == 1


def brute(x: np.ndarray) -> float:
    """Share of all signings at least as far from zero, one by one."""
    sums = [abs(np.dot(signs, x)) for signs in itertools.product((1, -1), repeat=len(x))]
    return float(np.mean([s >= abs(x.sum()) - 1e-9 for s in sums]))


@given(st.lists(st.integers(-4, 4), min_size=1, max_size=9))
@settings(max_examples=60, deadline=None)
def test_sign_flip_counts_every_signing_ties_and_zeros_included(values) -> None:
    x = np.array(values) / 7
    assert stats.sign_flip(x).p == pytest.approx(brute(x))


def test_sign_flip_is_exact_at_21_prompts() -> None:
    assert stats.sign_flip(np.arange(1.0, 22.0)).p == 2 / 2**21
    assert "exact" in stats.sign_flip(np.ones(21)).method
    mixed = np.where(np.arange(21) < 13, 1.0, -1.0)  # a sum of 5: the binomial's tails
    assert stats.sign_flip(mixed).p == pytest.approx(reference.binomtest(13, 21).pvalue)


def test_sampled_sign_flip_is_near_the_exact_one_and_never_zero() -> None:
    ones = np.where(np.arange(60) < 37, 1.0, -1.0)
    assert stats.sign_flip(ones).p == pytest.approx(reference.binomtest(37, 60).pvalue, abs=0.01)
    assert stats.sign_flip(np.ones(60)).p == 1 / 10_000
    assert stats.sign_flip(SKEWED - 20).p == stats.sign_flip(20 - SKEWED).p


def test_holm_by_hand() -> None:
    assert holm([0.04, 0.01, 0.02]) == pytest.approx([0.04, 0.03, 0.04])
    assert holm([0.03, 0.01, 0.03]) == pytest.approx([0.06, 0.03, 0.06])
    assert holm([]) == []


@given(st.lists(st.floats(0, 1), min_size=1, max_size=5))
@settings(max_examples=60, deadline=None)
def test_holm_is_bonferroni_closed(p_values) -> None:
    """A hypothesis is rejected where every set that holds it is, by its smallest p-value over its size."""
    indices = range(len(p_values))
    sets = [s for k in indices for s in itertools.combinations(indices, k + 1)]
    closed = [all(min(p_values[j] for j in s) * len(s) <= 0.05 for s in sets if i in s) for i in indices]
    assert [p <= 0.05 for p in holm(p_values)] == closed


def test_an_interval_ends_where_its_metric_ends() -> None:
    ends_at = {"fidelity": (None, 1.0), "factor_diversity": (None, 1.0), "optical_flow": (0.0, None)}
    rare = np.array([1.0] * 2 + [0.0] * 19)
    for name, (low, high) in ends_at.items():
        values = rare if high is None else 1 - rare
        interval = spec(name).interval(values.tolist())
        assert interval is not None
        assert interval.method == "t over prompts, skewness removed"
        assert low is None or interval.low == low
        assert high is None or interval.high == high


@given(st.lists(st.floats(0, 20), min_size=2, max_size=30), st.sampled_from(["optical_flow", "lpips"]))
@settings(max_examples=200, deadline=None)
def test_an_interval_ends_where_the_values_end_unless_they_are_few(values, name) -> None:
    interval = spec(name).interval(values)
    least, most = (min(values), max(values)) if len(values) >= 6 else (0, math.inf)
    assert least <= interval.low <= np.mean(values) + 1e-9
    assert np.mean(values) - 1e-9 <= interval.high <= most


def test_one_slow_clip_among_eight_does_not_pull_the_interval_below_it() -> None:
    clips = [1.72, 3.4, 3.5, 3.5, 3.55, 3.6, 3.6, 3.6]
    assert stats.hall_interval(clips).low < min(clips)  # the correction for skewness overshoots
    assert ends(spec("optical_flow").interval(clips)) == (1.72, 3.6)


def test_equal_fidelity_of_few_clips_is_not_certain() -> None:
    assert ends(spec("fidelity").interval([1.0] * 4)) == pytest.approx((0.510, 1), abs=1e-3)


@given(TABLES)
@settings(max_examples=60, deadline=None)
def test_newcombe_turns_round(table) -> None:
    cells = Cells(*table)
    low, high = ends(stats.newcombe_interval(cells, (0.01, 0.05)))
    turned = stats.newcombe_interval(Cells(table[0], table[2], table[1], table[3]), (0.05, 0.01))
    assert ends(turned) == pytest.approx((-high, -low))
    assert -1 - 1e-9 <= low <= (cells.first - cells.second) / cells.n <= high <= 1 + 1e-9


def test_the_t_test_is_scipy_s() -> None:
    assert t_test(SKEWED - 1.2) == pytest.approx(reference.ttest_1samp(SKEWED, 1.2).pvalue)
    assert (t_test(np.array([0.3, 0.3])), t_test(np.zeros(2))) == (0, 1)


def test_the_subset_interval_inverts_the_sign_flip_test() -> None:
    x = SKEWED[:11]
    for end, outward in zip(ends(stats.subset_interval(x, np.ones(11), TAILS)), (-1e-6, 1e-6), strict=True):
        assert stats.sign_flip(x - end - outward).p <= 0.05 < stats.sign_flip(x - end + outward).p


@pytest.mark.parametrize("n", [8, 21, 60])
def test_the_subset_interval_covers_a_ratio_of_means(n: int) -> None:
    rng, covered = np.random.default_rng(0), 0
    for _ in range(400):
        base, equal = rng.lognormal(0, 1, n) * rng.lognormal(0, 0.8, (2, n))
        low, high = ends(stats.subset_interval(0.9 * equal, base, TAILS))
        covered += low <= 0.9 <= high
    assert 0.92 < covered / 400 < 0.98


def test_a_prompt_without_weight_does_not_count() -> None:
    x = SKEWED[:8]
    padded = stats.subset_interval(np.append(x, [0, 0]), np.repeat([1.0, 0.0], [8, 2]), TAILS)
    assert ends(padded) == pytest.approx(ends(stats.subset_interval(x, np.ones(8), TAILS)))


@given(st.lists(st.floats(-1e3, 1e3), min_size=1, max_size=40), st.floats(0, 100))
@settings(max_examples=60, deadline=None)
def test_percentiles_are_numpy_s(values, percent) -> None:
    assert percentiles(np.array(values), percent) == pytest.approx([np.percentile(values, percent)], abs=1e-9)
