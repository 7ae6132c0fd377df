"""Refuses options that a model cannot follow, while `resolve` makes its spec.

foreign/unused_options.py has the refusals that depend on a diffusers pipeline's class.
"""

from collections.abc import Mapping
from typing import Any

from pdmd.errors import OptionError, UserError
from pdmd.teachers.interface import PIPELINE
from pdmd.teachers.sources.download import check_own_files
from pdmd.teachers.sources.lora_files import short_name
from pdmd.teachers.sources.model_files import SETTINGS_FILE
from pdmd.teachers.sources.model_source import SIZE_KEYS, ModelSource
from pdmd.teachers.sources.public_students import is_named_as_few_step_lora
from pdmd.teachers.sources.sampling import LEVELS, SAMPLING_KEYS, SamplingSettings, uses_guidance
from pdmd.teachers.spec import ModelSpec

#: A LoRA that is sampled without guidance in at most this many steps is taken for a few-step LoRA.
FEW_STEPS = 8
OPTIONS_OF_STUDENT = (*SIZE_KEYS, "lora", "lora_strength")


def check_options(source: ModelSource) -> None:
    """Raise UserError if an option is malformed, or does not apply to this kind of model."""
    name, options = source.name, source.options
    pipeline_options = " or ".join(key for key in ("shift", *SAMPLING_KEYS) if key in options)
    if options.get("steps", 1) < 1:
        raise OptionError(f"{options['steps']} steps: sampling takes at least one")
    if source.is_sampled_as_student:
        _check_student(source)
    if source.kind != PIPELINE and pipeline_options:
        raise OptionError(f"{name} is not a pipeline, and takes no {pipeline_options}")
    if source.kind != PIPELINE and (size := source.sampling.pick(*SIZE_KEYS)):
        raise OptionError(f"{source.short_name} makes samples of one size; leave out {' and '.join(size)}")
    if 0 in (options.get("timesteps") or ()) and not source.pipeline.predicts_noise:
        raise OptionError(f"{name} is a flow, whose last step ends at 0 by itself; leave out the final 0")
    if "lora_strength" in options and not source.loras:
        raise OptionError(f"{name} has a LoRA strength, but no LoRA; name one, or leave out the strength")
    if isinstance(options.get("scheduler"), dict) and not isinstance(options["scheduler"].get("_class_name"), str):
        raise UserError('the scheduler lacks its name; write {"_class_name": "LCMScheduler"} with its options')
    if not (source.is_sampled_as_student or source.teacher_of or options.keys() >= {"steps", "guidance"}):
        check_own_files(source.without_alias.name, source.files)


def _check_student(source: ModelSource) -> None:
    assert source.student
    name = source.name
    refused = source.options.keys() - OPTIONS_OF_STUDENT
    pipeline_options = [key for key in ("shift", *SAMPLING_KEYS) if key in refused]
    if pipeline_options:
        raise OptionError(f"{name} is a student, which takes no {' or '.join(pipeline_options)}")
    if refused:
        raise OptionError(f"{name} is a student: its steps are fixed, and it takes no guidance or negative prompt")
    fixed = [key for key in source.settings if key not in SIZE_KEYS] if source.student.lora else []
    if fixed and not source.checkpoint:  # a dry run gives a checkpoint the files of its teacher
        raise UserError(
            f"{source.folder / SETTINGS_FILE} can change only a student's size; remove {' and '.join(fixed)}"
        )


def refuse_options(function: str, options: Mapping[str, Any]) -> None:
    """Raise UserError if any option is set for a function, which pdmd cannot pass settings to."""
    if any(option is not None for option in options.values()):
        refused = "steps, guidance, size, LoRA or scheduler"
        raise OptionError(f"{function} samples by its own code, so it takes no {refused}")


def check_negative_prompt(spec: ModelSpec) -> None:
    """Raise UserError if the user gives a negative prompt to a model that samples without CFG."""
    source = spec.source
    if source.options.get("negative_prompt") and not source.teacher_of and not _is_guided(spec):
        raise OptionError(
            f"{source.name} samples without guidance; leave out the negative prompt, or set a guidance above 1"
        )


def _is_guided(spec: ModelSpec) -> bool:
    """Return whether a teacher samples with CFG, at the requested scale or else at its default."""
    source = spec.source
    if spec.sampling.get("guidance") is not None:
        return uses_guidance(spec.sampling.guidance)
    if source.module:
        return uses_guidance(source.module.guidance)
    if spec.pipeline_class is None:
        return source.kind == PIPELINE  # its class is unknown, which the loader reports
    from pdmd.sample.foreign.unused_options import default_guidance  # loads diffusers

    return uses_guidance(default_guidance(source, spec.pipeline_class))


def check_unknown_student(spec: ModelSpec) -> None:
    """Raise UserError if a model or a LoRA that pdmd does not know is made for few steps, and would get the steps, the
    guidance or the timesteps of an ordinary model."""
    source, requested = spec.source, spec.sampling
    model = source.without_alias
    loras = []
    if not source.is_distilled:
        loras = [name for name in source.loras if is_named_as_few_step_lora(name, model.short_name)]
    missing = []
    for key in ["steps"] if source.ignores_guidance else ["steps", "guidance"]:
        in_own_file = not loras and source.without_options().user_states(key)  # which is not meant for such a LoRA
        if not (key in source.options or source.user_states(key) or in_own_file):
            missing.append(key)
    if missing and (loras or source.is_distilled):
        name = short_name(loras[0]) if loras else source.name
        options = " and ".join(f"--{key}" for key in missing)
        raise OptionError(f"{name} seems to be made for few steps; state its {options}, or write a {SETTINGS_FILE}")

    if not source.loras or source.is_distilled or _states_spacing(source, requested):
        return
    steps, guidance = requested.get("steps"), requested.get("guidance")
    is_unguided = guidance is not None and not uses_guidance(guidance)
    if loras or (is_unguided and steps is not None and steps <= FEW_STEPS):
        spacing = "--scheduler or --timesteps" if source.pipeline.predicts_noise else "--shift or --timesteps"
        _, scheduler = source.pipeline.files.parts.get("scheduler", ("", "NAME"))
        raise OptionError(
            f"{short_name((loras or source.loras)[0])} seems to be a few-step LoRA; give its {spacing}, or keep the "
            f"teacher's timesteps with --scheduler {scheduler}"
        )


def _states_spacing(source: ModelSource, requested: SamplingSettings) -> bool:
    """Return whether the user has chosen how the steps are spaced. A single step needs no spacing."""
    if requested.get("steps") == 1 or any(requested.pick(*LEVELS).values()):
        return True
    return bool(source.options.keys() & {"scheduler", "shift"}) or source.user_states("shift")
