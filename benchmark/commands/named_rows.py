"""Plans a row for each model that the user has named, and decides which of them the options for sampling apply to.

A pipeline here is any model that pdmd can sample in any number of steps, so it may also be a module.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pdmd.errors import UserError
from pdmd.io.terminal import log
from pdmd.teachers import MODULE, PIPELINE
from pdmd.teachers.sources.lora_files import short_name
from pdmd.teachers.sources.model_source import FUNCTION, ModelSource
from pdmd.teachers.sources.sampling import Origin

from .rows import LOADED, Row, SamplingOptions


def rows_of_named_models(
    sources: Sequence[ModelSource], overrides: SamplingOptions, teacher_takes_overrides: bool
) -> list[Row]:
    """Return a row for each named model, and for each LoRA strength of a pipeline.

    The height and width apply to all models. The other overrides, such as --steps, only suit pipelines and modules.
    With a student and a pipeline, for example, `--steps 8` changes the pipeline, and the student keeps its steps.
    `teacher_takes_overrides` says that a teacher will be added later, and that the overrides are meant for it too.

    --lora changes the pipelines if any is named, and otherwise the students.

    With neither a pipeline nor such a teacher, --steps would be ignored in silence. So the students and functions then
    get the overrides, and loading them raises an error that explains why they take none.
    """
    sources = [source.with_options(height=overrides.height, width=overrides.width) for source in sources]
    pipelines = [source for source in sources if is_pipeline(source)]
    students = [source for source in sources if source.student]
    if overrides.strengths and not overrides.lora and not any(source.loras for source in pipelines or students):
        raise UserError("--lora-strength needs a LoRA: add --lora FILE, or leave it out")
    if overrides.lora:
        _say_who_gets_lora(sources, pipelines or students)
    if not pipelines and overrides.scheduler:
        raise UserError("--scheduler changes a pipeline, but no student or function; name one with --model")
    if not pipelines and overrides.spacing:
        raise UserError("--shift and --timesteps change a pipeline, but no student or function; name one with --model")
    rows = []
    for source in sources:
        if is_pipeline(source) and source.kind == MODULE:
            rows += [replace(row, name="") for row in _rows_of_pipeline(source, overrides)]  # a module keeps its name
        elif is_pipeline(source):
            rows += _rows_of_pipeline(_with_shared_noise_or_size(source, sources, overrides.is_from_python), overrides)
        elif pipelines:  # a student or function; the overrides are for another model
            rows.append(Row(source))
        else:  # unless the teacher takes the overrides, loading this model will refuse any that are set
            for row in _rows_with_lora(source, overrides) if source.student else [Row(source)]:
                rows.append(
                    row if teacher_takes_overrides else replace(overrides.applied_to(row.source), name=row.name)
                )
    return rows


def _say_who_gets_lora(sources: Sequence[ModelSource], takers: Sequence[ModelSource]) -> None:
    """Name the models that get --lora, unless all do. Raises UserError if none does."""
    if not takers:
        raise UserError(
            "--lora changes a pipeline or a student, but no function or loaded model; name one with --model"
        )
    if len(takers) < len(sources):
        names = ", ".join(source.name for source in takers)
        has_plain_student = any(source.student for source in sources) and not takers[0].student
        advice = "; a student and its teacher get it only if --model names no pipeline" if has_plain_student else ""
        log(f"--lora applies only to {names}{advice}")


def is_pipeline(source: ModelSource) -> bool:
    """Return whether pdmd can sample a model in any number of steps. That holds for modules too."""
    return not source.student and source.kind not in (FUNCTION, LOADED)


def _rows_of_pipeline(source: ModelSource, overrides: SamplingOptions) -> list[Row]:
    """Return the pipeline with the overrides, as one row for each LoRA strength."""
    if overrides.lora or source.loras:  # record the base, which --with-teacher may add later
        source = replace(source, alias_of=source.without_alias)
    source = source.with_options(scheduler=overrides.scheduler, **overrides.spacing)
    return [replace(overrides.applied_to(row.source), name=row.name) for row in _rows_with_lora(source, overrides)]


def _rows_with_lora(source: ModelSource, overrides: SamplingOptions) -> list[Row]:
    """Return the model with the --lora files, as one row for each strength. A row is named after the model and these
    files. In a sweep of strengths, the name ends in "-strength-0.5" or the like."""
    source = source.with_options(lora=overrides.lora or None)
    name = name_with_loras(source, overrides.lora)
    strengths: list[float | None] = list(dict.fromkeys(overrides.strengths)) if source.loras else []
    rows = []
    for strength in strengths or [None]:
        suffix = f"-strength-{strength:g}" if len(strengths) > 1 else ""
        rows.append(Row(source.with_options(lora_strength=strength), name=name + suffix))
    return rows


def name_with_loras(source: ModelSource, loras: Sequence[str]) -> str:
    """Return a name such as "wan-ink". It is empty for a student without LoRAs, which keeps the name that it has."""
    if source.is_sampled_as_student and not loras:
        return ""
    return "-".join([source.short_name, *dict.fromkeys(map(short_name, loras))])


def _with_shared_noise_or_size(
    pipeline: ModelSource, sources: Sequence[ModelSource], is_from_python: bool
) -> ModelSource:
    """Return the pipeline with the noise or the size of the other models, so that their samples can be compared.

    Usually nothing has to change. There are two exceptions.

    Noise: pdmd may arrange a seed's random numbers in another order than diffusers does. But a function on the command
    line probably calls diffusers itself, so a pipeline next to it keeps diffusers' order. This rule is skipped if there
    are students, and in a call from Python.

    Size: a student that edits images makes them in the size of its training images. A pipeline of the same class takes
    that size too, unless it states a size.
    """
    student_pipelines = [source.pipeline for source in sources if source.student]
    has_function = any(source.kind == FUNCTION for source in sources)
    if pipeline.kind == PIPELINE and has_function and not student_pipelines and not is_from_python:
        return pipeline.with_options(Origin.OTHER_MODELS, noise="pipeline")

    settings = pipeline.pipeline.settings
    stated_keys = {*settings, *(settings.get("call") or {}), *pipeline.options}
    if "height" in stated_keys or "width" in stated_keys:
        return pipeline
    for student in student_pipelines:
        edits_images = student.settings.get("image") and student.settings.get("frames") == 1
        if edits_images and student.files.class_name == pipeline.pipeline.files.class_name:
            height, width = student.settings.get("height"), student.settings.get("width")
            return pipeline.with_options(Origin.OTHER_MODELS, height=height, width=width)
    return pipeline
