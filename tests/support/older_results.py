"""Turns the content of a result.json into what a release without the metrics' records would have stored."""

from typing import Any


def as_of_0_18(content: dict[str, Any]) -> dict[str, Any]:
    """Reduce each record to the three keys of 0.18.0, in place, and return the provenance for further edits."""
    provenance = content["provenance"]
    provenance.pop("seal", None)
    records = {metric["name"]: provenance["judging"][metric["name"]] for metric in content["metrics"]}
    provenance["judging"] = {}
    for name, record in records.items():
        provenance["judging"][name] = {key: record[key] for key in ("scale", "version", "max_margin")}
        if record["defined_by"] == "option":
            provenance.setdefault("user_metric_code", {})[name] = record["code"]
    return provenance
