"""What a result records about the gates file that `pdmd bench` was given: its name and its content."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from .schema import Result

GATES = "gates"  # the key in a result's provenance


def with_recorded_gates(result: Result, file: str, content: Mapping[str, Any]) -> Result:
    """Return the result with a gates file in its provenance. `content` is the parsed TOML."""
    return replace(result, provenance={**result.provenance, GATES: {"file": file, "content": dict(content)}})


def recorded_gates(result: Result) -> tuple[str, Mapping[str, Any]] | None:
    """Return the name and the content of the benchmark's gates file, or None if the result records none."""
    record = result.provenance.get(GATES)
    if isinstance(record, Mapping) and isinstance(record.get("content"), Mapping):
        return str(record.get("file")), record["content"]
    return None
