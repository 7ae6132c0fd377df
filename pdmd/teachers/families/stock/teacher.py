"""A teacher for any stock pipeline that has no family of its own.

A family knows how its pipeline packs latents, conditions the network and guides. This teacher knows none of that: it
lets the pipeline's own loop do it (loop.py), one sample at a time. Latents have the shape in which the pipeline's
scheduler gets them.
"""

from __future__ import annotations

import copy
import hashlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import diffusers
import numpy as np
import torch
from PIL import Image
from torch import Tensor, nn
from torch.utils._pytree import tree_map_only

from pdmd.errors import UserError, first_line, out_of_memory
from pdmd.flow import shift_of
from pdmd.io.checksums import json_sha256
from pdmd.io.files import parse_json
from pdmd.io.progress import Update
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.stock import arguments, proof
from pdmd.teachers.families.stock.conditions import Condition, Conditions, pack, unpack
from pdmd.teachers.families.stock.loop import Loop
from pdmd.teachers.families.stock.noise_levels import SCHEDULERS, DiffusionLevels, noise_levels
from pdmd.teachers.families.stock.recording import in_float32
from pdmd.teachers.families.stock.survey import EXAMPLE_PROMPT, Survey, at_length, example_image, survey
from pdmd.teachers.interface import Teacher
from pdmd.teachers.runtime.embeddings import Rows, empty_encoder
from pdmd.teachers.runtime.runner import offloaded
from pdmd.teachers.sources.kinds import call_parameters, length_argument
from pdmd.teachers.sources.licence import stated_licence
from pdmd.teachers.sources.model_files import Settings, StudentFile

PROOF_PROMPT = "a red fox in the rain"
#: Layers that get no LoRA adapters, by a part of their names: those that modulate the normalisation of a block.
MODULATION = re.compile(r"norm|_mod\b|modulation|adaln", re.IGNORECASE)
#: Noise levels that differ by less are the same, as far as a scheduler in float32 can tell.
SAME_LEVEL = 1e-5


class StockTeacher(PipelineTeacher):
    """A teacher whose pipeline computes its velocities. It can run only after `prove`."""

    family = "stock"
    stock_dtype = "torch.bfloat16"

    def __init__(self, pipeline: Any, name: str, folder: Path, settings: Settings) -> None:
        """Raises UserError if the pipeline's scheduler is of an unknown kind, or if the settings do not fit."""
        super().__init__(pipeline, name, folder, settings)
        #: The surveys of the pipeline, by the number of frames.
        self.surveys: dict[int, Survey] = {}
        #: The schedulers of students, by their noise levels.
        self.schedulers: dict[tuple[float, ...], Any] = {}
        #: The setting `guidance` that turns classifier-free guidance off.
        self.guidance_off = 1.0
        self.first_frames = bool(settings.image)
        with self._refusing():
            self.levels = noise_levels(pipeline.scheduler, settings.shift)

    # The velocity

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Conditions) -> Tensor:
        return self._velocity(self._survey_of(x).unguided, net, x, t, cond)

    def guided_by(self, net: nn.Module, w: float, x: Tensor, t: Tensor, cond: Conditions) -> Tensor:
        """The velocity with the pipeline's own guidance, whose weight w is among the loop's arguments."""
        return self._velocity(self._survey_of(x).guided, net, x, t, cond)

    def _velocity(self, loop: Loop, net: nn.Module, x: Tensor, t: Tensor, cond: Conditions) -> Tensor:
        level = t.view(-1, *[1] * (x.ndim - 1))
        samples, outputs = x / self.levels.scale(level), []
        with self.hold(net):
            for sample, sample_t, condition in zip(samples.split(1), t.split(1), cond, strict=True):
                outputs.append(loop.model_output(partial(self._denoise, net), sample, sample_t, condition))
        return self.levels.velocity(torch.cat(outputs).float(), x, level)

    def _denoise(self, net: nn.Module, *args: Any, **kwargs: Any) -> Any:
        """The network's output in float32, so that the pipeline guides in float32."""
        return tree_map_only(Tensor, in_float32, self.call(net, *args, **kwargs))

    def calls_at(self, t: float) -> int:
        return self.surveys[self.frames].guided.passes

    def from_noise(self, z: Tensor, t: float) -> Tensor:
        return self.levels.scale(t) * z

    # Loading

    @staticmethod
    def defaults(pipeline: Any) -> Settings:
        return arguments.default_settings(pipeline)

    @classmethod
    def settings_for(cls, pipeline: Any, overrides: Mapping[str, Any]) -> Settings:
        return super().settings_for(pipeline, arguments.with_call_unpacked(cls.pipeline_class, dict(overrides)))

    @staticmethod
    def absent_encoder(folder: Path, part: str) -> nn.Module | None:
        """An encoder without weights, since the pipeline's loop may read its configuration."""
        return empty_encoder(folder, part)

    def prepare(self, net: Any) -> nn.Module:
        """The pipeline's inputs are float32, which a CPU cannot normalise with weights in bfloat16."""
        for module in net.modules():
            if isinstance(module, nn.LayerNorm | nn.GroupNorm):
                module.float()
        return super().prepare(net)

    @torch.no_grad()
    def prove(self) -> None:
        """Survey the pipeline, and check the teacher against it. Raises UserError with the reason if they differ."""
        self.settings = replace(self.settings, guidance=float(self.weights[0]))
        with self._refusing(), self.encoders_on_device():
            self._adopt(survey(self.loop(), self.settings, self._denoise_beside_encoders))
            own, image = self.surveys[self.frames], example_image(self.pipeline, self.settings, seed=1)
            cond = self.collate([self._embed(PROOF_PROMPT, image)], [PROOF_PROMPT], [image])

            def guided(net: nn.Module, x: Tensor, t: Tensor) -> Tensor:
                return self.guided_by(net, self.weights[0], x, t, cond)

            proof.prove(own.guided, guided, PROOF_PROMPT, image, self.steps)
            proof.prove(own.unguided, partial(self.velocity, cond=cond), PROOF_PROMPT, image, self.steps)
        self.proof = (
            f"the teacher reproduces all {self.steps} steps of {self.pipeline_class.__name__}, {self._guidance}"
        )

    def loop(self) -> Loop:
        """The pipeline's loop, still without arguments."""
        dropped = {part: empty_encoder(Path(self.pipeline.name_or_path), part) for part in self.encoders}
        return Loop(self.pipeline, self.denoiser, self.levels, self.device, dropped, scheduler=self.levels.scheduler(2))

    def _denoise_beside_encoders(self, *args: Any, **kwargs: Any) -> Any:
        """The teacher's output while its encoders are loaded. They are offloaded meanwhile, to make room."""
        with offloaded([getattr(self.pipeline, part) for part in self.encoders], self.device):
            return self._denoise(self.experts[0], *args, **kwargs)

    def _adopt(self, own: Survey) -> None:
        self._use(own.settings)
        self.surveys, self.guidance_off = {self.frames: own}, own.guidance_off
        #: The example's tensors. A prompt's entry in the cache leaves out those that it shares with the example.
        self.example = pack(own.example.recordings, Rows())

    def _use(self, settings: Settings) -> None:
        self.settings, self.size, self.frames = settings, (settings.height, settings.width), settings.frames

    def resize(self, like: PipelineTeacher) -> None:
        super().resize(like)
        if self.resized:
            self.prove()

    def set_negative_prompt(self, prompt: str) -> None:
        if "negative_prompt" not in call_parameters(self.pipeline_class):
            raise UserError(f"teacher {self.name}: {self.pipeline_class.__name__} takes no negative prompt")
        super().set_negative_prompt(prompt)

    @property
    def _guidance(self) -> str:
        """Whether the teacher is guided, and with what, in words."""
        own, name = self.surveys[self.frames], arguments.guidance_argument(self.pipeline_class)
        if own.guided is own.unguided:
            stated = f" at {name}={self.settings.guidance:g}" if name else ""
            return f"which has no classifier-free guidance{stated}"
        negative_prompt = own.guided.arguments.get("negative_prompt")
        negative = "its default negative prompt" if negative_prompt is None else f"negative_prompt={negative_prompt!r}"
        return f"without guidance and with {name or 'guidance'}={self.settings.guidance:g} and {negative}"

    @contextmanager
    def _refusing(self) -> Iterator[None]:
        """Turn an error in this block into a refusal of the teacher. A pipeline can raise any kind of error."""
        try:
            yield
        except Exception as error:
            if isinstance(error, UserError) or out_of_memory(error):
                raise
            kind = self.pipeline_class.__name__
            raise UserError(
                f"{self.name}, a {kind}, cannot be a teacher: {first_line(error)} (docs/pipelines.md)"
            ) from error

    # Shapes and noise levels

    def shape(self, frames: int) -> tuple[int, ...]:
        if frames not in self.surveys:
            if self.first_frames or not length_argument(self.pipeline_class):
                makes = "single images" if self.frames == 1 else f"clips of {self.frames} frames"
                raise UserError(f"frames {frames}: teacher {self.name} makes {makes}")
            with self._refusing(), torch.no_grad():
                network = partial(self._denoise, self.experts[0])
                self.surveys[frames] = at_length(self.surveys[self.frames], frames, network)
        return self.surveys[frames].guided.latent

    def _survey_of(self, x: Tensor) -> Survey:
        """The survey for the length of these latents."""
        return next(known for known in self.surveys.values() if known.guided.latent == x.shape[1:])

    def latent_motion(self, x: Tensor) -> float:
        """0, because the pipeline does not say where the frames are in its latents."""
        return 0.0

    def grid(self, steps: int) -> tuple[float, ...]:
        return self._grid_with(self.levels.scheduler(steps), steps)

    def _grid_with(self, scheduler: Any, steps: int) -> tuple[float, ...]:
        own = self.surveys[self.frames]
        with self._refusing(), torch.no_grad():
            return own.unguided.grid(scheduler, steps, own.example)

    @property
    def shift(self) -> float:
        return 1.0 if isinstance(self.levels, DiffusionLevels) else round(shift_of(self.grid(self.steps)), 4)

    def student_grid(self, wanted: Sequence[float]) -> tuple[float, ...]:
        """The wanted noise levels if a scheduler makes the stock pipeline sample at them; otherwise its own."""
        for scheduler in self.levels.student_schedulers(wanted):
            grid = self._grid_with(scheduler, len(wanted) - 1)
            if np.allclose(grid, wanted, rtol=0, atol=SAME_LEVEL):
                grid = tuple(wanted)
                break
        self.schedulers[grid] = scheduler
        return grid

    def scheduler(self, grid: Sequence[float]) -> Any:
        if tuple(grid) not in self.schedulers and self.student_grid(grid) != tuple(grid):
            raise UserError(f"no scheduler makes {self.pipeline_class.__name__} sample at the student's noise levels")
        return self.schedulers[tuple(grid)]

    # Prompts and pixels

    @torch.no_grad()
    def store(self, prompts: Sequence[str], images: Sequence[np.ndarray] | None, progress: Update | None) -> bool:
        if self.embeddings is None:
            return False
        keys = self._cache_keys(prompts, images)
        self.embeddings.add(keys, partial(self._embed_by_key, keys, prompts, images), self.device, progress)
        return True

    @torch.no_grad()
    def encode(self, prompts: Sequence[str], images: Sequence[np.ndarray] | None = None) -> Conditions:
        """Raises UserError if the prompts need images and have none."""
        keys = self._cache_keys(prompts, images)
        embed = partial(self._embed_by_key, keys, prompts, images)
        if self.embeddings is not None:
            rows = self.embeddings.rows(keys, embed, self.device)
        else:
            rows = self.encoded.get(tuple(prompts)) or self.retry_offloaded(lambda: list(embed(keys)))
        return self.collate(rows, prompts, [self._image(images, i) for i in range(len(prompts))])

    def encode_ahead(self, batches: Iterable[Sequence[str]]) -> None:
        if not self.first_frames:  # the images are not known yet, and the text encoder may read them
            super().encode_ahead(batches)

    def embed(self, prompts: list[str]) -> list[Rows]:
        return [self._embed(prompt, None) for prompt in prompts]

    def _embed(self, prompt: str, image: Image.Image | None) -> Rows:
        with self._refusing():
            return pack(self.surveys[self.frames].record(prompt, image).recordings, self.example)

    def _embed_by_key(
        self, keys: list[str], prompts: Sequence[str], images: Sequence[np.ndarray] | None, missing: list[str]
    ) -> Iterator[Rows]:
        """Encode the prompts and images that have the `missing` keys."""
        index = {key: i for i, key in enumerate(keys)}
        with self.encoders_on_device():
            for key in missing:
                yield self._embed(prompts[index[key]], self._image(images, index[key]))

    def _cache_keys(self, prompts: Sequence[str], images: Sequence[np.ndarray] | None) -> list[str]:
        if not self.first_frames:
            return [f"{self._call_sha256} {prompt}" for prompt in prompts]
        if images is None or len(images) != len(prompts):
            raise UserError(f"teacher {self.name} needs an image with every prompt")
        keys = []
        for prompt, image in zip(prompts, map(np.asarray, images), strict=True):
            keys.append(f"{self._call_sha256} {image.shape} {hashlib.sha256(image.tobytes()).hexdigest()} {prompt}")
        return keys

    @cached_property
    def _call_sha256(self) -> str:
        """A hash of all that a recording depends on, besides the prompt, its image, and the encoders' files."""
        own = self.surveys[self.frames]
        options = {key: value for key, value in self.pipeline.config.items() if not key.startswith("_")}
        network = {key: value for key, value in getattr(self.pipeline, self.denoiser).config.items() if not key.startswith("_")}
        calls = [[loop.name, loop.arguments] for loop in (own.guided, own.unguided)]
        plain_options = {key: value for key, value in options.items() if not isinstance(value, tuple | list)}
        source = [diffusers.__version__, self.pipeline_class.__name__, plain_options, network, EXAMPLE_PROMPT]
        return json_sha256([*source, calls, self.size, self._encoder_changes_sha256], sort_keys=True)

    @property
    def _encoder_changes_sha256(self) -> str:
        digest = hashlib.sha256()
        for name, factors in self.encoder_changes:
            for path, (a, b) in sorted(factors.items()):
                digest.update(f"{name} {path}".encode() + a.numpy().tobytes() + b.numpy().tobytes())
        return digest.hexdigest()

    @property
    def tunable_encoders(self) -> dict[str, nn.Module]:
        return {name: getattr(self.pipeline, name) for name in self.encoders}

    @property
    def lora_converter(self) -> Callable[[dict[str, Tensor]], Any] | None:
        return getattr(self.pipeline_class, "lora_state_dict", None) if self.denoiser == "transformer" else None

    @property
    def tokenizer(self) -> Any:
        """The tokenizer that reads the most tokens; None if the pipeline has only a processor."""
        tokenizers = [part for name, part in self.pipeline.components.items() if "tokenizer" in name and part]
        return max(tokenizers, key=lambda tokenizer: tokenizer.model_max_length, default=None)

    @cached_property
    def length(self) -> int:
        stated = (self.settings.call or {}).get("max_sequence_length")
        return (
            stated or arguments.default(self.pipeline_class, "max_sequence_length") or self.tokenizer.model_max_length
        )

    def too_long(self, prompts: Sequence[str]) -> list[str]:
        return super().too_long(prompts) if self.tokenizer else []

    def _image(self, images: Sequence[np.ndarray] | None, index: int) -> Image.Image | None:
        """A prompt's image. It is resized if the pipeline would otherwise make a sample of the image's size."""
        if images is None or not self.first_frames:
            return None
        image = Image.fromarray(np.asarray(images[index]))
        return image if "height" in call_parameters(self.pipeline_class) else image.resize(self.size[::-1])

    def collate(
        self, rows: Sequence[Rows], prompts: Sequence[str] = (), images: Sequence[Image.Image | None] = ()
    ) -> Conditions:
        inputs = zip(prompts, images, rows, strict=True)
        return Conditions([Condition(prompt, image, unpack(row, self.example)) for prompt, image, row in inputs])

    def decode(self, x: Tensor) -> np.ndarray:
        """Raises UserError if the prompts have images, because the pipeline may put these into its samples."""
        if self.first_frames:
            raise UserError(f"teacher {self.name} decodes latents only with their conditions: call `pixels`")
        return self.pixels(x, Conditions([self.surveys[self.frames].example] * len(x)))

    @torch.no_grad()
    def pixels(self, x: Tensor, cond: Conditions) -> np.ndarray:
        loop, clips = self._survey_of(x).unguided, []
        for sample, condition in zip(x.split(1), cond, strict=True):
            frames = self.retry_offloaded(partial(loop.decode, sample, condition))
            self.check_pixels(frames)
            clips.append((255 * frames.float().clamp(0, 1)).round().to(torch.uint8).permute(0, 2, 3, 1).cpu())
        return torch.stack(clips).numpy()

    # Students

    @cached_property
    def adapted_layers(self) -> str:  # type: ignore[override]
        """The linear layers and convolutions inside the denoiser's blocks, as in DMD2's LoRA for SDXL."""
        names = []
        for name, layer in self.experts[0].named_modules():
            is_weighted = isinstance(layer, nn.Linear) or (isinstance(layer, nn.Conv2d) and layer.groups == 1)
            name = name.removesuffix(".base_layer")
            if is_weighted and re.search(r"(blocks?|layers|refiner)\.", name) and not MODULATION.search(name):
                names.append(name)
        return "|".join(re.escape(name) for name in names if ".lora_" not in name)

    @property
    def licence(self) -> str:  # type: ignore[override]
        return stated_licence(self.folder)

    @property
    def _unguided(self) -> Settings:
        return arguments.with_guidance(self.settings, self.guidance_off)

    @property
    def stock_arguments(self) -> dict[str, Any]:
        return arguments.stock_arguments(self.pipeline_class, self._unguided)

    def student_settings(self, grid: Sequence[float]) -> Settings:
        return replace(self._unguided, steps=len(grid) - 1, shift=0.0)

    def student_parts(self, experts: Sequence[nn.Module], bounds: Sequence[float]) -> dict[str, Any]:
        return super().student_parts(experts, bounds) | arguments.stock_parts(self.pipeline, self.guidance_off)

    def identity(self) -> dict[str, Any]:
        return super().identity() | {"settings": self.settings.stated, "guidance_off": self.guidance_off}

    def as_student(
        self, student: StudentFile, name: str, folder: Path, overrides: Mapping[str, Any]
    ) -> PipelineTeacher:
        self.pipeline.scheduler = self.scheduler(student.grid)
        return super().as_student(student, name, folder, overrides)

    def recall(self, student: StudentFile, folder: Path) -> None:
        try:
            self.guidance_off = float(student.teacher["guidance_off"])
            config = parse_json((folder / "scheduler" / "scheduler_config.json").read_bytes())
            self.schedulers[tuple(student.grid)] = SCHEDULERS[config["_class_name"]].from_config(config)
        except (OSError, ValueError, KeyError, TypeError):
            raise UserError(
                f"{folder} is damaged: it does not say how it is sampled; train the student again"
            ) from None

    def for_saving(self, on_cpu: Teacher) -> Teacher:
        """This teacher with the other one's networks. A proof on a CPU would take hours for a large model."""
        teacher = copy.copy(self)
        teacher.experts = list(on_cpu.experts)
        return teacher
