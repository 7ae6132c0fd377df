"""Fixtures for the tests of the benchmark."""

from __future__ import annotations

import functools
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch

from tests.support.browser import browser  # noqa: F401 (a fixture)
from tests.support.github_action import act, api  # noqa: F401 (fixtures)
from tests.support.published_networks import musiq_shapes
from tests.support.renderer import Renderer
from tests.support.versions import skip_without


@pytest.fixture
def parity() -> Callable[..., None]:
    """A function that compares the numbers of two implementations. It fails if the largest difference, divided by
    `scale`, is NaN or more than allowed."""

    def hold(what: str, ours: Any, theirs: Any, allowed: float, scale: float = 1.0) -> None:
        ours, theirs = np.asarray(ours), np.asarray(theirs)
        assert ours.shape == theirs.shape
        largest = np.abs(ours - theirs).max(initial=0.0) / scale
        assert largest <= allowed, what

    return hold


def random_tensors(network: str) -> dict[str, torch.Tensor]:
    """The tensors of a network's file at random: they say nothing, the arithmetic is the real one."""
    import timm
    import torchvision

    with torch.device("meta"):
        if network == "raft":
            shapes = torchvision.models.optical_flow.raft_large(weights=None).state_dict()
        elif network == "dinov3":
            shapes = timm.create_model("vit_small_patch16_dinov3_qkvb", num_classes=0).state_dict()
        elif network == "musiq":
            shapes = {f"opt/target/{name}": torch.empty(shape) for name, shape in musiq_shapes().items()}
        else:  # a trunk of LPIPS
            trunk = getattr(torchvision.models, network)().features.state_dict()
            shapes = {f"features.{name}": tensor for name, tensor in trunk.items()}
    generator, tensors = torch.Generator().manual_seed(0), {}
    for name, tensor in shapes.items():
        if not tensor.is_floating_point():
            tensors[name] = torch.zeros(tensor.shape, dtype=tensor.dtype)
            continue
        is_weight_of_norm = "norm" in name and name.endswith("weight") and tensor.ndim == 1
        is_scale = is_weight_of_norm or name.endswith(("scale", "running_var"))
        spread = (2 / max(50, tensor[0].numel())) ** 0.5
        tensors[name] = is_scale + spread * torch.randn(tensor.shape, generator=generator).clamp(-3, 3)
    return tensors


@pytest.fixture(scope="session")
def random_weights(tmp_path_factory) -> Callable[[str], Path]:
    """A function that returns a file with a network's `random_tensors`."""

    @functools.cache
    def file(network: str) -> Path:
        if network == "dinov3":
            skip_without(network)
        path = tmp_path_factory.mktemp(network) / "weights.pth"
        torch.save(random_tensors(network), path)
        return path

    return file


@pytest.fixture
def renderer() -> Renderer:
    return Renderer()


@pytest.fixture(scope="session")
def make_renderer() -> type[Renderer]:
    return Renderer
