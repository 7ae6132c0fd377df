"""The command `pdmd train`. It turns its options into a Job, and job.py runs that job.

With --processes, the command first starts itself again in several processes. With --dry-run it trains nothing, and
estimates the run's memory, time and cost instead.

Most imports are inside the functions, so that the help and most errors appear before torch is loaded.
"""

import contextlib
import os
import sys
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from pdmd.commands.job import run_job
from pdmd.commands.shared_options import DEVICES
from pdmd.commands.training.preflight import advise_on_training_device, check_changes_are_used, check_new_run
from pdmd.commands.training.report_to import checked_trackers
from pdmd.commands.training.request import Job, warn_on_rank_0
from pdmd.errors import INTERRUPTED, Interrupted, UserError, print_message, visible
from pdmd.io.console.command import warnings_as_sigterm
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import as_json, check_no_checkpoint
from pdmd.io.outputs import json_output
from pdmd.io.user_code.function_name import FUNCTION_NAME
from pdmd.teachers import MIXTURE, MODULE, PIPELINE, UNCONDITIONAL
from pdmd.teachers.sources.built_in import BUILT_IN_MODULES
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.lora_files import local_lora_file
from pdmd.teachers.sources.model_files import has_student
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.name_checks import NEEDS_NO_GPU, check_planned
from pdmd.teachers.sources.run_layout import CHECKPOINTS, RUNS, STUDENT

if TYPE_CHECKING:
    from pdmd.config import Config
    from pdmd.run import Run
    from pdmd.train.task import Task


def train(
    method: Annotated[
        str | None,
        typer.Option(
            help="The training method, from the list above.  [phased; trajectory for a pipeline that makes images; "
            "path for an unconditional U-Net]"
        ),
    ] = None,
    teacher: Annotated[
        str | None,
        typer.Option(
            metavar="MODEL",
            help="The model to distil: a pipeline's folder or hub id, a checkpoint file of SD 1.5 or SDXL, or "
            "FILE.py:FUNCTION for your own module. The built-in teachers are sprites, sprites-i2v, pans and mixture.  "
            "[sprites]",
        ),
    ] = None,
    recipe: Annotated[
        Path | None,
        typer.Option(
            help="Your TOML file of settings, or the name of a built-in recipe such as paper (docs/methods.md).  [the "
            "teacher's recipe]"
        ),
    ] = None,
    student: Annotated[
        str | None,
        typer.Option(
            metavar="full|lora",
            help="Train all of the student's weights, or a LoRA.  [lora for large teachers]",
        ),
    ] = None,
    fake: Annotated[
        str | None,
        typer.Option(
            metavar="full|lora",
            help="Train all of the critic's weights, or a LoRA.  [lora for large teachers]",
        ),
    ] = None,
    device: Annotated[str | None, typer.Option(help=f"Where to train: {DEVICES}.  [cpu]")] = None,
    set_: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="KEY=VALUE",
            help="Override one setting of the recipe, as in --set prompts=mine.txt (docs/settings.md). Repeatable.",
        ),
    ] = None,
    out: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="The run's folder.  [runs/TEACHER-METHOD]",
        ),
    ] = None,
    resume: Annotated[
        bool,
        typer.Option(
            "--resume",
            help="Continue the run in --out, or start it if there is none yet. To train a finished run for longer, "
            "add --set generator_steps=N with a higher total (docs/train.md#resume).",
        ),
    ] = False,
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run",
            help="Only estimate the memory, time and cost. For a pipeline, this needs neither its weights nor a GPU.",
        ),
    ] = False,
    gpus: Annotated[
        int,
        typer.Option(
            min=1,
            metavar="N",
            help="The number of GPUs that --dry-run estimates for. To train on several GPUs, use --processes.",
        ),
    ] = 1,
    processes: Annotated[
        int,
        typer.Option(
            min=1,
            metavar="N",
            help="Train on N GPUs of this machine. For several machines, use torchrun (docs/gpus.md).",
        ),
    ] = 1,
    json: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Also write the estimate as JSON to this file, or to standard output if FILE is -.",
        ),
    ] = None,
    trainer: Annotated[
        str | None,
        typer.Option(
            metavar="FILE.py:CLASS",
            help="Train with your subclass of pdmd.trainer.Trainer (docs/extend.md). Give it again when you resume.",
        ),
    ] = None,
    accept_edited_trainer: Annotated[
        bool,
        typer.Option("--accept-edited-trainer", help="Resume although the code of --trainer has changed."),
    ] = False,
    report_to: Annotated[
        list[str] | None,
        typer.Option(
            metavar="wandb|mlflow",
            help="Also send the settings, metrics and previews to Weights & Biases or MLflow. Repeat the option for "
            "both, and give it again when you resume (docs/train.md#log-to-a-tracker).",
        ),
    ] = None,
) -> None:
    """Distil a slow model into a student that needs few steps.

    pdmd chooses settings that suit the teacher, trains the student, and saves it in the run's folder. Press Ctrl-C to
    save and stop, and use --resume to continue. The methods are:

    \b
      phased      Phased DMD: split the steps into phases, with a network each
      sgts        DMD that stops at a random step, and trains only that step
      few-step    DMD through all steps, which the Phased DMD paper calls DMD
      stepwise    DMD that trains every step, with no gradient between steps
      dmd         the original DMD, whose student has a single step
      tdm         trajectory distribution matching (TDM), with one network
      trajectory  no critic: learn the teacher's velocity on the student's path
      path        no critic: learn where the teacher's small steps lead
    """
    if json and not dry_run:
        raise UserError("--json writes the numbers of --dry-run; those of a run are in its metrics.jsonl")
    trackers = checked_trackers(report_to or [], dry_run)
    if dry_run:
        gpus = max(gpus, processes)
        if FUNCTION_NAME.fullmatch(teacher or ""):
            raise UserError("--dry-run cannot estimate your own module; time a short run with --set generator_steps=10")
    else:
        _check_not_under_srun()
        is_launched = "LOCAL_RANK" in os.environ  # true in the processes that `launch` or torchrun has started
        if processes > 1 and not is_launched:
            from pdmd.distributed.launcher import launch

            with warnings_as_sigterm():
                raise typer.Exit(launch(sys.argv[1:], processes))

    shortcuts = {"student": student, "fake": fake, "device": device}
    overrides = [f"{key}={value}" for key, value in shortcuts.items() if value]
    overrides += set_ or []
    job = Job(method, teacher, recipe, overrides, out, resume, trainer=trainer, report_to=trackers)
    job = replace(job, accepts_edited_trainer=accept_edited_trainer)

    # A cluster's scheduler may send a warning signal before it ends a job. That signal is treated like SIGTERM.
    with warnings_as_sigterm(), _process_group(out, dry_run):
        if resume:
            _check_resume(job)
        if dry_run and trainer is not None:
            log_once_per_command(f"--dry-run leaves out the memory and time that {job.own_trainer.cls.__name__} adds")
        if not dry_run:
            _run_and_report(job, gpus)
        elif out and job.continues:  # --resume, and `out` holds a run
            _dry_run_of_a_resumed_run(out, job.changes(), gpus, json)
        else:
            _dry_run_of_a_new_run(job, gpus, json)


def _check_resume(job: Job) -> None:
    """Raise UserError unless --resume has a run to continue, or the options describe a new run to start."""
    if job.out is None:
        raise UserError("--resume needs --out, the folder of the run to resume")
    check_no_checkpoint(job.out)
    describes_new_run = job.method or job.teacher or job.recipe
    if not (job.continues or describes_new_run):  # --out is probably mistyped
        raise UserError(f"{job.out} is not a run folder: it has no config.json")


def _run_and_report(job: Job, gpus: int) -> None:
    """Run the job, and print what the user can do next."""
    if gpus > 1 and not job.continues:
        from pdmd.train.memory.gpu_dry_run import processes_advice

        print(f"--gpus only counts with --dry-run. {processes_advice(gpus)}")
    try:
        run, task = run_job(job)
    except Interrupted:
        raise typer.Exit(INTERRUPTED) from None
    from pdmd.distributed import processes

    if task is None:  # the run was finished already
        print(f"to train it further, add --set generator_steps=N with N above {run.config.generator_steps}")
    elif processes.rank() == 0:
        _print_kept_checkpoints(run)
        _print_next_steps(run, task, job.recipe)


def _dry_run_of_a_new_run(job: Job, gpus: int, json: Path | None) -> None:
    """Print what a new run would need. `find_planned` looks up only the teacher's architecture, not its weights."""
    from pdmd.commands.training.dropped_settings import warn_of_dropped_settings

    if job.teacher_name:
        check_planned(job.teacher_name)
    choice = job.choose(find_planned)
    for note in choice.notes:
        print_message(note)
    check_new_run(choice, local_lora_file)
    if job.trainer is not None:
        job.own_trainer.check(choice.config.plan())
    warn_of_dropped_settings(job, choice)
    with json_output(json) as write:
        write(as_json(_dry_run(choice.recipe.teacher, choice.config, gpus)))


def _dry_run(source: ModelSource, config: Config, gpus: int, resumed: bool = False) -> dict[str, Any]:
    """Print what a run would need, and return the numbers for --json.

    `resumed` says that the run exists already, so that not all of its settings can change.
    """
    from pdmd.distributed import processes
    from pdmd.train.data.sizes import size_settings

    size_settings(config, source)  # only for its errors: bad sizes of samples, or a teacher that takes none
    if source.kind not in DRY_RUNS:
        raise UserError(NEEDS_NO_GPU.format(source.name))
    if note := processes.check_batch_split(config.batch, config.context, gpus):
        log_once_per_command(note)
    advise_on_training_device(config)
    return DRY_RUNS[source.kind](source, config, gpus, resumed)


def _timed_dry_run(source: ModelSource, config: Config, gpus: int, resumed: bool) -> dict[str, Any]:
    """Estimate the run of an unconditional teacher by timing its U-Net on this machine."""
    from pdmd.train.memory import unet

    if gpus > 1:
        raise UserError(f"the dry run times {config.teacher} on one device of this machine: leave out --gpus")
    if config.prompts:
        raise UserError(f"teacher {config.teacher} takes no prompts: leave out --set prompts")
    needs = unet.requirements(source, config)
    print(unet.dry_run(config, needs))
    return needs


def _computed_dry_run(source: ModelSource, config: Config, gpus: int, resumed: bool) -> dict[str, Any]:
    """Estimate the run of a pipeline from its architecture, without loading its weights."""
    from pdmd.commands.training.plan_lines import plan_lines
    from pdmd.train.memory import advice, gpu_dry_run, sizes
    from pdmd.train.preparing.checks import check_without_weights
    from pdmd.train.preparing.experts import experts_note, on_teachers_experts

    teacher = check_without_weights(source, config, resumed, warn_on_rank_0)
    size = sizes.size_of_run(source, config)
    config = on_teachers_experts(config, size.bounds)
    if note := experts_note(config, size.bounds):
        log_once_per_command(note)
    print(*plan_lines(config, teacher, size), "", sep="\n")
    print(gpu_dry_run.dry_run(size, config, gpus, resumed))
    if line := advice.published_student_advice(config):
        print_message(line)
    return gpu_dry_run.requirements(size, config, gpus)


#: The dry run for each kind of teacher.
DRY_RUNS = {UNCONDITIONAL: _timed_dry_run, PIPELINE: _computed_dry_run}


def _dry_run_of_a_resumed_run(folder: Path, changes: Mapping[str, Any], gpus: int, json: Path | None) -> None:
    """Print what the run in `folder` would need with these `changes` to its settings, and how much of it is done. The
    folder is only read."""
    from pdmd.commands.training.resume_notes import announce_changes, announce_single_process
    from pdmd.config.run_record.recorded_teacher import teacher_as_begun
    from pdmd.config.run_record.run_config import read_config, recorded_teacher, recorded_usual_ema, teacher_pin
    from pdmd.train.memory.sizes import size_of_run
    from pdmd.train.saved_state.checkpoints import last_step
    from pdmd.train.saved_state.resume import with_changes

    stored_config, content = read_config(folder, teacher=changes.get("teacher", ""))
    config = with_changes(folder, stored_config, changes, recorded_usual_ema(folder, content))
    recorded = recorded_teacher(content)
    source = find_planned(config.teacher, teacher_pin(content), recorded.get("sha256")).as_recorded(recorded)
    source = teacher_as_begun(source, content.get("made_of") or {})
    is_finished = has_student(folder / STUDENT)
    done = stored_config.generator_steps if is_finished else last_step(folder / CHECKPOINTS)
    total = config.generator_steps
    check_changes_are_used(folder, config, changes, is_finished and done == total)
    if done < total:
        announce_single_process(folder, gpus)
    with json_output(json) as write:
        write(as_json(_dry_run(source, config, gpus, resumed=True) | {"steps_done": done}))
        print(f"{visible(folder)} has made {done} of these {total} updates, so {1 - done / total:.0%} of it is left")
        size = size_of_run(source, config) if changes and source.kind == PIPELINE else None
        announce_changes(folder, stored_config, config, size, lambda note: print(visible(note)))


def _check_not_under_srun() -> None:
    """Raises UserError if srun started several copies of this command. Each would train the whole run by itself."""
    tasks = os.environ.get("SLURM_STEP_NUM_TASKS", "1")
    if tasks != "1" and "WORLD_SIZE" not in os.environ:
        raise UserError(
            f"srun started {tasks} tasks, and each would train alone; for one run use srun --ntasks-per-node=1 "
            "torchrun ... -m pdmd train (docs/gpus.md), for separate runs set WORLD_SIZE=1"
        )


@contextlib.contextmanager
def _process_group(out: Path | None, dry_run: bool) -> Iterator[None]:
    """Under torchrun, join the process group for this block, so that one rank reports an error for all ranks.

    Joining loads torch. Without torchrun, this does nothing.

    Raises UserError if the ranks do not share the disk of `out`.
    """
    if "WORLD_SIZE" not in os.environ:
        yield
        return
    from pdmd.distributed import processes

    with processes.joined():
        if processes.world_size() > 1 and not dry_run:
            processes.check_shared_disk(out or RUNS)
        yield


def _print_kept_checkpoints(run: Run) -> None:
    from pdmd.train.saved_state.checkpoints import list_checkpoints, step_of
    from pdmd.train.saved_state.retention import kept_in_words

    if steps := [step_of(checkpoint) for checkpoint in list_checkpoints(run.checkpoints)]:
        print(kept_in_words(run.config, steps), file=sys.stderr)


def _print_next_steps(run: Run, task: Task, recipe: Path | None) -> None:
    """Print where the finished student is, and commands to try with it."""
    print(f"student: {visible(run.student)}")
    if task.teacher.kind == MIXTURE:
        from pdmd.sample import modes

        print(f"samples: {modes.plot_run(run.folder)}")
        commands = modes.next_commands(run.folder, run.config.method, recipe)
    elif task.teacher.kind == MODULE and task.teacher.domain not in BUILT_IN_MODULES:
        commands = [f"student = pdmd.load_student({str(run.folder)!r}, teacher)  # in Python"]
    else:
        from pdmd.commands.next_steps import sample_and_bench

        commands = sample_and_bench(run.folder, task)
    print("next:")
    for command in commands:
        print(f"  {visible(command)}")
