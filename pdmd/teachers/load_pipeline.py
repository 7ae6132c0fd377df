"""Loads pipelines: model_index.json names the class, and its teacher is in FAMILIES, or else a stock teacher."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import diffusers
import torch
import transformers
from torch import nn

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import SUMS, check_student, check_sums
from pdmd.teachers.families.flux2_klein import Flux2Klein
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.qwen_image import QwenImage
from pdmd.teachers.families.stock.family import refuse_pickles, stock_family
from pdmd.teachers.families.stock.teacher import StockTeacher
from pdmd.teachers.families.wan import Wan
from pdmd.teachers.families.wan_i2v import WanI2V
from pdmd.teachers.families.z_image import ZImage
from pdmd.teachers.interface import Compute, Guidance, check_device
from pdmd.teachers.runtime.embeddings import (
    Embeddings,
    follow_tokenizer_file,
    load_encoder,
    missing_weights_message,
    precision,
)
from pdmd.teachers.runtime.lora import in_dtype, plain
from pdmd.teachers.sources.kinds import pipeline_class
from pdmd.teachers.sources.model_files import (
    CARD,
    SETTINGS_FILE,
    STUDENT_FILE,
    read_overrides,
    recorded_overrides,
    refuse_newer,
)
from pdmd.teachers.sources.names import SHIPPED, ModelSource, find_model, follow_base
from pdmd.teachers.sources.pipeline_folder import (
    SMALL_FILES,
    cached_folder,
    class_name,
    fetch,
    fetch_file,
    find_index,
    part_names,
    variant,
)
from pdmd.teachers.students.pipeline_students import attach

#: The pipeline classes of diffusers that have a family of their own.
#: A new family is a file and a line here: docs/extend.md.
FAMILIES: dict[str, type[PipelineTeacher]] = {
    "WanPipeline": Wan,
    "WanImageToVideoPipeline": WanI2V,
    "QwenImagePipeline": QwenImage,
    "ZImagePipeline": ZImage,
    "Flux2KleinPipeline": Flux2Klein,
}


def family_of(index: Path, overrides: Mapping[str, Any], spec: str) -> type[PipelineTeacher]:
    """The family of the model `spec`, by its model_index.json and its pdmd.json. Raises UserError if it cannot be a
    teacher.

    A family's own code serves only the call that it was written for. So a pipeline is left to its own loop if the
    settings change that call, and if it has an image encoder, as Wan2.1 for image to video has.
    """
    kind = class_name(index)
    family = FAMILIES.get(kind)
    if family and "call" not in overrides and "image" not in overrides and "image_encoder" not in part_names(index):
        return family
    if pipeline_class(kind) is None:
        refuse_newer(index.parent)
    return stock_family(index, spec)


@dataclass(frozen=True)
class PipelineFiles:
    """A pipeline's folder, its family, and the keys of its pdmd.json together with further overrides."""

    folder: Path
    family: type[PipelineTeacher]
    overrides: dict[str, Any]


def locate(source: ModelSource, overrides: Mapping[str, Any], weights: bool = True) -> PipelineFiles:
    """Find a pipeline's files and its family. A model on the hub is downloaded once its family is known; without
    `weights`, only its small files are. Raises UserError if there is no pipeline, or if it cannot be a teacher."""
    spec, folder = source.name, source.whole()
    index = find_index(folder)
    stated = read_overrides(folder if folder.exists() else fetch(spec, [SETTINGS_FILE]))
    if "base" in stated:
        raise UserError(f"{spec} is a model itself, so its {SETTINGS_FILE} cannot name a base; remove that key")
    family = family_of(index, {**stated, **overrides}, spec)
    hide_bars()
    if not folder.exists():
        with loading(spec, family):
            folder = _download(spec, family) if weights else fetch(spec, SMALL_FILES)
        with suppress(UserError):  # it has the licence
            fetch_file(spec, CARD)
    return PipelineFiles(folder, family, {**stated, **overrides})


def _download(spec: str, family: type[PipelineTeacher]) -> Path:
    """The folder of a pipeline on the hub, with the files that diffusers loads."""
    try:
        return Path(family.pipeline_class.download(spec))
    except Exception:  # diffusers passes on the hub's errors in many kinds
        folder = cached_folder(spec)
        if folder is None or not any(folder.glob("*/*.safetensors")):
            raise
        return folder


@contextmanager
def loading(spec: str, family: type[PipelineTeacher]) -> Iterator[None]:
    """Turn an error in this block into one line. The libraries raise many kinds of errors for a damaged folder."""
    try:
        yield
    except UserError:
        raise
    except Exception as error:
        kind = family.pipeline_class.__name__
        raise UserError(f"cannot load {spec} as a {kind}, try to download it again: {first_line(error)}") from None


def load(
    spec: str,
    guidance: Guidance | None,
    embeddings: Path | None,
    compute: Compute,
    overrides: Mapping[str, Any] | None = None,
) -> PipelineTeacher:
    """Load a teacher by built-in name, folder, file or hub id. A student becomes a teacher with all of its experts.

    `embeddings` is a folder that caches prompt embeddings, and `overrides` are keys as in a pdmd.json. Raises UserError
    if there is no pipeline, if it cannot be a teacher, or if it is damaged.
    """
    base, stated = follow_base(spec)
    source, overrides = find_model(base), {**stated, **(overrides or {})}
    check_device(compute.device)
    if base in SHIPPED:
        check_sums(source.folder / SUMS)
        embeddings = None
    if source.student:
        check_student(source.whole())
    if source.student and source.student.lora:
        teacher = _merged(source, guidance, embeddings, compute, overrides)
    else:
        teacher = _load_pipeline(source, guidance, embeddings, compute, overrides)
    teacher.name, teacher.overrides = Path(spec).name, overrides
    return teacher


def hide_bars() -> None:
    """Hide the loading bars of diffusers and transformers. pdmd shows its own bars for slow work."""
    for library in (diffusers.utils.logging, transformers.utils.logging):
        library.disable_progress_bar()


def _load_pipeline(
    source: ModelSource,
    guidance: Guidance | None,
    embeddings: Path | None,
    compute: Compute,
    overrides: Mapping[str, Any],
) -> PipelineTeacher:
    """The pipeline in a folder or on the hub, with all experts of a student."""
    files, student, dtype = locate(source, overrides), source.student, getattr(torch, compute.dtype)
    folder, family = files.folder, files.family
    with loading(source.name, family):
        pipeline = _read_pipeline(files, dtype, None if embeddings else precision(compute.device))
        settings = family.settings_for(pipeline, files.overrides)
        if guidance is not None:
            settings = replace(settings, guidance=guidance)
        teacher = family(pipeline, Path(source.name).name, folder, settings)
    teacher.spec = source.spec
    if embeddings is not None:
        teacher.embeddings = Embeddings(embeddings, folder, family.encoders, family.conditioning_parts)
    if student:
        teacher.set_experts(_full_experts(teacher, student.expert_count, dtype), student.bounds)
    teacher.run_as(compute)
    return teacher


def _read_pipeline(files: PipelineFiles, dtype: torch.dtype, encoder_dtype: torch.dtype | None) -> Any:
    """A pipeline with its denoisers in `dtype`. Without an `encoder_dtype` its encoders are not loaded."""
    folder, family = files.folder, files.family
    parts = [part for part in part_names(folder / "model_index.json") if part not in family.unused_parts]
    if missing := [part for part in parts if not (folder / part).is_dir()]:
        raise UserError(f"{folder} lacks {', '.join(missing)}, which model_index.json names: download it again")
    if issubclass(family, StockTeacher):
        refuse_pickles(folder, parts)
    given: dict[str, Any] = dict.fromkeys(family.unused_parts)
    for part in family.encoders:
        given[part] = (
            load_encoder(folder, part, encoder_dtype) if encoder_dtype else family.absent_encoder(folder, part)
        )
    dtypes = {family.denoiser: dtype, "transformer_2": dtype, "default": torch.float32}
    weights_variant = variant(*(folder / part for part in parts))
    pipeline = family.pipeline_class.from_pretrained(folder, dtype=dtypes, variant=weights_variant, **given)
    for name, part in pipeline.components.items():
        if isinstance(part, nn.Module) and name not in given:
            check_weights_loaded(part)
    for encoder in family.encoders:
        tokenizer = encoder.replace("text_encoder", "tokenizer")
        follow_tokenizer_file(getattr(pipeline, tokenizer, None), folder / tokenizer)
    return pipeline


def check_weights_loaded(net: nn.Module) -> None:
    """Raises ValueError if weights are missing in a network's files. diffusers leaves such weights on the meta
    device."""
    if lacking := [name for name, p in net.named_parameters() if p.is_meta]:
        raise ValueError(f"{type(net).__name__}: {missing_weights_message(lacking)}")


def _full_experts(teacher: PipelineTeacher, count: int, dtype: torch.dtype) -> list[nn.Module]:
    """The experts in a student's pipeline folder."""
    experts: list[nn.Module] = []
    for name in teacher.expert_names(count):
        net = getattr(teacher.pipeline, name, None)
        if net is None:  # the stock pipeline has no slot for this expert
            try:
                net = type(getattr(teacher.pipeline, teacher.denoiser)).from_pretrained(
                    teacher.folder / name, dtype=dtype
                )
                check_weights_loaded(net)
            except Exception as error:  # diffusers raises many kinds of errors for a damaged folder
                raise UserError(f"cannot load expert {teacher.folder / name}: {first_line(error)}") from None
        experts.append(net.requires_grad_(False).eval())
    return experts


def _merged(
    source: ModelSource,
    guidance: Guidance | None,
    embeddings: Path | None,
    compute: Compute,
    overrides: Mapping[str, Any],
) -> PipelineTeacher:
    """Load a LoRA student as a teacher. Its adapters are merged into copies of the base in float32."""
    base, adapted = load_experts(source, Compute(), embeddings)
    assert source.student
    experts = [in_dtype(plain(net), getattr(torch, compute.dtype)) for net in adapted]
    setattr(base.pipeline, base.denoiser, experts[0])  # frees the base's networks
    if getattr(base.pipeline, "transformer_2", None) is not None:
        base.pipeline.transformer_2 = experts[-1]
    teacher = base.as_student(source.student, Path(source.name).name, source.whole(), overrides)
    teacher.spec, teacher.embeddings = source.spec, base.embeddings
    if guidance is not None:
        teacher.guidance = guidance
    teacher.set_experts(experts, source.student.bounds)
    teacher.run_as(compute)
    return teacher


def load_experts(
    source: ModelSource, compute: Compute, embeddings: Path | None = None
) -> tuple[PipelineTeacher, list[nn.Module]]:
    """The pipeline and the experts of a student. The caller must have verified its checksums. LoRA files become
    adapters on the teacher that they were trained on."""
    student, folder = source.student, source.whole()
    assert student
    if student.lora:
        try:
            teacher = load(student.lora.base, None, embeddings, compute, recorded_overrides(student))
        except UserError as error:
            raise UserError(f"{source.folder} needs its base, named in {STUDENT_FILE}: {error}") from None
        teacher.recall(student, folder)
        experts = attach(teacher, folder, student)
        teacher.fine_tune = student.teacher.get("fine_tune")
    else:
        teacher = _load_pipeline(source, None, embeddings, compute, {})
        experts = teacher.experts
    return teacher, experts
