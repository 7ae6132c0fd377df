"""How each metric of a result is judged. The result records it, because the program that defined a metric may not be
the one that compares it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass
from typing import Any, Literal

from pdmd.io.strict import read

from ..metrics.common.spec import MetricSpec
from ..metrics.table import BUILT_IN, DIS, SHARPNESS, spec
from .schema import Metric, Result

#: The key in a result's provenance. Results up to version 0.6.0 lack it.
JUDGING = "judging"
#: Takes the place of an infinite `max_margin`, which JSON cannot hold.
LARGEST_MARGIN = 1e11


@dataclass(frozen=True)
class Judging:
    """The fields of a MetricSpec that a verdict depends on, apart from the direction, which `Metric` has."""

    scale: Literal["difference", "ratio", "share"]
    version: str
    max_margin: float


def _judging_from_spec(metric_spec: MetricSpec) -> Judging:
    return Judging(metric_spec.scale, str(metric_spec.version), float(min(metric_spec.max_margin, LARGEST_MARGIN)))


def judging_record(metrics: Iterable[Metric], added: Mapping[str, MetricSpec] | None = None) -> dict[str, Any]:
    """The entry for the provenance of a result with these metrics. `added` has the rows that the table lacks."""
    added = added or {}
    records = {}
    for metric in metrics:
        metric_spec = added.get(metric.name) or spec(metric.name)
        records[metric.name] = asdict(_judging_from_spec(metric_spec))
    return {JUDGING: records}


def recorded_judging(result: Result, metric: str) -> Judging | None:
    """None if the result has no record for this metric. Raises UserError if the record is damaged."""
    records = result.provenance.get(JUDGING, {})
    record = records.get(metric) if isinstance(records, Mapping) else records  # `read` refuses a damaged entry
    if record is None:
        return None
    return read(Judging, record, f"the result of {result.model}, {JUDGING}.{metric}")


def judging_of(metric: str, base: Result, student: Result) -> Judging:
    """The student's record, or else the base's. Without either, this program's definition of the metric applies."""
    return recorded_judging(student, metric) or recorded_judging(base, metric) or _judging_from_spec(spec(metric))


def is_custom(result: Result, metric: str) -> bool:
    """Whether a user's program defined a metric of this result. Programs had a `sharpness` before pdmd did."""
    stated = result.metric(metric)
    if stated is None:
        return False
    if metric == SHARPNESS:  # users' programs had a metric of this name before pdmd did, so the unit tells them apart
        return stated.unit != BUILT_IN[SHARPNESS].unit
    return metric.removesuffix(DIS) not in BUILT_IN
