"""DINOv3 similarity against cases worked out by hand. features/test_dino.py tests the network."""

from types import SimpleNamespace

import numpy as np
import pytest

from pdmd.benchmark.metrics.common.inputs import SeedsView
from pdmd.benchmark.metrics.common.similarity import cosines
from pdmd.benchmark.metrics.dinov3_similarity import dinov3_similarity


def test_cosines_against_known_angles() -> None:
    angles = np.deg2rad([0, 60, 180])
    found = cosines(np.stack([np.cos(angles), np.sin(angles)], axis=1).astype(np.float32))
    np.testing.assert_allclose(found, [[1, 0.5, -1], [0.5, 1, -0.5], [-1, -0.5, 1]], atol=1e-6)
    for wrong in (np.zeros((2, 3)), np.ones((2, 3)), np.full((2, 3), np.nan)):
        with pytest.raises(ValueError, match="length 1"):
            cosines(wrong)


def test_it_is_the_mean_cosine_of_all_pairs_and_keeps_the_embeddings() -> None:
    embeddings = np.array([[1, 0], [0, 1], [-1, 0]], np.float32)
    samples = SeedsView("", np.zeros((3, 8, 8, 3), np.uint8), SimpleNamespace(embed=lambda images: embeddings))
    assert dinov3_similarity(samples) == pytest.approx(-1 / 3)
    np.testing.assert_array_equal(samples.dinov3_embeddings, embeddings)
