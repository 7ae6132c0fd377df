"""Checks a training run before its first update, and gives advice. A check raises UserError, and advice is a warning or
a line in the log.

Loading a large teacher takes minutes, so `before_loading` checks all that the settings and the teacher's configuration
files show, such as whether the run fits into memory. `after_loading` checks the rest. `job` is what the user asked for,
`source` says where the teacher is, and `task` holds the loaded teacher and prompts. A "module" is a teacher that is the
user's own torch network. The setting `probe_every` is the number of steps between validations.

All ranks call these functions, and must reach `broadcast`, `any_rank` and `all_gather` in the same order.
"""

from collections.abc import Callable, Mapping, Set
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.commands.training.request import Job, warn_on_rank_0
from pdmd.errors import UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.io.libraries.requirements import require
from pdmd.teachers import MIXTURE, MODULE, PIPELINE, check_device
from pdmd.teachers.device_advice import advise_on_device
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.public_students import needs_few_steps
from pdmd.teachers.sources.run_layout import RUNS

if TYPE_CHECKING:
    from pdmd.config import Choice, Config
    from pdmd.train.memory.sizes import Size
    from pdmd.train.task import Task

#: The EMA starts as the initial weights. A run is refused if they would still have more than this share at its end.
MOST_INITIAL_SHARE = 0.5


@dataclass(frozen=True)
class Checked:
    """What `before_loading` has decided.

    config   the settings, adjusted to the teacher and to this machine
    size     the teacher's bytes and operations, or None if they are not known
    to_tune  which of `attention` and `compile` to choose by timing; none unless the run is long enough for that
    """

    config: Config
    size: Size | None
    to_tune: frozenset[str]


def check_new_run(choice: Choice, find_lora: Callable[[str], Path | None]) -> None:
    """Raise UserError for settings with which a new run would be wrong or wasted. A dry run calls this too.

    A stored run is not checked again, so that it resumes with its own settings. `find_lora` returns a LoRA's file.
    """
    from pdmd.train.networks import has_lora
    from pdmd.train.preparing.kernel_faults import kernel_faults

    config = choice.config
    _check_ema(config)
    for fault in kernel_faults(config.compute, has_lora(config)):
        raise UserError(f"{fault.setting} is not safe here: {fault.reason}; upgrade torch, or leave it out")
    if config.lora_files and choice.recipe.teacher.kind == PIPELINE:
        from pdmd.train.preparing.teacher_loras import check_teacher_loras

        check_teacher_loras(choice, find_lora)


def before_loading(job: Job, config: Config, source: ModelSource, is_new: bool, stated: Set[str]) -> Checked:
    """Check the settings, and whether the run fits this machine, without reading any weights. Return the settings to
    train with. `is_new` is False for a resumed run. `stated` names the user's own settings, which are never tuned.
    """
    import torch

    from pdmd.distributed import processes
    from pdmd.train.memory import advice
    from pdmd.train.preparing.checks import check_before_loading
    from pdmd.train.preparing.experts import on_teachers_experts

    # Can the settings work?
    is_tiny = source.kind == MIXTURE
    if is_tiny:  # the built-in Gaussian mixture has such small networks that several threads mostly wait for each other
        torch.set_num_threads(1)
    job.own_trainer.check(config.plan())
    _check_settings(config, source)
    has_validation = bool(config.probe_every)
    if source.module and not source.module.has_pixels and has_validation:
        config = replace(config, probe_every=0)
        log_once_per_command(
            f"samples of the shape {source.module.shape} are not images, so the run has no validation and no "
            "previews; for those, give FlowModel a to_pixels"
        )

    # Does it fit, and what will it cost?
    size = _teacher_size(config, source)
    if size:  # so the teacher can be built without its weights
        check_before_loading(source, config)
        config = on_teachers_experts(config, size.bounds)
        if memory_warning := advice.check(size, config, resumed=not is_new):
            warn_on_rank_0(memory_warning)
    if not is_tiny:
        advise_on_training_device(config, job.quiet, job.is_from_python)
    if is_new and size:
        _show_costs(job, config, source, size)

    # Can it be faster? A run of an hour or more gets two speed-ups, on which all ranks must agree:
    # 1. Tuning: the attention backends are timed, to use the fastest.
    # 2. `keep_attention`: gradient checkpointing keeps the output of attention, if every rank has the memory for it.
    is_worth_tuning = bool(is_new and size and config.tune and advice.long_run_seconds(size, config))
    should_tune = processes.broadcast(is_worth_tuning)
    if should_tune and size and "keep_attention" not in stated:
        some_rank_declines = processes.any_rank(not advice.should_keep_attention(size, config))
        if not some_rank_declines:
            config = replace(config, keep_attention=True)
            job.log("there is room to keep attention's output: training with keep_attention=true")
    to_tune = frozenset({"attention", "compile"} - stated if should_tune else ())
    return Checked(config, size, to_tune)


def after_loading(job: Job, task: Task, source: ModelSource, checked: Checked, is_new: bool) -> None:
    """Check what only the loaded teacher and prompts show, and tell the teacher whether its experts fit the device."""
    from pdmd.train.memory import advice
    from pdmd.train.preparing.checks import check_steps, describe_teacher

    config, size = checked.config, checked.size
    if source.kind == MODULE:
        _check_same_weights(task, source.name)
    if is_new:
        check_steps(config, task.teacher)
        describe_teacher(config, task.teacher, source)
        _advise_longer_prompts(task)
    if task.teacher.proof:  # a line about the check that the teacher computes what its original pipeline does
        job.log(task.teacher.proof)
    if task.config.grid:  # it is set only if the teacher's scheduler dictates the student's noise levels
        levels = ", ".join(f"{t:.3f}" for t in task.config.grid[:-1])
        job.log(f"the teacher's scheduler puts the student's steps at t = {levels}, whatever shift says")
    if size:
        task.teacher.experts_fit_on_device = advice.fits_all_experts(size, config)


def advise_on_training_device(config: Config, quiet: bool = False, is_from_python: bool = False) -> None:
    """Say on rank 0 if the run would leave a GPU idle, or compute in emulated bfloat16."""
    from pdmd.distributed import processes

    remedies = ('device="cuda"', 'dtype="float32"') if is_from_python else ("--device cuda", "--set dtype=float32")
    if processes.rank() == 0:
        advise_on_device(config.device, config.compute.dtype, *remedies, quiet=quiet)


def _teacher_size(config: Config, source: ModelSource) -> Size | None:
    """Return the teacher's bytes and operations at the resolutions of this run, or None if they are not known."""
    from pdmd.train.data.sizes import size_settings
    from pdmd.train.memory.sizes import read_size, size_of_run

    first_resolution, *other_resolutions = size_settings(config, source)
    size = read_size(source, warn_on_rank_0, first_resolution)
    if size and other_resolutions:
        return size_of_run(source, config)
    return size


def _show_costs(job: Job, config: Config, source: ModelSource, size: Size) -> None:
    """Log the time that a new run will take, and whether a published student of this teacher exists already. Warn if
    the disk is too small for the run."""
    from pdmd.train.memory import advice

    folder = job.out or RUNS
    for line in [*advice.outlook(size, config), advice.published_student_advice(config)]:
        if line:
            job.log(line)
    disk_warnings = [
        advice.check_disk(size, config, folder),
        advice.check_embeddings(size, config, folder),
        advice.check_download(source, size),
    ]
    for warning in disk_warnings:
        if warning:
            warn_on_rank_0(warning)


def _check_same_weights(task: Task, name: str) -> None:
    """Raises UserError unless the user's function has given every rank the same module."""
    from pdmd.distributed import processes

    checksums = processes.all_gather(task.teacher.identity()["sha256"])
    if len(set(checksums)) > 1:
        raise UserError(f"{name} gives each process other weights; load them from a file, or set a seed")


def _check_settings(config: Config, source: ModelSource) -> None:
    """Raises UserError for settings that cannot work on this machine or with this teacher. Warns of unwise ones."""
    from pdmd.config import Config
    from pdmd.config.recipes.module import check_module_settings
    from pdmd.distributed import processes
    from pdmd.train.networks import has_lora
    from pdmd.train.preparing.kernel_faults import kernel_faults

    check_device(config.device)
    processes.check_own_device(config.device)
    if config.context > 1:
        require("context")
    if config.attention != "torch":
        require("attention")
    for fault in kernel_faults(config.compute, has_lora(config)):  # only a resumed run has any
        log_once_per_command(f"{fault.setting} is not safe here: {fault.reason}; upgrade torch, or change that setting")
    if source.module:
        check_module_settings(source.module, vars(config), vars(Config()))
    _warn_of_distilled_teacher(config, source)


def _warn_of_distilled_teacher(config: Config, source: ModelSource) -> None:
    """Warn if the teacher, or a LoRA that is merged into it, is a few-step model already."""
    distilled = []
    if source.is_distilled and not source.module:
        distilled.append(source.without_alias.name)
    distilled += [name for name in config.lora_files if needs_few_steps(name)]
    for model in distilled:
        warn_on_rank_0(f"{model} is distilled already and needs few steps; distil its base model instead")


def _check_ema(config: Config) -> None:
    """Raise UserError if the user's `ema` would leave the finished student mostly its initial weights."""
    from pdmd.config import longest_ema

    decay = config.plan().ema
    if decay <= longest_ema(config):
        return
    share = decay**config.shortest_stage
    if share > MOST_INITIAL_SHARE:
        initial = "those of start_from" if config.start_from else "the teacher's"
        raise UserError(
            f"the run is too short for ema={decay:g}: {share:.0%} of the student's weights would be {initial}; use "
            f"--set ema={longest_ema(config):g}, or raise generator_steps"
        )


def _advise_longer_prompts(task: Task) -> None:
    """Warn if the user's training prompts are short, although the teacher makes its samples from long captions.

    There is no warning for a built-in toy model or a module. Nor is there one for a teacher that takes an input image,
    whose instructions are short by nature, or for a text encoder such as CLIP, which cannot read a long caption.
    """
    from pdmd.io.prompt_files.prompt_summary import LONG_CAPTION_TOKENS, short_warning

    teacher = task.teacher
    takes_any_prompt = teacher.domain == "open"
    takes_images = teacher.first_frames
    if not task.config.prompts or not takes_any_prompt or takes_images or teacher.kind == MODULE:
        return
    reads_long_captions = all(limit.tokens >= LONG_CAPTION_TOKENS for limit in teacher.token_limits())
    warning = short_warning(task.batches.main_prompts.prompts.texts)
    if reads_long_captions and warning:
        warn_on_rank_0(warning)


def check_changes_are_used(folder: Path, config: Config, changes: Mapping[str, Any], is_finished: bool) -> None:
    """Raise UserError if the user has changed settings of a resumed run that no remaining update uses."""
    from pdmd.train.saved_state.resume import unused_changes

    names = unused_changes(folder, config, changes)
    if is_finished and "dtype" in changes:
        names.append("dtype")
    unused = " or ".join(names)
    if unused and is_finished:
        raise UserError(
            f"{folder} is finished, so no update would use {unused}; to train it further, add --set "
            f"generator_steps=N with N above {config.generator_steps}"
        )
    if unused:
        raise UserError(f"no remaining update of {folder} would use {unused}; leave that out")
