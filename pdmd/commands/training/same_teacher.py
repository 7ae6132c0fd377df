"""Finds the teacher of a resumed run, and checks that it is the teacher with which the run began.

A student that learnt from two different teachers would be wrong without showing it. So a run records its teacher's
"identity", the checksums of its weights and its settings, in config.json (`run.begun_with`). There are three cases:

- Usually `pdmd train --resume --out RUN` names no teacher, and the recorded one is loaded again.
- The teacher has moved, and the user names its new place with --teacher. The checksums show that it is the same model.
- The teacher is the user's own torch network, a "module". The user must name it again, because pdmd never runs code
  that only a run's folder names. A module's code can change while its weights stay the same, so the run also records a
  "fingerprint": what the module returns for fixed inputs.

`job` is the command that resumes the run, and `task` holds the teacher and the prompts once they are loaded.
"""

from dataclasses import asdict, replace
from typing import TYPE_CHECKING

from pdmd.commands.training.request import Job, warn_on_rank_0
from pdmd.errors import UserError
from pdmd.teachers import check_device
from pdmd.teachers.sources.find import find_model, find_teacher
from pdmd.teachers.sources.model_source import ModelSource

if TYPE_CHECKING:
    from pdmd.config import Config
    from pdmd.run import Run
    from pdmd.train.task import Task


def teacher_of_run(job: Job, run: Run, config: Config) -> ModelSource:
    """Return where to load the teacher from. `run.config` has the stored settings, and `config` has the same with the
    user's changes.

    Raises UserError if the run trains a module that the user has not named again, or if the user names a module for a
    run that had another teacher.
    """
    from pdmd.config.run_record.recorded_teacher import teacher_as_begun
    from pdmd.config.run_record.run_config import check_fine_tune_is_there, recorded_teacher, teacher_pin, trains_module

    is_run_of_module = trains_module(run.content)
    if job.module:
        if run.begun_with and not is_run_of_module:
            raise UserError(
                f"{run.folder} is a run of {run.config.teacher}, not of your own module; choose another --out"
            )
        return job.module
    if is_run_of_module:
        raise UserError(
            f"{run.folder} trains your own module, and a run's folder alone never runs code; name the teacher "
            f"again: {run.resume_command}"
        )

    # Find the model. One from the hub is taken at the commit that the run has recorded, its "pin".
    identity = recorded_teacher(run.content)
    has_moved = config.teacher != run.config.teacher
    if has_moved:
        source = find_model(config.teacher, teacher_pin(run.content), sha256=identity.get("sha256"))
        source = source.as_recorded(identity)
    else:
        source = find_teacher(config.teacher, identity, run.folder, moved=None)

    check_fine_tune_is_there(run.folder, config)
    return teacher_as_begun(source, run.begun_with)


def check_same_teacher(run: Run, task: Task) -> None:
    """Raise UserError if the run began with other prompts or another teacher.

    For a module, also compare its fingerprint with the recorded one. A large difference is an error. If rounding or the
    module's random numbers may explain the difference, it is only a warning.
    """
    from pdmd.teachers.families.module import ModuleTeacher
    from pdmd.teachers.families.module_fingerprint import FINGERPRINT, SURELY_CHANGED

    if not run.begun_with:  # the run stopped before it recorded anything
        return
    teacher = task.teacher
    run.check_same(teacher, task.batches.sha256)
    if not isinstance(teacher, ModuleTeacher):
        return

    file = run.folder / "config.json"  # named in the error if the recorded fingerprint is damaged
    change = teacher.fingerprint.change_since(run.content.get(FINGERPRINT), file)
    if change is None:  # the module computes what it did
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

    has_fingerprint = run.begun_with and FINGERPRINT in run.content
    if isinstance(task.teacher, ModuleTeacher) and not has_fingerprint:
        run.content[FINGERPRINT] = asdict(task.teacher.fingerprint)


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
    except UserError:  # this machine lacks the run's GPU
        device = "cpu"
    teacher = teacher_for_inference(config, source, device)
    if run.begun_with:
        # The recorded checksum of the prompts is passed back in, so that only the teacher is compared.
        run.check_same(teacher, run.begun_with.get("prompts", ""))
    moved = replace(run.config, teacher=config.teacher, teacher_lora=config.teacher_lora)
    run.adopt(moved, last_checkpoint=run.config.generator_steps)  # writes these settings to config.json
    job.log(f"recorded that the teacher of {run.folder} is {', with '.join([config.teacher, *config.lora_files])}")
