"""Chooses the gates for two results, and makes sure that no gate that somebody asked for is skipped in silence.

Usually both results have a gate's metric, and the gate is judged. Otherwise one of three things happens:

- Neither result has the metric, as after a typing error. `check_gates` refuses the gates with an error.
- Only one result has it, or the two were measured with different code. `unjudged_gates` makes the gate fail.
- The gate is optional, as most default gates are unless the user's file names them, and the base lacks the metric.
  The gate is skipped.
"""

from dataclasses import replace

from pdmd.errors import UserError, suggest

from ..metrics.table import MISSING_REASON_FROM, SUBJECT_MOTION, for_each_estimator, parse_name, spec
from ..results.judging import custom_names, judging_of
from ..results.stored_user_metrics import user_metrics_of
from .align.aligned_results import AlignedResults
from .align.values import Aligned
from .gate_files import Gate, Gates, default_gates, extended
from .gate_schema import check_margin


def gates_for(results: AlignedResults, gates: Gates | None) -> Gates:
    """Return the user's `gates` or the suite's default gates, plus a gate for each user's metric that states a margin.

    Raises UserError if the `gates` do not fit the suite.
    """
    base, student = results.base.result, results.student.result
    measured = [*(metric.name for metric in base.metrics), *results.other_versions]
    gates = extended(gates or default_gates(base.suite), base.suite, measured, custom_names(base, student))

    margins: dict[str, float] = {}
    for result in base, student:  # the student's margin replaces the base's
        margins |= {name: stated.margin for name, stated in user_metrics_of(result).items() if stated.margin}
    already_gated = {gate.metric for gate in gates.gates}
    added = []
    for name, margin in margins.items():
        if name not in already_gated and not gates.is_off(name):
            # The gate is optional if the student has the metric, so that a base without it only gets a caveat.
            added.append(Gate(name, margin, optional=student.metric(name) is not None))
    return replace(gates, gates=(*gates.gates, *added))


def without_other_versions(gates: Gates, results: AlignedResults) -> Gates:
    """Return the gates without those whose metrics have different versions. not_judged.py has the check for these."""
    quantities = {parse_name(name).quantity for name in results.other_versions}
    return replace(gates, gates=tuple(gate for gate in gates.gates if gate.quantity not in quantities))


def check_gates(gates: Gates, results: AlignedResults) -> None:
    """Raise UserError if neither result has the metric of a required gate, if a margin is out of range, or if there is
    nothing to compare."""
    base, student = results.base.result, results.student.result
    available = {metric.name for metric in (*base.metrics, *student.metrics)}
    # The metrics in MISSING_REASON_FROM are not stored, but computed from the two results' embeddings.
    available |= {name for name in MISSING_REASON_FROM if results.availability(name).in_base}
    asked_for = gates.asked_for  # all gates but the default ones on fidelity to the prompt, which most models lack

    for gate in gates.gates:
        if not gate.optional and available.isdisjoint(for_each_estimator(gate.metric)):
            error_in_measuring = results.availability(gate.metric).why_student_failed
            if error_in_measuring or gate in asked_for:
                why = error_in_measuring or suggest(gate.metric, sorted(available))
                raise UserError(f"gates {gates.source}: neither result has {gate.metric!r}; {why}")

    for gate in asked_for:
        # Only a result that has a user's metric can say how large its margin may be.
        if gate.metric in available or gate.quantity not in custom_names(base, student):
            max_margin = max(judging_of(gate.metric, base, student).max_margin, spec(gate.metric).max_margin)
            check_margin(gates.source, gate.metric, gate.margin, max_margin)

    if asked_for and available.isdisjoint(gate.metric for gate in asked_for):
        names = ", ".join(gate.metric for gate in asked_for)
        raise UserError(f"gates {gates.source}: neither result has any of {names}; there is nothing to compare")


def without_needless_subject_gates(gates: Gates, aligned: Aligned) -> Gates:
    """Return the gates without the default gates on the subject's motion, if the base has no such motion to lose.

    That is so if neither result has the metric, or if nothing but the base's camera moves.
    """
    names, results = for_each_estimator(SUBJECT_MOTION), aligned.results
    is_users_metric = SUBJECT_MOTION in custom_names(results.base.result, results.student.result)
    is_asked_for = any(name in gates.user_settings for name in names)
    is_compared = any(values.metric in names for values in aligned.values)
    is_one_sided = any(results.availability(name).why_one_sided() for name in names)
    if is_users_metric or is_asked_for or is_compared or is_one_sided:
        return gates
    return replace(gates, gates=tuple(gate for gate in gates.gates if gate.metric not in names))


def unjudged_gates(gates: Gates, aligned: Aligned) -> dict[str, str]:
    """Return the reason, by metric, for each gate that fails because it has no comparable values."""
    reasons = {gate.metric: _why_unjudged(gate, gates, aligned) for gate in gates.gates}
    return {metric: reason for metric, reason in reasons.items() if reason is not None}


def _why_unjudged(gate: Gate, gates: Gates, aligned: Aligned) -> str | None:
    """Return why a gate fails without being judged, or None if it can be judged or may be skipped.

    It fails if the two sides' values must not be compared, if the student has dropped the base's metric, or if the gate
    is required and has no values.
    """
    availability = aligned.results.availability(gate.metric)
    has_values = any(values.metric == gate.metric for values in aligned.values)
    is_named = gates.mentions(gate.metric) and not gates.settings_for(gate.metric).get("optional")
    # A file's gate on the flow becomes two optional gates, for RAFT and for DIS. That of the base's estimator is meant.
    is_required = not gate.optional or (is_named and availability.in_base)

    if is_required and availability.is_subject_motion and not has_values:  # the base's clips have no subject
        return availability.why_unpaired
    if availability.why_incomparable:
        return availability.why_incomparable
    # Dropping a metric must not get a student past its gate, even if the gate is optional.
    student_dropped_it = (
        availability.only_in_base and availability.student_could_have_it and not availability.lacks_network
    )
    is_one_sided = availability.in_base != availability.in_student
    if student_dropped_it or (is_one_sided and not gate.optional):
        return availability.why_one_sided() + (f" ({availability.why_lacking})" if availability.why_lacking else "")
    if is_named and is_required and not has_values:
        return availability.why_unpaired or "the two results have no pair of its values"
    return None
