"""Saves and loads students of pipelines: a pipeline folder after full fine-tuning, or LoRA files for the teacher.

In both cases student.json has the grid and the expert of each step. For LoRA files it also names the base model and
each file's transformer. docs/export.md describes the formats.
"""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import Any

import diffusers
import torch
from safetensors.torch import load_file, save_file
from torch import Tensor, nn

from pdmd.errors import UserError, explained, warn_once
from pdmd.flow import shift_of
from pdmd.io.files import without_path
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.fine_tune import merge_file
from pdmd.teachers.interface import CONFIGURATION, Lora
from pdmd.teachers.runtime.embeddings import load_encoder
from pdmd.teachers.runtime.lora import Adapted, FineTune, adapt, change_encoder, padded, product
from pdmd.teachers.sources.headers import has_scales
from pdmd.teachers.sources.model_files import CARD, SETTINGS_FILE, STUDENT_MARK, LoraFiles, StudentFile, pin_record
from pdmd.teachers.sources.pipeline_folder import SMALL_SUFFIXES, PipelineFolder, variant_of
from pdmd.teachers.students.model_card import card, public_name, remove_private_path, stated_name
from pdmd.teachers.students.other_programs import SCALED, other_programs

#: A tensor in a LoRA file for diffusers: the name of the pipeline's part, and the tensor's name in that part.
DIFFUSERS_KEY = re.compile(r"(?:(transformer|unet|text_encoder(?:_\d)?)\.)?(.*)", re.DOTALL)
#: What ComfyUI calls the difference of a layer's weight and bias.
DIFFERENCES = {"weight": "diff", "bias": "diff_b"}


def save(
    teacher: PipelineTeacher, experts: Sequence[Any], grid: Sequence[float], steps: Sequence[int], to: Path
) -> None:
    """Write a student's folder. Adapters become LoRA files; fully fine-tuned networks become a pipeline folder."""
    sampling = {"guidance": teacher.guidance, "network_calls": teacher.network_calls(teacher.steps)}
    identity = teacher.identity() | {"name": public_name(teacher.spec)} | pin_record(teacher.pin) | sampling
    if _has_scaled_weights(teacher):
        identity[SCALED] = True
    student = StudentFile(list(grid), list(steps), identity)
    if not all(isinstance(net, Adapted) for net in experts):
        save_pipeline(teacher, experts, student, to, lambda k, folder: experts[k].save_pretrained(folder))
        return
    on = [teacher.experts.index(net.base) for net in experts]
    tuned = [teacher.merged[base] if teacher.merged else FineTune({}, {}) for base in on]
    changes = []
    for fine_tune, net in zip(tuned, experts, strict=True):
        change = replace(fine_tune, factors=dict(fine_tune.factors))
        change.add(FineTune(net.factors(), {}))
        changes.append(change)
    save_lora(teacher, changes, on, student, to)


def _has_scaled_weights(teacher: PipelineTeacher) -> bool:
    source = teacher.source.pipeline
    files = (
        [Path(source.spec)] if source.files.is_converted else [source.folder / file for file in source.files.weights]
    )
    return has_scales(filter(Path.is_file, files))


def _public(student: StudentFile) -> StudentFile:
    """The student's description with its teacher's name in place of the private path."""
    teacher = without_path(student.teacher) | {"name": stated_name(student.teacher)}
    return StudentFile(student.grid, student.experts, teacher, changes=student.changes)


def save_pipeline(
    teacher: PipelineTeacher,
    experts: Sequence[Any],
    student: StudentFile,
    to: Path,
    save_expert: Callable[[int, Path], object],
    dtype: torch.dtype = torch.float32,
) -> None:
    """Write a pipeline folder with a scheduler for the student's noise levels.

    The experts go into `transformer`, `transformer_2`, `expert_3` and so on; `save_expert(k, folder)` writes expert k.
    The stock pipeline ignores experts that it has no slot for. A text encoder that a LoRA has changed is written in
    `dtype`. All other parts are copied from the teacher's folder, in their original precision.
    """
    student = _public(student)
    names = teacher.expert_names(len(experts))
    replaced = {"scheduler": teacher.scheduler(student.grid), **teacher.student_parts(experts, student.bounds)}
    source = teacher.pipeline_files
    _write_index(source, replaced, to)
    for name, part in replaced.items():
        if name not in names and hasattr(part, "save_pretrained"):
            part.save_pretrained(to / name)
    changed_encoders = {name for name, _ in teacher.tuned_encoders}
    for name in source.parts:
        is_scaled = name in teacher.encoders and has_scales(source.path / file for file in source.weights_of(name))
        if name in changed_encoders or is_scaled:  # transformers would drop the scales
            _save_changed_encoder(teacher, name, dtype, to / name)
        elif name not in replaced:
            _copy_part(source, name, to / name)
    for k, name in enumerate(names):
        save_expert(k, to / name)
    for file in to.glob("*/*config.json"):
        remove_private_path(file)
    settings = teacher.student_settings(student.grid).stated
    (to / SETTINGS_FILE).write_text(json.dumps(settings, indent=1) + "\n")
    student.write(to)
    fits_stock_pipeline = all(replaced.get(name) is not None for name in names)
    (to / CARD).write_text(card(teacher, student, "pipeline" if fits_stock_pipeline else "beside"), encoding="utf-8")


def _write_index(source: PipelineFolder, replaced: Mapping[str, Any], to: Path) -> None:
    """Write the model_index.json of the pipeline in `source` with some components or options replaced. Raises UserError
    if the source folder is gone."""
    if not (source.path / "model_index.json").is_file():
        raise UserError(f"{source.path} is gone, and the student needs its other parts; restore it, then use --resume")
    index = dict(source.index)
    index.pop("_name_or_path", None)
    index["_diffusers_version"] = diffusers.__version__
    index[STUDENT_MARK] = True
    for name, value in replaced.items():
        if hasattr(value, "save_pretrained"):
            index[name] = ["diffusers", type(value).__name__]
        else:
            index[name] = [None, None] if name.startswith("transformer") else value
    to.mkdir(parents=True, exist_ok=True)
    (to / "model_index.json").write_text(json.dumps(index, indent=2, sort_keys=True) + "\n")


def _copy_part(source: PipelineFolder, part: str, to: Path) -> None:
    """Copy a part of a pipeline. Of its weights only those that pdmd loads are copied, and without the name of their
    variant, such as "fp16": the student's own weights have none, and diffusers takes one variant for all parts."""
    to.mkdir()
    for file in source.small_files_of(part):
        if file.endswith(SMALL_SUFFIXES):
            shutil.copyfile(source.path / file, to / Path(file).name)
    for file in source.weights_of(part):
        mark = f".{variant_of(file)}" if variant_of(file) else ""
        copy = to / Path(file).name.replace(mark, "", 1)
        if file.endswith(".json"):  # it names the shards
            copy.write_text((source.path / file).read_text().replace(mark, ""))
        else:
            shutil.copyfile(source.path / file, copy)


def _save_changed_encoder(teacher: PipelineTeacher, name: str, dtype: torch.dtype, to: Path) -> None:
    """Write a text encoder with its scales and the changes of the teacher's own LoRA."""
    encoder: Any = load_encoder(teacher.pipeline_files, name, dtype)
    for changed, change in teacher.tuned_encoders:
        if changed == name:
            change_encoder(encoder, change)
    encoder.save_pretrained(to)


def save_lora(
    teacher: PipelineTeacher, changes: Iterable[FineTune], on: list[int], student: StudentFile, to: Path
) -> None:
    """Write expert_1.safetensors and so on, each with diffusers' layer names and again with ComfyUI's.

    DiffSynth-Studio gets its own file if it cannot read ComfyUI's. B includes the scale alpha / rank, so loaders use a
    strength of 1. `changes` has each expert's change to the published base, and `on` the index of its transformer.
    """
    student = _public(student)
    formats = [(f"{teacher.denoiser}.", dict[str, str](), "")]
    formats += [(prefix, teacher.comfyui_names, suffix) for suffix, prefix in teacher.lora_formats.items()]
    teacher.save_scheduler(student.grid, to)
    for k, (change, base) in enumerate(zip(changes, on, strict=True)):
        description = {
            "grid": student.grid,
            "shift": round(shift_of(student.grid), 6),
            "boundaries": student.bounds,
            "steps_of_this_expert": [i for i, expert in enumerate(student.experts) if expert == k],
            "base_model": stated_name(student.teacher),
            "base_transformer": teacher.expert_names(len(teacher.experts))[base],
            "licence": teacher.students_licence.identifier,
            "guidance_scale": teacher.stock_arguments.get("guidance_scale", 1.0),
        }
        metadata = {"pdmd": json.dumps(description)}  # one entry: safetensors writes several in no fixed order
        for prefix, names, suffix in formats:
            tensors = _lora_tensors(change, fold_factors=bool(suffix))
            renamed = {prefix + _renamed(key, names): x.cpu().contiguous() for key, x in tensors.items()}
            for encoder, encoder_change in change.encoders.items():
                of_encoder = _lora_tensors(encoder_change, fold_factors=bool(suffix))
                renamed |= {f"{encoder}.{key}": x.contiguous() for key, x in of_encoder.items()}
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
    tensors, factors, others = dict[str, Tensor](), padded(change.factors), change.others
    for path, (a, b) in factors.items():
        if not (fold_factors and f"{path}.weight" in others):
            tensors |= {f"{path}.lora_A.weight": a, f"{path}.lora_B.weight": b}
    for name, x in others.items():
        layer, _, part = name.rpartition(".")
        if fold_factors and part == "weight" and layer in factors:
            a, b = factors[layer]
            x = x.cpu().float() + product(a.cpu(), b.cpu())
        tensors[f"{layer}.{DIFFERENCES[part]}" if part in DIFFERENCES else f"{name}.diff"] = x
    return tensors


def read_lora(file: Path, names: Collection[str]) -> FineTune:
    """Read the change that a student's expert_K.safetensors makes. `names` are the transformer's parameter names.
    Raises KeyError if a factor is missing."""
    tensors = load_file(file)
    change, parts = FineTune({}, {}), {theirs: ours for ours, theirs in DIFFERENCES.items()}
    for stored, x in tensors.items():
        network, key = DIFFUSERS_KEY.fullmatch(stored).groups("")  # type: ignore[union-attr]
        layer, _, part = key.rpartition(".")
        is_of_encoder = "encoder" in network
        of_network = change.encoders.setdefault(network, FineTune({}, {})) if is_of_encoder else change
        if key.endswith(".lora_A.weight"):
            of_network.factors[key.removesuffix(".lora_A.weight")] = x, tensors[stored.replace(".lora_A.", ".lora_B.")]
        elif ".lora_" not in key:
            name = f"{layer}.{parts[part]}"
            of_network.others[name if is_of_encoder or name in names else layer] = x
    return change


def _renamed(name: str, names: Mapping[str, str]) -> str:
    for ours, theirs in names.items():
        name = name.replace(ours, theirs)
    return name


def check_base(base: PipelineTeacher, folder: Path, student: StudentFile) -> None:
    """Raises UserError if the base of the LoRA student in `folder` is not the one that it was trained on."""
    if not base.source.files.has_sha256(student.teacher.get("sha256")):
        raise UserError(
            f"{folder} is a LoRA for a different base: the weights of {base.spec} are not those of its training; name "
            "the right model with --teacher FOLDER"
        )


def warn_of_other_configuration(base: PipelineTeacher, folder: Path, student: StudentFile) -> None:
    """Warn if a LoRA student's base has moved, and its configuration is not that of the training. The checksum also
    covers the size of the samples, which the user may have changed on purpose, so this is not an error."""
    assert student.lora
    recorded = student.teacher.get(CONFIGURATION)
    if base.spec == student.lora.base or recorded is None or (folder / SETTINGS_FILE).exists():
        return
    if all(identity.get(CONFIGURATION) != recorded for identity in chain([base.identity()], base.earlier_identities())):
        warn_once(
            f"{base.spec} has the weights of the student's teacher, but another configuration or size, so the samples "
            "may differ; compare its .json files with those of the original"
        )


def attach(base: PipelineTeacher, folder: Path, student: StudentFile) -> list[nn.Module]:
    """A LoRA student's experts as adapters on the base's transformers. Raises UserError if the files do not fit the
    base, or if the base has changed."""
    lora = student.lora
    assert lora
    check_base(base, folder, student)
    experts: list[nn.Module] = []
    base.merged = [FineTune({}, {}) for _ in base.experts]
    for k, (name, on) in enumerate(zip(lora.files, lora.on, strict=True)):
        with explained(f"cannot load {folder / name} on {lora.base}"):
            change = read_lora(folder / name, ())
            if not base.merged[on].others:  # all experts on one transformer have the same dense differences
                base.merged[on] = merge_file(base.experts[on], folder / name, 1.0, with_factors=False)
            if k == 0:  # and all experts have the same changes of the text encoders
                base.change_encoders(change.encoders)
            rank = len(next(iter(change.factors.values()))[0])
            layers = "|".join(map(re.escape, sorted(change.factors)))
            net = adapt(base.experts[on], Lora(f"expert_{k}", rank, rank, 0), layers)
            if set(change.factors) != set(net.paths):
                raise ValueError("its layers are not the base's")
            for path, (a, b) in net.parts().items():
                a.weight.data.copy_(change.factors[path][0])
                b.weight.data.copy_(change.factors[path][1])
        experts.append(net.requires_grad_(False).eval())
    return experts
