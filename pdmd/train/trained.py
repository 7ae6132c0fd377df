"""Finds the model that a name on the command line means, where the name may also be a checkpoint or an unfinished run.

The student in a checkpoint has to be extracted first (checkpoint_student.py), which needs torch. That import is lazy,
so other names load no torch, and bad input is refused at once.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path

from pdmd.errors import warn
from pdmd.flow_model import FlowModel
from pdmd.io.modes import ordinary_modes
from pdmd.teachers.sources.model_source import ModelSource, MovedTeacher, find_model, find_sampled
from pdmd.teachers.sources.run_layout import CHECKPOINTS, names_checkpoint


@ordinary_modes()
def find_trained(
    name: str,
    device: str = "cpu",
    find: Callable[[str], ModelSource] = find_sampled,
    module: FlowModel | None = None,
    moved: MovedTeacher | None = None,
) -> ModelSource:
    """Return the model that a name means. Raises UserError if there is no such model.

    The name of a checkpoint means the student in that checkpoint, and an unfinished run means its newest checkpoint.

    Args:
        name: The name as the user gave it.
        device: Where the run's teacher is loaded for a moment, to extract the student from a checkpoint.
        find: Resolves a name that is no checkpoint, unless `module` is given.
        module: The student's teacher, which must be given if it is the user's own module.
        moved: The teacher's new place, if it has moved since training.
    """
    if not names_checkpoint(name):
        source = find_model(name, module=module) if module else find(name)
        return replace(source, moved_teacher=moved) if moved else source
    from pdmd.io.progress import announce
    from pdmd.train.checkpoint_student import student_of

    announce(f"reading {name}")
    return student_of(Path(name), device, warn, module, moved)


def with_each_checkpoint(names: Iterable[str]) -> list[str]:
    """Return the names of models, with each RUN/checkpoints replaced by the checkpoints in it, oldest first."""
    expanded: list[str] = []
    for name in names:
        saved = []
        if Path(name).name == CHECKPOINTS and names_checkpoint(name):
            from pdmd.train.checkpoints import list_checkpoints

            saved = list_checkpoints(Path(name))
        if saved:
            expanded += [str(checkpoint) for checkpoint in saved]
        else:
            expanded.append(name)
    return expanded
