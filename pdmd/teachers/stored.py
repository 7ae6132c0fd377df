"""Students on the disk, written anew without being loaded: of a large one, a few gigabytes are in memory at a time."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import diffusers
import torch
from diffusers.utils import SAFE_WEIGHTS_INDEX_NAME, SAFETENSORS_WEIGHTS_NAME
from huggingface_hub import split_torch_state_dict_into_shards
from safetensors import SafetensorError, safe_open
from safetensors.torch import save_file
from torch import Tensor

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import check_student
from pdmd.io.files import parse_json
from pdmd.teachers.families import check_whole, family_of, hide_bars
from pdmd.teachers.interface import Compute
from pdmd.teachers.lora import FineTune, in_dtype
from pdmd.teachers.model_files import CARD, STUDENT_FILE, read_settings
from pdmd.teachers.names import Source, find_model
from pdmd.teachers.pipeline import PipelineTeacher
from pdmd.teachers.pipeline_folder import class_name, fetch, find_index
from pdmd.teachers.students import check_base, expert_names, read_lora, save_lora, save_pipeline, student_settings

#: A LoRA file is written with the names of so many programs, at most.
COPIES = 4
#: What reading a damaged file raises.
ERRORS = (SafetensorError, KeyError, ValueError, TypeError, RuntimeError)
#: The files of a pipeline that are not weights.
SMALL = ["*.json", "*/*.json", "*/*.txt", "*/*.model", "*/*.jinja"]
#: What diffusers calls the files of a network, and their bytes at most.
PATTERN = SAFETENSORS_WEIGHTS_NAME.replace(".", "{suffix}.")
LARGEST = 5 * 10**9


@dataclass(frozen=True)
class Task:
    """`write` writes a student into a folder. It takes so many bytes of `memory`, and of `disk`."""

    write: Callable[[Path], None]
    memory: float
    disk: float


def as_lora(source: Source) -> Task:
    """Write a LoRA student's files. It needs only small files of their base. Raises UserError if that is gone."""
    student = source.student
    assert student
    assert student.lora
    teacher, on = _under(source, whole=False), student.lora.on
    files = [source.whole() / file for file in student.lora.files]
    changes = [_read_change(file, teacher.experts[0].state_dict()) for file in files]
    teacher.merged = [FineTune({}, {}) for _ in teacher.experts]
    for base, change in zip(on, changes, strict=True):
        teacher.merged[base].others.update(change.others)
    size = sum(file.stat().st_size for file in files)
    merged = any(change.others for change in changes)  # into whole differences, for ComfyUI
    return Task(lambda to: save_lora(teacher, changes, on, student, to), (2 + merged) * size, COPIES * size)


def as_pipeline(source: Source, compute: Compute) -> Task:
    """Write a student as a pipeline folder, in the dtype of `compute`, on whose device adapters are merged. Raises
    UserError if its base is gone or has changed."""
    student = source.student
    assert student
    teacher = _under(source) if student.lora else _describe(source)
    folder, parts = Path(teacher.pipeline.name_or_path), [teacher.experts[0]] * student.expert_count
    experts = [_find_expert(source, k, folder) for k in range(student.expert_count)]
    memory, written = zip(*(expert.sizes(compute.dtype) for expert in experts), strict=True)
    others = sum(file.stat().st_size for part in ("vae", *teacher.encoders) for file in (folder / part).glob("*"))

    def write(to: Path) -> None:
        save_pipeline(teacher, parts, student, to, lambda k, place: experts[k].save(compute, place))

    return Task(write, max(memory), sum(written) + others)


def as_copy(source: Source) -> Task:
    """Write the student of an unconditional U-Net, whose folder is a stock pipeline already."""
    folder = source.whole()
    files = [folder / "model_index.json", folder / STUDENT_FILE, *folder.glob(CARD), *folder.glob("[!.]*/[!.]*")]

    def write(to: Path) -> None:
        for file in files:
            copy = to / file.relative_to(folder)
            copy.parent.mkdir(exist_ok=True)
            shutil.copyfile(file, copy)

    return Task(write, 0, sum(file.stat().st_size for file in files))


def _under(source: Source, whole: bool = True) -> PipelineTeacher:
    """The model that a LoRA student's files fit. Raises UserError if it is gone or, if `whole`, if it has changed."""
    student = source.student
    assert student
    assert student.lora
    try:
        base = find_model(student.lora.base)
        if base.student and whole:
            check_student(base.whole())
        teacher = _describe(base, whole)
    except UserError as error:
        raise UserError(f"{source.folder} needs its base, named in {STUDENT_FILE}: {error}") from None
    if whole:
        check_base(teacher, source.folder, student)
    teacher.fine_tune = student.teacher.get("fine_tune")
    return teacher


def _describe(source: Source, whole: bool = True) -> PipelineTeacher:
    """A model as a teacher whose networks have no weights: it knows all that the files of its students say. Unless
    `whole`, only small files of a model on the hub are fetched. Raises UserError if they cannot be read."""
    student = source.student
    if student and student.lora:
        base = _under(source, whole)
        settings = student_settings(base.settings, student.grid)
        teacher = type(base)(base.pipeline, Path(source.name).name, source.whole(), settings)
    else:
        folder = source.whole()
        index = find_index(folder)
        family = family_of(class_name(index), source.name)
        hide_bars()
        try:
            if not folder.exists():
                folder = Path(family.pipeline_class.download(source.name)) if whole else fetch(source.name, SMALL)
            parts = {part: named for part, named in parse_json(index.read_bytes()).items() if isinstance(named, list)}
            networks = {part: _blank(folder / part) for part, named in parts.items() if _is_network(*named)}
            pipeline = family.pipeline_class.from_pretrained(folder, **networks, **dict.fromkeys(family.encoders))
            teacher = family(pipeline, Path(source.name).name, folder, read_settings(folder, family.defaults(pipeline)))
        except UserError:
            raise
        except Exception as error:  # whatever a damaged folder makes its libraries raise
            raise UserError(f"cannot read {source.name}: {first_line(error)}") from None
    teacher.spec = source.spec
    if student:
        teacher.set_experts([teacher.pipeline.transformer] * student.expert_count, student.bounds)
    return teacher


def _is_network(library: str | None, name: str | None) -> bool:
    kind = getattr(diffusers, str(name), None)
    return library == "diffusers" and isinstance(kind, type) and issubclass(kind, diffusers.ModelMixin)


def _blank(folder: Path) -> Any:
    """A network of diffusers' without its weights."""
    config = parse_json((folder / "config.json").read_bytes())
    if not _is_network("diffusers", config["_class_name"]):
        raise ValueError(f"{folder} holds no network of diffusers")
    with torch.device("meta"):
        return getattr(diffusers, config["_class_name"]).from_config(config)


@dataclass(frozen=True)
class Expert:
    """A transformer on the disk: its folder, and the LoRA files whose changes are merged into its weights."""

    folder: Path
    loras: Sequence[Path] = ()

    def sizes(self, dtype: str) -> tuple[float, float]:
        """The bytes of memory that `save` takes, and of the files that it writes. One file is in memory as it will be,
        with what is merged into it, and a weight three times in float32."""
        own = in_dtype(_blank(self.folder), getattr(torch, dtype)).state_dict()
        files = [sum(own[name].nbytes for name in names) for names in _split(own).filename_to_tensors.values()]
        merged = sum(file.stat().st_size for file in self.loras)
        return max(files) + 12 * max(x.numel() for x in own.values()) + merged, sum(files)

    def save(self, compute: Compute, to: Path) -> None:
        """Write it as diffusers does, in files of a few gigabytes, each put together alone. Weights are merged in
        float32 and rounded once. Raises UserError if the files do not fit each other."""
        try:
            net: Any = in_dtype(_blank(self.folder), getattr(torch, compute.dtype))
            own, read = net.state_dict(), _reader(net, self.folder)
            changes = [_read_change(file, own) for file in self.loras]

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


def _read_change(file: Path, own: Mapping[str, Tensor]) -> FineTune:
    """What a student's LoRA file changes in a transformer whose parameters are `own`. Raises UserError if it does not
    fit."""
    try:
        change = read_lora(file, own)
        for layer, (a, b) in change.factors.items():
            if own[f"{layer}.weight"].shape != (len(b), a.shape[1]):
                raise ValueError(f"its layer {layer} has a different size")
        for name, x in change.others.items():
            if own[name].shape != x.shape:
                raise ValueError(f"its {name} has a different size")
    except KeyError as error:
        raise UserError(f"cannot load {file}: it does not fit its base, which has no {error}") from None
    except ERRORS as error:
        raise UserError(f"cannot load {file}: {first_line(error)}") from None
    return change


def _find_expert(source: Source, number: int, folder: Path) -> Expert:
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
