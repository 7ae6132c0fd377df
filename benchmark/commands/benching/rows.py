"""Turns the models that the user has named into the rows of `pdmd bench`'s table, and loads each once to check it.

Usually each --model is one row. Options add further rows:

    --model my-student --with-teacher          first the student's teacher, sampled as in training, then the student
    --model wan --steps 4 --steps 8            a sweep: wan-4-steps and wan-8-steps
    --model wan --lora ink.safetensors         wan-ink; several --lora-strength make a sweep too
    --model my-student --with-untrained        also the undistilled teachers, which are the teacher with fewer steps

A model goes through three forms. A ModelSource is what its name stands for, with any options for sampling, but without
loaded weights. A Row is a source with its place in the table. A LazyModel has been loaded once, and loads its weights
again when its turn comes.

A source is of one of these kinds:

    pipeline  a diffusers pipeline, which takes any number of steps. So does a "module", the user's own network
    student   a distilled model, whose steps are fixed
    function  the user's own make(prompt, seed), or a model that a Python caller has loaded. Neither takes options

`plan_models` is the entry point. It makes the rows of the named models, adds the teacher's row, and loads each row, and
each of these steps has a section below. The "overrides" are the options that change how a model is sampled, such as
--steps. A pipeline's "base" is the same pipeline without its LoRAs and changed settings (`alias_of`).
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import OptionError, UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.console.terminal import log
from pdmd.io.files import identity_without_path
from pdmd.io.modes import sampling_modes
from pdmd.teachers import MODULE, PIPELINE, Compute
from pdmd.teachers.sources.lora_files import short_name
from pdmd.teachers.sources.model_source import FUNCTION, ModelSource
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.teachers.sources.sampling import EULER, SAMPLING_KEYS, Origin, spacing_options
from pdmd.train.students.base_model import base_of
from pdmd.train.students.training_teacher import run_of, training_teacher

from ...generating.earlier import TEACHER_SUFFIX
from ...running.unloaded import Group, LazyModel, Memory
from .ignored import NO_PIPELINE, refuse_unused
from .options import LOADED, Options

if TYPE_CHECKING:
    from pdmd.sample import Model


def plan_models(
    sources: Sequence[ModelSource], options: Options, compute_of: Callable[[ModelSource], Compute]
) -> list[LazyModel]:
    """Return the models in the order of the result table. Only the first model stays in memory. With --with-teacher,
    the teacher comes first, and the others are judged against it.

    The undistilled teachers are made from the teacher, and follow it in the table. So asking for them implies
    --with-teacher if there are students or LoRAs. If no teacher is added, they are made from the first named model.

    Each model is loaded once here, so that none fails after hours of sampling the others. Raises UserError if a model
    cannot be loaded, if an override fits no model, or if the teacher cannot be found.
    """
    # Plan the rows. A missing teacher is found out here, before minutes of loading.
    has_students = any(source.student for source in sources)
    has_lora = bool(options.lora) or any(source.loras for source in sources)
    untrained = options.wants_untrained
    with_teacher = options.with_teacher or (untrained and (has_students or has_lora))
    rows = rows_of_named_models(sources, options, teacher_takes_overrides=with_teacher and has_students)
    teacher = teacher_row(rows, options) if with_teacher else None
    if teacher and has_students:
        rows = [with_euler_steps_if_teacher(teacher.source, row) for row in rows]
    if untrained and teacher:  # the undistilled teachers take pdmd's Euler steps, so their teacher does too
        teacher = with_euler_steps(teacher)
    elif untrained:  # the first model is the teacher
        rows[0] = with_euler_steps(rows[0])

    # Load the models from last to first, so that the first is still in memory when its turn comes.
    memory = Memory()  # holds one row's weights at a time
    models_by_row: list[list[LazyModel]] = []
    for row in reversed(rows):
        serves_as_teacher = row is rows[0] and not teacher
        row_models = _load_row_once(row, memory, options, compute_of(row.source), untrained and serves_as_teacher)
        models_by_row.insert(0, row_models)
    models = list(chain.from_iterable(models_by_row))
    if teacher:
        teacher = sized_like_first_student(teacher, rows, models_by_row)
        teacher_models = _load_row_once(teacher, memory, options, compute_of(teacher.source), untrained)
        models = _teacher_first(teacher_models, models)
    _give_functions_a_domain(models)
    return models


# --- The records


@dataclass(frozen=True)
class Row:
    """A row of the result table, before its model is loaded.

    source  the model, with all its settings
    sweep   numbers of steps; if there are several, this row becomes a row for each number
    name    replaces the model's name, unless it is empty
    suffix  is appended to the name, such as "-4-steps"
    """

    source: ModelSource
    sweep: Sequence[int] = ()
    name: str = ""
    suffix: str = ""

    def matching(self, **options: Any) -> Row:
        """Return the row with further options that the user has not stated, but that it needs to match the other
        models."""
        return replace(self, source=self.source.with_options(Origin.OTHER_MODELS, **options))


@dataclass(frozen=True)
class InMemory(ModelSource):
    """The source of a `model` that is passed to `pdmd.bench` in Python: a function, or a model that is loaded."""

    model: Any = field(default=None, compare=False)

    @staticmethod
    def of(model: Any, name: str, kind: str) -> InMemory:
        """Return the source of a Python object, which has no files. `kind` is FUNCTION or LOADED."""
        return InMemory(name, name, kind, PipelineFolder(Path(), (), {}), model=model)


# --- The rows of the named models


def rows_of_named_models(sources: Sequence[ModelSource], options: Options, teacher_takes_overrides: bool) -> list[Row]:
    """Return a row for each named model, and for each LoRA strength of a pipeline.

    The height and width apply to all models. The other overrides, such as --steps, only suit pipelines and modules.
    With a student and a pipeline, for example, `--steps 8` changes the pipeline, and the student keeps its steps.
    `teacher_takes_overrides` says that a teacher will be added later, and that the overrides are meant for it too.

    --lora changes the pipelines if any is named, and otherwise the students.

    With neither a pipeline nor such a teacher, --steps would be ignored in silence. So the students and functions then
    get the overrides, and loading them raises an error that explains why they take none.
    """
    sources = [source.with_options(height=options.height, width=options.width) for source in sources]
    pipelines = [source for source in sources if is_pipeline(source)]
    students = [source for source in sources if source.student]
    if options.lora_strength and not options.lora and not any(source.loras for source in pipelines or students):
        raise UserError("--lora-strength needs a LoRA: add --lora FILE, or leave it out")
    if options.lora:
        _say_who_gets_lora(sources, pipelines or students)
    if not pipelines:
        refuse_unused(options, NO_PIPELINE)
    rows = []
    for source in sources:
        if is_pipeline(source) and source.kind == MODULE:
            rows += [replace(row, name="") for row in _rows_of_pipeline(source, options)]  # a module keeps its name
        elif is_pipeline(source):
            rows += _rows_of_pipeline(_with_shared_noise_or_size(source, sources, options.is_from_python), options)
        elif pipelines:  # a student or function next to a pipeline, which takes the overrides
            rows.append(Row(source))
        else:  # a student or function, and no pipeline is named
            own_rows = _rows_with_lora(source, options) if source.student else [Row(source)]
            if not teacher_takes_overrides:  # loading this model will then refuse any override that is set
                own_rows = [replace(_row_with_overrides(row.source, options), name=row.name) for row in own_rows]
            rows += own_rows
    return rows


def _row_with_overrides(source: ModelSource, options: Options) -> Row:
    """Return a row with the user's steps, guidance and negative prompt. Several numbers of steps become its sweep."""
    sweep = options.steps or []
    steps = sweep[0] if len(set(sweep)) == 1 else None
    source = source.with_options(steps=steps, guidance=options.guidance, negative_prompt=options.negative_prompt)
    return Row(source, sweep=sweep)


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


def _rows_of_pipeline(source: ModelSource, options: Options) -> list[Row]:
    """Return the pipeline with the overrides, as one row for each LoRA strength."""
    if options.lora or source.loras:  # record the base, which --with-teacher may add later
        source = replace(source, alias_of=source.without_alias)
    source = source.with_options(scheduler=options.scheduler, **spacing_options(options.shift, options.timesteps))
    return [
        replace(_row_with_overrides(row.source, options), name=row.name) for row in _rows_with_lora(source, options)
    ]


def _rows_with_lora(source: ModelSource, options: Options) -> list[Row]:
    """Return the model with the --lora files, as one row for each strength. A row is named after the model and these
    files. In a sweep of strengths, the name ends in "-strength-0.5" or the like."""
    source = source.with_options(lora=options.lora or None)
    name = name_with_loras(source, options.lora or ())
    strengths: list[float | None] = list(dict.fromkeys(options.lora_strength or ())) if source.loras else []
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


# --- The row that --with-teacher adds


def teacher_row(rows: Sequence[Row], options: Options) -> Row:
    """Return the row that --with-teacher adds, which is the students' teacher. Without students, it is the base to
    which the other models add a LoRA or other settings.

    Raises UserError if the models have different teachers or bases.
    """
    students = [row.source for row in rows if row.source.student]
    if students:
        return _teacher_of_students(students, options)
    first, *others = [row.source for row in rows if row.source.alias_of]
    for other in others:
        if other.spec != first.spec:
            advice = "name one first with --model instead"
            raise UserError(f"{first.name} and {other.name} have different bases; {advice}")
    return Row(base_of(first))


def _teacher_of_students(students: Sequence[ModelSource], options: Options) -> Row:
    """Return the row of the students' common teacher. A LoRA that is added to the students is added to it too."""
    added_loras = _common_added_loras(students)
    teacher = _common_teacher(students, _overrides_for_teacher(options, added_loras))
    # A student that has been moved out of its training run's folder may have no record of the guidance.
    if "guidance" not in teacher.source.options and not run_of(students[0]):
        log(f"{students[0].name} does not record its teacher's guidance: using the default, or add --guidance W")
    if not added_loras.files:
        return teacher
    name = name_with_loras(teacher.source, added_loras.files)
    source = teacher.source.with_options(lora=added_loras.files, lora_strength=added_loras.strength)
    return replace(teacher, source=source, name=name)


@dataclass(frozen=True)
class _AddedLoras:
    files: list[str] | None
    strength: Any


def _common_added_loras(students: Sequence[ModelSource]) -> _AddedLoras:
    """Return the LoRAs that the user has added to the students. Raises UserError unless all students have the same."""
    first, *others = [
        _AddedLoras(source.options.get("lora"), source.options.get("lora_strength")) for source in students
    ]
    if any(other != first for other in others):
        raise UserError(
            "--with-teacher gives the teacher the students' LoRA, but they differ in it or in its strength; measure "
            "one at a time, or leave out --with-teacher"
        )
    return first


def _overrides_for_teacher(command_line: Options, students_loras: _AddedLoras) -> Options:
    """Return the overrides that the added teacher gets: usually all, but none if --lora has gone to a pipeline."""
    lora_went_to_a_pipeline = bool(command_line.lora) and not students_loras.files
    return Options() if lora_went_to_a_pipeline else command_line


def _common_teacher(students: Sequence[ModelSource], options: Options) -> Row:
    """Return the teacher's row, with the fine-tune and the CFG of the students' training.

    Raises UserError if the students differ in their teacher's weights, fine-tune, settings or guidance.
    """
    first, *others = students
    teacher = _row_with_overrides(training_teacher(first), options)
    traits = _teacher_traits(first, teacher, options)
    for other in others:
        other_teacher = _row_with_overrides(training_teacher(other), options)
        if _teacher_traits(other, other_teacher, options) != traits:
            raise UserError(
                f"{first.name} and {other.name} differ in their teacher, its fine-tune or its guidance; "
                "measure one at a time, or name a teacher with --model in place of --with-teacher"
            )
    return teacher


def _teacher_traits(source: ModelSource, teacher: Row, options: Options) -> dict[str, Any]:
    """Return what must be equal for two students to share a teacher. `source` is a student, and `teacher` its row."""
    assert source.student
    recorded_in_training = source.student.teacher
    traits = {key: recorded_in_training.get(key) for key in ("sha256", "fine_tune", "settings")}
    if options.negative_prompt is None:
        traits["negative_prompt"] = recorded_in_training.get("negative_prompt")
    traits["guidance"] = teacher.source.options.get("guidance")
    return traits


def sized_like_first_student(teacher: Row, rows: Sequence[Row], models_by_row: Sequence[Sequence[LazyModel]]) -> Row:
    """Return the teacher's row with the size, length and frame rate of the first student, if there is a student."""
    if teacher.source.kind == MODULE:  # a module has only one size
        return teacher
    for row, models in zip(rows, models_by_row, strict=True):
        if row.source.student:
            student = models[0]
            height, width = student.size
            return teacher.matching(height=height, width=width, frames=student.frames, fps=student.fps)
    return teacher


def with_euler_steps_if_teacher(teacher: ModelSource, row: Row) -> Row:
    """Return the row with Euler steps if it is the students' teacher itself. Any other row is returned unchanged.

    The user may both name the teacher with --model and add it with --with-teacher. The added teacher takes Euler steps,
    as in training, whereas the named one would use its own scheduler. With Euler steps the two rows are equal, so that
    the duplicate is dropped later. A row that is meant to differ, such as by its scheduler or a LoRA, is kept.
    """
    if row.source.spec != teacher.spec or not is_pipeline(row.source):  # `spec` says which model a source is
        return row
    is_sampled_differently = row.source.options.keys() & SAMPLING_KEYS or teacher.loras
    return row if is_sampled_differently else with_euler_steps(row)


def with_euler_steps(row: Row) -> Row:
    """Return a pipeline's row with the Euler steps that pdmd uses in training and for the undistilled teachers. A row
    that states a scheduler keeps it."""
    if row.source.kind != PIPELINE or row.source.options.get("scheduler"):
        return row
    return row.matching(scheduler=EULER)


# --- Loading each row once


def _load_row_once(
    row: Row, memory: Memory, options: Options, compute: Compute, with_untrained: bool
) -> list[LazyModel]:
    """Load each model of a row, and return LazyModels that describe the models and can load them again.

    A row has several models if it is a sweep. The first model is loaded last, so that it stays in `memory`.
    `with_untrained` adds the undistilled teachers after it.
    """
    is_built_in = "domain" in row.source.settings  # as for the module `pans` and its students
    runs_user_code = row.source.kind in (FUNCTION, LOADED) or (row.source.kind == MODULE and not is_built_in)
    load_row = _plan_without_loading if options.dry_run else _load
    variants = _sweep(row)
    models: list[LazyModel] = []
    for variant in reversed(variants):
        untrained = options if with_untrained and variant is variants[0] else None
        load = partial(load_row, variant, compute, untrained)
        models = memory.lazy_models_of(Group(load, runs_user_code)) + models
    return models


def _sweep(row: Row) -> list[Row]:
    """Return a row for each number of steps in the row's sweep, or the row itself if it has no sweep.

    Each row is loaded as if the user had given only its number of steps, because other settings may depend on the
    steps.
    """
    if len(set(row.sweep)) < 2:
        return [row]
    return [
        Row(row.source.with_options(steps=n), name=row.name, suffix=f"-{n}-steps") for n in dict.fromkeys(row.sweep)
    ]


def _load(row: Row, compute: Compute, untrained: Options | None) -> list[Model]:
    """Load a row's model. Return that model, followed by the undistilled teachers that `untrained` asks for."""
    from pdmd.sample import load_model, load_source

    source = row.source
    if not isinstance(source, InMemory):
        model = load_source(source, compute)
    elif source.options:
        raise OptionError(f"{source.name} is handed in ready to sample, so it takes no {' or '.join(source.options)}")
    else:
        model = load_model(source.model, compute=compute) if source.kind == FUNCTION else source.model
    model.name = (row.name or model.name) + row.suffix
    with sampling_modes():
        return _with_undistilled(model, untrained) if untrained else [model]


def _plan_without_loading(row: Row, compute: Compute, untrained: Options | None) -> list[Any]:
    """Return what `_load` would return, but as the stand-ins of a dry run, which have no weights."""
    from .dry_run.stand_ins import plan_loaded, plan_model, with_untrained_rows

    source = row.source
    model = plan_loaded(source, source.model) if isinstance(source, InMemory) else plan_model(source, compute)
    model.name = (row.name or model.name) + row.suffix
    if not untrained:
        return [model]
    return with_untrained_rows(model, untrained.untrained_calls or (), untrained.untrained_solver or ())


def _with_undistilled(teacher: Model, untrained: Options) -> list[Model]:
    """Return the teacher, followed by the undistilled teachers. Raises UserError if the model is not a teacher that
    pdmd's samplers can run."""
    from pdmd.sample import Guided

    from .undistilled import untrained_rows

    if not isinstance(teacher, Guided):
        raise OptionError(
            f"--with-untrained needs a teacher with pdmd's own steps as the first model, not {teacher.name}"
        )
    return [teacher, *untrained_rows(teacher, untrained.untrained_calls or (), untrained.untrained_solver or ())]


def _teacher_first(teacher_models: Sequence[LazyModel], models: Sequence[LazyModel]) -> list[LazyModel]:
    """Return the `teacher_models`, which are the teacher with its sweep and undistilled rows, and then the others.

    If another model makes the same samples as a teacher model, it is dropped, and the teacher model takes its name. If
    another model only has the same name, the teacher model's name gets TEACHER_SUFFIX.
    """
    others = list(models)
    for teacher in teacher_models:
        duplicates = [model for model in others if _make_same_samples(teacher, model)]
        if duplicates:
            others.remove(duplicates[0])
            teacher.name = duplicates[0].name
        elif teacher.name in [model.name for model in others]:
            teacher.name += TEACHER_SUFFIX
    return [*teacher_models, *others]


def _give_functions_a_domain(models: Sequence[LazyModel]) -> None:
    """Give each function with the default domain "open" the domain of the first model that is not a function.

    A function that is measured next to a built-in teacher thus gets the same prompts, so that the two can be compared.
    """
    others = [model for model in models if model.identity.get("kind") != FUNCTION]
    if not others:
        return
    for model in models:
        if model.identity.get("kind") == FUNCTION and model.domain == "open":
            model.domain = others[0].domain


def _make_same_samples(first: Model, second: Model) -> bool:
    """Return whether two models have the same weights and settings, wherever their files are."""
    first_checksum = json_sha256(identity_without_path(first.identity), sort_keys=True)
    second_checksum = json_sha256(identity_without_path(second.identity), sort_keys=True)
    return first_checksum == second_checksum
