"""Recognises the checkpoints of training runs by their names, so that a history can show them in order of training.

For example, the models wan-step-500 and wan-step-1000 are two checkpoints of the run "wan".
"""

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from ...samples.manifest import grouped

CHECKPOINT = re.compile(r"(?P<run>.+)-step-(?P<step>\d+)")  # as pdmd bench names a run's checkpoints
SAVED_STUDENT = re.compile(r"(student|best|snapshot)-(?P<step>\d{6,})")  # a student that a run has kept on its way
NUMBER = re.compile(r"\d+")
#: How the name of a finished student ends, if it is not the name of its run: runs/wan/student, or checkpoint-final.
FINISHED = re.compile(r"(^|[-_])(student|final|last)$")


class Checkpoint(NamedTuple):
    run: str
    step: int


def checkpoints_among(names: Sequence[str]) -> dict[str, Checkpoint]:
    """Return the checkpoints among these models, by name.

    A single checkpoint is no run, and a checkpoint that was measured twice suggests a nightly job. Both cases give {}.
    """
    checkpoints = _pdmd_checkpoints(names) or _other_checkpoints(names)
    has_repeats = any(names.count(name) > 1 for name in checkpoints)
    return checkpoints if len(checkpoints) > 1 and not has_repeats else {}


def names_finished_student(name: str, checkpoints: Iterable[Checkpoint]) -> bool:
    """Return whether this is the name of a run's final student, such as "wan" or "wan-final" for the run "wan"."""
    return bool(FINISHED.search(name)) or any(name == checkpoint.run for checkpoint in checkpoints)


def _pdmd_checkpoints(names: Sequence[str]) -> dict[str, Checkpoint]:
    checkpoints = {}
    for name in names:
        if match := CHECKPOINT.fullmatch(name):
            checkpoints[name] = Checkpoint(match["run"], int(match["step"]))

    # A name such as best-000500 does not say which run it is from, so it can only be placed if there is a single run.
    runs = list({checkpoint.run for checkpoint in checkpoints.values()})
    if len(runs) == 1:
        for name in names:
            if match := SAVED_STUDENT.fullmatch(name):
                checkpoints[name] = Checkpoint(runs[0], int(match["step"]))
    return checkpoints


def _other_checkpoints(names: Sequence[str]) -> dict[str, Checkpoint]:
    """Return another trainer's checkpoints, whose names differ only in their numbers, such as checkpoint-500.

    They must be at least half of all names, or a few commit hashes that have only digits would pass for a run.
    """
    names_by_run = grouped(names, lambda name: NUMBER.sub("#", name))  # such a run is called "checkpoint-#"
    checkpoints = {}
    for run, run_names in names_by_run.items():
        for name, step in _steps_in(run_names).items():
            checkpoints[name] = Checkpoint(run, step)
    return checkpoints if 2 * len(checkpoints) >= len(names) else {}


def _steps_in(names: Sequence[str]) -> dict[str, int]:
    """Return the step in each of these names, which differ only in their numbers. It is the last number that varies.

    The result is empty if a step repeats, or if another number falls while the step rises. So epoch1-500 and
    epoch2-1000 are checkpoints, but the dates 11-30 and 12-01 are not.
    """
    numbers = [tuple(map(int, NUMBER.findall(name))) for name in names]  # such as (1, 500), (2, 1000)
    columns = zip(*numbers, strict=False)  # such as (1, 2), (500, 1000)
    varying = [column for column in columns if len(set(column)) > 1]
    if not varying:
        return {}
    steps = varying[-1]
    if len(set(steps)) < len(steps):
        return {}
    for column in varying:
        by_step = [number for _, number in sorted(zip(steps, column, strict=True))]
        if by_step != sorted(by_step):
            return {}
    return dict(zip(names, steps, strict=True))
