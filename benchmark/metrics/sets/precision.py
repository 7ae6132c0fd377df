"""Precision says how many of a model's samples lie where a reference set is, such as the teacher's images.

Both sets are embeddings (n, d) of length 1. Each row of the reference has a neighbourhood, which reaches as far as its
fifth nearest neighbour in the reference (coverage.py). Precision is the share of the samples that lie in any
neighbourhood, so it drops when samples look strange. A neighbourhood's edge is given as a cosine, and whatever has a
larger cosine lies inside.
"""

import numpy as np

from ...stats import t_interval
from ..common.spec import FAR, MetricSpec
from .coverage import NEIGHBOURS, TIE, neighbourhood_replicates, neighbourhoods
from .jackknife import kept_rows
from .pairs import cosine_blocks

SPEC = MetricSpec(
    unit="share of images",
    direction="higher",
    better="more images like the teacher's",
    worse="fewer images like the teacher's",
    interval=t_interval,
    network="dinov2",
    diagnosis=FAR,
)


def precision(reference: np.ndarray, samples: np.ndarray) -> float:
    """Return the share of samples that lie in a neighbourhood of the reference (Kynkäänniemi et al., arXiv
    1904.06991)."""
    edges = neighbourhoods(reference, NEIGHBOURS) - TIE  # so that a sample on an edge is inside despite rounding
    return float(np.concatenate([(block >= edges).any(1) for block in cosine_blocks(samples, reference)]).mean())


def precision_replicates(reference: np.ndarray, samples: np.ndarray, kept_groups: np.ndarray) -> np.ndarray:
    """Return the `precision` of each replicate (replicates,), without computing the pairs again for each replicate."""
    edges = neighbourhood_replicates(reference, kept_groups) - TIE  # (replicates, rows of the reference)
    # `widest` is each neighbourhood's widest edge in any replicate. `blocks` collects `is_inside` for each block of
    # samples, because the cosines are computed a block at a time.
    widest, blocks = edges.min(0), []
    for cosines in cosine_blocks(samples, reference):
        # Few pairs are close enough in any replicate, so only those are checked. Rows are samples, and columns are
        # neighbourhoods. `is_inside` (replicates, samples) says whether a sample lies in any neighbourhood.
        rows, columns = np.nonzero(cosines >= widest)
        close, is_inside = cosines[rows, columns], np.zeros((len(edges), len(cosines)), bool)
        for replicate, replicate_edges in enumerate(edges):
            is_inside[replicate, rows[close >= replicate_edges[columns]]] = True
        blocks.append(is_inside)
    is_kept = kept_rows(kept_groups, len(samples))
    return (np.concatenate(blocks, axis=1) & is_kept).sum(1) / is_kept.sum(1)
