"""The command `pdmd train`."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from pdmd.errors import INTERRUPTED, Stopped, UserError, visible, warn
from pdmd.plan import METHODS
from pdmd.teachers import MIXTURE, PIPELINE, UNCONDITIONAL

if TYPE_CHECKING:
    from pdmd.config import Choice, Config
    from pdmd.run import Run
    from pdmd.teachers.sources.names import ModelSource
    from pdmd.train import Task

#: The EMA starts as the initial weights. A run warns if their share would still be larger than this at the end.
MAX_TEACHER_IN_EMA = 0.1


def train(
    method: Annotated[str | None, typer.Option(help=f"{', '.join(METHODS)}.  [the recipe's]")] = None,
    teacher: Annotated[
        str | None,
        typer.Option(
            help="sprites, sprites-i2v, mixture, a folder or hub id of a diffusers pipeline, or a "
            ".safetensors checkpoint of SD 1.5 or SDXL.  [sprites]"
        ),
    ] = None,
    recipe: Annotated[
        Path | None,
        typer.Option(
            help="A TOML file of settings, or paper: the paper's batch, networks and learning rates, but DMD's "
            "normalised weight. docs/paper.md has a recipe for each of its experiments.  [the teacher's]"
        ),
    ] = None,
    student: Annotated[
        str | None, typer.Option(help="full for full fine-tuning, or lora for adapters.  [the recipe's]")
    ] = None,
    fake: Annotated[
        str | None, typer.Option(help="full or lora, for the critic (the fake score network).  [the recipe's]")
    ] = None,
    device: Annotated[str | None, typer.Option(help="The torch device: cpu, cuda, cuda:1.  [cpu]")] = None,
    set_: Annotated[
        list[str] | None,
        typer.Option(
            "--set", metavar="KEY=VALUE", help="Override a setting of the recipe (docs/settings.md); repeatable."
        ),
    ] = None,
    out: Annotated[Path | None, typer.Option(help="The run's folder.  [runs/TEACHER-METHOD]")] = None,
    resume: Annotated[
        bool,
        typer.Option(
            "--resume",
            help="Resume the run in --out, or start it if there is none yet. To train a finished run longer, add --set "
            "generator_steps=N. Learning rates and critic updates may change too.",
        ),
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Estimate the run's memory, time and cost without training.")
    ] = False,
    gpus: Annotated[
        int, typer.Option(min=1, metavar="N", help="With --dry-run: the number of GPUs to estimate for.")
    ] = 1,
    processes: Annotated[
        int, typer.Option(min=1, metavar="N", help="Train in N processes on this machine, each with a GPU of its own.")
    ] = 1,
    json: Annotated[
        Path | None, typer.Option(help="With --dry-run: write its numbers as JSON to this file; - is standard output.")
    ] = None,
) -> None:
    """Distil a teacher into a few-step student.

    With --processes, or under torchrun, the processes share the batch and the weights.
    """
    if json and not dry_run:
        raise UserError("--json writes the numbers of --dry-run; those of a run are in its metrics.jsonl")
    options = {"student": student, "fake": fake, "device": device}
    overrides = [*(f"{key}={value}" for key, value in options.items() if value), *(set_ or [])]
    if not dry_run:
        _check_not_under_srun()
    if dry_run:
        gpus = max(gpus, processes)
    elif processes > 1 and "LOCAL_RANK" not in os.environ:
        from pdmd.distributed.launcher import launch

        raise typer.Exit(launch(sys.argv[1:], processes))
    with _processes(out, dry_run):
        if resume:
            if out is None:
                raise UserError("--resume needs --out, the folder of the run to resume")
            if (out / "config.json").is_file():
                from pdmd.config import stated_settings
                from pdmd.run_config import changed_settings

                changes = changed_settings(out, stated_settings(method, teacher, recipe, overrides))
                if dry_run:
                    _dry_run_of_the_rest(out, changes, gpus, json)
                else:
                    _resume(out, changes)
                return
            if not (method or teacher or recipe):  # such a command describes no new run, so --out is probably mistyped
                raise UserError(f"{out} is not a run folder: it has no config.json")
        from pdmd.config import choose
        from pdmd.io.files import as_json, check_new, check_place, json_output
        from pdmd.teachers.sources.names import RUNS, check_name, check_planned, find_model, find_planned

        # Most bad input is refused before torch is loaded.
        if teacher:
            (check_planned if dry_run else check_name)(teacher)
        if not dry_run:
            check_new(out) if out else check_place("--out", RUNS, folder=True)
        choice = choose(method, teacher, recipe, overrides, find_planned if dry_run else find_model)
        if choice.reason:
            print(choice.reason, file=sys.stderr if dry_run else sys.stdout)
        if choice.warning:
            _warn(choice.warning)
        if not dry_run:
            if gpus > 1:
                from pdmd.memory.advice import many_gpus

                print(f"--gpus only counts with --dry-run. {many_gpus(gpus)}")
            _begin(choice, out, recipe)
            return
        with json_output(json) as write:
            write(as_json(_dry_run(choice.recipe.teacher, choice.config, gpus)))


def _warn(text: str) -> None:
    """Warn once, however many processes train."""
    from pdmd.distributed import processes

    if processes.rank() == 0:
        warn(text)


def _dry_run(source: ModelSource, config: Config, gpus: int) -> dict[str, Any]:
    """Print what a run would need, and return the numbers."""
    from pdmd.distributed import processes
    from pdmd.teachers.sources.names import NEEDS_NO_GPU
    from pdmd.training.sizes import size_settings

    size_settings(config, source)  # raises UserError for a teacher that takes no sizes
    if source.kind not in DRY_RUNS:
        raise UserError(NEEDS_NO_GPU)
    if sharing := processes.check_shares(config.batch, config.context, gpus):
        _warn(sharing)
    return DRY_RUNS[source.kind](source, config, gpus)


def _timed_dry_run(source: ModelSource, config: Config, gpus: int) -> dict[str, Any]:
    from pdmd.memory import unet

    if gpus > 1:
        raise UserError(f"the dry run times {config.teacher} on one device of this machine: leave out --gpus")
    needs = unet.requirements(source, config)
    print(unet.dry_run(config, needs))
    return needs


def _computed_dry_run(source: ModelSource, config: Config, gpus: int) -> dict[str, Any]:
    from pdmd.memory import advice, sizes
    from pdmd.training.experts import experts_warning, on_teachers_experts

    size = sizes.size_of_run(source, config)
    config = on_teachers_experts(config, size.bounds)
    if warning := experts_warning(config, size.bounds):
        _warn(warning)
    print(advice.dry_run(size, config, gpus))
    if line := advice.free_student(config):
        print(line, file=sys.stderr)
    return advice.requirements(size, config, gpus)


#: The dry run for each kind of teacher.
DRY_RUNS = {UNCONDITIONAL: _timed_dry_run, PIPELINE: _computed_dry_run}


def _dry_run_of_the_rest(folder: Path, changes: Mapping[str, Any], gpus: int, json: Path | None) -> None:
    """Print what a run with these `changes` would need, and how much of it is done. The run's folder is only read."""
    from pdmd.io.files import as_json, json_output
    from pdmd.run_config import read_config, teacher_pin
    from pdmd.teachers.sources.model_files import has_student
    from pdmd.teachers.sources.names import CHECKPOINTS, STUDENT, find_planned
    from pdmd.training.checkpoints import last_step
    from pdmd.training.resume import amended

    begun, content = read_config(folder, teacher=changes.get("teacher", ""))
    config = amended(folder, begun, changes)
    source = find_planned(config.teacher, teacher_pin(content))
    done = begun.generator_steps if has_student(folder / STUDENT) else last_step(folder / CHECKPOINTS)
    total = config.generator_steps
    with json_output(json) as write:
        write(as_json(_dry_run(source, config, gpus) | {"steps_done": done}))
        print(f"{visible(folder)} has made {done} of these {total} updates, so {1 - done / total:.0%} of it is left")


def _check_not_under_srun() -> None:
    """Raises UserError if srun started several copies of this command. Each would train the whole run by itself."""
    tasks = os.environ.get("SLURM_STEP_NUM_TASKS", "1")
    if tasks != "1" and "WORLD_SIZE" not in os.environ:
        raise UserError(
            f"srun started {tasks} tasks, and each would train alone; for one run use srun --ntasks-per-node=1 "
            "torchrun ... -m pdmd train (docs/teachers.md), for separate runs set WORLD_SIZE=1"
        )


@contextlib.contextmanager
def _processes(out: Path | None, dry_run: bool) -> Iterator[None]:
    """Under torchrun, join the process group, so that one rank reports an error for all. That loads torch. Raises
    UserError if the ranks do not share the disk of `out`."""
    if "WORLD_SIZE" not in os.environ:
        yield
        return
    from pdmd.distributed import processes
    from pdmd.teachers.sources.names import RUNS

    with processes.joined():
        if processes.world_size() > 1 and not dry_run:
            processes.check_shared_disk(out or RUNS)
        yield


def _begin(choice: Choice, out: Path | None, recipe: Path | None) -> None:
    """Train a new run."""
    config = choice.config
    print(visible(f"loading {config.teacher}"))  # it takes a while
    from pdmd.distributed import processes
    from pdmd.run import Run, new_folder
    from pdmd.teachers.sources.names import RUNS

    task = _load(config, choice.recipe.teacher, folder=out or RUNS)  # first, so that bad input leaves no folder
    run = Run.create(processes.broadcast(out or new_folder(config)), task.config)
    _train(run, task, False, choice.recipe.name, recipe)


def _resume(folder: Path, changes: Mapping[str, Any]) -> None:
    """Train an interrupted run to its end, or a finished run further, with these `changes` to its settings."""
    print(visible(f"loading {folder}"))
    from pdmd.recipes.compat import teacher_as_begun
    from pdmd.run import Run
    from pdmd.run_config import teacher_pin
    from pdmd.teachers.sources.model_files import has_student
    from pdmd.teachers.sources.names import find_model
    from pdmd.training.checkpoints import last_step
    from pdmd.training.resume import amended, unused_changes

    with contextlib.closing(Run.reopen(folder, changes.get("teacher", ""))) as run:
        config = amended(folder, run.config, changes)
        if unused := unused_changes(folder, config, changes):
            _warn(f"no remaining update of {folder} uses {' or '.join(unused)}")
        if has_student(run.student) and config.generator_steps == run.config.generator_steps:
            print(visible(f"{folder} is finished: its student is {run.student}"))
            print(f"to train it further, add --set generator_steps=N with N above {config.generator_steps}")
            return
        step = last_step(run.checkpoints)
        source = teacher_as_begun(find_model(config.teacher, teacher_pin(run.content)), run.begun_with.get("teacher"))
        task = _load(config, source, str(run.begun_with.get("prompts", "")), checkpointed=step > 0)
        _train(run, task, True, f"its own settings, resuming after step {step}" if step else "its own settings")


def _load(
    config: Config,
    source: ModelSource,
    resumed_sha256: str = "",
    folder: Path | None = None,
    checkpointed: bool = False,
) -> Task:
    """Check whether the run fits this machine, then load the teacher and the prompts. A new run passes its `folder`,
    and a resumed run the checksum of the prompts that it began with."""
    import torch

    from pdmd.distributed import processes
    from pdmd.memory import advice
    from pdmd.memory.sizes import read_size, size_of_run
    from pdmd.teachers import check_device
    from pdmd.teachers.sources.public_students import needs_few_steps
    from pdmd.train import prepare
    from pdmd.training.experts import on_teachers_experts
    from pdmd.training.schedule import share_of_start
    from pdmd.training.sizes import size_settings

    is_tiny = source.kind == MIXTURE
    if is_tiny:  # on its tiny networks two threads mostly wait for each other
        torch.set_num_threads(1)
    check_device(config.device)
    processes.check_own_device(config.device)
    distilled = [(source.stands_for or source).name] if source.is_distilled else []
    for model in (*distilled, *filter(needs_few_steps, config.lora_files)):
        _warn(f"{model} is distilled already and needs few steps; distil its base model instead")
    share = 0.0 if resumed_sha256 else share_of_start(config)
    if share > MAX_TEACHER_IN_EMA:
        initial = "those of start_from" if config.start_from else "the teacher's"
        _warn(
            f"the run is short for ema={config.plan().ema:g}: {share:.0%} of the exported weights would be "
            f"{initial}; add --set ema=0, or train more steps"
        )
    first_size, *other_sizes = size_settings(config, source)
    size = read_size(source, _warn, first_size)
    size = size_of_run(source, config) if size and other_sizes else size
    config = on_teachers_experts(config, size.bounds) if size else config
    memory_warning = size and advice.check(size, config, resumed=folder is None)
    if memory_warning:
        _warn(memory_warning)
    if folder and config.device == "cpu" and not is_tiny and torch.cuda.is_available():
        print("a GPU stands idle: add --device cuda to train on it")
    if folder and size:
        for line in advice.outlook(size, config):
            print(line)
        if student := advice.free_student(config):
            print(student)
        disk_warnings = advice.check_disk(size, config, folder), advice.check_embeddings(size, config, folder)
        for warning in filter(None, (*disk_warnings, advice.check_download(source, size))):
            _warn(warning)
    worth_tuning = bool(folder and size and config.tune and advice.long_run_seconds(size, config))
    tuning_log = (lambda text: print(visible(text))) if processes.broadcast(worth_tuning) else None
    if tuning_log and size and not processes.any_rank(not advice.should_keep_attention(size, config)):
        config = replace(config, keep_attention=True)
        print("there is room to keep attention's output: training with keep_attention=true")
    task = prepare(config, _warn, resumed_sha256, checkpointed, tuning_log, source)
    if folder:
        _advise_longer_prompts(task)
    if task.teacher.proof:
        print(visible(task.teacher.proof))
    if task.config.grid:
        levels = ", ".join(f"{t:.3f}" for t in task.config.grid[:-1])
        print(f"the teacher's scheduler puts the student's steps at t = {levels}, whatever shift says")
    if size:
        task.teacher.roomy = advice.fits_all_experts(size, config)
    return task


def _advise_longer_prompts(task: Task) -> None:
    """Warn of a file of short prompts, if the teacher makes its samples from long captions. Instructions for an image
    are short by nature, and CLIP reads no long caption."""
    from pdmd.prompt_files.prompt_summary import LONG_CAPTION_TOKENS, short_warning

    teacher = task.teacher
    if not task.config.prompts or teacher.domain != "open" or teacher.first_frames:
        return
    reads_long_captions = all(limit.tokens >= LONG_CAPTION_TOKENS for limit in teacher.token_limits())
    warning = short_warning(task.batches.main_prompts.prompts.texts)
    if reads_long_captions and warning:
        _warn(warning)


def _train(run: Run, task: Task, resume: bool, settings: str, recipe: Path | None = None) -> None:
    """Train to the end, with a bar. `settings` says where the run's settings come from."""
    from pdmd import train as trainer
    from pdmd.distributed import processes
    from pdmd.io.progress import add_joint_bar, log_line, progress_bars
    from pdmd.training.reporter import Reporter
    from pdmd.training.schedule import stage_name

    config = task.config
    print(visible(f"training {config.method} from {config.teacher} into {run.folder}, by {settings}"))
    if config.fake == "full" and config.plan().has_fake:
        print(f"the critic is fully fine-tuned, at a learning rate of {config.fake_lr:g}")
    with progress_bars(processes.rank() > 0) as progress:
        bar = progress.add_task("starting", total=config.generator_steps)
        latest: dict[str, float] = {}  # validation metrics stay on the screen until the next validation

        def on_step(step: int, total: int, stage: int, row: dict[str, float]) -> None:
            latest.update(row)
            label = f"{stage_name(stage)}, step"
            progress.update(bar, completed=step, total=total, description=label, metrics=_metric_lines(latest))

        report = Reporter(on_step, _warn, log=partial(log_line, progress), bars=partial(add_joint_bar, progress))
        try:
            trainer.train(run, task, resume, report)
        except (trainer.Interrupted, Stopped) as stop:
            progress.stop()
            if processes.rank() == 0:
                where = f"interrupted at step {stop}" if isinstance(stop, trainer.Interrupted) else "interrupted"
                print(visible(f"{where}; resume with: {run.resume_command}"), file=sys.stderr)
            raise typer.Exit(INTERRUPTED) from None
    if processes.rank() == 0:
        _print_next_steps(run, task, recipe)


def _metric_lines(row: Mapping[str, float]) -> list[str]:
    """A line with the losses in a row of metrics.jsonl, and a line with its validation metrics if it has any."""
    name, loss = ("critic", row["fake_loss"]) if "fake_loss" in row else ("error", row["gradient"])
    losses = f"{name} {loss:.3f}  |g| {row['gradient_norm']:.3f}"
    if "moved" in row:
        losses += f"  moved {row['moved']:.0%}"
    if "probe/fidelity" not in row:
        return [losses]
    return [losses, f"validation: fidelity {row['probe/fidelity']:.2f}  distance {row['probe/distance']:.2f}"]


def _print_next_steps(run: Run, task: Task, recipe: Path | None) -> None:
    """Print where the finished student is, and commands to try with it."""
    print(f"student: {visible(run.student)}")
    if task.teacher.kind == MIXTURE:
        from pdmd import modes

        print(f"samples: {modes.plot_run(run.folder)}")
        commands = modes.next_commands(run.folder, run.config.method, recipe)
    else:
        from pdmd.commands.next_steps import sample_and_bench

        commands = sample_and_bench(run.folder, task)
    print("next:")
    for command in commands:
        print(f"  {visible(command)}")
