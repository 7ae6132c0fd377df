"""Starts or resumes a training run, for `pdmd train` and `pdmd.distill`. The entry point is `run_job`.

A new run chooses its settings, checks them, loads the teacher, makes its folder, and calls the training loop
(train/loop.py). A resumed run takes its settings from its folder instead. Three objects pass through these steps:

    Job   what the user asks for: the command's options
    Task  what is loaded to train on: the final settings, the teacher and the encoded prompts
    Run   the run's folder, with its config.json, log and checkpoints

A teacher is usually a diffusers pipeline. A "module" is a teacher that is the user's own torch network.

Most imports are inside the functions, so that most bad input is refused before torch is loaded.
"""

import sys
from contextlib import closing
from dataclasses import replace
from typing import TYPE_CHECKING

from pdmd.commands.training import preflight
from pdmd.commands.training.progress import UsersCallback, progress_bar
from pdmd.commands.training.report_to import announce_resumed_trackers, clients_on_rank_0
from pdmd.commands.training.request import Job, warn_on_rank_0
from pdmd.commands.training.same_inputs import check_finished, check_loaded, record_fingerprint, teacher_of_run
from pdmd.errors import Interrupted, Stopped, visible
from pdmd.io.files import check_new, check_place
from pdmd.teachers.sources.lora_files import lora_file
from pdmd.teachers.sources.model_files import has_student
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.name_checks import check_name
from pdmd.teachers.sources.run_layout import RUNS
from pdmd.train.run_names import announce_earlier_runs, new_folder
from pdmd.train.trackers import reporting
from pdmd.upgrade.runs import wrong_first_expert

if TYPE_CHECKING:
    from pdmd.config import Config
    from pdmd.run import Run
    from pdmd.train.task import Task
    from pdmd.train.tracker_clients import Client


def run_job(job: Job) -> tuple[Run, Task | None]:
    """Train to the end, and return the run and its task. The task is None if the run was finished already.

    Raises UserError for bad input. After a signal it saves the state, and raises Interrupted.
    """
    return _resume(job) if job.continues else _begin(job)


def _begin(job: Job) -> tuple[Run, Task]:
    # 1. Choose the settings.
    if job.out:
        check_new(job.out)
    else:  # the run will get a new folder in RUNS, which must be writable
        check_place("--out", RUNS, folder=True)
    if job.teacher_name and not job.module:
        check_name(job.teacher_name)
    choice = job.choose()
    for note in choice.notes:
        job.log(note)
    preflight.check_new_run(choice, lora_file)
    from pdmd.commands.training.dropped_settings import warn_of_dropped_settings

    warn_of_dropped_settings(job, choice)
    clients = clients_on_rank_0(job)

    # 2. Load the teacher and the prompts. This comes first, so that bad input leaves no folder.
    job.log(f"loading {choice.config.teacher}")
    from pdmd.config import stated_settings
    from pdmd.distributed import processes
    from pdmd.run import Run

    if not job.out and processes.rank() == 0:
        announce_earlier_runs(choice.config, job.report_to, job.log)
    task = _load(job, choice.config, choice.recipe.teacher, stated=choice.stated)

    # 3. Make the run's folder, and train.
    folder = processes.broadcast(job.out or new_folder(choice.config))
    stated = stated_settings(job.method, job.teacher_name, job.recipe, job.overrides, lambda _: choice.recipe.teacher)
    run = Run.create(folder, task.config, job.own_trainer.record, choice.usual_ema, stated.settings)
    run.report_to = job.report_to
    _run_loop(job, run, task, clients, resume=False, origin=choice.recipe.name)
    return run, task


def _resume(job: Job) -> tuple[Run, Task | None]:
    """Train an interrupted run to its end, or a finished run further."""
    assert job.out
    folder = job.out
    changes = job.changes()
    job.log(f"loading {folder}")
    from pdmd.commands.training.resume_notes import announce_single_process
    from pdmd.config.run_record.run_config import recorded_usual_ema
    from pdmd.distributed import processes
    from pdmd.run import Run
    from pdmd.train.saved_state.checkpoints import last_step
    from pdmd.train.saved_state.resume import with_changes

    with closing(Run.reopen(folder, changes.get("teacher", ""))) as run:
        # 1. Take the run's settings, with the user's changes.
        run.report_to = job.report_to
        job.own_trainer.check_same_as_in(run, job.accepts_edited_trainer)
        step = last_step(run.checkpoints)
        checkpointed = step > 0
        config = with_changes(folder, run.config, changes, recorded_usual_ema(folder, run.content))
        is_finished = has_student(run.student) and config.generator_steps == run.config.generator_steps
        preflight.check_changes_are_used(folder, config, changes, is_finished)
        clients = clients_on_rank_0(job)
        if is_finished:
            check_finished(job, run, config)
            job.log(f"{folder} is finished: its student is {run.student}")
            with reporting(run, config, clients):  # each tracker gets the updates that it lacks
                if clients:
                    job.log(f"sending its log to {' and '.join(clients)}")
            return run, None

        # 2. Load the teacher and the prompts.
        announce_single_process(folder, processes.world_size())
        announce_resumed_trackers(job, run.config, config, step)
        task = _load(job, config, teacher_of_run(job, run, config), run, checkpointed)
        check_loaded(job, run, task.config, task.teacher, task.batches.sha256)
        if checkpointed and (warning := wrong_first_expert(run.content, run.config.plan(), task.teacher.bounds)):
            warn_on_rank_0(warning)

        # 3. Train.
        origin = f"its own settings, resuming after step {step}" if checkpointed else "its own settings"
        _run_loop(job, run, task, clients, resume=True, origin=origin)
        return run, task


def _run_loop(job: Job, run: Run, task: Task, clients: dict[str, Client], resume: bool, origin: str) -> None:
    """Call the training loop, with a progress bar and the experiment trackers' `clients` around it.

    `origin` says where the run's settings come from. If the user's `on_step` raises an error, the run first saves its
    state and stops, and only then does the caller get that error.
    """
    from pdmd.distributed import processes
    from pdmd.train import loop
    from pdmd.train.saved_state.checkpoints import last_step

    config = task.config
    record_fingerprint(run, task)  # what a module computes, so that a resumed run can notice a change in its code
    method = f"{config.method} with {task.trainer.__name__}" if job.trainer else config.method
    job.log(f"training {method} from {config.teacher} into {run.folder}, by {origin}")
    if config.fake == "full" and config.plan().has_fake:
        job.log(f"the critic is fully fine-tuned, at a learning rate of {config.fake_lr:g}")

    callback = UsersCallback(job.on_step)
    with reporting(run, config, clients) as trackers:
        try:
            with (
                progress_bar(config.generator_steps, job.quiet, trackers, callback) as reporter,
                job.own_trainer.errors_explained(),
                job.own_trainer.recording_values_left(run),
            ):
                loop.train(run, task, resume, reporter)
        except (Interrupted, Stopped) as stop:
            if processes.rank() == 0:
                where = f"interrupted at step {stop}" if isinstance(stop, Interrupted) else "interrupted"
                print(visible(f"{where}; resume with: {run.resume_command}"), file=sys.stderr)
            if not callback.errors:
                raise Interrupted(last_step(run.checkpoints)) from None
        if callback.errors:
            raise callback.errors[0]


def _load(
    job: Job,
    config: Config,
    source: ModelSource,
    resumed: Run | None = None,
    checkpointed: bool = False,
    stated: frozenset[str] = frozenset(),
) -> Task:
    """Check that the run fits this machine, load the teacher and the prompts, and return them as a Task.

    `resumed` is the existing run, or None for a new run. `checkpointed` says whether that run has a checkpoint.
    `stated` names the settings that the user has set for a new run.
    """
    from pdmd.commands.training.resume_notes import announce_changes
    from pdmd.train.preparation import prepare

    is_new = resumed is None
    prompts_sha256 = str(resumed.begun_with.get("prompts", "")) if resumed else ""
    checked = preflight.before_loading(job, config, source, is_new, stated)
    if resumed:
        announce_changes(resumed.folder, resumed.config, config, checked.size, job.log)
    task = prepare(checked.config, warn_on_rank_0, prompts_sha256, checkpointed, checked.to_tune, job.log, source)
    preflight.after_loading(job, task, source, checked, is_new)
    return replace(task, trainer=job.own_trainer.cls, autocast=job.autocast)
