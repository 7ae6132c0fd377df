"""Upgrades a run's log, and its record of a tracker."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

NUMBERED_LOG = re.compile(r"metrics-\d+\.jsonl")


def numbered_logs(run: Path) -> list[Path]:
    """Return the further files of a run's log. The first releases began a new file every 100,000 steps."""
    return [path for path in run.iterdir() if NUMBERED_LOG.fullmatch(path.name)]


def upgraded_teacher_row(row: dict[str, Any]) -> dict[str, Any]:
    """Return the log's row with the teacher's validation metrics; empty if the teacher has to be measured again.

    Up to 0.4.0, motion was measured in latents, and a row had no key for its unit. 0.5.0 stated the unit as text.
    """
    is_in_pixels = "teacher/motion_in_pixels" in row or row.get("teacher/motion_in") == "pixels"
    return row if is_in_pixels or not row.get("teacher/motion") else {}  # the motion of images is 0 in any unit


def validation_seeds(seeds: list[int], per_prompt: int, errors: Mapping[str, float]) -> list[int]:
    """Return the seeds with which the logged metrics of a teacher were measured, given today's `seeds`.

    Up to 0.6.0, all prompts shared their noise, and the metrics had no standard `errors`.
    """
    return seeds if errors else [i % per_prompt for i in range(len(seeds))]


def upgraded_tracker_record(record: dict[str, Any]) -> dict[str, Any]:
    """Return the content of a tracker-NAME.json; empty if no tracker has the run.

    0.15.0 also wrote a record while W&B was disabled. It has W&B's placeholder as its entity, and no mode.
    """
    was_disabled = record.get("entity") == "dummy" and "mode" not in record
    return {} if was_disabled else record
