"""Writes a Stable Diffusion pipeline as one checkpoint, in the names of the original code. diffusers reads it back."""

import re
from typing import Any

import torch
from diffusers import FluxPipeline, StableDiffusionPipeline, StableDiffusionXLPipeline
from torch import Tensor

from pdmd.teachers.adapters.original_names import original_name

CLASSES = {"sd15": StableDiffusionPipeline, "sdxl": StableDiffusionXLPipeline, "flux1": FluxPipeline}

#: From diffusers' names of the autoencoder's layers to the original ones, in this order.
AUTOENCODER = {
    r"down_blocks\.(\d)\.resnets": r"down.\1.block", r"down_blocks\.(\d)\.downsamplers\.0": r"down.\1.downsample",
    r"up_blocks\.(\d)\.resnets": lambda level: f"up.{3 - int(level[1])}.block",
    r"up_blocks\.(\d)\.upsamplers\.0": lambda level: f"up.{3 - int(level[1])}.upsample",
    r"mid_block\.resnets\.(\d)": lambda block: f"mid.block_{int(block[1]) + 1}",
    r"mid_block\.attentions\.0": "mid.attn_1", "group_norm": "norm", r"to_out\.0": "proj_out", r"to_([qkv])": r"\1",
    "conv_shortcut": "nin_shortcut", "conv_norm_out": "norm_out",
}  # fmt: skip
#: From transformers' names of CLIP's layers to OpenCLIP's.
OPEN_CLIP = {
    r"text_model\.": "", r"embeddings\.position_embedding\.weight": "positional_embedding", r"embeddings\.": "",
    r"encoder\.layers": "transformer.resblocks", "final_layer_norm": "ln_final", r"layer_norm(\d)": r"ln_\1",
    "fc1": "c_fc", "fc2": "c_proj", "self_attn": "attn",
}  # fmt: skip


def renamed(name: str, rules: dict[str, Any]) -> str:
    for pattern, replacement in rules.items():
        name = re.sub(pattern, replacement, name)
    return name


def original_checkpoint(pipeline: Any) -> dict[str, Tensor]:
    """The tensors of SD 1.5's or SDXL's single file."""
    tensors = {}
    for name, x in pipeline.unet.state_dict().items():
        tensors[f"model.diffusion_model.{original_name(pipeline.unet, name)}"] = x
    for name, x in pipeline.vae.state_dict().items():
        is_attention_matrix = "attentions" in name and x.ndim == 2  # the original has convolutions
        tensors[f"first_stage_model.{renamed(name, AUTOENCODER)}"] = x[..., None, None] if is_attention_matrix else x
    is_xl = hasattr(pipeline, "text_encoder_2")
    prefix = "conditioner.embedders.0" if is_xl else "cond_stage_model"
    for name, x in pipeline.text_encoder.state_dict().items():
        tensors[f"{prefix}.transformer.text_model.{name.removeprefix('text_model.')}"] = x
    if is_xl:
        tensors |= {
            f"conditioner.embedders.1.model.{name}": x for name, x in open_clip(pipeline.text_encoder_2).items()
        }
    return {name: x.contiguous() for name, x in tensors.items()}


def open_clip(encoder: Any) -> dict[str, Tensor]:
    """OpenCLIP has one layer for queries, keys and values, and its projection is transposed."""
    tensors = {renamed(name, OPEN_CLIP): x for name, x in encoder.state_dict().items()}
    tensors["text_projection"] = tensors.pop("text_projection.weight").T
    for name in [name for name in tensors if ".q_proj." in name]:
        fused = torch.cat([tensors.pop(name.replace("q_proj", f"{part}_proj")) for part in "qkv"])
        tensors[name.replace("q_proj.", "in_proj_")] = fused
    return tensors
