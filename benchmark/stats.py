"""Confidence intervals and tests over prompts, as pure functions on top of scipy.special.

The unit is the prompt, never a pair of frames or seeds. reports/gates says how often each interval and test is right.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

import numpy as np
from numpy.typing import ArrayLike
from scipy import special  # optimize and stats take longer to import than a comparison takes

LEVEL = 0.95
RESAMPLES, SEED = 9999, 0
EXACT_LIMIT = 21  # up to this many differences all 2^n signs are enumerated; for more, signs are sampled
TIE = 1e-9  # of the sum of absolute differences: sums this close to the observed one count as equal
ROUNDING = 1e-9  # differences of values or logarithms of flow that lie this close are equal
BLOCK = 2**21  # random numbers sampled at once, so that memory does not grow with prompts times resamples
MIN_SKEWNESS = 1e-6  # skewness below which its correction would only add rounding errors
#: `subset_interval` uses at least 2 to this power of subsets, and more if a tail would hold too few of them.
SUBSET_POWER, MAX_SUBSET_POWER, SUBSETS_IN_A_TAIL = 13, 20, 8


@dataclass(frozen=True)
class Interval:
    """A two-sided confidence interval and how it was made."""

    low: float
    high: float
    level: float
    method: str


@dataclass(frozen=True)
class PValue:
    """A two-sided p-value of "no difference" and how it was made."""

    p: float
    method: str


@dataclass(frozen=True)
class Cells:
    """Numbers of prompts by two yes-or-no answers: yes to both, only to the first, only to the second, to neither."""

    both: int
    first: int
    second: int
    neither: int

    @property
    def n(self) -> int:
        return self.both + self.first + self.second + self.neither


def t_interval(values: ArrayLike, level: float = LEVEL) -> Interval | None:
    """Student's interval of a mean over prompts; None for fewer than two."""
    x = _checked(values)
    if len(x) < 2:
        return None
    half = special.stdtrit(len(x) - 1, (1 + level) / 2) * x.std(ddof=1) / np.sqrt(len(x))
    return Interval(float(x.mean() - half), float(x.mean() + half), level, "t over prompts")


def subset_interval(amounts: np.ndarray, weights: np.ndarray, tails: tuple[float, float]) -> Interval:
    """The interval of sum(amounts) / sum(weights) over prompts (n,). The truth lies below it with the probability
    `tails[0]`, and above it with `tails[1]`. A prompt whose amount and weight are both 0 does not count.

    Its ends are quantiles of that ratio over the subsets of the prompts (Hartigan, JASA 64:1303, 1969). This inverts
    the sign-flip test, so it is exact if the prompts scatter symmetrically. Unlike the ends of Student's interval,
    these ends never fall if an amount rises.
    """
    power = int(np.clip(math.ceil(math.log2(SUBSETS_IN_A_TAIL / min(tails))), SUBSET_POWER, MAX_SUBSET_POWER))
    sums = _subset_sums(np.stack([_checked(amounts), _checked(weights)], axis=1), power)
    is_counted = (amounts != 0) | (weights != 0)
    with np.errstate(divide="ignore", invalid="ignore"):
        subset_ratios = sums[:, 0] / sums[:, 1]
        prompt_ratios = amounts[is_counted] / weights[is_counted]
    low, low_factor = _quantile(subset_ratios, prompt_ratios, tails[0])
    negated_high, high_factor = _quantile(-subset_ratios, -prompt_ratios, tails[1])
    high = -negated_high
    # The factors are 1, except with very few prompts, where they move the ends outwards. A negative lower end stays as
    # it is, since it decides nothing.
    low = min(low, low * low_factor)
    high = max(high / high_factor, high * high_factor)
    return Interval(low, high, 1 - sum(tails), "from subsets of the prompts")


def _subset_sums(terms: np.ndarray, power: int) -> np.ndarray:
    """The sums of the terms (n,) or (n, k) over all subsets of the n rows, or else over 2^power random subsets."""
    if len(terms) <= power:
        sums = np.zeros((1, *terms.shape[1:]))
        for term in terms:
            sums = np.concatenate([sums, sums + term])
        return sums
    rng, subsets = np.random.default_rng(SEED), 2**power
    sums = np.zeros((subsets, *terms.shape[1:]))
    for block in np.array_split(terms, math.ceil(len(terms) * subsets / BLOCK)):
        bits = np.unpackbits(np.frombuffer(rng.bytes(len(block) * subsets // 8), np.uint8))
        sums += (block.T @ bits.reshape(len(block), subsets)).T  # a product with the transposed bits is slower
    return sums


def _quantile(subset_ratios: np.ndarray, prompt_ratios: np.ndarray, tail: float) -> tuple[float, float]:
    """The quantile `tail` of the subsets' values, where an empty subset (NaN) counts as the lowest, and a factor.

    No quantile is below the lowest single prompt, which is too high with the probability 2^-n. If that exceeds the
    tail, as with four to seven prompts, the factor is below 1, and moves the end further out. Its root is
    chosen so that the spread of real students keeps the false alarms within their limit (reports/gates). A negative
    lower end stays, since it decides nothing.
    """
    n, lowest = len(prompt_ratios), float(prompt_ratios.min())
    if tail < 0.5**n:
        return lowest, (tail * 2**n) ** (1 / max(2, n - 2))
    ordered = np.sort(np.where(np.isnan(subset_ratios), lowest, subset_ratios))
    return float(ordered[int(tail * len(ordered))]), 1.0


def hall_interval(values: ArrayLike, level: float = LEVEL) -> Interval | None:
    """Student's interval of a mean over prompts, corrected for skewness; None for fewer than two.

    For values that pile up at one end, such as cosines near 1 or flow near 0. This is the cubic transformation of Hall
    1992, J. R. Statist. Soc. B 54:221: with U = (mean - mu) / s and g the skewness, U + g U^2 / 3 + g^2 U^3 / 27 + g /
    6n equals t / sqrt(n) to second order. The limits are its inverse at both quantiles.
    """
    x = _checked(values)
    plain = t_interval(x, level)
    if plain is None or np.ptp(x) == 0:
        return plain
    n, s = len(x), x.std(ddof=1)
    g = ((x - x.mean()) ** 3).mean() / x.std() ** 3
    if abs(g) < MIN_SKEWNESS:
        return plain
    y = special.stdtrit(n - 1, [(1 + level) / 2, (1 - level) / 2]) / np.sqrt(n)
    low, high = x.mean() - s * 3 / g * (np.cbrt(1 + g * (y - g / (6 * n))) - 1)
    return Interval(float(low), float(high), level, "t over prompts, skewness removed")


def wilson_interval(count: float, n: int) -> Interval | None:
    """Wilson's 95 % interval of a share count / n; None for n = 0."""
    if n == 0:
        return None
    below, above = _wilson_arms(count / n, n, float(special.ndtri((1 + LEVEL) / 2)))
    low = count / n - below if count else 0.0
    high = count / n + above if count < n else 1.0
    return Interval(low, high, LEVEL, "Wilson over prompts")


def newcombe_interval(cells: Cells, tails: tuple[float, float]) -> Interval:
    """Newcombe's interval of (share of first) - (share of second) over the same prompts, with `tails` as in
    `subset_interval`."""
    low, _ = _newcombe(cells, -float(special.ndtri(tails[0])))
    _, high = _newcombe(cells, -float(special.ndtri(tails[1])))
    return Interval(low, high, 1 - sum(tails), "Newcombe over prompts, method 10")


def _newcombe(cells: Cells, z: float) -> tuple[float, float]:
    """Newcombe 1998, Statistics in Medicine 17:2635, method 10: Wilson's limits of both shares at z standard
    deviations, combined by their correlation phi with continuity correction."""
    n, first, second = cells.n, cells.both + cells.first, cells.both + cells.second
    agreement: float = cells.both * cells.neither - cells.first * cells.second
    if agreement > 0:
        agreement = max(agreement - n / 2, 0)
    margins = first * (n - first) * second * (n - second)
    phi = agreement / math.sqrt(margins) if margins else 0.0
    below1, above1 = _wilson_arms(first / n, n, z)
    below2, above2 = _wilson_arms(second / n, n, z)
    down = math.sqrt(below1**2 - 2 * phi * below1 * above2 + above2**2)
    up = math.sqrt(above1**2 - 2 * phi * above1 * below2 + below2**2)
    return (first - second) / n - down, (first - second) / n + up


def _wilson_arms(share: float, n: int, z: float) -> tuple[float, float]:
    """How far Wilson's limits at z lie below and above a share (Wilson 1927)."""
    middle = (share + z**2 / (2 * n)) / (1 + z**2 / n)
    half = z / (1 + z**2 / n) * math.sqrt(share * (1 - share) / n + z**2 / (4 * n**2))
    return share - (middle - half), middle + half - share


def sign_test(worse: int, better: int) -> float:
    """The one-sided p-value of at least `worse` worse prompts, if each difference is a coin flip."""
    return float(special.bdtr(better, worse + better, 0.5))


def at_most(count: int, n: int, chance: float) -> float:
    """The probability that at most `count` of n independent samples have what each has with this `chance`."""
    return float(special.bdtr(count, n, min(max(chance, 0.0), 1.0)))


def mcnemar(cells: Cells) -> PValue:
    """McNemar's exact test that both shares are equal."""
    more, fewer = max(cells.first, cells.second), min(cells.first, cells.second)
    return PValue(min(1.0, 2 * sign_test(more, fewer)), "McNemar, exact")


def sign_flip(differences: ArrayLike) -> PValue:
    """Sign-flip permutation test that paired differences are symmetric about zero, on their mean.

    Zeros are left out. The test is exact for up to EXACT_LIMIT differences. For more, signs are drawn, and the observed
    ones count as one draw, so the p-value is never zero. scipy.stats.permutation_test with permutation_type "samples"
    gives the same p-values, but takes minutes for 21 differences and seconds for 220.
    """
    x = _checked(differences)
    x = x[x != 0]
    if len(x) <= EXACT_LIMIT:
        return PValue(_exact_sign_flip(x), "sign flip, exact")
    rng = np.random.default_rng(SEED)
    observed = abs(x.sum()) - TIE * abs(x).sum()
    as_extreme = 1  # the observed signs
    rows = max(4, BLOCK // len(x) // 4 * 4)  # a generator draws 4 bytes at a time: so signs do not depend on the blocks
    for start in range(0, RESAMPLES, rows):
        signs = rng.integers(0, 2, (min(rows, RESAMPLES - start), len(x)), np.int8) * 2 - 1
        as_extreme += int((abs(signs @ x) >= observed).sum())
    return PValue(as_extreme / (RESAMPLES + 1), f"sign flip, {RESAMPLES} draws, seed {SEED}")


def _exact_sign_flip(x: np.ndarray) -> float:
    """The share of the 2^n choices of signs whose sum is as far from zero as the sum of x.

    The sums of both halves are sorted and matched, which needs 2^(n/2) numbers instead of 2^n.
    """
    observed = abs(x.sum()) - TIE * abs(x).sum()
    left, right = (2 * _subset_sums(half, len(half)) - half.sum() for half in np.array_split(x, 2))
    as_extreme = (len(right) - np.searchsorted(np.sort(right), observed - left)).sum()
    return min(1.0, 2 * int(as_extreme) / 2 ** len(x))  # the sums are symmetric about zero


def _checked(values: ArrayLike) -> np.ndarray:
    x = np.asarray(values, dtype=np.float64)
    if not np.isfinite(x).all():
        raise ValueError("some values are not finite")
    return x
