"""Upgrades a student's student.json."""

from typing import Any


def upgraded_student(content: dict[str, Any]) -> dict[str, Any]:
    """Return the parsed file in today's form. 0.1.0 stated neither the file's format nor its own version."""
    return {"format": 1, "pdmd": "0.1.0"} | content
