"""Reads a stored student for an export without loading its weights, so that the export needs little memory.

To write a student's files, pdmd needs a `PipelineTeacher`, its wrapper of a diffusers pipeline, but only for the
settings and for the names and shapes of the weights. `without_weights` builds that object on torch's meta device. For a
LoRA student, `base_of` builds it from the "base", the model that the adapters apply to. A student's "experts" are its
networks, which each take some of its steps.

The LoRA files themselves are small. `read_change` reads one as a `FineTune`: low-rank factors and dense differences.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from safetensors import SafetensorError
from torch import Tensor

from pdmd.errors import UserError, first_line
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.load_pipeline import empty_teacher, family_of
from pdmd.teachers.runtime.lora import FineTune
from pdmd.teachers.sources.model_files import recorded_overrides
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.spec import ModelSpec
from pdmd.teachers.students.pipeline_students import check_base, check_configuration, read_lora

#: What reading a damaged file raises.
READ_ERRORS = (SafetensorError, KeyError, ValueError, TypeError, RuntimeError)


def without_weights(spec: ModelSpec, download_weights: bool = True) -> PipelineTeacher:
    """Return a model as a teacher whose networks have no weights. That is enough to write a student's files.

    Without `download_weights`, only the small files of a model on the hub are downloaded. Raises UserError if the files
    cannot be read.
    """
    source, overrides = spec.source.without_alias.unpacked(), spec.overrides
    student = source.student
    if student and student.lora:
        teacher = base_of(source, download_weights).as_student(source, overrides)
    else:
        teacher = empty_teacher(source, family_of(source, overrides), overrides)
    if download_weights:
        source.downloaded()  # fetches the files of the weights, but does not load them
    if student:  # one empty network stands in for each of the student's experts
        teacher.set_experts([teacher.experts[0]] * student.expert_count, student.bounds)
    return teacher


def base_of(source: ModelSource, download_weights: bool = True) -> PipelineTeacher:
    """Return a LoRA student's base model, without loading its weights. Raises UserError if the base is gone.

    With `download_weights`, all of the base's files are downloaded, and a base that has changed since the training is
    refused too.
    """
    student = source.student
    assert student
    assert student.lora
    teacher = without_weights(ModelSpec.of(source.base, recorded_overrides(student)), download_weights)
    if download_weights:
        check_base(teacher, source.folder, student)
        check_configuration(teacher, source.folder, student)
    # Restore from the student's folder what was known about the base in training. This copy of the base may lack the
    # model card that states its licence, so the student's card is consulted too.
    teacher.card_folders.append(source.folder)
    teacher.fine_tune = student.teacher.get("fine_tune")  # the record of any LoRAs that were merged into the teacher
    teacher.restore_from_student(student, source.folder)
    return teacher


def read_changes(source: ModelSource, base: PipelineTeacher) -> list[FineTune]:
    """Return what each file of a LoRA student changes in its `base`.

    A file may hold more than low-rank factors: dense differences, and changes to text encoders. These decide whether
    other programs can load the file, so they are also noted in `base.merged`, as in training.
    """
    assert source.student
    lora = source.student.lora
    assert lora
    changes = [read_change(source.folder / file, base.experts[0].state_dict()) for file in lora.files]
    base.merged = [FineTune({}, {}) for _ in base.experts]
    for transformer, change in zip(lora.on, changes, strict=True):
        base.merged[transformer] = replace(change, factors={})
    return changes


def read_change(file: Path, parameters: Mapping[str, Tensor]) -> FineTune:
    """Return what a student's LoRA file changes in a transformer that has these `parameters`.

    Raises UserError if the file cannot be read, or does not fit the transformer.
    """
    try:
        change = read_lora(file, parameters)
        for layer, (a, b) in change.factors.items():
            if parameters[f"{layer}.weight"].shape != (len(b), *a.shape[1:]):
                raise ValueError(f"its layer {layer} has a different size")
        for name, x in change.dense.items():
            if parameters[name].shape != x.shape:
                raise ValueError(f"its {name} has a different size")
    except KeyError as error:
        raise UserError(f"cannot load {file}: it does not fit its base, which has no {error}") from error
    except READ_ERRORS as error:
        raise UserError(f"cannot load {file}: {first_line(error)}") from error
    return change


@dataclass(frozen=True)
class Export:
    """A prepared export. `write` writes the student into a folder; `memory` and `disk` are the bytes that it needs."""

    write: Callable[[Path], None]
    memory: float
    disk: float
