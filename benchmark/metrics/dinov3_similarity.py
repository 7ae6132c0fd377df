"""DINOv3 similarity says how much the images of one prompt look like each other. It is one of the paper's four metrics.

A prompt is sampled with several seeds, and DINOv3 (features/dino.py) embeds each image. The prompt's value is the mean
cosine over all pairs of those embeddings. Lower is more diverse.
"""

from .common.inputs import SeedsView
from .common.similarity import cosines
from .common.spec import ALIKE, MetricSpec, bounded


def dinov3_similarity(samples: SeedsView) -> float:
    embeddings = samples.network.embed(samples.images)
    similarity = samples.mean_over_pairs(cosines(embeddings))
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
