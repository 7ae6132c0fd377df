"""Finds a model by its name for `pdmd bench --dry-run`, without reading any weights.

pdmd knows the architectures of some published models, so these need no download at all. Their sources have that
architecture in `planned`, and no files.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from pdmd.errors import warn
from pdmd.io import hub
from pdmd.io.function_name import FUNCTION_NAME
from pdmd.run_record.run_config import read_config, recorded_teacher, trains_module
from pdmd.teachers.sources.model_files import LoraFiles, StudentFile
from pdmd.teachers.sources.model_source import (
    ModelSource,
    MovedTeacher,
    find_model,
    find_planned,
    find_sampled,
    find_teacher,
    needs_module,
)
from pdmd.teachers.sources.name_checks import full_name
from pdmd.teachers.sources.run_layout import names_checkpoint, run_of_checkpoint
from pdmd.train.saved_state import checkpoints


def find_without_weights(name: str, moved: MovedTeacher | None = None) -> ModelSource:
    """Return the source of a model, a checkpoint or FILE.py:FUNCTION. A real run calls `find_trained` instead, since
    this source is not meant to be loaded. `moved` is the new place of a student's teacher, from --teacher.

    Raises UserError if there is no such model.
    """
    if names_checkpoint(name):
        return _checkpoint_source(checkpoints.find_checkpoint(Path(name), warn), moved)
    if FUNCTION_NAME.fullmatch(name):
        return find_sampled(name)
    source = find_planned(name)
    model = source.without_alias
    # If a published model is on this machine after all, its real files are used.
    has_files = model.planned and (Path(model.name).exists() or hub.in_cache(full_name(model.name)))
    return replace(find_model(name) if has_files else source, moved_teacher=moved)


def _checkpoint_source(checkpoint: Path, moved: MovedTeacher | None) -> ModelSource:
    """Return a source for the student in a checkpoint, from the settings of its run alone.

    The student is described as the run's teacher with a LoRA that has no files, and with the student's steps. Sampling
    that model takes the same work as sampling the real student.
    """
    config, content = read_config(run_of_checkpoint(checkpoint))
    if trains_module(content):  # the teacher was the user's own Python module, which a checkpoint does not store
        raise needs_module(checkpoint)
    plan = config.plan()
    teacher = recorded_teacher(content)
    adapters = LoraFiles(config.teacher, files=[], on=[])
    student = StudentFile(list(plan.grid), list(plan.experts), teacher, adapters)
    # Start from the teacher's source without its sampling options and its commit on the hub, and make it the student's.
    source = find_teacher(config.teacher, teacher, checkpoint, moved)
    source = replace(source.without_alias.without_options(), snapshot=None, moved_teacher=moved)
    return replace(source, name=str(checkpoint), spec=str(checkpoint), student=student, checkpoint=checkpoint)
