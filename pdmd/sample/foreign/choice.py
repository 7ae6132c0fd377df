"""Decides how a model that is not pdmd's student is sampled: with which settings, and by whose loop."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import OptionError, warn
from pdmd.sample.foreign.schedulers import LEVELS, is_plain_euler
from pdmd.teachers.families.stock.arguments import guidance_note
from pdmd.teachers.interface import Teacher
from pdmd.teachers.sources.kinds import pipeline_class
from pdmd.teachers.sources.names import SCHEDULER_CONFIG, ModelSource
from pdmd.teachers.sources.public_students import FASTWAN, needs_few_steps, recognised
from pdmd.teachers.sources.sampling import EULER

#: The arguments in `call` that state a setting too.
IN_CALL = {"steps": ("num_inference_steps", *LEVELS), "guidance": ("guidance_scale", "true_cfg_scale")}
#: The pipelines whose samples their families make too, and in batches. Wan's pipeline spaces its steps otherwise than
#: its family.
SAME_AS_EULER = ("QwenImagePipeline", "ZImagePipeline")


def with_official_defaults(source: ModelSource) -> ModelSource:
    """The pipeline with the settings that its makers give it if it is a public student, as far as the user has stated
    no others. Warns if the model's name says that it needs few steps, and nobody says how many."""
    model, sampling, steps = source.alias_of or source, source.sampling, source.options.get("steps")
    if sampling.lora_strength is not None and not sampling.lora:
        raise OptionError(f"{source.name} has a LoRA strength, but no LoRA; name one, or leave out the strength")
    student = None if model.student else recognised(model.name, model.files.class_name, sampling)
    # The settings in a base's own folder are for that base, and not for a LoRA on it.
    stated = source.overrides if sampling.lora else source.pipeline.settings
    if student is None:
        is_fast = source.is_distilled or any(map(needs_few_steps, sampling.lora_names))
        if is_fast and not (model.student or steps or sampling.timesteps or states(stated, "steps")):
            warn(f"{source.name} seems to be made for few steps, but none are stated; give its --steps and --guidance")
        return source

    from_makers = {key: value for key, value in student.settings.items() if not states(stated, key)}
    if "call" in student.settings:
        from_makers["call"] = {**student.settings["call"], **(stated.get("call") or {})}
    if sampling.timesteps:
        from_makers.pop("steps", None)
    makers = replace(student.sampling, lora=None)
    if (steps or stated.get("steps")) not in (None, 0, student.settings.get("steps")) or _states_levels(stated):
        makers = replace(makers, timesteps=None)
    overrides = {**source.overrides, **from_makers}
    return replace(source, overrides=overrides, sampling=makers.changed_by(sampling), public=student)


def explain_guidance(source: ModelSource) -> None:
    """Warn if a guidance that the user gave, here or in a pdmd.json, means something else in the model's card."""
    kind, settings = pipeline_class(source.pipeline.files.class_name), source.pipeline.settings
    stated = source.options.get("guidance", settings.get("guidance"))
    if kind and isinstance(stated, int | float) and (note := guidance_note(kind, stated, settings.get("call") or {})):
        warn(f"{source.name}: {note}")


def explain_shift(source: ModelSource, teacher: Teacher) -> None:
    """Warn if Euler steps do not get the stated shift, because the pipeline's own loop spaces them."""
    settings = source.pipeline.settings
    stated = settings.get("shift")
    if stated and teacher.steps > 1 and not math.isclose(stated, teacher.shift, rel_tol=0.01):
        advice = 'remove "call", or name a "scheduler"' if "call" in settings else 'name a "scheduler"'
        warn(
            f"{source.name} states a shift of {stated:g}, but its pipeline's own loop spaces the steps like a shift "
            f"of {teacher.shift:.3g}; for other noise levels, {advice} (docs/models.md)"
        )


def states(settings: Mapping[str, Any], key: str) -> bool:
    """Whether the keys of a pdmd.json state a setting, also as an argument in `call`."""
    return key in settings or any(name in (settings.get("call") or {}) for name in IN_CALL.get(key, ()))


def _states_levels(settings: Mapping[str, Any]) -> bool:
    return any(name in (settings.get("call") or {}) for name in LEVELS)


def takes_euler_steps(source: ModelSource) -> bool:
    """Whether to sample a model with pdmd's Euler sampler, as in training, instead of calling its pipeline.

    Raises UserError if a student of pdmd is given another scheduler.
    """
    model, files, sampling = source.alias_of or source, source.pipeline.files, source.sampling
    settings = source.pipeline.settings
    changes_scheduler = bool(sampling.scheduler_config or sampling.timesteps) or _states_levels(settings)
    if model.student and changes_scheduler:
        raise OptionError(f"{source.name} is based on a student of pdmd, which takes no other scheduler or timesteps")
    if sampling.scheduler == EULER or model.student:
        return True
    if source.public is FASTWAN or files.is_modular:
        return False
    if pipeline_class(files.class_name) is None:
        return True  # the teacher's loader says what is wrong with it
    if changes_scheduler:
        return False
    if settings.get("shift"):
        return True
    if not is_plain_euler(files.config(SCHEDULER_CONFIG)):
        return False
    if domain_of(settings.get("domain", "")).is_world:
        return True  # pdmd has made the models of its test worlds
    return files.class_name in SAME_AS_EULER and not settings.keys() & {"call", "image"}
