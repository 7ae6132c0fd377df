"""What teachers in the diffusers format have in common, besides their networks: prompts, pixels, identity."""

from __future__ import annotations

import math
from abc import abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any, ClassVar

import numpy as np
import torch
from diffusers import FlowMatchEulerDiscreteScheduler
from torch import Tensor, nn
from torch.nn.utils.rnn import pad_sequence

from pdmd.domains import domain_of
from pdmd.errors import UserError
from pdmd.flow import guide, shift_of, time_grid
from pdmd.io.progress import Update
from pdmd.teachers.interface import Compute, Prompts
from pdmd.teachers.runtime.embeddings import Embeddings, Rows, Text, on_cpu
from pdmd.teachers.runtime.lora import FineTune
from pdmd.teachers.runtime.runner import Runner, moved_away
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.pipeline_folder import folder_sha256

#: How many pixels are decoded at a time: of whole clips, one of 81 frames of 480 x 832; of one frame of each clip, an
#: image of 1024 x 1024. An autoencoder works on a few frames of each clip at a time.
PIXELS_AT_ONCE, FRAME_AT_ONCE = 2**25, 2**20
#: The most tokens of a prompt: the default of the stock pipelines, and what Wan was trained with.
LONGEST_PROMPT = 512


@dataclass(frozen=True)
class ComfyUI:
    """A model in ComfyUI: the files of its text encoder and its autoencoder, as ComfyUI's own templates name them, and
    the nodes that make latents and shift the noise levels."""

    text: str
    text_type: str
    vae: str
    latent: str
    shift: str = "ModelSamplingAuraFlow"


class PipelineTeacher(Runner):
    """A teacher that diffusers loads.

    A family is one subclass in a file of its own: docs/extend.md. `family` is its name in identities,
    `pipeline_class` diffusers' class. Latents are normalised, as the pipeline has them.
    """

    family: ClassVar[str]
    pipeline_class: ClassVar[Any]
    #: The linear layers that adapters sit on: a pattern that matches their whole names.
    adapted_layers: ClassVar[str]
    #: Names of those layers in ComfyUI, where they differ: diffusers' part of the name -> ComfyUI's.
    comfyui_names: ClassVar[dict[str, str]] = {}
    #: What ComfyUI expects before these names.
    comfyui_prefix: ClassVar[str] = "diffusion_model."
    #: The pipeline's text encoders, by name; a tokenizer's is that of its encoder with "tokenizer" in place of
    #: "text_encoder".
    encoders: ClassVar[tuple[str, ...]] = ("text_encoder",)
    #: What a transformer's config calls the width of the prompt embeddings that it takes.
    text_width: ClassVar[str]
    #: Tokens of the family's own template around a prompt, of those that the text encoder reads.
    template_tokens: ClassVar[int] = 0
    #: How many prompts the text encoder takes together.
    prompts_at_once: ClassVar[int] = 256
    #: The negative prompt that identities do not state: the default of versions that had none.
    unstated_prompt: ClassVar[str] = ""
    #: Of the family's published weights, and so of what is trained from them.
    licence: ClassVar[str] = "apache-2.0"
    #: The precision in which a model card loads the stock pipeline: the autoencoder's is pdmd's own.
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
        """`experts` and `bounds` are for a pipeline with several transformers. Raises UserError if the settings do not
        fit."""
        self.pipeline, self.name, self.folder, self.settings = pipeline, name, folder, settings
        #: What `load_teacher` finds this teacher by.
        self.spec = str(folder)
        #: Where set, embeddings are kept there, and the text encoder is in memory only to make them.
        self.embeddings: Embeddings | None = None
        #: What `encode_ahead` made: the embeddings of whole batches of prompts.
        self.encoded: dict[tuple[str, ...], list[Rows]] = {}
        #: The files merged into its weights, for its identity; and what they changed, for each transformer.
        self.fine_tune: dict[str, Any] | None = None
        self.merged: list[FineTune] = []
        #: What `resize` changed, for its identity.
        self.resized: dict[str, int] = {}
        #: Tokens that the text encoder reads of a prompt.
        self.length = min(pipeline.tokenizer.model_max_length, LONGEST_PROMPT)
        self.domain, self.frames, self.fps = settings.domain, settings.frames, settings.fps
        self.size = (settings.height, settings.width)
        self.guidance, self.steps = settings.guidance, settings.steps
        for part in pipeline.components.values():
            if isinstance(part, nn.Module):
                part.requires_grad_(False).eval()
        self.set_experts(experts or [pipeline.transformer], bounds)

    @property
    def no_prompt(self) -> str:
        return self.settings.negative_prompt

    def set_negative_prompt(self, prompt: str) -> None:
        self.settings = replace(self.settings, negative_prompt=prompt)
        self.__dict__.pop("_no_prompt", None)

    def resize(self, like: PipelineTeacher) -> None:
        """Make samples of the same size, length and frame rate as another model."""
        for key in "height", "width", "frames", "fps":
            if getattr(self.settings, key) != getattr(like.settings, key):
                self.resized[key] = getattr(like.settings, key)
        self.settings = replace(self.settings, **self.resized)  # type: ignore[arg-type]
        self.size, self.frames, self.fps = like.size, like.frames, like.fps

    def run_as(self, compute: Compute) -> None:
        """Run the teacher's networks, and all networks that `network` returns from now on, as `compute` says."""
        self.compute, self.device = compute, torch.empty(0, device=compute.device).device
        self.pipeline.vae.to(self.device)
        for net in self.experts:
            self.prepare(net)
        self.experts[0].to(self.device)  # others wait on the CPU

    @staticmethod
    @abstractmethod
    def defaults(pipeline: Any) -> Settings:
        """The family's default settings for a pipeline."""

    @staticmethod
    def latent(vae: Mapping[str, Any], settings: Settings) -> tuple[int, ...]:
        """The shape of one latent, from the autoencoder's configuration alone: memory is estimated before anything is
        loaded. Raises KeyError if the configuration lacks a value."""
        if "latent_channels" in vae:  # an autoencoder of images
            z, side = vae["latent_channels"], 2 ** (len(vae["block_out_channels"]) - 1)
        else:
            z, side = vae["z_dim"], vae.get("scale_factor_spatial") or 2 ** len(vae["temperal_downsample"])
        frames = 1 + (settings.frames - 1) // (vae.get("scale_factor_temporal") or 4)
        return (z, frames, settings.height // side, settings.width // side)

    @property
    def comfyui(self) -> ComfyUI | None:
        """None if ComfyUI does not have the family."""
        return None

    @property
    def in_lightx2v(self) -> bool:
        """Whether LightX2V has the model."""
        return False

    @property
    def shift(self) -> float:
        return self.settings.shift or self.pipeline.scheduler.config.shift

    @property
    def stock_arguments(self) -> dict[str, Any]:
        """Arguments for a call of the stock pipeline, besides prompt and steps: the size, and no guidance."""
        length = {"num_frames": self.frames} if self.frames > 1 else {}
        return {"height": self.size[0], "width": self.size[1], **length, "guidance_scale": 1.0}

    def shape(self, frames: int) -> tuple[int, ...]:
        return self.latent(self.pipeline.vae.config, replace(self.settings, frames=frames))

    def guided_by(self, net: nn.Module, w: float, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """See `flow.guide`."""
        if w == 1:
            return self.velocity(net, x, t, cond)
        return guide(self.velocity(net, x, t, cond), self.velocity(net, x, t, self.unprompted(len(x))), w)

    def unprompted(self, n: int) -> Any:
        """The conditions of n samples without a prompt, or with the negative one."""
        return self._no_prompt[torch.zeros(n, dtype=torch.long)]

    @abstractmethod
    def embed(self, prompts: list[str]) -> list[Rows]:
        """The text encoder's output for each prompt, without padding."""

    def collate(self, rows: Sequence[Rows]) -> Any:
        """The conditions (a `Cond`) from the results of `embed`: here padded to the longest prompt."""
        embeds = [row["embeds"] for row in rows]
        return Text(pad_sequence(embeds, batch_first=True), torch.tensor([len(row) for row in embeds]))

    def too_long(self, prompts: Sequence[str]) -> list[str]:
        room = self.length - self.template_tokens
        long = [prompt for prompt in prompts if len(prompt.encode()) > room - 2]  # others have fewer tokens
        return [prompt for prompt in long if len(self.pipeline.tokenizer(prompt, verbose=False).input_ids) > room]

    @torch.no_grad()
    def store(self, prompts: Sequence[str], images: Sequence[np.ndarray] | None, progress: Update | None) -> bool:
        if self.embeddings is None:
            return False
        self.embeddings.add([*prompts, self.no_prompt], self._embed_alone, self.device, progress)
        self._fitting(*self.embeddings.rows([self.no_prompt], self._embed_alone, self.device))
        return True

    @torch.no_grad()
    def encode(self, prompts: Sequence[str], images: Sequence[np.ndarray] | None = None) -> Any:
        """From the disk, if embeddings are kept there. Otherwise the text encoder stays in memory, and they are what
        `encode_ahead` made, or are computed now."""
        if self.embeddings is not None:
            rows = self.embeddings.rows([*prompts, self.no_prompt], self._embed_alone, self.device)[:-1]
        elif not (rows := self.encoded.get(tuple(prompts), [])):
            (rows,) = self.with_room(partial(self._embed_batches, [prompts]))
        self._fitting(rows[0])
        return self.collate(rows)

    def _fitting(self, row: Rows) -> Rows:
        """The embedding itself. Raises UserError if it is not as wide as the transformer wants it."""
        made, taken = row["embeds"].shape[-1], self.pipeline.transformer.config[self.text_width]
        if made != taken:
            raise UserError(f"{self.folder}: its text encoder makes {made} channels, its transformer takes {taken}")
        return row

    @torch.no_grad()
    def encode_ahead(self, batches: Iterable[Sequence[str]]) -> None:
        self.encoded = {}
        if self.embeddings is None and (unique := list(dict.fromkeys(map(tuple, batches)))):
            unique.append((self.no_prompt,))
            self.encoded = dict(zip(unique, self.with_room(partial(self._embed_batches, unique)), strict=True))

    def _embed_batches(self, batches: Sequence[Sequence[str]]) -> list[list[Rows]]:
        """The embeddings of batches of prompts, on the CPU, by text encoders in its memory, which visit the device."""
        with ExitStack() as stack:
            for name in self.encoders:
                stack.enter_context(self.hold(getattr(self.pipeline, name)))
            return [[*self._embed_parts(batch)] for batch in batches]

    def _embed_parts(self, prompts: Sequence[str]) -> Iterator[Rows]:
        for i in range(0, len(prompts), self.prompts_at_once):
            yield from map(on_cpu, self.embed(list(prompts[i : i + self.prompts_at_once])))

    def _embed_alone(self, prompts: Sequence[str]) -> Iterator[Rows]:
        """The embedding of each prompt, on the CPU, by text encoders that are loaded for it. An encoder can be as large
        as a transformer, so these wait on the CPU meanwhile."""
        assert self.embeddings
        with moved_away(self.movable, self.device), self.embeddings.loaded(self.pipeline, self.device):
            for prompt in prompts:
                yield self._fitting(on_cpu(self.embed([prompt])[0]))

    @cached_property
    def _no_prompt(self) -> Any:
        """The condition of the negative prompt, on the device: a `Cond` with one row."""
        return self.encode([self.no_prompt]).to(self.device)

    def grid(self, steps: int) -> tuple[float, ...]:
        return time_grid(steps, self.shift)

    @torch.no_grad()
    def decode(self, x: Tensor) -> np.ndarray:
        frame = math.prod(self.size)
        count = max(1, min(FRAME_AT_ONCE // frame, PIXELS_AT_ONCE // (self.frames * frame)))
        return np.concatenate([self.with_room(partial(self._decode, part)) for part in x.split(count)])

    def _decode(self, x: Tensor) -> np.ndarray:
        vae = self.pipeline.vae
        frames = vae.decode(self.denormalised(x).to(vae.dtype), return_dict=False)[0]
        if not bool(torch.isfinite(frames).all()):
            raise UserError(f"teacher {self.name}: its autoencoder made pixels that are not finite (NaN or infinite)")
        pixels = ((frames.float().clamp(-1, 1) + 1) * 127.5).round().to(torch.uint8)
        return pixels.reshape(len(x), 3, -1, *self.size).permute(0, 2, 3, 4, 1).cpu().numpy()

    def denormalised(self, x: Tensor) -> Tensor:
        """Latents as the autoencoder takes them."""
        config = self.pipeline.vae.config
        mean, std = (torch.tensor(y, device=x.device) for y in (config.latents_mean, config.latents_std))
        return x * std.view(-1, 1, 1, 1) + mean.view(-1, 1, 1, 1)

    def training_prompts(self, n: int, seed: int, image: bool) -> Prompts:
        return Prompts(domain_of(self.domain).training_prompts(n, seed, image, clips=self.frames > 1))

    @cached_property
    def _sha256(self) -> str:
        return folder_sha256(self.folder)

    def identity(self) -> dict[str, Any]:
        own = self.no_prompt == self.unstated_prompt
        made: dict[str, Any] = {"kind": "teacher", "family": self.family, "path": str(self.folder)}
        made |= {"sha256": self._sha256} | ({"fine_tune": self.fine_tune} if self.fine_tune else {}) | self.resized
        return made if own else made | {"negative_prompt": self.no_prompt}

    def scheduler(self, grid: Sequence[float]) -> Any:
        """A scheduler with which the stock pipeline samples at these noise levels. This one is for pipelines that pass
        the scheduler the levels 1, (N - 1) / N, ..., 1 / N."""
        return FlowMatchEulerDiscreteScheduler(shift=shift_of(grid))

    def check_student(self, grid: Sequence[float], lora: bool) -> None:
        self.scheduler(grid)

    def student_parts(self, experts: Sequence[nn.Module], bounds: Sequence[float]) -> dict[str, Any]:
        """The parts of a stock pipeline that holds a student's experts, as many as it has places for."""
        return {"transformer": experts[0]}


def check_size(teacher: PipelineTeacher) -> None:
    """Raises UserError unless height and width are multiples of a token's size."""
    if any(side < teacher.multiple or side % teacher.multiple for side in teacher.size):
        height, width = teacher.size
        raise UserError(f"teacher {teacher.name}: {height} x {width} pixels are not multiples of {teacher.multiple}")
