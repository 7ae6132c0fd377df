"""Decides which networks get a LoRA that is added on top of a student, such as a style.

The student's teacher gets it by the same rules, so that the two can be compared. A single file goes to every network.
Several files do too, unless the model descends from a base with two transformers, such as Wan2.2-A14B. They are then
pairs, and each network gets the files for the transformer that it descends from.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from pdmd.errors import OptionError, UserError
from pdmd.io.checksums import cached_sha256
from pdmd.io.once import warn_once_per_command
from pdmd.plan import expert_at
from pdmd.teachers.sources.model_files import TEACHER_BOUNDS
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.recorded_loras import RecordedLoras
from pdmd.teachers.sources.sampling import Loras, local_lora_file
from pdmd.teachers.sources.student_header import TRANSFORMERS
from pdmd.train.origin import origin_of


def added_loras(source: ModelSource, loras: Loras) -> Loras:
    """Return how to add these LoRAs to a model. Raises UserError if they must be pairs, and are not."""
    model, files = source.without_alias, loras.files
    _warn_if_included(model, files)
    if len(files) == 1:
        _warn_if_half_of_pair(model, files[0])
    transformer_of_expert = _transformers_of(model) if len(files) > 1 else ()
    if not transformer_of_expert:
        return loras
    if len(files) % len(TRANSFORMERS):
        raise OptionError(
            f"{source.name} comes from two transformers and got {len(files)} LoRA files; give pairs, each with the "
            "file for high noise first, or one file for both"
        )
    if not any(transformer_of_expert):
        unused = ", ".join(files[1::2])
        warn_once_per_command(f"{source.name} has no expert from the transformer for low noise, so {unused} is unused")
    has_adapters = source.is_sampled_as_student and model.student and model.student.lora
    return Loras(files, loras.strength, _transformers_of(model.base) if has_adapters else transformer_of_expert)


def _transformers_of(source: ModelSource) -> list[int]:
    """Return for each expert the index of the transformer that it descends from; empty if the base has only one."""
    model = source.without_alias
    student = model.student
    if not student:
        return [0, 1] if TRANSFORMERS[1] in model.files.parts else []
    if student.lora:
        of_base = _transformers_of(model.base)
        return [of_base[index] for index in student.lora.on] if of_base else []
    bounds = _bounds_of_base(model)
    if not bounds:
        return []
    # As in `Plan.level`, the first expert counts as pure noise, and any other as the middle of its noise levels.
    edges = [*student.bounds, student.grid[-1]]
    levels = [1.0, *((edges[k] + edges[k + 1]) / 2 for k in range(len(student.bounds)))]
    return [expert_at(level, bounds) for level in levels]


def _bounds_of_base(source: ModelSource) -> Sequence[float]:
    """Return the noise level between the two transformers that a model descends from; empty if there was only one."""
    model = source.without_alias
    student = model.student
    if not student:
        boundary = model.files.options.get("boundary_ratio")
        return [boundary] if boundary and TRANSFORMERS[1] in model.files.parts else []
    if student.lora:
        return _bounds_of_base(model.base)
    if TEACHER_BOUNDS in student.teacher:
        return list(student.teacher[TEACHER_BOUNDS])
    if "boundary_ratio" not in model.files.index:  # its class of pipeline has no second transformer
        return []
    # A student of an earlier release has no record, nor has the student of a student. So ask its teacher.
    try:
        return _bounds_of_base(origin_of(model))
    except UserError as error:
        has_two_scales = isinstance(student.teacher.get("guidance"), list)
        if not has_two_scales:
            warn_once_per_command(f"every expert gets all LoRA files, even if they are pairs for Wan2.2: {error}")
        return student.bounds[:1] if has_two_scales else []


def _warn_if_half_of_pair(model: ModelSource, file: str) -> None:
    from pdmd.teachers.fine_tune import experts_in_name  # loads diffusers

    if len(experts_in_name(Path(file))) == 1 and _transformers_of(model):
        warn_once_per_command(f"{file} goes to every expert; if it is half of a pair, give both files, as HIGH, LOW")


def _warn_if_included(model: ModelSource, files: Sequence[str]) -> None:
    """Warn of a file that the student has learnt already, because it was merged into its teacher."""
    recorded = RecordedLoras.of(model.student.teacher) if model.student else None
    if not (recorded and files):
        return
    for name in files:
        file = local_lora_file(name)
        if file and cached_sha256(file) in recorded.checksums:
            warn_once_per_command(
                f"{model.name} was distilled with {name}, so it now has it twice; leave out that LoRA"
            )
