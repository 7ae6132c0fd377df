"""The metric `seeds_alike` finds students that show the same scene for every seed of a prompt.

It is the mean cosine of DINOv2's embeddings over all pairs of one prompt's samples, and rises towards 1 for such a
student. When two results are compared, it must be taken over the samples that both have. So SPEC has no formula, and
the comparison computes the metric.
"""

from collections.abc import Sequence

import numpy as np

from ..common.arithmetic import pair_mean
from ..common.similarity import BySeed, cosines
from ..common.spec import ALIKE, MetricSpec, bounded


def seeds_alike(prompts: Sequence[BySeed]) -> np.ndarray:
    """Return the value of each prompt, float64 (n,), from the embeddings of its samples by seed."""
    values = []
    for by_seed in prompts:
        values.append(pair_mean(cosines(np.stack([*by_seed.values()]))))
    return np.array(values)


SPEC = MetricSpec(
    unit="mean cosine of pairs",
    direction="lower",
    better="more different",
    worse="more similar",
    interval=bounded(-1, 1),
    network="dinov2",
    title="similarity of seeds",
    diagnosis=ALIKE,
)
