"""Resolves the name of a model that may be a checkpoint. Other names load no torch, so bad input is refused at once."""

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
    """The student in a checkpoint, or in the newest checkpoint of an unfinished run. `find` resolves any other name.
    The run's teacher is loaded on `device` for a moment. If that teacher is the user's own, it must be given as
    `module`. `moved` is the teacher's new place. Raises UserError if there is no such model."""
    if not names_checkpoint(name):
        source = find_model(name, module=module) if module else find(name)
        return replace(source, moved_teacher=moved) if moved else source
    from pdmd.io.progress import announce
    from pdmd.train.checkpoint_student import student_of

    announce(f"reading {name}")
    return student_of(Path(name), device, warn, module, moved)


def with_each_checkpoint(names: Iterable[str]) -> list[str]:
    """The names of models, with a run's folder of checkpoints replaced by its checkpoints, oldest first."""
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
