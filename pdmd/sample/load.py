"""Loads any model for sampling: a teacher, a student, another pipeline, or a function."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from pdmd.errors import OptionError, UserError, warn
from pdmd.flow_model import FlowModel
from pdmd.io.arguments import (
    as_device,
    as_float,
    as_int,
    as_list,
    as_name,
    as_setting,
    as_text,
    optional,
    refusal,
)
from pdmd.io.modes import ordinary_modes, restoring_bars, sampling_modes
from pdmd.sample.foreign import function_model
from pdmd.sample.samplers import Guided, Model, Student
from pdmd.teachers import PIPELINE, Compute
from pdmd.teachers.family import student_identity
from pdmd.teachers.interface import AS_PIPELINE, GUIDANCE_OFF
from pdmd.teachers.load import load_student, load_teacher
from pdmd.teachers.sources.names import FUNCTION, ModelSource, of_module
from pdmd.teachers.sources.sampling import EULER, Sampling, Strength
from pdmd.train.trained import find_trained


@restoring_bars()
def load_model(
    spec: str | os.PathLike[str] | FlowModel | Callable[..., Any],
    steps: int | None = None,
    guidance: float | None = None,
    compute: Compute | None = None,
    negative_prompt: str | None = None,
    lora: Sequence[str] | str | None = None,
    lora_strength: Strength | None = None,
    scheduler: dict[str, Any] | str | None = None,
) -> Model:
    """A model by name: a run, a checkpoint, a student's folder, a built-in teacher, or a pipeline in a folder or on
    the hub. `spec` may also be a FlowModel, a function `make(prompt, seed)` that returns pixels, or such a function's
    name as FILE.py:FUNCTION.

    The other arguments replace a pipeline's own settings, as the keys of a pdmd.json do. Raises UserError if there is
    no such model, or if the device is not available.
    """
    steps, guidance = optional(as_int, "steps", steps), optional(_as_scales, "guidance", guidance)
    negative_prompt, compute = (
        optional(as_text, "negative_prompt", negative_prompt),
        optional(_as_compute, "compute", compute),
    )
    sampling = Sampling(
        optional(_as_names, "lora", lora),
        optional(_as_scales, "lora_strength", lora_strength),
        optional(_as_scheduler, "scheduler", scheduler),
    )
    if callable(spec):
        _refuse_options("the function", steps, guidance, negative_prompt, *sampling.stated)
        return function_model.of_function(spec, compute or Compute())
    if isinstance(spec, FlowModel):
        source, compute = of_module(spec), compute or Compute(spec.dtype, device=spec.device)
    else:
        source = find_trained(as_name("spec", spec), (compute or Compute()).device)
    source = source.sampled_with(sampling)
    return load_source(source.with_options(steps=steps, guidance=guidance, negative_prompt=negative_prompt), compute)


def _as_scales(name: str, value: object) -> Any:
    """One number, or a list with a number for each expert or LoRA. An int stays one, as identities record it."""
    scales = as_setting(name, value)
    if isinstance(scales, list):
        return tuple(as_list(name, scales, as_float))
    return scales if type(scales) is int else as_float(name, scales)


def _as_names(name: str, value: object) -> str | list[str]:
    return as_name(name, value) if isinstance(value, str | os.PathLike) else as_list(name, value, as_name)


def _as_scheduler(name: str, value: object) -> dict[str, Any] | str:
    if not isinstance(value, str | Mapping):
        raise refusal(name, value, "a scheduler's name, or its configuration")
    return as_setting(name, value)


def _as_compute(name: str, value: object) -> Compute:
    if not isinstance(value, Compute):
        raise refusal(name, value, 'a pdmd.teachers.Compute, such as Compute("bfloat16", device="cuda")')
    return replace(value, device=as_device("device", value.device))


def load_source(source: ModelSource, compute: Compute | None = None) -> Model:
    """The model of a source, with all its settings. Every model that is sampled is loaded here.

    Raises UserError if it cannot be loaded, or cannot follow a setting.
    """
    if source.options.get("steps", 1) < 1:
        raise OptionError(f"{source.options['steps']} steps: sampling takes at least one")
    compute = compute or Compute()
    if source.kind == FUNCTION:
        _refuse_options(source.name, *source.options, *source.sampling.stated)
        return function_model.of_file(source.folder, source.spec, compute)
    # A module is tried out as it will be sampled, because its functions may need the caller's autocast.
    with sampling_modes() if source.module else ordinary_modes():
        return _load_networks(source, compute)


def _load_networks(source: ModelSource, compute: Compute) -> Model:
    if source.teacher_of:
        return _load_origin(source, compute)
    if source.student:
        return _load_student(source, compute)
    if source.kind != PIPELINE:
        if source.sampling.stated:
            raise OptionError(f"{source.name} is not a pipeline, and takes no {' or '.join(source.sampling.stated)}")
        return _load_guided(source, compute)

    from pdmd.sample.foreign.choice import (  # they load diffusers
        explain_guidance,
        explain_shift,
        takes_euler_steps,
        with_official_defaults,
    )
    from pdmd.sample.foreign.pipeline_model import load_pipeline_model
    from pdmd.sample.foreign.student_lora import as_trained

    source, student_header = as_trained(source)
    if not student_header:
        source = with_official_defaults(source)
    explain_guidance(source)
    if not takes_euler_steps(source):
        return load_pipeline_model(source, compute)
    model = _load_guided(source, compute)
    explain_shift(source, model.teacher)
    if student_header:
        model.follow_student(student_header.grid, student_header.boundaries)
    return model


def _refuse_options(function: str, *options: object) -> None:
    if any(option is not None for option in options):
        raise OptionError(
            f"{function} samples by its own code, so it takes no steps, guidance, size, LoRA or scheduler"
        )


def _load_guided(source: ModelSource, compute: Compute) -> Guided:
    """A teacher with pdmd's Euler steps."""
    sampling, options = source.sampling, source.options
    if sampling.timesteps:
        raise OptionError(f"{source.name} has timesteps, which the scheduler {EULER} does not take; remove either")
    teacher = load_teacher(
        replace(source, sampling=Sampling()),
        options.get("guidance"),
        compute=compute,
        negative_prompt=options.get("negative_prompt"),
        lora=sampling.lora_names,
        strength=sampling.strength,
    )
    if options.get("guidance") in GUIDANCE_OFF or teacher.guidance == 0:
        teacher.turn_guidance_off()
    if source.size_options:
        teacher.resize(source.size_options)
    for difference in teacher.differences():
        warn(difference)
    if sampling.noise and teacher.noise_order != AS_PIPELINE:
        warn(f"{source.name} takes pdmd's Euler steps, which start from other noise than its pipeline")
    model = Guided(teacher, options.get("steps"), compute)
    model.prompt_suffix = sampling.prompt_suffix or ""
    return model


def _load_origin(source: ModelSource, compute: Compute) -> Guided:
    """A student's teacher, as it was in training."""
    from pdmd.train.origin import check_unchanged

    assert source.teacher_of
    try:
        model = _load_guided(source, compute)
    except UserError as error:
        raise UserError(f"cannot load the teacher of {source.teacher_of.name}: {error}") from error
    check_unchanged(model.teacher, source)
    return model


def _load_student(source: ModelSource, compute: Compute) -> Student:
    student, size = source.student, source.size_options
    assert student
    if source.options.keys() - size.keys():
        raise OptionError(
            f"{source.name} is a student: its steps are fixed, and it takes no guidance or negative prompt"
        )
    if source.sampling.stated:
        raise OptionError(f"{source.name} is a student, which takes no {' or '.join(source.sampling.stated)}")
    teacher, experts, identity = load_student(source, compute)
    if size:
        teacher.resize(size)
        identity = teacher.identity() | student_identity(source)
    model = Student(teacher, source.short_name, experts, student.grid, student.experts, identity | compute.stated)
    model.pin, model.distilled_from = source.pin, student.teacher
    return model
