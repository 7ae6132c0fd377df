"""The Python functions `pdmd.distill`, which trains a student, and `pdmd.load_student`, which loads a trained student.

The heavy modules are imported inside the functions, so that `import pdmd` does not load torch.
"""

from __future__ import annotations  # or inspect.signature would fail on the types that are imported late

import gc
import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError
from pdmd.flow_model import FlowModel
from pdmd.io.arguments import as_device, as_dtype, as_flag, as_name, as_path, as_setting, as_text, optional, refusal
from pdmd.io.console.once import one_command
from pdmd.io.modes import ordinary_modes, restoring_bars

if TYPE_CHECKING:  # `import pdmd` needs no torch
    import torch

    from pdmd.sample import Student
    from pdmd.trainer import Trainer

#: The settings that `as_setting` alone does not convert.
CONVERTERS: dict[str, Callable[[str, Any], Any]] = {"device": as_device, "dtype": as_dtype}


def distill(
    teacher: FlowModel | str | Path,
    method: str | None = None,
    *,
    out: str | Path | None = None,
    recipe: str | Path | None = None,
    on_step: Callable[[dict[str, float], int], object] | None = None,
    quiet: bool = False,
    trainer: type[Trainer] | str | None = None,
    accept_edited_trainer: bool = False,
    **settings: Any,
) -> Student:
    """Distil a teacher into a student that needs few steps, and return the student.

    This is `pdmd train` as a function. For example:

        student = pdmd.distill("pans", "phased", out="runs/pans-phased")
        pixels = student.generate(["a pan over dunes on a clear summer evening"], seeds=[0])

    To resume a run, call the function again with the same `out`. A finished run returns its student if its inputs are
    unchanged, and a larger `generator_steps` trains it for longer.

    Args:
        teacher: The model to distil. Give your PyTorch module as a `FlowModel`, or any name that `pdmd train --teacher`
            takes, such as a folder or a hub id.
        method: The training method, such as "phased", "sgts" or "few-step". The default depends on the teacher.
        out: The run's folder. The default is a new folder in runs/.
        recipe: A TOML file of settings, or the name of a built-in recipe.
        on_step: A function that is called as `on_step(metrics, step)` after each update, such as `wandb.log`. If the
            function raises an exception, pdmd saves the run before it passes the exception on.
        quiet: Whether to print only warnings.
        trainer: Your subclass of `pdmd.trainer.Trainer`, or its name as "FILE.py:CLASS". Give it again to resume.
        accept_edited_trainer: Whether to resume although the code of `trainer` has changed.
        **settings: Any settings of docs/settings.md, such as `generator_steps=300` or `device="cuda"`.

    Raises UserError for bad input. After Ctrl-C, it saves the run and raises `pdmd.errors.Interrupted`.
    """
    from pdmd.commands.job import Job, run_job
    from pdmd.distributed import processes  # loads torch, whose modes are set below

    if os.environ.get("WORLD_SIZE", "1") != "1" or processes.world_size() > 1:
        raise UserError(
            "pdmd.distill runs in one process; for several: pdmd train --teacher FILE.py:make --processes N"
        )
    if on_step is not None and not callable(on_step):
        raise refusal("on_step", on_step, "a function of the metrics and the step")
    overrides = {}
    for key, value in settings.items():
        convert = CONVERTERS.get(key, as_setting)
        overrides[key] = convert(key, value)
    job = Job(
        optional(as_text, "method", method),
        _as_teacher(teacher),
        optional(as_path, "recipe", recipe),
        overrides,
        optional(as_path, "out", out),
        resume=True,
        on_step=on_step,
        trainer=trainer,
        quiet=as_flag("quiet", quiet),
        accepts_edited_trainer=as_flag("accept_edited_trainer", accept_edited_trainer),
    )
    # The caller may have changed torch's global modes, such as no_grad or autocast. The run gets the default modes, and
    # afterwards the caller gets back its modes, its progress bars and the state of the global random generators.
    # With a FlowModel as the teacher, only the user's own code draws from those generators, so they are not restored.
    with restoring_bars(), ordinary_modes(undo_draws=not isinstance(teacher, FlowModel)) as caller:
        if trainer is not None:  # the methods of the user's subclass run in the caller's autocast
            job = replace(job, autocast=caller.modes.autocast)
        if on_step is not None:  # the callback runs in the caller's modes
            job = replace(job, on_step=caller.resumed()(on_step))
        with one_command(job.quiet):
            run = run_job(job)[0]
    gc.collect()  # pipelines have reference cycles, and the student needs the GPU now
    if job.module:  # the teacher is the user's own module, which is needed to load its student
        return load_student(run.folder, job.module.module, overrides.get("device"))
    return load_student(run.folder, device=overrides.get("device") or run.config.device)


def load_student(
    run: str | Path, teacher: FlowModel | str | None = None, device: str | torch.device | None = None
) -> Student:
    """Load a student that pdmd trained, and return it. For example:

        student = pdmd.load_student("runs/wan", device="cuda")
        pixels = student.generate(["a dog runs"], seeds=[0])  # uint8 (n, frames, H, W, 3)

    `student.latents(prompts, seeds)` returns the samples before decoding, and `student.experts` holds the networks.

    Args:
        run: The folder of a run, of a checkpoint or of a student.
        teacher: Usually not needed. If you distilled your own module, give its `FlowModel`, because a run stores no
            code. If another teacher has moved since training, give the teacher's new folder.
        device: Where the student runs. The default is the device of your module, or else the CPU.

    Raises UserError if there is no such student, or if the student was distilled from another teacher.
    """
    from pdmd.sample import Student, load_source
    from pdmd.teachers import compute_in
    from pdmd.train.students.trained import check_is_used, find_trained, read_teacher_option

    name = as_name("run", run)
    device = optional(as_device, "device", device)
    with restoring_bars():
        # `teacher` is either the user's own module, or the new place of a teacher that has moved.
        own_teacher, moved_teacher = read_teacher_option(None if teacher is None else _as_teacher(teacher))
        module = own_teacher.module if own_teacher else None
        if module:
            compute = compute_in(device or module.device, module.dtype)
        else:
            compute = compute_in(device or "cpu")
        source = find_trained(name, compute.device, module, moved_teacher)
        if not source.student:
            raise UserError(f"{run} is not a student; load any model with pdmd.sample.load_model")
        check_is_used(moved_teacher, [source])  # raises if the student was distilled from other weights
        student = load_source(source, compute)
    assert isinstance(student, Student)
    return student


def _as_teacher(teacher: object) -> FlowModel | str:
    if isinstance(teacher, FlowModel):
        return teacher
    if isinstance(teacher, str | os.PathLike):
        return as_name("teacher", teacher)
    raise UserError(f"the teacher is a {type(teacher).__name__}; give a name, or wrap a module in pdmd.FlowModel")
