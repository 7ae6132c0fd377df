"""Where a training run keeps its student and its checkpoints, and which of them a path names.

Users may name a run's folder wherever a model is expected, so these paths must be told apart:

    runs/NAME/config.json                the run's settings
    runs/NAME/checkpoints/step-000100/   a checkpoint, from which training can resume
    runs/NAME/best-000150/               the best student so far, by validation
    runs/NAME/student/                   the student, once the run is finished

A diffusers model may have a config.json too, so that file alone does not make a folder a run.
"""

import os
import re
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.network.hub import INDEX
from pdmd.teachers.sources.built_in import (
    has_model_files,
    is_built_in,
)
from pdmd.teachers.sources.model_files import (
    STUDENT_FILE,
    has_student,
)
from pdmd.teachers.sources.pipeline_folder import read_table
from pdmd.upgrade.checkpoints import SINGLE_FILE_ENDING

RUNS = Path("runs")  # where runs go without --out
STUDENT = "student"  # the finished student's folder inside a run's
CHECKPOINTS = "checkpoints"  # the folder of a run's checkpoints
CHECKPOINT_NAME = re.compile(rf"step-\d{{6,}}({SINGLE_FILE_ENDING})?")
#: The name of the folder in which validation keeps the best student so far, such as best-000150.
BEST_NAME = re.compile(r"best-\d{6,}")
#: A file in a folder best-STEP, with the gap between the student's validation metrics and the teacher's.
PROBE_FILE = "probe.json"


def names_checkpoint(name: str) -> bool:
    """Return whether a name stands for a training checkpoint.

    That is true for a checkpoint's own path, for a run's folder of checkpoints, and for an unfinished run. The last two
    must have at least one checkpoint.
    """
    path = Path(name).absolute()
    if is_built_in(name) or not path.exists():
        return False
    if CHECKPOINT_NAME.fullmatch(path.name):
        return path.parent.name == CHECKPOINTS and not has_model_files(path)
    is_folder_of_checkpoints = path.name == CHECKPOINTS and not (path / "config.json").exists()
    run = path.parent if is_folder_of_checkpoints else path
    if not (run / "config.json").is_file():
        return False
    if (path / INDEX).exists() or has_student(path / STUDENT):  # a pipeline, or a finished run
        return False
    return any(CHECKPOINT_NAME.fullmatch(entry.name) for entry in (run / CHECKPOINTS).glob("step-*"))


def check_is_finished(name: str) -> None:
    """Raise UserError for a run that has only checkpoints. Its later experts may not have been trained at all."""
    path = Path(name).absolute()
    is_of_finished_run = path.name == CHECKPOINTS and has_student(path.parent / STUDENT)
    if names_checkpoint(name) and not CHECKPOINT_NAME.fullmatch(path.name) and not is_of_finished_run:
        raise UserError(
            f"{name} is not a finished student; finish the run with pdmd train --resume, or name a checkpoint, such as "
            f"{newest_checkpoint(Path(name))}"
        )


def newest_checkpoint(path: Path) -> Path:
    """Return the checkpoint that a message suggests for a path of which `names_checkpoint` is true."""
    if CHECKPOINT_NAME.fullmatch(path.name):
        return path
    folder = path / CHECKPOINTS if (path / "config.json").is_file() else path
    return max(entry for entry in folder.glob("step-*") if CHECKPOINT_NAME.fullmatch(entry.name))


def run_of_checkpoint(checkpoint: Path) -> Path:
    """Return the folder of the run that a checkpoint lies in."""
    return Path(os.path.normpath(checkpoint / ".." / ".."))


def best_students(run: Path, later_than: int = -1) -> list[Path]:
    """Return the folders best-STEP that validation has written into a run's folder after the step `later_than`.

    Similar names, such as best-final, are the user's. A finished run has such a folder only if that student's samples
    were clearly closer to the teacher's than the last student's.
    """
    folders = []
    for path in sorted(run.iterdir()):
        is_from_validation = BEST_NAME.fullmatch(path.name) and (path / PROBE_FILE).is_file()
        if is_from_validation and int(path.name.removeprefix("best-")) > later_than:
            folders.append(path)
    return folders


def model_folder(path: Path) -> Path:
    """Return the folder that holds the model: `path` itself, or for a finished run the folder of its student.

    Raises UserError for an unfinished run, and for a checkpoint that was taken out of its run.
    """
    if (path / "checkpoint.json").is_file():
        raise UserError(
            f"{path} is a checkpoint without its run; put it into {CHECKPOINTS}/ beside the run's config.json"
        )
    may_be_run = (path / "config.json").is_file() and not (path / INDEX).exists()
    if not may_be_run:
        return path
    if (path / STUDENT / STUDENT_FILE).is_file():
        return path / STUDENT
    if "_class_name" in read_table(path / "config.json"):  # a network without its pipeline
        return path
    raise UserError(f"run {path} is not finished and has no checkpoint yet; wait for one, or continue it with --resume")
