"""Confidence intervals for the metrics that compare a set of samples with a reference set, such as coverage.

Such a metric is no mean over prompts, so its error is estimated by the jackknife. Both sets of embeddings are split
into GROUPS groups. A "replicate" is the metric's value with some groups left out, and the spread of the replicates
gives the error. Groups are left out of both sets, so the interval includes the chance in drawing the reference.

    replicates = SMOOTH.replicates(metric, reference, samples)
    estimate = SMOOTH.interval(metric(reference, samples), replicates)
"""

import math
from collections.abc import Callable
from dataclasses import dataclass

import numpy as np
from scipy import special

from ...stats import LEVEL, wilson_interval

GROUPS = 20  # into which each set is split
SUBSETS = 40  # the number of replicates if several groups are left out, which are then chosen at random
QUANTILE = float(special.stdtrit(GROUPS - 1, (1 + LEVEL) / 2))  # of Student's t distribution
#: Computes a metric from the reference's embeddings and the samples' embeddings.
SetMetric = Callable[[np.ndarray, np.ndarray], float]
#: Computes all of a metric's replicates at once, from both sets and from `Jackknife.kept_groups`. The metrics that
#: compare all pairs have such a function, because computing the pairs again for each replicate would take minutes for
#: large sets.
Replicates = Callable[[np.ndarray, np.ndarray, np.ndarray], np.ndarray]


@dataclass(frozen=True)
class Estimate:
    """A value with its 95 % interval."""

    value: float
    low: float
    high: float


@dataclass(frozen=True)
class Jackknife:
    """Estimates a metric's error by computing the metric again without `left_out` of the GROUPS groups of both sets.

    Row i belongs to group i mod GROUPS. So two sets from the same seeds lose the same seeds, and the difference of
    their replicates is paired.
    """

    left_out: int

    def kept_groups(self) -> np.ndarray:
        """Return which groups each replicate keeps, bool (replicates, GROUPS). The result is the same in every call."""
        if self.left_out == 1:
            return ~np.eye(GROUPS, dtype=bool)
        rng = np.random.default_rng(0)
        return np.array([rng.permutation(GROUPS) >= self.left_out for _ in range(SUBSETS)])

    def replicates(self, metric: SetMetric, reference: np.ndarray, samples: np.ndarray) -> np.ndarray:
        """Return the metric's value for each row of `kept_groups`, as (replicates,)."""
        reference_groups, sample_groups = np.arange(len(reference)) % GROUPS, np.arange(len(samples)) % GROUPS
        values = []
        for is_kept in self.kept_groups():
            values.append(metric(reference[is_kept[reference_groups]], samples[is_kept[sample_groups]]))
        return np.array(values)

    def variance(self, replicates: np.ndarray) -> float:
        """Return the estimated variance of the metric on the whole sets (Shao and Wu, Annals of Statistics, 1989)."""
        return float((GROUPS - self.left_out) / self.left_out * replicates.var())

    def interval(self, value: float, replicates: np.ndarray, low: float = -np.inf) -> Estimate:
        """Return a value with its symmetric interval, cut at the metric's lower limit `low`."""
        margin = QUANTILE * math.sqrt(self.variance(replicates))
        return Estimate(value, max(low, value - margin), value + margin)

    def share_interval(self, share: float, replicates: np.ndarray, rows: int) -> Estimate:
        """Return a proportion, such as precision, with its interval.

        Near 0 and 1 the jackknife underestimates the error. So the interval is at least as wide as Wilson's interval
        for `rows` independent samples.
        """
        symmetric, wilson = self.interval(share, replicates), wilson_interval(share * rows, rows)
        assert wilson  # a set is never empty
        return Estimate(share, max(0.0, min(symmetric.low, wilson.low)), min(1.0, max(symmetric.high, wilson.high)))


#: For the distances, which change smoothly with each row.
SMOOTH = Jackknife(left_out=1)
#: For metrics that count nearest neighbours. Leaving out one group overstates their error by up to a factor of two.
COUNTING = Jackknife(left_out=8)


def pseudo_values(value: float, replicates: np.ndarray) -> np.ndarray:
    """Return a pseudo-value for each group, from replicates that leave out one group each (Tukey 1958).

    Their mean is the metric's `value`, and Student's interval of that mean is the jackknife's interval. So two results
    can be compared group by group, just as other metrics are compared prompt by prompt.
    """
    return value + (len(replicates) - 1) * (replicates.mean() - replicates)


def kept_rows(kept_groups: np.ndarray, rows: int) -> np.ndarray:
    """Return which rows each replicate keeps of a set with this many rows, bool (replicates, rows)."""
    return kept_groups[:, np.arange(rows) % GROUPS]
