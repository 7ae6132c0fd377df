"""Lets tests ignore the metrics that were added after them, so that a new metric needs no change to any test."""

import re
from collections.abc import Iterable
from pathlib import Path

from pdmd.benchmark.metrics.table import DIS, METRICS

RECORDS = Path(__file__).parents[1] / "released"


def added_since(version: str) -> set[str]:
    """The metrics that a version's record lacks, with and without the suffix DIS."""
    record = (RECORDS / f"{version}.txt").read_text(encoding="utf-8")
    added = METRICS.keys() - re.findall(r":METRICS\[(\w+)\]", record)
    return added | {name + DIS for name in added}


def without_added(names: Iterable[str]) -> list[str]:
    """The names without the metrics that are newer than the tests' lists of metrics."""
    added = added_since("0.8.0")
    return [name for name in names if name not in added]
