"""Stores in a result how it is to be judged, and reads that back for a later `pdmd compare`.

A comparison judges a student against a base with "gates". A gate fails if its metric is worse by more than a "margin",
as in "the optical flow may fall by 10 %". The comparison may run months later, without the script that defined a metric
or the file that had the gates. So a result's provenance, which is its record of how it was measured, has two entries:

    "judging": {"optical_flow": {"scale": "ratio", "version": "1", "max_margin": ...}, ...}
    "gates":   {"file": "gates.toml", "content": {...}}
"""

from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any, Literal

from pdmd.io.strict import read

from ..metrics.common.spec import MetricSpec
from ..metrics.table import BUILT_IN, SHARPNESS, SUBJECT_MOTION, parse_name, spec
from .schema import Metric, Result

#: The keys in a result's provenance. Only `pdmd bench --gates` adds GATES.
JUDGING, GATES = "judging", "gates"
#: The key of the version of the statistics from which artefacts are counted.
STATISTICS = "statistics"
#: The key under which a result's provenance describes the metrics of --metric (stored_user_metrics.py).
USER_METRICS = "user_metrics"
#: Takes the place of an infinite `max_margin`, which JSON cannot hold.
LARGEST_MARGIN = 1e11


@dataclass(frozen=True)
class Judging:
    """The parts of a metric's definition (MetricSpec) that a verdict depends on, apart from which values are better.

    scale       how two results are compared: by their difference, by their ratio, or as shares of prompts
    version     the version of the metric's formula
    max_margin  the upper limit of a gate's margin
    """

    scale: Literal["difference", "ratio", "share"]
    version: str
    max_margin: float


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
    if metric in names_of_user_metrics(result):
        return True
    # A script can also add a metric to metrics/table.py, which a result does not record.
    if metric == SHARPNESS or stated.quantity == SUBJECT_MOTION:  # scripts may have used these names before pdmd did
        return stated.unit != BUILT_IN[stated.quantity].unit
    return stated.quantity not in BUILT_IN


def names_of_user_metrics(result: Result) -> list[str]:
    """Return the names under which a result has measured the metrics of --metric, such as "redness" or "drift_dis"."""
    records = result.provenance.get(USER_METRICS)
    return list(records) if isinstance(records, Mapping) else []


def custom_names(*results: Result) -> set[str]:
    """Return the names that users have given to metrics of any of these results, without their estimator."""
    names = []
    for result in results:
        names += names_of_user_metrics(result)
        names += [metric.name for metric in result.metrics if is_custom(result, metric.name)]
    return {parse_name(name).quantity for name in names}


def _judging_from_spec(metric_spec: MetricSpec) -> Judging:
    return Judging(metric_spec.scale, str(metric_spec.version), float(min(metric_spec.max_margin, LARGEST_MARGIN)))


def with_recorded_gates(result: Result, file: str, content: Mapping[str, Any]) -> Result:
    """Return the result with a gates file in its provenance. `content` is the parsed TOML."""
    return replace(result, provenance={**result.provenance, GATES: {"file": file, "content": dict(content)}})


def recorded_gates(result: Result) -> tuple[str, Mapping[str, Any]] | None:
    """Return the name and the content of the benchmark's gates file, or None if the result records none."""
    record = result.provenance.get(GATES)
    if isinstance(record, Mapping) and isinstance(record.get("content"), Mapping):
        return str(record.get("file")), record["content"]
    return None
