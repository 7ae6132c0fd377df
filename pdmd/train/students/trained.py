"""Finds the model that `pdmd sample`, `bench` or `export` is given, if it may be a student, and that student's teacher.

`find_trained` resolves the model's name. Besides a finished student, the name may mean a checkpoint. The student in a
checkpoint has to be extracted first, which needs torch. That import is lazy, so other names load no torch, and bad
input is refused at once.

`read_teacher_option` reads the option --teacher, which is needed in two cases. The teacher may be the user's own
module, given as FILE.py:FUNCTION or as a FlowModel in Python, because a run never stores that code. Or the teacher has
moved since training. A student records the checksum of its teacher's weights, by which a moved teacher is recognised.

A ModelSource says where a model is and how to load it. Its field `student` is set if pdmd has trained the model.
"""

from collections.abc import Iterable, Sequence
from pathlib import Path

from pdmd.errors import UserError, warn
from pdmd.flow_model import FlowModel
from pdmd.io.modes import ordinary_modes
from pdmd.teachers import PIPELINE, UNCONDITIONAL
from pdmd.teachers.sources.find import find_model, find_module, find_sampled, with_teacher_at
from pdmd.teachers.sources.model_source import ModelSource, MovedTeacher
from pdmd.teachers.sources.run_layout import CHECKPOINTS, check_is_finished, names_checkpoint
from pdmd.upgrade.identities import identities_of


@ordinary_modes()
def find_trained(
    name: str,
    device: str = "cpu",
    module: FlowModel | None = None,
    moved: MovedTeacher | None = None,
    dry_run: bool = False,
) -> ModelSource:
    """Return the model that a name means. Raises UserError if there is no such model.

    The name of a checkpoint means the student in that checkpoint. An unfinished run is refused.

    Args:
        name: The name as the user gave it.
        device: Where the run's teacher is loaded for a moment, to extract the student from a checkpoint.
        module: The student's teacher, which must be given if it is the user's own module.
        moved: The teacher's new place, if it has moved since training.
        dry_run: Whether the model will never be loaded. A checkpoint's student is then not extracted, and a published
            model needs no download.
    """
    check_is_finished(name)
    if not names_checkpoint(name):
        source = find_model(name, module=module) if module else find_sampled(name, dry_run)
        return with_teacher_at(source, moved)
    from pdmd.io.console.progress import announce
    from pdmd.train.students.checkpoint_student import planned_student_of, student_of

    if dry_run:
        return planned_student_of(Path(name), warn, moved)
    announce(f"reading {name}")
    return student_of(Path(name), device, warn, module, moved)


def with_each_checkpoint(names: Iterable[str]) -> list[str]:
    """Return the names of models, with each RUN/checkpoints replaced by the checkpoints in it, oldest first."""
    expanded: list[str] = []
    for name in names:
        saved = []
        if Path(name).name == CHECKPOINTS and names_checkpoint(name):
            from pdmd.train.saved_state.checkpoints import list_checkpoints

            saved = list_checkpoints(Path(name))
        if saved:
            expanded += [str(checkpoint) for checkpoint in saved]
        else:
            expanded.append(name)
    return expanded


# The option --teacher, which says where a student's teacher is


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

    return [identity["sha256"] for identity in identities_of(load_teacher(source))]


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
