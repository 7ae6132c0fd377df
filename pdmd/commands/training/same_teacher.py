"""Finds the teacher of a resumed run, and checks that it is the teacher with which the run began.

The user may change a module's code without changing its weights. So a run also records a "fingerprint" of what the
module computes.
"""

from __future__ import annotations

from dataclasses import asdict, replace
from typing import TYPE_CHECKING

from pdmd.commands.training.request import Job, warn_on_rank_0
from pdmd.errors import UserError
from pdmd.teachers import check_device
from pdmd.teachers.sources.model_source import ModelSource, find_model, find_teacher
from pdmd.teachers.sources.recorded_loras import RecordedLoras

if TYPE_CHECKING:
    from pdmd.config import Config
    from pdmd.run import Run
    from pdmd.train.task import Task


def teacher_of_run(job: Job, run: Run, config: Config) -> ModelSource:
    """Return the source of the teacher with which a run continues. `config` has the run's settings with the user's
    changes.

    Raises UserError if the run trains a module that the user has not named again, or if the user names a module for a
    run that had another teacher.
    """
    from pdmd.recipes.compat import teacher_as_begun
    from pdmd.run_record.run_config import check_fine_tune_is_there, recorded_teacher, teacher_pin, trains_module

    if job.module and run.begun_with and not trains_module(run.content):
        raise UserError(f"{run.folder} is a run of {run.config.teacher}, not of your own module; choose another --out")
    if job.module:
        return job.module
    if trains_module(run.content):
        raise UserError(
            f"{run.folder} trains your own module, and a run's folder alone never runs code; name the teacher "
            f"again: {run.resume_command}"
        )
    if config.teacher == run.config.teacher:
        source = find_teacher(config.teacher, recorded_teacher(run.content), run.folder, moved=None)
    else:  # the user has named a new place, so an error is about that name
        source = find_model(config.teacher, teacher_pin(run.content)).as_recorded(recorded_teacher(run.content))
    check_fine_tune_is_there(run.folder, config)
    source = replace(source, recorded_loras=RecordedLoras.of_run(run.begun_with))
    return teacher_as_begun(source, run.begun_with.get("teacher"))


def record_moved_teacher(job: Job, run: Run, config: Config) -> None:
    """Record in a finished run where its teacher and the teacher's LoRA files have moved to.

    The run may have been copied from another machine, so this works without its prompts and without its GPU. Raises
    UserError if the teacher at the new place is not the one that the run trained with.
    """
    from pdmd.train.task import teacher_for_inference

    source = teacher_of_run(job, run, config)
    try:
        check_device(config.device)
        device = config.device
    except UserError:
        device = "cpu"
    teacher = teacher_for_inference(config, source, device)
    if run.begun_with:
        # The recorded checksum of the prompts is passed back in, so that only the teacher is compared.
        run.check_same(teacher.identity(), run.begun_with.get("prompts", ""), teacher.earlier_identities())
    moved = replace(run.config, teacher=config.teacher, teacher_lora=config.teacher_lora)
    run.adopt(moved, last_checkpoint=run.config.generator_steps)  # writes these settings to config.json
    job.log(f"recorded that the teacher of {run.folder} is {', with '.join([config.teacher, *config.lora_files])}")


def check_same_teacher(run: Run, task: Task) -> None:
    """Raise UserError if the run began with other prompts or another teacher.

    For a module, also compare its fingerprint with the recorded one. A large difference is an error. If rounding or the
    module's random numbers may explain the difference, it is only a warning.
    """
    from pdmd.teachers.families.module import ModuleTeacher
    from pdmd.teachers.families.module_fingerprint import FINGERPRINT, SURELY_CHANGED

    teacher = task.teacher
    file = run.folder / "config.json"
    if not run.begun_with:
        return
    run.check_same(teacher.identity(), task.batches.sha256, teacher.earlier_identities())
    if not isinstance(teacher, ModuleTeacher):
        return
    change = teacher.fingerprint.change_since(run.content.get(FINGERPRINT), file)
    if change is None:
        return
    # Take a second fingerprint now. If it differs from the one just compared, the module draws random numbers.
    is_random = teacher.take_fingerprint().change_since(asdict(teacher.fingerprint), file) is not None
    problem = f"the teacher does not compute what it did when {run.folder} was started ({change})"
    if change.size > SURELY_CHANGED and not is_random:
        raise UserError(f"{problem}; restore its forward and condition, or start the run again with another --out")
    cause = "its own random numbers" if is_random else "rounding"
    warn_on_rank_0(f"{problem}; that may come from {cause}, but if you changed its code, use another --out")


def record_fingerprint(run: Run, task: Task) -> None:
    """Put a module's fingerprint into the content of the run's config.json. A run that has begun keeps the fingerprint
    that it has recorded."""
    from pdmd.teachers.families.module import ModuleTeacher
    from pdmd.teachers.families.module_fingerprint import FINGERPRINT

    if isinstance(task.teacher, ModuleTeacher) and not (run.begun_with and FINGERPRINT in run.content):
        run.content[FINGERPRINT] = asdict(task.teacher.fingerprint)
