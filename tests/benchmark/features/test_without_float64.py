"""No network of a metric makes float64 on its device, because many laptops are Macs."""

import numpy as np
import pytest

from pdmd.benchmark.features.dino import Dinov3
from pdmd.benchmark.features.lpips import Lpips
from pdmd.benchmark.features.musiq import Musiq
from pdmd.benchmark.features.raft import Raft
from pdmd.benchmark.features.sprites import SpritesEncoder
from tests.support.without_float64 import WithoutFloat64

IMAGES = np.random.default_rng(0).integers(0, 256, (2, 64, 64, 3), dtype=np.uint8)
NETWORKS = {
    "alexnet": (Lpips, lambda network: network.distances(IMAGES)),
    "musiq": (Musiq, lambda network: network.quality(IMAGES[:1])),
    "dinov3": (Dinov3, lambda network: network.embed(IMAGES[:1])),
    "raft": (Raft, lambda network: next(network.pairs(IMAGES)).flow),
}


@pytest.mark.integration
@pytest.mark.parametrize("name", NETWORKS)
def test_a_published_network(name, random_weights):
    network_class, measure = NETWORKS[name]
    network = network_class(random_weights(name))
    with WithoutFloat64():
        assert np.isfinite(measure(network)).all()


def test_the_built_in_encoder():
    encoder = SpritesEncoder()
    with WithoutFloat64():
        assert encoder.distances(IMAGES).shape == (2, 2)
