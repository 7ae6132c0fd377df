"""The metric `prompts_alike` finds students that show the same scene for every prompt.

It is the mean cosine of DINOv2's embeddings over all pairs of samples from different prompts, and rises towards 1 for
such a student. The value depends on which prompts are included. So SPEC has no formula, and the metric is only computed
when two results are compared, over the prompts that both have.
"""

from collections.abc import Sequence

import numpy as np

from ..common.similarity import BySeed, seed_means
from ..common.spec import ALIKE, MetricSpec, bounded


def prompts_alike(samples: Sequence[BySeed]) -> np.ndarray:
    """Return a value for each of n > 2 prompts, float64 (n,), whose mean is the metric.

    The obvious value for a prompt is its mean cosine with the other prompts. But each pair belongs to two prompts, so
    those values would spread half as much as they should, and give too narrow an interval. This returns the jackknife's
    pseudo-values instead, which have the same mean and the right spread.
    """
    means, n = seed_means(samples), len(samples)
    # Each prompt's mean cosine with the other prompts: the sum over all prompts, without the prompt itself.
    rows = (means @ means.sum(axis=0) - (means**2).sum(axis=1)) / (n - 1)
    return (2 * (n - 1) * rows - n * rows.mean()) / (n - 2)


SPEC = MetricSpec(
    unit="mean cosine of different prompts",
    direction="lower",
    better="more different",
    worse="more similar",
    interval=bounded(-1, 1),
    network="dinov2",
    title="similarity of prompts",
    diagnosis=ALIKE,
    secondary=True,
)
