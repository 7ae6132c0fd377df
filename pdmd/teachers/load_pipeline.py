"""Loads pipelines: model_index.json names the class, and FAMILIES has a teacher for each class."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import diffusers
import torch
import transformers
from torch import nn

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import SUMS, check_student, check_sums
from pdmd.teachers.families.flux2_klein import Flux2Klein
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.qwen_image import QwenImage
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
from pdmd.teachers.sources.model_files import SETTINGS_FILE, STUDENT_FILE, read_settings, refuse_newer
from pdmd.teachers.sources.names import SHIPPED, UNET_PIPELINES, ModelSource, find_model
from pdmd.teachers.sources.pipeline_folder import class_name, fetch, find_index, part_names, variant
from pdmd.teachers.students.pipeline_students import attach, expert_names, student_settings

#: The teacher for each pipeline class of diffusers. A new family is a file and a line here: docs/extend.md.
FAMILIES: dict[str, type[PipelineTeacher]] = {
    "WanPipeline": Wan,
    "WanImageToVideoPipeline": WanI2V,
    "QwenImagePipeline": QwenImage,
    "ZImagePipeline": ZImage,
    "Flux2KleinPipeline": Flux2Klein,
}


def family_of(kind: str, spec: str) -> type[PipelineTeacher]:
    """The family of the model `spec`, by its pipeline's class. Raises UserError if there is none."""
    if kind not in FAMILIES:
        raise UserError(
            f"{spec} is a {kind}, which is not supported; pdmd supports {', '.join([*FAMILIES, *UNET_PIPELINES])}; "
            "docs/extend.md says how to add one"
        )
    return FAMILIES[kind]


def load(spec: str, guidance: Guidance | None, embeddings: Path | None, compute: Compute) -> PipelineTeacher:
    """Load a teacher by built-in name, folder or hub id. A student is loaded as a teacher with all of its experts.

    `embeddings` is a folder that caches prompt embeddings. Raises UserError if there is no pipeline, if its family is
    unknown, or if it is damaged.
    """
    source = find_model(spec)
    check_device(compute.device)
    if spec in SHIPPED:
        check_sums(source.folder / SUMS)
        embeddings = None
    if source.student:
        check_student(source.whole())
        if source.student.lora:
            return _merged(source, guidance, embeddings, compute)
    return _load_pipeline(source, guidance, embeddings, compute)


def hide_bars() -> None:
    """Hide the loading bars of diffusers and transformers. pdmd shows its own bars for slow work."""
    for library in (diffusers.utils.logging, transformers.utils.logging):
        library.disable_progress_bar()


def _load_pipeline(
    source: ModelSource, guidance: Guidance | None, embeddings: Path | None, compute: Compute
) -> PipelineTeacher:
    """The pipeline in a folder or on the hub, with all experts of a student."""
    spec, folder, student = source.name, source.whole(), source.student
    index = find_index(folder)
    pipeline_name = class_name(index)
    if pipeline_name not in FAMILIES:
        refuse_newer(index.parent)
    family, parts = family_of(pipeline_name, spec), part_names(index)
    hide_bars()
    dtype = getattr(torch, compute.dtype)
    dtypes = {"transformer": dtype, "transformer_2": dtype, "default": torch.float32}
    try:
        if not folder.exists():
            folder = Path(family.pipeline_class.download(spec))
            fetch(spec, [SETTINGS_FILE])  # diffusers fetches its own files only
        if missing := [part for part in parts if not (folder / part).is_dir()]:
            raise UserError(f"{folder} lacks {', '.join(missing)}, which model_index.json names: download it again")
        encoder_dtype = precision(compute.device)
        encoders = {part: None if embeddings else load_encoder(folder, part, encoder_dtype) for part in family.encoders}
        weights_variant = variant(*(folder / part for part in parts))
        pipeline = family.pipeline_class.from_pretrained(folder, dtype=dtypes, variant=weights_variant, **encoders)
        for part in pipeline.components.values():
            if isinstance(part, nn.Module):
                check_weights_loaded(part)
        for tokenizer in (part.replace("text_encoder", "tokenizer") for part in family.encoders):
            follow_tokenizer_file(getattr(pipeline, tokenizer), folder / tokenizer)
        settings = read_settings(folder, family.defaults(pipeline))
        if guidance is not None:
            settings = replace(settings, guidance=guidance)
        teacher = family(pipeline, Path(spec).name, folder, settings)
    except UserError:
        raise
    except Exception as error:  # the libraries raise many kinds of errors for a damaged folder
        reason = first_line(error)
        raise UserError(f"cannot load {spec} as a {pipeline_name}, try to download it again: {reason}") from None
    teacher.spec = source.spec
    if embeddings is not None:
        teacher.embeddings = Embeddings(embeddings, folder, family.encoders)
    if student:
        teacher.set_experts(_full_experts(teacher, student.expert_count, dtype), student.bounds)
    teacher.run_as(compute)
    return teacher


def check_weights_loaded(net: nn.Module) -> None:
    """Raises ValueError if weights are missing in a network's files. diffusers leaves such weights on the meta
    device."""
    if lacking := [name for name, p in net.named_parameters() if p.is_meta]:
        raise ValueError(f"{type(net).__name__}: {missing_weights_message(lacking)}")


def _full_experts(teacher: PipelineTeacher, count: int, dtype: torch.dtype) -> list[nn.Module]:
    """The experts in a student's pipeline folder."""
    experts: list[nn.Module] = []
    for name in expert_names(count):
        net = getattr(teacher.pipeline, name, None)
        if net is None:  # the stock pipeline has no slot for this expert
            try:
                net = type(teacher.pipeline.transformer).from_pretrained(teacher.folder / name, dtype=dtype)
                check_weights_loaded(net)
            except Exception as error:  # diffusers raises many kinds of errors for a damaged folder
                raise UserError(f"cannot load expert {teacher.folder / name}: {first_line(error)}") from None
        experts.append(net.requires_grad_(False).eval())
    return experts


def _merged(
    source: ModelSource, guidance: Guidance | None, embeddings: Path | None, compute: Compute
) -> PipelineTeacher:
    """Load a LoRA student as a teacher. Its adapters are merged into copies of the base in float32."""
    base, adapted = load_experts(source, Compute(), embeddings)
    assert source.student
    experts = [in_dtype(plain(net), getattr(torch, compute.dtype)) for net in adapted]
    base.pipeline.transformer = experts[0]  # frees the base's transformers
    if getattr(base.pipeline, "transformer_2", None) is not None:
        base.pipeline.transformer_2 = experts[-1]
    settings = student_settings(base.settings, source.student.grid)
    teacher = type(base)(base.pipeline, Path(source.name).name, source.whole(), settings)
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
            teacher = load(student.lora.base, None, embeddings, compute)
        except UserError as error:
            raise UserError(f"{source.folder} needs its base, named in {STUDENT_FILE}: {error}") from None
        experts = attach(teacher, folder, student)
        teacher.fine_tune = student.teacher.get("fine_tune")
    else:
        teacher = _load_pipeline(source, None, embeddings, compute)
        experts = teacher.experts
    return teacher, experts
