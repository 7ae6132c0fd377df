"""The teacher for any unmodified ("stock") diffusers pipeline that has no model family of its own.

A family such as Wan's knows how its pipeline packs latents, conditions the network and applies guidance. This teacher
knows none of that, and lets the pipeline's own code do it. Latents therefore have the shape in which the pipeline's
scheduler gets them. The teacher works with three objects:

Loop         calls the pipeline so that it computes a single step, at a latent and a noise level of our choice. The
             guided loop gives the teacher's velocity, and the unguided loop that of the student and the critic
Survey       both loops, and what trial runs have shown about the pipeline, such as the size of its samples
NoiseLevels  converts between the pipeline's scheduler and pdmd's flow, so that Stable Diffusion can be a teacher too

`check_parity` makes the survey, and checks that the loops reproduce the pipeline's steps. It must run first.

The base class manages memory: `hold` keeps a network on the device for a block, and `experts[0]` is the teacher's own
denoiser. `first_frames` says that each prompt comes with an image. A "grid" is the list of a sampler's noise levels.
"""

import copy
import math
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.utils._pytree import tree_map_only

from pdmd.distributed import processes
from pdmd.distributed.sharding import is_sharded
from pdmd.errors import OptionError, UserError, first_line
from pdmd.flow import shift_of
from pdmd.io.console.once import log_once_per_command
from pdmd.io.console.progress import Update
from pdmd.io.files import parse_json
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.stock import arguments, batches
from pdmd.teachers.families.stock.loop import Loop, refusing
from pdmd.teachers.families.stock.noise_levels import SCHEDULERS, DiffusionLevels, noise_levels
from pdmd.teachers.families.stock.prompts import PromptEncoder, takes_several_references
from pdmd.teachers.families.stock.proof import check_no_explosion, check_steps, sample_untouched, with_same_conditions
from pdmd.teachers.families.stock.recording import Condition, Conditions, in_float32
from pdmd.teachers.families.stock.survey import Survey, at_length, example_image, survey, with_aspect_ratio
from pdmd.teachers.families.stock.tiles import in_tiles_if_needed
from pdmd.teachers.families.stock.unused import unused_settings
from pdmd.teachers.interface import GUIDANCE_OFF, Compute, Images, Teacher, TokenLimit
from pdmd.teachers.prompt_text import pipeline_limits
from pdmd.teachers.runtime.embeddings import Rows, empty_encoder
from pdmd.teachers.runtime.lora import base_of
from pdmd.teachers.runtime.runner import offloaded
from pdmd.teachers.sources.kinds import call_parameters, length_argument
from pdmd.teachers.sources.licence import stated_licence
from pdmd.teachers.sources.model_files import Settings, StudentFile
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.upgrade.identities import GUIDANCE_OFFSET, RECOUNTED_GUIDANCE

#: The prompt with which the teacher is checked against its pipeline.
PROOF_PROMPT = "a red fox in the rain"
#: Layers that get no LoRA adapters, by a part of their names: those that modulate the normalisation of a block.
MODULATION = re.compile(r"norm|_mod\b|modulation|adaln", re.IGNORECASE)
#: Noise levels that differ by less than this are the same, as far as a scheduler in float32 can tell.
SAME_LEVEL = 1e-5


class StockTeacher(PipelineTeacher):
    """A teacher whose pipeline computes its velocities. It can run only after `check_parity`."""

    family = "stock"
    tunable = False  # for an unknown network, timing one block does not show which attention backend is best
    has_fixed_size = True
    stock_dtype = "torch.bfloat16"
    #: `check_parity` sets these two: the survey for clips of the teacher's own length, and the encoder of prompts.
    survey: Survey
    prompt_encoder: PromptEncoder

    def __init__(self, pipeline: Any, name: str, folder: Path, settings: Settings) -> None:
        """Raises UserError if the pipeline's scheduler is of an unknown kind, or if the settings do not fit."""
        super().__init__(pipeline, name, folder, settings)
        #: The surveys of the pipeline, by the number of frames.
        self.surveys: dict[int, Survey] = {}
        #: The schedulers of students, by their noise levels.
        self.schedulers: dict[tuple[float, ...], Any] = {}
        #: The setting `guidance` that turns classifier-free guidance off.
        self.guidance_off = 1.0
        #: Whether the samples of a batch go through the network together. `check_parity` decides that.
        self.joins_samples = False
        self.first_frames = bool(settings.image)
        self.several_references = takes_several_references(self.pipeline_class)
        self.noise_order = arguments.noise_order_of(self.pipeline_class)
        self.size_is_set = bool(settings.height or settings.width)
        with refusing(self.name, self.pipeline):
            self.levels = noise_levels(pipeline.scheduler, settings.shift)

    # The velocity

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Conditions) -> Tensor:
        return self._velocity(self._survey_of(x).unguided, net, x, t, cond)

    def guided_by(self, net: nn.Module, w: float, x: Tensor, t: Tensor, cond: Conditions) -> Tensor:
        """Return the velocity with the pipeline's own guidance.

        The guidance scale w is ignored, because the guided loop already passes the teacher's scale to the pipeline.
        """
        return self._velocity(self._survey_of(x).guided, net, x, t, cond)

    def _velocity(self, loop: Loop, net: nn.Module, x: Tensor, t: Tensor, cond: Conditions) -> Tensor:
        """Return the velocity (n, ...) that a loop computes with the network `net`, at x (n, ...) and t (n,)."""
        t_broadcast = t.view(-1, *[1] * (x.ndim - 1))
        latents = (x / self.levels.scale(t_broadcast)).split(1)
        samples = [batches.Sample(*fields) for fields in zip(latents, t.split(1), cond, strict=True)]
        with self.hold(net):
            outputs = self._model_outputs(loop, net, samples)
        return self.levels.velocity(torch.cat(outputs).float(), x, t_broadcast)

    def _model_outputs(self, loop: Loop, net: nn.Module, samples: Sequence[batches.Sample]) -> list[Tensor]:
        """Return the model output that the pipeline hands to its scheduler, for each sample.

        If possible, the samples go through the network as one batch. All ranks must call a sharded network equally
        often, so they batch their samples only if all of them can.
        """
        network = partial(self._denoise, net)
        sharded = is_sharded(net) or is_sharded(base_of(net))
        one_at_a_time = len(samples) == 1 or not self.joins_samples
        if sharded:
            one_at_a_time = processes.any_rank(one_at_a_time)
        if one_at_a_time:
            return batches.one_by_one(loop, network, samples)
        return batches.together(loop, network, samples, sharded)

    def _denoise(self, net: nn.Module, *args: Any, **kwargs: Any) -> Any:
        """Call the network, and return its output in float32, so that the pipeline guides in float32."""
        return tree_map_only(Tensor, in_float32, self.call(net, *args, **kwargs))

    def calls_at(self, t: float) -> int:
        return self.survey.guided.passes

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
    def absent_encoder(files: PipelineFolder, part: str) -> nn.Module | None:
        """Return an encoder without weights, since the pipeline's loop may read its configuration."""
        return empty_encoder(files, part)

    def run_as(self, compute: Compute) -> None:
        super().run_as(compute)
        for name in self.conditioning_parts:
            part = getattr(self.pipeline, name)
            if isinstance(part, nn.Module):
                part.to(self.device)

    def prepare(self, net: Any) -> nn.Module:
        """Prepare a network as the base class does, but with its normalisation layers in float32.

        The pipeline's inputs are float32, which a CPU cannot normalise with weights in bfloat16.
        """
        for module in net.modules():
            if isinstance(module, nn.LayerNorm | nn.GroupNorm):
                module.float()
        return super().prepare(net)

    @torch.no_grad()
    def check_parity(self) -> None:
        """Survey the pipeline, and check that the teacher takes the same steps as the pipeline.

        This also sets the teacher up. It stores the survey, names the settings without effect, and
        decides whether samples are batched. So it is called again when the size changes, or when guidance is turned
        off.

        Raises UserError with the reason if the teacher and the pipeline differ. It also raises if the settings try to
        weaken a LoRA with diffusers' `scale` argument, since that has no effect on a LoRA merged into the weights.
        """
        if problem := arguments.lora_scale_problem(self.settings.call):
            if self.merged:
                raise UserError(f"teacher {self.name}: {problem}")
            self._report_unused([problem])
        settings = replace(self.settings, guidance=float(self.guidance_by_expert[0]))
        with refusing(self.name, self.pipeline):
            # The teacher's networks (`movable`) wait on the CPU, to make room for the text encoders.
            with offloaded(self.movable, self.device), self.encoders_on_device():
                self._adopt(survey(self.loop(), settings, self._denoise_beside_encoders))
                condition = self._check_steps()
                self._report_unused(unused_settings(self.survey))
                self.joins_samples = self._takes_batches([self.survey.example, condition])
            self._follow_untouched_pipeline(condition)

        class_name = self.pipeline_class.__name__
        self.proof = f"the teacher reproduces all {self.steps} steps of {class_name}, {self.survey.guidance_in_words}"
        # Users write a guidance of 0 or 1 for "no guidance", but pipelines differ in which number turns it off. The
        # survey has found this pipeline's number, `guidance_off`. If the user wrote another, switch to it.
        if settings.guidance in GUIDANCE_OFF and self.guidance_off != settings.guidance:
            self.turn_guidance_off()

    def _check_steps(self) -> Condition:
        """Check both loops, step by step, against the pipeline with its encoders.

        Return the condition that was used.
        """
        prompt = PROOF_PROMPT
        image = example_image(self.pipeline, self.settings, seed=1)
        condition = self.prompt_encoder.condition(prompt, image, self.prompt_encoder.embed(prompt, image))
        cond = Conditions([condition])

        def guided(net: nn.Module, x: Tensor, t: Tensor) -> Tensor:
            return self.guided_by(net, self.guidance_by_expert[0], x, t, cond)

        check_steps(self.survey.guided, guided, prompt, image, self.steps)
        check_steps(self.survey.unguided, partial(self.velocity, cond=cond), prompt, image, self.steps)
        return condition

    def _follow_untouched_pipeline(self, condition: Condition) -> None:
        """Make both loops round their numbers as the pipeline does with its own scheduler and precision.

        The loops are also checked against that pipeline. If it cannot be run, they stay as they are.
        """
        dtype = getattr(torch, self.compute.dtype)
        loops = {}
        for loop in self._loops:
            try:
                trial = sample_untouched(loop, condition, dtype)
            except Exception as error:  # a pipeline can raise any kind of error, and may still work with Euler steps
                reason = first_line(error)
                log_once_per_command(f"teacher {self.name} could not be checked with its own scheduler: {reason}")
                return
            check_no_explosion(loop, condition, trial)
            loops[loop.name] = with_same_conditions(loop, condition, trial, dtype)
        guided, unguided = loops[self.survey.guided.name], loops[self.survey.unguided.name]
        self._adopt(replace(self.survey, guided=guided, unguided=unguided))

    def _takes_batches(self, conditions: Sequence[Condition]) -> bool:
        """Return whether samples should be batched.

        They must be small enough to gain from it, and get the same outputs in a batch as alone.
        """
        if math.prod(self.survey.guided.latent_shape) > batches.LARGEST_JOINED_LATENT:
            return False
        net = self.experts[0]
        try:
            with self._encoders_offloaded(), self.hold(net):
                for loop in self._loops:
                    batches.check_batch(loop, partial(self._denoise, net), conditions, self.compute.dtype)
        except Exception:  # a network can raise any kind of error, and may lack the memory for two samples
            return False
        return True

    @property
    def _loops(self) -> list[Loop]:
        """The guided and the unguided loop. Without guidance they are the same loop, which is listed once."""
        guided, unguided = self.survey.guided, self.survey.unguided
        return [guided] if guided is unguided else [guided, unguided]

    def loop(self) -> Loop:
        """Return a bare loop for the pipeline. The survey then adds the arguments of the call."""
        empty_encoders = {part: empty_encoder(self.pipeline_files, part) for part in self.encoders}
        return Loop(
            self.pipeline, self.denoiser, self.levels, self.device, empty_encoders, scheduler=self.levels.scheduler(2)
        )

    def _denoise_beside_encoders(self, *args: Any, **kwargs: Any) -> Any:
        """Call the teacher's network while the encoders are loaded. They are offloaded during the call."""
        with self._encoders_offloaded():
            return self._denoise(self.experts[0], *args, **kwargs)

    def _encoders_offloaded(self) -> AbstractContextManager[None]:
        """Return a context in which the loaded encoders are on the CPU, to make room for the network."""
        return offloaded([getattr(self.pipeline, part) for part in self.encoders], self.device)

    def _adopt(self, survey: Survey) -> None:
        """Store a survey, and take over the size and the loops that it has found."""
        self.survey = survey
        self.settings = survey.settings
        self.guidance_off = survey.guidance_off
        self.size = (self.settings.height, self.settings.width)
        self.frames = self.settings.frames
        self.surveys = {self.frames: survey}
        self.prompt_encoder = PromptEncoder(self, survey)

    def resize(self, size: Mapping[str, int]) -> None:
        previous_shift = self.settings.shift
        super().resize(size)
        if self.settings.shift != previous_shift:
            self.levels = noise_levels(self.pipeline.scheduler, self.settings.shift)
        if self.resized:  # the size has been changed, so the pipeline is surveyed again
            self.check_parity()

    @torch.no_grad()
    def set_aspect_ratio(self, ratio: float) -> None:
        with refusing(self.name, self.pipeline), offloaded(self.movable, self.device), self.encoders_on_device():
            settings = with_aspect_ratio(self.survey, ratio, self._denoise_beside_encoders)
        if (settings.height, settings.width) != self.size:
            self.settings = replace(self.settings, height=settings.height, width=settings.width)
            self.check_parity()

    def turn_guidance_off(self) -> None:
        """Turn classifier-free guidance off. The survey has found the scale that does so in this pipeline."""
        uses_guidance = self.survey.guided.passes > 1  # more than one pass through the network in each step
        if uses_guidance:
            self.guidance = self.guidance_off
            self.guidance_by_expert = [self.guidance_off] * len(self.guidance_by_expert)
            self.check_parity()

    def set_negative_prompt(self, prompt: str) -> None:
        if "negative_prompt" not in call_parameters(self.pipeline_class):
            raise OptionError(f"teacher {self.name}: {self.pipeline_class.__name__} takes no negative prompt")
        super().set_negative_prompt(prompt)

    # Shapes and noise levels

    def shape(self, frames: int) -> tuple[int, ...]:
        """Return the shape of one latent with this many frames. The pipeline is surveyed once for each new length."""
        if frames not in self.surveys:
            if self.first_frames or not length_argument(self.pipeline_class):
                makes = "single images" if self.frames == 1 else f"clips of {self.frames} frames"
                raise UserError(f"frames {frames}: teacher {self.name} makes {makes}")
            with refusing(self.name, self.pipeline), torch.no_grad():
                network = partial(self._denoise, self.experts[0])
                self.surveys[frames] = at_length(self.survey, frames, network)
        return self.surveys[frames].guided.latent_shape

    def _survey_of(self, x: Tensor) -> Survey:
        """Return the survey for the length of these latents. `shape` must have been called for that length."""
        return next(survey for survey in self.surveys.values() if survey.guided.latent_shape == x.shape[1:])

    def grid(self, steps: int) -> tuple[float, ...]:
        return self._grid_with(self.levels.scheduler(steps), steps)

    def timesteps_at(self, t: Tensor) -> Tensor:
        return self.levels.timesteps(t)

    def _grid_with(self, scheduler: Any, steps: int) -> tuple[float, ...]:
        """Return the noise levels at which the pipeline takes this many steps with this scheduler."""
        with refusing(self.name, self.pipeline), torch.no_grad():
            return self.survey.unguided.grid(scheduler, steps, self.survey.example)

    @property
    def shift(self) -> float:
        return 1.0 if isinstance(self.levels, DiffusionLevels) else round(shift_of(self.grid(self.steps)), 4)

    def student_grid(self, wanted: Sequence[float]) -> tuple[float, ...]:
        """Return the noise levels of a student's steps, and remember the scheduler that gives them.

        Schedulers are tried in turn, until one makes the stock pipeline sample at the `wanted` levels. If none does,
        the last scheduler is used, and its levels are returned instead.
        """
        for scheduler in self.levels.student_schedulers(wanted):
            grid = self._grid_with(scheduler, len(wanted) - 1)
            if np.allclose(grid, wanted, rtol=0, atol=SAME_LEVEL):
                grid = tuple(wanted)
                break
        self.schedulers[grid] = scheduler
        return grid

    def scheduler(self, grid: Sequence[float]) -> Any:
        """Return the scheduler for a student's noise levels. Raises UserError if there is none."""
        levels = tuple(grid)
        if levels not in self.schedulers:
            possible_levels = self.student_grid(grid)  # this also stores their scheduler
            if possible_levels != levels:
                class_name = self.pipeline_class.__name__
                raise UserError(f"no scheduler makes {class_name} sample at the student's noise levels")
        return self.schedulers[levels]

    # Prompts and pixels

    @torch.no_grad()
    def encode(self, prompts: Sequence[str], images: Images = None) -> Conditions:
        return self.prompt_encoder.encode(prompts, images)

    @torch.no_grad()
    def store(self, prompts: Sequence[str], images: Images, progress: Update | None) -> bool:
        if self.embeddings is not None:
            self.prompt_encoder.store(prompts, images, progress)
        return self.embeddings is not None

    def encode_ahead(self, batches: Iterable[Sequence[str]]) -> None:
        if not self.first_frames:  # the images are not known yet, and the text encoder may read them
            super().encode_ahead(batches)

    def embed(self, prompts: list[str]) -> list[Rows]:
        return [self.prompt_encoder.embed(prompt, None) for prompt in prompts]

    def token_limits(self) -> list[TokenLimit]:
        return pipeline_limits(self.pipeline, self.settings.call or {})

    def decode(self, x: Tensor) -> np.ndarray:
        """Return the pixels of latents, uint8 (n, frames, H, W, 3).

        Raises UserError if the prompts have images, because the pipeline may put these into its samples. Use `pixels`
        for such a teacher.
        """
        if self.first_frames:
            raise UserError(f"teacher {self.name} decodes latents only with their conditions: call `pixels`")
        return self.pixels(x, Conditions([self.survey.example] * len(x)))

    @torch.no_grad()
    def pixels(self, x: Tensor, cond: Conditions) -> np.ndarray:
        """Let the pipeline decode each latent with its condition, and return uint8 (n, frames, H, W, 3)."""
        loop = self._survey_of(x).unguided
        clips = []
        for sample, condition in zip(x.split(1), cond, strict=True):
            decode = partial(self.retry_offloaded, partial(loop.decode, sample, condition))
            frames = in_tiles_if_needed(self.pipeline.vae, sample, decode)
            self.check_pixels(frames)
            clips.append((255 * frames.float().clamp(0, 1)).round().to(torch.uint8).permute(0, 2, 3, 1).cpu())
        return torch.stack(clips).numpy()

    # Students

    def check_student(self, grid: Sequence[float], lora: bool) -> None:
        if problem := arguments.lora_scale_problem(self.settings.call):
            raise UserError(f"teacher {self.name}: {problem} with --set teacher_lora_strength")
        super().check_student(grid, lora)

    @cached_property
    def adapted_layers(self) -> str:  # type: ignore[override]
        """A regular expression for the layers that get LoRA adapters.

        They are the linear layers and convolutions inside the denoiser's blocks, as in DMD2's LoRA for SDXL.
        """
        names = []
        for name, layer in self.experts[0].named_modules():
            can_be_adapted = isinstance(layer, nn.Linear) or (isinstance(layer, nn.Conv2d) and layer.groups == 1)
            name = name.removesuffix(".base_layer")  # PEFT's name for a layer that has an adapter already
            is_in_block = re.search(r"(blocks?|layers|refiner)\.", name) is not None
            if can_be_adapted and is_in_block and not MODULATION.search(name):
                names.append(name)
        return "|".join(re.escape(name) for name in names if ".lora_" not in name)

    @property
    def licence(self) -> str:  # type: ignore[override]
        return stated_licence(self.folder)

    @property
    def _unguided_settings(self) -> Settings:
        """The teacher's settings, with guidance turned off."""
        return arguments.with_guidance(self.settings, self.guidance_off)

    @property
    def stock_arguments(self) -> dict[str, Any]:
        return arguments.stock_arguments(self.pipeline_class, self._unguided_settings)

    def student_settings(self, grid: Sequence[float]) -> Settings:
        return replace(self._unguided_settings, steps=len(grid) - 1, shift=0.0)

    def student_parts(self, experts: Sequence[nn.Module], bounds: Sequence[float]) -> dict[str, Any]:
        return super().student_parts(experts, bounds) | arguments.stock_parts(self.pipeline, self.guidance_off)

    def identity(self) -> dict[str, Any]:
        identity = super().identity() | {"settings": self.settings.stated, "guidance_off": self.guidance_off}
        if self.pipeline_class.__name__ in RECOUNTED_GUIDANCE:
            identity[GUIDANCE_OFFSET] = self.guidance_convention.offset
        return identity

    @property
    def guidance_convention(self) -> arguments.GuidanceConvention:
        return arguments.GuidanceConvention.of(self.pipeline_class)

    def as_student(self, source: ModelSource, overrides: Mapping[str, Any]) -> PipelineTeacher:
        assert source.student
        self.pipeline.scheduler = self.scheduler(source.student.grid)
        return super().as_student(source, overrides)

    def save_scheduler(self, grid: Sequence[float], folder: Path) -> None:
        self.scheduler(grid).save_pretrained(folder / "scheduler")

    def restore_from_student(self, student: StudentFile, folder: Path) -> None:
        """Read the student's scheduler and `guidance_off` from its files. Raises UserError if they are damaged."""
        try:
            self.guidance_off = float(student.teacher["guidance_off"])
            config = parse_json((folder / "scheduler" / "scheduler_config.json").read_bytes())
            self.schedulers[tuple(student.grid)] = SCHEDULERS[config["_class_name"]].from_config(config)
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise UserError(
                f"{folder} is damaged: it does not say how it is sampled; train the student again"
            ) from error

    def for_saving(self, on_cpu: Teacher) -> Teacher:
        """Return a copy of this teacher that has the networks of `on_cpu`.

        To save the student of a sharded run, the teacher is loaded a second time, on the CPU. That teacher, `on_cpu`,
        lacks the survey that saving needs, because `check_parity` on a CPU would take hours for a large model.
        """
        teacher = copy.copy(self)
        teacher.experts = list(on_cpu.experts)
        return teacher
