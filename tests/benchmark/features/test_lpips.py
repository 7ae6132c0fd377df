"""LPIPS: what it refuses, and its label. metrics/test_references.py has its values."""

from pathlib import Path

import lpips
import numpy as np
import pytest
import torch

from pdmd.benchmark.features import lpips as ours
from pdmd.benchmark.features.lpips import Lpips


@pytest.fixture(scope="module")
def images() -> np.ndarray:
    """Three smooth colour images and one that is black and white, uint8 (4, 72, 64, 3)."""
    small = torch.from_numpy(np.random.default_rng(0).integers(0, 256, (3, 3, 9, 8)).astype(np.float32))
    smooth = torch.nn.functional.interpolate(small, size=(72, 64), mode="bicubic").clamp(0, 255).round()
    flat = np.zeros((1, 72, 64, 3), np.uint8)
    flat[:, :, 32:] = 255
    return np.concatenate([smooth.permute(0, 2, 3, 1).numpy().astype(np.uint8), flat])


def test_other_ranges_and_tiny_images_are_refused(random_weights, images) -> None:
    measured = Lpips(random_weights("alexnet"))
    for wrong in (images / 255, images.astype(np.float32) / 127.5 - 1, images.astype(np.int64), images[0]):
        with pytest.raises(ValueError, match="expected uint8 images"):
            measured.distances(wrong)
    with pytest.raises(ValueError, match="at least 32 pixels a side, the images are 64x31"):
        measured.distances(images[:, :31])


def test_nothing_random_passes_for_the_real_thing(random_weights, monkeypatch) -> None:
    measured = Lpips(random_weights("alexnet"))
    assert f"AlexNet (weights {measured.digest[:8]}), at 64x72" in measured.label(72, 64)
    monkeypatch.setitem(ours.RELEASED_TRUNKS, measured.digest[:8], "alex")  # as if this were torchvision's file
    assert "AlexNet (ImageNet)" in measured.label(72, 64)


@pytest.mark.parametrize("trunk", ours.TRUNKS)
def test_the_heads_are_read_as_torch_reads_them(trunk) -> None:
    """torch 2.16 opens their old format only by unpickling it, which pdmd does not do."""
    file = Path(lpips.__file__).parent / "weights" / f"v{ours.VERSION}" / f"{trunk}.pth"
    expected = torch.load(file, map_location="cpu", weights_only=False)
    torch.testing.assert_close(ours.read_heads(file), dict(expected), rtol=0, atol=0)
