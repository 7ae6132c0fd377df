"""Exports a student as a diffusers pipeline. Even of a large model, only a few gigabytes are in memory at a time."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
from diffusers.utils import SAFE_WEIGHTS_INDEX_NAME, SAFETENSORS_WEIGHTS_NAME
from huggingface_hub import split_torch_state_dict_into_shards
from safetensors import safe_open
from safetensors.torch import save_file
from torch import Tensor

from pdmd.errors import UserError, first_line
from pdmd.export.stored import ERRORS, Export, base_of, empty_network, read_change, without_weights
from pdmd.io.files import parse_json
from pdmd.teachers.interface import Compute
from pdmd.teachers.load_pipeline import check_whole
from pdmd.teachers.runtime.lora import FineTune, in_dtype
from pdmd.teachers.sources.model_files import CARD, STUDENT_FILE
from pdmd.teachers.sources.names import ModelSource, find_model
from pdmd.teachers.students.pipeline_students import (
    expert_names,
    save_pipeline,
)

#: What diffusers calls the files of a network, and their bytes at most.
PATTERN = SAFETENSORS_WEIGHTS_NAME.replace(".", "{suffix}.")
LARGEST = 5 * 10**9


def as_pipeline(source: ModelSource, compute: Compute) -> Export:
    """Write a student as a pipeline folder, in the dtype of `compute`, on whose device adapters are merged. Raises
    UserError if its base is gone or has changed."""
    student = source.student
    assert student
    teacher = base_of(source) if student.lora else without_weights(source)
    folder, parts = Path(teacher.pipeline.name_or_path), [teacher.experts[0]] * student.expert_count
    experts = [_find_expert(source, k, folder) for k in range(student.expert_count)]
    memory, written = zip(*(expert.sizes(compute.dtype) for expert in experts), strict=True)
    others = sum(file.stat().st_size for part in ("vae", *teacher.encoders) for file in (folder / part).glob("*"))

    def write(to: Path) -> None:
        save_pipeline(teacher, parts, student, to, lambda k, place: experts[k].save(compute, place))

    return Export(write, max(memory), sum(written) + others)


def as_copy(source: ModelSource) -> Export:
    """Write the student of an unconditional U-Net, whose folder is a stock pipeline already."""
    folder = source.whole()
    files = [folder / "model_index.json", folder / STUDENT_FILE, *folder.glob(CARD), *folder.glob("[!.]*/[!.]*")]

    def write(to: Path) -> None:
        for file in files:
            copy = to / file.relative_to(folder)
            copy.parent.mkdir(exist_ok=True)
            shutil.copyfile(file, copy)

    return Export(write, 0, sum(file.stat().st_size for file in files))


@dataclass(frozen=True)
class Expert:
    """A transformer on the disk: its folder, and the LoRA files whose changes are merged into its weights."""

    folder: Path
    loras: Sequence[Path] = ()

    def sizes(self, dtype: str) -> tuple[float, float]:
        """The bytes of memory that `save` takes, and of the files that it writes. One file is in memory as it will be,
        with what is merged into it, and a weight three times in float32."""
        own = in_dtype(empty_network(self.folder), getattr(torch, dtype)).state_dict()
        files = [sum(own[name].nbytes for name in names) for names in _split(own).filename_to_tensors.values()]
        merged = sum(file.stat().st_size for file in self.loras)
        return max(files) + 12 * max(x.numel() for x in own.values()) + merged, sum(files)

    def save(self, compute: Compute, to: Path) -> None:
        """Write it as diffusers does, in files of a few gigabytes, each put together alone. Weights are merged in
        float32 and rounded once. Raises UserError if the files do not fit each other."""
        try:
            net: Any = in_dtype(empty_network(self.folder), getattr(torch, compute.dtype))
            own, read = net.state_dict(), _reader(net, self.folder)
            changes = [read_change(file, own) for file in self.loras]

            def made(name: str) -> Tensor:
                return _merged(name, read(name).to(compute.device), changes).to("cpu", own[name].dtype)

            net.save_config(to)
            split = _split(own)
            for file, names in split.filename_to_tensors.items():
                save_file({name: made(name) for name in names}, to / file, {"format": "pt"})
            if split.is_sharded:
                index = {"metadata": split.metadata, "weight_map": split.tensor_to_filename}
                (to / SAFE_WEIGHTS_INDEX_NAME).write_text(json.dumps(index, indent=2, sort_keys=True) + "\n")
        except ERRORS as error:
            raise UserError(f"cannot read {self.folder}: {first_line(error)}") from None


def _find_expert(source: ModelSource, number: int, folder: Path) -> Expert:
    """A model's expert. `folder` has the whole networks that all adapters sit on in the end."""
    student = source.student
    if not (student and student.lora):
        return Expert(folder / expert_names(number + 1)[number])
    base = _find_expert(find_model(student.lora.base), student.lora.on[number], folder)
    return Expert(base.folder, [*base.loras, source.whole() / student.lora.files[number]])


def _split(weights: dict[str, Tensor]) -> Any:
    """Which weights go into which file."""
    return split_torch_state_dict_into_shards(weights, filename_pattern=PATTERN, max_shard_size=LARGEST)


def _reader(net: Any, folder: Path) -> Callable[[str], Tensor]:
    """A function that reads a network's weights by name. Raises ValueError if there are not all of them."""
    single, index = folder / SAFETENSORS_WEIGHTS_NAME, folder / SAFE_WEIGHTS_INDEX_NAME
    places: dict[str, str] = {}
    if index.is_file():
        places = parse_json(index.read_bytes())["weight_map"]
    elif single.is_file():
        with safe_open(single, "pt") as file:
            places = dict.fromkeys(file.keys(), single.name)
    if not net.state_dict().keys() <= places.keys():  # of an older form, which diffusers knows
        whole = type(net).from_pretrained(folder)
        check_whole(whole)
        return whole.state_dict().__getitem__

    def read(name: str) -> Tensor:
        with safe_open(folder / Path(places[name]).name, "pt") as file:
            return file.get_tensor(name)

    return read


def _merged(name: str, x: Tensor, changes: Sequence[FineTune]) -> Tensor:
    """A weight with these changes, in float32."""
    x = x.float()
    for change in changes:
        if name in change.others:
            x = x + change.others[name].to(x.device)
        if name.endswith(".weight") and (factors := change.factors.get(name.removesuffix(".weight"))):
            a, b = (factor.to(x.device) for factor in factors)
            x = x + b @ a
    return x
