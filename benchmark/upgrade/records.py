"""Gives each metric of an old result its record (metric_record.py).

Up to 0.18.0, the entry "judging" had only a measured metric's scale, version and largest margin. The rest of the record
is collected here from the metric's mean, and from the entries for the estimators, the causes and the user's metrics.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from ..metric_record import MetricCode, MetricRecord, Status, measured_record, missing_record, record_of_embeddings
from ..metrics.table import CONTENT, spec
from . import versions

#: The lists of missing metrics in the entry "causes".
STATUS_BY_CAUSE: Mapping[str, Status] = {
    "no_weights": "not asked",
    "failed_network": "unavailable",
    "without": "waived",
    "unusable_files": "unusable",
}


def upgraded(
    result: Any, items: versions.Rows = (), prompts: versions.Rows = (), has_embeddings: bool = False
) -> Mapping[str, Any]:
    """Return the provenance of a `schema.Result` with a record for each metric. Those that it has stay as they are.

    `items` and `prompts` are the rows of its CSV files, and `has_embeddings` says whether it has DINOv2's file.
    """
    provenance = versions.upgraded(result.provenance, result.metrics, items, prompts)
    judging = provenance.get("judging") or {}
    estimators = {key: entry for key, entry in provenance.items() if isinstance(entry, Mapping) and "name" in entry}

    records = {}
    for metric in result.metrics:
        records[metric.name] = _measured(metric, judging.get(metric.name, {}), estimators, provenance)
    if has_embeddings or CONTENT[0] in provenance:
        records.setdefault(CONTENT[0], record_of_embeddings(estimators).as_json())
    for missing in result.missing:
        records.setdefault(missing.metric, _missing(missing.metric, provenance).as_json())
    for name, entry in judging.items():
        if "status" in entry:
            records[name] = entry
        elif name not in records:  # a version without values, which versions.py gives to a metric that came later
            records[name] = {**entry, "status": "absent"}
    others = {key: entry for key, entry in provenance.items() if key != "user_metric_code"}
    return {**others, "judging": records}


def _measured(
    metric: Any, judging: Mapping[str, Any], estimators: Mapping[str, Any], provenance: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the record of a `schema.Metric`. Its old entry `judging` is empty if the result has recorded none."""
    definition = replace(spec(metric.name), unit=metric.unit, version=judging.get("version", ""))
    code = None
    if metric.name in (provenance.get("user_metrics") or {}):
        code = MetricCode(str(definition.version), stated_version=str(definition.version))
    record = measured_record(metric.name, definition, metric.estimator, estimators, code)
    if not judging:  # nothing is known about the code of a user's metric
        return replace(record, code=None).as_json()
    fields = {**record.as_json(), **judging}  # the stored scale and largest margin replace today's
    stored_codes = provenance.get("user_metric_code") or {}
    if record.is_custom and metric.name in stored_codes:
        fields["code"] = stored_codes[metric.name]
    return fields


def _missing(metric: str, provenance: Mapping[str, Any]) -> MetricRecord:
    causes = provenance.get("causes") or {}
    status: Status = "inapplicable"
    for cause, status_of_cause in STATUS_BY_CAUSE.items():
        if metric in causes.get(cause, ()):
            status = status_of_cause
    if status == "unavailable" and not causes.get("unavailable"):  # up to 0.17.0, a failed network needed no waiver
        status = "not asked"
    if spec(metric).of_flow and causes.get("flow_chosen_by") == "option":
        status = "waived"
    return missing_record(metric, status, is_from_option=metric in (provenance.get("user_metrics") or {}))
