"""The sizes of a teacher that decide how much memory it takes, read from its configuration alone."""

from __future__ import annotations

import dataclasses
import math
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import torch
from torch import nn

from pdmd.distributed.sharding import blocks_of
from pdmd.errors import UserError, first_line
from pdmd.teachers.runtime.embeddings import model_class
from pdmd.teachers.sources.model_files import read_overrides, read_settings, recorded_overrides
from pdmd.teachers.sources.names import SHIPPED, ModelSource, find_model, follow_base, is_unconditional
from pdmd.teachers.sources.pipeline_folder import find_index, read_blueprint, settings_folder
from pdmd.teachers.sources.published import PUBLISHED, Blueprint

if TYPE_CHECKING:  # they load diffusers
    from pdmd.memory.counting import Counts
    from pdmd.teachers.families.stock.teacher import StockTeacher

#: The tokens of a prompt.
PROMPT = 512
#: An autoencoder's memory while it decodes, in bytes for each pixel of a frame and each channel of its widest layer.
#: Measured on the simulated GPU.
DECODER_BYTES = {"AutoencoderKLWan": 213, "AutoencoderKLQwenImage": 72}
DECODER_BYTES_DEFAULT, DECODER_BYTES_PATCHED = 24, 90
#: The memory for encoding a first frame, as a share of that for decoding: with grey frames after it, or by itself.
ENCODER_SHARE, ENCODER_SHARE_ONE_FRAME = 0.7, 0.085
#: The activations that a block saves for its backward pass, in bytes a token: the factors of the hidden size and of the
#: feed-forward size. Simulated on Wan2.1.
BLOCK_SAVED_BYTES = {"bfloat16": (46, 4), "float32": (60, 8)}
#: Layers that only a prompt's tokens pass, by a part of their names.
PROMPT_LAYERS = re.compile(r"\b(add_|to_add_|txt_|ff_context|context_refiner)")


@dataclass(frozen=True)
class Size:
    """A teacher's sizes. Counts of parameters are those of one expert, unless a comment names another network."""

    bounds: tuple[float, ...]  # the noise levels between its experts
    parameters: int
    per_token: int  # parameters that a sample's tokens pass through
    per_rank: int  # parameters of a LoRA adapter of rank 1
    block: int  # parameters of the largest transformer block
    blocks: int
    width: int  # the hidden size
    feed: int  # the feed-forward size
    tokens: int  # of a sample
    latent: int  # elements of a sample's latent
    prompt: int  # elements of a prompt's embedding, with the first frame if the family takes one
    encoder: int  # parameters of the text encoder
    autoencoder: int  # parameters of the autoencoder
    decoding: float  # bytes for decoding a sample
    first_frame: float  # bytes for encoding a first frame
    pixels: int  # of a clip
    level_per_token: bool  # whether each token has its own noise level
    domain: str  # what its prompts are about
    frames: int  # of a clip
    guided: bool = True  # whether a step of the teacher takes two passes

    def forward_flops(self, tokens: float) -> float:
        """Floating-point operations of a forward pass: 2 for each weight and token, and in attention 4 for each pair of
        tokens and channel."""
        return 2.0 * self.per_token * tokens + 4.0 * tokens**2 * self.width * self.blocks


def size_in(spec: str, blueprint: Blueprint, overrides: Mapping[str, Any] | None = None) -> Size:
    """The sizes of a teacher that is built from a blueprint, with the settings in the folder `spec` if there are any.
    Raises KeyError if it has no family, or if the blueprint lacks a value."""
    import diffusers
    from diffusers.configuration_utils import FrozenDict

    from pdmd.teachers.load_pipeline import FAMILIES

    family, vae = FAMILIES[blueprint.pipeline], blueprint.vae
    with torch.device("meta"):
        net = getattr(diffusers, blueprint.transformer["_class_name"]).from_config(blueprint.transformer)
        autoencoder = getattr(diffusers, vae["_class_name"]).from_config(vae)
        encoder = build_encoder(blueprint)
    scheduler = SimpleNamespace(config=FrozenDict(blueprint.scheduler))
    defaults = family.defaults(SimpleNamespace(config=blueprint.options, transformer=net, scheduler=scheduler))
    settings, config = (
        dataclasses.replace(read_settings(settings_folder(spec), defaults), **overrides or {}),
        net.config,
    )
    blocks = blocks_of(net) or [net]
    layers = {name: m for name, m in net.named_modules() if isinstance(m, nn.Linear)}
    adapted = {name: m for name, m in layers.items() if re.fullmatch(family.adapted_layers, name)}
    width = config.get("dim") or config.num_attention_heads * config.attention_head_dim
    latent, prompt = family.latent(vae, settings), PROMPT * config[family.text_width]
    decoding = math.prod(latent[-2:]) * (vae.get("scale_factor_spatial") or 8) ** 2 * decoder_bytes_per_pixel(vae)
    level_per_token = family.first_frames and bool(blueprint.options.get("expand_timesteps"))
    if family.first_frames:  # extra input channels hold the first frame
        prompt += (config.in_channels - config.out_channels) * math.prod(latent[1:])
    return Size(
        bounds=() if blueprint.boundary is None else (blueprint.boundary,),
        parameters=count_parameters(net),
        per_token=sum(m.weight.numel() for name, m in adapted.items() if not PROMPT_LAYERS.search(name)),
        per_rank=sum(m.in_features + m.out_features for m in adapted.values()),
        block=max(map(count_parameters, blocks)),
        blocks=len(blocks),
        width=width,
        feed=getattr(config, "ffn_dim", 4 * width),
        tokens=math.prod(latent[1:]) // 4,
        latent=math.prod(latent),
        prompt=prompt,
        encoder=count_parameters(encoder),
        autoencoder=count_parameters(autoencoder),
        decoding=decoding,
        first_frame=(ENCODER_SHARE_ONE_FRAME if level_per_token else ENCODER_SHARE) * decoding
        if family.first_frames
        else 0.0,
        pixels=settings.frames * settings.height * settings.width,
        level_per_token=level_per_token,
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


def count_parameters(net: nn.Module) -> int:
    """The parameters of a network."""
    return sum(p.numel() for p in net.parameters())


def decoder_bytes_per_pixel(vae: Mapping[str, Any]) -> float:
    """The bytes that an autoencoder takes for each pixel of a frame while it decodes."""
    if vae.get("patch_size") and "base_dim" in vae:
        return float(DECODER_BYTES_PATCHED * (vae.get("decoder_base_dim") or vae["base_dim"]))
    width = vae["block_out_channels"][0] if "block_out_channels" in vae else vae.get("base_dim", 96)
    return float(DECODER_BYTES.get(vae["_class_name"], DECODER_BYTES_DEFAULT) * width)


def find_size(spec: str, overrides: Mapping[str, Any] | None = None) -> Size:
    """The sizes of a published model, a built-in teacher, a folder or a hub id, read from configuration files alone.
    For a LoRA student they are those of its base. `overrides` are keys as in a pdmd.json. Raises UserError if the files
    do not give the sizes."""
    if spec == "mixture":
        raise UserError("teacher mixture needs no GPU, and hardly any memory")
    if is_unconditional(spec):
        raise UserError(f"{spec} is an unconditional U-Net; pdmd train --dry-run measures what it needs")
    spec, stated = follow_base(spec)
    spec, overrides = str(SHIPPED.get(spec, spec)), {**stated, **(overrides or {})}
    try:
        if spec in PUBLISHED:
            return size_in(spec, read_blueprint(spec), overrides)
        source = find_model(spec)
        student = source.student
        if student and student.lora:
            return find_size(student.lora.base, recorded_overrides(student) | overrides)
        size = _size_of(source, overrides)
        return dataclasses.replace(size, bounds=tuple(student.bounds)) if student else size
    except (OSError, ValueError, KeyError, TypeError, AttributeError, RuntimeError) as error:
        raise UserError(f"cannot read the size of {spec}: {first_line(error)}") from None


def _size_of(source: ModelSource, overrides: Mapping[str, Any]) -> Size:
    """The sizes of a pipeline: by its family's formulas, or else counted in its own loop."""
    from pdmd.memory.counting import count
    from pdmd.teachers.families.stock.teacher import StockTeacher
    from pdmd.teachers.load_empty import empty_teacher
    from pdmd.teachers.load_pipeline import family_of

    spec = str(source.whole()) if source.folder.is_file() else source.name
    family = family_of(find_index(spec), read_overrides(settings_folder(spec)) | dict(overrides), source.name)
    if not issubclass(family, StockTeacher):
        return size_in(spec, read_blueprint(spec), overrides)
    teacher = empty_teacher(source, overrides, weights=False)
    assert isinstance(teacher, StockTeacher)
    return counted_size(teacher, count(teacher))


def counted_size(teacher: StockTeacher, counts: Counts) -> Size:
    """The sizes of a stock teacher, whose network need not be a row of equal blocks. It is described as the transformer
    that has the same operations, and the same activations: in its largest block, in all blocks, and between them."""
    net, settings = teacher.experts[0], counts.survey.settings
    blocks = max(1, round(counts.saved / counts.block_saved))
    block_output = max(1.0, counts.between_blocks / blocks)  # tokens times width
    tokens = max(1, round(counts.attention_flops / (4 * block_output * blocks)))
    width = max(1, round(block_output / tokens))
    bytes_per_width, bytes_per_feed = BLOCK_SAVED_BYTES["float32"]
    feed = max(0, round((counts.block_saved / tokens - bytes_per_width * width) / bytes_per_feed))
    adapted = [layer.weight for name, layer in net.named_modules() if re.fullmatch(teacher.adapted_layers, name)]
    return Size(
        bounds=(),
        parameters=count_parameters(net),
        per_token=round(counts.linear_flops / (2 * tokens)),
        per_rank=sum(len(weight) + weight[0].numel() for weight in adapted),
        block=max(map(count_parameters, blocks_of(net) or [net])),
        blocks=blocks,
        width=width,
        feed=feed,
        tokens=tokens,
        latent=math.prod(counts.survey.guided.latent),
        prompt=counts.prompt,
        encoder=sum(count_parameters(getattr(teacher.pipeline, part)) for part in teacher.encoders),
        autoencoder=count_parameters(teacher.pipeline.vae),
        decoding=counts.decoding,
        first_frame=counts.encoding if settings.image else 0.0,
        pixels=settings.frames * settings.height * settings.width,
        level_per_token=False,
        domain=settings.domain,
        frames=settings.frames,
        guided=counts.survey.guided.passes > 1,
    )


def read_size(spec: str, overrides: Mapping[str, Any] | None = None) -> Size | None:
    """A teacher's sizes, or None if its configuration files do not give them. Loading the teacher reports the error."""
    with suppress(UserError):
        return find_size(spec, overrides)
    return None
