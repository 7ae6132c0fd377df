"""Exports a student as a diffusers pipeline, with any LoRA adapters merged into the weights of their base model.

The experts are never loaded whole: each weight is read, merged and put into a shard of the new files. So even of a
large model, only a few gigabytes are in memory at a time.

A student's "experts" are its transformers, which each take some of its steps. `as_pipeline` writes nothing yet. It
returns an `Export` with the memory and disk space that are needed, so that the caller can check them before `write`.
"""

import json
import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import torch
from diffusers.utils import SAFE_WEIGHTS_INDEX_NAME, SAFETENSORS_WEIGHTS_NAME
from huggingface_hub import split_torch_state_dict_into_shards
from safetensors.torch import save_file
from torch import Tensor

from pdmd.errors import UserError, first_line, out_of_memory
from pdmd.export.caveats import check_pipeline, check_unet
from pdmd.export.stored import READ_ERRORS, Export, base_of, read_change, read_changes, without_weights
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.interface import Compute
from pdmd.teachers.load_pipeline import empty_network
from pdmd.teachers.runtime.lora import in_dtype, round_merged_weight, with_change
from pdmd.teachers.runtime.reading import load_network
from pdmd.teachers.sources.headers import scales_in, tensor_files
from pdmd.teachers.sources.model_files import CARD, MERGED
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.pipeline_folder import chosen_weights
from pdmd.teachers.sources.quantised import WeightReader
from pdmd.teachers.spec import ModelSpec
from pdmd.teachers.students.pipeline_students import save_pipeline
from pdmd.teachers.students.publishing import clean_configurations, without_teachers_path

#: diffusers' file name pattern for the shards of a network, and the largest size of a shard in bytes.
SHARD_PATTERN = SAFETENSORS_WEIGHTS_NAME.replace(".", "{suffix}.")
MAX_SHARD_BYTES = 5 * 10**9


def as_pipeline(spec: ModelSpec, format_is_stated: bool = True) -> Export:
    """Prepare the export of a student as a pipeline folder.

    The spec gives the dtype of the weights, and the device on which adapters are merged. Raises UserError if the
    student's base model is gone or has changed, and if diffusers would not load all experts of a format that the user
    has not stated.
    """
    source, student, compute = spec.source, spec.source.student, spec.compute
    assert student

    # `teacher` is the pipeline into which the student's experts go, loaded without weights. For a LoRA student that is
    # its base model, and otherwise it is the student's own pipeline.
    teacher = base_of(source) if student.lora else without_weights(spec)
    teacher.restore_from_student(student, source.folder)
    teacher.fine_tune = student.teacher.get("fine_tune")  # for the model card
    pipeline_folder = teacher.pipeline_files.path
    # `save_pipeline` gets these networks without weights as placeholders. `save_expert` writes the real weights.
    empty_experts = [teacher.experts[0]] * student.expert_count
    experts = [_find_expert(source, k, teacher) for k in range(student.expert_count)]
    for file in experts[0].loras:  # a LoRA may change the text encoders too
        teacher.change_encoders(read_change(file, teacher.experts[0].state_dict()).encoders)

    expert_sizes = [expert.sizes(compute.dtype) for expert in experts]
    memory = max(in_memory for in_memory, _ in expert_sizes)
    expert_bytes = sum(on_disk for _, on_disk in expert_sizes)
    other_bytes = sum(_folder_bytes(pipeline_folder / part) for part in ("vae", *teacher.encoders))

    if student.lora:
        read_changes(source, teacher)  # they decide whether LoRA files would work where a pipeline does not
        student = replace(student, teacher=student.teacher | {MERGED: True})  # the new weights have a LoRA merged in
    check_pipeline(teacher, student, format_is_stated)

    def save_expert(k: int, to: Path) -> None:
        experts[k].save(compute, to)

    def write(to: Path) -> None:
        save_pipeline(teacher, empty_experts, student, to, save_expert, getattr(torch, compute.dtype))

    return Export(write, memory, disk=expert_bytes + other_bytes)


def _folder_bytes(folder: Path) -> int:
    return sum(file.stat().st_size for file in folder.glob("*"))


def as_copy(source: ModelSource, format_is_stated: bool) -> Export:
    """Prepare the export of an unconditional U-Net's student. Its folder is a pipeline already, so it is copied."""
    student = source.student
    assert student
    check_unet(student, format_is_stated)
    folder = source.folder
    files_of_parts = folder.glob("[!.]*/[!.]*")  # whatever is in a subfolder, unless it is hidden
    files = [folder / "model_index.json", *folder.glob(CARD), *files_of_parts]

    def write(to: Path) -> None:
        for file in files:
            copy = to / file.relative_to(folder)
            copy.parent.mkdir(exist_ok=True)
            shutil.copyfile(file, copy)
        clean_configurations(to)
        without_teachers_path(student).write(to)

    return Export(write, 0, sum(file.stat().st_size for file in files))


@dataclass(frozen=True)
class Expert:
    """Where one of a student's transformers is on the disk.

    architecture  its class in diffusers
    folder        its full weights, or those of its base model
    loras         the LoRA files to merge into these weights, in order
    is_merged     whether an earlier export has merged a LoRA into the folder's weights

    Weights that include a LoRA, whether it was merged earlier or is merged now, are rounded to bfloat16 stochastically.
    Rounding to the nearest value would undo the LoRA's small changes.
    """

    architecture: Any
    folder: Path
    loras: Sequence[Path] = ()
    is_merged: bool = False

    def sizes(self, dtype: str) -> tuple[float, float]:
        """Return the bytes of memory that `save` needs, and the bytes that it writes.

        The memory holds one shard, the LoRA files, and three float32 copies of the largest weight. Stochastic rounding
        takes two more copies.
        """
        weights = in_dtype(empty_network(self.architecture, self.folder), getattr(torch, dtype)).state_dict()
        shard_bytes = []
        for names in _split_into_shards(weights).filename_to_tensors.values():
            shard_bytes.append(sum(weights[name].nbytes for name in names))
        lora_bytes = sum(file.stat().st_size for file in self.loras)
        largest_in_float32 = 4 * max(x.numel() for x in weights.values())
        rounds_stochastically = (self.loras or self.is_merged) and dtype == "bfloat16"
        copies = 5 if rounds_stochastically else 3
        return max(shard_bytes) + copies * largest_in_float32 + lora_bytes, sum(shard_bytes)

    def save(self, compute: Compute, to: Path) -> None:
        """Write the transformer into the folder `to` in diffusers' format, one shard at a time.

        The weights are the same as those that loading the student in this dtype gives. Raises UserError if the files do
        not fit together.
        """
        try:
            net: Any = in_dtype(empty_network(self.architecture, self.folder), getattr(torch, compute.dtype))
            weights = net.state_dict()  # they have shapes and dtypes, but no values
            read = _weight_reader(net, self.folder)
            changes = [read_change(file, weights) for file in self.loras]

            def merged_weight(name: str) -> Tensor:
                weight, dtype = read(name).to(compute.device), weights[name].dtype
                weight = round_merged_weight(weight.float(), dtype) if self.is_merged else weight.to(dtype)
                for change in changes:
                    weight = with_change(name, weight, change)
                return weight.cpu()

            net.save_config(to)
            split = _split_into_shards(weights)
            for file, names in split.filename_to_tensors.items():
                save_file({name: merged_weight(name) for name in names}, to / file, {"format": "pt"})
            if split.is_sharded:
                index = {"metadata": split.metadata, "weight_map": split.tensor_to_filename}
                (to / SAFE_WEIGHTS_INDEX_NAME).write_text(json.dumps(index, indent=2, sort_keys=True) + "\n")
        except READ_ERRORS as error:
            if out_of_memory(error):
                raise
            raise UserError(f"cannot read {self.folder}: {first_line(error)}") from error


def _find_expert(source: ModelSource, number: int, teacher: PipelineTeacher) -> Expert:
    """Return where the expert with this index, counted from 0, is stored.

    The expert of a LoRA student is an expert of its base, plus a LoRA file. `lora.on[number]` says which of the base's
    experts that is. The base may be a LoRA student itself, so this function follows the chain of bases and collects the
    LoRA files. The chain ends at a model with full weights, and `teacher` has the folder of that model.
    """
    student = source.student
    if student and student.lora:
        base = _find_expert(source.base, student.lora.on[number], teacher)
        return replace(base, loras=[*base.loras, source.folder / student.lora.files[number]])
    full_student = source.pipeline.student  # None if the full weights are a teacher's
    folder = teacher.pipeline_files.path / teacher.expert_names(number + 1)[number]
    is_merged = bool(full_student and full_student.teacher.get(MERGED))
    return Expert(type(teacher.experts[0]), folder, is_merged=is_merged)


def _split_into_shards(weights: dict[str, Tensor]) -> Any:
    """Return huggingface_hub's plan of which weights go into which file."""
    return split_torch_state_dict_into_shards(weights, filename_pattern=SHARD_PATTERN, max_shard_size=MAX_SHARD_BYTES)


def _weight_reader(net: Any, folder: Path) -> Callable[[str], Tensor]:
    """Return a function that reads a network's weight from `folder` by name. Raises ValueError if any are missing."""
    file_names = chosen_weights(file.name for file in folder.glob("*"))
    stored = tensor_files(folder / name for name in file_names)
    has_all_weights = net.state_dict().keys() <= stored.keys()
    if has_all_weights:
        return WeightReader(stored, scales_in(stored)).read
    # The files have an older format, which diffusers converts while it loads the whole network.
    return load_network(type(net), folder).state_dict().__getitem__
