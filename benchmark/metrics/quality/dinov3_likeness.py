"""The metric `dinov3_likeness` says how similar a student's images are to the base model's images of the same prompt.

A student that ignores its prompt can be as diverse as its base, and only this metric notices. The student's value is
held against the base's `dinov3_similarity`, which says how similar the base's images are to each other.

This needs both results, so SPEC has no formula. A comparison computes the metric (judging/align/embedding_values.py).
"""

import numpy as np

from ..common.arithmetic import mean
from ..common.similarity import BySeed
from ..common.spec import OFF_PROMPT, MetricSpec, bounded


def likeness(ours: BySeed, base: BySeed) -> float:
    """Return the mean cosine between the student's embeddings for one prompt (`ours`) and the base's, both by seed.

    Pairs from the same seed are left out. They come from the same noise, which no two images of one model do. Raises
    ValueError if no pair remains.
    """
    pair_cosines = []
    for seed, embedding in ours.items():
        for base_seed, base_embedding in base.items():
            if seed != base_seed:
                pair_cosines.append(float(np.dot(embedding.astype(np.float64), base_embedding)))
    return mean(pair_cosines)


SPEC = MetricSpec(
    unit="mean cosine with the base's images",
    direction="higher",
    better="more like the base",
    worse="less like the base",
    interval=bounded(-1, 1),
    network="dinov3",
    title="DINOv3 similarity to the base",
    when_low="the images show what the base does not show for this prompt",
    diagnosis=OFF_PROMPT,
    secondary=True,
)
