"""Plans the row that --with-teacher adds, so that the teacher is sampled as its students were trained."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pdmd.errors import UserError
from pdmd.io.terminal import log
from pdmd.teachers import MODULE, PIPELINE
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.sampling import EULER, SAMPLING_KEYS
from pdmd.train.origin import origin_of, run_of

from ..running.unloaded import LazyModel
from .named_rows import is_pipeline, name_with_loras
from .rows import Row, SamplingOptions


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
    """Return the row of the students' common teacher, with the fine-tune and the CFG of their training.

    A fine-tune is a LoRA that was merged into the teacher before the students were trained. A LoRA that is added to
    the students is added to the teacher too.

    Raises UserError if the students differ in their teacher's weights, fine-tune, settings or guidance.
    """
    added = students[0].options.get("lora"), students[0].options.get("lora_strength")
    if any((source.options.get("lora"), source.options.get("lora_strength")) != added for source in students):
        raise UserError(
            "--with-teacher gives the teacher the students' LoRA, but they differ in it or in its strength; measure "
            "one at a time, or leave out --with-teacher"
        )
    # If --lora has gone to a pipeline, the overrides are meant for that pipeline, and not for the teacher.
    teacher_overrides = SamplingOptions(overrides.compute) if overrides.lora and not students[0].loras else overrides
    teachers, all_traits = [], []
    for source in students:
        assert source.student
        teacher = teacher_overrides.applied_to(origin_of(source))  # a student's origin is its teacher
        # What the students' teachers must have in common. `student.teacher` is the record made in training.
        traits = {key: source.student.teacher.get(key) for key in ("sha256", "fine_tune", "settings")}
        if teacher_overrides.negative_prompt is None:
            traits["negative_prompt"] = source.student.teacher.get("negative_prompt")
        traits["guidance"] = teacher.source.options.get("guidance")
        teachers.append(teacher)
        all_traits.append(traits)
        if traits != all_traits[0]:
            raise UserError(
                f"{students[0].name} and {source.name} differ in their teacher, its fine-tune or its guidance; "
                "measure one at a time, or name a teacher with --model in place of --with-teacher"
            )
    # A student that has been moved out of its training run's folder may have no record of the guidance.
    if "guidance" not in teachers[0].source.options and not run_of(students[0]):
        log(f"{students[0].name} does not record its teacher's guidance: using the default, or add --guidance W")
    teacher, (loras, strength) = teachers[0], added
    if not loras:
        return teacher
    name = name_with_loras(teacher.source, loras)
    return replace(teacher, source=teacher.source.with_options(lora=loras, lora_strength=strength), name=name)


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
