"""Coverage says how much of a reference set, such as the teacher's images, a model's samples reach.

Both sets are embeddings (n, d) of length 1. Each row of the reference has a neighbourhood, which reaches as far as its
fifth nearest neighbour in the reference. Coverage is the share of these neighbourhoods that hold a sample, so it drops
when modes are lost. A neighbourhood's edge is given as a cosine, and whatever has a larger cosine lies inside.

The functions from `coverage_replicates` on serve the metric's confidence interval, which comes from the jackknife. Row
i of each set belongs to group i % GROUPS, and a "replicate" is the coverage with some groups left out of both sets.
`kept_groups`, bool (replicates, GROUPS), says which groups each replicate keeps.
"""

import numpy as np

from ...stats import t_interval
from ..common.spec import FAR, MetricSpec
from .jackknife import GROUPS, kept_rows
from .pairs import cosine_blocks

NEIGHBOURS = 5  # as Naeem et al. recommend for coverage (arXiv 2002.09797)
TIE = 1e-6  # the cosines of copies differ by less
SPEC = MetricSpec(
    unit="share of the reference",
    direction="higher",
    better="more of the teacher's variety",
    worse="less of the teacher's variety",
    interval=t_interval,
    network="dinov2",
    diagnosis=FAR,
)


def coverage(reference: np.ndarray, samples: np.ndarray) -> float:
    """Return the share of the reference's neighbourhoods that hold a sample (Naeem et al., arXiv 2002.09797)."""
    return float(covered(reference, samples).mean())


def neighbourhoods(reference: np.ndarray, neighbours: int) -> np.ndarray:
    """Return the edge of each row's neighbourhood (n,): the row's cosine with its `neighbours`-th nearest other row."""
    rank = -neighbours - 1  # counted from the largest cosine, which is that of the row with itself
    return np.concatenate([np.partition(block, rank, axis=1)[:, rank] for block in cosine_blocks(reference, reference)])


def covered(reference: np.ndarray, samples: np.ndarray, neighbours: int = NEIGHBOURS) -> np.ndarray:
    """Return for each row of the reference whether a sample lies in its neighbourhood, bool (n,)."""
    nearest = np.concatenate([block.max(1) for block in cosine_blocks(reference, samples)])
    return nearest >= neighbourhoods(reference, neighbours) - TIE


def expected_coverage(references: int, samples: int, neighbours: int) -> float:
    """Return the coverage to expect if two sets of these sizes are independent draws of one distribution (Naeem et al.,
    lemma 2)."""
    ranks = np.arange(1, neighbours + 1)
    return float(1 - np.prod((references - ranks) / (references + samples - ranks)))


def coverage_replicates(reference: np.ndarray, samples: np.ndarray, kept_groups: np.ndarray) -> np.ndarray:
    """Return the `coverage` of each replicate (replicates,), without computing the pairs again for each replicate."""
    nearest = _nearest_in_groups(reference, samples, 1)[..., 0]  # each row's nearest sample in each group
    values = []
    for is_kept, edges in zip(kept_groups, neighbourhood_replicates(reference, kept_groups), strict=True):
        is_covered = nearest[:, is_kept].max(1) >= edges - TIE
        values.append(is_covered.sum() / np.isfinite(edges).sum())  # only the rows that are kept have finite edges
    return np.array(values)


def neighbourhood_replicates(reference: np.ndarray, kept_groups: np.ndarray) -> np.ndarray:
    """Return the edges of the `neighbourhoods` in each replicate (replicates, n).

    A row that a replicate leaves out has an infinite edge, so that nothing lies in its neighbourhood.
    """
    rank = -NEIGHBOURS - 1  # counted from the largest cosine, which is that of the row with itself
    nearest = _nearest_in_groups(reference, reference, -rank)
    edges = []
    for is_kept in kept_groups:
        candidates = nearest[:, is_kept].reshape(len(reference), -1)  # each row's largest cosines in the kept groups
        edges.append(np.partition(candidates, rank, axis=1)[:, rank])
    return np.where(kept_rows(kept_groups, len(reference)), edges, np.inf)


def _nearest_in_groups(a: np.ndarray, b: np.ndarray, count: int) -> np.ndarray:
    """Return the `count` largest cosines of each row of `a` with each group of `b`, as (len(a), GROUPS, count).

    Row i of `b` is in group i % GROUPS. If a group has fewer rows than `count`, the remaining values are minus
    infinity.
    """
    blocks = []
    for cosines in cosine_blocks(a, b):
        nearest = np.full((len(cosines), GROUPS, count), -np.inf, cosines.dtype)
        for group in range(GROUPS):
            largest = np.sort(cosines[:, group::GROUPS], axis=1)[:, -count:]
            nearest[:, group, : largest.shape[1]] = largest
        blocks.append(nearest)
    return np.concatenate(blocks)
