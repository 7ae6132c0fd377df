"""Precision: how much of a set lies where the reference is. It drops when samples look strange."""

from __future__ import annotations

import numpy as np

from ...stats import t_interval
from ..common.spec import MetricSpec
from .coverage import NEIGHBOURS, neighbourhoods
from .pairs import cosine_blocks

SPEC = MetricSpec(
    unit="share of images",
    direction="higher",
    better="more images like the teacher's",
    worse="fewer images like the teacher's",
    interval=t_interval,
    network="dinov2",
)


def precision(reference: np.ndarray, samples: np.ndarray) -> float:
    """The share of samples that lie in a neighbourhood of the reference (Kynkäänniemi et al., arXiv 1904.06991)."""
    edges = neighbourhoods(reference, NEIGHBOURS) - 1e-6
    return float(np.concatenate([(block >= edges).any(1) for block in cosine_blocks(samples, reference)]).mean())
