"""Wraps a diffusers pipeline as a model. The pipeline runs its own loop, and makes one sample at a time.

`pdmd.sample.load` calls `load_pipeline_model` with a `SamplingRecord`, which holds the settings that the user or the
model's files have stated. The function loads the pipeline, applies these settings, and fills the gaps in the record
with the pipeline's defaults. `PipelineModel` then turns the record into the arguments of each call.

Three things here hold settings. `stated` is the record as it arrives, with None for what nobody has stated. `record` is
the completed record. `settings` is a `Settings`, the part of the record that a pipeline has defaults for, such as the
size and the steps. The setting `call` holds further arguments for the pipeline's call.

"Levels" are stated timesteps or sigmas, and a "flow" is a flow-matching model. A model's `identity` is a dict that
describes its weights and settings. Samples are reused only for the same identity.

If the pipeline also makes audio, that is neither saved nor measured.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, fields, replace
from pathlib import Path
from typing import Any

import numpy as np
import torch
from PIL import Image
from torch import Tensor, nn

from pdmd.errors import OptionError, UserError, during, explained, first_line, warn, without_logged_warnings
from pdmd.io.arguments import as_request
from pdmd.io.modes import sampling_modes
from pdmd.io.progress import Update
from pdmd.media.pixels import as_pixels
from pdmd.sample.foreign import modular
from pdmd.sample.foreign.differences import MAX_FINAL_SIGMA, differences
from pdmd.sample.foreign.fastwan import FastWanScheduler
from pdmd.sample.foreign.levels import check_steps, moves_levels, passes_levels, stops_at_last_sigma, with_levels
from pdmd.sample.foreign.loading import (
    convert_for_autoencoder,
    fill_modular_pipeline,
    move_to,
    save_memory,
    whole_pipeline,
)
from pdmd.sample.foreign.meter import Meter
from pdmd.sample.foreign.noise import noise_order, starting_from
from pdmd.sample.foreign.schedulers import chosen_scheduler, is_flow, scheduler_class
from pdmd.sample.samplers import warn_of_shape
from pdmd.sample.schedule import Schedule
from pdmd.sample.stopwatch import Stopwatch
from pdmd.teachers import Compute, References, check_device
from pdmd.teachers.families.pipeline import LONGEST_PROMPT
from pdmd.teachers.families.stock import arguments
from pdmd.teachers.families.stock.prompts import takes_several_references
from pdmd.teachers.fine_tune import identity_of, merge
from pdmd.teachers.interface import AS_PIPELINE, CONFIGURATION, Images, TokenLimit, each_image, only_image
from pdmd.teachers.load_pipeline import hide_bars
from pdmd.teachers.prompt_text import pipeline_limits
from pdmd.teachers.sources.kinds import call_parameters, length_argument
from pdmd.teachers.sources.model_files import SETTINGS_FILE, Settings
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.teachers.sources.published import with_overrides
from pdmd.teachers.sources.sampling import LEVELS, lora_file
from pdmd.teachers.sources.sampling_record import SamplingRecord, in_words, uses_guidance

#: The names of the parts that denoise.
DENOISER = re.compile(r"(.+_)?(unet|transformer)(_\d)?")
#: Some pipelines give their scheduler no generator, so torch's global one is seeded too. With the sample's own seed it
#: would repeat the starting noise, so these bits of the seed are flipped.
GLOBAL_SEED_MASK = 0x5EED_5EED
#: SANA-Sprint's default `intermediate_timesteps` fits only this number of steps.
SPRINT_STEPS = 2
#: Up to version 0.9.0, pdmd let a flow's scheduler shift the stated levels. Today they are used as they are stated. If
#: that makes a difference to a model, its identity gets this entry, so that the old samples are not reused.
UNSHIFTED = {"levels": "as stated"}
#: The fields of a SamplingRecord that a pipeline has defaults for.
SETTINGS = tuple(field.name for field in fields(Settings) if field.name != "base")


@dataclass
class PipelineModel:
    """A loaded pipeline that generates samples with fixed settings.

    source         the model's files, and where they came from
    record         all settings, with the defaults filled in
    compute        the dtype and the device
    weights        the entries of the identity that describe the weights and the scheduler's options
    network_calls  the NFE of the last sample; None before the first, or if the pipeline has no U-Net or transformer
    schedule       the timesteps and guidance of the last sample; None likewise, or if the pipeline has no scheduler
    progress       is called after each step
    stopwatch      times the text encoder, the denoising and the decoder
    """

    pipeline: Any
    source: ModelSource
    name: str
    record: SamplingRecord
    compute: Compute
    weights: Mapping[str, Any]
    network_calls: int | None = None
    schedule: Schedule | None = None
    progress: Update | None = None
    stopwatch: Stopwatch | None = None
    #: It takes no batches, because in a batch a sample's noise could depend on the other samples.
    one_at_a_time = True
    has_warned_of_shape = False

    def __post_init__(self) -> None:
        settings = Settings(**self.record.values(*SETTINGS))
        self.settings = settings
        self.levels = self.record.values(*LEVELS)  # the stated "timesteps" or "sigmas"; usually empty
        self.sampling = in_words(self.record)
        self.noise_order = self.record.noise or AS_PIPELINE  # how a seed's random numbers fill the latent (noise.py)
        self.size = settings.height, settings.width  # 0 where only the pipeline's call knows them
        self.device = torch.device(self.compute.device)
        self.pin = self.source.pin  # the model's commit on the hub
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
        """Return the text that is appended to each prompt."""
        return self.record.prompt_suffix or ""

    @prompt_suffix.setter
    def prompt_suffix(self, suffix: str) -> None:
        self.record = replace(self.record, prompt_suffix=suffix)

    @property
    def identity(self) -> dict[str, Any]:
        """What determines the samples: the weights, the settings, the arguments of the call, and `compute`."""
        sampler = self.record.values("sampler", "steps", "guidance")
        stated = self.record.values("shift", "negative_prompt", "prompt_suffix", *LEVELS)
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
            samples.append(self._sample(prompt, seed, frames, images[i] if images else None, self.stopwatch))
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
            pixels = as_pixels(output)
        # `_call` has checked the input image's shape only if the size was known in advance, which it usually is not.
        if images is not None:
            warn_of_shape(self, images, pixels.shape[1:3])
        return pixels

    @contextmanager
    def _metered(self, stopwatch: Stopwatch | None) -> Iterator[None]:
        """Count and time the network calls of the sample that is made in this block.

        After the first sample, warn of any settings that the pipeline has not followed.
        """
        scheduler = getattr(self.pipeline, "scheduler", None)
        meter = Meter(denoisers(self.pipeline), scheduler, stopwatch)
        with meter.one_sample():
            yield
        is_first = self.schedule is None
        self.network_calls, self.schedule = meter.calls or None, meter.schedule
        if is_first and self.schedule:
            for difference in differences(self.record, self.schedule, is_flow(scheduler)):
                warn(f"{self.name} {difference}")

    def _call(self, prompt: str, seed: int, frames: int | None, images: References | None, output_type: str) -> Any:
        """Call the pipeline for one sample, and return its first output. `output_type` is "np" or "latent"."""
        if self.progress:
            self.progress(0, self.settings.steps)
        call = self._call_arguments(prompt, seed, frames, images, output_type)
        if images is not None:
            warn_of_shape(self, images, self.size)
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
        if levels_are_in_scheduler:  # `_set_scheduler` has put them there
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
        if is_wan and self.pipeline.tokenizer.model_max_length < LONGEST_PROMPT:
            call.setdefault("max_sequence_length", self.pipeline.tokenizer.model_max_length)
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


def _has_scheduler(pipeline: Any) -> bool:
    return getattr(pipeline, "scheduler", None) is not None


def load_pipeline_model(source: ModelSource, stated: SamplingRecord, compute: Compute) -> PipelineModel:
    """Load a pipeline, apply the `stated` settings, and return it as a model with a complete record.

    Raises UserError if the pipeline cannot be loaded, or cannot follow a setting. A mistake that shows without the
    weights is refused before they are downloaded.
    """
    check_device(compute.device)
    hide_bars()
    name = Path(source.name).name
    dtype = getattr(torch, compute.dtype)
    _check_arguments(stated.pipeline_class, name, stated)
    lora_files = [str(lora_file(lora)) for lora in stated.lora]

    # Read the weights, and merge the LoRAs into them.
    files = source.pipeline.downloaded().files
    pipeline, identity = _read_pipeline(files, stated.pipeline_class, dtype, source.name)
    settings = with_overrides(arguments.default_settings(pipeline), stated.values(*SETTINGS))
    if lora_files:
        merge(pipeline, denoisers(pipeline), lora_files, stated.lora_strength, name, settings)
        identity["fine_tune"] = identity_of(lora_files, stated.lora_strength)

    # Set the scheduler and the guidance.
    if stated.sampler == FastWanScheduler.__name__:  # it has its own time shift; a shift of 0 means that none is set
        settings = replace(settings, shift=0.0)
        pipeline.scheduler = FastWanScheduler()
    stated, scheduler_identity = _set_scheduler(pipeline, name, stated, settings)
    identity |= scheduler_identity
    settings = _set_guidance(pipeline, name, stated, settings)

    pipeline.set_progress_bar_config(disable=True)
    move_to(pipeline, torch.device(compute.device), name)
    if any("audio" in part or "vocoder" in part for part in files.parts):
        warn(f"{name} also makes sound, which pdmd neither saves nor measures")

    # Complete the record.
    sampler = type(pipeline.scheduler if _has_scheduler(pipeline) else pipeline).__name__
    record = replace(stated, sampler=sampler, **settings.stated)
    record = replace(record, noise=noise_order(source, stated.pipeline_class, record))
    return PipelineModel(pipeline, source, name, record, compute, identity | record.values("scheduler"))


def _read_pipeline(
    files: PipelineFolder, pipeline_type: Any, dtype: torch.dtype, name: str
) -> tuple[Any, dict[str, Any]]:
    """Read a pipeline from its downloaded folder. Returns the pipeline, and what identifies its files."""
    origin = {"kind": "teacher", "family": pipeline_type.__name__, "path": str(files.path), "sha256": files.sha256}
    if files.is_modular:
        pipeline = modular.empty_pipeline(files)
        origin["other_parts"] = fill_modular_pipeline(pipeline, files, dtype, name)
    else:
        pipeline = whole_pipeline(files, pipeline_type, dtype, name)
    identity: dict[str, Any] = {**origin, CONFIGURATION: files.configuration_sha256, **files.options}
    if convert_for_autoencoder(pipeline, dtype):
        identity["autoencoder"] = "float32"
    return pipeline, identity


def _check_arguments(pipeline_type: Any, name: str, stated: SamplingRecord) -> None:
    """Raise UserError for a setting that the pipeline has no argument for, and for an unknown scheduler."""
    if "prompt" not in call_parameters(pipeline_type):
        advice = "sample it with a function: --model mine.py:make"
        raise UserError(f"{name}, a {pipeline_type.__name__}, takes no prompt; {advice}")
    for key, value in stated.values("height", "width", "steps", "negative_prompt").items():
        if value and key not in arguments.argument_names(pipeline_type):
            is_from_option = bool(stated.options(key))
            where = "" if is_from_option else f" of {SETTINGS_FILE}"
            setting = key.replace("_", " ")
            raise OptionError(f"{name}: {pipeline_type.__name__} takes no {setting}; leave it out{where}")
    if (stated.frames or 1) > 1 and not length_argument(pipeline_type):
        raise OptionError(f"{name}: {pipeline_type.__name__} makes single images; leave out frames")
    if stated.scheduler:
        scheduler_class(stated.scheduler)  # called only for its errors: an unknown class or option


def _set_scheduler(
    pipeline: Any, name: str, stated: SamplingRecord, settings: Settings
) -> tuple[SamplingRecord, dict[str, str]]:
    """Give a pipeline the stated scheduler, time shift and levels. Raises UserError if it cannot follow them.

    Returns the record, whose sigmas may have gained a final 0, and the entries to add to the model's identity. These
    are UNSHIFTED if the scheduler would have shifted the stated levels, had they not been fixed, and otherwise none.
    """
    levels = stated.values(*LEVELS)
    if not _has_scheduler(pipeline):
        if stated.scheduler or settings.shift or levels:
            raise OptionError(f"{name} has no scheduler to change; remove scheduler, shift and timesteps")
        return stated, {}
    try:
        # The hidden warnings are about options of the pipeline's original scheduler.
        with explained("its scheduler cannot be made"), without_logged_warnings():
            chosen = chosen_scheduler(pipeline.scheduler, stated.scheduler, settings.shift)
            pipeline.scheduler = chosen
            stated = _with_final_zero(stated, chosen, name, settings.steps)
            levels = stated.values(*LEVELS)
            if levels:
                pipeline.scheduler = with_levels(pipeline, levels)
            check_steps(pipeline, settings.steps, levels)
    except UserError as error:
        raise type(error)(f"{name}: {error}") from error
    if levels and moves_levels(chosen, pipeline.scheduler, levels):
        return stated, UNSHIFTED
    return stated, {}


def _with_final_zero(stated: SamplingRecord, scheduler: Any, name: str, steps: int) -> SamplingRecord:
    """Return the record with a 0 appended to its sigmas, if the scheduler needs that.

    Euler, for a model that is not a flow, takes the last sigma as the end of the last step. With only one sigma for
    each step, it would leave out the last step, and noise would remain.
    """
    sigmas = stated.sigmas or ()
    # A last sigma up to MAX_FINAL_SIGMA is so small that sampling may end there.
    if not sigmas or len(sigmas) != steps or sigmas[-1] <= MAX_FINAL_SIGMA or is_flow(scheduler):
        return stated
    if not stops_at_last_sigma(scheduler, sigmas):
        return stated
    warn(f"{name} has {steps} sigmas for {steps} steps, so pdmd adds the 0 at which the last step ends")
    return replace(stated, sigmas=[*sigmas, 0.0])


def _set_guidance(pipeline: Any, name: str, stated: SamplingRecord, settings: Settings) -> Settings:
    """Apply the stated guidance to a pipeline. Raises UserError if the pipeline cannot follow it.

    Most pipelines get their guidance as an argument of the call. Some have a guider component instead, which gets its
    weight here. Returns the settings, which lose their negative prompt if guidance is off.
    """
    if problem := arguments.lora_scale_problem(settings):
        raise OptionError(f"{name}: {problem}")
    if stated.guidance is not None and not isinstance(settings.guidance, Sequence):  # one scale, not one per expert
        guiders = arguments.stock_parts(pipeline, settings.guidance)
        takes_guidance = guiders or arguments.guidance_argument(type(pipeline))
        if uses_guidance(settings.guidance) and not takes_guidance:
            raise OptionError(f"{name}: {type(pipeline).__name__} takes no guidance; leave it out")
        for part, guider in guiders.items():
            setattr(pipeline, part, guider)
    _warn_of_ignored_scale(pipeline, name, settings)
    if uses_guidance(settings.guidance):
        return settings
    if stated.negative_prompt:
        warn(f"{name} samples without guidance, so its negative prompt has no effect; set a guidance above 1")
    return replace(settings, negative_prompt="")


def _warn_of_ignored_scale(pipeline: Any, name: str, settings: Settings) -> None:
    """Warn if `call` has a `guidance_scale` that the network ignores.

    Some pipelines, such as Qwen-Image's, do CFG with the argument `true_cfg_scale`. Their `guidance_scale` is only an
    input for a guidance-distilled network, and a network with `guidance_embeds=False` ignores it.

    There is no warning if the user wants no guidance anyway: both that scale and the setting `guidance` turn it off.
    """
    scale = (settings.call or {}).get("guidance_scale")
    if scale is None:
        return
    configs = [getattr(net, "config", {}) for net in denoisers(pipeline)]
    is_ignored = any(config.get("guidance_embeds") is False for config in configs)
    if is_ignored and (uses_guidance(scale) or uses_guidance(settings.guidance)):
        advice = 'to set its CFG, use --guidance or the key "guidance"'
        warn(f"{name} is not guidance-distilled, so the guidance_scale in its call has no effect; {advice}")
