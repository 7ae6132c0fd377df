"""Checks that a run's settings suit its teacher, and adapts the settings that the teacher decides.

A run calls `check_samples` and `fit_to_teacher` once the teacher is loaded. `pdmd train --dry-run` loads no weights, so
it calls `check_without_weights`, which makes the same checks as far as the teacher's configuration files allow. A run
checks its guidance and its settings for speed and memory in that way too, in `check_before_loading`.

    grid     the noise levels at which the student takes its steps
    context  the number of processes that share the tokens of one sample (context parallelism)
    family   the class that runs a kind of teacher. Some, such as Wan, have their own code in pdmd. Any other pipeline
             is run through diffusers' own call, and `teacher.proof` then says that both were found to agree
"""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import torch

from pdmd.config import Config
from pdmd.distributed.sharding import check_heads
from pdmd.errors import UserError, print_message
from pdmd.io.console.once import log_once_per_command
from pdmd.io.prompt_files.prompt_file import Log
from pdmd.teachers import PIPELINE, Teacher
from pdmd.teachers.adapters.lora_routing import as_training_options, report_routing
from pdmd.teachers.frame_rate import frame_rate_warning
from pdmd.teachers.load import check_sampling_keys
from pdmd.teachers.optional_inputs import empty_inputs_note
from pdmd.teachers.sources.download import check_own_files
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.lora_files import Loras, is_on_disk, lora_paths
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.name_checks import check_name
from pdmd.teachers.sources.run_layout import names_checkpoint
from pdmd.teachers.sources.sampling import uses_guidance
from pdmd.train.data.batches import frame_counts, teachers_at_sizes
from pdmd.train.data.prompt_images import Cropped, ImageFiles, check_aspect_ratio
from pdmd.train.data.sizes import has_own_code
from pdmd.train.data.training_prompts import prompts_of
from pdmd.train.preparing.experts import on_teachers_experts
from pdmd.train.students.training_teacher import with_loras_of_start
from pdmd.train.task import teacher_spec

if TYPE_CHECKING:  # it loads diffusers
    from pdmd.teachers.families.pipeline import PipelineTeacher


def fit_to_teacher(config: Config, teacher: Teacher) -> Config:
    """Return the configuration with its grid and its networks adapted to the teacher's noise levels and experts.

    Raises UserError if the teacher cannot have such a student.
    """
    config = on_teachers_experts(on_teachers_grid(config, teacher), teacher.bounds)
    teacher.check_student(config.plan().grid, lora="lora" in (config.student, config.fake))
    return config


def on_teachers_grid(config: Config, teacher: Teacher) -> Config:
    """Return the configuration with a grid at which the teacher's pipeline can sample a student.

    The distillation method proposes a grid. Usually the pipeline accepts it, and the setting `grid` is left empty.
    Otherwise `grid` gets the pipeline's noise levels. Raises UserError if the user has set `grid` to anything else.
    """
    method_grid = replace(config, grid=()).plan().grid
    teacher_grid = teacher.student_grid(method_grid)
    if config.grid and not torch.allclose(torch.tensor(config.grid), torch.tensor(teacher_grid)):
        raise UserError(f"teacher {teacher.name} cannot have a student at the noise levels of grid; leave it out")
    return replace(config, grid=() if teacher_grid == method_grid else teacher_grid)


def check_samples(config: Config, teacher: Teacher) -> None:
    """Raise UserError unless the teacher can make samples of the run's sizes and length.

    With context parallelism, the processes must also be able to share the tokens and the attention heads.
    """
    lengths = frame_counts(config, teacher)
    is_context_parallel = config.context > 1
    for sized_teacher in teachers_at_sizes(config, teacher):
        sized_teacher.shape(sized_teacher.frames)  # raises for a size or a length that the teacher cannot make
        if is_context_parallel:
            check_tokens(sized_teacher, config, lengths)
    if is_context_parallel:
        for net in teacher.experts:
            check_heads(net, config.context)


def check_tokens(teacher: Teacher, config: Config, lengths: Iterable[int]) -> None:
    """Raise UserError if `context` processes cannot share the tokens of clips of these `lengths`, in frames."""
    if config.compile:
        raise UserError("context does not work with compile; leave one of them out")
    for frames in lengths:
        tokens = teacher.tokens(frames)
        if tokens is None:
            raise UserError(
                f"context = {config.context}: teacher {teacher.name} cannot split its tokens over processes"
            )
        if tokens % config.context:
            raise UserError(f"context = {config.context} does not divide the {tokens} tokens of a sample")


def check_steps(config: Config, teacher: Teacher) -> None:
    """Raise UserError if the student would be slower than its teacher. Other trainers count updates in `steps`."""
    if config.steps > max(teacher.steps, Config.steps):
        raise UserError(
            f"steps={config.steps} would give the student more sampling steps than its teacher's {teacher.steps}; for "
            "that many updates, set generator_steps, or else give the teacher more steps (docs/models.md#pdmdjson)"
        )


def unchecked_family_warning(teacher: Teacher) -> str:
    """Return a warning if the teacher's family was never compared with its pipeline, or else an empty string."""
    if teacher.kind != PIPELINE or teacher.proof:
        return ""
    family = type(teacher)
    if vars(family).get("matches_pipeline"):  # not inherited, since a subclass may compute another velocity
        return ""
    return (
        f"the family {family.__name__} is not checked against its pipeline, so pdmd may distil another model than your "
        "teacher; compare their latents, then set matches_pipeline = True in the class (docs/extend.md)"
    )


def check_without_weights(source: ModelSource, config: Config, has_begun: bool, warn: Log) -> PipelineTeacher:
    """Raise UserError for what training would refuse, as far as the pipeline's configuration files show it.

    Returns the run's teacher, without weights. If the run `has_begun`, its prompts and its `start_from` were accepted
    then, and are not checked again.
    """
    from pdmd.teachers.adapters.fine_tune import check_fit, report_planned  # loads diffusers
    from pdmd.teachers.students.pipeline_start import route_files

    # Build the teacher without its weights, and check the sizes, the noise levels and the LoRA files against it.
    check_sampling_keys(source)
    teacher = _teacher_without_weights(source, config)
    check_aspect_ratio(config, teacher)
    if warning := frame_rate_warning(source, config.frames):
        warn(warning)
    _check_guidance(source, teacher)
    _check_compute(source, config, teacher)
    if has_own_code(source):  # any other pipeline shows its sizes and noise levels only when it runs
        check_samples(config, teacher)
        fit_to_teacher(config, teacher)  # only for its errors
        if warning := unchecked_family_warning(teacher):
            warn(warning)
        check_fit(teacher.pipeline, teacher.experts, config.lora_files, teacher.name)

    # Check the student to start from, say what the LoRA files will change, and check the prompts.
    if not has_begun:
        _check_start(config)
        if Path(config.start_from).is_dir():  # a model on the hub is not examined
            source = with_loras_of_start(source, config)
        elif config.start_from.endswith(".safetensors"):
            route_files(lora_paths(config.start_from), teacher)
    report_planned(config.lora_files, teacher.pipeline, teacher.name, source.recorded_loras)
    if not has_begun:
        _check_prompts(config, teacher)
        check_steps(config, teacher)
        describe_teacher(config, teacher, source)
    return teacher


def describe_teacher(config: Config, teacher: Teacher, source: ModelSource) -> None:
    """Tell the user of a new run which transformer gets which LoRA, and which of the pipeline's inputs stay empty."""
    check_own_files(source.name, source.files)
    if len(teacher.bounds) == 1:  # the boundary between two transformers
        report_routing(source, Loras(config.lora_files), as_training_options)
    if note := empty_inputs_note(teacher):
        log_once_per_command(note)


def check_before_loading(source: ModelSource, config: Config) -> None:
    """Raise UserError if a run's guidance, or its settings for speed and memory, do not suit its pipeline."""
    has_plain_compute = config.context == 1 and not config.compile and config.attention == "torch"
    if has_plain_compute and has_own_code(source):  # nothing can be wrong, and the teacher takes a second to build
        return
    teacher = _teacher_without_weights(source, config)
    _check_guidance(source, teacher)
    _check_compute(source, config, teacher)


def _teacher_without_weights(source: ModelSource, config: Config) -> PipelineTeacher:
    """Return a run's pipeline as a teacher without weights, with the run's first size and its guidance."""
    from pdmd.teachers.load_pipeline import planned_teacher  # loads diffusers

    return planned_teacher(teacher_spec(config, source))


def _check_guidance(source: ModelSource, teacher: PipelineTeacher) -> None:
    from pdmd.teachers.families.stock.family import check_guiders  # loads diffusers

    if uses_guidance(teacher.guidance):
        check_guiders(source.pipeline.unpacked().files, teacher.name)


def _check_compute(source: ModelSource, config: Config, teacher: PipelineTeacher) -> None:
    """Raise UserError if the run's settings for speed and memory do not suit the teacher, which needs no weights.

    Say so if the teacher's network would ignore the attention backend.
    """
    from pdmd.teachers.runtime.runner import attention_processors  # loads PEFT

    teacher.check_compute(config.compute)
    if config.context > 1 and has_own_code(source):
        check_samples(config, teacher)
    elif config.context > 1:
        check_tokens(teacher, config, [teacher.frames])
    net = teacher.experts[0]
    if config.attention != "torch" and not attention_processors(net):
        log_once_per_command(
            f"attention={config.attention} has no effect, because {type(net).__name__} always uses torch's attention"
        )


def _check_start(config: Config) -> None:
    """Raise UserError if the initial weights that `start_from` names are missing, or cannot fit the student."""
    name = config.start_from
    if not name:
        return
    if name.endswith(".safetensors"):
        for file in lora_paths(name):
            if is_on_disk(file) and not Path(file).is_file():
                raise UserError(f"cannot read start_from {file}: there is no such file")
        return
    check_name(name)
    if not Path(name).is_dir() or names_checkpoint(name):  # a model on the hub or a checkpoint is not examined further
        return
    student = find_model(name).student
    if student and not student.lora and config.student == "lora":
        problem = "has fully fine-tuned networks, which do not fit into adapters"
        raise UserError(f"start_from {name} {problem}; add --student full")


def _check_prompts(config: Config, teacher: Teacher) -> None:
    """Raise UserError if the file of prompts cannot be used, or if an image that it names is missing.

    If the teacher needs images and the run has no file of prompts, this only says so, because people ask what a run
    will cost before they collect images.
    """
    if config.prompts:
        images = prompts_of(config, teacher, [teacher.frames])[teacher.frames].images
        if isinstance(images, Cropped):
            images = images.images
        if isinstance(images, ImageFiles):
            images.check_present()
    elif teacher.first_frames:  # each prompt needs an image
        try:
            teacher.training_prompts(1, config.seed, False)  # raises if the teacher has no default prompts with images
        except UserError as error:
            print_message(f"note: {error}")
