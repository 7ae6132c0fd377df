"""Upgrades a run's log, and its record of a tracker."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

NUMBERED_LOG = re.compile(r"metrics-\d+\.jsonl")


def numbered_logs(run: Path) -> list[Path]:
    """Return the further files of a run's log. The first releases began a new file every 100,000 steps."""
    return [path for path in run.iterdir() if NUMBERED_LOG.fullmatch(path.name)]


def upgraded_teacher_row(row: dict[str, Any]) -> dict[str, Any]:
    """Return the log's row with the teacher's validation metrics; empty if the teacher has to be measured again.

    Up to 0.6.0, validation used other noise, and up to 0.4.0 it measured motion in latents. Today's student cannot be
    compared with such a row, which has no standard errors.
    """
    return row if "teacher/distance_error" in row else {}


def upgraded_tracker_record(record: dict[str, Any]) -> dict[str, Any]:
    """Return the content of a tracker-NAME.json; empty if no tracker has the run.

    0.15.0 also wrote a record while W&B was disabled. It has W&B's placeholder as its entity, and no mode.
    """
    was_disabled = record.get("entity") == "dummy" and "mode" not in record
    return {} if was_disabled else record
