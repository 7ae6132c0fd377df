"""Saves and loads students of pipelines: a pipeline folder after full fine-tuning, or LoRA files for the teacher.

In both cases student.json has the grid and the expert of each step. For LoRA files it also names the base model and
each file's transformer. docs/export.md describes the formats.
"""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from safetensors import SafetensorError
from safetensors.torch import load_file, save_file
from torch import Tensor, nn

from pdmd.errors import UserError, first_line
from pdmd.flow import shift_of
from pdmd.io.files import parse_json, without_path
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.fine_tune import joined, merge_file
from pdmd.teachers.interface import Lora
from pdmd.teachers.runtime.lora import Adapted, FineTune, adapt
from pdmd.teachers.sources.model_files import CARD, SETTINGS_FILE, LoraFiles, Settings, StudentFile
from pdmd.teachers.sources.pipeline_folder import has_sha256, part_names
from pdmd.teachers.students.model_card import card, remove_private_path, stated_name
from pdmd.teachers.students.other_programs import other_programs

#: What diffusers' `load_lora_weights` expects before a transformer's names.
DIFFUSERS = "transformer."
#: The prefix that DiffSynth-Studio strips from layer names. For all supported families, its names are ComfyUI's.
DIFFSYNTH = "diffusion_model."
#: What ComfyUI calls the difference of a layer's weight and bias.
DIFFERENCES = {"weight": "diff", "bias": "diff_b"}
#: The suffixes of the files that are copied from a pipeline's parts: configurations, weights and vocabularies.
COPIED_SUFFIXES = (".json", ".safetensors", ".txt", ".model", ".jinja")


def expert_names(count: int) -> list[str]:
    return ["transformer", "transformer_2", *(f"expert_{k}" for k in range(3, count + 1))][:count]


def student_settings(settings: Settings, grid: Sequence[float]) -> Settings:
    """The teacher's settings changed for its student, which needs no guidance and has its own steps."""
    return replace(settings, guidance=1.0, steps=len(grid) - 1, shift=shift_of(grid))


def save(teacher: PipelineTeacher, experts: Sequence[Any], student: StudentFile, to: Path) -> None:
    """Write a student's folder. Adapters become LoRA files; fully fine-tuned networks become a pipeline folder."""
    if not all(isinstance(net, Adapted) for net in experts):
        save_pipeline(teacher, experts, student, to, lambda k, folder: experts[k].save_pretrained(folder))
        return
    on = [teacher.experts.index(net.base) for net in experts]
    tuned = [teacher.merged[base] if teacher.merged else FineTune({}, {}) for base in on]
    changes = (
        FineTune(joined(fine_tune.factors, net.factors()) if fine_tune.factors else net.factors(), fine_tune.others)
        for fine_tune, net in zip(tuned, experts, strict=True)
    )
    save_lora(teacher, changes, on, student, to)


def _public(student: StudentFile) -> StudentFile:
    """The student's description with its teacher's name in place of the private path."""
    teacher = without_path(student.teacher) | {"name": stated_name(student.teacher)}
    return StudentFile(student.grid, student.experts, teacher)


def save_pipeline(
    teacher: PipelineTeacher,
    experts: Sequence[Any],
    student: StudentFile,
    to: Path,
    save_expert: Callable[[int, Path], object],
) -> None:
    """Write a pipeline folder with a scheduler for the student's noise levels.

    The experts go into `transformer`, `transformer_2`, `expert_3` and so on; `save_expert(k, folder)` writes expert k.
    The stock pipeline ignores experts that it has no slot for. All other parts are copied from the teacher's folder, in
    their original precision.
    """
    student = _public(student)
    replaced = {"scheduler": teacher.scheduler(student.grid), **teacher.student_parts(experts, student.bounds)}
    teacher.pipeline_class(**teacher.pipeline.components | replaced).save_config(to)
    replaced["scheduler"].save_pretrained(to / "scheduler")
    _copy_parts(Path(teacher.pipeline.name_or_path), to, replaced)
    fits_stock_pipeline = len(experts) == sum(replaced.get(name) is not None for name in expert_names(len(experts)))
    for k, name in enumerate(expert_names(len(experts))):
        save_expert(k, to / name)
    for file in to.glob("*/*config.json"):
        remove_private_path(file)
    settings = asdict(student_settings(teacher.settings, student.grid))
    (to / SETTINGS_FILE).write_text(json.dumps(settings, indent=1) + "\n")
    student.write(to)
    (to / CARD).write_text(card(teacher, student, "pipeline" if fits_stock_pipeline else "beside"), encoding="utf-8")


def _copy_parts(source: Path, to: Path, skip: Collection[str]) -> None:
    """Copy a pipeline's parts, except those in `skip`, into `to`, and enter them in its model_index.json. Raises
    UserError if the source folder is gone."""
    if not (source / "model_index.json").is_file():
        raise UserError(f"{source} is gone, and the student needs its other parts; restore it, then use --resume")
    source_index, index = (parse_json((folder / "model_index.json").read_bytes()) for folder in (source, to))
    for part in part_names(source / "model_index.json"):
        if part not in skip:
            (to / part).mkdir()
            for file in (source / part).iterdir():
                if file.suffix in COPIED_SUFFIXES:
                    shutil.copyfile(file, to / part / file.name)
            index[part] = source_index[part]
    (to / "model_index.json").write_text(json.dumps(index, indent=2) + "\n")


def save_lora(
    teacher: PipelineTeacher, changes: Iterable[FineTune], on: list[int], student: StudentFile, to: Path
) -> None:
    """Write expert_1.safetensors and so on, each with diffusers' layer names and again with ComfyUI's.

    DiffSynth-Studio gets its own file if it cannot read ComfyUI's. B includes the scale alpha / rank, so loaders use a
    strength of 1. `changes` has each expert's change to the published base, and `on` the index of its transformer.
    """
    student = _public(student)
    formats = [(DIFFUSERS, {}, ""), (teacher.comfyui_prefix, teacher.comfyui_names, "_comfyui")]
    if teacher.comfyui_prefix != DIFFSYNTH:
        formats.append((DIFFSYNTH, teacher.comfyui_names, "_diffsynth"))
    for k, (change, base) in enumerate(zip(changes, on, strict=True)):
        description = {
            "grid": student.grid,
            "shift": round(shift_of(student.grid), 6),
            "boundaries": student.bounds,
            "steps_of_this_expert": [i for i, expert in enumerate(student.experts) if expert == k],
            "base_model": stated_name(student.teacher),
            "base_transformer": expert_names(len(teacher.experts))[base],
            "licence": teacher.licence,
            "guidance_scale": teacher.stock_arguments.get("guidance_scale", 1.0),
        }
        metadata = {"pdmd": json.dumps(description)}  # one entry: safetensors writes several in no fixed order
        for prefix, names, suffix in formats:
            tensors = _lora_tensors(change, fold_factors=bool(suffix))
            renamed = {prefix + _renamed(key, names): x.cpu().contiguous() for key, x in tensors.items()}
            save_file(renamed, to / f"expert_{k + 1}{suffix}.safetensors", metadata=metadata)
    files = [f"expert_{k}.safetensors" for k in range(1, len(on) + 1)]
    student = replace(student, lora=LoraFiles(teacher.spec, files, on))
    student.write(to)
    programs, text = other_programs(teacher, student, on)
    for file, content in programs.items():
        (to / file).write_text(json.dumps(content, indent=1) + "\n")
    (to / CARD).write_text(card(teacher, student, "lora", text), encoding="utf-8")


def _lora_tensors(change: FineTune, fold_factors: bool) -> dict[str, Tensor]:
    """The tensors of a LoRA file: low-rank factors, and dense differences in ComfyUI's format. ComfyUI accepts only one
    change per parameter, so `fold_factors` adds a weight's factors to its dense difference."""
    tensors, factors, others = dict[str, Tensor](), change.factors, change.others
    for path, (a, b) in factors.items():
        if not (fold_factors and f"{path}.weight" in others):
            tensors |= {f"{path}.lora_A.weight": a, f"{path}.lora_B.weight": b}
    for name, x in others.items():
        layer, _, part = name.rpartition(".")
        if fold_factors and part == "weight" and layer in factors:
            a, b = factors[layer]
            x = x.cpu().float() + b.cpu() @ a.cpu()
        tensors[f"{layer}.{DIFFERENCES[part]}" if part in DIFFERENCES else f"{name}.diff"] = x
    return tensors


def read_lora(file: Path, names: Collection[str]) -> FineTune:
    """Read the change that a student's expert_K.safetensors makes. `names` are the transformer's parameter names.
    Raises KeyError if a factor is missing."""
    tensors = {key.removeprefix(DIFFUSERS): x for key, x in load_file(file).items()}
    change, parts = FineTune({}, {}), {theirs: ours for ours, theirs in DIFFERENCES.items()}
    for key, x in tensors.items():
        layer, _, part = key.rpartition(".")
        if key.endswith(".lora_A.weight"):
            path = key.removesuffix(".lora_A.weight")
            change.factors[path] = x, tensors[f"{path}.lora_B.weight"]
        elif ".lora_" not in key:
            name = f"{layer}.{parts[part]}"
            change.others[name if name in names else layer] = x
    return change


def _renamed(name: str, names: Mapping[str, str]) -> str:
    for ours, theirs in names.items():
        name = name.replace(ours, theirs)
    return name


def check_base(base: PipelineTeacher, folder: Path, student: StudentFile) -> None:
    """Raises UserError if the base of the LoRA student in `folder` is not the one that it was trained on."""
    if not has_sha256(base.folder, student.teacher.get("sha256")):
        raise UserError(f"{folder} is a LoRA for a different base: the weights of {base.spec} have changed since")


def attach(base: PipelineTeacher, folder: Path, student: StudentFile) -> list[nn.Module]:
    """A LoRA student's experts as adapters on the base's transformers. Raises UserError if the files do not fit the
    base, or if the base has changed."""
    lora = student.lora
    assert lora
    check_base(base, folder, student)
    experts: list[nn.Module] = []
    base.merged = [FineTune({}, {}) for _ in base.experts]
    for k, (name, on) in enumerate(zip(lora.files, lora.on, strict=True)):
        try:
            tensors = {key.removeprefix(DIFFUSERS): tensor for key, tensor in load_file(folder / name).items()}
            tensors = {key: x for key, x in tensors.items() if ".lora_" in key}
            if not base.merged[on].others:  # all experts on one transformer have the same dense differences
                base.merged[on] = merge_file(base.experts[on], folder / name, 1.0, with_factors=False)
            rank = next(iter(tensors.values())).shape[0]
            paths = {key.rpartition(".lora_")[0] for key in tensors}
            net = adapt(base.experts[on], Lora(f"expert_{k}", rank, rank, 0), "|".join(map(re.escape, sorted(paths))))
            if paths != set(net.paths):
                raise ValueError("its layers are not the base's")
            for path, (a, b) in net.parts().items():
                a.weight.data.copy_(tensors[f"{path}.lora_A.weight"])
                b.weight.data.copy_(tensors[f"{path}.lora_B.weight"])
        except (OSError, SafetensorError, KeyError, IndexError, ValueError, RuntimeError, StopIteration) as error:
            raise UserError(f"cannot load {folder / name} on {lora.base}: {first_line(error)}") from None
        experts.append(net.requires_grad_(False).eval())
    return experts
