"""How close one set of embeddings is to a reference set. docs/metrics.md defines the metrics.

Embeddings are rows of length 1. Intervals come from the delete-a-group jackknife over both sets, so they include the
luck of the reference's draw.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

import numpy as np
from scipy import special

from .stats import LEVEL

NEIGHBOURS = 5  # as Naeem et al. recommend for coverage (arXiv 2002.09797)
GROUPS = 20  # of the jackknife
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


def replicates(metric: SetMetric, reference: np.ndarray, samples: np.ndarray) -> np.ndarray:
    """The metric (GROUPS,) without each group of both sets in turn. Row i belongs to group i mod GROUPS, so two sets
    from the same seeds lose the same seeds, and the difference of their replicates is paired."""
    reference_groups, sample_groups = np.arange(len(reference)) % GROUPS, np.arange(len(samples)) % GROUPS
    values = [metric(reference[reference_groups != group], samples[sample_groups != group]) for group in range(GROUPS)]
    return np.array(values)


def with_interval(value: float, without_group: np.ndarray, low: float = -np.inf, high: float = np.inf) -> Estimate:
    """A value with the jackknife interval from its `replicates`, cut at the metric's limits."""
    error = np.sqrt((GROUPS - 1) * without_group.var())
    half = float(special.stdtrit(GROUPS - 1, (1 + LEVEL) / 2) * error)
    return Estimate(value, max(low, value - half), min(high, value + half))
