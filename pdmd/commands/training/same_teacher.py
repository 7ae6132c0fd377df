"""Finds the teacher of a resumed run, and checks that it is the teacher with which the run began."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING

from pdmd.commands.training.request import Job, warn_on_rank_0
from pdmd.errors import UserError
from pdmd.teachers.sources.names import ModelSource, find_model

if TYPE_CHECKING:
    from pdmd.config import Config
    from pdmd.train.run import Run
    from pdmd.train.task import Task


def teacher_of_run(job: Job, run: Run, config: Config) -> ModelSource:
    """The teacher with which a run goes on. Raises UserError if that is a module, and the user has not named it."""
    from pdmd.recipes.compat import teacher_as_begun
    from pdmd.train.run_config import teacher_pin, trains_module

    if job.module and run.begun_with and not trains_module(run.content):
        raise UserError(f"{run.folder} is a run of {run.config.teacher}, not of your own module; choose another --out")
    if job.module:
        return job.module
    if trains_module(run.content):
        raise UserError(
            f"{run.folder} trains your own module, and a run's folder alone never runs code; name the teacher "
            f"again: {run.resume_command}"
        )
    return teacher_as_begun(find_model(config.teacher, teacher_pin(run.content)), run.begun_with.get("teacher"))


def check_same_teacher(run: Run, task: Task) -> None:
    """Raises UserError if the run began with other prompts or another teacher, or with a module that computed something
    else. Warns if rounding or chance may explain that difference."""
    from pdmd.teachers.families.module import ModuleTeacher
    from pdmd.teachers.families.module_fingerprint import FINGERPRINT, SURELY_CHANGED

    teacher, file = task.teacher, run.folder / "config.json"
    if not run.begun_with:
        return
    run.check_same(teacher.identity(), task.batches.sha256, teacher.earlier_identities())
    if not isinstance(teacher, ModuleTeacher):
        return
    change = teacher.fingerprint.change_since(run.content.get(FINGERPRINT), file)
    if change is None:
        return
    is_random = teacher.take_fingerprint().change_since(asdict(teacher.fingerprint), file) is not None
    problem = f"the teacher does not compute what it did when {run.folder} was started ({change})"
    if change.size > SURELY_CHANGED and not is_random:
        raise UserError(f"{problem}; restore its forward and condition, or start the run again with another --out")
    cause = "its own random numbers" if is_random else "rounding"
    warn_on_rank_0(f"{problem}; that may come from {cause}, but if you changed its code, use another --out")


def record_fingerprint(run: Run, task: Task) -> None:
    """Note what a module computes, for config.json. A run that has begun keeps its record."""
    from pdmd.teachers.families.module import ModuleTeacher
    from pdmd.teachers.families.module_fingerprint import FINGERPRINT

    if isinstance(task.teacher, ModuleTeacher) and not (run.begun_with and FINGERPRINT in run.content):
        run.content[FINGERPRINT] = asdict(task.teacher.fingerprint)
