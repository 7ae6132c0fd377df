"""Finds a teacher's `Size`: its parameter counts, activations and FLOPs. Only its configuration files are read.

pdmd estimates a run's memory and time from this record, before any weights are downloaded. `size_of` finds it in one of
two ways:

- `size_by_formulas` serves the pipelines for which pdmd has tested formulas, such as Wan. It reads a `Blueprint`, which
  holds the configurations of the pipeline's networks.
- Any other teacher is run without weights, and `counted_size` converts the operations and bytes that were counted.

A "family" is the class that adapts one kind of pipeline to pdmd. A "stock" teacher has no such class, and runs through
diffusers' own pipeline. An "expert" is one of a teacher's denoisers, if it has several for different noise levels.
"""

import math
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import torch
from torch import nn

from pdmd.config import Config
from pdmd.distributed.sharding import blocks_of
from pdmd.errors import UserError, explained
from pdmd.io.console.once import log_once_per_command
from pdmd.io.libraries.differences import dtype_option
from pdmd.io.network.hub import HubError
from pdmd.teachers.interface import DTYPES, TokenLimit
from pdmd.teachers.runtime.embeddings import model_class
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.published import Blueprint, build_part
from pdmd.train.data.sizes import size_settings, size_shares

if TYPE_CHECKING:  # they load diffusers
    from pdmd.teachers.families.pipeline import PipelineTeacher
    from pdmd.train.memory.counting import Counts

#: The length of a prompt in tokens, which the formulas assume.
PROMPT_TOKENS = 512
#: Decoding takes this many bytes, times the pixels of a frame, times the channels of the autoencoder's layers of the
#: highest resolution. The factor depends on the autoencoder's class, and DECODER_BYTES_PATCHED is for an autoencoder
#: with a `patch_size`. They were measured on the GPU that the tests simulate.
DECODER_BYTES = {"AutoencoderKLWan": 213, "AutoencoderKLQwenImage": 72}
DECODER_BYTES_DEFAULT, DECODER_BYTES_PATCHED = 24, 90
#: The memory for encoding the first frame of image-to-video, as a share of the memory for decoding. The first share
#: applies if the frame is encoded with grey frames after it, and the second if it is encoded by itself.
ENCODER_SHARE, ENCODER_SHARE_ONE_FRAME = 0.7, 0.085
#: The memory of a transformer block, by dtype. A pair (a, b) stands for a * hidden size + b * feed-forward size bytes
#: for each token. The three pairs are:
#:   1. what the block saves for the backward pass;
#:   2. what it takes during the backward pass;
#:   3. what it takes during a forward pass without gradient.
#: They were simulated on Wan2.1, and tests/memory/test_simulated_gpu.py checks them.
BLOCK_BYTES = {"bfloat16": ((46, 4), (58, 6), (15, 5)), "float32": ((60, 8), (84, 14), (30, 10))}
#: The extra bytes for each token and channel if each token has its own noise level.
LEVEL_BYTES = 68
#: Most autoencoders of clips make one frame of a latent from this many frames. LTX-Video's takes 8.
FRAMES_PER_LATENT = 4
#: A model is small if a sample's forward pass has fewer FLOPs than this. A GPU computes them in well under a
#: millisecond, which is less than Python takes to call the layers. `sprites` has 3e8, and Stable Diffusion 1.5 8e11.
SMALL_FORWARD_FLOPS = 1e10
#: Matches the names of layers that process only the prompt's tokens, and not the sample's.
PROMPT_LAYERS = re.compile(r"\b(add_|to_add_|txt_|ff_context|context_refiner)")


@dataclass(frozen=True)
class Activations:
    """The bytes of one sample's activations in one precision."""

    saved: float  # what the whole network saves for the backward pass
    block_saved: float  # what its largest block saves
    block_backward: float  # what that block takes during its backward pass
    block_forward: float  # what that block takes during a forward pass without gradient


@dataclass(frozen=True)
class Size:
    """The numbers that decide a teacher's memory and time, whether they were computed, counted or measured.

    Counts of parameters are those of one expert, unless a comment names another network. A number that is not known is
    0.
    """

    parameters: int
    block: int  # parameters of the largest block
    latent: int  # elements of a sample's latent
    activations: Mapping[str, Activations]  # by dtype
    outside_blocks: int = 0  # parameters that are in no block, such as those of the embeddings
    block_inputs: float = 0  # elements of the inputs of all blocks, which gradient checkpointing keeps
    blocks: int = 1
    level_bytes: float = 0  # extra bytes for a sample, if each token has its own noise level
    linear_flops: float = 0  # of a sample's forward pass, without attention
    attention_flops: float = 0
    bounds: tuple[float, ...] = ()  # the noise levels between the experts; empty for a single denoiser
    rank_1_lora: int = 0  # parameters of a LoRA adapter of rank 1
    tokens: int = 0  # of a sample
    prompt: int = 0  # elements of a prompt's embedding, with the first frame if the family takes one
    first_frame_latent: int = 0  # how many of the elements in `prompt` are the first frame's
    encoder: int = 0  # parameters of the text encoder
    autoencoder: int = 0  # parameters of the autoencoder
    decoding: float = 0  # bytes for decoding a sample
    first_frame: float = 0  # bytes for encoding a first frame
    pixels: int = 0  # of a clip
    domain: str = ""  # what its prompts are about: "open", or the name of a toy world
    frames: int = 1  # of a clip
    frames_per_latent: int = FRAMES_PER_LATENT  # frames of a clip for each frame of its latent, after the first
    steps: int = 0  # of the teacher's own sampling
    resolution: tuple[int, int] = field(default=(0, 0), compare=False)  # the height and width of a sample
    guided: bool = True  # whether a step of the teacher takes two passes, for CFG
    gains_from_batches: bool = False  # whether it is a stock teacher whose samples are small enough to batch
    token_limits: Sequence[TokenLimit] = field(default=(), compare=False)  # of a counted teacher's text encoders
    adapter_width: int = field(default=0, compare=False)  # the inputs of the narrowest layer that a LoRA adapts
    lower_resolutions: tuple[Size, ...] = ()  # the sizes at all of a run's resolutions but the largest
    needs_download: bool = field(default=False, compare=False)  # whether the model has yet to be downloaded

    def forward_flops(self, length: float = 1.0) -> float:
        """Return the floating-point operations of a forward pass, for a sample with `length` times the usual tokens."""
        return self.linear_flops * length + self.attention_flops * length**2

    @property
    def is_small(self) -> bool:
        """Whether the model is too small to keep a GPU busy, so that its time does not follow from its FLOPs."""
        return self.forward_flops() < SMALL_FORWARD_FLOPS


def size_of(source: ModelSource, overrides: Mapping[str, Any] | None = None) -> Size:
    """Return the sizes of a pipeline, without reading its weights. A LoRA student has the sizes of its base model.

    `overrides` change the pipeline's settings, such as height and frames, with the keys of a pdmd.json. Raises
    UserError if the pipeline's files do not give the sizes.
    """
    if not source.takes_prompts:
        raise UserError(f"{source.name} takes no prompts and is small; pdmd train --dry-run says what it needs")
    from pdmd.teachers.families import FAMILIES
    from pdmd.teachers.load_pipeline import WITH_FORMULAS, family_of

    model = source.pipeline.unpacked()
    overrides = overrides or {}
    family = family_of(model, overrides)
    with explained(f"cannot read the size of {source.name}"):
        has_tested_formulas = family in FAMILIES.values() and model.files.class_name in WITH_FORMULAS
        if has_tested_formulas:
            size = size_by_formulas(model.blueprint, {**model.settings, **overrides})
        else:
            size = _counted_or_guessed(model, family, overrides)
    size = replace(size, needs_download=model.needs_download)
    # A student may divide the noise levels among its experts differently than its base does.
    return replace(size, bounds=tuple(model.student.bounds)) if model.student else size


def _counted_or_guessed(model: ModelSource, family: type[PipelineTeacher], overrides: Mapping[str, Any]) -> Size:
    """Return the sizes of a teacher without tested formulas, counted by running it without weights.

    A family that a user has added may need real values to run. If so, say it, and fall back to the formulas of the
    built-in families.
    """
    from pdmd.teachers.families import FAMILIES
    from pdmd.teachers.load_pipeline import empty_teacher
    from pdmd.train.memory.counting import count

    try:
        teacher = empty_teacher(model, family, overrides)
        return counted_size(teacher, count(teacher))
    except UserError as error:
        is_stock = family not in FAMILIES.values()
        if is_stock:
            raise
        log_once_per_command(f"{error}; so its estimate assumes 2 x 2 patches, and can be many times too low")
    return size_by_formulas(model.blueprint, {**model.settings, **overrides})


def size_of_run(source: ModelSource, config: Config) -> Size:
    """Return the teacher's sizes at the resolutions and the length that a run sets with `sizes` and `frames`.

    With several resolutions, the largest decides the memory, and the FLOPs are the mean over the run's steps.
    """
    sizes = [size_of(source, settings) for settings in size_settings(config, source)]
    weighted = list(zip(size_shares(config), sizes, strict=True))
    *smaller, largest = sorted(sizes, key=lambda size: size.latent)
    return replace(
        largest,
        linear_flops=sum(share * size.linear_flops for share, size in weighted),
        attention_flops=sum(share * size.attention_flops for share, size in weighted),
        lower_resolutions=tuple(smaller),
    )


def read_size(
    source: ModelSource, warn: Callable[[str], object], overrides: Mapping[str, Any] | None = None
) -> Size | None:
    """Return a pipeline's sizes for the checks of memory, disk space and time before long work.

    A model that takes no prompts is small, and gets None. If the sizes cannot be found, this only calls `warn` and
    returns None, because the model may still work. Only a HubError is raised.
    """
    if not source.takes_prompts:
        return None
    try:
        return size_of(source, overrides)
    except HubError:
        raise
    except UserError as error:
        warn(f"memory, disk space and time were not checked: {error}")
        return None


def find_size(spec: str) -> Size:
    """Return the sizes of a model by its name: a published model, a built-in teacher, a folder or a hub id."""
    return size_of(find_planned(spec))


def block_activations(dtype: str, hidden: float, feed_forward: float, blocks: float) -> Activations:
    """Return the activations of a transformer that has this many equal `blocks`.

    `hidden` is the hidden size times the number of tokens, and `feed_forward` is the same for the feed-forward size.
    """
    saved, backward, forward = (a * hidden + b * feed_forward for a, b in BLOCK_BYTES[dtype])
    return Activations(blocks * saved, saved, backward, forward)


def size_by_formulas(blueprint: Blueprint, overrides: Mapping[str, Any] | None = None) -> Size:
    """Return the sizes of the teacher that a blueprint describes, by its family's formulas.

    `overrides` change the family's default settings, such as height and frames, with the keys of a pdmd.json. Raises
    KeyError if the pipeline has no family, or if the blueprint lacks a value.
    """
    from diffusers.configuration_utils import FrozenDict

    from pdmd.teachers.families import FAMILIES
    from pdmd.teachers.load_pipeline import WITH_FORMULAS

    # Build the networks without weights. The family reads its default settings from a stand-in for the pipeline.
    family, vae_config = FAMILIES[blueprint.pipeline], blueprint.vae
    with torch.device("meta"):
        net, autoencoder = build_part(blueprint.transformer), build_part(vae_config)
        encoder = build_encoder(blueprint)
    scheduler = SimpleNamespace(config=FrozenDict(blueprint.scheduler))
    defaults = family.defaults(SimpleNamespace(config=blueprint.options, transformer=net, scheduler=scheduler))
    settings = replace(defaults, **overrides or {})

    # The shapes of the transformer and of a sample.
    config = net.config
    blocks = blocks_of(net) or [net]
    width = config.get("dim") or config.num_attention_heads * config.attention_head_dim
    feed_forward = getattr(config, "ffn_dim", 4 * width)
    latent_shape = family.latent(vae_config, settings)
    tokens = math.prod(latent_shape[1:]) // 4  # a token is a patch of 2 x 2
    text_elements = PROMPT_TOKENS * config[family.text_width]
    frame_pixels = math.prod(latent_shape[-2:]) * (vae_config.get("scale_factor_spatial") or 8) ** 2
    decoding = frame_pixels * decoder_bytes_per_pixel(vae_config)

    first_frame_latent, first_frame_bytes, level_bytes = 0, 0.0, 0
    if family.first_frames and blueprint.options.get("expand_timesteps"):
        # The first frame replaces a frame of the latent, and each token has its own noise level.
        first_frame_latent = math.prod(latent_shape) // latent_shape[1]
        first_frame_bytes = ENCODER_SHARE_ONE_FRAME * decoding
        level_bytes = LEVEL_BYTES * tokens * width
    elif family.first_frames:
        # The first frame is passed to the transformer as extra channels of the whole latent.
        first_frame_latent = (config.in_channels - config.out_channels) * math.prod(latent_shape[1:])
        first_frame_bytes = ENCODER_SHARE * decoding

    # The size of a LoRA depends on the layers that it adapts, which the pattern `family.adapted_layers` matches. The
    # FLOPs depend on all linear layers of the blocks. A built-in family adapts exactly those, so its pattern finds them
    # too, even if a user's family for the same pipeline adapts fewer.
    adapted_layers = _linear_layers(net, family.adapted_layers)
    built_in_family = WITH_FORMULAS.get(blueprint.pipeline, family)
    block_layers = _linear_layers(net, built_in_family.adapted_layers)
    weights_per_token = sum(
        layer.weight.numel() for name, layer in block_layers.items() if not PROMPT_LAYERS.search(name)
    )
    return Size(
        bounds=() if blueprint.boundary is None else (blueprint.boundary,),
        parameters=count_parameters(net),
        rank_1_lora=sum(layer.in_features + layer.out_features for layer in adapted_layers.values()),
        adapter_width=min((layer.in_features for layer in adapted_layers.values()), default=0),
        block=max(map(count_parameters, blocks)),
        outside_blocks=_parameters_outside_blocks(net),
        activations={
            dtype: block_activations(dtype, tokens * width, tokens * feed_forward, len(blocks)) for dtype in DTYPES
        },
        block_inputs=tokens * width * len(blocks),
        blocks=len(blocks),
        level_bytes=level_bytes,
        linear_flops=2.0 * weights_per_token * tokens,
        attention_flops=4.0 * tokens**2 * width * len(blocks),
        tokens=tokens,
        latent=math.prod(latent_shape),
        prompt=text_elements + first_frame_latent,
        first_frame_latent=first_frame_latent,
        encoder=count_parameters(encoder),
        autoencoder=count_parameters(autoencoder),
        decoding=decoding,
        first_frame=first_frame_bytes,
        pixels=settings.frames * settings.height * settings.width,
        domain=settings.domain,
        frames=settings.frames,
        frames_per_latent=_frames_per_latent(autoencoder),
        steps=settings.steps,
        resolution=(settings.height, settings.width),
    )


def _linear_layers(net: nn.Module, pattern: str) -> dict[str, nn.Linear]:
    """Return the linear layers of a network whose whole names match a regular expression, by name."""
    return {
        name: layer
        for name, layer in net.named_modules()
        if isinstance(layer, nn.Linear) and re.fullmatch(pattern, name)
    }


def build_encoder(blueprint: Blueprint) -> nn.Module:
    """Build a pipeline's text encoder from its configuration, in bfloat16.

    Raises UserError if its class is not a model of transformers.
    """
    config: dict[str, Any] = dict(blueprint.text_encoder, attn_implementation=None)  # it may name a kernel on the hub
    encoder_class = model_class(config.pop("_class_name"))
    if encoder_class is None:
        raise UserError("its text encoder is not a model of transformers")
    encoder_config = encoder_class.config_class(**config)
    net: nn.Module = encoder_class._from_config(encoder_config, **dtype_option("transformers", torch.bfloat16))
    return net


def count_parameters(net: nn.Module) -> int:
    return sum(p.numel() for p in net.parameters())


def _parameters_outside_blocks(net: nn.Module) -> int:
    """Return the parameters that are in none of a network's blocks. A network without blocks counts as one block."""
    blocks = nn.ModuleList(blocks_of(net) or [net])
    return count_parameters(net) - count_parameters(blocks)


def _frames_per_latent(vae: Any) -> int:
    """Return an autoencoder's compression in time, which diffusers has as an attribute or in the configuration."""
    stated = {**vae.config, **vars(vae)}
    return int(stated.get("temporal_compression_ratio") or stated.get("scale_factor_temporal") or FRAMES_PER_LATENT)


def decoder_bytes_per_pixel(vae: Mapping[str, Any]) -> float:
    """Return the bytes that an autoencoder with the configuration `vae` takes for each pixel of a decoded frame."""
    if vae.get("patch_size") and "base_dim" in vae:
        return float(DECODER_BYTES_PATCHED * (vae.get("decoder_base_dim") or vae["base_dim"]))
    channels = vae["block_out_channels"][0] if "block_out_channels" in vae else vae.get("base_dim", 96)
    return float(DECODER_BYTES.get(vae["_class_name"], DECODER_BYTES_DEFAULT) * channels)


def counted_size(teacher: PipelineTeacher, counts: Counts) -> Size:
    """Return a teacher's sizes from the `counts` of running it without weights.

    A `Size` needs four amounts of activations in each dtype. The counts have only two of them, `saved` and
    `block_saved`, and only in float32. So this function finds the usual transformer that would save the same bytes, and
    takes all amounts from `block_activations` for that transformer.
    """
    from pdmd.teachers.families.stock.batches import LARGEST_JOINED_LATENT
    from pdmd.teachers.families.stock.teacher import StockTeacher

    net, settings, latent = teacher.experts[0], counts.settings, counts.latent
    is_stock = isinstance(teacher, StockTeacher)
    takes_image = settings.image if is_stock else teacher.first_frames

    # Solve `block_activations` for `hidden` and `blocks`. A usual feed-forward size is four times the hidden size.
    saved_per_hidden_element = block_activations("float32", hidden=1, feed_forward=4, blocks=1).saved
    hidden = counts.block_saved / saved_per_hidden_element
    blocks = counts.saved / counts.block_saved

    adapted = [layer.weight for name, layer in net.named_modules() if re.fullmatch(teacher.adapted_layers, name)]
    return Size(
        bounds=tuple(teacher.bounds),
        parameters=count_parameters(net),
        rank_1_lora=sum(len(weight) + weight[0].numel() for weight in adapted),  # outputs + inputs
        adapter_width=min((weight.shape[1] for weight in adapted), default=0),
        block=max(map(count_parameters, blocks_of(net) or [net])),
        outside_blocks=_parameters_outside_blocks(net),
        activations={dtype: block_activations(dtype, hidden, 4 * hidden, blocks) for dtype in DTYPES},
        block_inputs=counts.between_blocks,
        blocks=max(1, round(blocks)),
        linear_flops=counts.linear_flops,
        attention_flops=counts.attention_flops,
        latent=latent,
        prompt=counts.prompt,
        # It is unknown which tensors of the encoded prompt come from the image, so all of them count.
        first_frame_latent=counts.prompt if takes_image else 0,
        encoder=sum(count_parameters(getattr(teacher.pipeline, part)) for part in teacher.encoders),
        autoencoder=count_parameters(teacher.pipeline.vae),
        decoding=counts.decoding,
        first_frame=counts.encoding if takes_image else 0.0,
        pixels=settings.frames * settings.height * settings.width,
        domain=settings.domain,
        frames=settings.frames,
        frames_per_latent=_frames_per_latent(teacher.pipeline.vae),
        steps=settings.steps,
        resolution=(settings.height, settings.width),
        guided=counts.guided,
        gains_from_batches=is_stock and latent <= LARGEST_JOINED_LATENT,
        token_limits=teacher.token_limits(),
    )
