"""Brings a gates file into today's form."""

from collections.abc import Mapping
from typing import Any


def upgraded(content: Mapping[str, Any]) -> dict[str, Any]:
    """Return a parsed gates file without the key `without_fidelity`. With it, the first releases let a gates file do
    without a gate on fidelity, which no file needs today."""
    return {key: value for key, value in content.items() if key != "without_fidelity"}
