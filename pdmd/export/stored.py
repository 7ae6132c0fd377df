"""Reads a stored student without loading its weights, which is all that an export needs to know."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import diffusers
import torch
from safetensors import SafetensorError
from torch import Tensor

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import check_student
from pdmd.io.files import parse_json
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.load_pipeline import family_of, hide_bars
from pdmd.teachers.runtime.lora import FineTune
from pdmd.teachers.sources.model_files import STUDENT_FILE, read_settings
from pdmd.teachers.sources.names import ModelSource, find_model
from pdmd.teachers.sources.pipeline_folder import class_name, fetch, find_index
from pdmd.teachers.students.pipeline_students import (
    check_base,
    read_lora,
    student_settings,
)

#: What reading a damaged file raises.
ERRORS = (SafetensorError, KeyError, ValueError, TypeError, RuntimeError)
#: The files of a pipeline that are not weights.
SMALL = ["*.json", "*/*.json", "*/*.txt", "*/*.model", "*/*.jinja"]


@dataclass(frozen=True)
class Export:
    """`write` writes a student into a folder. It takes so many bytes of `memory`, and of `disk`."""

    write: Callable[[Path], None]
    memory: float
    disk: float


def base_of(source: ModelSource, whole: bool = True) -> PipelineTeacher:
    """The model that a LoRA student's files fit. Raises UserError if it is gone or, if `whole`, if it has changed."""
    student = source.student
    assert student
    assert student.lora
    try:
        base = find_model(student.lora.base)
        if base.student and whole:
            check_student(base.whole())
        teacher = without_weights(base, whole)
    except UserError as error:
        raise UserError(f"{source.folder} needs its base, named in {STUDENT_FILE}: {error}") from None
    if whole:
        check_base(teacher, source.folder, student)
    teacher.fine_tune = student.teacher.get("fine_tune")
    return teacher


def without_weights(source: ModelSource, whole: bool = True) -> PipelineTeacher:
    """A model as a teacher whose networks have no weights: it knows all that the files of its students say. Unless
    `whole`, only small files of a model on the hub are fetched. Raises UserError if they cannot be read."""
    student = source.student
    if student and student.lora:
        base = base_of(source, whole)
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
            networks = {part: empty_network(folder / part) for part, named in parts.items() if _is_network(*named)}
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


def empty_network(folder: Path) -> Any:
    """A network of diffusers' without its weights."""
    config = parse_json((folder / "config.json").read_bytes())
    if not _is_network("diffusers", config["_class_name"]):
        raise ValueError(f"{folder} holds no network of diffusers")
    with torch.device("meta"):
        return getattr(diffusers, config["_class_name"]).from_config(config)


def read_change(file: Path, own: Mapping[str, Tensor]) -> FineTune:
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
