"""The weights and latents of stock pipelines, to compare two ways of loading a model."""

import torch
from torch import Tensor, nn

from pdmd.sample import Guided
from tests.support.stock_pipelines import PROMPTS

Tensors = dict[str, Tensor]


def weights(pipeline) -> Tensors:
    """Copies of the parameters of the denoiser and the text encoders."""
    copies = {}
    for part, net in pipeline.components.items():
        if isinstance(net, nn.Module) and part != "vae":
            copies |= {f"{part}.{name}": p.detach().clone() for name, p in net.named_parameters()}
    return {name.replace("text_model.", ""): x for name, x in copies.items()}


def latents(teacher) -> torch.Tensor:
    return Guided(teacher, steps=2).latents(PROMPTS[:1], [0])


def assert_same(ours: torch.Tensor, expected: torch.Tensor) -> None:
    assert (ours - expected).abs().max() < 1e-4 * expected.abs().max()
