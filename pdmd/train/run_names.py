"""Names the folder of a run without --out, and tells the user of other runs with the same name.

The first run gets runs/TEACHER-METHOD, and later runs get a number, as in runs/pans-phased-2. So a repeated
`pdmd train` starts again, and a repeated `pdmd bench` still measures the first run. Both are easy to miss.

`pdmd sample` imports this file before it loads torch, so the imports that need torch are lazy.
"""

import os
import re
import shlex
from collections.abc import Callable, Iterable
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import is_locked, parse_json
from pdmd.teachers.sources.model_files import STUDENT_FILE, has_student
from pdmd.teachers.sources.run_layout import CHECKPOINTS, RUNS, STUDENT, names_checkpoint

if TYPE_CHECKING:
    from pdmd.config import Config
    from pdmd.run import Run


def new_folder(config: Config) -> Path:
    """Return an unused path for a run without --out: runs/TEACHER-METHOD, with a number such as -2 if that exists."""
    name = _default_name(config.teacher, config.method)
    for number in count(1):
        folder = RUNS / (name if number == 1 else f"{name}-{number}")
        if not folder.exists():
            break
    return folder


def _default_name(teacher: str, method: str) -> str:
    return f"{Path(teacher).name.replace('.py:', '-')}-{method}"


def _folders_named(name: str, parent: Path) -> list[Path]:
    """Return those of NAME, NAME-2, NAME-3 and so on that exist in `parent`, in that order."""
    numbers = {}
    try:
        for path in parent.iterdir():
            if match := re.fullmatch(rf"{re.escape(name)}(?:-(\d+))?", path.name):
                numbers[path] = int(match[1] or 1)
    except OSError:  # `parent` does not exist yet, or may not be listed
        return []
    return sorted(numbers, key=lambda path: numbers[path])


# Before a training


def announce_earlier_runs(config: Config, report_to: tuple[str, ...], log: Callable[[str], None]) -> None:
    """Say in one line which runs have the name of a new run without --out, if any has.

    If one of them is unfinished, the line has the command that resumes it.
    """
    from pdmd.train.saved_state.checkpoints import last_step

    earlier = _folders_named(_default_name(config.teacher, config.method), RUNS)
    if not earlier:
        return
    folder = new_folder(config)
    stopped = _stopped_runs(earlier)
    if not stopped:
        holds = "holds an earlier run" if (earlier[-1] / "config.json").is_file() else "exists already"
        log(f"{earlier[-1]} {holds}, so this run goes into {folder}; give that name to pdmd sample and pdmd bench")
        return

    furthest = max(reversed(stopped), key=lambda run: last_step(run.checkpoints))
    furthest.report_to = report_to
    step = last_step(furthest.checkpoints)
    others = ", ".join(str(run.folder) for run in stopped if run is not furthest)
    state = f"{furthest.folder} is unfinished, with {step} of {furthest.config.generator_steps} updates saved"
    if others:
        state += f" (also unfinished: {others})"
    log(
        f"{state}, and this run starts from update 1 in {folder}; to continue {furthest.folder} with its own settings "
        f"instead, stop this run and use: {furthest.resume_command}"
    )


def _stopped_runs(folders: Iterable[Path]) -> list[Run]:
    """Return the runs that can be resumed: they are unfinished and readable, and no process is training them."""
    from pdmd.run import ReadOnlyRun

    runs = []
    for folder in folders:
        try:
            if not (has_student(folder / STUDENT) or is_locked(folder)):
                runs.append(ReadOnlyRun.reopen(folder))
        except UserError, OSError:  # whatever is wrong with an earlier run, it must not stop the new run
            continue
    return runs


# Before a run's student is used


def warn_of_newer_runs(models: Iterable[str]) -> None:
    """Say so if a model is from a run with a default name, and a newer run of that name is not among the `models`.

    For example, runs/pans-phased/student gets a line if runs/pans-phased-2 was trained later. Names that the user
    chose with --out, such as runs/seed and runs/seed-2, get none.
    """
    named = [run for run in map(_run_folder, models) if run]
    for run in named:
        newest = _newest_of_same_name(run)
        if any(newest.resolve() == other.resolve() for other in named):
            continue
        kind = "newer" if has_student(newest / STUDENT) else "newer, unfinished"
        log_once_per_command(
            f"{run} has a {kind} run of the same name; if you mean that run, give {shlex.quote(str(newest))} instead"
        )


def _run_folder(model: str) -> Path | None:
    """Return the run that a model's name means or lies in, as its student and its checkpoints do; None without one."""
    path = Path(model)
    if not os.path.exists(path):  # a hub id or a built-in teacher
        return None
    for folder in path, *path.parents[:2]:
        if _recorded_name(folder):
            return folder
    return None


def _recorded_name(folder: Path) -> str:
    """Return the default name for the teacher and the method in a run's config.json; "" if the folder is no run."""
    try:
        settings = parse_json((folder / "config.json").read_bytes())["config"]
        return _default_name(settings["teacher"], settings["method"])
    except OSError, ValueError, KeyError, TypeError:
        return ""


def _newest_of_same_name(run: Path) -> Path:
    """Return the run that was trained last among `run` and the runs beside it that have the same default name."""
    name = _recorded_name(run)
    folders = _folders_named(name, run.parent)
    if run not in folders:
        return run
    runs = [folder for folder in folders if _recorded_name(folder) == name]
    return max(reversed(runs), key=_trained_at)  # of equally old runs, the one with the highest number


def _trained_at(run: Path) -> float:
    """Return the time at which a run wrote its student, or else its last checkpoint; 0 if it has neither."""
    try:
        if names_checkpoint(str(run)):
            return (run / CHECKPOINTS).stat().st_mtime
        return (run / STUDENT / STUDENT_FILE).stat().st_mtime
    except OSError:
        return 0.0
