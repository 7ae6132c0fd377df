"""Sprites similarity: the mean cosine of embeddings over all pairs of a prompt's images. Lower is more diverse.

It is computed like DINOv3 similarity, with the built-in world's small encoder in place of DINOv3.
"""

from __future__ import annotations

from ..common.arithmetic import pair_mean
from ..common.inputs import SeedsView
from ..common.similarity import cosines
from ..common.spec import MetricSpec, bounded


def sprites_similarity(samples: SeedsView) -> float:
    return pair_mean(cosines(samples.network.embed(samples.images)))


SPEC = MetricSpec(
    unit="mean cosine of pairs",
    direction="lower",
    better="more diverse",
    worse="less diverse",
    interval=bounded(-1, 1),
    network="sprites",
    world=True,
    of_seeds=sprites_similarity,
)
