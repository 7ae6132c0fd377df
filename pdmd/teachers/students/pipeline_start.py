"""Initialises a new student of a pipeline from LoRA files or from another model, for the setting `start_from`.

Without that setting, a student starts with its teacher's weights. `--set start_from=runs/earlier` continues from an
earlier student instead, and a .safetensors file starts from a published few-step LoRA.

A student consists of "experts", networks that each take some of its steps. A new expert is either a full copy of the
teacher's transformer, or a LoRA adapter on it (`Adapted`). A LoRA file is read as a `FineTune`, its low-rank factors
and dense differences. These are added to a full copy's weights, or copied into an adapter. The functions raise
ValueError if the weights do not fit.
"""

import re
from collections.abc import Sequence
from pathlib import Path

import torch
from torch import nn

from pdmd.errors import UserError
from pdmd.io.checksums import cached_sha256
from pdmd.io.console.once import log_once_per_command
from pdmd.plan import expert_at
from pdmd.teachers.adapters.adapter_files import WHOLE_FILE, Reading
from pdmd.teachers.adapters.adapter_report import report
from pdmd.teachers.adapters.fine_tune import changes_encoders, converter, merge_file, reading_of
from pdmd.teachers.adapters.lora_routing import receivers, report_routing
from pdmd.teachers.adapters.student_header import TRANSFORMERS, Header, distilled_with, read_header
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.family import copy_weights
from pdmd.teachers.interface import Teacher
from pdmd.teachers.runtime.lora import Adapted, Factors, FineTune, base_of, product, round_merged_weight
from pdmd.teachers.runtime.reading import load_network, round_stochastically
from pdmd.teachers.sources.lora_files import Loras, local_lora_file, lora_file
from pdmd.teachers.sources.model_files import MERGED
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.students import pipeline_students

OTHER_TRANSFORMERS = "its experts sit on other transformers of the teacher; use its method and boundary"


def from_files(names: Sequence[str], teacher: Teacher, experts: Sequence[nn.Module], levels: Sequence[float]) -> None:
    """Initialise each expert from the sum of the LoRA files that apply at its noise level.

    The files are routed as those of `--lora` are. Most go to every expert, or in pairs to the experts of Wan2.2's two
    transformers. But the file of an earlier student's expert applies only at that expert's noise levels.
    """
    if not isinstance(teacher, PipelineTeacher):
        raise ValueError("this teacher takes no LoRA files")
    for name in names:
        lora_file(name)  # downloads it, because its header may decide where it goes
    routes = route_files(names, teacher)
    for net, level in zip(experts, levels, strict=True):
        transformer = expert_at(level, teacher.bounds)
        shared_files = [lora_file(name) for name, transformers in routes if transformer in transformers]
        change = FineTune({}, {})
        for file in *_expert_files_at(level, names, teacher), *shared_files:
            change.add(_change_by_file(teacher, net, file, transformer))
        _apply_change(teacher, net, change)


def route_files(names: Sequence[str], teacher: PipelineTeacher) -> list[tuple[str, list[int]]]:
    """Say where the LoRA files go, and return each with the teacher's transformers whose experts get it.

    The files of a student with several experts are left out. This needs no weights. Raises UserError if a pair is
    incomplete or in the wrong order, or if a LoRA would be applied twice.
    """
    files = [file for file in map(local_lora_file, names) if file]
    for file in files:
        if cached_sha256(file) in _merged_checksums(teacher):
            raise UserError(f"start_from {file} is in teacher_lora too, and would be applied twice; give it only once")
        if student := distilled_with(file, teacher.source, files):
            raise UserError(f"{student} was distilled with {file}, so it has that LoRA already; leave it out")
    shared = [name for name in names if not _header_of_expert(name)]
    if len(teacher.experts) == len(TRANSFORMERS):
        report_routing(teacher.source, Loras(shared), _as_start_options)
    elif len(shared) > 1:
        log_once_per_command(f"every expert starts from {' + '.join(shared)}")
    return list(zip(shared, receivers(shared, len(teacher.experts), teacher.name), strict=True))


def _as_start_options(loras: Loras) -> list[str]:
    return ["--set", f"start_from={','.join(loras.files)}"]


def _merged_checksums(teacher: PipelineTeacher) -> set[str]:
    """Return the sha256 of each LoRA that is merged into the teacher."""
    return set(teacher.fine_tune["files"].values()) if teacher.fine_tune else set()


def _header_of_expert(name: str) -> Header | None:
    """Return a LoRA's header if it is one of several experts of a student; otherwise None."""
    file = local_lora_file(name)
    header = read_header(file) if file else None
    return header if header and header.boundaries else None


def _expert_files_at(level: float, names: Sequence[str], teacher: PipelineTeacher) -> list[Path]:
    """Return the file of the earlier student's expert for this noise level; nothing if no file is such an expert."""
    headers = {name: header for name in names if (header := _header_of_expert(name))}
    transformer = teacher.expert_names(len(teacher.experts))[expert_at(level, teacher.bounds)]
    files = []
    for name, header in headers.items():
        first_level = header.grid[header.steps_of_this_expert[0]]
        if expert_at(first_level, header.boundaries) == expert_at(level, header.boundaries):
            if header.base_transformer != transformer:
                raise ValueError(OTHER_TRANSFORMERS)
            files.append(lora_file(name))
    if headers and len(files) != 1:
        raise ValueError(f"it has {len(files)} experts for the noise level {level:.3g}; give one file for each expert")
    return files


def _change_by_file(teacher: PipelineTeacher, net: nn.Module, file: Path, transformer: int) -> FineTune:
    """Return what a LoRA file adds to the teacher's transformer with this index."""
    reading = reading_of(file, teacher.pipeline, teacher.name)
    change = _read_change(teacher, net, file, reading)
    report(file, reading)
    header = read_header(file)
    if header and header.teacher_loras:
        if set(header.teacher_loras) != _merged_checksums(teacher):
            raise ValueError(f"{file.name} includes the teacher_lora that it was trained with; set the same")
        return _without_fine_tune(change, teacher, transformer)
    if changes_encoders(file):
        raise ValueError("it changes a text encoder, which a student leaves alone; give it as teacher_lora")
    return FineTune(_without_unused_ranks(change.factors), change.dense)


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
        raise ValueError(OTHER_TRANSFORMERS)
    change = _read_change(teacher, net, folder / student.lora.files[expert])
    # The earlier student may have been trained on a teacher with the user's LoRA merged in (the setting teacher_lora).
    # Its file then includes that LoRA. The new teacher must have the same LoRA, which must not be applied twice.
    if recorded := student.teacher.get("fine_tune"):
        is_same = recorded.items() <= (teacher.fine_tune or {}).items()  # only what is recorded can be compared
        if not is_same:
            raise ValueError(f"it was trained with teacher_lora {', '.join(recorded['files'])}; set the same")
        change = _without_fine_tune(change, teacher, transformer)
    _apply_change(teacher, net, change)


def _read_change(teacher: PipelineTeacher, net: nn.Module, file: Path, reading: Reading = WHOLE_FILE) -> FineTune:
    """Return the change that a LoRA file would make to the network, without making it."""
    return merge_file(base_of(net), file, 1.0, dry=True, convert=converter(teacher.pipeline), reading=reading)


def _without_fine_tune(change: FineTune, teacher: PipelineTeacher, transformer: int) -> FineTune:
    """Return the part of a student's `change` that the student has learnt itself.

    Along their rank, the factors in a student's file hold first those of the teacher's LoRA, and then the student's
    own. The teacher's transformer with this index has that LoRA merged in already.
    """
    for name in change.dense:  # a file for ComfyUI has no factors for a weight that has a dense difference
        layer = name.removesuffix(".weight")
        if layer not in change.factors and re.fullmatch(teacher.adapted_layers, layer):
            raise ValueError("it has added the student to its teacher_lora; give the files expert_K.safetensors")
    teachers_factors = _without_unused_ranks(teacher.merged[transformer].factors)
    factors = {}
    for path, (a, b) in _without_unused_ranks(change.factors).items():
        teacher_rank = len(teachers_factors[path][0]) if path in teachers_factors else 0
        if len(a) > teacher_rank:
            factors[path] = a[teacher_rank:], b[:, teacher_rank:]
    return FineTune(factors, {})


def _without_unused_ranks(factors: Factors) -> Factors:
    """Drop the ranks at which B is zero. They are padding, or belong to another part of a fused layer."""
    used_factors = {}
    for path, (a, b) in factors.items():
        is_used = b.any(0).flatten()
        if is_used.any():
            used_factors[path] = a[is_used], b[:, is_used]
    return used_factors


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
