"""The kernel distance, as in KID, says how well a kernel test can tell a model's samples from a reference set.

Both sets are embeddings (n, d) of length 1, and the kernel of two embeddings is (1 + cosine)^3. The distance is the
squared maximum mean discrepancy (MMD): the kernel's mean within each set, minus twice its mean across the sets.
"""

import numpy as np

from ...stats import t_interval
from ..common.spec import FAR, MetricSpec
from .jackknife import GROUPS, kept_rows
from .pairs import cosine_blocks

SPEC = MetricSpec(
    unit="1000 x squared MMD",
    direction="lower",
    better="closer to the teacher",
    worse="further from the teacher",
    interval=t_interval,
    network="dinov2",
    max_margin=1000,
    diagnosis=FAR,
)


def kernel_distance(reference: np.ndarray, samples: np.ndarray) -> float:
    """Return 1000 times the unbiased squared MMD, with KID's kernel (Bińkowski et al., arXiv 1801.01401).

    Its expected value is 0 for two draws of one distribution, whatever their sizes.
    """
    across = _kernel_sum(reference, samples) / (len(reference) * len(samples))
    return 1000 * (_kernel_mean_within(reference) + _kernel_mean_within(samples) - 2 * across)


def _kernel_sum(a: np.ndarray, b: np.ndarray) -> float:
    """Return the kernel's sum over all pairs of a row of `a` and a row of `b`."""
    total = 0.0
    for cosines in cosine_blocks(a, b):
        base = 1 + cosines
        total += (base * base * base).sum(dtype=np.float64)
    return total


def _kernel_mean_within(a: np.ndarray) -> float:
    """Return the kernel's mean over all pairs of different rows of one set."""
    diagonal = ((1 + (a * a).sum(1, dtype=np.float64)) ** 3).sum()
    return float(_kernel_sum(a, a) - diagonal) / (len(a) * (len(a) - 1))


def paired_kernel_distance(twins: np.ndarray, samples: np.ndarray) -> float:
    """Return the kernel distance of two sets in which `twins[i]` and `samples[i]` come from the same noise.

    The kernel between each sample and its twin is left out, which makes the distance unbiased (Gretton et al., JMLR
    2012, lemma 6). Sharing the noise also lowers the variance: the more the samples resemble their twins, the less
    the distance depends on which noises were drawn.
    """
    between_twins = ((1 + (twins * samples).sum(1, dtype=np.float64)) ** 3).sum()
    across = float(_kernel_sum(twins, samples) - between_twins) / (len(samples) * (len(samples) - 1))
    return 1000 * (_kernel_mean_within(twins) + _kernel_mean_within(samples) - 2 * across)


def kernel_distance_replicates(reference: np.ndarray, samples: np.ndarray, kept_groups: np.ndarray) -> np.ndarray:
    """Return the jackknife's replicates of `kernel_distance` (replicates,), which give its confidence interval.

    Row i of each set belongs to group i % GROUPS, and a replicate is the distance with some groups left out of both
    sets. `kept_groups`, bool (replicates, GROUPS), says which groups each replicate keeps. The kernel is computed only
    once, and summed by group.
    """

    def kernel_sums(a: np.ndarray, b: np.ndarray) -> np.ndarray:
        """Return `_kernel_sum` over the rows that each replicate keeps (replicates,)."""
        by_group_of_b = []  # for each block of rows of `a`, their sums over each group of `b`: (rows, GROUPS)
        for cosines in cosine_blocks(a, b):
            base = 1 + cosines
            kernel = base * base * base
            by_group_of_b.append(np.stack([kernel[:, g::GROUPS].sum(1, dtype=np.float64) for g in range(GROUPS)], 1))
        by_row_of_a = kept_groups @ np.concatenate(by_group_of_b).T  # (replicates, len(a))
        return (by_row_of_a * kept_rows(kept_groups, len(a))).sum(1)

    def means_within(a: np.ndarray) -> np.ndarray:
        """Return `_kernel_mean_within` of the rows that each replicate keeps (replicates,)."""
        is_kept = kept_rows(kept_groups, len(a))
        kernel_with_itself = (1 + (a * a).sum(1, dtype=np.float64)) ** 3
        diagonal = is_kept @ kernel_with_itself
        counts = is_kept.sum(1)
        return (kernel_sums(a, a) - diagonal) / (counts * (counts - 1))

    pairs = kept_rows(kept_groups, len(reference)).sum(1) * kept_rows(kept_groups, len(samples)).sum(1)
    return 1000 * (means_within(reference) + means_within(samples) - 2 * kernel_sums(reference, samples) / pairs)
