"""Chooses the gates for two results, and makes sure that no gate that somebody asked for is skipped in silence.

judge.py calls the five public functions in their order here. If a gate's metric cannot be compared, one of three things
happens:

- Neither result has the metric, as after a typing error. `check_gates` refuses the gates with an error.
- Only one result has it, or the two were measured with different code. `unjudged_gates` makes the gate fail.
- The gate is optional, as most default gates are unless the user's file names them, and the base lacks the metric.
  The gate is skipped.
"""

from __future__ import annotations

from dataclasses import replace

from pdmd.domains import domain_of
from pdmd.errors import UserError, suggest

from ..metrics.table import MISSING_REASON_FROM, SUBJECT_MOTION, for_each_estimator, spec
from ..results.judging import custom_names, judging_of
from ..results.saved import SavedResult
from ..results.stored_user_metrics import user_metrics_of
from ..results.versions import knew_metric
from .align.aligned_results import AlignedResults
from .align.values import Aligned
from .gate_files import Gate, Gates, check_margin, default_gates, extended

MARKED_AS_BLANK = "an earlier pdmd took too many of the clips for blank frames; measure that result again"


def gates_for(results: AlignedResults, gates: Gates | None) -> Gates:
    """Return the user's `gates` or the suite's default gates, plus a gate for each user's metric that states a margin.

    Raises UserError if the `gates` do not fit the suite.
    """
    base, student = results.base.result, results.student.result
    measured = [metric.name for metric in base.metrics]
    gates = extended(gates or default_gates(base.suite), base.suite, measured, custom_names(base, student))

    margins: dict[str, float] = {}
    for result in base, student:  # the student's margin replaces the base's
        margins |= {name: stated.margin for name, stated in user_metrics_of(result).items() if stated.margin}
    already_gated = {gate.metric for gate in gates.gates}
    added = []
    for name, margin in margins.items():
        if name not in already_gated and not gates.is_off(name):
            # The gate is optional if the student has the metric, so that an older base without it only gets a caveat.
            added.append(Gate(name, margin, optional=student.metric(name) is not None))
    return replace(gates, gates=(*gates.gates, *added))


def check_gates(gates: Gates, results: AlignedResults) -> None:
    """Raise UserError if neither result has the metric of a required gate, if a margin is out of range, or if there is
    nothing to compare."""
    base, student = results.base.result, results.student.result
    available = {metric.name for metric in (*base.metrics, *student.metrics)}
    available |= {name for name in MISSING_REASON_FROM if results.availability(name).in_base}  # from embeddings
    asked_for = gates.asked_for

    for gate in gates.gates:
        if gate.optional or not available.isdisjoint(for_each_estimator(gate.metric)):
            continue
        error_in_measuring = results.availability(gate.metric).why_student_failed
        if error_in_measuring or gate in asked_for:
            why = error_in_measuring or suggest(gate.metric, sorted(available))
            raise UserError(f"gates {gates.source}: neither result has {gate.metric!r}; {why}")

    for gate in asked_for:
        # Only a result can say how large the margin of a user's metric may be.
        is_limit_unknown = gate.metric not in available and gate.quantity in custom_names(base, student)
        if not is_limit_unknown:
            max_margin = max(judging_of(gate.metric, base, student).max_margin, spec(gate.metric).max_margin)
            check_margin(gates.source, gate.metric, gate.margin, max_margin)

    if asked_for and not any(gate.metric in available for gate in asked_for):
        names = ", ".join(gate.metric for gate in asked_for)
        raise UserError(f"gates {gates.source}: neither result has any of {names}; there is nothing to compare")


def without_idle_subject_gates(gates: Gates, aligned: Aligned) -> Gates:
    """Return the gates without the default gates on the subject's motion, if the base has no such motion to lose.

    That is so if the base was measured without the metric, or if nothing but its camera moves.
    """
    names, results = for_each_estimator(SUBJECT_MOTION), aligned.results
    is_users_metric = SUBJECT_MOTION in custom_names(results.base.result, results.student.result)
    is_asked_for = any(name in gates.user_settings for name in names)
    is_compared = any(values.metric in names for values in aligned.values)
    only_student_lacks_it = any(results.availability(name).only_in_base for name in names)
    if is_users_metric or is_asked_for or is_compared or only_student_lacks_it:
        return gates
    return replace(gates, gates=tuple(gate for gate in gates.gates if gate.metric not in names))


def newer_than_base(gates: Gates, applied: Gates, base: SavedResult) -> tuple[str, ...]:
    """Return the quantities whose `gates` are not `applied`, because the base was measured before pdmd had them.

    Only the subject's motion is skipped in that way. Any other gate stays, and gets a caveat if the base lacks it.
    """
    was_dropped = len(applied.gates) < len(gates.gates)
    base_knew_it = any(knew_metric(base, name) for name in for_each_estimator(SUBJECT_MOTION))
    is_world = domain_of(base.result.made.prompts.domain or "open").is_world  # a test world never has the metric
    return (SUBJECT_MOTION,) if was_dropped and not (base_knew_it or is_world) else ()


def unjudged_gates(gates: Gates, aligned: Aligned) -> dict[str, str]:
    """Return the reason, by metric, for each gate that fails because it has no comparable values."""
    compared = {values.metric for values in aligned.values}
    reasons = {}
    for gate in gates.gates:
        availability = aligned.results.availability(gate.metric)
        lacks_subjects = availability.is_subject_motion and gate.metric not in compared
        is_one_sided = availability.in_base != availability.in_student
        # Dropping a metric must not get a student past its gate, even if the gate is optional.
        could_have_it = availability.student_could_have_it and not availability.lacks_network
        student_dropped_it = availability.only_in_base and could_have_it
        # Of a metric's two gates for the flow's estimators, the user has asked for the one that the base has.
        is_named = gates.mentions(gate.metric) and not gates.settings_for(gate.metric).get("optional")
        is_required = not gate.optional or (is_named and availability.in_base)
        if lacks_subjects and is_required:
            has_earlier_marks = bool(aligned.results.with_incomparable_subjects)
            reasons[gate.metric] = MARKED_AS_BLANK if has_earlier_marks else availability.why_unpaired
        elif availability.why_incomparable:
            reasons[gate.metric] = availability.why_incomparable
        elif student_dropped_it or (is_one_sided and not gate.optional):
            cause = f" ({availability.why_lacking})" if availability.why_lacking else ""
            reasons[gate.metric] = availability.why_one_sided() + cause
        elif is_named and is_required and gate.metric not in compared:
            reasons[gate.metric] = availability.why_unpaired or "the two results have no pair of its values"
    return reasons
