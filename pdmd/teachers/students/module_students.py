"""Saves, loads and initialises the students of a user's own nn.Module.

A student consists of "experts", copies of the module that each take some of its steps. Its folder has the state dict of
each expert, and no code. So only a caller who has the module can load the student. pdmd then checks that the module has
the same weights as in training, and the same "fingerprint", a summary of what it computes.

pdmd calls the three main functions through FAMILY, at the end of the file. A `ModuleTeacher` wraps the user's module,
and its "identity" is a dict with the checksum of its weights and its settings.
"""

import json
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from safetensors.torch import load_file, save_file
from torch import nn

from pdmd.errors import UserError, explained
from pdmd.plan import expert_at
from pdmd.teachers.families.module import ModuleTeacher, load_teacher
from pdmd.teachers.families.module_fingerprint import COMPILED, FINGERPRINT
from pdmd.teachers.family import Family, copy_weights, student_identity
from pdmd.teachers.interface import MODULE, Teacher
from pdmd.teachers.sources.model_files import STUDENT_FILE, StudentFile
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.pipeline_folder import read_table
from pdmd.teachers.sources.run_layout import run_of_checkpoint
from pdmd.teachers.spec import ModelSpec
from pdmd.upgrade.identities import identities_of

#: The file in a student's folder that describes each sampling step, so that code without pdmd can run the student.
STEPS_FILE = "steps.json"


def _save_student(
    teacher: ModuleTeacher,
    experts: Sequence[nn.Module],
    grid: Sequence[float],
    expert_of_step: Sequence[int],
    folder: Path,
    with_weights: bool,
) -> None:
    """Write a file for each expert, student.json and STEPS_FILE. `grid` has the student's noise levels."""
    for k, expert in enumerate(experts):
        # The weights are copied, because safetensors refuses tensors that share memory or are not contiguous.
        weights = {name: x.cpu().clone().contiguous() for name, x in expert.state_dict().items()}
        if with_weights:
            save_file(weights, folder / f"expert_{k}.safetensors")

    # student.json also records the teacher, so that loading can check the caller's module against it.
    record = teacher.identity() | {"name": teacher.name, "network_calls": teacher.network_calls(teacher.steps)}
    record[FINGERPRINT] = asdict(teacher.fingerprint)
    StudentFile(list(grid), list(expert_of_step), record).write(folder)

    # Each row of STEPS_FILE has a step's expert, and the coefficients of that Euler step.
    rows = [{"expert": k} | step for k, step in zip(expert_of_step, teacher.caller.steps(grid), strict=True)]
    (folder / STEPS_FILE).write_text(json.dumps(rows, indent=1) + "\n")


def _start_student(teacher: ModuleTeacher, source: ModelSource, net: nn.Module, level: float) -> None:
    """Give the new network `net` the weights of the expert that the student `source` uses at this noise level."""
    assert source.student
    _load_expert(source.folder, expert_at(level, source.student.bounds), net)


def _load_student(spec: ModelSpec) -> tuple[Teacher, list[nn.Module], dict[str, Any]]:
    """Return a student's teacher, its experts and its identity.

    Raises UserError if the student was distilled from other weights than the module has now.
    """
    source = spec.source
    assert source.student
    teacher = load_teacher(spec)
    recorded = source.student.teacher.get("sha256")
    if all(identity["sha256"] != recorded for identity in identities_of(teacher)):
        raise UserError(f"{source.name} is the student of other weights than {teacher.name} has; give its own teacher")
    _check_same_code(teacher, source)
    experts = [_load_expert(source.folder, k, teacher.network()) for k in range(source.student.expert_count)]
    identity = student_identity(source) | {"family": MODULE, "first_sample": teacher.first_sample}
    return teacher, [net.requires_grad_(False) for net in experts], identity


def _load_expert(folder: Path, index: int, net: nn.Module) -> nn.Module:
    """Load the weights of a student's expert into `net`, and return `net`."""
    path = folder / f"expert_{index}.safetensors"
    with explained(f"cannot load {path}"):
        # Layers may have been compiled only when the file was saved, or only now. So names are matched without
        # torch.compile's prefix.
        name_in_net = {name.replace(COMPILED, ""): name for name in net.state_dict()}
        weights = {name_in_net.get(name.replace(COMPILED, ""), name): x for name, x in load_file(path).items()}
        copy_weights(weights, net)
    return net


def _check_same_code(teacher: ModuleTeacher, source: ModelSource) -> None:
    """Raise UserError if a student is about to run with another forward or condition than it was trained with."""
    assert source.student
    file, record = source.folder / STUDENT_FILE, source.student.teacher
    if source.checkpoint:
        # The student's folder was made from a checkpoint just now, so it has the fingerprint of the current code. The
        # fingerprint from the time of training is in the run's config.json.
        file = run_of_checkpoint(source.checkpoint) / "config.json"
        record = read_table(file)
    teacher.check_unchanged(record.get(FINGERPRINT), file, f"{source.name} was distilled")


FAMILY = Family(load_teacher, _load_student, _save_student, _start_student)
