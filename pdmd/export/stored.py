"""Reads a stored student without loading its weights, so that an export needs little memory."""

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
from pdmd.teachers.students.pipeline_students import check_base, read_lora, student_settings

#: What reading a damaged file raises.
ERRORS = (SafetensorError, KeyError, ValueError, TypeError, RuntimeError)
#: The files of a pipeline that are not weights.
SMALL_FILES = ["*.json", "*/*.json", "*/*.txt", "*/*.model", "*/*.jinja"]


@dataclass(frozen=True)
class Export:
    """A prepared export. `write` writes the student into a folder; `memory` and `disk` are the bytes that it needs."""

    write: Callable[[Path], None]
    memory: float
    disk: float


def base_of(source: ModelSource, whole: bool = True) -> PipelineTeacher:
    """A LoRA student's base model, without weights. Raises UserError if the base is gone. With `whole`, all of its
    files are downloaded, and a base that has changed is refused too."""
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
    """A model as a teacher whose networks have no weights, which is enough to write a student's files.

    Unless `whole` is set, only the small files of a model on the hub are downloaded. Raises UserError if the files
    cannot be read.
    """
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
                folder = Path(family.pipeline_class.download(source.name)) if whole else fetch(source.name, SMALL_FILES)
            parts = {part: entry for part, entry in parse_json(index.read_bytes()).items() if isinstance(entry, list)}
            networks = {part: empty_network(folder / part) for part, entry in parts.items() if _is_network(*entry)}
            pipeline = family.pipeline_class.from_pretrained(folder, **networks, **dict.fromkeys(family.encoders))
            teacher = family(pipeline, Path(source.name).name, folder, read_settings(folder, family.defaults(pipeline)))
        except UserError:
            raise
        except Exception as error:  # the libraries raise many kinds of errors for a damaged folder
            raise UserError(f"cannot read {source.name}: {first_line(error)}") from None
    teacher.spec = source.spec
    if student:
        teacher.set_experts([teacher.pipeline.transformer] * student.expert_count, student.bounds)
    return teacher


def _is_network(library: str | None, name: str | None) -> bool:
    kind = getattr(diffusers, str(name), None)
    return library == "diffusers" and isinstance(kind, type) and issubclass(kind, diffusers.ModelMixin)


def empty_network(folder: Path) -> Any:
    """A diffusers network on the meta device, built from the configuration in a folder."""
    config = parse_json((folder / "config.json").read_bytes())
    if not _is_network("diffusers", config["_class_name"]):
        raise ValueError(f"{folder} holds no network of diffusers")
    with torch.device("meta"):
        return getattr(diffusers, config["_class_name"]).from_config(config)


def read_change(file: Path, parameters: Mapping[str, Tensor]) -> FineTune:
    """What a student's LoRA file changes in a transformer with these `parameters`. Raises UserError if the file does
    not fit."""
    try:
        change = read_lora(file, parameters)
        for layer, (a, b) in change.factors.items():
            if parameters[f"{layer}.weight"].shape != (len(b), a.shape[1]):
                raise ValueError(f"its layer {layer} has a different size")
        for name, x in change.others.items():
            if parameters[name].shape != x.shape:
                raise ValueError(f"its {name} has a different size")
    except KeyError as error:
        raise UserError(f"cannot load {file}: it does not fit its base, which has no {error}") from None
    except ERRORS as error:
        raise UserError(f"cannot load {file}: {first_line(error)}") from None
    return change
