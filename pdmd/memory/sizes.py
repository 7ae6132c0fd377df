"""A teacher's numbers that decide how much memory it takes, from its configuration alone."""

from __future__ import annotations

import dataclasses
import math
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

import torch
from torch import nn

from pdmd.distributed.sharding import blocks_of
from pdmd.errors import UserError, first_line
from pdmd.teachers.runtime.embeddings import model_class
from pdmd.teachers.sources.model_files import read_settings
from pdmd.teachers.sources.names import SHIPPED, find_model, is_unconditional
from pdmd.teachers.sources.pipeline_folder import read_blueprint, settings_folder
from pdmd.teachers.sources.published import PUBLISHED, Blueprint

#: The tokens of a prompt.
PROMPT = 512
#: What an autoencoder takes while it decodes, in bytes for each pixel of a frame and each channel of its widest layer.
#: By the dry run.
DECODED = {"AutoencoderKLWan": 213, "AutoencoderKLQwenImage": 72}
DECODED_OTHER, DECODED_PATCHES = 24, 90
#: What it takes while it encodes a first frame, in the same parts: with the grey frames after it, or alone.
ENCODED, ENCODED_ALONE = 0.7, 0.085
#: Layers that only a prompt's tokens pass, by a part of their names.
OF_PROMPTS = re.compile(r"\b(add_|to_add_|txt_|ff_context|context_refiner)")


@dataclass(frozen=True)
class Size:
    """A teacher's numbers: `bounds` are the noise levels between its experts, `parameters` those of one of them,
    `per_token` those that a sample's tokens pass, `per_rank` those of a LoRA adapter of rank 1, `block` those of one of
    its `blocks`; `width` of the stream, `feed` of the feed-forward layer, `tokens` of a sample; `latent` and `prompt`
    are the elements of a sample's latent and of what a prompt becomes, with its first frame where the family takes
    one; `encoder` are the text encoder's parameters and `autoencoder` the autoencoder's, `decoding` the bytes that it
    takes for a sample and `first_frame` those for a first frame, and `pixels` are those of a clip.
    `level_per_token`: whether each token has its own noise level. `domain` and `frames` are those of `Settings`."""

    bounds: tuple[float, ...]
    parameters: int
    per_token: int
    per_rank: int
    block: int
    blocks: int
    width: int
    feed: int
    tokens: int
    latent: int
    prompt: int
    encoder: int
    autoencoder: int
    decoding: float
    first_frame: float
    pixels: int
    level_per_token: bool
    domain: str
    frames: int

    def forward_flops(self, tokens: float) -> float:
        """Floating-point operations of a forward pass: 2 for each weight and token, and in attention 4 for each pair of
        tokens and channel."""
        return 2.0 * self.per_token * tokens + 4.0 * tokens**2 * self.width * self.blocks


def size_in(spec: str, blueprint: Blueprint) -> Size:
    """The numbers of a teacher that is built from a blueprint, with the settings in the folder `spec` if there are any.
    Raises UserError if its family is unknown, and KeyError if the blueprint lacks a value."""
    import diffusers
    from diffusers.configuration_utils import FrozenDict

    from pdmd.teachers.load_pipeline import family_of

    family, vae = family_of(blueprint.pipeline, spec), blueprint.vae
    with torch.device("meta"):
        net, autoencoder = (
            getattr(diffusers, config["_class_name"]).from_config(config) for config in (blueprint.transformer, vae)
        )
        encoder = build_encoder(blueprint)
    scheduler = SimpleNamespace(config=FrozenDict(blueprint.scheduler))
    defaults = family.defaults(SimpleNamespace(config=blueprint.options, transformer=net, scheduler=scheduler))
    settings, config = read_settings(settings_folder(spec), defaults), net.config
    blocks = blocks_of(net) or [net]
    layers = {name: m for name, m in net.named_modules() if isinstance(m, nn.Linear)}
    adapted = {name: m for name, m in layers.items() if re.fullmatch(family.adapted_layers, name)}
    width = config.get("dim") or config.num_attention_heads * config.attention_head_dim
    latent, prompt = family.latent(vae, settings), PROMPT * config[family.text_width]
    decoding = math.prod(latent[-2:]) * (vae.get("scale_factor_spatial") or 8) ** 2 * decoded(vae)
    alone = family.first_frames and bool(blueprint.options.get("expand_timesteps"))
    if family.first_frames:  # seen beside the latent
        prompt += (config.in_channels - config.out_channels) * math.prod(latent[1:])
    return Size(
        bounds=() if blueprint.boundary is None else (blueprint.boundary,),
        parameters=count(net),
        per_token=sum(m.weight.numel() for name, m in adapted.items() if not OF_PROMPTS.search(name)),
        per_rank=sum(m.in_features + m.out_features for m in adapted.values()),
        block=max(map(count, blocks)),
        blocks=len(blocks),
        width=width,
        feed=getattr(config, "ffn_dim", 4 * width),
        tokens=math.prod(latent[1:]) // 4,
        latent=math.prod(latent),
        prompt=prompt,
        encoder=count(encoder),
        autoencoder=count(autoencoder),
        decoding=decoding,
        first_frame=(ENCODED_ALONE if alone else ENCODED) * decoding if family.first_frames else 0.0,
        pixels=settings.frames * settings.height * settings.width,
        level_per_token=alone,
        domain=settings.domain,
        frames=settings.frames,
    )


def build_encoder(blueprint: Blueprint) -> nn.Module:
    """A pipeline's text encoder, in bfloat16. Raises UserError if its class is not a model of transformers."""
    config = dict(blueprint.text_encoder)
    kind = model_class(config.pop("_class_name"))
    if kind is None:
        raise UserError("its text encoder is not a model of transformers")
    net: nn.Module = kind._from_config(kind.config_class(**config), dtype=torch.bfloat16)
    return net


def count(net: nn.Module) -> int:
    """The parameters of a network."""
    return sum(p.numel() for p in net.parameters())


def decoded(vae: Mapping[str, Any]) -> float:
    """What an autoencoder takes for each pixel of a frame, in bytes."""
    if vae.get("patch_size") and "base_dim" in vae:
        return float(DECODED_PATCHES * (vae.get("decoder_base_dim") or vae["base_dim"]))
    width = vae["block_out_channels"][0] if "block_out_channels" in vae else vae.get("base_dim", 96)
    return float(DECODED.get(vae["_class_name"], DECODED_OTHER) * width)


def find_size(spec: str) -> Size:
    """The numbers of a published size, an embedded teacher, a folder or a hub id, from small files alone; also of a
    student, or of the base that its adapters sit on. Raises UserError if they do not say enough."""
    if spec == "mixture":
        raise UserError("teacher mixture needs no GPU, and hardly any memory")
    if is_unconditional(spec):
        raise UserError(f"{spec} is an unconditional U-Net; pdmd train --dry-run measures what it needs")
    spec = str(SHIPPED.get(spec, spec))
    try:
        student = None if spec in PUBLISHED else find_model(spec).student
        if student and student.lora:
            return find_size(student.lora.base)
        size = size_in(spec, read_blueprint(spec))
        return dataclasses.replace(size, bounds=tuple(student.bounds)) if student else size
    except (OSError, ValueError, KeyError, TypeError, AttributeError, RuntimeError) as error:
        raise UserError(f"cannot read the size of {spec}: {first_line(error)}") from None


def read_size(spec: str) -> Size | None:
    """The same; None if the files do not say enough: loading the teacher will tell why."""
    with suppress(UserError):
        return find_size(spec)
    return None
