"""How close one set of embeddings is to a reference set. docs/metrics.md defines the metrics.

Embeddings are rows of length 1. Intervals come from a jackknife over both sets, so they include the luck of the
reference's draw.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import numpy as np
from scipy import special

from .stats import LEVEL, wilson_interval

NEIGHBOURS = 5  # as Naeem et al. recommend for coverage (arXiv 2002.09797)
GROUPS = 20  # of the jackknife
SUBSETS = 40  # random choices of groups, where the jackknife leaves out several
QUANTILE = float(special.stdtrit(GROUPS - 1, (1 + LEVEL) / 2))
#: A set needs an image in each group. Above MOST, comparing all pairs would take longer than embedding them.
FEWEST, MOST = GROUPS, 10_000
ROWS = 1024  # of a matrix of all pairs that are in memory at once


@dataclass(frozen=True)
class Estimate:
    """A value with its 95 % interval."""

    value: float
    low: float
    high: float


def _cosines(a: np.ndarray, b: np.ndarray) -> Iterator[np.ndarray]:
    """The matrix of cosines (len(a), len(b)), in blocks of rows."""
    for start in range(0, len(a), ROWS):
        yield a[start : start + ROWS] @ b.T


def _kernel_sum(a: np.ndarray, b: np.ndarray) -> float:
    total = 0.0
    for cosines in _cosines(a, b):
        base = 1 + cosines
        total += (base * base * base).sum(dtype=np.float64)
    return total


def _kernel_mean_within(a: np.ndarray) -> float:
    """The kernel's mean over pairs of different rows."""
    diagonal = ((1 + (a * a).sum(1, dtype=np.float64)) ** 3).sum()
    return float(_kernel_sum(a, a) - diagonal) / (len(a) * (len(a) - 1))


def kernel_distance(reference: np.ndarray, samples: np.ndarray) -> float:
    """1000 times the unbiased squared MMD with KID's kernel (1 + cosine)^3 (Bińkowski et al., arXiv 1801.01401). Its
    expected value is 0 for two draws of one distribution, whatever their sizes."""
    across = _kernel_sum(reference, samples) / (len(reference) * len(samples))
    return 1000 * (_kernel_mean_within(reference) + _kernel_mean_within(samples) - 2 * across)


def paired_kernel_distance(twins: np.ndarray, samples: np.ndarray) -> float:
    """`kernel_distance` for two sets whose rows come from the same noises, in the same order.

    It leaves out the kernel between each sample and its twin, which makes it unbiased (Gretton et al., JMLR 2012,
    lemma 6). The luck of the noises then cancels as far as the samples resemble their twins."""
    between_twins = ((1 + (twins * samples).sum(1, dtype=np.float64)) ** 3).sum()
    across = float(_kernel_sum(twins, samples) - between_twins) / (len(samples) * (len(samples) - 1))
    return 1000 * (_kernel_mean_within(twins) + _kernel_mean_within(samples) - 2 * across)


def frechet_distance(reference: np.ndarray, samples: np.ndarray) -> float:
    """The squared Fréchet distance between Gaussians fitted to both sets, as in FID (arXiv 1706.08500). Small sets make
    it larger, so read it against a second draw of the same size."""
    means, roots = [], []
    for vectors in reference.astype(np.float64), samples.astype(np.float64):
        means.append(vectors.mean(0))
        roots.append(np.linalg.qr(vectors - means[-1], mode="r") / np.sqrt(len(vectors) - 1))  # covariance = R^T R
    overlap = np.linalg.svd(roots[0] @ roots[1].T, compute_uv=False).sum()
    spread = (roots[0] ** 2).sum() + (roots[1] ** 2).sum() - 2 * overlap
    return float(((means[0] - means[1]) ** 2).sum() + spread)


def neighbourhoods(reference: np.ndarray, neighbours: int) -> np.ndarray:
    """The cosine (n,) of each row with its k-th nearest other row. Whatever is closer lies in its neighbourhood."""
    place = -neighbours - 1  # the nearest row is the row itself
    return np.concatenate([np.partition(block, place, axis=1)[:, place] for block in _cosines(reference, reference)])


def covered(reference: np.ndarray, samples: np.ndarray, neighbours: int = NEIGHBOURS) -> np.ndarray:
    """For each row of the reference, whether a sample lies in its neighbourhood, bool (n,)."""
    nearest = np.concatenate([block.max(1) for block in _cosines(reference, samples)])
    return nearest >= neighbourhoods(reference, neighbours) - 1e-6  # copies tie, up to rounding


def coverage(reference: np.ndarray, samples: np.ndarray) -> float:
    """The share of the reference's neighbourhoods that hold a sample (Naeem et al., arXiv 2002.09797)."""
    return float(covered(reference, samples).mean())


def expected_coverage(references: int, samples: int, neighbours: int) -> float:
    """The coverage to expect if both sets are independent draws of one distribution (Naeem et al., lemma 2)."""
    ranks = np.arange(1, neighbours + 1)
    return float(1 - np.prod((references - ranks) / (references + samples - ranks)))


def precision(reference: np.ndarray, samples: np.ndarray) -> float:
    """The share of samples that lie in a neighbourhood of the reference (Kynkäänniemi et al., arXiv 1904.06991)."""
    edges = neighbourhoods(reference, NEIGHBOURS) - 1e-6
    return float(np.concatenate([(block >= edges).any(1) for block in _cosines(samples, reference)]).mean())


SetMetric = Callable[[np.ndarray, np.ndarray], float]


@dataclass(frozen=True)
class Jackknife:
    """Estimates a metric's error by computing it again without `left_out` of the GROUPS groups of both sets.

    Row i belongs to group i mod GROUPS. So two sets from the same seeds lose the same seeds, and the difference of
    their replicates is paired."""

    left_out: int

    def kept_groups(self) -> np.ndarray:
        """For each replicate, which groups it keeps: bool (replicates, GROUPS)."""
        if self.left_out == 1:
            return ~np.eye(GROUPS, dtype=bool)
        rng = np.random.default_rng(0)
        return np.array([rng.permutation(GROUPS) >= self.left_out for _ in range(SUBSETS)])

    def replicates(self, metric: SetMetric, reference: np.ndarray, samples: np.ndarray) -> np.ndarray:
        """The metric (replicates,) on each choice of groups."""
        reference_groups, sample_groups = np.arange(len(reference)) % GROUPS, np.arange(len(samples)) % GROUPS
        values = []
        for kept in self.kept_groups():
            values.append(metric(reference[kept[reference_groups]], samples[kept[sample_groups]]))
        return np.array(values)

    def variance(self, replicates: np.ndarray) -> float:
        """The variance of the metric on the whole sets (Shao and Wu, Annals of Statistics, 1989)."""
        return float((GROUPS - self.left_out) / self.left_out * replicates.var())

    def interval(self, value: float, replicates: np.ndarray, low: float = -np.inf) -> Estimate:
        """A value with its symmetric interval, cut at the metric's lower limit."""
        margin = QUANTILE * math.sqrt(self.variance(replicates))
        return Estimate(value, max(low, value - margin), value + margin)

    def share_interval(self, share: float, replicates: np.ndarray, rows: int) -> Estimate:
        """The interval of a proportion, such as precision. Near 0 and 1 the jackknife underestimates the error, so the
        result is at least as wide as Wilson's interval for `rows` independent samples."""
        symmetric, wilson = self.interval(share, replicates), wilson_interval(share * rows, rows)
        assert wilson  # a set is never empty
        return Estimate(share, max(0.0, min(symmetric.low, wilson.low)), min(1.0, max(symmetric.high, wilson.high)))


#: For the distances, which change smoothly with each row.
SMOOTH = Jackknife(left_out=1)
#: For metrics that count nearest neighbours. Leaving out one group overstates their error by up to a factor of two.
COUNTING = Jackknife(left_out=8)
