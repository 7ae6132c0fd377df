"""Saves the students of diffusers pipelines, and loads their LoRA files again. docs/files.md describes the formats.

A student consists of "experts", networks that each take some of its steps. `save` writes them in one of two ways:

- After full fine-tuning, as a whole pipeline folder (`save_pipeline`), whose other parts are copied from the teacher.
- After LoRA training, as one file for each expert (`save_lora`), with copies in the layer names of other programs.

LoRA files apply to a "base", which is usually the teacher itself. But the user may have merged a LoRA into the base to
make the teacher. The student's files then include that LoRA too, so that they work on the plain base.

A `FineTune` holds what LoRAs change in one network: low-rank `factors`, `dense` differences, and changes of the text
`encoders`. At the end of the file, `attach` loads a student's LoRA files as adapters on their base.
"""

import json
import re
import shutil
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import diffusers
import torch
from safetensors.torch import load_file, save_file
from torch import nn

from pdmd.errors import UserError, explained
from pdmd.flow import shift_of
from pdmd.teachers.adapters.fine_tune import merge_file
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.interface import CONFIGURATION, Lora, Teacher
from pdmd.teachers.runtime.embeddings import load_encoder
from pdmd.teachers.runtime.lora import Adapted, Factors, FineTune, adapt, change_encoder
from pdmd.teachers.sources.headers import has_scales
from pdmd.teachers.sources.model_files import (
    CARD,
    OWN_SETTINGS,
    SETTINGS_FILE,
    STUDENT_MARK,
    TEACHER_BOUNDS,
    LoraFiles,
    StudentFile,
    pin_record,
)
from pdmd.teachers.sources.model_source import other_checksums_of
from pdmd.teachers.sources.pipeline_folder import OTHER_FILES, SMALL_SUFFIXES, PipelineFolder, changed_files, variant_of
from pdmd.teachers.sources.recorded_loras import RecordedLoras
from pdmd.teachers.students.comfyui import comfyui_support
from pdmd.teachers.students.lora_formats import (
    DIFFERENCES,
    in_diffusers_names,
    in_other_names,
    in_precision,
    other_formats,
)
from pdmd.teachers.students.model_card import card, holds_all_experts, public_name, stated_name
from pdmd.teachers.students.other_programs import SCALED, other_programs
from pdmd.teachers.students.publishing import clean_configurations, copy_weights_file, without_teachers_path
from pdmd.upgrade.identities import identities_of

#: Splits a key of a LoRA file for diffusers into the pipeline's part, and the tensor's name in that part.
DIFFUSERS_KEY = re.compile(r"(?:(transformer|unet|text_encoder(?:_\d)?)\.)?(.*)", re.DOTALL)


def save(
    teacher: PipelineTeacher,
    experts: Sequence[Any],
    grid: Sequence[float],
    expert_of_step: Sequence[int],
    to: Path,
    with_weights: bool,
) -> None:
    """Write a student's folder.

    Adapters become LoRA files, and fully fine-tuned networks become a pipeline folder.
    """
    student = StudentFile(list(grid), list(expert_of_step), _teacher_record(teacher))
    if all(isinstance(net, Adapted) for net in experts):
        transformer_of_expert = [teacher.experts.index(net.base) for net in experts]
        changes = [
            _change_of_base(teacher, net, transformer)
            for net, transformer in zip(experts, transformer_of_expert, strict=True)
        ]
        save_lora(teacher, teacher.spec, changes, transformer_of_expert, student, to, with_weights)
    else:

        def save_expert(k: int, folder: Path) -> None:
            experts[k].save_pretrained(folder)

        save_pipeline(teacher, experts, student, to, save_expert, with_weights=with_weights)


def _teacher_record(teacher: PipelineTeacher) -> dict[str, Any]:
    """Return what student.json records about the teacher."""
    sampling = {"guidance": teacher.guidance, "network_calls": teacher.network_calls(teacher.steps)}
    record = teacher.identity() | {"name": public_name(teacher.spec)} | pin_record(teacher.pin) | sampling
    record[OWN_SETTINGS] = dict(teacher.source.settings)
    if other_checksums := other_checksums_of(teacher):
        record[OTHER_FILES] = other_checksums
    if _has_scaled_weights(teacher):
        record[SCALED] = True
    if not teacher.source.student:
        record[TEACHER_BOUNDS] = list(teacher.bounds)
    return record


def _change_of_base(teacher: PipelineTeacher, adapter: Adapted, transformer: int) -> FineTune:
    """Return all that an expert changes in the base's transformer with this index.

    That is the user's LoRA, if one was merged into the teacher (`teacher.merged`), plus the expert's own adapter.
    """
    fine_tune = teacher.merged[transformer] if teacher.merged else FineTune({}, {})
    change = replace(fine_tune, factors=dict(fine_tune.factors))  # a copy, so that the teacher's record stays as it is
    change.add(FineTune(adapter.factors(), {}))
    return change


def _has_scaled_weights(teacher: PipelineTeacher) -> bool:
    """Return whether the teacher's files have quantised weights, which are stored with scales."""
    source = teacher.source.pipeline
    if source.files.is_converted:  # look at the single file that the folder was converted from
        files = [Path(source.spec)]
    else:
        files = [source.folder / file for file in source.files.weights]
    return has_scales(file for file in files if file.is_file())


def save_pipeline(
    teacher: PipelineTeacher,
    experts: Sequence[Any],
    student: StudentFile,
    to: Path,
    save_expert: Callable[[int, Path], object],
    dtype: torch.dtype = torch.float32,
    with_weights: bool = True,
) -> None:
    """Write a pipeline folder with a scheduler for the student's noise levels.

    The experts go into `transformer`, `transformer_2`, `expert_3` and so on; `save_expert(k, folder)` writes expert k.
    diffusers' pipeline ignores the experts that it has no slot for. A text encoder that a LoRA has changed is written
    in `dtype`. All other parts are copied from the teacher's folder, in their original precision.
    """
    student = without_teachers_path(student)
    expert_names = teacher.expert_names(len(experts))
    # The entries of model_index.json in which the student differs from its teacher. A value is a part, None for an
    # empty slot, or a plain option such as `boundary_ratio`.
    replaced = {"scheduler": teacher.scheduler(student.grid), **teacher.student_parts(experts, student.bounds)}

    # diffusers' files.
    _write_index(teacher.pipeline_files, replaced, to)
    for name, part in replaced.items():
        if name not in expert_names and hasattr(part, "save_pretrained"):
            part.save_pretrained(to / name)
    if with_weights:
        _write_teachers_parts(teacher, replaced, dtype, to)
        for k, name in enumerate(expert_names):
            save_expert(k, to / name)
    clean_configurations(to)

    # pdmd's files.
    settings = teacher.student_settings(student.grid).stated
    (to / SETTINGS_FILE).write_text(json.dumps(settings, indent=1) + "\n")
    student.write(to)
    # The model card's instructions depend on whether diffusers' pipeline has a slot for each expert.
    kind = "pipeline" if holds_all_experts(teacher, student) else "beside"
    (to / CARD).write_text(card(teacher, student, kind, dtype=str(dtype).removeprefix("torch.")), encoding="utf-8")


def _write_teachers_parts(teacher: PipelineTeacher, replaced: Collection[str], dtype: torch.dtype, to: Path) -> None:
    """Write the parts that a student takes over from its teacher, such as the autoencoder and the text encoders."""
    source = teacher.pipeline_files
    changed_encoders = {name for name, _ in teacher.tuned_encoders}
    for name in source.parts:
        # Most parts are copied. A text encoder is loaded and saved anew if a LoRA has changed it. So is a quantised
        # encoder, because transformers would load a copy without its scales.
        is_scaled = name in teacher.encoders and has_scales(source.path / file for file in source.weights_of(name))
        if name in changed_encoders or is_scaled:
            _save_changed_encoder(teacher, name, dtype, to / name)
        elif name not in replaced:
            _copy_part(source, name, to / name)


def _write_index(source: PipelineFolder, replaced: Mapping[str, Any], to: Path) -> None:
    """Write the model_index.json of the pipeline in `source`, with some parts or options `replaced`.

    Raises UserError if the source folder is gone.
    """
    if not (source.path / "model_index.json").is_file():
        raise UserError(f"{source.path} is gone, and the student needs its other parts; restore it, then use --resume")
    index = dict(source.index)
    index.pop("_name_or_path", None)
    index["_diffusers_version"] = diffusers.__version__
    index[STUDENT_MARK] = True
    for name, value in replaced.items():
        if hasattr(value, "save_pretrained"):
            index[name] = ["diffusers", type(value).__name__]
        elif name.startswith("transformer"):  # a slot that the student leaves empty
            index[name] = [None, None]
        else:  # an option, such as boundary_ratio
            index[name] = value
    to.mkdir(parents=True, exist_ok=True)
    (to / "model_index.json").write_text(json.dumps(index, indent=2, sort_keys=True) + "\n")


def _copy_part(source: PipelineFolder, part: str, to: Path) -> None:
    """Copy a part of a pipeline, with only those of its weights that pdmd loads.

    The copies lose the "variant" in their names: model.fp16.safetensors becomes model.safetensors. That is needed
    because diffusers loads the same variant of all parts, and the student's own weights have none.
    """
    to.mkdir()
    for file in source.small_files_of(part):
        if file.endswith(SMALL_SUFFIXES):
            shutil.copyfile(source.path / file, to / Path(file).name)
    for file in source.weights_of(part):
        variant_suffix = f".{variant_of(file)}" if variant_of(file) else ""
        copy = to / Path(file).name.replace(variant_suffix, "", 1)
        if file.endswith(".json"):  # the index of a sharded model, in which the shards' names change too
            copy.write_text((source.path / file).read_text().replace(variant_suffix, ""))
        else:
            copy_weights_file(source.path / file, copy)


def _save_changed_encoder(teacher: PipelineTeacher, name: str, dtype: torch.dtype, to: Path) -> None:
    """Write a text encoder with its scales applied, and with the user's LoRAs for the teacher merged in."""
    encoder: Any = load_encoder(teacher.pipeline_files, name, dtype)
    for changed, change in teacher.tuned_encoders:
        if changed == name:
            change_encoder(encoder, change)
    encoder.save_pretrained(to)


def save_lora(
    teacher: PipelineTeacher,
    base_name: str,
    changes: Iterable[FineTune],
    transformer_of_expert: list[int],
    student: StudentFile,
    to: Path,
    with_weights: bool = True,
    dtype: torch.dtype = torch.float32,
) -> None:
    """Write a LoRA student's folder: its LoRA files, student.json, the files for other programs, and the model card.

    `base_name` is what student.json calls the base: a run records its path, and an export only its name. `changes` has
    each expert's change to the base. The LoRA factor B is already multiplied by alpha / rank, so loaders use a strength
    of 1.
    """
    student = without_teachers_path(student)
    teacher.save_scheduler(student.grid, to)
    clean_configurations(to)
    support = comfyui_support(teacher, student)
    files = [f"expert_{k + 1}.safetensors" for k in range(len(transformer_of_expert))]
    for k, (change, transformer) in enumerate(zip(changes, transformer_of_expert, strict=True)):
        header = _header(teacher, student, k, transformer)
        if with_weights:
            save_file(in_precision(in_diffusers_names(change, teacher.denoiser), dtype), to / files[k], header)
            for suffix, names in other_formats(teacher, support).items():
                tensors = in_other_names(change, names, teacher.experts[transformer])
                save_file(in_precision(tensors, dtype), to / f"expert_{k + 1}{suffix}.safetensors", header)
    student = replace(student, lora=LoraFiles(base_name, files, transformer_of_expert))
    student.write(to)
    program_files, instructions = other_programs(teacher, student, transformer_of_expert, support)
    for file, content in program_files.items():
        (to / file).write_text(json.dumps(content, indent=1) + "\n")
    (to / CARD).write_text(card(teacher, student, "lora", instructions), encoding="utf-8")


def _header(teacher: PipelineTeacher, student: StudentFile, k: int, transformer: int) -> dict[str, str]:
    """Return the safetensors metadata for the files of expert k, which says how to sample them without student.json."""
    description = {
        "grid": student.grid,
        "shift": round(shift_of(student.grid), 6),
        "boundaries": student.bounds,
        "steps_of_this_expert": [step for step, expert in enumerate(student.experts) if expert == k],
        "base_model": stated_name(student.teacher),
        "base_transformer": teacher.expert_names(len(teacher.experts))[transformer],
        "licence": teacher.students_licence.identifier,
        "guidance_scale": teacher.stock_arguments.get("guidance_scale", 1.0),
    }
    if recorded := RecordedLoras.of(student.teacher):
        description["teacher_loras"] = recorded.checksums
    # A single entry keeps the file reproducible, because safetensors writes several entries in no fixed order.
    return {"pdmd": json.dumps(description)}


def read_lora(file: Path, names: Collection[str]) -> FineTune:
    """Read the change that a student's expert_K.safetensors makes. Raises KeyError if a factor is missing.

    The key "X.diff" may be the difference of "X.weight", or of a parameter "X" that belongs to no layer. `names`, the
    transformer's parameter names, decide between the two.
    """
    tensors = load_file(file)
    kind_by_suffix = {suffix: kind for kind, suffix in DIFFERENCES.items()}
    change = FineTune({}, {})
    for stored_key, x in tensors.items():
        network, key = DIFFUSERS_KEY.fullmatch(stored_key).groups("")  # type: ignore[union-attr]
        is_encoder = "encoder" in network
        network_change = change.encoders.setdefault(network, FineTune({}, {})) if is_encoder else change
        if key.endswith(".lora_A.weight"):
            b = tensors[stored_key.replace(".lora_A.", ".lora_B.")]
            network_change.factors[key.removesuffix(".lora_A.weight")] = x.float(), b.float()
        elif ".lora_" not in key:  # a dense difference
            layer, _, suffix = key.rpartition(".")
            name = f"{layer}.{kind_by_suffix[suffix]}"
            belongs_to_no_layer = not is_encoder and name not in names
            if belongs_to_no_layer:
                name = layer
            network_change.dense[name] = x
    return change


def check_base(base: PipelineTeacher, folder: Path, student: StudentFile) -> None:
    """Raise UserError unless `base` has the weights and tokenizers that the LoRA student in `folder` was trained on."""
    if not base.source.files.has_sha256(student.teacher.get("sha256")):
        raise UserError(
            f"{folder} is a LoRA for a different base: the weights of {base.spec} are not those of its training; name "
            "the right model with --teacher FOLDER"
        )
    check_other_files(base, str(folder), student)


def check_other_files(teacher: Teacher, name: str, student: StudentFile) -> None:
    """Raise UserError if a teacher's file, such as a vocabulary, has changed since its student was trained."""
    checksums = other_checksums_of(teacher)  # a converted checkpoint has none
    if checksums and (files := changed_files(student.teacher.get(OTHER_FILES), checksums)):
        raise UserError(
            f"{files[0]} of {teacher.name} has changed since {name} was trained; restore it, or name the right model "
            "with --teacher FOLDER"
        )


def check_configuration(base: PipelineTeacher, folder: Path, student: StudentFile) -> None:
    """Raise UserError if a LoRA student's base has another configuration than in training.

    The configuration is compared by a checksum, which also covers the size of the samples. A pdmd.json in the student's
    folder may set that size, so such a student is not checked.
    """
    recorded = student.teacher.get(CONFIGURATION)
    if recorded is None or (folder / SETTINGS_FILE).exists():
        return
    if all(identity.get(CONFIGURATION) != recorded for identity in identities_of(base)):
        raise UserError(
            f"{base.spec} has the weights of the student's teacher, but another configuration or size; restore its "
            f".json files, or to use it as it is, state the student's height and width in {folder / SETTINGS_FILE}"
        )


def attach(base: PipelineTeacher, folder: Path, student: StudentFile) -> list[nn.Module]:
    """Load a LoRA student's experts as frozen adapters on the base's transformers, and return them.

    This may also change `base` itself. If the user had merged a LoRA into the teacher, the files may hold dense
    differences and changes of text encoders. An adapter cannot express those, so they are merged into the base.

    Raises UserError if the files do not fit, or if the base's weights are not those of the training.
    """
    lora = student.lora
    assert lora
    check_base(base, folder, student)
    experts: list[nn.Module] = []
    base.merged = [FineTune({}, {}) for _ in base.experts]
    for k, (name, transformer) in enumerate(zip(lora.files, lora.on, strict=True)):
        with explained(f"cannot load {folder / name} on {lora.base}"):
            change = read_lora(folder / name, ())  # no parameter names are needed, since `change.dense` is not used
            # All experts on one transformer have the same dense differences, so these are merged only once.
            if not base.merged[transformer].dense:
                base.merged[transformer] = merge_file(base.experts[transformer], folder / name, 1.0, with_factors=False)
            if k == 0:  # likewise, all experts have the same changes of the text encoders
                base.change_encoders(change.encoders)
            net = _adapter_with(change.factors, base.experts[transformer], f"expert_{k}")
        experts.append(net.requires_grad_(False).eval())
    return experts


def _adapter_with(factors: Factors, transformer: nn.Module, name: str) -> Adapted:
    """Add an adapter with these factors to a transformer, and return it. Raises ValueError if a layer is missing."""
    first_a, _ = next(iter(factors.values()))
    rank = len(first_a)  # all layers of a student's file have the same rank
    layer_pattern = "|".join(map(re.escape, sorted(factors)))
    net = adapt(transformer, Lora(name, rank=rank, alpha=rank, seed=0), layer_pattern)
    if set(factors) != set(net.paths):
        raise ValueError("its layers are not the base's")
    for path, (down, up) in net.parts().items():
        a, b = factors[path]
        down.weight.data.copy_(a)
        up.weight.data.copy_(b)
    return net
