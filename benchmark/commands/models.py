"""Builds the list of models that `pdmd bench` measures. Start with `plan_models`.

The list has the models that the user has named. The options may add their teacher, a sweep over steps or LoRA
strengths, and undistilled teachers. Each model is first planned as a `Row` of the result table, and then loaded once to
check it.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any

from pdmd.errors import OptionError
from pdmd.io.checksums import json_sha256
from pdmd.io.files import identity_without_path
from pdmd.io.modes import sampling_modes
from pdmd.teachers import MODULE, Compute
from pdmd.teachers.sources.model_source import FUNCTION, ModelSource

from ..generating.earlier import TEACHER_SUFFIX
from ..results.stale import working_on
from ..running.unloaded import Group, LazyModel, Memory
from .added_teacher import sized_like_first_student, teacher_row, with_euler_steps, with_euler_steps_if_teacher
from .named_rows import rows_of_named_models
from .rows import LOADED, InMemory, Row, SamplingOptions, UndistilledTeachers

if TYPE_CHECKING:  # folders of media need no torch
    from pdmd.sample import Model


def plan_models(
    sources: Sequence[ModelSource],
    overrides: SamplingOptions,
    with_teacher: bool,
    untrained: UndistilledTeachers | None = None,
) -> list[LazyModel]:
    """Return the models in the order of the result table. Only the first model stays in memory. With `with_teacher`,
    the teacher comes first, and the others are judged against it.

    The `untrained` rows are made from the teacher, and follow it in the table. So asking for them implies
    `with_teacher` if there are students or LoRAs. If no teacher is added, they are made from the first named model.

    Each model is loaded once here, so that none fails after hours of sampling the others. Raises UserError if a model
    cannot be loaded, if an override fits no model, or if the teacher cannot be found.
    """
    # Plan the rows. A missing teacher is found out here, before minutes of loading.
    has_students = any(source.student for source in sources)
    has_lora = bool(overrides.lora) or any(source.loras for source in sources)
    if untrained and (has_students or has_lora):  # these rows are made from the teacher, so it has to be added
        with_teacher = True
    rows = rows_of_named_models(sources, overrides, teacher_takes_overrides=with_teacher and has_students)
    teacher = teacher_row(rows, overrides) if with_teacher else None
    if teacher and has_students:
        rows = [with_euler_steps_if_teacher(teacher.source, row) for row in rows]
    if untrained and teacher:
        teacher = with_euler_steps(teacher)
    elif untrained:  # the first model is the teacher
        rows[0] = with_euler_steps(rows[0])

    # Load the models from last to first, so that the first is still in memory when its turn comes.
    memory = Memory()
    models_by_row: list[list[LazyModel]] = []
    for row in reversed(rows):
        serves_as_teacher = row is rows[0] and not teacher
        models_by_row.insert(0, _load_row_once(row, memory, overrides, untrained if serves_as_teacher else None))
    models = list(chain.from_iterable(models_by_row))
    if teacher:
        teacher = sized_like_first_student(teacher, rows, models_by_row)
        models = _teacher_first(_load_row_once(teacher, memory, overrides, untrained), models)
    _give_functions_a_domain(models)
    return models


def _load_row_once(
    row: Row, memory: Memory, overrides: SamplingOptions, untrained: UndistilledTeachers | None
) -> list[LazyModel]:
    """Load each model of a row, and return LazyModels that describe the models and can load them again.

    A row has several models if it is a sweep. The first model is loaded last, so that it stays in `memory`. The
    `untrained` rows follow the first model.
    """
    # `working_on` blames any error on this name. With --lora it is the row's name, so that the base is not blamed.
    name = row.name if overrides.lora and row.name else row.source.name
    runs_user_code = row.source.kind in (FUNCTION, LOADED, MODULE)
    load_row = _plan_without_loading if overrides.dry_run else _load
    variants = _sweep(row)
    models: list[LazyModel] = []
    with working_on(name, has_options=overrides.changes_sampling or untrained is not None):
        for variant in reversed(variants):
            undistilled = untrained if variant is variants[0] else None
            load = partial(load_row, variant, overrides.compute_of(row.source), undistilled)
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


def _load(row: Row, compute: Compute, untrained: UndistilledTeachers | None) -> list[Model]:
    """Load a row's model. Return that model, followed by its `untrained` rows if any are asked for."""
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


def _plan_without_loading(row: Row, compute: Compute, untrained: UndistilledTeachers | None) -> list[Any]:
    """Return what `_load` would return, but as the stand-ins of a dry run, which have no weights."""
    from .dry_run.planned import plan_loaded, plan_model, with_untrained_rows

    source = row.source
    model = plan_loaded(source, source.model) if isinstance(source, InMemory) else plan_model(source, compute)
    model.name = (row.name or model.name) + row.suffix
    return with_untrained_rows(model, untrained.calls, untrained.solvers) if untrained else [model]


def _with_undistilled(teacher: Model, untrained: UndistilledTeachers) -> list[Model]:
    """Return the teacher, followed by the undistilled teachers. Raises UserError if the model is not a teacher that
    pdmd's samplers can run."""
    from pdmd.sample import Guided

    from .undistilled import untrained_rows

    if not isinstance(teacher, Guided):
        raise OptionError(
            f"--with-untrained needs a teacher with pdmd's own steps as the first model, not {teacher.name}"
        )
    return [teacher, *untrained_rows(teacher, untrained.calls, untrained.solvers)]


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
