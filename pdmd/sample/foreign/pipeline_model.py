"""Wraps a diffusers pipeline as a model that pdmd can sample and benchmark.

    pixels = model.generate(["a red fox"], seeds=[0])  # uint8 (n, frames, H, W, 3)

The pipeline runs its own loop, and makes one sample at a time. `PipelineModel` turns pdmd's settings into the arguments
of that call, and seeds it. It also watches the call, to count and time the network's passes and to refuse settings
that the pipeline has ignored. If the pipeline also makes audio, that is neither saved nor measured.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import torch
from PIL import Image
from torch import Tensor, nn

from pdmd.errors import OptionError, UserError, during, explained, first_line, without_logged_warnings
from pdmd.io.arguments import as_request
from pdmd.io.console.progress import Update
from pdmd.io.modes import sampling_modes
from pdmd.media.pixels import as_pixels
from pdmd.sample.foreign.loading import (
    save_memory,
)
from pdmd.sample.foreign.meter import Meter, check_schedule
from pdmd.sample.foreign.noise import starting_from
from pdmd.sample.foreign.schedulers import is_flow, passes_levels
from pdmd.sample.schedule import Schedule
from pdmd.sample.settings_in_words import in_words
from pdmd.sample.stopwatch import Stopwatch
from pdmd.teachers import References
from pdmd.teachers.families.pipeline import LONGEST_PROMPT
from pdmd.teachers.families.stock import arguments
from pdmd.teachers.families.stock.prompts import takes_several_references
from pdmd.teachers.input_images import Images, each_image, fitted, only_image
from pdmd.teachers.interface import AS_PIPELINE, TokenLimit
from pdmd.teachers.prompt_text import pipeline_limits
from pdmd.teachers.sources.kinds import call_parameters, length_argument
from pdmd.teachers.sources.sampling import LEVELS, SamplingSettings
from pdmd.teachers.spec import ModelSpec

#: The names of the parts that denoise.
DENOISER = re.compile(r"(.+_)?(unet|transformer)(_\d)?")
#: Some pipelines give their scheduler no generator, so torch's global one is seeded too. With the sample's own seed it
#: would repeat the starting noise, so these bits of the seed are flipped.
GLOBAL_SEED_MASK = 0x5EED_5EED
#: SANA-Sprint's default `intermediate_timesteps` fits only this number of steps.
SPRINT_STEPS = 2


@dataclass
class PipelineModel:
    """A loaded pipeline that generates samples with fixed settings.

    spec           the model's files, its dtype and its device
    weights        the entries of the identity that describe the weights and the scheduler's options
    network_calls  the NFE of the last sample; None before the first, or if the pipeline has no U-Net or transformer
    schedule       the timesteps and guidance of the last sample; None likewise, or if the pipeline has no scheduler
    progress       is called after each step
    stopwatch      times the text encoder, the denoising and the decoder
    """

    pipeline: Any
    spec: ModelSpec
    name: str
    settings: SamplingSettings
    weights: Mapping[str, Any]
    network_calls: int | None = None
    schedule: Schedule | None = None
    progress: Update | None = None
    stopwatch: Stopwatch | None = None
    #: It takes no batches, because in a batch a sample's noise could depend on the other samples.
    one_at_a_time = True
    crops_images = True

    def __post_init__(self) -> None:
        settings = self.settings
        self.source, self.compute = self.spec.source, self.spec.compute
        self.levels = settings.in_effect(*LEVELS)  # the stated "timesteps" or "sigmas"; usually empty
        self.sampling = in_words(settings)
        self.noise_order = settings.noise or AS_PIPELINE  # how a seed's random numbers fill the latent (noise.py)
        self.size = settings.height, settings.width  # 0 where only the pipeline's call knows them
        self.device = torch.device(self.compute.device)
        self.pin = self.source.pin
        self.domain = settings.domain
        self.fps = settings.fps
        self.first_frames = bool(settings.image)  # whether it takes an image as well as a prompt
        self.frames = settings.frames or _default_frames(type(self.pipeline))
        self._check_level_count()

    def _check_level_count(self) -> None:
        """Raise UserError unless there is one stated timestep or sigma for each step. A model that is not a flow may
        have a further sigma, at which its last step ends."""
        steps = self.settings.steps
        for name, levels in self.levels.items():
            has_final_sigma = name == "sigmas" and not is_flow(self.pipeline.scheduler) and len(levels) == steps + 1
            if len(levels) != steps and not has_final_sigma:
                raise OptionError(f"{self.name} has {len(levels)} {name}, but takes {steps} steps; remove either")

    @property
    def negative_prompt(self) -> str:
        return self.settings.negative_prompt

    @property
    def prompt_suffix(self) -> str:
        return self.settings.prompt_suffix

    @prompt_suffix.setter
    def prompt_suffix(self, suffix: str) -> None:
        self.settings = replace(self.settings, prompt_suffix=suffix)

    @property
    def identity(self) -> dict[str, Any]:
        """What determines the samples: the weights, the settings, the arguments of the call, and `compute`."""
        sampler = self.settings.in_effect("sampler", "steps", "guidance")
        stated = self.settings.in_effect("shift", "negative_prompt", "prompt_suffix", *LEVELS)
        stated = {key: value for key, value in stated.items() if value}
        if self.noise_order != AS_PIPELINE:
            stated["noise"] = self.noise_order
        identity = {**self.weights, **sampler, **stated, "call": self._arguments_from_settings(None)}
        return identity | self.compute.stated_with(self.weights)

    def token_limits(self) -> list[TokenLimit]:
        return pipeline_limits(self.pipeline, self._arguments_from_settings(None))

    @sampling_modes()
    @torch.no_grad()
    def warm_up(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: Images = None
    ) -> None:
        """Make the first sample without timing it. It takes all steps, because not every pipeline can take fewer."""
        self._sample(prompts[0], seeds[0], frames, images[0] if images else None, stopwatch=None)

    @sampling_modes()
    @torch.no_grad()
    def generate(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: Images = None
    ) -> np.ndarray:
        """Return one sample for each prompt and seed, as uint8 (n, frames, H, W, 3), without any sound.

        Raises UserError if the pipeline fails.
        """
        prompts, seeds, frames, images = as_request(prompts, seeds, frames, images)
        samples = []
        for i, (prompt, seed) in enumerate(zip(prompts, seeds, strict=True)):
            image = images[i] if images else None
            pixels = self._sample(prompt, seed, frames, image, self.stopwatch)
            if image is not None and not all(self.size):  # only a sample shows whether the pipeline has stretched it
                cropped = fitted(image, pixels.shape[1:3])
                if cropped is not image:
                    pixels = self._sample(prompt, seed, frames, cropped, self.stopwatch)
            samples.append(pixels)
        return np.stack(samples)

    @sampling_modes()
    @torch.no_grad()
    def latents(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: Images = None
    ) -> Tensor:
        """Return the latents (n, ...) that the pipeline gives if it does not decode them."""
        prompts, seeds, frames, images = as_request(prompts, seeds, frames, images)
        samples = []
        for i, (prompt, seed) in enumerate(zip(prompts, seeds, strict=True)):
            with during("sampling"), self._metered(stopwatch=None):
                samples.append(self._call(prompt, seed, frames, images[i] if images else None, "latent"))
        return torch.cat(samples)

    def _sample(
        self, prompt: str, seed: int, frames: int | None, images: References | None, stopwatch: Stopwatch | None
    ) -> np.ndarray:
        """Return the pixels of one sample.

        If the GPU runs out of memory, try again with idle parts offloaded, and then with decoding in tiles.
        """
        with during("sampling"):
            while True:
                try:
                    with self._metered(stopwatch):
                        return self._pixels(prompt, seed, frames, images)
                except MemoryError as error:
                    # Keep only the message, because the error's traceback would keep the tensors on the GPU.
                    failure = MemoryError(first_line(error.__cause__ or error))
                if not save_memory(self.pipeline, self.device, self.name):
                    raise failure

    def _pixels(self, prompt: str, seed: int, frames: int | None, images: References | None) -> np.ndarray:
        output = self._call(prompt, seed, frames, images, "np")
        with explained(f"{self.name}, with seed {seed}"):
            return as_pixels(output)

    @contextmanager
    def _metered(self, stopwatch: Stopwatch | None) -> Iterator[None]:
        """Count and time the network calls of the sample that is made in this block.

        After the first sample, raise UserError if the pipeline has not followed a setting. Only a call shows that.
        """
        scheduler = getattr(self.pipeline, "scheduler", None)
        meter = Meter(denoisers(self.pipeline), scheduler, stopwatch)
        with meter.one_sample():
            yield
        is_first = self.schedule is None
        self.network_calls, self.schedule = meter.calls or None, meter.schedule
        if is_first and self.schedule:
            check_schedule(self.name, self.pipeline, self.settings, self.schedule, is_flow(scheduler))

    def _call(self, prompt: str, seed: int, frames: int | None, images: References | None, output_type: str) -> Any:
        """Call the pipeline for one sample, and return its first output. `output_type` is "np" or "latent"."""
        if self.progress:
            self.progress(0, self.settings.steps)
        if images is not None:
            images = fitted(images, self.size)
        call = self._call_arguments(prompt, seed, frames, images, output_type)
        with (
            explained(f"{self.name} cannot sample"),
            self._seeded(seed),
            starting_from(self.pipeline, self.noise_order, seed),
            without_logged_warnings(),
        ):
            return self.pipeline(**call)[0]

    def _call_arguments(
        self, prompt: str, seed: int, frames: int | None, images: References | None, output_type: str
    ) -> dict[str, Any]:
        """Return all arguments of the pipeline's call for one sample."""
        parameters = call_parameters(type(self.pipeline))
        optional = {
            "num_inference_steps": self.settings.steps,
            "generator": torch.Generator().manual_seed(seed),
            "output_type": output_type,
        }
        if self.progress:
            optional["callback_on_step_end"] = self._report_step
        call = {name: value for name, value in optional.items() if name in parameters}
        call |= self._arguments_from_settings(frames) | {"prompt": prompt + self.prompt_suffix}
        levels_are_in_scheduler = self.levels and not passes_levels(self.pipeline, self.levels)
        if levels_are_in_scheduler:  # the loader has put them there
            call = {name: value for name, value in call.items() if name not in LEVELS}
        if images is not None:
            call["image"] = self._as_pil(images)
        return call

    def _arguments_from_settings(self, frames: int | None) -> dict[str, Any]:
        """Return the arguments of the call that follow from the settings, and so do not depend on the prompt or the
        seed. `frames` replaces the length in the settings, unless it is None."""
        pipeline_type = type(self.pipeline)
        parameters = call_parameters(pipeline_type)
        if frames not in (None, 1) and not length_argument(pipeline_type):
            raise UserError(f"frames {frames}: {self.name} makes single images")
        call = arguments.stock_arguments(pipeline_type, replace(self.settings, frames=frames or self.settings.frames))

        # `stock_arguments` translates the settings into the names of this pipeline's arguments. It also serves
        # training, which cannot use the KV cache, so it turns that cache off. Sampling undoes that, unless the user has
        # set `use_kv_cache`.
        if "use_kv_cache" not in (self.settings.call or {}):
            call.pop("use_kv_cache", None)
        if "intermediate_timesteps" in parameters and (self.settings.steps != SPRINT_STEPS or self.levels):
            call.setdefault("intermediate_timesteps", None)  # SANA-Sprint's default is only for its own two steps
        # Wan is given no more tokens than its tokenizer's limit, the length that it was trained with.
        is_wan = pipeline_type.__name__.startswith(("Wan", "FastWan"))
        tokenizer = self.pipeline.tokenizer if is_wan else None  # a dry run may have no files, and so no tokenizer
        if tokenizer is not None and tokenizer.model_max_length < LONGEST_PROMPT:
            call.setdefault("max_sequence_length", tokenizer.model_max_length)
        return call | {name: levels for name, levels in self.levels.items() if name in parameters}

    def _as_pil(self, images: References) -> Image.Image | list[Image.Image]:
        """Convert a prompt's image for the pipeline. The result is a list if the prompt has several reference images
        and the pipeline takes them."""
        if len(each_image(images)) > 1 and takes_several_references(type(self.pipeline)):
            return [Image.fromarray(image) for image in each_image(images)]
        return Image.fromarray(only_image(images, self.name))

    def _report_step(self, pipeline: Any, step: int, timestep: Any, tensors: dict[str, Any]) -> dict[str, Any]:
        """Report progress. This is the pipeline's `callback_on_step_end`, which must return the tensors."""
        assert self.progress
        self.progress(min(step + 1, self.settings.steps), self.settings.steps)
        return tensors

    @contextmanager
    def _seeded(self, seed: int) -> Iterator[None]:
        """Seed torch's global generators of the CPU and of this device for one sample, and restore them afterwards.
        `torch.manual_seed` would seed all other devices too."""
        device = self.device
        seed = seed ^ GLOBAL_SEED_MASK
        devices = [] if device.type == "cpu" else [device]
        with torch.random.fork_rng(devices, device_type=device.type):
            torch.default_generator.manual_seed(seed)
            if devices:
                state = torch.Generator(device).manual_seed(seed).get_state()
                torch.get_device_module(device).set_rng_state(state, device)
            yield


def denoisers(pipeline: Any) -> list[nn.Module]:
    """Return a pipeline's U-Nets and transformers. If it has two, the first is the expert for high noise."""
    parts = sorted(pipeline.components.items())
    return [part for name, part in parts if DENOISER.fullmatch(name) and isinstance(part, nn.Module)]


def _default_frames(pipeline_type: Any) -> int:
    """Return the default length of a pipeline's samples: 1 for images, and 0 if only the call knows the length."""
    length = length_argument(pipeline_type)
    if not length:
        return 1
    return arguments.default_of_argument(pipeline_type, length) or 0
