"""Confidence intervals and statistical tests over prompts, as pure functions on top of scipy.special.

The unit of observation is the prompt, except that `subset_interval` can also take halves of each prompt's seeds.
reports/gates says how often each interval and test is right.
"""

import math
from dataclasses import dataclass

import numpy as np
from numpy.typing import ArrayLike
from scipy import special  # optimize and stats take longer to import than a comparison takes

LEVEL = 0.95
RESAMPLES, SEED = 9999, 0  # how many random choices of signs `sign_flip` draws, and the seed of all draws here
EXACT_LIMIT = 21  # up to this many differences all 2^n signs are enumerated; for more, signs are sampled
TIE = 1e-9  # the sign-flip test takes two sums for equal if they differ by less than this share of sum(abs(x))
ROUNDING = 1e-9  # differences of values or logarithms of flow that lie this close are equal
BLOCK = 2**21  # random numbers sampled at once, so that memory does not grow with prompts times resamples
MIN_SKEWNESS = 1e-6  # skewness below which its correction would only add rounding errors
#: `subset_interval` draws 2^SUBSET_POWER subsets. For a very small tail it draws more, up to 2^MAX_SUBSET_POWER, so
#: that at least SUBSETS_IN_A_TAIL of them lie beyond each end of the interval.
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
    """A 2 x 2 table of prompts by two yes-or-no answers, such as whether each of two models' clips is dynamic.

    The fields count the prompts with a yes from both, only from the first, only from the second, and from neither.
    """

    both: int
    first: int
    second: int
    neither: int

    @property
    def n(self) -> int:
        return self.both + self.first + self.second + self.neither


def t_interval(values: ArrayLike, level: float = LEVEL) -> Interval | None:
    """Return Student's t interval of a mean over prompts, or None for fewer than two values."""
    x = _checked(values)
    if len(x) < 2:
        return None
    half = special.stdtrit(len(x) - 1, (1 + level) / 2) * x.std(ddof=1) / np.sqrt(len(x))
    return Interval(float(x.mean() - half), float(x.mean() + half), level, "t over prompts")


def subset_interval(amounts: np.ndarray, weights: np.ndarray, tails: tuple[float, float]) -> Interval:
    """Return the interval of sum(amounts) / sum(weights), where both arrays have a number for each prompt (n,).

    For example, let a prompt's weight be the teacher's optical flow, and its amount the flow that the student has lost.
    The ratio is then the share of the flow that was lost. The truth lies below the interval with the probability
    `tails[0]`, and above it with `tails[1]`. A prompt whose amount and weight are both 0 does not count.

    The method is to compute the same ratio for the subsets of the prompts, and to take quantiles of these ratios as the
    ends (Hartigan, JASA 64:1303, 1969). The interval holds the values that a sign-flip test would not reject, so it is
    exact if the prompts scatter symmetrically.

    Arrays of shape (n, 2) have a row for each two seeds of a prompt. Each subset then takes one number of every row
    (McCarthy, Rev. Int. Statist. Inst. 37:239, 1969). The interval is that of the ratio on these very prompts,
    for which only the seeds are uncertain.

    The lower end of Student's interval can fall when one prompt's amount rises, because the spread rises too. The ends
    of this interval never do.
    """
    power = int(np.clip(math.ceil(math.log2(SUBSETS_IN_A_TAIL / min(tails))), SUBSET_POWER, MAX_SUBSET_POWER))
    terms = np.stack([_checked(amounts), _checked(weights)], axis=-1)
    is_over_seeds = amounts.ndim == 2
    if is_over_seeds:  # start from all first seeds, and give a subset of the rows their second seed instead
        sums = terms[:, 0].sum(axis=0) + _subset_sums(terms[:, 1] - terms[:, 0], power)
    else:
        sums = _subset_sums(terms, power)
    with np.errstate(divide="ignore", invalid="ignore"):
        subset_ratios = sums[:, 0] / sums[:, 1]
        prompt_ratios = (amounts / weights).reshape(len(terms), -1)  # NaN for what does not count
    prompt_ratios = prompt_ratios[~np.isnan(prompt_ratios).all(axis=1)]
    low, low_factor = _quantile(subset_ratios, np.nanmin(prompt_ratios, axis=1), tails[0])
    negated_high, high_factor = _quantile(-subset_ratios, -np.nanmax(prompt_ratios, axis=1), tails[1])
    high = -negated_high
    # Usually both factors are 1, and the next two lines change nothing. With very few prompts, a factor below 1 widens
    # the interval. At 0.5, a lower end of 0.2 becomes 0.1, an upper end of 0.2 becomes 0.4, and an upper end of
    # -0.2 becomes -0.1. A negative lower end stays, since it proves no loss anyway.
    low = min(low, low * low_factor)
    high = max(high / high_factor, high * high_factor)
    method = "from halves of each prompt's seeds" if is_over_seeds else "from subsets of the prompts"
    return Interval(low, high, 1 - sum(tails), method)


def _subset_sums(terms: np.ndarray, power: int) -> np.ndarray:
    """Return the sum of each subset of the n rows of `terms`, which is (n,) or (n, k). The result has a row per subset.

    All 2^n subsets are used if n is at most `power`, and otherwise 2^power random ones.
    """
    if len(terms) <= power:
        sums = np.zeros((1, *terms.shape[1:]))
        for term in terms:
            sums = np.concatenate([sums, sums + term])
        return sums
    rng, subsets = np.random.default_rng(SEED), 2**power
    sums = np.zeros((subsets, *terms.shape[1:]))
    for block in np.array_split(terms, math.ceil(len(terms) * subsets / BLOCK)):
        # One random bit for each row and subset says whether the row belongs to the subset.
        bits = np.unpackbits(np.frombuffer(rng.bytes(len(block) * subsets // 8), np.uint8))
        sums += (block.T @ bits.reshape(len(block), subsets)).T  # a product with the transposed bits is slower
    return sums


def _quantile(subset_ratios: np.ndarray, prompt_ratios: np.ndarray, tail: float) -> tuple[float, float]:
    """Return the quantile `tail` of the subsets' ratios, and a factor up to 1 by which the caller widens the interval.

    Usually the factor is 1. The empty subset, whose ratio is NaN, gets the ratio of the lowest single prompt.

    With four to seven prompts, the subsets may not reach far enough. No subset has a lower ratio than the lowest single
    prompt, but with 5 prompts, the truth lies below all of them in 1 of 2^5 = 32 cases. That is too often for a `tail`
    of 1 in 100. The lowest prompt's ratio is then returned with a factor below 1, which makes up for that. The factor's
    exponent is empirical: it was chosen so that good students do not fail more often than allowed (reports/gates).
    """
    n, lowest = len(prompt_ratios), float(prompt_ratios.min())
    if tail < 0.5**n:
        return lowest, (tail * 2**n) ** (1 / max(2, n - 2))
    ordered = np.sort(np.where(np.isnan(subset_ratios), lowest, subset_ratios))
    return float(ordered[int(tail * len(ordered))]), 1.0


def hall_interval(values: ArrayLike, level: float = LEVEL) -> Interval | None:
    """Return Student's t interval of a mean over prompts, corrected for skewness, or None for fewer than two values.

    It suits values that pile up at one end, such as cosines near 1 or flow near 0. It uses the cubic transformation of
    Hall 1992, J. R. Statist. Soc. B 54:221. With U = (mean - mu) / s and the skewness g, to second order

        U + g U^2 / 3 + g^2 U^3 / 27 + g / (6 n) = t / sqrt(n)

    The limits are this equation solved for mu, at both quantiles of t.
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
    """Return Wilson's 95 % interval of the share count / n, or None for n = 0."""
    if n == 0:
        return None
    below, above = _wilson_arms(count / n, n, float(special.ndtri((1 + LEVEL) / 2)))
    low = count / n - below if count else 0.0
    high = count / n + above if count < n else 1.0
    return Interval(low, high, LEVEL, "Wilson over prompts")


def newcombe_interval(cells: Cells, tails: tuple[float, float]) -> Interval:
    """Return Newcombe's interval of the first's share of yeses minus the second's, over the same prompts.

    The truth lies below the interval with the probability `tails[0]`, and above it with `tails[1]`.
    """
    low, _ = _newcombe(cells, -float(special.ndtri(tails[0])))
    _, high = _newcombe(cells, -float(special.ndtri(tails[1])))
    return Interval(low, high, 1 - sum(tails), "Newcombe over prompts, method 10")


def _newcombe(cells: Cells, z: float) -> tuple[float, float]:
    """Return the lower and upper limit at z standard deviations, by Newcombe 1998, Statistics in Medicine 17:2635.

    His method 10 combines Wilson's limits of both shares by their correlation phi, with a continuity correction.
    """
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
    """Return how far Wilson's limits at z standard deviations lie below and above a share of n (Wilson 1927)."""
    middle = (share + z**2 / (2 * n)) / (1 + z**2 / n)
    half = z / (1 + z**2 / n) * math.sqrt(share * (1 - share) / n + z**2 / (4 * n**2))
    return share - (middle - half), middle + half - share


def sign_test(worse: int, better: int, chance_of_worse: float = 0.5) -> float:
    """Return the one-sided p-value that at least `worse` prompts get worse, if each change is a coin flip."""
    return at_most(better, worse + better, 1 - chance_of_worse)


def at_most(count: int, n: int, chance: float) -> float:
    """Return the binomial probability of at most `count` successes in n trials, each with this `chance`."""
    return float(special.bdtr(count, n, min(max(chance, 0.0), 1.0)))


def mcnemar(cells: Cells) -> PValue:
    """Return the p-value of McNemar's exact test that the first and the second have the same share of yeses."""
    more, fewer = max(cells.first, cells.second), min(cells.first, cells.second)
    return PValue(min(1.0, 2 * sign_test(more, fewer)), "McNemar, exact")


def sign_flip(differences: ArrayLike) -> PValue:
    """Return the p-value of the sign-flip permutation test that paired differences are symmetric about zero.

    The test asks how often random signs give a sum that is as far from zero as the observed sum.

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
    # The signs are drawn in blocks, to save memory. numpy makes random bytes four at a time, and drops those left over
    # after a block. With a multiple of 4 draws none are left over, so the p-value does not depend on the block's size.
    draws_per_block = max(4, BLOCK // len(x) // 4 * 4)
    for start in range(0, RESAMPLES, draws_per_block):
        signs = rng.integers(0, 2, (min(draws_per_block, RESAMPLES - start), len(x)), np.int8) * 2 - 1
        as_extreme += int((abs(signs @ x) >= observed).sum())
    return PValue(as_extreme / (RESAMPLES + 1), f"sign flip, {RESAMPLES} draws, seed {SEED}")


def _exact_sign_flip(x: np.ndarray) -> float:
    """Return the share of the 2^n choices of signs whose sum is as far from zero as the sum of x.

    The sums of both halves are sorted and matched, which needs 2^(n/2) numbers instead of 2^n.
    """
    observed = abs(x.sum()) - TIE * abs(x).sum()
    # If a subset gets plus signs and the rest minus signs, the sum is twice the subset's sum minus the total.
    left, right = (2 * _subset_sums(half, len(half)) - half.sum() for half in np.array_split(x, 2))
    # Count the pairs with left + right >= observed.
    as_extreme = (len(right) - np.searchsorted(np.sort(right), observed - left)).sum()
    return min(1.0, 2 * int(as_extreme) / 2 ** len(x))  # the sums are symmetric about zero


def _checked(values: ArrayLike) -> np.ndarray:
    """Return the values as a float64 array. Raises ValueError if any is not finite."""
    x = np.asarray(values, dtype=np.float64)
    if not np.isfinite(x).all():
        raise ValueError("some values are not finite")
    return x
