"""DINOv3 similarity: how much the images of one prompt look like each other. One of the paper's four metrics.

It is the mean cosine of DINOv3's embeddings (features/dino.py) over all pairs of a prompt's images. Lower is more
diverse.
"""

from __future__ import annotations

from .common.arithmetic import pair_mean
from .common.diagnoses import ALIKE
from .common.inputs import SeedsView
from .common.similarity import cosines
from .common.spec import MetricSpec, bounded


def dinov3_similarity(samples: SeedsView) -> float:
    embeddings = samples.network.embed(samples.images)
    similarity = pair_mean(cosines(embeddings))
    samples.dinov3_embeddings.extend(embeddings)  # `dinov3_likeness` compares them with those of another result
    return similarity


SPEC = MetricSpec(
    unit="mean cosine of pairs",
    direction="lower",
    better="more diverse",
    worse="less diverse",
    interval=bounded(-1, 1),
    network="dinov3",
    title="DINOv3 similarity",
    ends=("least diverse", "most diverse"),
    of_seeds=dinov3_similarity,
    diagnosis=ALIKE,
)
