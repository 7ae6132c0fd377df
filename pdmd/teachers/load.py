"""Loads teachers and students by built-in name, folder or hub id, and saves students."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError
from pdmd.io.checksums import check_student
from pdmd.teachers.interface import CONFIGURATION, Compute, Guidance, Teacher
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.sources.names import ModelSource, find_model

if TYPE_CHECKING:  # commands refuse bad input before they load torch
    from torch import nn


def _check_default_compute(compute: Compute) -> None:
    if compute != Compute():
        raise UserError(
            "teacher mixture runs as it is: leave out dtype, checkpointing, offload, compile, device, attention"
        )


def _check_no_conditions(spec: str, guidance: Guidance | None, lora: Sequence[str]) -> None:
    if lora:
        raise UserError(f"teacher {spec} takes no LoRA files")
    if guidance is not None:
        raise UserError(f"teacher {spec} has no conditions and takes no guidance")


def load_teacher(
    spec: str,
    guidance: Guidance | None = None,
    embeddings: Path | None = None,
    compute: Compute | None = None,
    negative_prompt: str | None = None,
    lora: Sequence[str] = (),
    strength: float = 1.0,
    settings: Mapping[str, Any] | None = None,
    prove: bool = True,
) -> Teacher:
    """Load a teacher by built-in name, from a folder in the diffusers format or a single file, or by hub id.

    `guidance` and `negative_prompt` override the teacher's defaults. `embeddings` is a folder that caches prompt
    embeddings, so that the text encoder is in memory only while it is needed. `lora` names LoRA files to merge into the
    teacher's transformers at the given `strength`. `settings` are keys as in a pdmd.json. Without `prove`, a stock
    teacher has its networks, but cannot run them.

    Raises UserError if `spec` names no model, if the model cannot be loaded, or if it fails its proof.
    """
    compute = compute or Compute()
    if spec == "mixture":
        _check_no_conditions(spec, guidance, lora)
        _check_default_compute(compute)
        from pdmd.teachers.families.mixture import Mixture

        teacher: Teacher = Mixture()
    elif (source := find_model(spec)).is_unconditional:
        _check_no_conditions(spec, guidance, lora)
        from pdmd.teachers.families import ddpm

        teacher = ddpm.load(source, compute)
    else:
        from pdmd.teachers import load_pipeline  # diffusers takes seconds to import
        from pdmd.teachers.fine_tune import merge

        pipeline = teacher = load_pipeline.load(spec, guidance, embeddings, compute, settings)
        if lora:
            merge(pipeline, list(lora), strength)
    if negative_prompt is not None:
        teacher.set_negative_prompt(negative_prompt)
    if prove:
        teacher.prove()
    return teacher


def load_student(source: ModelSource, compute: Compute) -> tuple[Teacher, list[nn.Module], dict[str, Any]]:
    """A student's teacher, its experts, and the student's identity.

    Raises UserError if the folder cannot be loaded, if a file does not match its checksum, or if the device is not
    available.
    """
    check_student(source.whole())
    if source.is_mixture:
        _check_default_compute(compute)
        from pdmd.teachers.families import mixture

        return mixture.load_experts(source)
    from pdmd.teachers.sources.pipeline_folder import folder_sha256

    teacher: Teacher
    if source.is_unconditional:
        from pdmd.teachers.students import ddpm_students

        teacher, experts = ddpm_students.load_experts(source, compute)
    else:
        from pdmd.teachers import load_pipeline

        teacher, experts = load_pipeline.load_experts(source, compute)
    teacher.prove()
    identity = {"kind": "student", "path": str(source.whole()), "sha256": folder_sha256(source.whole())}
    of_teacher = teacher.identity()
    if source.is_unconditional:
        of_teacher.pop(CONFIGURATION, None)  # a student's files cannot change, because they have checksums
    return teacher, experts, of_teacher | identity


def save_student(
    teacher: Teacher,
    experts: Sequence[nn.Module],
    grid: Sequence[float],
    steps: Sequence[int],
    to: Path,
    distilled_from: dict[str, Any] | None = None,
) -> None:
    """Write a student's folder.

    `grid` has the student's noise levels, and `steps` the index of the expert for each step. `distilled_from` is the
    identity of the student's teacher, if that is not `teacher`.
    """
    from pdmd.teachers.families import mixture

    if isinstance(teacher, mixture.Mixture):
        mixture.save_experts(experts, to)
        StudentFile(list(grid), list(steps), teacher.identity()).write(to)
        return
    from pdmd.teachers.families import ddpm
    from pdmd.teachers.families.pipeline import PipelineTeacher
    from pdmd.teachers.students import ddpm_students, pipeline_students
    from pdmd.teachers.students.model_card import public_name

    if isinstance(teacher, ddpm.Ddpm):
        ddpm_students.save(teacher, experts, grid, steps, to)
        return
    assert isinstance(teacher, PipelineTeacher)
    sampling = {"guidance": teacher.guidance, "network_calls": teacher.network_calls(teacher.steps)}
    identity = distilled_from or teacher.identity() | {"name": public_name(teacher.spec)} | sampling
    pipeline_students.save(teacher, experts, StudentFile(list(grid), list(steps), identity), to)
