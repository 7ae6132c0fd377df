"""Coverage: how much of the reference a set reaches. It drops when modes are lost."""

from __future__ import annotations

import numpy as np

from ...stats import t_interval
from ..common.spec import MetricSpec
from .pairs import cosine_blocks

NEIGHBOURS = 5  # as Naeem et al. recommend for coverage (arXiv 2002.09797)
SPEC = MetricSpec(
    unit="share of the reference",
    direction="higher",
    better="more of the teacher's variety",
    worse="less of the teacher's variety",
    interval=t_interval,
    network="dinov2",
)


def neighbourhoods(reference: np.ndarray, neighbours: int) -> np.ndarray:
    """The cosine (n,) of each row with its k-th nearest other row. Whatever is closer lies in its neighbourhood."""
    rank = -neighbours - 1  # the nearest row is the row itself
    return np.concatenate([np.partition(block, rank, axis=1)[:, rank] for block in cosine_blocks(reference, reference)])


def covered(reference: np.ndarray, samples: np.ndarray, neighbours: int = NEIGHBOURS) -> np.ndarray:
    """For each row of the reference, whether a sample lies in its neighbourhood, bool (n,)."""
    nearest = np.concatenate([block.max(1) for block in cosine_blocks(reference, samples)])
    return nearest >= neighbourhoods(reference, neighbours) - 1e-6  # copies tie, up to rounding


def coverage(reference: np.ndarray, samples: np.ndarray) -> float:
    """The share of the reference's neighbourhoods that hold a sample (Naeem et al., arXiv 2002.09797)."""
    return float(covered(reference, samples).mean())


def expected_coverage(references: int, samples: int, neighbours: int) -> float:
    """The coverage to expect if both sets are independent draws of one distribution (Naeem et al., lemma 2)."""
    ranks = np.arange(1, neighbours + 1)
    return float(1 - np.prod((references - ranks) / (references + samples - ranks)))
