"""Reads the option --teacher of `pdmd sample`, `bench` and `export`, which says where a student's teacher is.

The option names one of two things. It may name the user's own module, as FILE.py:FUNCTION or as a FlowModel in Python,
because a run never stores that code. Or it names a teacher that has moved since training. A student records the
checksum of its teacher's weights, by which a moved teacher is recognised.
"""

from __future__ import annotations

from collections.abc import Sequence

from pdmd.errors import UserError
from pdmd.flow_model import FlowModel
from pdmd.io.modes import ordinary_modes
from pdmd.teachers import PIPELINE, UNCONDITIONAL
from pdmd.teachers.sources.model_source import ModelSource, MovedTeacher, find_model, find_module


def read_teacher_option(teacher: FlowModel | str | None) -> tuple[ModelSource | None, MovedTeacher | None]:
    """Return the module and the moved teacher that the option names. At most one of the two is not None.

    Raises UserError if there is no such teacher.
    """
    if teacher is None:
        return None, None
    if module := find_module(teacher):
        return module, None
    assert isinstance(teacher, str)
    try:
        source = find_model(teacher)
    except UserError as error:
        raise type(error)(f"--teacher {teacher}: {error}") from error
    if source.kind == PIPELINE:
        model = source.without_alias
        if not source.files.index and not model.student:
            raise UserError(f"--teacher {teacher} has no model_index.json; name the folder of the model itself")
        return None, MovedTeacher(source, has_weights=source.may_have_weights)
    if source.kind == UNCONDITIONAL:
        checksums = _checksums_of_unet(source)
        return None, MovedTeacher(source, has_weights=checksums.__contains__)
    raise UserError(f"--teacher {teacher} is built in, so it never moves; leave it out, or name it as the model")


@ordinary_modes()
def _checksums_of_unet(source: ModelSource) -> list[str]:
    """Return the checksums that a student may have recorded for an unconditional U-Net. They cover its noise schedule
    too, so the U-Net has to be loaded."""
    from pdmd.teachers.load import load_teacher  # loads torch

    teacher = load_teacher(source)
    identities = [teacher.identity(), *teacher.earlier_identities()]
    return [identity["sha256"] for identity in identities if "sha256" in identity]


def check_is_used(moved: MovedTeacher | None, models: Sequence[ModelSource]) -> None:
    """Raise UserError unless the moved teacher has the weights that one of the command's models was distilled from."""
    if moved is None:
        return
    name = moved.source.name
    students = [model for model in models if model.student]
    if not students:
        raise UserError(
            f"--teacher {name} says where a student's teacher is, but no student is named; to sample or "
            "measure the teacher itself, name it as the model"
        )
    if not any(_descends_from(student, moved) for student in students):
        names = " or ".join(student.name for student in students)
        raise UserError(
            f"--teacher {name} is not the teacher of {names}: the checksum of its weights differs; name the model that "
            "was used in training"
        )


def _descends_from(model: ModelSource, moved: MovedTeacher) -> bool:
    """Return whether `model` is a student of the moved teacher, directly or through other LoRA students.

    A LoRA student holds only adapters for its `base`, the model that it was trained on. That base may be a student too.
    """
    if not model.student:
        return False
    if moved.has_weights(model.student.teacher.get("sha256")):
        return True
    return bool(model.student.lora) and _descends_from(model.base, moved)
