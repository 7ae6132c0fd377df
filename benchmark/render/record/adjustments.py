"""Lists what a comparison has left out and what it has corrected, so that a reader can check its figures by hand.

The JSON has every prompt's values before and after each correction, and the page has their means.
"""

from collections.abc import Mapping
from statistics import fmean
from typing import Any

from ...judging.comparison import Comparison
from ...metrics.table import title
from .tables import Table


def unjudged_record(comparison: Comparison) -> dict[str, Any]:
    """Return the entry "not_judged" of the JSON."""
    samples = [
        {"id": gap.prompt, "old_file": gap.base_file, "new_file": gap.student_file}
        | {"cause": gap.cause.label, "metric": gap.metric or None, "share": gap.share}
        for gap in comparison.ledger.gaps
        if gap.cause
    ]
    return {"of": len(comparison.ledger.entries), "samples": samples}


def corrections_record(comparison: Comparison) -> list[dict[str, Any]]:
    """Return the entry "corrections" of the JSON, in the order in which they were applied to each metric."""
    records = []
    for metric, step in comparison.corrections:
        before, after = step.values_before, step.values_after
        prompts = [{"id": key, "before": before[key], "after": after.get(key)} for key in sorted(step.prompts)]
        records.append({"metric": metric, "rule": step.rule.name.lower(), "says": step.rule.value, "prompts": prompts})
    return records


def unjudged_table(comparison: Comparison) -> Table:
    rows = [
        [gap.row["file"], gap.cause.label, title(gap.metric) if gap.metric else ""]
        for gap in comparison.ledger.gaps
        if gap.cause
    ]
    return Table(["sample", "cause", "metric"], rows)


def corrections_table(comparison: Comparison) -> Table:
    rows = [
        [title(metric), step.rule.value, str(len(step.prompts)), _means(step.values_before), _means(step.values_after)]
        for metric, step in comparison.corrections
    ]
    return Table(["metric", "correction", "prompts", "base and student before", "after"], rows)


def _means(values: Mapping[str, tuple[float, float]]) -> str:
    return " and ".join(f"{fmean(side):.4g}" for side in zip(*values.values(), strict=True)) or "none"
