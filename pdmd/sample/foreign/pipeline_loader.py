"""Loads a diffusers pipeline that samples with its own loop, with the requested LoRAs, scheduler and guidance.

A `ModelSpec` has the settings that the user or the model's files have requested, such as 4 steps. `as_model` fills in
the rest from the pipeline's defaults. It needs no weights, so a dry run gets the same settings and refusals from it.

"Levels" are timesteps or sigmas that the settings list one by one.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch

from pdmd.errors import OptionError, UserError, explained, without_logged_warnings
from pdmd.io.console.once import log_once_per_command
from pdmd.sample.foreign import modular
from pdmd.sample.foreign.fastwan import FastWanScheduler
from pdmd.sample.foreign.loading import convert_for_autoencoder, fill_modular_pipeline, move_to, whole_pipeline
from pdmd.sample.foreign.meter import MAX_FINAL_SIGMA
from pdmd.sample.foreign.noise import noise_order
from pdmd.sample.foreign.pipeline_model import PipelineModel, denoisers
from pdmd.sample.foreign.schedulers import (
    check_steps,
    chosen_scheduler,
    is_flow,
    moves_levels,
    stops_at_last_sigma,
    with_levels,
)
from pdmd.teachers import check_device
from pdmd.teachers.adapters.fine_tune import identity_of, merge
from pdmd.teachers.families.stock import arguments
from pdmd.teachers.interface import CONFIGURATION
from pdmd.teachers.load_pipeline import hide_bars
from pdmd.teachers.sources.lora_files import lora_file
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.teachers.sources.published import with_overrides
from pdmd.teachers.sources.sampling import KEYS_WITH_DEFAULTS, LEVELS, SamplingSettings, uses_guidance
from pdmd.teachers.spec import ModelSpec

#: pdmd uses stated noise levels as they are. A model's identity says so if its scheduler would have shifted them.
UNSHIFTED = {"levels": "as stated"}


def load_pipeline_model(spec: ModelSpec) -> PipelineModel:
    """Load a pipeline as a model.

    Raises UserError if the pipeline cannot be loaded, or if its scheduler cannot follow a setting.
    """
    check_device(spec.compute.device)
    hide_bars()
    source, requested = spec.source, spec.sampling
    name = Path(source.name).name
    files = source.pipeline.downloaded().files
    pipeline, weights = _read_pipeline(files, spec.pipeline_class, getattr(torch, spec.compute.dtype), source.name)
    if lora_files := [str(lora_file(lora)) for lora in requested.lora]:
        merge(pipeline, denoisers(pipeline), lora_files, requested.lora_strength, name, requested)
        weights["fine_tune"] = identity_of(lora_files, requested.lora_strength)
    model = as_model(pipeline, spec, weights)
    pipeline.set_progress_bar_config(disable=True)
    move_to(pipeline, model.device, name)
    if any("audio" in part or "vocoder" in part for part in files.parts):
        log_once_per_command(f"{name} also makes sound, which pdmd neither saves nor measures")
    return model


def as_model(pipeline: Any, spec: ModelSpec, weights: Mapping[str, Any]) -> PipelineModel:
    """Give a pipeline its scheduler and its guidance, and return it as a model with complete settings.

    `weights` has the entries of the identity that describe the weights. Raises UserError if the scheduler cannot follow
    a setting.
    """
    name = Path(spec.source.name).name
    settings, scheduler_identity = _set_scheduler(pipeline, name, _complete_settings(spec, pipeline))
    _set_guiders(pipeline, settings)
    identity = {**weights, **scheduler_identity, **settings.in_effect("scheduler")}
    return PipelineModel(pipeline, spec, name, settings, identity)


def _complete_settings(spec: ModelSpec, pipeline: Any) -> SamplingSettings:
    """Return the requested settings, with the pipeline's defaults for whatever nobody has stated."""
    requested = spec.sampling
    values = with_overrides(arguments.default_settings(pipeline), requested.pick(*KEYS_WITH_DEFAULTS)).stated
    if requested.get("sampler") == FastWanScheduler.__name__:
        values["shift"] = 0.0  # this scheduler has its own time shift
    if not uses_guidance(values["guidance"]):
        values["negative_prompt"] = ""
    noise = noise_order(spec, takes_image=bool(values.get("image")))
    return requested.completed(**values, sampler=requested.get("sampler") or type(pipeline).__name__, noise=noise)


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


def _set_scheduler(pipeline: Any, name: str, settings: SamplingSettings) -> tuple[SamplingSettings, dict[str, str]]:
    """Give a pipeline its scheduler, time shift and levels. Raises UserError if it cannot follow them.

    Returns the settings with the scheduler's class as their sampler, and with any final sigma that it needs. The second
    result has the entries to add to the model's identity: UNSHIFTED if the scheduler would have shifted the levels.
    """
    if settings.sampler == FastWanScheduler.__name__:
        pipeline.scheduler = FastWanScheduler()
    if getattr(pipeline, "scheduler", None) is None:
        if settings.scheduler or settings.shift or settings.in_effect(*LEVELS):
            raise OptionError(f"{name} has no scheduler to change; remove scheduler, shift and timesteps")
        return settings, {}
    try:
        # The hidden warnings are about options of the pipeline's original scheduler.
        with explained("its scheduler cannot be made"), without_logged_warnings():
            chosen = chosen_scheduler(pipeline.scheduler, settings.scheduler, settings.shift)
            pipeline.scheduler = chosen
            settings = _with_final_zero(settings, chosen, name)
            levels = settings.in_effect(*LEVELS)
            if levels:
                pipeline.scheduler = with_levels(pipeline, levels)
            check_steps(pipeline, settings.steps, levels)
    except UserError as error:
        raise type(error)(f"{name}: {error}") from error
    would_have_shifted = levels and moves_levels(chosen, pipeline.scheduler, levels)
    scheduler_identity = UNSHIFTED if would_have_shifted else {}
    return replace(settings, sampler=type(pipeline.scheduler).__name__), scheduler_identity


def _with_final_zero(settings: SamplingSettings, scheduler: Any, name: str) -> SamplingSettings:
    """Return the settings with a 0 appended to their sigmas, if the scheduler needs that.

    Euler, for a model that is not a flow, takes the last sigma as the end of the last step. With only one sigma for
    each step, it would leave out the last step, and noise would remain.
    """
    sigmas, steps = settings.sigmas or (), settings.steps
    # A last sigma up to MAX_FINAL_SIGMA is so small that sampling may end there.
    if not sigmas or len(sigmas) != steps or sigmas[-1] <= MAX_FINAL_SIGMA or is_flow(scheduler):
        return settings
    if not stops_at_last_sigma(scheduler, sigmas):
        return settings
    log_once_per_command(f"{name} has {steps} sigmas for {steps} steps, so pdmd adds the 0 at which the last step ends")
    return replace(settings, sigmas=[*sigmas, 0.0])


def _set_guiders(pipeline: Any, settings: SamplingSettings) -> None:
    """Give the requested guidance to a pipeline's guider, if it has one. Others get it as an argument of the call."""
    if "guidance" in settings.requested and not isinstance(settings.guidance, Sequence):
        for part, guider in arguments.stock_parts(pipeline, settings.guidance).items():
            setattr(pipeline, part, guider)
