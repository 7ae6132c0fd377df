"""LPIPS: equal to the lpips package on every pair."""

from __future__ import annotations

import functools
import itertools
import warnings

import lpips
import numpy as np
import pytest
import torch
import torchvision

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


@pytest.mark.integration
@pytest.mark.parametrize(("net", "name"), [("alex", "alexnet"), ("vgg", "vgg16")])
def test_every_pair_equals_the_package(net: str, name: str, images, random_weights, monkeypatch, parity) -> None:
    plain = functools.partial(torchvision.models.vgg16, init_weights=False)  # seconds faster to build
    monkeypatch.setattr(lpips.pretrained_networks.tv, "vgg16", plain)
    with warnings.catch_warnings(), torch.random.fork_rng(devices=[]):
        warnings.simplefilter("ignore")
        reference = lpips.LPIPS(net=net, pnet_rand=True, verbose=False).requires_grad_(False)
    convolutions = [m for m in reference.net.modules() if isinstance(m, torch.nn.Conv2d)]
    tensors = list(torch.load(random_weights(name)).values())
    for convolution, weight, bias in zip(convolutions, tensors[::2], tensors[1::2], strict=True):
        convolution.weight.data, convolution.bias.data = weight, bias
    images = images if net == "alex" else images[1:]
    x = torch.from_numpy(images).permute(0, 3, 1, 2) / 127.5 - 1
    measured = Lpips(random_weights(name))
    assert measured.trunk == net
    distances = measured.distances(images)
    pairs = list(itertools.combinations(range(len(images)), 2))
    expected = [reference(x[i : i + 1], x[j : j + 1]).item() for i, j in pairs]
    parity(f"LPIPS of {len(pairs)} pairs: the lpips package, {net}", [distances[p] for p in pairs], expected, 1e-6)
    assert min(expected) > 0.01
    np.testing.assert_array_equal(distances, distances.T)
    assert not distances.diagonal().any()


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
    monkeypatch.setitem(ours.RELEASED, measured.digest[:8], "alex")  # as if this were torchvision's file
    assert "AlexNet (ImageNet)" in measured.label(72, 64)
