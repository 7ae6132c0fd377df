"""A teacher of each kind for the matrix, with random weights.

As in a published model, the transformer's blocks and the text encoder are most of the memory. So it shows if a run
holds a network too many on a GPU. The samples have only a few tokens, which keeps the runs quick.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import diffusers
import torch
from safetensors.torch import load_file

from tests.support import stock_pipelines, tiny_pipelines

from .whole_run import CLIP, CLIP_FROM_IMAGE, IMAGE

#: Two steps keep the teacher's validation samples quick.
SETTINGS = {"domain": "open", "steps": 2, "height": 32, "width": 32}
#: The size of the large text encoder, as a share of one transformer's size.
ENCODER_SHARE = 0.25


@dataclass(frozen=True)
class Kind:
    """A kind of teacher.

    write        writes its tiny pipeline into a folder
    transformer  what enlarges its transformers, as keys of their configuration
    sampling     the arguments of `whole_run.sample` for its student
    encoder      its large text encoder
    """

    write: Callable[..., Path]
    transformer: dict[str, Any]
    sampling: tuple[str, ...]
    encoder: str = "text_encoder"


WAN = {"num_layers": 4, "num_attention_heads": 16, "ffn_dim": 2048}
#: Narrow heads shrink the tables of positions, which the estimate leaves out because they are only megabytes.
QWEN_IMAGE = {"num_layers": 4, "num_attention_heads": 24, "attention_head_dim": 8, "axes_dims_rope": [4, 2, 2]}
KINDS = {
    "wan2.1": Kind(tiny_pipelines.wan21, WAN, CLIP),
    "wan2.2": Kind(partial(tiny_pipelines.wan_two, boundary=0.875), WAN, CLIP),
    "wan2.2-i2v": Kind(partial(tiny_pipelines.wan22_i2v, boundary=0.9), WAN, CLIP_FROM_IMAGE),
    "qwen-image": Kind(tiny_pipelines.qwen_image, QWEN_IMAGE, IMAGE),
    "flux1": Kind(
        partial(stock_pipelines.save, stock_pipelines.flux1),
        {"num_layers": 3, "num_single_layers": 3, "num_attention_heads": 10},
        IMAGE,
        "text_encoder_2",
    ),
}


def write_teacher(name: str, folder: Path) -> Path:
    kind = KINDS[name]
    kind.write(folder, **SETTINGS)
    with torch.random.fork_rng():
        torch.manual_seed(0)
        for part in sorted(folder.glob("transformer*")):
            config = json.loads((part / "config.json").read_text()) | kind.transformer
            net = getattr(diffusers, config["_class_name"]).from_config(config)
            net.save_pretrained(part)
    tiny_pipelines.enlarge_vocabulary(folder / kind.encoder, ENCODER_SHARE * 2 * net.num_parameters())
    return folder


def transformer_bytes(folder: Path, dtype: str) -> int:
    """The bytes of the weights of a teacher's first transformer in this dtype."""
    weights = load_file(folder / "transformer/diffusion_pytorch_model.safetensors")
    return sum(x.numel() for x in weights.values()) * getattr(torch, dtype).itemsize
