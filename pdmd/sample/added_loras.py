"""Decides which networks get a LoRA that the user adds on top of a student, and refuses mistakes.

A student may have several networks, or "experts", which each take some of its steps. Usually every expert gets every
file. The exception is a student of a model with two transformers, such as Wan2.2-A14B, because LoRAs for that model
come in pairs (teachers/adapters/lora_routing.py):

    --lora style.safetensors                             every expert gets the file
    --lora high.safetensors --lora low.safetensors       each expert gets the file for the transformer it descends from

`added_loras` makes that decision before any weights are loaded. Its `source` describes the model's files:

source.without_alias  the model itself, if the user has named a settings file (pdmd.json) that only points to it
source.student        what the training has recorded about a student; None for a model that pdmd has not trained
source.base           the model underneath a student that is itself a LoRA
source.teacher_of     set if the model is loaded as a student's teacher, to compare the two. It gets the files by the
                      same rules, but the messages that its student has printed are not repeated
"""

from collections.abc import Sequence
from pathlib import Path

from pdmd.errors import OptionError, UserError
from pdmd.io.checksums import cached_sha256
from pdmd.io.console.once import log_once_per_command
from pdmd.plan import expert_at
from pdmd.teachers.adapters.lora_routing import (
    as_sampling_options,
    is_file_of_expert,
    is_half_of_pair,
    receivers,
    report_routing,
)
from pdmd.teachers.adapters.student_header import TRANSFORMERS, distilled_with
from pdmd.teachers.sources.lora_files import Loras, local_lora_file
from pdmd.teachers.sources.model_files import TEACHER_BOUNDS
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.public_students import is_named_as_few_step_lora
from pdmd.teachers.sources.sampling import Origin
from pdmd.train.students.training_teacher import training_teacher

LEAVE_OUT = "leave it out, or state a --lora-strength to apply it anyway"


def added_loras(source: ModelSource, loras: Loras) -> Loras:
    """Return the LoRAs to add to a model. For pairs, the result also says which transformer each network is from.

    Raises UserError if the files must be pairs, and are not.
    """
    model, files = source.without_alias, loras.files
    may_be_pairs = len(files) > 1 or any(map(is_half_of_pair, files))
    transformer_of_expert = _transformers_of(source) if may_be_pairs else ()
    _check_no_repeats(source, files, len(TRANSFORMERS) if transformer_of_expert else 1)
    if not transformer_of_expert:  # the usual case: every expert gets every file
        if len(files) > 1 and not source.teacher_of:
            log_once_per_command(f"every expert of {source.name} gets {_names(files)}")
        return loras
    routes = receivers(files, len(TRANSFORMERS), source.name)
    only_for_low_noise = [file for file, transformers in zip(files, routes, strict=True) if 0 not in transformers]
    if only_for_low_noise and not any(transformer_of_expert):
        problem = f"{source.name} has no expert from the transformer for low noise"
        log_once_per_command(f"{problem}, so {', '.join(only_for_low_noise)} is unused")
    if not source.teacher_of:  # a teacher gets the files as its student does
        report_routing(source, loras, as_sampling_options)
    if not only_for_low_noise:  # every expert gets the single file
        return loras
    # A LoRA student's experts are adapters on its base's networks, so the files are merged into those networks.
    has_adapters = source.is_sampled_as_student and model.student and model.student.lora
    return Loras(files, loras.strength, _transformers_of(model.base) if has_adapters else transformer_of_expert)


def _transformers_of(source: ModelSource) -> list[int]:
    """Return the transformer that each expert descends from: 0 for high noise, and 1 for low noise.

    For example, [0, 0, 1] says that the first two of three experts come from the transformer for high noise. The list
    is empty if the original model has only one transformer.
    """
    model = source.without_alias
    student = model.student
    if not student:
        return [0, 1] if TRANSFORMERS[1] in model.files.parts else []
    if student.lora:
        of_base = _transformers_of(model.base)
        base_expert_of_expert = student.lora.on
        return [of_base[index] for index in base_expert_of_expert] if of_base else []

    # A fully fine-tuned expert descends from the transformer that handles its noise levels.
    bounds = _bounds_of_base(source)
    if not bounds:
        return []
    # As in training, the first expert counts as pure noise, and any other as the middle of its range of noise levels.
    edges = [*student.bounds, student.grid[-1]]  # the levels between the experts, and the level where sampling ends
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
    if TEACHER_BOUNDS in student.teacher:  # the training has recorded the level
        return list(student.teacher[TEACHER_BOUNDS])
    if "boundary_ratio" not in model.files.index:  # its class of pipeline has no second transformer
        return []
    # The student of a student has no such record. So ask its teacher.
    try:
        return _bounds_of_base(training_teacher(model))
    except UserError as error:
        # The teacher cannot be found. A list of guidance scales shows that it had two transformers.
        if isinstance(student.teacher.get("guidance"), list):
            return student.bounds[:1]
        if any(map(is_half_of_pair, source.loras)):
            raise UserError(
                f"only the teacher of {model.name} shows whether it takes LoRAs in pairs: {error}"
            ) from error
        return []


# Telling the user


def _names(files: Sequence[str]) -> str:
    return " + ".join(files)


def report_own_loras(source: ModelSource, loras: Loras) -> None:
    """Say which network gets which of the files that are merged into a pipeline, if it has several networks.

    The pipeline may be a student that a pdmd.json names as its base. Its experts then take the files in turn.
    """
    model, files = source.without_alias, loras.files
    if not files or source.teacher_of:
        return
    expert_count = model.student.expert_count if model.student else 1
    takes_pairs = _transformers_of(model) == [0, 1]
    _check_no_repeats(source, files, len(TRANSFORMERS) if takes_pairs else expert_count)
    if takes_pairs:
        report_routing(source, loras, as_sampling_options)
    elif expert_count > 1 and len(files) % expert_count == 0:
        shares = [f"expert {k + 1} gets {_names(files[k::expert_count])}" for k in range(expert_count)]
        log_once_per_command(f"the experts of {source.name} take its LoRAs in turn: {', and '.join(shares)}")


# Refusals. A user who means what they refuse says so by stating a strength.


def is_meant(source: ModelSource) -> bool:
    """Return whether the model's LoRAs need no checks: the user has stated their strength, or they are a teacher's."""
    return "lora_strength" in source.options or bool(source.teacher_of)


def check_loras(source: ModelSource) -> None:
    """Raise UserError for a LoRA that the model has already, that distils it a second time, or that changes nothing.

    Only the files on the disk are read.
    """
    if not source.loras or is_meant(source):
        return
    from pdmd.teachers.adapters.fine_tune import changes_nothing  # loads diffusers

    files = [file for file in map(local_lora_file, source.loras) if file]
    for name in source.loras:
        file = local_lora_file(name)
        if file and (student := distilled_with(file, source, files)):
            raise OptionError(f"{student} was distilled with {name}, so it has that LoRA already; {LEAVE_OUT}")
        if file and not is_file_of_expert(name) and changes_nothing(file, source.name):
            raise OptionError(f"{name} changes nothing, since its update is zero in every layer; {LEAVE_OUT}")
    for name in _second_distillations(source):
        what = "is the LoRA of a student" if is_file_of_expert(name) else "seems to be a few-step LoRA"
        raise OptionError(f"{name} {what}, but {source.name} is distilled already; {LEAVE_OUT}")


def _second_distillations(source: ModelSource) -> list[str]:
    """Return the few-step LoRAs that are applied to a model that is distilled already.

    Such a model is a student, or a pipeline with a few-step LoRA of its own, as lightx2v/Wan2.2-Lightning is.
    """
    model = source.without_alias
    base = "" if model.student else Path(model.name).name
    few_step = [name for name in source.loras if is_named_as_few_step_lora(name, base) or is_file_of_expert(name)]
    if source.is_distilled:
        return few_step
    added = [name for name in few_step if name in source.sampling.by(Origin.OPTIONS).lora]
    has_own_few_step_lora = len(added) < len(few_step)
    return added if has_own_few_step_lora else []


def _check_no_repeats(source: ModelSource, files: Sequence[str], network_count: int) -> None:
    """Raise UserError if one of the networks, which take the files in turn, would get the same LoRA twice."""
    if is_meant(source) or len(files) % network_count or len(files) == network_count:
        return
    seen = set()
    for index, name in enumerate(files):
        file = local_lora_file(name)
        network_and_lora = index % network_count, cached_sha256(file) if file else name
        if network_and_lora in seen:
            raise OptionError(f"{source.name} would get {name} twice; {LEAVE_OUT}")
        seen.add(network_and_lora)
