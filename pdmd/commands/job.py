"""Starts, resumes or extends a run. `pdmd train` and `pdmd.distill` both describe a `Job`, and call `run_job`.

Most bad input is refused before torch is loaded, so the imports stand in the functions.
"""

from __future__ import annotations

import contextlib
import signal
import sys
import threading
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import Interrupted, Stopped, UserError, visible, warn
from pdmd.flow_model import FlowModel
from pdmd.io.files import check_new, check_place
from pdmd.libraries.requirements import require
from pdmd.teachers import MIXTURE, MODULE
from pdmd.teachers.sources.model_files import has_student
from pdmd.teachers.sources.names import RUNS, ModelSource, check_name, find_model, find_module, find_planned

if TYPE_CHECKING:
    from pdmd.config import Choice, Config, Overrides
    from pdmd.train.own_trainer import OwnTrainer
    from pdmd.train.run import Run
    from pdmd.train.task import Task

#: The EMA starts as the initial weights. A run warns if their share would still be larger than this at the end.
MAX_TEACHER_IN_EMA = 0.1


@dataclass(frozen=True)
class Job:
    """What a user asks for. What is None is left to the recipe, or to the run that is resumed.

    teacher   a name, FILE.py:FUNCTION, or a module in memory
    resume    whether to continue the run in `out`, if there is one
    on_step   is called after each update with its metrics and its number
    quiet     prints only warnings
    trainer   a subclass of Trainer, or FILE.py:CLASS
    autocast  the caller's autocast by type of device, in which that subclass's updates run
    """

    method: str | None
    teacher: str | FlowModel | None
    recipe: Path | None
    overrides: Overrides
    out: Path | None
    resume: bool
    on_step: Callable[[dict[str, float], int], object] | None = None
    quiet: bool = False
    trainer: str | type | None = None
    autocast: Mapping[str, str] = field(default_factory=dict)

    @property
    def continues(self) -> bool:
        """Whether it continues an existing run."""
        return self.resume and self.out is not None and (self.out / "config.json").is_file()

    @property
    def teacher_name(self) -> str | None:
        return self.teacher.name if isinstance(self.teacher, FlowModel) else self.teacher

    @cached_property
    def module(self) -> ModelSource | None:
        """The teacher, if it is the user's own module. Its file runs only once."""
        return find_module(self.teacher)

    @cached_property
    def own_trainer(self) -> OwnTrainer:
        """The class that trains. Its file runs only once."""
        from pdmd.train.own_trainer import find_trainer

        return find_trainer(self.trainer)

    def choose(self, find: Callable[[str], ModelSource] = find_model) -> Choice:
        """The settings of a new run. `find` resolves any teacher but a module."""
        from pdmd.config import choose

        return choose(self.method, self.teacher_name, self.recipe, self.overrides, partial(self._find, find))

    def changes(self) -> dict[str, Any]:
        """The settings in which it differs from the run that it continues. Raises UserError if one may not change."""
        from pdmd.config import stated_settings
        from pdmd.train.run_config import changed_settings

        assert self.out
        find = partial(self._find, find_planned)
        stated = stated_settings(self.method, self.teacher_name, self.recipe, self.overrides, find)
        return changed_settings(self.out, stated)

    def _find(self, find: Callable[[str], ModelSource], name: str) -> ModelSource:
        return self.module if self.module and name == self.module.name else find(name)

    def log(self, text: str) -> None:
        if not self.quiet:
            print(visible(text))


def run_job(job: Job) -> tuple[Run, Task | None]:
    """Train to the end. Returns the run and what it trained on, which is None if the run was finished already.

    Raises UserError for bad input, and Interrupted after a signal, once the state is saved.
    """
    return _resume(job) if job.continues else _begin(job)


def warn_once(text: str) -> None:
    """Warn once, however many processes train."""
    from pdmd.distributed import processes

    if processes.rank() == 0:
        warn(text)


def _begin(job: Job) -> tuple[Run, Task]:
    """Train a new run."""
    check_new(job.out) if job.out else check_place("--out", RUNS, folder=True)
    if job.teacher_name and not job.module:
        check_name(job.teacher_name)
    choice = job.choose()
    if choice.reason:
        job.log(choice.reason)
    if choice.warning:
        warn_once(choice.warning)
    job.log(f"loading {choice.config.teacher}")  # it takes a while
    from pdmd.distributed import processes
    from pdmd.train.run import Run, new_folder

    task = _load(job, choice.config, choice.recipe.teacher)  # first, so that bad input leaves no folder
    run = Run.create(processes.broadcast(job.out or new_folder(choice.config)), task.config, job.own_trainer.record)
    _train(job, run, task, False, choice.recipe.name)
    return run, task


def _resume(job: Job) -> tuple[Run, Task | None]:
    """Train an interrupted run to its end, or a finished run further."""
    assert job.out
    folder, changes = job.out, job.changes()
    job.log(f"loading {folder}")
    from pdmd.train.checkpoints import last_step
    from pdmd.train.compat import first_expert_warning
    from pdmd.train.resume import amended, unused_changes
    from pdmd.train.run import Run

    with contextlib.closing(Run.reopen(folder, changes.get("teacher", ""))) as run:
        job.own_trainer.check_same_as_in(run, warn_once)
        step = last_step(run.checkpoints)
        config = amended(folder, run.config, changes)
        is_finished = has_student(run.student) and config.generator_steps == run.config.generator_steps
        unused = " or ".join(unused_changes(folder, config, changes))
        if unused and is_finished:
            raise UserError(
                f"{folder} is finished, so no update would use {unused}; to train it further, add --set "
                f"generator_steps=N with N above {config.generator_steps}"
            )
        if unused:
            warn_once(f"no remaining update of {folder} uses {unused}")
        if is_finished:
            if job.module or "teacher" in changes:  # the caller would take the student for that of another teacher
                task = _load(job, config, _teacher_of_run(job, run, config), run, checkpointed=step > 0)
                _check_same_teacher(run, task)
            job.log(f"{folder} is finished: its student is {run.student}")
            return run, None
        task = _load(job, config, _teacher_of_run(job, run, config), run, checkpointed=step > 0)
        if task.teacher.kind == MODULE:
            _check_same_teacher(run, task)
        if step and (warning := first_expert_warning(run, task.teacher.bounds)):
            warn_once(warning)
        origin = f"its own settings, resuming after step {step}" if step else "its own settings"
        _train(job, run, task, True, origin)
        return run, task


def _check_same_teacher(run: Run, task: Task) -> None:
    """Raises UserError if the run began with other prompts or another teacher, or with a module that computed something
    else. Warns if rounding or chance may explain that difference."""
    from pdmd.teachers.families.module import ModuleTeacher
    from pdmd.teachers.families.module_fingerprint import FINGERPRINT, SURELY_CHANGED

    teacher, file = task.teacher, run.folder / "config.json"
    if not run.begun_with:
        return
    run.check_same(teacher.identity(), task.batches.sha256, teacher.earlier_identities())
    if not isinstance(teacher, ModuleTeacher):
        return
    change = teacher.fingerprint.change_since(run.content.get(FINGERPRINT), file)
    if change is None:
        return
    is_random = teacher.take_fingerprint().change_since(asdict(teacher.fingerprint), file) is not None
    problem = f"the teacher does not compute what it did when {run.folder} was started ({change})"
    if change.size > SURELY_CHANGED and not is_random:
        raise UserError(f"{problem}; restore its forward and condition, or start the run again with another --out")
    cause = "its own random numbers" if is_random else "rounding"
    warn_once(f"{problem}; that may come from {cause}, but if you changed its code, use another --out")


def _record_fingerprint(run: Run, task: Task) -> None:
    """Note what a module computes, for config.json. A run that has begun keeps its record."""
    from pdmd.teachers.families.module import ModuleTeacher
    from pdmd.teachers.families.module_fingerprint import FINGERPRINT

    if isinstance(task.teacher, ModuleTeacher) and not (run.begun_with and FINGERPRINT in run.content):
        run.content[FINGERPRINT] = asdict(task.teacher.fingerprint)


def _teacher_of_run(job: Job, run: Run, config: Config) -> ModelSource:
    """The teacher with which a run goes on. Raises UserError if that is a module, and the user has not named it."""
    from pdmd.recipes.compat import teacher_as_begun
    from pdmd.train.run_config import teacher_pin, trains_module

    if job.module and run.begun_with and not trains_module(run.content):
        raise UserError(f"{run.folder} is a run of {run.config.teacher}, not of your own module; choose another --out")
    if job.module:
        return job.module
    if trains_module(run.content):
        raise UserError(
            f"{run.folder} trains your own module, and a run's folder alone never runs code; name the teacher "
            f"again: {run.resume_command}"
        )
    return teacher_as_begun(find_model(config.teacher, teacher_pin(run.content)), run.begun_with.get("teacher"))


def _load(
    job: Job, config: Config, source: ModelSource, resumed: Run | None = None, checkpointed: bool = False
) -> Task:
    """Check whether the run fits this machine, then load the teacher and the prompts. `resumed` is the run, unless it
    is new."""
    import torch

    from pdmd.distributed import processes
    from pdmd.memory import advice
    from pdmd.memory.sizes import read_size, size_of_run
    from pdmd.train.experts import on_teachers_experts
    from pdmd.train.preparation import prepare
    from pdmd.train.sizes import size_settings

    is_tiny = source.kind == MIXTURE
    if is_tiny:  # on its tiny networks two threads mostly wait for each other
        torch.set_num_threads(1)
    folder = None if resumed else job.out or RUNS
    resumed_sha256 = str(resumed.begun_with.get("prompts", "")) if resumed else ""
    job.own_trainer.check(config.plan())
    _check_settings(config, source, has_begun=bool(resumed_sha256))
    if source.module and not source.module.has_pixels and config.probe_every:
        config = replace(config, probe_every=0)
        warn_once(
            f"samples of the shape {source.module.shape} are not images, so the run has no validation and no "
            "previews; for those, give FlowModel a to_pixels, or set probe_every=0 to hide this warning"
        )
    first_size, *other_sizes = size_settings(config, source)
    size = read_size(source, warn_once, first_size)
    size = size_of_run(source, config) if size and other_sizes else size
    config = on_teachers_experts(config, size.bounds) if size else config
    memory_warning = size and advice.check(size, config, resumed=folder is None)
    if memory_warning:
        warn_once(memory_warning)
    if folder and config.device == "cpu" and not is_tiny and torch.cuda.is_available():
        job.log("a GPU stands idle: add --device cuda to train on it")
    if folder and size:
        for line in filter(None, (*advice.outlook(size, config), advice.free_student(config))):
            job.log(line)
        disk_warnings = advice.check_disk(size, config, folder), advice.check_embeddings(size, config, folder)
        for warning in filter(None, (*disk_warnings, advice.check_download(source, size))):
            warn_once(warning)
    worth_tuning = bool(folder and size and config.tune and advice.long_run_seconds(size, config))
    tuning_log = job.log if processes.broadcast(worth_tuning) else None
    if tuning_log and size and not processes.any_rank(not advice.should_keep_attention(size, config)):
        config = replace(config, keep_attention=True)
        job.log("there is room to keep attention's output: training with keep_attention=true")
    task = prepare(config, warn_once, resumed_sha256, checkpointed, tuning_log, source)
    if source.kind == MODULE:
        _check_same_weights(task, source.name)
    if folder:
        _advise_longer_prompts(task)
    if folder and config.steps > max(task.teacher.steps, type(config).steps):
        warn_once(
            f"steps={config.steps} gives the student more sampling steps than its teacher's {task.teacher.steps}; the "
            "number of updates is generator_steps"
        )
    if task.teacher.proof:
        job.log(task.teacher.proof)
    if task.config.grid:
        levels = ", ".join(f"{t:.3f}" for t in task.config.grid[:-1])
        job.log(f"the teacher's scheduler puts the student's steps at t = {levels}, whatever shift says")
    if size:
        task.teacher.experts_fit_on_device = advice.fits_all_experts(size, config)
    return replace(task, trainer=job.own_trainer.cls, autocast=job.autocast)


def _check_same_weights(task: Task, name: str) -> None:
    """Raises UserError unless the user's function has given every rank the same module."""
    from pdmd.distributed import processes

    checksums = processes.all_gather(task.teacher.identity()["sha256"])
    if len(set(checksums)) > 1:
        raise UserError(f"{name} gives each process other weights; load them from a file, or set a seed")


def _check_settings(config: Config, source: ModelSource, has_begun: bool) -> None:
    """Raises UserError for settings that cannot work on this machine or with this teacher. Warns of unwise ones."""
    from pdmd.config import Config
    from pdmd.distributed import processes
    from pdmd.recipes.module import check_module_settings
    from pdmd.teachers import check_device
    from pdmd.teachers.sources.public_students import needs_few_steps
    from pdmd.train.schedule import share_of_start

    check_device(config.device)
    processes.check_own_device(config.device)
    if config.context > 1:
        require("context")
    if config.attention != "torch":
        require("attention")
    if source.module:
        check_module_settings(source.module, vars(config), vars(Config()))
    distilled = [(source.alias_of or source).name] if source.is_distilled and not source.module else []
    for model in (*distilled, *filter(needs_few_steps, config.lora_files)):
        warn_once(f"{model} is distilled already and needs few steps; distil its base model instead")
    share = 0.0 if has_begun else share_of_start(config)
    if share > MAX_TEACHER_IN_EMA:
        initial = "those of start_from" if config.start_from else "the teacher's"
        warn_once(
            f"the run is short for ema={config.plan().ema:g}: {share:.0%} of the exported weights would be "
            f"{initial}; add --set ema=0, or train more steps"
        )


def _advise_longer_prompts(task: Task) -> None:
    """Warn of a file of short prompts, if the teacher makes its samples from long captions. Instructions for an image
    are short by nature, and CLIP reads no long caption."""
    from pdmd.prompt_files.prompt_summary import LONG_CAPTION_TOKENS, short_warning

    teacher = task.teacher
    if not task.config.prompts or teacher.domain != "open" or teacher.first_frames or teacher.kind == MODULE:
        return
    reads_long_captions = all(limit.tokens >= LONG_CAPTION_TOKENS for limit in teacher.token_limits())
    warning = short_warning(task.batches.main_prompts.prompts.texts)
    if reads_long_captions and warning:
        warn_once(warning)


def _train(job: Job, run: Run, task: Task, resume: bool, origin: str) -> None:
    """Train to the end, with a bar. `origin` says where the run's settings come from."""
    from pdmd.distributed import processes
    from pdmd.io.progress import add_joint_bar, log_line, progress_bars
    from pdmd.train.checkpoints import last_step
    from pdmd.train.loop import train
    from pdmd.train.reporter import Reporter
    from pdmd.train.schedule import stage_name

    config = task.config
    _record_fingerprint(run, task)
    method = f"{config.method} with {task.trainer.__name__}" if job.trainer else config.method
    job.log(f"training {method} from {config.teacher} into {run.folder}, by {origin}")
    if config.fake == "full" and config.plan().has_fake:
        job.log(f"the critic is fully fine-tuned, at a learning rate of {config.fake_lr:g}")
    with progress_bars(job.quiet or processes.rank() > 0) as progress:
        bar = progress.add_task("starting", total=config.generator_steps)
        latest: dict[str, float] = {}  # validation metrics stay on the screen until the next validation
        failures: list[BaseException] = []

        def on_step(step: int, total: int, stage: int, row: dict[str, float]) -> None:
            latest.update(row)
            label = f"{stage_name(stage)}, step"
            progress.update(bar, completed=step, total=total, description=label, metrics=_metric_lines(latest))
            try:
                if job.on_step:
                    job.on_step({"stage": stage, **row}, step)
            except BaseException as error:
                if threading.current_thread() is not threading.main_thread():  # only that thread gets signals
                    raise
                failures.append(error)
                signal.raise_signal(signal.SIGINT)  # the run saves this step and stops, as after Ctrl-C

        report = Reporter(on_step, warn_once, log=partial(log_line, progress), bars=partial(add_joint_bar, progress))
        try:
            with job.own_trainer.errors_explained():
                train(run, task, resume, report)
        except (Interrupted, Stopped) as stop:
            progress.stop()
            if processes.rank() == 0:
                where = f"interrupted at step {stop}" if isinstance(stop, Interrupted) else "interrupted"
                print(visible(f"{where}; resume with: {run.resume_command}"), file=sys.stderr)
            if not failures:
                raise Interrupted(last_step(run.checkpoints)) from None
        if failures:
            raise failures[0]


def _metric_lines(row: Mapping[str, float]) -> list[str]:
    """A line with the losses in a row of metrics.jsonl, and a line with its validation metrics if it has any."""
    name, loss = ("critic", row["fake_loss"]) if "fake_loss" in row else ("error", row["gradient"])
    losses = f"{name} {loss:.3f}  |g| {row['gradient_norm']:.3f}"
    if "moved" in row and row["moved"] < 1:  # it only shows whether the student has begun to learn
        losses += f"  moved {row['moved']:.0%}"
    if "probe/fidelity" not in row:
        return [losses]
    return [losses, f"validation: prompt accuracy {row['probe/fidelity']:.2f}  distance {row['probe/distance']:.2f}"]
