"""Fits the gates to two results, so that no gate that somebody asked for is skipped in silence.

A gate limits the student's loss in one metric. Usually both results have that metric, and the gate is judged. The other
cases are:

    who has the metric                    a required gate       an optional gate, as most default gates are
    neither, as after a typing error      is refused            is skipped
    only the student                      fails                 is skipped
    only the base                         fails                 fails if the student could have been measured with it
    both, but measured by different code  fails                 fails

judge.py calls `gates_for`, `fitted_gates` and `unjudged_gates`, in this order.
"""

from dataclasses import replace

from pdmd.errors import UserError, suggest

from ..metrics.table import MISSING_REASON_FROM, SUBJECT_MOTION, for_each_estimator, parse_name, spec
from ..results.judging import custom_names
from ..results.stored_user_metrics import user_metrics_of
from .align.aligned_results import AlignedResults
from .align.comparability import Cause
from .align.values import Aligned
from .gate_files import Gate, Gates, default_gates, extended
from .gate_schema import check_margin


def gates_for(results: AlignedResults, gates: Gates | None) -> Gates:
    """Return the suite's default gates as the user's `gates` change them, plus a gate for each of the user's metrics
    that states a margin. Raises UserError if the `gates` are for another suite."""
    base, student = results.base.result, results.student.result
    # `other_versions` names the metrics that were measured, but in different versions on the two sides.
    measured = [metric.name for metric in base.metrics] + list(results.other_versions)
    gates = extended(gates or default_gates(base.suite), base.suite, measured, custom_names(base, student))

    margins: dict[str, float] = {}
    for result in base, student:  # the student's margin replaces the base's
        margins |= {name: metric.margin for name, metric in user_metrics_of(result).items() if metric.margin}
    by_metric = {gate.metric: gate for gate in gates.gates}
    for name, margin in margins.items():
        if name not in by_metric and not gates.is_off(name):
            # The gate is optional if the student has the metric, so that a base without it only gets a caveat.
            by_metric[name] = Gate(name, margin, optional=student.metric(name) is not None)
    return replace(gates, gates=tuple(by_metric.values()))


def fitted_gates(gates: Gates, aligned: Aligned) -> Gates:
    """Return the gates without those that do not apply to these results. Raises UserError for a mistaken gate."""
    results = aligned.results

    # If the two results have different versions of a metric, not_judged.py reports that, and its gate is dropped.
    outdated = {parse_name(name).quantity for name in results.other_versions}
    gates = replace(gates, gates=tuple(gate for gate in gates.gates if gate.quantity not in outdated))

    measured = {metric.name for metric in (*results.base.result.metrics, *results.student.result.metrics)}
    # The metrics in MISSING_REASON_FROM are not stored, but computed from the two results' embeddings.
    measured |= {name for name in MISSING_REASON_FROM if results.base.has(name)}
    _refuse_missing_metrics(gates, results, measured)
    _refuse_bad_margins(gates, results, measured)
    _refuse_if_all_are_skipped(gates, measured)
    return _without_idle_subject_gates(gates, aligned)


def _refuse_missing_metrics(gates: Gates, results: AlignedResults, measured: set[str]) -> None:
    """Raise UserError for a required gate whose metric neither result has.

    If the student's benchmark has recorded why it lacks the metric, the error gives that reason. Otherwise the name is
    probably mistyped. `asked_for` spares the default gates on fidelity to the prompt, which most models lack.
    """
    for gate in gates.gates:
        if gate.optional or measured.intersection(for_each_estimator(gate.metric)):
            continue
        record = results.student.record(gate.metric)
        has_reason = record.status in ("unavailable", "waived") or (record.status == "unusable" and record.is_custom)
        if has_reason or gate in gates.asked_for:
            why = record.reason if has_reason else suggest(gate.metric, sorted(measured))
            raise UserError(f"gates {gates.source}: neither result has {gate.metric!r}; {why}")


def _refuse_bad_margins(gates: Gates, results: AlignedResults, measured: set[str]) -> None:
    """Raise UserError for a margin that is out of range, both by the results' records and by today's spec.

    The records count because the script that defined a metric may be absent from this comparison.
    """
    user_metrics = custom_names(results.base.result, results.student.result)
    for gate in gates.asked_for:
        if gate.quantity in user_metrics and gate.metric not in measured:
            continue  # only a result that has a user's metric knows its range
        max_margin = max(results.definition(gate.metric).max_margin, spec(gate.metric).max_margin)
        check_margin(gates.source, gate.metric, gate.margin, max_margin)


def _refuse_if_all_are_skipped(gates: Gates, measured: set[str]) -> None:
    """Raise UserError if no gate has a metric, since the verdict would then rest on the counts alone."""
    names = [gate.metric for gate in gates.asked_for]
    if names and measured.isdisjoint(names):
        raise UserError(
            f"gates {gates.source}: neither result has any of {', '.join(names)}; there is nothing to compare"
        )


def _without_idle_subject_gates(gates: Gates, aligned: Aligned) -> Gates:
    """Return the gates without the default gates on the subjects' motion, if that metric has no values.

    That happens if only the camera moves in the base's clips, so that the student has no such motion to lose. The gates
    stay if the user has asked for them or if only one result lacks the metric, because that has to be reported.
    """
    results = aligned.results
    names = for_each_estimator(SUBJECT_MOTION)  # by RAFT and by DIS
    has_values = any(values.metric in names for values in aligned.values)
    is_named = any(name in gates.user_settings for name in names)
    is_users_metric = SUBJECT_MOTION in custom_names(results.base.result, results.student.result)
    is_one_sided = any(results.comparability(name).lacking for name in names)
    if has_values or is_named or is_users_metric or is_one_sided:
        return gates
    return replace(gates, gates=tuple(gate for gate in gates.gates if gate.metric not in names))


def unjudged_gates(gates: Gates, aligned: Aligned) -> dict[str, str]:
    """Return the reason, by metric, for each gate that fails because it has no comparable values.

    A gate on the flow needs care. The user's [gate.optical_flow] has become two optional gates, for RAFT and for DIS
    (gate_files.py). The one that the base was measured with is required here.
    """
    results = aligned.results
    with_values = {values.metric for values in aligned.values}
    reasons = {}
    for gate in gates.gates:
        name, comparability = gate.metric, results.comparability(gate.metric)
        file_requires_it = gates.mentions(name) and not gates.settings_for(name).get("optional")
        is_required = not gate.optional or (file_requires_it and results.base.has(name))
        lacks_required_values = is_required and name not in with_values
        is_one_sided = results.base.has(name) != results.student.has(name)
        # The student could have been measured like the base, but was not. That must not get it past an optional gate.
        was_dropped = comparability.cause is Cause.DROPPED

        # Each branch fails the gate, and only the reason differs. A gate without values that fits none is skipped.
        if lacks_required_values and results.is_subject_motion(name):  # the base's clips have no subject
            reasons[name] = results.why_unpaired(name)
        elif why_incomparable := results.why_incomparable(name):  # such as a user's metric with different code
            reasons[name] = why_incomparable
        elif (is_one_sided and not gate.optional) or was_dropped:
            reasons[name] = comparability.reason + (f" ({comparability.detail})" if comparability.detail else "")
        elif lacks_required_values and file_requires_it:  # as when too few samples have a value on both sides
            reasons[name] = results.why_unpaired(name) or "the two results have no pair of its values"
    return reasons
