"""Tells the user how to compare a student that was measured without its teacher."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.memory.machine import duration
from pdmd.teachers.sources.model_source import ModelSource

from ..results.schema import Result, is_teacher, is_undistilled, load
from ..results.stale import why_stale
from ..running.request import Request

#: The network calls of a teacher's sample if its student does not record them: 40 steps with guidance.
DEFAULT_TEACHER_CALLS = 80


def how_to_compare(request: Request, sources: Sequence[ModelSource], results: Sequence[Result]) -> str:
    """Return advice for a student that was measured without its teacher: how to add the teacher, and about how long
    that takes, or how to compare with the teacher's result if it exists. For any other benchmark, return ""."""
    if request.media or not sources or any(map(is_teacher, results)) or not sources[0].student:
        return ""
    goal = "To see what the student gains and keeps against its teacher"
    if teacher_folder := _measured_teacher(request.out, sources[0].student.teacher, results[0]):
        command = ["pdmd", "compare", str(teacher_folder), str(request.out / results[0].model)]
        if request.gates:
            command += ["--gates", str(request.gates)]
        return f"{goal}: {shlex.join(command)}"
    advice = f"{goal}, add --with-teacher"
    speed = results[0].speed
    teacher_calls = sources[0].student.teacher.get("network_calls")
    if speed is None or speed.network_calls is None:
        return f"{advice}."
    if not isinstance(teacher_calls, int) or not 0 < teacher_calls < 10**6:
        teacher_calls = DEFAULT_TEACHER_CALLS
    # Only the denoising takes longer for the teacher, in proportion to its network calls.
    seconds_per_sample = speed.seconds + speed.denoising_seconds * (teacher_calls / speed.network_calls - 1)
    samples_per_rank = results[0].expected * len(request.suite.seeds) / request.shard.count
    return f"{advice}: its samples take about {duration(samples_per_rank * seconds_per_sample)}."


def _measured_teacher(out: Path, teacher: Mapping[str, Any], student: Result) -> Path | None:
    """Return the folder in `out` with a result of the student's teacher for the same prompts and seeds, or None.

    `teacher` is the record that the student's training made of its teacher.
    """
    for file in sorted(out.glob("*/result.json")):
        try:
            result = load(file)
        except UserError:
            continue
        if not is_teacher(result) or is_undistilled(result) or why_stale(file):
            continue
        model = result.made.model
        is_its_teacher = all(model.stored.get(key) == teacher.get(key) for key in ("sha256", "fine_tune", "guidance"))
        has_same_work = result.made.suite == student.made.suite and result.made.prompts == student.made.prompts
        has_same_lora = model.added_lora == student.made.model.added_lora
        if is_its_teacher and has_same_work and has_same_lora:
            return file.parent
    return None
