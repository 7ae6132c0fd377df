"""The decisions of `resolve` that need diffusers: whose loop samples a pipeline, and what its arguments mean."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import OptionError, UserError, warn
from pdmd.sample.foreign import modular
from pdmd.sample.foreign.fastwan import FastWanPipeline, FastWanScheduler
from pdmd.sample.foreign.schedulers import is_plain_euler
from pdmd.teachers.families.stock.arguments import guidance_note, with_call_unpacked
from pdmd.teachers.sources.kinds import pipeline_class
from pdmd.teachers.sources.model_files import SETTINGS_FILE
from pdmd.teachers.sources.model_source import SCHEDULER_CONFIG, ModelSource
from pdmd.teachers.sources.public_students import FASTWAN, PublicStudent
from pdmd.teachers.sources.sampling import EULER, LEVELS, Layer, Origin, split_keys

#: The pipelines whose samples their families make too, and in batches. Wan's pipeline spaces its steps otherwise than
#: its family.
SAME_AS_EULER = ("QwenImagePipeline", "ZImagePipeline")


def class_of(source: ModelSource, public: PublicStudent | None) -> Any:
    """The class of a model's pipeline; None if diffusers has none."""
    files = source.pipeline.files
    if files.is_modular:
        return type(modular.empty_pipeline(files))
    return FastWanPipeline if public is FASTWAN else pipeline_class(files.class_name)


def sampler_of(source: ModelSource, values: Mapping[str, Any], public: PublicStudent | None) -> Layer:
    """The sampler that these settings imply. EULER stands for pdmd's own steps, as in training; otherwise the pipeline
    is called. Raises UserError if a student of pdmd is given another scheduler."""
    files, scheduler = source.pipeline.files, values.get("scheduler")
    euler, as_stated = Layer(Origin.DEFAULT, {"sampler": EULER}), Layer(Origin.DEFAULT, {})
    has_levels = values.get("timesteps") or (values.get("call") or {}).keys() & LEVELS
    is_student = (source.alias_of or source).student
    if is_student and (scheduler not in (None, EULER) or has_levels):
        raise OptionError(f"{source.name} is based on a student of pdmd, which takes no other scheduler or timesteps")
    if public is FASTWAN:
        return as_stated if scheduler else Layer(Origin.OFFICIAL, {"sampler": FastWanScheduler.__name__})
    if is_student or not (files.is_modular or pipeline_class(files.class_name)):
        return euler  # the teacher's loader says what is wrong with an unknown class
    if files.is_modular or scheduler is not None or has_levels:
        return as_stated
    if values.get("shift"):
        return Layer("for the stated shift", euler.values)
    if not is_plain_euler(files.config(SCHEDULER_CONFIG)):
        return as_stated
    is_by_pdmd = domain_of(values.get("domain", "")).is_world
    is_same = files.class_name in SAME_AS_EULER and not values.keys() & {"call", "image"}
    return euler if is_by_pdmd or is_same else as_stated


def unpacked(kind: Any, settings: dict[str, Any], options: dict[str, Any], predicts_noise: bool) -> dict[str, Any]:
    """The settings, with those that the arguments in `call` and the noise levels stand for, and then the options. If a
    model `predicts_noise`, its last sigma only ends the last step. A flow's scheduler adds that sigma itself."""
    call = dict(settings.get("call") or {})
    levels = {"timesteps": list(options["timesteps"])} if options.get("timesteps") else {}
    levels |= {key: call.pop(key) for key in LEVELS if key in call}
    values = with_call_unpacked(kind, settings | {"call": call}, allowed=["eta"]) | options | levels
    for key, numbers in levels.items():
        if not (isinstance(numbers, list) and numbers and all(isinstance(number, int | float) for number in numbers)):
            raise UserError(f"{SETTINGS_FILE}: {key} must be a list of numbers, one for each step")
        has_final_sigma = key == "sigmas" and predicts_noise and len(numbers) > 1
        values.setdefault("steps", len(numbers) - has_final_sigma)
    return values


def unpacked_layer(kind: Any, layer: Layer, predicts_noise: bool) -> Layer:
    try:
        return Layer(layer.origin, unpacked(kind, *split_keys(layer.values), predicts_noise))
    except UserError:  # a mistake in a `call` that another file has replaced
        return layer.only(*layer.values.keys() - {"call"})


def explain_guidance(name: str, kind: Any, values: Mapping[str, Any]) -> None:
    """Warn if a stated guidance means something else in the model's card."""
    stated = values.get("guidance")
    if isinstance(stated, int | float) and (note := guidance_note(kind, stated, values.get("call") or {})):
        warn(f"{name}: {note}")
