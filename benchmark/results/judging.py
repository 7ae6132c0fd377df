"""Records in a result how each of its metrics is to be judged, and reads that record back.

A user's script may define its own metric, which a later `pdmd compare` knows nothing about. So a result's provenance
stores the fields of each MetricSpec that a verdict depends on.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass
from typing import Any, Literal

from pdmd.io.strict import read

from ..metrics.common.spec import MetricSpec
from ..metrics.table import BUILT_IN, DIS, SHARPNESS, SUBJECT_MOTION, spec
from .schema import Metric, Result

#: The key in a result's provenance. Results up to version 0.6.0 lack it.
JUDGING = "judging"
#: Takes the place of an infinite `max_margin`, which JSON cannot hold.
LARGEST_MARGIN = 1e11


@dataclass(frozen=True)
class Judging:
    """The fields of a MetricSpec that a verdict depends on, apart from the direction, which `Metric` has.

    scale       how two results are compared: by their difference, by their ratio, or as shares of prompts
    version     the version of the metric's formula
    max_margin  the upper limit of a gate's margin
    """

    scale: Literal["difference", "ratio", "share"]
    version: str
    max_margin: float


def _judging_from_spec(metric_spec: MetricSpec) -> Judging:
    return Judging(metric_spec.scale, str(metric_spec.version), float(min(metric_spec.max_margin, LARGEST_MARGIN)))


def judging_record(metrics: Iterable[Metric], added: Mapping[str, MetricSpec] | None = None) -> dict[str, Any]:
    """Return the entry {JUDGING: ...} for the provenance of a result with these metrics.

    `added` has the definitions of the metrics that metrics/table.py lacks, such as the user's, by name.
    """
    added = added or {}
    records = {}
    for metric in metrics:
        metric_spec = added.get(metric.name) or spec(metric.name)
        records[metric.name] = asdict(_judging_from_spec(metric_spec))
    return {JUDGING: records}


def recorded_judging(result: Result, metric: str) -> Judging | None:
    """Return a result's record for this metric, or None if it has none. Raises UserError if the record is damaged."""
    records = result.provenance.get(JUDGING, {})
    # If `records` is damaged and is not a mapping, it is passed on as it is, so that `read` reports the damage.
    record = records.get(metric) if isinstance(records, Mapping) else records
    if record is None:
        return None
    return read(Judging, record, f"the result of {result.model}, {JUDGING}.{metric}")


def judging_of(metric: str, base: Result, student: Result) -> Judging:
    """Return how a comparison judges this metric: by the student's record, or else by the base's. If neither result has
    a record, the definition in metrics/table.py applies."""
    return recorded_judging(student, metric) or recorded_judging(base, metric) or _judging_from_spec(spec(metric))


def is_custom(result: Result, metric: str) -> bool:
    """Return whether this result has the metric, and a user's program defined it instead of pdmd."""
    stated = result.metric(metric)
    if stated is None:
        return False
    name = metric.removesuffix(DIS)  # the suffix marks a metric that was measured with OpenCV's DIS
    if metric == SHARPNESS or name == SUBJECT_MOTION:  # users had such metrics before pdmd, and the unit tells which
        return stated.unit != BUILT_IN[name].unit
    return name not in BUILT_IN
