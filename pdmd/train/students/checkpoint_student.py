"""Extracts the student from a checkpoint: the student that the run would give if it ended at that step.

The student is written into a temporary folder, and is then loaded like any other student. So a benchmark can go on
after the run has removed the checkpoint. The run's folder is only read.

A checkpoint has weights but no architecture, so the run's teacher is loaded to make the student's networks, which are
called "experts". `content` is the run's parsed config.json, whose key "made_of" describes the teacher as it was then.
"""

import gc
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch

from pdmd.config import Config
from pdmd.config.run_record.recorded_teacher import teacher_as_begun, teacher_difference
from pdmd.config.run_record.run_config import (
    check_fine_tune_is_there,
    read_config,
    recorded_changes,
    recorded_teacher,
    trains_module,
)
from pdmd.errors import UserError
from pdmd.flow_model import FlowModel
from pdmd.io.files import folder_until_exit
from pdmd.io.prompt_files.prompt_file import Log
from pdmd.plan import WARM_START
from pdmd.regression import warm_start_plan
from pdmd.teachers import Teacher
from pdmd.teachers.load import save_student
from pdmd.teachers.sources.find import find_model, find_module, find_teacher, needs_module, with_teacher_at
from pdmd.teachers.sources.model_files import LoraFiles, StudentFile
from pdmd.teachers.sources.model_source import ModelSource, MovedTeacher
from pdmd.teachers.sources.run_layout import STUDENT, run_of_checkpoint
from pdmd.train.networks import first_experts
from pdmd.train.saved_state import checkpoints
from pdmd.train.schedule import stage_of, stage_steps
from pdmd.train.task import teacher_for_inference


def student_of(
    path: Path, device: str, warn: Log, module: FlowModel | None = None, moved: MovedTeacher | None = None
) -> ModelSource:
    """Return the student in the checkpoint at `path`.

    The run's teacher is loaded on `device` for a moment. If that teacher is the user's own module, it must be given as
    `module`. If the teacher has moved since training, `moved` is its new place. `warn` gets a warning about experts
    that have not begun to train.

    Raises UserError if the checkpoint is damaged or is removed meanwhile, or if the run's teacher has changed.
    """
    checkpoint = checkpoints.find_checkpoint(path, warn)
    folder = folder_until_exit("pdmd-student-") / STUDENT
    _write_student(checkpoint, folder, device, warn, module, moved)
    gc.collect()  # pipelines have reference cycles, and the teacher is about to be loaded again
    student = find_model(str(folder), module=module)
    return with_teacher_at(replace(student, name=str(checkpoint), checkpoint=checkpoint), moved)


def planned_student_of(path: Path, warn: Log, moved: MovedTeacher | None = None) -> ModelSource:
    """Return the student in the checkpoint at `path` for a dry run, from the settings of its run alone.

    The student is described as the run's teacher with a LoRA that has no files, and with the student's steps. Sampling
    that model takes the same work as sampling the real student.
    """
    checkpoint = checkpoints.find_checkpoint(path, warn)
    config, content = read_config(run_of_checkpoint(checkpoint))
    if trains_module(content):
        raise needs_module(checkpoint)
    plan, recorded = config.plan(), recorded_teacher(content)
    teacher = find_teacher(config.teacher, recorded, checkpoint, moved)
    return replace(
        teacher.without_alias.without_options(),
        name=str(checkpoint),
        spec=str(checkpoint),
        student=StudentFile(list(plan.grid), list(plan.experts), recorded, LoraFiles(config.teacher, files=[], on=[])),
        find_base=lambda: teacher,
        checkpoint=checkpoint,
        snapshot=None,
    )


def _write_student(
    checkpoint: Path, folder: Path, device: str, warn: Log, module: FlowModel | None, moved: MovedTeacher | None
) -> None:
    """Write the checkpoint's student into the new `folder`."""
    # Read the run's settings, and load its teacher.
    run = run_of_checkpoint(checkpoint)
    step = checkpoints.step_of(checkpoint)
    config, content = read_config(run)
    if trains_module(content) and module is None:
        raise needs_module(checkpoint)
    plan = config.plan()
    teacher = _load_teacher(run, config, content, device, module, moved)
    ended_here = _run_ended_at(step, run, config, content)

    # Make the student's networks, and give them the checkpoint's weights.
    with teacher.copies_on_cpu(), torch.no_grad():
        experts = first_experts(teacher, config)
    groups = _saved_groups(config, teacher, step, ended_here)
    for net, group in zip(experts, groups, strict=True):
        checkpoints.load_network(net, checkpoint, group)
    checkpoints.check_intact(checkpoint, groups)
    if warning := _untrained_experts_warning(config, step):
        warn(f"{checkpoint}: {warning}")

    # Write the student, with a record of the settings that changed before this step.
    changes = [change for change in recorded_changes(run, content) if change.step < step]
    try:
        folder.mkdir()
        save_student(teacher, experts, plan.grid, plan.experts, folder, changes)
    except OSError as error:
        raise UserError(
            f"cannot write {folder}: {error.strerror}; make room, or set TMPDIR to a larger disk"
        ) from error


def _run_ended_at(step: int, run: Path, config: Config, content: Mapping[str, Any]) -> bool:
    """Return whether this step is the run's last, or was its last before the run was extended.

    An extended run keeps its earlier student in a folder such as student-001000.
    """
    if step in (config.generator_steps, content.get("finished_at")):
        return True
    return (run / f"{STUDENT}-{step:06d}").is_dir()


def _load_teacher(
    run: Path,
    config: Config,
    content: Mapping[str, Any],
    device: str,
    module: FlowModel | None,
    moved: MovedTeacher | None,
) -> Teacher:
    """Return the run's teacher as it was in training. Raises UserError if the teacher is gone or has changed."""
    begun_with = content.get("made_of") or {}
    own_module = find_module(module) if trains_module(content) else None
    source = own_module or find_teacher(config.teacher, recorded_teacher(content), run, moved)
    has_moved = moved is not None and source.name == moved.source.name
    if has_moved:
        # The run may have named its teacher by a folder that changes the model's settings, such as its size. The new
        # place may be the bare model, so apply the settings that the run has recorded.
        source = source.with_teacher_settings(recorded_teacher(content).get("settings", {}))
    check_fine_tune_is_there(run, config)
    try:
        teacher = teacher_for_inference(config, teacher_as_begun(source, begun_with), device)
    except UserError as error:
        raise UserError(f"the checkpoints of {run} need its teacher: {error}") from error
    if difference := teacher_difference(begun_with, teacher):
        problem = f"{config.teacher} has changed ({difference}); restore it"
        if has_moved:
            problem = f"{source.name} has another configuration; compare its .json files with those of the original"
        raise UserError(f"the checkpoints of {run} need its teacher, but {problem}")
    return teacher


def _saved_groups(config: Config, teacher: Teacher, step: int, ended_here: bool) -> list[str]:
    """Return for each expert the group of the checkpoint's tensors that holds its weights, such as "experts.0".

    The student takes the EMA of the weights, and where a checkpoint has that depends on the expert:

    - While expert K is being trained, its EMA is in "average", or in "average.K" if the stage trains several experts.
    - Any other expert is in "experts.K", because a stage ends by putting the EMA in place of the latest weights. That
      holds for all experts if the run `ended_here`, or if it keeps no EMA.
    """
    plan = config.plan()
    stage, _ = stage_of(config, step)
    groups = [f"experts.{k}" for k in range(max(plan.experts) + 1)]
    if stage == WARM_START:
        # The warm start may train fewer networks than the student has, such as only network 0 for all sampling steps.
        # Each expert then takes the weights of the "learner": the network that has been trained for its steps.
        for expert, learner in zip(plan.experts, warm_start_plan(plan, teacher.bounds).experts, strict=True):
            groups[expert] = f"experts.{learner}"
    elif plan.ema and not ended_here:
        trained = plan.trained_experts(stage)
        for expert in trained:
            groups[expert] = f"average.{expert}" if len(trained) > 1 else "average"
    return groups


def _untrained_experts_warning(config: Config, step: int) -> str:
    """Return a warning about the experts whose first update comes after this step; empty if there are none."""
    plan = config.plan()
    first_update: dict[int, int] = {}  # for each expert, the number of its first update, counted from 1
    for stage, steps in stage_steps(config).items():
        if stage != WARM_START and steps:
            for expert in plan.trained_experts(stage):
                first_update.setdefault(expert, steps.start + 1)
    untrained = [expert for expert, update in first_update.items() if update > step]
    if not untrained:
        return ""
    if config.warm_start:
        origin = "the warm start"
    else:
        origin = config.start_from or "the teacher"
    names = ", ".join(f"expert {expert + 1} (from update {first_update[expert]})" for expert in untrained)
    return f"training has not begun for {names}; such an expert has the weights of {origin}"
