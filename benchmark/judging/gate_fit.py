"""Whether gates fit two results: which gates apply by default, which are refused, and which cannot be judged.

A gate that somebody asked for is judged on comparable values, or the job is not green: `check_gates` refuses it, or
`unjudged_gates` fails it. Only an optional gate is skipped, and only if the base lacks its metric, or if the student
was measured by a pdmd that did not have the metric yet.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from pdmd.errors import UserError, suggest

from ..metrics.table import CONTENT, DIS, MISSING_REASON_FROM, PROMPT_FIDELITY_METRICS, spec
from ..results.causes import causes_of, reasons_of
from ..results.judging import is_custom, judging_of
from ..results.saved import SavedResult
from ..results.stored_user_metrics import MetricCode, measure_again, other_code, user_metrics_of
from .align.aligned_results import AlignedResults
from .align.paired_values import can_compare, why_incomparable
from .caveats import why_one_sided
from .gate_files import Gate, Gates, check_margin, check_suite, default_gates


def gates_for(results: AlignedResults) -> Gates:
    """The suite's default gates, except those on a user's metric of the same name, for which no margin was chosen."""
    base, student = results.base.result, results.student.result
    gates = default_gates(base.suite)
    fitting = [gate for gate in gates.gates if not (is_custom(base, gate.metric) or is_custom(student, gate.metric))]
    return replace(gates, gates=tuple(fitting))


def with_user_gates(gates: Gates, results: AlignedResults) -> Gates:
    """Add a gate for each metric of --metric that states a margin, unless the gates name it. The student's margin
    counts if it has one. If the student has the metric, the gate is optional, so an older baseline gets a caveat."""
    student, margins = results.student.result, dict[str, float]()
    for result in results.base.result, student:
        margins |= {name: row.margin for name, row in user_metrics_of(result).items() if row.margin}
    named, added = {gate.metric for gate in gates.gates}, []
    for name, margin in margins.items():
        if name not in named:
            added.append(Gate(name, margin, optional=student.metric(name) is not None))
    return replace(gates, gates=(*gates.gates, *added))


def check_gates(gates: Gates, results: AlignedResults) -> None:
    """Raise UserError for gates of another suite, or on metrics that neither result has."""
    check_suite(gates, results.base.result.suite)
    computed = {metric.name for metric in (*results.base.result.metrics, *results.student.result.metrics)}
    computed |= {name for name in MISSING_REASON_FROM if can_compare(results.base, name)}
    others = [gate for gate in gates.gates if gate.metric not in PROMPT_FIDELITY_METRICS]
    causes = causes_of(results.student.result)
    of_user = [name for name in causes.unusable_files if name in user_metrics_of(results.student.result)]
    failures = reasons_of(results.student.result, [*causes.failed_network, *of_user])
    for gate in gates.gates:
        failure = failures.get(MISSING_REASON_FROM.get(gate.metric, gate.metric))
        if gate.metric not in computed and not gate.optional and (failure or gate in others):
            why = failure or suggest(gate.metric, sorted(computed))
            raise UserError(f"gates {gates.source}: neither result has {gate.metric!r}; {why}")
    for gate in others:
        judging = judging_of(gate.metric, results.base.result, results.student.result)
        check_margin(gates.source, gate.metric, gate.margin, max(judging.max_margin, spec(gate.metric).max_margin))
    if others and not computed & {gate.metric for gate in others}:
        names = ", ".join(gate.metric for gate in others)
        raise UserError(f"gates {gates.source}: neither result has any of {names}; there is nothing to compare")


def unjudged_gates(gates: Gates, results: AlignedResults) -> dict[str, str]:
    """The gates that fail because they have no comparable values, with the reason."""
    reasons = {gate.metric: _why_unjudged(gate, results) for gate in gates.gates}
    return {metric: reason for metric, reason in reasons.items() if reason}


def _why_unjudged(gate: Gate, results: AlignedResults) -> str:
    metric = gate.metric
    in_base, in_student = can_compare(results.base, metric), can_compare(results.student, metric)
    if in_base and in_student:
        return why_incomparable(results, metric)

    is_of_user = is_custom(results.base.result, metric)
    student_lacks_it = in_base and (is_of_user or _had_metric(results.student, metric))
    if not (in_base or in_student) or (gate.optional and not student_lacks_it):
        return ""
    lacking = results.student if in_base else results.base
    cause = "".join(reasons_of(lacking.result, [MISSING_REASON_FROM.get(metric, metric)]).values())
    if not cause and in_base and metric in user_metrics_of(results.base.result):
        cause = f"add {_option_for(metric)} to its pdmd bench"
    return why_one_sided(results, metric) + (f" ({cause})" if cause else "")


def check_planned_gates(
    base: SavedResult, gates: Gates | None, codes: Mapping[str, MetricCode], gated: Sequence[str]
) -> None:
    """Raises UserError if a gate on a stored base's metric of --metric could not be judged. `codes` are those of the
    metrics that the student will have, and `gated` names those of them that state a margin."""
    named = {gate.metric for gate in gates.gates} if gates else set()
    lacking = []
    for metric, row in user_metrics_of(base.result).items():
        name = metric.removesuffix(DIS)
        if name not in codes and (row.margin or metric in named):
            lacking.append(name)
        has_gate = row.margin or name in gated or metric in named
        if has_gate and (difference := other_code(base, metric, codes.get(name))):
            advice = measure_again(base, codes[name])
            raise UserError(f"{base.path.parent} was measured with {difference} for {name}; {advice}")
    if lacking:
        options = " ".join(map(_option_for, lacking))
        raise UserError(f"{base.path.parent} has a gate on {' and '.join(lacking)}, which would fail; add {options}")


def _option_for(metric: str) -> str:
    return f"--metric FILE.py:{metric.removesuffix(DIS)}"


def _had_metric(saved: SavedResult, metric: str) -> bool:
    """Whether the version that wrote this result already had the metric. Such a result has the metric or records why it
    is missing. The metrics of CONTENT are never listed, but they were added in the same version as the column
    `look`."""
    name, result = MISSING_REASON_FROM.get(metric, metric), saved.result
    stated = {m.name for m in result.metrics} | {m.metric for m in result.missing}
    return name in stated or (name in CONTENT and any("look" in row for row in saved.items[:1]))
