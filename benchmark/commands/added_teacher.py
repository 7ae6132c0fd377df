"""Plans the row that --with-teacher adds, so that the teacher is sampled as its students were trained."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from pdmd.errors import UserError
from pdmd.io.terminal import log
from pdmd.teachers import MODULE, PIPELINE
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.sampling import EULER, SAMPLING_KEYS
from pdmd.train.students.origin import origin_of, run_of

from ..running.unloaded import LazyModel
from .named_rows import is_pipeline, name_with_loras
from .rows import Row, SamplingOptions


def teacher_row(rows: Sequence[Row], overrides: SamplingOptions) -> Row:
    """Return the row that --with-teacher adds, which is the students' teacher. Without students, it is the base to
    which the other models add a LoRA or other settings.

    Raises UserError if the models have different teachers or bases.
    """
    students = [row.source for row in rows if row.source.student]
    if students:
        return _teacher_of_students(students, overrides)
    first, *others = [row.source for row in rows if row.source.alias_of]
    for other in others:
        if other.spec != first.spec:
            advice = "name one first with --model instead"
            raise UserError(f"{first.name} and {other.name} have different bases; {advice}")
    return Row(origin_of(first))  # the origin of a model that is not a student is its base


def _teacher_of_students(students: Sequence[ModelSource], overrides: SamplingOptions) -> Row:
    """Return the row of the students' common teacher. A LoRA that is added to the students is added to it too."""
    added_loras = _common_added_loras(students)
    teacher = _common_teacher(students, _overrides_for_teacher(overrides, added_loras))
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
    """Raises UserError if the students differ in their LoRAs or in the strength."""
    first, *others = [
        _AddedLoras(source.options.get("lora"), source.options.get("lora_strength")) for source in students
    ]
    if any(other != first for other in others):
        raise UserError(
            "--with-teacher gives the teacher the students' LoRA, but they differ in it or in its strength; measure "
            "one at a time, or leave out --with-teacher"
        )
    return first


def _overrides_for_teacher(command_line: SamplingOptions, students_loras: _AddedLoras) -> SamplingOptions:
    """If --lora has gone to a pipeline, the overrides are meant for that pipeline, and not for the teacher."""
    lora_went_to_a_pipeline = bool(command_line.lora) and not students_loras.files
    return SamplingOptions(command_line.compute) if lora_went_to_a_pipeline else command_line


def _common_teacher(students: Sequence[ModelSource], overrides: SamplingOptions) -> Row:
    """Return the teacher's row, with the fine-tune and the CFG of the students' training.

    Raises UserError if the students differ in their teacher's weights, fine-tune, settings or guidance.
    """
    first, *others = students
    teacher = overrides.applied_to(origin_of(first))  # a student's origin is its teacher
    traits = _teacher_traits(first, teacher, overrides)
    for other in others:
        other_teacher = overrides.applied_to(origin_of(other))
        if _teacher_traits(other, other_teacher, overrides) != traits:
            raise UserError(
                f"{first.name} and {other.name} differ in their teacher, its fine-tune or its guidance; "
                "measure one at a time, or name a teacher with --model in place of --with-teacher"
            )
    return teacher


def _teacher_traits(source: ModelSource, teacher: Row, overrides: SamplingOptions) -> dict[str, Any]:
    assert source.student
    recorded_in_training = source.student.teacher
    traits = {key: recorded_in_training.get(key) for key in ("sha256", "fine_tune", "settings")}
    if overrides.negative_prompt is None:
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
