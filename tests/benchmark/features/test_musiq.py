"""MUSIQ: exact cases of its patches, of its preprocessing, and of the mean over frames."""

import numpy as np
import pytest
import torch

from pdmd.benchmark.features import musiq
from pdmd.benchmark.features.musiq import Musiq
from tests.support.published_networks import write_musiq


@pytest.fixture(scope="module")
def network(random_weights) -> Musiq:
    return Musiq(random_weights("musiq"))


def frames(height: int, width: int, count: int = 1) -> np.ndarray:
    return np.random.default_rng(0).integers(0, 256, (count, height, width, 3), dtype=np.uint8)


def test_patches_cover_the_image_at_three_sizes() -> None:
    image = torch.arange(3 * 96 * 160.0).reshape(1, 3, 96, 160)
    seen, places, sizes = musiq.patches(image)
    assert torch.bincount(sizes).tolist() == [5 * 7, 8 * 12, 3 * 5]  # of 134 x 224, 230 x 384, 96 x 160 pixels
    assert torch.equal(seen[0, -15], image[0, :, :32, :32])
    assert torch.equal(seen[0, -1], image[0, :, 64:, 128:])
    assert places[-15:].tolist() == [10 * y + x for y in (0, 3, 6) for x in (0, 2, 4, 6, 8)]


def test_an_odd_image_is_padded_around() -> None:
    seen, _, _ = musiq.patches(torch.ones(1, 3, 33, 30))
    first, second = seen[0, -2], seen[0, -1]  # 33 rows are two patches: 15 rows of zeros above, 16 below
    assert first[0].sum() == 17 * 30
    assert second[0].sum() == 16 * 30


def test_large_frames_are_shrunk_as_in_vbench() -> None:
    assert musiq.shrunk(torch.ones(1, 3, 480, 832)).shape == (1, 3, 295, 512)
    small = torch.rand(1, 3, 512, 100)
    assert musiq.shrunk(small) is small


@pytest.mark.integration
def test_a_clip_scores_the_mean_of_its_frames(network, monkeypatch) -> None:
    clip = frames(64, 96, 2)
    alone = [network.quality(frame[None]) for frame in clip]
    monkeypatch.setattr(musiq, "BATCH", 1)
    assert network.quality(clip) == pytest.approx(np.mean(alone), abs=1e-6)
    assert np.std(alone) > 1e-5


@pytest.mark.integration
def test_the_published_layout_gives_the_scores_of_the_authors_network(tmp_path) -> None:
    """google-research's model gave these scores with flax 0.3.3, for this file and for the patches of these frames,
    with VBench's GELU and standard deviation."""
    network = Musiq(write_musiq(tmp_path / "spaq_ckpt.npz"))
    for height, width, score in (64, 96, 48.69469), (50, 33, 49.00213):
        frame = np.random.RandomState(height).randint(0, 256, (1, height, width, 3), np.uint8)
        assert 100 * network.quality(frame) == pytest.approx(score, abs=1e-3)
