"""The base class of the teachers that are diffusers pipelines with prompts, such as Wan and Qwen-Image.

`PipelineTeacher` has what these model families share. Its base class `Runner` calls the networks, and each family adds
how its transformer is called and its prompts are embedded. The methods stand in this order:

1. Settings: the size of the samples, the time shift, guidance and the negative prompt.
2. Prompts: `encode` embeds them, through a cache on the disk if there is one.
3. Pixels: `decode` runs the autoencoder.
4. Identity: the checksums and settings by which runs and results recognise this model later.
5. Students: what a student's folder needs so that the "stock" pipeline, diffusers' unmodified class, can sample it.

"Experts" are networks for different ranges of noise levels, such as the two transformers of Wan2.2. A "grid"
is the list of a student's noise levels. `Rows` is one prompt's embedding, as a dict of tensors, and a `Cond` is a batch
of embeddings. pdmd.json is the file of a model's settings.
"""

import copy
import math
from abc import abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any, ClassVar

import numpy as np
import torch
from diffusers import FlowMatchEulerDiscreteScheduler
from torch import Tensor, nn
from torch.nn.utils.rnn import pad_sequence

from pdmd.domains import domain_of
from pdmd.errors import OptionError, UserError
from pdmd.flow import guide, shift_of
from pdmd.io.checksums import json_sha256
from pdmd.io.console.once import log_once_per_command
from pdmd.io.console.progress import Update
from pdmd.teachers.interface import CONFIGURATION, Compute, Images, Prompts, TokenLimit
from pdmd.teachers.runtime.embeddings import Embeddings, Rows, Text, on_cpu
from pdmd.teachers.runtime.lora import FineTune, change_encoder, changes_sha256
from pdmd.teachers.runtime.runner import Runner, offloaded, place
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.kinds import length_argument
from pdmd.teachers.sources.licence import UNKNOWN, Licence, licence_in
from pdmd.teachers.sources.model_files import Settings, StudentFile
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.teachers.sources.published import shift_for_size, with_overrides

#: The most pixels that are decoded in one batch, counted over all frames. This is one clip of 81 frames of 480 x 832.
PIXELS_AT_ONCE = 2**25
#: The most pixels in one batch, counted over a single frame of each clip. This is one image of 1024 x 1024. The second
#: limit is needed because an autoencoder works on a few frames of every clip at a time.
FRAME_AT_ONCE = 2**20
#: The most tokens that a prompt can have. It is the default of the stock pipelines, and what Wan was trained with.
LONGEST_PROMPT = 512


class PipelineTeacher(Runner):
    """A teacher that diffusers loads. Latents are normalised, as they are inside the pipeline.

    Each model family is a subclass in a separate file, and docs/extend.md has an example. A subclass sets the class
    attributes that have no default, and implements `defaults`, `embed` and `velocity`.
    """

    #: Training may time one block of the network to choose the fastest attention backend.
    tunable = True
    #: The family's name in identities.
    family: ClassVar[str]
    #: Its pipeline class in diffusers.
    pipeline_class: ClassVar[Any]
    #: The name of the pipeline's U-Net or transformer.
    denoiser: ClassVar[str] = "transformer"
    #: A regular expression for the full names of the linear layers that get LoRA adapters.
    adapted_layers: ClassVar[str]
    #: The names of the pipeline's text encoders. Each tokenizer has its encoder's name, with "tokenizer" in place of
    #: "text_encoder".
    encoders: ClassVar[tuple[str, ...]] = ("text_encoder",)
    #: The parts besides the text encoders that cached embeddings depend on.
    conditioning_parts: ClassVar[tuple[str, ...]] = ()
    #: The parts that are never loaded.
    unused_parts: ClassVar[tuple[str, ...]] = ()
    #: Marks the family's entries in the cache of embeddings. A family needs it if another family has the same text
    #: encoder, and makes other embeddings with it.
    embeddings_tag: ClassVar[str] = ""
    #: The key in the transformer's config for the width of the prompt embeddings.
    text_width: ClassVar[str]
    #: How many of the text encoder's tokens the family's prompt template uses up.
    template_tokens: ClassVar[int] = 0
    #: The text encoder's batch size.
    prompts_at_once: ClassVar[int] = 256
    #: The negative prompt that `identity` leaves out. Identities are stored, so it must not change.
    unstated_prompt: ClassVar[str] = ""
    #: The licence of the family's published weights. Students inherit it unless a model card states another licence.
    licence: ClassVar[str] = UNKNOWN
    #: Whether somebody has compared this class's samples with its pipeline's. A subclass has to state it again.
    matches_pipeline: ClassVar[bool] = False
    #: The dtype argument in the model card's code. The autoencoder runs in float32, as it does in pdmd.
    stock_dtype: ClassVar[str] = '{"vae": torch.float32, "default": torch.bfloat16}'
    #: The side of the square of pixels that becomes one token: heights and widths are multiples of it.
    multiple: int

    def __init__(
        self,
        pipeline: Any,
        name: str,
        folder: Path,
        settings: Settings,
        experts: Sequence[nn.Module] = (),
        bounds: Sequence[float] = (),
    ) -> None:
        """Wrap a loaded pipeline, and freeze its networks. Raises UserError if the settings do not fit.

        A pipeline with several transformers passes them as `experts`, and the noise levels between them as `bounds`.
        """
        self.pipeline, self.name, self.folder, self.settings = pipeline, name, folder, settings
        #: The name that `load_teacher` takes for this teacher.
        self.spec = str(folder)
        #: The disk cache of embeddings. If there is one, the text encoder is loaded only to fill it.
        self.embeddings: Embeddings | None = None
        #: Without a disk cache: the embeddings that `encode_ahead` keeps in memory, by batch of prompts.
        self.encoded: dict[tuple[str, ...], list[Rows]] = {}
        #: The identity's entry for the LoRA files that are merged into the weights; None if there are none.
        self.fine_tune: dict[str, Any] | None = None
        #: What these LoRA files changed in each transformer.
        self.merged: list[FineTune] = []
        #: The identity's entry for the LoRA files that were added on top for sampling; None if there are none.
        self.added_lora: dict[str, Any] | None = None
        #: The settings that `resize` changed, for the identity.
        self.resized: dict[str, int] = {}
        #: The settings that come from elsewhere than the model's own folder, for the identity.
        self.overrides: dict[str, Any] = {}
        #: What LoRA files have changed in the text encoders: the encoder's name and the change, in their order.
        self.tuned_encoders: list[tuple[str, FineTune]] = []
        #: The hash of these changes, which is part of the key of a cached embedding; empty if there are none.
        self.tuned_encoders_sha256 = ""
        #: The folders whose model cards may state the licence of its students, the most reliable first.
        self.card_folders = [folder]
        self.domain, self.frames, self.fps = settings.domain, settings.frames, settings.fps
        self.size = (settings.height, settings.width)
        self.guidance, self.steps = settings.guidance, settings.steps
        for part in pipeline.components.values():
            if isinstance(part, nn.Module):
                part.requires_grad_(False).eval()
        self.set_experts(experts or [getattr(pipeline, self.denoiser)], bounds)

    # Settings

    @cached_property
    def source(self) -> ModelSource:
        """The model that the teacher was loaded from. Loaders set it with `set_source`."""
        return find_planned(str(self.folder))

    def set_source(self, source: ModelSource) -> None:
        self.source, self.spec, self.pin = source, source.spec, source.pin

    @cached_property
    def pipeline_files(self) -> PipelineFolder:
        """The folder that the pipeline was loaded from. For a LoRA student, that is the folder of its base model."""
        return self.source.pipeline.unpacked().files

    @property
    def students_licence(self) -> Licence:
        """The licence that the teacher's students inherit.

        A fine-tune may allow less than the family's published weights. So a model card that states another licence than
        the family's takes precedence.
        """
        for licence in map(licence_in, self.card_folders):
            if licence.stated_in and licence.identifier != self.licence:
                return licence
        own_card = licence_in(self.folder)
        return own_card if own_card.stated_in else Licence(self.licence)

    @property
    def tokenizer(self) -> Any:
        return self.pipeline.tokenizer

    @cached_property
    def length(self) -> int:
        """The most tokens of a prompt that the text encoder reads."""
        return min(self.tokenizer.model_max_length, LONGEST_PROMPT)

    @property
    def negative_prompt_text(self) -> str:
        return self.settings.negative_prompt

    def set_negative_prompt(self, prompt: str) -> None:
        self.settings = replace(self.settings, negative_prompt=prompt)
        self.__dict__.pop("_negative_cond", None)  # forget the cached condition of the previous negative prompt

    def resize(self, size: Mapping[str, int]) -> None:
        """Change the `height`, `width`, `frames` or `fps` of the samples. Raises UserError if the size does not fit."""
        self.resized |= {key: value for key, value in size.items() if value != getattr(self.settings, key)}
        self.settings = replace(self.settings, **self.resized)  # type: ignore[arg-type]
        self.size = (self.settings.height, self.settings.width)
        self.frames, self.fps = self.settings.frames, self.settings.fps
        if hasattr(self, "multiple"):  # the generic teacher in stock/ has none, and lets its pipeline check the size
            check_size(self)
        self._set_shift_for_size()

    def _set_shift_for_size(self) -> None:
        """Use the time shift that the model's makers recommend for the samples' size.

        A student keeps its shift, and so does a model whose settings state a shift.
        """
        if self.source.student or "shift" in self.source.settings or "shift" in self.overrides:
            return
        shift = shift_for_size(self.defaults(self.pipeline), *self.size)
        self.settings = replace(self.settings, shift=shift)

    def at_size(self, height: int, width: int) -> PipelineTeacher:
        """Return a teacher that shares this teacher's networks, and makes samples of another size in pixels."""
        resized = copy.copy(self)
        resized.size = (height, width)
        resized.settings = replace(self.settings, height=height, width=width)
        check_size(resized)
        return resized

    def run_as(self, compute: Compute) -> None:
        """Apply the device, precision and other options of `compute` to the teacher's networks.

        They also apply to all networks that `network` creates from now on. Raises UserError if they cannot run so.
        """
        self.check_compute(compute)
        self.device = torch.empty(0, device=compute.device).device  # with its index, such as cuda:0 for "cuda"
        self.compute = compute
        self.pipeline.vae.to(self.device)
        for net in self.experts:
            self.prepare(net)
        if not self.for_sharding:
            self.experts[0].to(self.device)  # the other experts stay offloaded

    @staticmethod
    @abstractmethod
    def defaults(pipeline: Any) -> Settings:
        """Return the family's default settings for a pipeline."""

    @classmethod
    def settings_for(cls, pipeline: Any, overrides: Mapping[str, Any]) -> Settings:
        """Return the default settings, changed by `overrides`, which has the keys of a pdmd.json."""
        return with_overrides(cls.defaults(pipeline), overrides)

    @staticmethod
    def absent_encoder(files: PipelineFolder, part: str) -> nn.Module | None:
        """Return what the pipeline holds in place of a text encoder that is not loaded."""
        return None

    @staticmethod
    def latent(vae: Mapping[str, Any], settings: Settings) -> tuple[int, ...]:
        """Return the shape (channels, frames, height, width) of one latent.

        It is computed from the autoencoder's configuration `vae` alone, because memory is estimated before anything is
        loaded. Raises KeyError if the configuration lacks a value.
        """
        if "latent_channels" in vae:  # an autoencoder of images
            channels = vae["latent_channels"]
            spatial_factor = 2 ** (len(vae["block_out_channels"]) - 1)
        else:
            channels = vae["z_dim"]
            spatial_factor = vae.get("scale_factor_spatial") or 2 ** len(vae["temperal_downsample"])
        temporal_factor = vae.get("scale_factor_temporal") or 4
        frames = 1 + (settings.frames - 1) // temporal_factor
        return (channels, frames, settings.height // spatial_factor, settings.width // spatial_factor)

    @property
    def in_lightx2v(self) -> bool:
        """Whether LightX2V supports the model."""
        return False

    @property
    def shift(self) -> float:
        """The time shift in the settings. If that is 0, the shift of the pipeline's scheduler."""
        config = self.pipeline.scheduler.config
        return self.settings.shift or config.get("shift", config.get("flow_shift", 1.0))

    @property
    def stock_arguments(self) -> dict[str, Any]:
        """The arguments with which the stock pipeline samples a student, besides prompt and steps.

        They state the size, and turn guidance off.
        """
        argument = length_argument(self.pipeline_class)
        length = {argument: self.frames} if argument else {}
        return {"height": self.size[0], "width": self.size[1], **length, "guidance_scale": 1.0}

    def shape(self, frames: int) -> tuple[int, ...]:
        return self.latent(self.pipeline.vae.config, replace(self.settings, frames=frames))

    def guided_by(self, net: nn.Module, w: float, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """Return one network's velocity with classifier-free guidance: v_uncond + w (v_cond - v_uncond)."""
        if w == 1:
            return self.velocity(net, x, t, cond)
        v_cond = self.velocity(net, x, t, cond)
        v_uncond = self.velocity(net, x, t, self.unprompted(len(x)))
        return guide(v_cond, v_uncond, w)

    def turn_guidance_off(self) -> None:
        self.guidance, self.guidance_by_expert = 1.0, [1.0] * len(self.guidance_by_expert)

    def check_parity(self) -> None:
        """Name the settings that have no effect. Tests compare a family with its pipeline, so nothing else is due."""
        self._report_unused(self._unused_settings())

    def _unused_settings(self) -> list[str]:
        """Return a sentence for each setting that differs from its default, but has no effect."""
        defaults = self.defaults(self.pipeline)
        sentences = []
        is_guided = any(scale != 1 for scale in self.guidance_by_expert)
        negative_prompt = self.negative_prompt_text
        if not is_guided and negative_prompt.strip() and negative_prompt != defaults.negative_prompt:
            sentences.append("negative_prompt has no effect without guidance; set guidance above 1")
        if defaults.frames == 1 and self.fps != defaults.fps:
            sentences.append("fps has no effect, because it makes images")
        return sentences

    def _report_unused(self, sentences: Sequence[str]) -> None:
        for sentence in sentences:
            log_once_per_command(f"teacher {self.name}: {sentence}")

    def unprompted(self, n: int) -> Any:
        """Return the negative prompt's condition, repeated for n samples."""
        return self._negative_cond[torch.zeros(n, dtype=torch.long)]

    # Prompts

    @abstractmethod
    def embed(self, prompts: list[str]) -> list[Rows]:
        """Run the text encoder. Return {"embeds": tensor (tokens, width)} for each prompt, without padding."""

    def collate(self, rows: Sequence[Rows]) -> Any:
        """Batch the results of `embed` into a `Cond`. By default they are padded to the longest prompt."""
        embeds = [row["embeds"] for row in rows]
        return Text(pad_sequence(embeds, batch_first=True), torch.tensor([len(row) for row in embeds]))

    def token_limits(self) -> list[TokenLimit]:
        return [TokenLimit("text_encoder", self.tokenizer, self.length - self.template_tokens)]

    @torch.no_grad()
    def store(self, prompts: Sequence[str], images: Images, progress: Update | None) -> bool:
        """Add the missing prompts and the negative prompt to the disk cache. Return False if there is no such cache."""
        if self.embeddings is None:
            return False
        cache_tag = self.embeddings_tag + self.tuned_encoders_sha256
        with_negative = [*prompts, self.negative_prompt_text]
        self.embeddings.add(with_negative, self._embed_alone, self.device, progress, cache_tag)
        (negative,) = self.embeddings.rows([self.negative_prompt_text], self._embed_alone, self.device, cache_tag)
        self._check_width(negative)  # raises now if the encoder does not fit, even when all prompts were cached
        return True

    @torch.no_grad()
    def encode(self, prompts: Sequence[str], images: Images = None) -> Any:
        """Return the conditions of the prompts, as `collate` batches them.

        The embeddings come from the disk cache if there is one. Without a disk cache, a batch that `encode_ahead` has
        prepared is reused, and any other batch goes through the text encoder now.
        """
        if self.embeddings is not None:
            cache_tag = self.embeddings_tag + self.tuned_encoders_sha256
            # The negative prompt is cached along with the others, so that the encoder need not be loaded again for it.
            with_negative = [*prompts, self.negative_prompt_text]
            rows = self.embeddings.rows(with_negative, self._embed_alone, self.device, cache_tag)[:-1]
        elif encoded_ahead := self.encoded.get(tuple(prompts)):
            rows = encoded_ahead
        else:
            (rows,) = self.retry_offloaded(partial(self._embed_batches, [prompts]))
        self._check_width(rows[0])
        return self.collate(rows)

    def _check_width(self, row: Rows) -> Rows:
        """Return the embedding. Raises UserError if its width is not what the transformer expects."""
        width, expected = row["embeds"].shape[-1], self.pipeline.transformer.config[self.text_width]
        if width != expected:
            raise UserError(f"{self.folder}: its text encoder makes {width} channels, its transformer takes {expected}")
        return row

    @torch.no_grad()
    def encode_ahead(self, batches: Iterable[Sequence[str]]) -> None:
        """Encode batches of prompts in one go, and keep them for later calls of `encode`.

        Earlier batches are dropped.
        """
        self.encoded = {}
        if self.embeddings is not None:  # `encode` will read from the disk cache
            return
        distinct_batches = list(dict.fromkeys(tuple(batch) for batch in batches))
        if not distinct_batches:
            return
        distinct_batches.append((self.negative_prompt_text,))  # `_negative_cond` will ask for this batch
        embedded = self.retry_offloaded(partial(self._embed_batches, distinct_batches))
        self.encoded = dict(zip(distinct_batches, embedded, strict=True))

    @contextmanager
    def encoders_on_device(self) -> Iterator[None]:
        """Keep the text encoders on the device for this block.

        Without a disk cache they are in memory already, and are only moved. With a disk cache they are loaded for this
        block. The transformers are then offloaded, because an encoder can be as large as a transformer.
        """
        with ExitStack() as stack:
            if self.embeddings is None:
                for name in self.encoders:
                    stack.enter_context(self.hold(getattr(self.pipeline, name)))
            else:
                stack.enter_context(offloaded(self.movable, self.device))
                stack.enter_context(self.embeddings.loaded(self.pipeline, self.device))
                for name, change in self.tuned_encoders:
                    change_encoder(getattr(self.pipeline, name), change)
            yield

    def change_encoders(self, changes: Mapping[str, FineTune]) -> None:
        """Merge LoRA changes into the text encoders, which `changes` names.

        An encoder that is in memory is changed now. Otherwise `encoders_on_device` changes it each time it is loaded.
        """
        for name, change in changes.items():
            self.tuned_encoders.append((name, change))
            self.tuned_encoders_sha256 = changes_sha256(self.tuned_encoders)
            encoder = getattr(self.pipeline, name)
            is_in_memory = encoder is not None and place(encoder).type != "meta"
            if is_in_memory:
                change_encoder(encoder, change)

    def _embed_batches(self, batches: Sequence[Sequence[str]]) -> list[list[Rows]]:
        """Return the embeddings of each batch of prompts, on the CPU."""
        with self.encoders_on_device():
            return [list(self._embed_in_chunks(batch)) for batch in batches]

    def _embed_in_chunks(self, prompts: Sequence[str]) -> Iterator[Rows]:
        for i in range(0, len(prompts), self.prompts_at_once):
            chunk = list(prompts[i : i + self.prompts_at_once])
            yield from map(on_cpu, self.embed(chunk))

    def _embed_alone(self, prompts: Sequence[str]) -> Iterator[Rows]:
        """Load the text encoders, and yield the embedding of each prompt on the CPU.

        This fills the disk cache. Each prompt is encoded alone, so that its embedding does not depend on its batch.
        """
        with self.encoders_on_device():
            for prompt in prompts:
                yield self._check_width(on_cpu(self.embed([prompt])[0]))

    @cached_property
    def _negative_cond(self) -> Any:
        """The condition of the negative prompt, on the device: a `Cond` with one row."""
        return self.encode([self.negative_prompt_text]).to(self.device)

    def training_prompts(self, n: int, seed: int, image: bool) -> Prompts:
        """Return n default prompts for training. With `image`, they are prompts for single images.

        They come from the teacher's domain: everyday scenes for a real model, or one of pdmd's synthetic test worlds.

        A teacher with `first_frames` needs an input image with each prompt. A test world renders these images. pdmd has
        no such images for a real model, so it then raises UserError.
        """
        domain = domain_of(self.domain)
        if not self.first_frames:
            limits = self.token_limits()

            def fits(caption: str) -> bool:
                return not any(limit.cuts(caption) for limit in limits)

            return Prompts(domain.training_prompts(n, seed, image, self.frames > 1, fits))
        if domain.renderer is None:
            images = "first frames" if self.frames > 1 else "images"
            raise UserError(
                f"teacher {self.name} trains on prompts with {images}: give --set prompts=FILE.jsonl, "
                'one {"text": ..., "image": FILE} a line'
            )
        pairs = domain.renderer.training_pairs(n, seed, image or self.frames == 1)
        return Prompts([text for text, _ in pairs], [frame for _, frame in pairs])

    # Pixels

    @torch.no_grad()
    def decode(self, x: Tensor) -> np.ndarray:
        """Return the pixels of latents, uint8 (n, frames, H, W, 3). They are decoded in batches of limited size."""
        frame_pixels = math.prod(self.size)
        batch_size = max(1, min(FRAME_AT_ONCE // frame_pixels, PIXELS_AT_ONCE // (self.frames * frame_pixels)))
        return np.concatenate([self.retry_offloaded(partial(self._decode, part)) for part in x.split(batch_size)])

    def run_decoder(self, x: Tensor) -> Tensor:
        """Return the autoencoder's pixels for latents, from -1 to 1.

        They are (n, 3, frames, H, W), or (n, 3, H, W) for images.
        """
        vae = self.pipeline.vae
        frames: Tensor = vae.decode(self.denormalised(x).to(vae.dtype), return_dict=False)[0]
        return frames

    def _decode(self, x: Tensor) -> np.ndarray:
        frames = self.run_decoder(x)
        self.check_pixels(frames)
        pixels = ((frames.float().clamp(-1, 1) + 1) * 127.5).round().to(torch.uint8)
        return pixels.reshape(len(x), 3, -1, *self.size).permute(0, 2, 3, 4, 1).cpu().numpy()

    def check_pixels(self, frames: Tensor) -> None:
        """Raise UserError if a pixel is not finite."""
        if not bool(torch.isfinite(frames).all()):
            raise UserError(f"teacher {self.name}: its autoencoder made pixels that are not finite (NaN or infinite)")

    def denormalised(self, x: Tensor) -> Tensor:
        """Undo the normalisation of latents, and return them as the autoencoder takes them."""
        config = self.pipeline.vae.config
        mean = torch.tensor(config.latents_mean, device=x.device)
        std = torch.tensor(config.latents_std, device=x.device)
        return x * std.view(-1, 1, 1, 1) + mean.view(-1, 1, 1, 1)

    # Identity

    def identity(self) -> dict[str, Any]:
        """Return what identifies this model: its weights and configuration, and whatever the user has changed."""
        identity: dict[str, Any] = {"kind": "teacher", "family": self.family, "path": str(self.folder)}
        identity["sha256"] = self.source.files.sha256
        if self.fine_tune:
            identity["fine_tune"] = self.fine_tune
        if self.added_lora:
            identity["added_lora"] = self.added_lora
        if self.overrides:
            identity["settings"] = self.overrides
        identity |= self.configuration_entry(self.source.files.configuration_sha256) | self.resized
        if self.negative_prompt_text != self.unstated_prompt:
            identity["negative_prompt"] = self.negative_prompt_text
        return identity

    def configuration_entry(self, options_sha256: str) -> dict[str, Any]:
        """Return the identity's entry for the configuration: one hash of the parts' options and the samples' size.

        A built-in teacher needs no such entry, because its configuration never changes.
        """
        is_built_in = self.folder in SHIPPED.values()
        if is_built_in:
            return {}
        return {CONFIGURATION: json_sha256([options_sha256, *self.size, self.frames])}

    # Students

    def scheduler(self, grid: Sequence[float]) -> Any:
        """Return a scheduler with which the stock pipeline samples at these noise levels.

        This default suits pipelines that pass the levels 1, (N - 1) / N, ..., 1 / N to their scheduler.
        """
        return FlowMatchEulerDiscreteScheduler(shift=shift_of(grid))

    def check_student(self, grid: Sequence[float], lora: bool) -> None:
        """Raise UserError if no scheduler gives these noise levels, because the student could then not be saved."""
        self.scheduler(grid)

    def student_parts(self, experts: Sequence[nn.Module], bounds: Sequence[float]) -> dict[str, Any]:
        """Return the student's experts that replace networks of the stock pipeline, by the name of the part.

        Most pipelines have room for only the first expert.
        """
        return {self.denoiser: experts[0]}

    def student_settings(self, grid: Sequence[float]) -> Settings:
        """Return the settings of a student, which needs no guidance and has its own steps."""
        return replace(self.settings, guidance=1.0, steps=len(grid) - 1, shift=shift_of(grid))

    def as_student(self, source: ModelSource, overrides: Mapping[str, Any]) -> PipelineTeacher:
        """Return a teacher object that stands for the LoRA student `source`, whose base model is this teacher.

        It shares this teacher's pipeline, but has the student's steps, shift and lack of guidance, changed by the
        `overrides`. The student's LoRA is not loaded here.
        """
        assert source.student
        settings = replace(self.student_settings(source.student.grid), **overrides)
        teacher = type(self)(self.pipeline, Path(source.name).name, source.folder, settings)
        teacher.set_source(source)
        teacher.pipeline_files = self.pipeline_files
        teacher.tuned_encoders, teacher.tuned_encoders_sha256 = self.tuned_encoders, self.tuned_encoders_sha256
        return teacher

    def save_scheduler(self, grid: Sequence[float], folder: Path) -> None:
        """Write a LoRA student's scheduler into its folder, for `restore_from_student`. Most families need not."""

    def restore_from_student(self, student: StudentFile, folder: Path) -> None:
        """Prepare to write a stored student's files again. Most families have nothing to do.

        Some teachers find out what they need for those files in `check_parity`, which compares pdmd's sampling with the
        stock pipeline's. Such a teacher reads those findings from the stored student here.
        """

    def expert_names(self, count: int) -> list[str]:
        """Return the folder names of a student's experts, such as ["transformer", "transformer_2", "expert_3"]."""
        second = "transformer_2" if self.denoiser == "transformer" else "expert_2"
        further = [f"expert_{k}" for k in range(3, count + 1)]
        return [self.denoiser, second, *further][:count]


def check_size(teacher: PipelineTeacher) -> None:
    """Raise UserError unless the height and width of the teacher's samples are multiples of a token's size."""
    if any(side < teacher.multiple or side % teacher.multiple for side in teacher.size):
        height, width = teacher.size
        raise OptionError(f"teacher {teacher.name}: {height} x {width} pixels are not multiples of {teacher.multiple}")
