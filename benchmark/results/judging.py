"""The entries of a result's provenance that say how the result is to be judged, apart from its metrics' records.

A comparison may run months later, without the file that had the gates. So `pdmd bench --gates` stores them:

    "gates": {"file": "gates.toml", "content": {...}}
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from ..metrics.table import parse_name
from .schema import Result

GATES = "gates"
#: The key under which a result's provenance describes the metrics of --metric (stored_user_metrics.py).
USER_METRICS = "user_metrics"


def names_of_user_metrics(result: Result) -> list[str]:
    """Return the names under which a result has measured the metrics of --metric, such as "redness" or "drift_dis"."""
    return list(result.provenance.get(USER_METRICS, {}))


def custom_names(*results: Result) -> set[str]:
    """Return the names that users have given to metrics of any of these results, without their estimator."""
    names = set()
    for result in results:
        names |= {parse_name(name).quantity for name, record in result.records.items() if record.is_custom}
    return names


def with_recorded_gates(result: Result, file: str, content: Mapping[str, Any]) -> Result:
    """Return the result with a gates file in its provenance. `content` is the parsed TOML."""
    return replace(result, provenance={**result.provenance, GATES: {"file": file, "content": dict(content)}})


def recorded_gates(result: Result) -> tuple[str, Mapping[str, Any]] | None:
    """Return the name and the content of the benchmark's gates file, or None if the result records none."""
    record = result.provenance.get(GATES)
    return (record["file"], record["content"]) if record else None
