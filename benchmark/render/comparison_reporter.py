"""Writes the comparison of a student with its base. People read its `Report`, and programs read JUnit XML and JSON."""

from dataclasses import fields, is_dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, ClassVar

from ..judging.checks import FAILED, Statement
from ..judging.comparison import Comparison
from ..metrics.table import title
from . import text
from .formats.findings import Findings
from .formats.reporter import Medium, Reporter
from .page.report_page import page
from .record.adjustments import corrections_record, unjudged_record
from .record.report import Report, report_of_comparison
from .wording.headline import headline_of
from .wording.next_step import next_step
from .wording.summary import metric_words, sensitivity_words, statements, statements_since_first

# The JSON is a `Comparison` with the dataclasses in it, its "parts", such as a gate's outcome or a count. Users'
# scripts read it, so its keys never change. Three tables say what goes into it, and under which key.

#: Of the comparison itself, the JSON has only these fields and properties, in this order.
COMPARISON_ATTRIBUTES = (
    *("verdict", "passed", "schema_version", "suite", "base", "student", "gates", "level", "changes", "outcomes"),
    *("notes", "summary", "first", "same_files", "faults", "people", "coverage", "speedup", "distance", "caveats"),
    *("background", "tone", "follows_its_base", "shares_first_frames", "camera"),
)
#: Of a part, the JSON has all fields except these, which only serve the wording and the page.
OMITTED_FIELDS = (
    *("wording", "joint", "aspect", "measured_means", "is_base_still", "matters", "differs", "role"),
    *("affected_files", "remedy", "is_lack"),
)
#: An attribute's key in the JSON is its name, except for these. A dataclass with such an attribute must also have a
#: property that is named like the key, so that `change.old` in Python is the same as "old" in the JSON.
JSON_KEYS = {
    "base": "old",
    "student": "new",
    "base_file": "old_file",
    "student_file": "new_file",
    "faults": "odd",
    "figures": "rows",
    "losses": "rows",
    "basis": "name",
    "decides": "counts",
    "noun": "what",
    "description": "says",
    "total": "of",
}


class ComparisonReporter(Reporter[Comparison]):
    json_layout: ClassVar = {"indent": 2}

    @cached_property
    def report(self) -> Report:
        return report_of_comparison(self.comparison)

    @property
    def suite(self) -> str:
        return self.comparison.suite

    def findings(self, medium: Medium) -> Findings:
        return text.on_screen(self.report) if medium == Medium.SCREEN else text.in_markdown(self.report)

    def page(self, folder: Path = Path()) -> str:
        return page(self.report, folder)

    def cases(self) -> list[Statement]:
        return _junit_cases(self.comparison)

    def cases_since_first(self) -> list[Statement]:
        """`comparison.first` is the comparison with the project's first baseline, if that is not the base."""
        return [] if self.comparison.first is None else _junit_cases(self.comparison.first)

    def record(self) -> dict[str, Any]:
        """Return the content of the JSON. Scripts split `failures` at the first colon to get each gate's name."""
        comparison, headline = self.comparison, headline_of(self.comparison)
        # Two counts may find the same fault. People see only one of them, but scripts get both (`with_repeats`).
        findings = statements(comparison, with_repeats=True) + statements_since_first(comparison, with_repeats=True)
        record: dict[str, Any] = {
            "failures": [finding.line(heading=finding.name) for finding in findings if finding.status == FAILED],
            "next_step": next_step(comparison).text,
            "titles": {name: title(name) for name in (*comparison.scales, *comparison.statuses)},
            "answer": headline.finding or str(headline),
            **_as_json(comparison),
            "not_judged": unjudged_record(comparison),
            "corrections": corrections_record(comparison),
        }
        if comparison.round:
            record["round"] = _as_json(comparison.round) | {"error_share": comparison.round.error_share}
        return record


def _junit_cases(comparison: Comparison) -> list[Statement]:
    """Return a test case for each check against the base."""
    changes = {change.metric: change for change in comparison.changes}
    cases = []
    for check in comparison.current_checks:
        message = check.text
        details = ["it would fail, but the gates switch it off"] if check.would_fail else []
        if check.outcome and check.name in comparison.metric_gates:  # a gate on a metric, and not a count or the speed
            gate = comparison.metric_gates[check.name]
            message = metric_words(changes.get(gate.metric), gate)
            details.append(sensitivity_words(gate, comparison.scales.get(gate.metric, "")))
        if check.blocks_pass:
            details.append(f"overall {headline_of(comparison)}")
        if check.status != FAILED:
            message += f": {check.status}"
        if comparison.round and comparison.round.until_decided:
            message += f" (after {comparison.round})"
        cases.append(Statement(check.name, check.status, message, "; ".join(filter(None, details))))
    return cases


def _as_json(part: Any) -> Any:
    """Convert a comparison, or any part of it, to lists and dicts with the keys of the JSON."""
    if isinstance(part, tuple | list):
        return [_as_json(item) for item in part]
    if not is_dataclass(part):
        return part
    if isinstance(part, Comparison):
        attributes = list(COMPARISON_ATTRIBUTES)
    else:
        attributes = [field.name for field in fields(part) if field.name not in OMITTED_FIELDS]
    keys = [JSON_KEYS.get(attribute, attribute) for attribute in attributes]
    # Read each value by its key, since the property may convert it: the key "name" gives the enum `basis` as a string.
    return {key: _as_json(getattr(part, key)) for key in keys}
