"""Initialises a new student of a pipeline from LoRA files or from another model, for the setting `start_from`.

Without that setting, a student starts with its teacher's weights. `--set start_from=runs/earlier` continues from an
earlier student instead, and a .safetensors file starts from a published few-step LoRA.

A student consists of "experts", networks that each take some of its steps. A new expert is either a full copy of the
teacher's transformer, or a LoRA adapter on it (`Adapted`). A LoRA file is read as a `FineTune`, its low-rank factors
and dense differences. These are added to a full copy's weights, or copied into an adapter. The functions raise
ValueError if the weights do not fit.
"""

from collections.abc import Sequence
from pathlib import Path

import torch
from torch import nn

from pdmd.plan import expert_at
from pdmd.teachers.adapters.adapter_files import WHOLE_FILE, Reading
from pdmd.teachers.adapters.adapter_report import report
from pdmd.teachers.adapters.fine_tune import changes_encoders, converter, merge_file, reading_of
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.family import copy_weights
from pdmd.teachers.interface import Teacher
from pdmd.teachers.runtime.lora import Adapted, FineTune, base_of, product, round_merged_weight
from pdmd.teachers.runtime.reading import load_network, round_stochastically
from pdmd.teachers.sources.model_files import MERGED
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.students import pipeline_students


def from_files(files: Sequence[str], teacher: Teacher, experts: Sequence[nn.Module]) -> None:
    """Initialise the experts from LoRA files: all from the same file, or each from a separate file."""
    if not isinstance(teacher, PipelineTeacher):
        raise ValueError("this teacher takes no LoRA files")
    if len(files) not in (1, len(experts)):
        raise ValueError(f"name one file, or one for each of the student's {len(experts)} experts")
    if any(changes_encoders(Path(file)) for file in files):
        raise ValueError("it changes a text encoder, which a student leaves alone; give it as teacher_lora")
    for k, net in enumerate(experts):
        file = Path(files[0] if len(files) == 1 else files[k])
        reading = reading_of(file, teacher.pipeline, teacher.name)
        _apply_change(teacher, net, _read_change(teacher, net, file, reading))
        report(file, reading)


def from_model(teacher: PipelineTeacher, source: ModelSource, net: nn.Module, level: float) -> None:
    """Initialise the new expert `net` from the network that `source` uses at this noise level.

    `source` is the model to start from: an earlier student, or a pipeline.
    """
    student = source.student
    # `bounds` are the noise levels between a model's networks, and `expert_at` returns the index of a level's network.
    expert = expert_at(level, student.bounds if student else teacher.bounds)
    if student and student.lora:
        _from_lora_student(source, teacher, net, expert, expert_at(level, teacher.bounds))
    elif isinstance(net, Adapted):
        raise ValueError("it has fully fine-tuned networks, which do not fit into adapters; add --student full")
    else:
        _from_full_network(source, teacher, net, expert)


def _from_full_network(source: ModelSource, teacher: PipelineTeacher, net: nn.Module, expert: int) -> None:
    """Copy the weights of the network with the index `expert` in a pipeline's folder into `net`."""
    part = teacher.expert_names(expert + 1)[expert]
    if source.snapshot:  # the model is on the hub
        source.snapshot.download(source.files.weights_of(part))
    folder = source.unpacked().folder / part
    # The source may be a student whose LoRA was merged into its weights. Autocast rounds to the nearest bfloat16, which
    # would lose most of that small change. So such weights are loaded in the run's dtype, and rounded stochastically.
    # Other weights are loaded in float32, which `round_stochastically` leaves alone.
    has_merged_lora = source.student and source.student.teacher.get(MERGED)
    dtype = getattr(torch, teacher.compute.dtype) if has_merged_lora else torch.float32
    stored = load_network(type(teacher.experts[0]), folder, dtype)
    round_stochastically(stored, folder)
    copy_weights(stored.state_dict(), net)


def _from_lora_student(
    source: ModelSource, teacher: PipelineTeacher, net: nn.Module, expert: int, transformer: int
) -> None:
    """Initialise `net` from the file of the LoRA student's expert with the index `expert`.

    `transformer` is the index of the teacher's transformer that `net` was made from.
    """
    student, folder = source.student, source.folder
    assert student
    assert student.lora
    pipeline_students.check_base(teacher, folder, student)
    if student.lora.on[expert] != transformer:  # `on` has the index of the transformer that each file adapts
        raise ValueError("its experts sit on other transformers of the teacher; use its method and boundary")
    change = _read_change(teacher, net, folder / student.lora.files[expert])
    # The earlier student may have been trained on a teacher with the user's LoRA merged in (the setting teacher_lora).
    # Its file then includes that LoRA. The new teacher must have the same LoRA, which must not be applied twice.
    if recorded := student.teacher.get("fine_tune"):
        is_same = recorded.items() <= (teacher.fine_tune or {}).items()  # only what is recorded can be compared
        if not is_same:
            raise ValueError(f"it was trained with teacher_lora {', '.join(recorded['files'])}; set the same")
        change = _without_fine_tune(change, teacher.merged[transformer])
    _apply_change(teacher, net, change)


def _read_change(teacher: PipelineTeacher, net: nn.Module, file: Path, reading: Reading = WHOLE_FILE) -> FineTune:
    """Return the change that a LoRA file would make to the network, without making it."""
    return merge_file(base_of(net), file, 1.0, dry=True, convert=converter(teacher.pipeline), reading=reading)


def _without_fine_tune(change: FineTune, fine_tune: FineTune) -> FineTune:
    """Return the part of a student's `change` that the student has learnt itself.

    Along their rank, the factors in a student's file hold first the teacher's `fine_tune`, then the student's own
    factors, and then zeros as padding. The teacher has that fine-tune merged in already.
    """
    factors = {}
    for path, (a, b) in change.factors.items():
        teacher_rank = len(fine_tune.factors[path][0]) if path in fine_tune.factors else 0
        student_a, student_b = a[teacher_rank:], b[:, teacher_rank:]
        is_not_padding = student_b.any(0).flatten()
        if is_not_padding.any():
            factors[path] = student_a[is_not_padding], student_b[:, is_not_padding]
    return FineTune(factors, {})


def _apply_change(teacher: PipelineTeacher, net: nn.Module, change: FineTune) -> None:
    """Copy a change into a new adapter, or add it to the weights of a full network.

    If the run computes with a weight in bfloat16, the sum is rounded stochastically, as when a LoRA is merged. Autocast
    would otherwise round a small change away.
    """
    if isinstance(net, Adapted):
        _fill_adapter(net, change)
        return
    differences = {f"{path}.weight": product(a, b) for path, (a, b) in change.factors.items()}
    for name, difference in (*differences.items(), *change.dense.items()):
        weight = net.get_parameter(name).data
        dtype_in_run = teacher.experts[0].get_parameter(name).dtype
        weight.copy_(round_merged_weight(weight + difference.to(weight), dtype_in_run))


def _fill_adapter(net: Adapted, change: FineTune) -> None:
    """Copy a change into a new adapter. Spare ranks keep their initialisation, so that they can still learn."""
    unadapted_layers = [path for path in change.factors if path not in net.paths]
    out_of_reach = [*change.dense, *unadapted_layers]
    if out_of_reach:
        raise ValueError(f"it changes {out_of_reach[0]}, which adapters leave alone; add --student full")
    adapter_layers = net.parts()
    needed_rank = max((len(a) for a, _ in change.factors.values()), default=0)
    for path, (a, b) in change.factors.items():
        down, up = adapter_layers[path]
        if needed_rank > len(down.weight):
            raise ValueError(f"its rank is {needed_rank}; add --set student_rank={needed_rank}")
        down.weight.data[: len(a)] = a
        up.weight.data[:, : len(a)] = b / net.scale(path)
