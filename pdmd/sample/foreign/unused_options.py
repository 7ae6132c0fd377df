"""Refuses a setting that a diffusers pipeline would not use. `resolve` calls this, before any weights are loaded."""

from typing import Any

from pdmd.errors import OptionError, UserError
from pdmd.sample.foreign import modular
from pdmd.sample.foreign.schedulers import scheduler_class
from pdmd.teachers.families.stock.arguments import OWN_SIGMAS, GuidanceConvention, argument_names, lora_scale_problem
from pdmd.teachers.sources.kinds import call_parameters, length_argument
from pdmd.teachers.sources.model_files import SETTINGS_FILE
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.public_students import FASTWAN, PublicStudent
from pdmd.teachers.sources.sampling import EULER, LEVELS, SamplingSettings, effective_shift, uses_guidance
from pdmd.teachers.spec import ModelSpec


def check_pipeline(spec: ModelSpec, public: PublicStudent | None) -> None:
    """Raise UserError for the first requested setting that would have no effect."""
    source, requested = spec.source, spec.sampling
    _check_steps(source, requested)
    if "shift" in source.options:
        _check_shift(source, requested, public)
    if not source.teacher_of:  # a teacher has the settings of its student's training
        _check_embedded_guidance(source, requested)
    if requested.get("sampler") != EULER:
        _check_arguments(spec)
    elif levels := " and ".join(requested.pick(*LEVELS)):
        raise OptionError(
            f"{source.name} has {levels}, which the scheduler {EULER} does not take; remove them, or name a scheduler "
            "of diffusers, such as EulerDiscreteScheduler"
        )


def default_guidance(source: ModelSource, pipeline_type: Any) -> float:
    """Return the guidance scale of a pipeline's guider, or else the default of its call."""
    if source.ignores_guidance:
        return 1.0
    guider = _guider_config(source)
    if guider is None:
        return GuidanceConvention.of(pipeline_type).default
    return float(guider.get("guidance_scale", 1.0)) if guider.get("enabled", True) else 1.0


def _guider_config(source: ModelSource) -> dict[str, Any] | None:
    """Return the configuration of a pipeline's part `guider`, which does its CFG; None if it has no such part."""
    files = source.pipeline.files
    if "guider" in files.parts and not files.is_modular:
        return files.config("guider/guider_config.json")
    guider = getattr(modular.empty_pipeline(files), "guider", None) if files.is_modular else None
    return None if guider is None else dict(guider.config)


def _check_steps(source: ModelSource, requested: SamplingSettings) -> None:
    own_sigmas, steps = source.pipeline.files.options.get(OWN_SIGMAS), requested.get("steps")
    if isinstance(own_sigmas, list) and steps not in (None, len(own_sigmas)) and not requested.get("sigmas"):
        raise OptionError(
            f"{source.name} takes the {len(own_sigmas)} steps of its {OWN_SIGMAS}, and not {steps}; leave out the "
            f'steps, or list other "sigmas" under "call" in a {SETTINGS_FILE}'
        )


def _check_shift(source: ModelSource, requested: SamplingSettings, public: PublicStudent | None) -> None:
    if source.pipeline.predicts_noise:
        raise OptionError(f"{source.name} is not a flow model, so it has no time shift; leave out --shift")
    is_shift_overruled = effective_shift(requested.values) != requested.get("shift")
    uses_fastwan_timesteps = public is FASTWAN and not requested.get("scheduler")
    if is_shift_overruled or uses_fastwan_timesteps:
        raise OptionError(f"{source.name} has its own timesteps, which --shift does not change; use --timesteps")


def _check_embedded_guidance(source: ModelSource, requested: SamplingSettings) -> None:
    """Some pipelines, such as Qwen-Image's, do CFG with the argument `true_cfg_scale`. Their `guidance_scale` is only
    an input for a guidance-distilled network."""
    scale = (requested.get("call") or {}).get("guidance_scale")
    if not isinstance(scale, int | float) or not uses_guidance(scale):
        return
    if source.pipeline.files.config("transformer/config.json").get("guidance_embeds") is False:
        raise OptionError(
            f"{source.name} is not guidance-distilled, so the guidance_scale in its call has no effect; remove it, and "
            'set CFG with --guidance or the key "guidance"'
        )


def _check_arguments(spec: ModelSpec) -> None:
    """Check a pipeline that runs its own loop: its call must have an argument for each setting."""
    source, requested = spec.source, spec.sampling
    name, pipeline_type = source.short_name, spec.pipeline_class
    if "prompt" not in call_parameters(pipeline_type):
        advice = "sample it with a function: --model mine.py:make"
        raise UserError(f"{name}, a {pipeline_type.__name__}, takes no prompt; {advice}")
    if source.ignores_guidance and uses_guidance(source.options.get("guidance", 1)):
        raise OptionError(f"{source.name} is distilled, so guidance has no effect in its pipeline; leave it out")

    stated = requested.pick("height", "width", "steps", "negative_prompt")
    if uses_guidance(requested.get("guidance") or 1) and _guider_config(source) is None:
        stated |= requested.pick("guidance")
    for key, value in stated.items():
        if value and key not in argument_names(pipeline_type):
            where = "" if key in source.options else f" of {SETTINGS_FILE}"
            setting = key.replace("_", " ")
            raise OptionError(f"{name}: {pipeline_type.__name__} takes no {setting}; leave it out{where}")
    if (requested.get("frames") or 1) > 1 and not length_argument(pipeline_type):
        raise OptionError(f"{name}: {pipeline_type.__name__} makes single images; leave out frames")
    if problem := lora_scale_problem(requested.get("call")):
        raise OptionError(f"{name}: {problem}")
    if scheduler := requested.get("scheduler"):
        scheduler_class(scheduler)  # called only for its errors: an unknown class or option
