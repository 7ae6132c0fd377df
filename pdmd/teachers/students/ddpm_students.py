"""Saves, loads and initialises the students of unconditional U-Nets, such as google/ddpm-cifar10-32.

A student is saved as a folder that diffusers' DDIMPipeline samples in the student's steps. A student may have several
"experts", U-Nets that each take some of its steps, and each gets a subfolder.

DDIM gives the U-Net evenly spaced timesteps, but the student was trained with the teacher's timesteps for its noise
levels. So `retime` rewrites the first layer of the saved U-Net's time embedding, which then treats DDIM's timesteps as
those of the training.
"""

import copy
import json
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import diffusers
import numpy as np
import torch
from torch import Tensor, nn

from pdmd.io.files import identity_without_path
from pdmd.plan import expert_at
from pdmd.teachers.families.ddpm import Ddpm, check_compute, load, read_schedule, read_unet
from pdmd.teachers.families.ddpm_schedule import Schedule
from pdmd.teachers.family import Family, copy_weights, student_identity
from pdmd.teachers.interface import Teacher
from pdmd.teachers.sources.licence import licence_in
from pdmd.teachers.sources.model_files import CARD, StudentFile, pin_record
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.spec import ModelSpec
from pdmd.teachers.students.model_card import public_name, unconditional_card
from pdmd.teachers.students.publishing import clean_configurations


def save(
    teacher: Ddpm,
    experts: Sequence[nn.Module],
    grid: Sequence[float],
    expert_of_step: Sequence[int],
    to: Path,
    with_weights: bool,
) -> None:
    """Write a student into the folder `to`. `grid` has the noise levels of its training."""
    scheduler = teacher.schedule.scheduler_for(grid)
    scheduler.save_pretrained(to / "scheduler")
    scheduler.set_timesteps(len(expert_of_step))
    trained_at = teacher.schedule.timesteps(torch.tensor(grid[:-1]))
    for name, expert in zip(expert_names(len(experts)), experts, strict=True):
        unet = copy.deepcopy(teacher.unet)  # on the CPU, and in the layout that safetensors needs
        unet.load_state_dict(expert.state_dict())
        retime(unet, trained_at, scheduler.timesteps.float())
        if with_weights:
            unet.save_pretrained(to / name)
    clean_configurations(to)
    _write_index(to)

    # student.json gets the noise levels at which the saved scheduler samples.
    levels = Schedule.read(scheduler.config, None).levels[scheduler.timesteps.numpy()]
    # It also records the teacher: what identifies its weights, a name without a private path, and its hub commit.
    identity = identity_without_path(teacher.identity()) | {"name": public_name(teacher.source.spec)}
    identity |= pin_record(teacher.pin)
    student = StudentFile([*levels.tolist(), 0.0], list(expert_of_step), identity)
    student.write(to)
    card = unconditional_card(student, teacher.shape(1), expert_names(len(experts)), licence_in(teacher.source.folder))
    (to / CARD).write_text(card, encoding="utf-8")


def expert_names(count: int) -> list[str]:
    """Return the subfolders of a student's experts. diffusers' pipeline loads only the first."""
    return ["unet", *(f"expert_{k}" for k in range(2, count + 1))]


@torch.no_grad()
def retime(unet: Any, old: Tensor, new: Tensor) -> None:
    """Change the U-Net in place, so that it does at the timesteps `new` (N,) what it did at `old` (N,).

    A timestep enters the U-Net as sinusoidal features, which go through a linear layer W. This adds the smallest D to W
    for which (W + D) features(new) = W features(old).
    """
    layer = unet.time_embedding.linear_1
    old_features, new_features = unet.time_proj(old).double(), unet.time_proj(new).double()
    residual = layer.weight.double() @ (old_features - new_features).T
    layer.weight += (residual @ torch.linalg.pinv(new_features.T)).to(layer.weight.dtype)


def _write_index(to: Path) -> None:
    """Write the model_index.json that makes diffusers load the folder as a DDIMPipeline."""
    index = {
        "_class_name": "DDIMPipeline",
        "_diffusers_version": diffusers.__version__,
        "scheduler": ["diffusers", "DDIMScheduler"],
        "unet": ["diffusers", "UNet2DModel"],
    }
    (to / "model_index.json").write_text(json.dumps(index, indent=2) + "\n")


def load_student(spec: ModelSpec) -> tuple[Teacher, list[nn.Module], dict[str, Any]]:
    """Load a student. Returns the `Ddpm` that runs it, its experts, and its identity."""
    source = spec.source
    assert source.student
    folder = source.folder
    compute = replace(spec.compute, checkpointing=False)
    check_compute(source.name, compute)
    experts = [read_unet(folder / name) for name in expert_names(source.student.expert_count)]
    runner = Ddpm(experts[0], read_schedule(folder, None), source, compute)
    return runner, [runner.frozen(expert) for expert in experts], student_identity(source) | {"family": "ddpm"}


def start_student(teacher: Ddpm, source: ModelSource, net: nn.Module, level: float) -> None:
    """Initialise the new expert `net` from the model `source`, which is a student or another teacher.

    From a student, the expert for the noise level `level` is taken, and retimed back to the teacher's timesteps. Raises
    ValueError if the model predicts something else than the teacher, or is a teacher with another noise schedule.
    """
    if source.student:
        schedule = read_schedule(source.folder, None)
        levels = torch.tensor(source.student.grid[:-1])
        _check_prediction(schedule, teacher)
        name = expert_names(source.student.expert_count)[expert_at(level, source.student.bounds)]
        unet = read_unet(source.folder / name)
        retime(unet, schedule.timesteps(levels), teacher.schedule.timesteps(levels))
    else:
        other = load(ModelSpec(source))
        _check_prediction(other.schedule, teacher)
        if not np.array_equal(other.schedule.levels.round(3), teacher.schedule.levels.round(3)):
            raise ValueError("it has another noise schedule; start from a model with the teacher's betas")
        unet = other.unet
    copy_weights(unet.state_dict(), net)


def _check_prediction(schedule: Schedule, teacher: Ddpm) -> None:
    if schedule.prediction != teacher.schedule.prediction:
        raise ValueError(f"its network predicts {schedule.prediction}, the teacher's {teacher.schedule.prediction}")


FAMILY = Family(load, load_student, save, start_student)
