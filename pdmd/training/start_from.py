"""The setting `start_from`: a new run's experts are initialised from an existing student, not from the teacher.

The student can be a run, a student's folder, a diffusers pipeline of the teacher's architecture, or LoRA files.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from safetensors import SafetensorError
from torch import nn

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import check_student
from pdmd.teachers.families import ddpm, mixture
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.fine_tune import merge_file
from pdmd.teachers.interface import Teacher, expert_at
from pdmd.teachers.runtime.lora import Adapted, FineTune, base_of, product
from pdmd.teachers.sources.names import ModelSource, find_model, lora_paths
from pdmd.teachers.sources.pipeline_folder import fetch
from pdmd.teachers.students import ddpm_students, pipeline_students


def start_from(spec: str, teacher: Teacher, experts: Sequence[nn.Module], levels: Sequence[float]) -> None:
    """Give each new expert the weights that the student `spec` has for the expert's noise level.

    Raises UserError if the student does not fit the teacher, or does not fit into adapters of this rank."""
    try:
        if spec.endswith(".safetensors"):
            _from_files(lora_paths(spec), teacher, experts)
            return
        source = find_model(spec)
        if source.student:
            check_student(source.whole())
        for net, level in zip(experts, levels, strict=True):
            _from_model(source, teacher, net, level)
    except (OSError, SafetensorError, ValueError, KeyError, RuntimeError) as error:
        reason = "its networks have other layers" if "state_dict" in str(error) else first_line(error)
        raise UserError(f"start_from {spec} does not fit the teacher {teacher.name}: {reason}") from None


def _from_files(files: Sequence[str], teacher: Teacher, experts: Sequence[nn.Module]) -> None:
    if not isinstance(teacher, PipelineTeacher):
        raise ValueError("this teacher takes no LoRA files")
    if len(files) not in (1, len(experts)):
        raise ValueError(f"name one file, or one for each of the student's {len(experts)} experts")
    for k, net in enumerate(experts):
        _add(net, _read(teacher, net, Path(files[k % len(files)])))


def _from_model(source: ModelSource, teacher: Teacher, net: nn.Module, level: float) -> None:
    student = source.student
    expert = expert_at(level, student.bounds if student else teacher.bounds)
    if isinstance(teacher, mixture.Mixture) and student and source.is_mixture:
        net.load_state_dict(mixture.load_experts(source)[1][expert].state_dict())
    elif isinstance(teacher, ddpm.Ddpm) and source.is_unconditional:
        net.load_state_dict(ddpm_students.trained_weights(teacher, source, expert))
    elif not isinstance(teacher, PipelineTeacher) or source.is_mixture or source.is_unconditional:
        raise ValueError("it is not a student of such a teacher")
    elif student and student.lora:
        _from_adapter(source, teacher, net, expert, expert_at(level, teacher.bounds))
    elif isinstance(net, Adapted):
        raise ValueError("it has fully fine-tuned networks, which do not fit into adapters; add --student full")
    else:
        part = teacher.expert_names(expert + 1)[expert]
        folder = source.whole() if source.whole().exists() else fetch(source.name, [f"{part}/*"])
        architecture: Any = type(teacher.experts[0])
        net.load_state_dict(architecture.from_pretrained(folder / part).state_dict())


def _from_adapter(source: ModelSource, teacher: PipelineTeacher, net: nn.Module, expert: int, base: int) -> None:
    """Start from one of a LoRA student's files. `base` is the index of the teacher's transformer under `net`."""
    student, folder = source.student, source.whole()
    assert student
    assert student.lora
    pipeline_students.check_base(teacher, folder, student)
    if student.lora.on[expert] != base:
        raise ValueError("its experts sit on other transformers of the teacher; use its method and boundary")
    change = _read(teacher, net, folder / student.lora.files[expert])
    if fine_tune := student.teacher.get("fine_tune"):
        if fine_tune != teacher.fine_tune:
            raise ValueError(f"it was trained with teacher_lora {', '.join(fine_tune['files'])}; set the same")
        change = _without(change, teacher.merged[base])
    _add(net, change)


def _read(teacher: PipelineTeacher, net: nn.Module, file: Path) -> FineTune:
    return merge_file(base_of(net), file, 1.0, dry=True, teacher=teacher)


def _without(change: FineTune, fine_tune: FineTune) -> FineTune:
    """A student's own LoRA factors. Its file begins with the factors of the teacher's fine-tune, which the teacher has
    merged already."""
    factors = {}
    for path, (a, b) in change.factors.items():
        first = len(fine_tune.factors[path][0]) if path in fine_tune.factors else 0
        used = b[:, first:].any(0).flatten()  # the rest is padding
        if used.any():
            factors[path] = a[first:][used], b[:, first:][:, used]
    return FineTune(factors, {})


def _add(net: nn.Module, change: FineTune) -> None:
    """Add a change to a network's weights, or copy it into a new adapter."""
    if change.encoders:
        raise ValueError("it changes a text encoder, which a student leaves alone; give it as teacher_lora")
    if isinstance(net, Adapted):
        _fill(net, change)
        return
    differences = {f"{path}.weight": product(a, b) for path, (a, b) in change.factors.items()}
    for name, difference in (*differences.items(), *change.others.items()):
        weight = net.get_parameter(name).data
        weight += difference.to(weight)


def _fill(net: Adapted, change: FineTune) -> None:
    """Copy a change into a new adapter. Spare ranks keep their initialisation, so that they can still learn."""
    if outside := [*change.others, *(path for path in change.factors if path not in net.paths)]:
        raise ValueError(f"it changes {outside[0]}, which adapters leave alone; add --student full")
    parts = net.parts()
    needed = max((len(a) for a, _ in change.factors.values()), default=0)
    for path, (a, b) in change.factors.items():
        down, up = parts[path]
        if needed > len(down.weight):
            raise ValueError(f"its rank is {needed}; add --set student_rank={needed}")
        down.weight.data[: len(a)] = a
        up.weight.data[:, : len(a)] = b / net.scale(path)
