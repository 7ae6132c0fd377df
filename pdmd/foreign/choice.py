"""Decides how a model that is not pdmd's student is sampled: with which settings, and by whose loop."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, warn
from pdmd.foreign.schedulers import LEVELS, is_plain_euler
from pdmd.teachers.families.stock.arguments import guidance_note
from pdmd.teachers.sources.kinds import pipeline_class
from pdmd.teachers.sources.names import SCHEDULER_CONFIG, ModelSource, needs_few_steps
from pdmd.teachers.sources.public_students import FASTWAN, PublicStudent, recognised
from pdmd.teachers.sources.sampling import EULER, Sampling

#: The arguments in `call` that state a setting too.
IN_CALL = {"steps": ("num_inference_steps", *LEVELS), "guidance": ("guidance_scale", "true_cfg_scale")}
#: The pipelines whose samples their families make too, and in batches. Wan's pipeline spaces its steps otherwise than
#: its family, and FLUX.2-klein's draws its noise in another layout.
SAME_AS_EULER = ("QwenImagePipeline", "ZImagePipeline")


@dataclass(frozen=True)
class Choice:
    """How a model is sampled.

    from_makers  the settings that a public student's makers give it, as far as the user has not stated them
    sampling     the model's other keys, with those of its makers
    student      the public student that the model is
    """

    from_makers: Mapping[str, Any]
    sampling: Sampling
    student: PublicStudent | None = None

    @property
    def is_fastwan(self) -> bool:
        return self.student is FASTWAN


def choose(source: ModelSource, steps: int | None) -> Choice:
    """The settings of a pipeline, for which the user may have asked for a number of `steps`. Warns if the model's name
    says that it needs few steps, and nobody says how many."""
    model = source.stands_for or source
    sampling = source.sampling
    if sampling.lora_strength is not None and not sampling.lora:
        raise UserError(f"{source.name} has a LoRA strength, but no LoRA; name one, or leave out the strength")
    student = None if model.student else recognised(model.name, model.files.class_name, sampling)
    # The settings in a base's own folder are for that base, and not for a LoRA on it.
    stated = source.overrides if sampling.lora else source.pipeline.settings
    if student is None:
        is_fast = source.is_distilled or any(map(needs_few_steps, sampling.lora_names))
        if is_fast and not (model.student or steps or sampling.timesteps or _states(stated, "steps")):
            warn(f"{source.name} seems to be made for few steps, but none are stated; give its --steps and --guidance")
        return Choice({}, sampling)

    from_makers = {key: value for key, value in student.settings.items() if not _states(stated, key)}
    if "call" in student.settings:
        from_makers["call"] = {**student.settings["call"], **(stated.get("call") or {})}
    if sampling.timesteps:
        from_makers.pop("steps", None)
    makers = replace(student.sampling, lora=None)
    own_steps = steps or stated.get("steps") or student.settings["steps"]
    if own_steps != student.settings["steps"] or _states_levels(stated):
        makers = replace(makers, timesteps=None)
    return Choice(from_makers, makers.changed_by(sampling), student)


def explain_guidance(source: ModelSource, guidance: float | None) -> None:
    """Warn if a guidance that the user gave, here or in a pdmd.json, means something else in the model's card."""
    kind, settings = pipeline_class(source.pipeline.files.class_name), source.pipeline.settings
    stated = settings.get("guidance") if guidance is None else guidance
    if kind and isinstance(stated, int | float) and (note := guidance_note(kind, stated, settings.get("call") or {})):
        warn(f"{source.name}: {note}")


def _states(settings: Mapping[str, Any], key: str) -> bool:
    return key in settings or any(name in (settings.get("call") or {}) for name in IN_CALL.get(key, ()))


def _states_levels(settings: Mapping[str, Any]) -> bool:
    return any(name in (settings.get("call") or {}) for name in LEVELS)


def takes_euler_steps(source: ModelSource, choice: Choice) -> bool:
    """Whether to sample a model with pdmd's Euler sampler, as in training, instead of calling its pipeline.

    Raises UserError if a student of pdmd is given another scheduler.
    """
    model, files, sampling = source.stands_for or source, source.pipeline.files, choice.sampling
    settings = {**source.pipeline.settings, **choice.from_makers}
    changes_scheduler = bool(sampling.scheduler_config or sampling.timesteps) or _states_levels(settings)
    if model.student and changes_scheduler:
        raise UserError(f"{source.name} is based on a student of pdmd, which takes no other scheduler or timesteps")
    if sampling.scheduler == EULER or model.student:
        return True
    if choice.is_fastwan or files.is_modular:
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
