"""The setting `start_from` for pipelines: a new run's experts get the weights of LoRA files or of another model. The
functions raise ValueError if those do not fit."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import torch
from torch import nn

from pdmd.plan import expert_at
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.family import copy_weights
from pdmd.teachers.fine_tune import changes_encoders, converter, merge_file
from pdmd.teachers.interface import Teacher
from pdmd.teachers.runtime.lora import Adapted, FineTune, base_of, product, rounded
from pdmd.teachers.runtime.stored_weights import load_network, round_stochastically
from pdmd.teachers.sources.model_files import MERGED
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.students import pipeline_students


def from_files(files: Sequence[str], teacher: Teacher, experts: Sequence[nn.Module]) -> None:
    """Start all experts from one LoRA file, or each from its own."""
    if not isinstance(teacher, PipelineTeacher):
        raise ValueError("this teacher takes no LoRA files")
    if len(files) not in (1, len(experts)):
        raise ValueError(f"name one file, or one for each of the student's {len(experts)} experts")
    if any(changes_encoders(Path(file)) for file in files):
        raise ValueError("it changes a text encoder, which a student leaves alone; give it as teacher_lora")
    for k, net in enumerate(experts):
        _add(teacher, net, _read(teacher, net, Path(files[k % len(files)])))


def from_model(teacher: PipelineTeacher, source: ModelSource, net: nn.Module, level: float) -> None:
    """Start an expert from the network that a student or another pipeline has for its noise level."""
    student = source.student
    expert = expert_at(level, student.bounds if student else teacher.bounds)
    if student and student.lora:
        _from_adapter(source, teacher, net, expert, expert_at(level, teacher.bounds))
    elif isinstance(net, Adapted):
        raise ValueError("it has fully fine-tuned networks, which do not fit into adapters; add --student full")
    else:
        part = teacher.expert_names(expert + 1)[expert]
        if source.snapshot:
            source.snapshot.download(source.files.weights_of(part))
        folder = source.unpacked().folder / part
        is_merged = bool(student and student.teacher.get(MERGED))
        dtype = getattr(torch, teacher.compute.dtype) if is_merged else torch.float32
        stored = load_network(type(teacher.experts[0]), folder, dtype)
        round_stochastically(stored, folder)
        copy_weights(stored.state_dict(), net)


def _from_adapter(source: ModelSource, teacher: PipelineTeacher, net: nn.Module, expert: int, base: int) -> None:
    """Start from one of a LoRA student's files. `base` is the index of the teacher's transformer under `net`."""
    student, folder = source.student, source.folder
    assert student
    assert student.lora
    pipeline_students.check_base(teacher, folder, student)
    if student.lora.on[expert] != base:
        raise ValueError("its experts sit on other transformers of the teacher; use its method and boundary")
    change = _read(teacher, net, folder / student.lora.files[expert])
    if fine_tune := student.teacher.get("fine_tune"):
        if not fine_tune.items() <= (teacher.fine_tune or {}).items():  # earlier releases recorded fewer keys
            raise ValueError(f"it was trained with teacher_lora {', '.join(fine_tune['files'])}; set the same")
        change = _without(change, teacher.merged[base])
    _add(teacher, net, change)


def _read(teacher: PipelineTeacher, net: nn.Module, file: Path) -> FineTune:
    return merge_file(base_of(net), file, 1.0, dry=True, convert=converter(teacher.pipeline))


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


def _add(teacher: PipelineTeacher, net: nn.Module, change: FineTune) -> None:
    """Add a change to a network's weights, or copy it into a new adapter. Weights that the run computes with in
    bfloat16 are rounded as in a merge, because autocast would round a small change away."""
    if isinstance(net, Adapted):
        _fill(net, change)
        return
    differences = {f"{path}.weight": product(a, b) for path, (a, b) in change.factors.items()}
    for name, difference in (*differences.items(), *change.others.items()):
        weight = net.get_parameter(name).data
        weight.copy_(rounded(weight + difference.to(weight), teacher.experts[0].get_parameter(name).dtype))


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
