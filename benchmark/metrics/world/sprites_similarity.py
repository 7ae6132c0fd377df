"""The metric `sprites_similarity` says how alike the images of one prompt are, in the built-in test world `sprites`.

It is the mean cosine of their embeddings over all pairs, and lower is more diverse. It is computed like DINOv3
similarity, with the world's small encoder in place of DINOv3.
"""

from ..common.inputs import SeedsView
from ..common.similarity import cosines
from ..common.spec import MetricSpec, bounded


def sprites_similarity(samples: SeedsView) -> float:
    return samples.mean_over_pairs(cosines(samples.network.embed(samples.images)))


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
