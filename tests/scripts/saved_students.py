"""Trains and measures the students of a study, and saves each student's values as a line in OUT/results/STUDY.jsonl.

A stopped study continues with the students that have no line yet, and several processes can share the work.
"""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from itertools import product
from typing import Any, Protocol

from pdmd.benchmark.results import provenance
from pdmd.errors import UserError
from pdmd.io.files import lock_folder
from pdmd.reproduce.saved_lines import read_line, write_line
from pdmd.reproduce.students import ReproduceOptions
from pdmd.teachers.sources.run_layout import CHECKPOINTS


class Measurable(Protocol):
    """What a study saves a line for. Its run is in the folder RUNS/`study`/`name`."""

    study: str
    name: str

    def settings(self, options: ReproduceOptions) -> dict[str, Any]:
        """Return the settings that a saved line must have to be reused."""

    def measure(self, options: ReproduceOptions) -> dict[str, Any]:
        """Train the student, and return the values to save."""


def saved_line(options: ReproduceOptions, student: Measurable) -> dict[str, Any] | None:
    line = read_line(options, student.study, student.name)
    return line if line and line["settings"] == student.settings(options) else None


def complete(options: ReproduceOptions, students: Sequence[Measurable]) -> list[dict[str, Any]]:
    """Return the values of these students. Students without a saved line are trained and measured first. Students that
    another process is working on are waited for at the end."""
    for wait, student in product((None, print), students):
        if saved_line(options, student):
            continue
        try:
            lock = lock_folder(options.runs / "locks" / student.name, wait)
        except UserError:
            if wait:
                raise
            continue
        with lock:
            if not saved_line(options, student):
                measure_and_save(options, student)
    return [saved_line(options, student)["values"] for student in students]


def measure_and_save(options: ReproduceOptions, student: Measurable) -> None:
    values = student.measure(options)
    print(f"{student.name}: {values}", flush=True)
    line = {"settings": student.settings(options), "values": values, "commit": provenance.commit_text()}
    write_line(options, student.study, student.name, line)
    shutil.rmtree(options.runs / student.study / student.name / CHECKPOINTS, ignore_errors=True)
