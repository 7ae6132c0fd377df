"""Makes two decisions on how to sample a diffusers pipeline.

1. `sampler_of` decides whose loop samples the pipeline. Usually that is the pipeline's own loop. A few models take
   pdmd's Euler steps (EULER) instead, as in training.
2. `unpack_settings` decides what the arguments in `call` mean. A model's settings file, pdmd.json, may have the key
   `call` with further arguments for the pipeline. Some of these stand for one of pdmd's settings:
   `num_inference_steps` is `steps`, for example.

resolve.py calls both while it collects a model's settings. A `PublicStudent` is a few-step model by others that pdmd
recognises, such as FastWan. "Levels" are timesteps or sigmas that the settings list one by one.
"""

from collections.abc import Mapping
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import OptionError, UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.sample.foreign import modular
from pdmd.sample.foreign.fastwan import FastWanPipeline, FastWanScheduler
from pdmd.sample.foreign.schedulers import is_plain_euler
from pdmd.teachers.families.stock.arguments import GuidanceConvention, with_call_unpacked
from pdmd.teachers.sources.kinds import pipeline_class
from pdmd.teachers.sources.model_files import SETTINGS_FILE
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.public_students import FASTWAN, PublicStudent
from pdmd.teachers.sources.sampling import EULER, LEVELS, Origin, SamplingSettings, split_keys, stated_by

#: The pipelines for which pdmd's Euler steps give the same samples, and can make them in batches. Wan's pipeline is not
#: among them, because it spaces its steps differently.
SAME_AS_EULER = ("QwenImagePipeline", "ZImagePipeline")
FLOW_EULER = "FlowMatchEulerDiscreteScheduler"


def sampler_of(source: ModelSource, values: Mapping[str, Any], public: PublicStudent | None) -> SamplingSettings:
    """Choose the sampler for a pipeline with these settings, and return the setting that says so.

    The `sampler` EULER stands for pdmd's Euler steps. Empty settings leave the choice to the setting
    `scheduler`; without that setting, the pipeline is called with its own scheduler. Raises UserError if a student of
    pdmd is given another scheduler or timesteps.
    """
    files = source.pipeline.files
    scheduler = values.get("scheduler")
    has_levels = values.get("timesteps") or (values.get("call") or {}).keys() & LEVELS
    euler = stated_by(Origin.DEFAULT, {"sampler": EULER})
    left_to_scheduler = SamplingSettings()

    # Some models leave no choice.
    is_based_on_student = source.without_alias.student
    if is_based_on_student and (scheduler not in (None, EULER) or has_levels):
        raise OptionError(f"{source.name} is based on a student of pdmd, which takes no other scheduler or timesteps")
    if public is FASTWAN:
        return left_to_scheduler if scheduler else stated_by(Origin.OFFICIAL, {"sampler": FastWanScheduler.__name__})
    if is_based_on_student:
        return euler
    if files.is_modular:
        return left_to_scheduler
    if not pipeline_class(files.class_name):
        return euler  # the class is unknown; with EULER the model is loaded as a teacher, and that loader reports it

    # For all others, the settings decide. A flow takes Euler steps at stated levels, as it does with a stated shift.
    # pdmd's own steps cannot follow such levels, so it gets diffusers' scheduler.
    if has_levels and scheduler is None and _has_solver_for_flows(source):
        return stated_by("for the stated levels", {"scheduler": FLOW_EULER})
    if values.get("timesteps") and scheduler == EULER and not source.pipeline.predicts_noise:
        return stated_by("for the stated levels", {"scheduler": FLOW_EULER})
    if scheduler is not None or has_levels:
        return left_to_scheduler
    if values.get("shift"):
        return stated_by("for the stated shift", euler.values)
    return euler if _defaults_to_euler(source, values) else left_to_scheduler


def _has_solver_for_flows(source: ModelSource) -> bool:
    """Return whether a flow's own scheduler is a solver of higher order, such as Wan's UniPC."""
    return bool(source.pipeline.scheduler_config.get("use_flow_sigmas"))


def _defaults_to_euler(source: ModelSource, values: Mapping[str, Any]) -> bool:
    """Return whether a pipeline gets pdmd's Euler steps although no setting asks for them.

    Only a pipeline whose own scheduler takes plain Euler steps can get them. Two kinds then do: a model of one of
    pdmd's toy worlds, such as `sprites`, and a pipeline in SAME_AS_EULER whose settings have no `call` and no `image`.
    """
    files = source.pipeline.files
    if not is_plain_euler(source.pipeline.scheduler_config):
        return False
    is_test_world = domain_of(values.get("domain", "")).is_world
    gives_same_samples = files.class_name in SAME_AS_EULER and not values.keys() & {"call", "image"}
    return is_test_world or gives_same_samples


def class_of(source: ModelSource, public: PublicStudent | None) -> Any:
    """Return the class of a model's pipeline, or None if diffusers has no such class."""
    files = source.pipeline.files
    if files.is_modular:
        return type(modular.empty_pipeline(files))
    return FastWanPipeline if public is FASTWAN else pipeline_class(files.class_name)


def unpack_settings(
    pipeline_type: Any, settings: dict[str, Any], options: dict[str, Any], predicts_noise: bool
) -> dict[str, Any]:
    """Return the `settings` with the `options` on top, after moving arguments out of `call` to their own keys.

    Both have the keys of a pdmd.json. Training follows the `settings` too, but the `options` are only for sampling.

    For example, {"call": {"num_inference_steps": 4}} becomes {"steps": 4, "call": {}}. Timesteps and sigmas are moved
    too, and give the number of steps unless that is stated. `predicts_noise` is True for a model that is not a flow,
    such as Stable Diffusion. Raises UserError for an argument that does not fit the pipeline.
    """
    call = dict(settings.get("call") or {})
    levels: dict[str, Any] = {}
    if options.get("timesteps"):
        levels["timesteps"] = list(options["timesteps"])
    for key in LEVELS:
        if key in call:
            levels[key] = call.pop(key)

    values = with_call_unpacked(pipeline_type, settings | {"call": call}, allowed=["eta"]) | options | levels
    for key, numbers in levels.items():
        values.setdefault("steps", _count_steps(key, numbers, predicts_noise))
    return values


def _count_steps(key: str, numbers: object, predicts_noise: bool) -> int:
    """Return how many steps a list of "timesteps" or "sigmas" stands for. Raises UserError unless it has numbers.

    Usually each number is a step. But the last sigma of a model that `predicts_noise` only ends the last step, whereas
    a flow's scheduler adds that sigma itself.
    """
    if not (isinstance(numbers, list) and numbers and all(isinstance(number, int | float) for number in numbers)):
        raise UserError(f"{SETTINGS_FILE}: {key} must be a list of numbers, one for each step")
    has_final_sigma = key == "sigmas" and predicts_noise and len(numbers) > 1
    return len(numbers) - 1 if has_final_sigma else len(numbers)


def unpack_stated(pipeline_type: Any, stated: Mapping[str, Any], predicts_noise: bool) -> dict[str, Any]:
    """Apply `unpack_settings` to what one origin has `stated`. If that fails, return it without its `call`.

    The caller has unpacked the settings that take effect already, which reports any mistake in them. So an error here
    comes from a `call` that another origin has replaced, and does not matter.
    """
    try:
        return unpack_settings(pipeline_type, *split_keys(stated), predicts_noise)
    except UserError:
        return {key: value for key, value in stated.items() if key != "call"}


def explain_guidance(name: str, pipeline_type: Any, values: Mapping[str, Any]) -> None:
    """Say if pdmd's setting `guidance` is not the same thing as the guidance_scale in the model's card."""
    guidance = values.get("guidance")
    if not isinstance(guidance, int | float):
        return
    if note := GuidanceConvention.of(pipeline_type).note(guidance, values.get("call") or {}):
        log_once_per_command(f"{name}: {note}")
