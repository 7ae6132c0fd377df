"""Finds the layers of a diffusers network by the names that other programs give them in LoRA files."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from itertools import product
from typing import Any

import torch
from diffusers import UNet2DConditionModel
from diffusers.loaders.single_file_model import SINGLE_FILE_LOADABLE_CLASSES
from torch import Tensor, nn

MAX_WORDS = 12  # the most words in a layer name for which each underscore is also tried as a dot
#: The prefix of a text encoder's layers, in the names of kohya's scripts or of diffusers, with the encoder's number.
TEXT_ENCODER = re.compile(r"lora_te(\d?)_|text_encoder(?:_(\d))?\.")
#: The names of a U-Net's layers in Stable Diffusion's original code, which kohya's scripts use for SDXL: those outside
#: of its blocks, and those inside a residual block.
ORIGINAL_OUTER = {
    "conv_in": "input_blocks.0.0", "conv_norm_out": "out.0", "conv_out": "out.2",
    "time_embedding.linear_1": "time_embed.0", "time_embedding.linear_2": "time_embed.2",
    "add_embedding.linear_1": "label_emb.0.0", "add_embedding.linear_2": "label_emb.0.2",
}  # fmt: skip
ORIGINAL_RESIDUAL = {
    "norm1": "in_layers.0", "conv1": "in_layers.2", "time_emb_proj": "emb_layers.1", "norm2": "out_layers.0",
    "conv2": "out_layers.3", "conv_shortcut": "skip_connection",
}  # fmt: skip


class LayerNames:
    """The parameters of a denoiser, by the names that a file may give their layers."""

    def __init__(self, net: Any) -> None:
        self.class_name = type(net).__name__
        # PEFT wraps adapted layers
        self.parameters = {name.replace(".base_layer.", "."): p for name, p in net.named_parameters()}
        #: Each parameter's name, by its spellings with underscores for dots.
        self.names = {name.replace(".", "_"): name for name in self.parameters}
        if isinstance(net, UNet2DConditionModel):
            self.names |= {original_name(net, name).replace(".", "_"): name for name in self.parameters}

    def targets(self, layer: str, part: str, count: int) -> dict[str, Tensor]:
        """The parameters that a file's layer of `count` rows maps to, each with the indices of its rows in that layer.

        The layer may have its diffusers name or its name in the original model, where queries, keys and values are
        fused. Raises UnknownLayer if the network has no such layer.
        """
        rows = torch.arange(count)
        for name in (f"{layer}.{part}", layer):  # some parameters belong to no layer
            if parameter := self.names.get(name.replace(".", "_")):
                return {parameter: rows}
        for spelling in _spellings(layer):
            for name in (f"{spelling}.{part}", spelling):
                converted = self._converted(name, rows)
                if converted.keys() <= self.parameters.keys() and sum(map(len, converted.values())) == count:
                    return converted
        raise UnknownLayer(f"the transformer has no layer {layer}")

    def _converted(self, name: str, rows: Tensor) -> dict[str, Tensor]:
        """What diffusers makes of one tensor of an original checkpoint; empty if it does not know the name."""
        try:
            return dict(SINGLE_FILE_LOADABLE_CLASSES[self.class_name]["checkpoint_mapping_fn"]({name: rows}))
        except (LookupError, TypeError, ValueError, StopIteration):  # some converters need a whole checkpoint
            return {}


class UnknownLayer(ValueError):  # noqa: N818 - says what is wrong
    """A file names a layer that the network does not have."""


def _spellings(layer: str) -> Iterator[str]:
    """The layer's name. If its dots were written as underscores, every name that it could stand for."""
    words = layer.split("_")
    if "." in layer or len(words) > MAX_WORDS:
        yield layer
        return
    for marks in product("_.", repeat=len(words) - 1):
        yield "".join(word + mark for word, mark in zip(words, (*marks, ""), strict=True))


def original_name(unet: Any, name: str) -> str:
    """A U-Net's parameter in Stable Diffusion's original code, which numbers the blocks of all resolutions in a row."""
    layer, _, part = name.rpartition(".")
    inside = re.fullmatch(r"(down_blocks|mid_block|up_blocks)\.(?:(\d+)\.)?(\w+)\.(\d+)\.(.+)", layer)
    if not inside:
        return f"{ORIGINAL_OUTER.get(layer, layer)}.{part}"
    side, level, kind, index, rest = inside[1], int(inside[2] or 0), inside[3], int(inside[4]), inside[5]
    is_attention = int(kind == "attentions")
    if kind == "resnets":
        rest = ORIGINAL_RESIDUAL.get(rest, rest)
    if side == "mid_block":
        return f"middle_block.{2 * index + is_attention}.{rest}.{part}"
    per_level = len(unet.up_blocks[0].resnets)
    if kind == "downsamplers":
        return f"input_blocks.{(level + 1) * per_level}.0.op.{part}"
    if kind == "upsamplers":
        place = 1 + hasattr(unet.up_blocks[level], "attentions")
        return f"output_blocks.{(level + 1) * per_level - 1}.{place}.{rest}.{part}"
    if side == "down_blocks":
        return f"input_blocks.{1 + level * per_level + index}.{is_attention}.{rest}.{part}"
    return f"output_blocks.{level * per_level + index}.{is_attention}.{rest}.{part}"


def encoder_layer(layer: str, encoders: Mapping[str, nn.Module]) -> tuple[str, str, nn.Linear] | None:
    """The text encoder that a file's layer belongs to, the layer's name in that encoder's checkpoint, and the layer.
    None for a layer of the denoiser. Raises UnknownLayer if the encoder has no such linear layer."""
    prefix = TEXT_ENCODER.match(layer)
    if not prefix:
        return None
    number = prefix[1] or prefix[2] or "1"
    encoder = "text_encoder" if number == "1" else f"text_encoder_{number}"
    wanted = layer[prefix.end() :].replace(".", "_").removeprefix("text_model_")
    for name, module in encoders[encoder].named_modules() if encoder in encoders else ():
        name = name.removeprefix("text_model.")  # whether CLIP's layers have it depends on the version of transformers
        if isinstance(module, nn.Linear) and name.replace(".", "_") == wanted:
            is_clip = type(encoders[encoder]).__name__.startswith("CLIP") and name.startswith("encoder.")
            return encoder, "text_model." * is_clip + name, module
    raise UnknownLayer(f"it changes a text encoder, in which pdmd cannot change {layer}")
