"""Marks a model's old result as stale when a new benchmark of that model fails.

Suppose that `pdmd bench` cannot load, sample or measure a model, and the output folder still has the model's result
from an earlier run. That result may have taken hours, so it is kept. But a comparison must not present it as the new
model's, so it gets a file stale.txt with the error. An error that is no model's fault marks nothing.

The whole benchmark runs inside `marking_stale`. Within it, the work on each model runs inside `working_on`, which
attaches the model's name to any error.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from pdmd.errors import OptionError, UserError, causes, first_line, note, visible
from pdmd.io.checksums import file_state
from pdmd.io.files import write_text
from pdmd.io.markers import NUMBERS
from pdmd.io.outputs import remove_output
from pdmd.teachers.sources.run_layout import CHECKPOINTS, STUDENT

from .provenance import without_folders
from .reports import remove_joint_report
from .saved import read_saved
from .schema import STALE, Result, load, media_folder

#: The attribute of an error that names the model, or the folder of samples, that has failed.
FAILED_MODEL = "pdmd_failed_model"


@contextmanager
def marking_stale(folders: Sequence[tuple[Path, str]], json: Path | None, is_joint: bool) -> Iterator[None]:
    """Mark the old result of a model that fails in this block, and let the error pass on.

    `folders` are the output folders that the benchmark may write, each with the name of its suite, such as "motion".
    `json` is the file of --json, and `is_joint` says that the benchmark has several models, which share one report.
    When a result is marked, that file and that report are deleted, because they would still show the old verdicts.
    """
    states_before: dict[tuple[Path, str], object] = {}  # the size and times of each result.json, by file and suite
    for folder, suite in folders:
        for file in _results_in(folder):
            states_before[file, suite] = file_state(file)
    try:
        yield
    except Exception as error:
        model = getattr(error, FAILED_MODEL, None)
        if not model:  # the error is no model's fault
            raise
        for (file, suite), state_before in states_before.items():
            is_untouched = file.is_file() and file_state(file) == state_before
            if is_untouched and _is_outdated(file, suite, model):
                _mark(file, error, json, is_joint)
        raise


@contextmanager
def working_on(model: str | Path, has_options: bool = False) -> Iterator[None]:
    """Blame any error in this block on `model`, which is a model's name or a folder of samples.

    `has_options` says that the model gets options from the command line. If it refuses such an option, the command was
    wrong, so the model is not blamed.
    """
    try:
        yield
    except Exception as error:
        refused_an_option = has_options and any(isinstance(cause, OptionError) for cause in causes(error))
        if not refused_an_option:
            setattr(error, FAILED_MODEL, str(model))
        raise


def why_stale(file: Path) -> str:
    """Return the error of the benchmark that should have replaced this result.json, or "" if there was none."""
    marker = file.with_name(STALE)
    return marker.read_text("utf-8", "replace").strip() if marker.is_file() else ""


def _results_in(folder: Path) -> list[Path]:
    try:
        return [path for path in folder.glob("*/result.json") if path.is_file()]
    except OSError:  # the benchmark's own check of --out reports it
        return []


def _is_outdated(file: Path, suite: str, model: str) -> bool:
    """Return whether the result in `file` is the one that the failed `model` should have replaced.

    A baseline is never outdated. If the result was measured on a folder of another tool's samples, it is outdated only
    once some of these samples are gone or changed.
    """
    try:
        result = load(file)
    except UserError:  # no comparison can read it either
        return False
    if result.suite != suite or result.is_baseline:
        return False
    if folder := media_folder(result, file):
        return folder.resolve() == Path(model).resolve() and not _has_its_samples(file)
    return _is_of_model(result, model)


def _has_its_samples(file: Path) -> bool:
    """Return whether all samples of a result still exist, unchanged."""
    try:
        saved = read_saved(file)
        return all(saved.file_of(row).is_file() for row in saved.items)
    except UserError:
        return False


def _is_of_model(result: Result, model: str) -> bool:
    """Return whether a result belongs to `model`, which is a name, a folder or FILE.py:FUNCTION as the user gave it."""
    recorded_path = Path(str(result.made.model.path))
    file, _, function = model.rpartition(":")
    if file.endswith(".py"):
        return _same_place(recorded_path, file) and result.model == f"{Path(file).stem}-{function}"

    # The same name is usually enough. The exception is a path that does not exist, such as "rnus/wan". It may be a
    # typing error, and must not mark the result of "runs/wan". If the result records a location, that location has to
    # match.
    result_has_location = len(recorded_path.parts) > 1
    is_path = Path(model).name != model
    may_be_mistyped = result_has_location and is_path and not os.path.exists(model)
    if result.model == Path(model).name and not may_be_mistyped:
        return True

    # Otherwise `model` has to be the folder that was measured, or a folder above it in its training run: RUN for
    # RUN/student, and RUN/checkpoints or RUN for RUN/checkpoints/step-000100.
    places = [recorded_path]
    if recorded_path.name == STUDENT:
        places.append(recorded_path.parent)
    if recorded_path.parent.name == CHECKPOINTS:
        places += recorded_path.parents[:2]
    return any(_same_place(place, model) for place in places)


def _same_place(recorded_path: Path, typed_path: str) -> bool:
    """Return whether a result's path equals the user's path, as typed or as shortened for result.json."""
    return recorded_path in (Path(typed_path), Path(without_folders(os.path.abspath(typed_path))))


def _mark(file: Path, error: Exception, json: Path | None, is_joint: bool) -> None:
    """Write stale.txt beside a result, and delete the outputs with its old verdict. A failure only gives a note."""
    try:
        write_text(file.with_name(STALE), f"{visible(without_folders(first_line(error)))}\n")
        if is_joint:
            remove_joint_report(file)
        if json:
            remove_output(json, NUMBERS)
    except (UserError, OSError) as failure:
        note(f"{file} and its reports are from an earlier run: {failure}")
