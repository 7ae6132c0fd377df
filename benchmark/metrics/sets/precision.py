"""Precision: how much of a set lies where the reference is. It drops when samples look strange."""

from __future__ import annotations

import numpy as np

from ...stats import t_interval
from ..common.diagnoses import FAR
from ..common.spec import MetricSpec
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
    """The share of samples that lie in a neighbourhood of the reference (Kynkäänniemi et al., arXiv 1904.06991)."""
    edges = neighbourhoods(reference, NEIGHBOURS) - TIE
    return float(np.concatenate([(block >= edges).any(1) for block in cosine_blocks(samples, reference)]).mean())


def precision_replicates(reference: np.ndarray, samples: np.ndarray, kept_groups: np.ndarray) -> np.ndarray:
    """`precision` for each choice of groups, from one pass over all pairs."""
    edges = neighbourhood_replicates(reference, kept_groups) - TIE
    widest, blocks = edges.min(0), []
    for cosines in cosine_blocks(samples, reference):
        rows, columns = np.nonzero(cosines >= widest)  # few pairs are close enough in any replicate
        close, is_inside = cosines[rows, columns], np.zeros((len(edges), len(cosines)), bool)
        for replicate, replicate_edges in enumerate(edges):
            is_inside[replicate, rows[close >= replicate_edges[columns]]] = True
        blocks.append(is_inside)
    is_kept = kept_rows(kept_groups, len(samples))
    return (np.concatenate(blocks, axis=1) & is_kept).sum(1) / is_kept.sum(1)
