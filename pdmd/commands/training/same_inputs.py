"""Checks that a resumed run has the inputs with which it began, whether it is finished or not (`check_loaded`).

A student of other prompts or of another teacher would be wrong without showing it. So a run records the checksums and
the settings of its inputs in config.json (`run.begun_with`). For the teacher, there are three cases:

- Usually `pdmd train --resume --out RUN` names no teacher, and the recorded one is loaded again.
- The teacher has moved, and the user names its new place with --teacher. The checksums show that it is the same model.
- The teacher is the user's own torch network, a "module". The user must name it again, because pdmd never runs code
  that only a run's folder names. A module's code can change while its weights stay the same, so the run also records a
  "fingerprint": what the module returns for fixed inputs.

`job` is the command that resumes the run.
"""

from dataclasses import asdict, replace
from typing import TYPE_CHECKING

from pdmd.commands.training.request import Job
from pdmd.errors import UserError
from pdmd.teachers import Teacher, check_device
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


def check_loaded(job: Job, run: Run, config: Config, teacher: Teacher, prompts_sha256: str) -> None:
    """Raise UserError if the run began with another teacher, other prompts, or other weights in `start_from`.

    The run no longer needs those weights, so they are compared only if the job names them.
    """
    from pdmd.teachers.families.module import ModuleTeacher
    from pdmd.teachers.families.module_fingerprint import FINGERPRINT
    from pdmd.train.networks import start_sha256

    names_start = config.start_from and "start_from" in job.stated.settings
    run.check_same(teacher, prompts_sha256, start_sha256(config.start_from) if names_start else "")
    if run.begun_with and isinstance(teacher, ModuleTeacher):  # its code may have changed, even if its weights have not
        teacher.check_unchanged(run.content.get(FINGERPRINT), run.folder / "config.json", f"{run.folder} was started")


def check_finished(job: Job, run: Run, config: Config) -> None:
    """Check a finished run's inputs, and record the new place of its teacher and of the teacher's LoRA files.

    The run may have been copied from another machine. So this needs no GPU, and an input that is not on this machine
    is missed only if the job names it.
    """
    from pdmd.train.data.batches import frame_counts
    from pdmd.train.data.training_prompts import checksum, prompts_of
    from pdmd.train.task import teacher_for_inference

    named = job.stated.settings.keys()
    names_teacher = bool(named & {"teacher", "teacher_lora"})
    try:
        source = teacher_of_run(job, run, config)
    except UserError:
        if names_teacher:
            raise
        return
    if source.needs_download and not names_teacher:
        return
    teacher = teacher_for_inference(config, source, _device_or_cpu(config.device))

    try:
        prompts = prompts_of(config, teacher, frame_counts(config, teacher), None, run.begun_with.get("prompts", ""))
        prompts_sha256 = checksum(prompts.values())
    except UserError:
        if "prompts" in named:
            raise
        prompts_sha256 = ""
    check_loaded(job, run, config, teacher, prompts_sha256)

    moved = replace(run.config, teacher=config.teacher, teacher_lora=config.teacher_lora)
    if moved != run.config and not job.module:
        run.adopt(moved, last_checkpoint=run.config.generator_steps)  # writes these settings to config.json
        job.log(f"recorded that the teacher of {run.folder} is {', with '.join([config.teacher, *config.lora_files])}")


def _device_or_cpu(device: str) -> str:
    try:
        check_device(device)
    except UserError:  # this machine lacks the run's GPU
        return "cpu"
    return device


def record_fingerprint(run: Run, task: Task) -> None:
    """Put a module's fingerprint into the content of the run's config.json. A run that has begun keeps the fingerprint
    that it has recorded."""
    from pdmd.teachers.families.module import ModuleTeacher
    from pdmd.teachers.families.module_fingerprint import FINGERPRINT

    has_fingerprint = run.begun_with and FINGERPRINT in run.content
    if isinstance(task.teacher, ModuleTeacher) and not has_fingerprint:
        run.content[FINGERPRINT] = asdict(task.teacher.fingerprint)
