"""Step 5 of a benchmark, judge: a student's result and its base's result become a verdict.

The gates judge each metric's values, which judging/align/ has paired prompt by prompt. Further rules count missing
samples and visible artefacts. The worst status of all is the verdict. judging/ has the rules.

A false alarm is a failure of a student that is in fact good enough. The gates' confidence `level`, such as 0.95, sets
the chance of one at 5 %, which the gates, the rounds and the baselines divide among themselves.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from pdmd.errors import UserError, warn_once

from .judging.align.values import Aligned, align_saved, with_first_baseline
from .judging.caveats import Caveat, caveats_of
from .judging.changes import changes_of, tone_of
from .judging.checks import FAILED, NOT_MEASURED, PASSED, UNDECIDED, WORST_FIRST, Check
from .judging.comparison import SCHEMA_VERSION, Comparison, origin_of
from .judging.coverage import coverage_of
from .judging.damaged_pairs import judge_pairs, with_repeats_marked
from .judging.decaying_clips import check_artefacts
from .judging.distance import distance_to_base
from .judging.first_baseline import gates_for_first_baseline, with_first, without_first
from .judging.gate_caveats import failures_by_default, other_gates_than_benchmark, turned_off_gates, unapplied_gates
from .judging.gate_files import NON_INFERIOR, NOT_WORSE, Gate, Gates, for_small_frames
from .judging.gate_fit import check_gates, gates_for, unjudged_gates, with_user_gates, without_idle_subject_gates
from .judging.gates import (
    Outcome,
    decide_speed,
    is_secondary_without_loss,
    losses_of,
    may_fail_later,
    rows_of,
    with_sensitivity,
)
from .judging.inflated_values import mark_inflated
from .judging.missing_samples import check_missing
from .judging.paired_tests import MIN_PROMPTS, PairedValues, Ratio
from .judging.thumbnails import NEEDS_NETWORK, needs_network
from .judging.votes import Ballots, count_votes
from .results.saved import SavedResult
from .results.stored_user_metrics import code_in
from .samples.rounds import MIN_PROMPTS_TO_PASS, Round
from .samples.speed import speedup
from .stats import ROUNDING, Interval

TOO_EARLY = Check("prompts", UNDECIDED, f"no model passes before {MIN_PROMPTS_TO_PASS} prompts")
NO_GATES = Gates("none", ())
REASONS = {FAILED: "the loss is shown to exceed the margin", UNDECIDED: "the loss may exceed the margin", PASSED: ""}


@dataclass(frozen=True)
class Verdict:
    """What `judge_all` found for one student. `status` is its verdict, such as "passed".

    The gates may be unusable for this student's result. Then `refusal` has the error message, the `comparison` was made
    without gates, and `status` is empty. `own_gates` is the file of the user's gates, if there is one.
    """

    aligned: Aligned
    comparison: Comparison
    refusal: str = ""
    own_gates: str = ""

    @property
    def status(self) -> str:
        return "" if self.refusal else self.comparison.verdict


def judge_all(results: Mapping[str, SavedResult], gates: Gates | None = None) -> dict[str, Verdict]:
    """Judge each further result against the first one. Raises UserError if the results cannot be compared."""
    (_, base), *students = results.items()
    own_gates = gates.source if gates else ""
    verdicts = {}
    for label, student in students:
        aligned = align_saved(base, student, same_noise=False, by_prompt=False)  # all models' means go into one table
        aligned = with_first_baseline(aligned, student, same_noise=False)
        try:
            verdicts[label] = Verdict(aligned, judge(aligned, gates), own_gates=own_gates)
        except UserError as error:
            verdicts[label] = Verdict(aligned, judge(aligned, NO_GATES), str(error), own_gates)
    return verdicts


def judge(aligned: Aligned, gates: Gates | None = None, ballots: Ballots | None = None) -> Comparison:
    """Judge the student by the `gates`, or by the suite's default gates, and count the `ballots` of human voters.

    A user's metric that states a margin adds a gate.

    Small losses can add up when one baseline replaces another. So if the first baseline was kept (`aligned.first`), the
    student is judged against that too. Each of the two comparisons then gets half of the false-alarm rate.

    A student that was sampled in rounds is judged with the error rates of the latest round that it has completed.

    Raises UserError if the gates do not fit the results, or if no vote is about their clips.
    """
    if gates is NO_GATES:
        comparison = _judge_by(aligned, gates)
    else:
        gates = _all_gates(aligned, gates)
        comparison = _judge_by(aligned, gates)
        comparison = comparison.with_caveats(*_caveats_on_gates(comparison, aligned, gates))
    if ballots:
        people, left_out = count_votes(ballots, aligned.results)
        comparison = replace(comparison, people=people, notes=(*comparison.notes, *left_out))
    return comparison


def _all_gates(aligned: Aligned, gates: Gates | None) -> Gates:
    return with_user_gates(gates_for(aligned.results, gates), aligned.results)


def _judge_by(aligned: Aligned, gates: Gates) -> Comparison:
    """Apply the rules with the error rates of the student's round, against the base and the first baseline."""
    overall_level = gates.level  # the confidence of all rounds together
    round = aligned.results.student.result.round
    if round:
        gates = for_round(gates, round)
    if aligned.first is None:
        comparison = apply_rules(aligned, gates)
    else:
        comparison = _against_both_baselines(aligned, aligned.first, replace(gates, alpha_share=0.5))
    if round:  # report the confidence that the user asked for, and not the round's stricter one
        comparison = replace(comparison, level=overall_level)
    if round and comparison.passed and not round.may_pass:  # too few prompts so far, so the pass becomes undecided
        comparison = replace(comparison, checks=(*comparison.checks, TOO_EARLY))
    if needs_network(aligned.results, gates, comparison.outcomes):
        comparison = replace(comparison, checks=(*comparison.checks, NEEDS_NETWORK))
    return comparison


def _caveats_on_gates(comparison: Comparison, aligned: Aligned, gates: Gates) -> Iterator[Caveat]:
    """Yield the caveats on the choice of gates. If they replace the default gates, the student is judged by both."""
    yield from turned_off_gates(comparison, gates)
    yield from other_gates_than_benchmark(aligned.results.student.result, gates)
    yield from unapplied_gates(comparison, gates)
    if gates.is_default or comparison.verdict == FAILED:
        return
    try:
        by_default = _judge_by(aligned, _all_gates(aligned, None))
    except UserError:  # the suite has no default gates, or the results have none of their metrics
        return
    yield from failures_by_default(by_default, gates)


def apply_rules(aligned: Aligned, gates: Gates) -> Comparison:
    """Apply all rules, and return the comparison with their checks. The worst check is the comparison's `verdict`."""
    results = aligned.results
    check_gates(gates, results)
    gates = without_idle_subject_gates(gates, aligned)
    damage = judge_pairs(results, gates)  # looks for damage in each sample, against the base's sample for its prompt

    # The gates on the metrics and on speed.
    by_metric = {values.metric: values for values in aligned.values}
    gates_for_size = for_small_frames(gates) if results.has_small_frames else gates
    outcomes = decide(gates_for_size, by_metric, unjudged_gates(gates, aligned))
    outcomes = tuple(_judged_both_ways(outcome, gates_for_size, aligned) for outcome in outcomes)
    changes, inflated = mark_inflated(changes_of(aligned, outcomes, gates.level), results)
    timing = speedup(results.base.result.speed, results.student.result.speed)
    checks = [outcome.as_check() for outcome in (*outcomes, *decide_speed(gates, timing))]

    # The other findings, such as missing and damaged samples. The gates file can allow any of them, which then passes.
    for check in *check_missing(results), *check_artefacts(results, gates), *damage.checks, *inflated:
        checks.append(check.allowed() if gates.allows(check.name) else check)
    comparison = Comparison(
        schema_version=SCHEMA_VERSION,
        suite=results.base.result.suite,
        base=origin_of(results.base),
        student=origin_of(results.student),
        gates=gates.source,
        level=gates.level,
        changes=changes,
        checks=tuple(with_repeats_marked(checks, damage.main_cause)),
        notes=(*aligned.notes, *damage.notes, *aligned.background),
        background=tuple(aligned.background),
        same_files=results.same_files,
        results=results,
        coverage=coverage_of(results),
        speedup=timing,
        distance=distance_to_base(results),
        follows_its_base=damage.follows_its_base,
        shares_first_frames=damage.shares_first_frames,
        tone=tone_of(results, gates.level),
    )
    return comparison.with_caveats(*caveats_of(aligned, gates, outcomes), *damage.caveats)


def decide(gates: Gates, paired: Mapping[str, PairedValues], unjudged: Mapping[str, str]) -> tuple[Outcome, ...]:
    """Return the outcome of every gate, in the order of the gates file.

    `paired` holds the values of the metrics that both results have. A gate fails if its values have a `problem`, or if
    `unjudged` gives a reason why it has no comparable values. Any other gate without values is NOT_MEASURED.

    A not-worse gate fails if the lower end of any row's interval exceeds the margin. So all these rows split the rate
    of false alarms: at a level of 0.95, five rows get 1 % each. A pass needs the upper ends of all rows within their
    margins, so each upper end may use the whole 5 %.
    """
    problems = {metric: values.problem for metric, values in paired.items() if values.problem} | dict(unjudged)
    measured = [gate for gate in gates.gates if gate.metric in paired and gate.metric not in problems]
    row_count = sum(len(losses_of(paired[gate.metric])) for gate in measured if gate.require == NOT_WORSE)
    alpha = 1 - gates.level
    lower_tail = gates.alpha_share * alpha / max(1, row_count)
    upper_tail = alpha
    has_primary = any(not paired[gate.metric].is_secondary for gate in measured)

    outcomes = []
    for gate in gates.gates:
        if gate.metric in problems:
            outcome = Outcome(gate.metric, gate.margin, gate.require, FAILED, problems[gate.metric])
        elif gate.metric not in paired:
            outcome = Outcome(gate.metric, gate.margin, gate.require, NOT_MEASURED, "not both results have it")
        else:
            outcome = decide_gate(gate, paired[gate.metric], (lower_tail, upper_tail), gates.is_early)
            # An undecided secondary gate that shows no loss should not block a pass. It stays in the verdict if no
            # primary metric was measured, or if it may well fail in a later round.
            may_be_skipped = has_primary and not (gates.is_early and may_fail_later(outcome))
            if may_be_skipped and is_secondary_without_loss(outcome, paired[gate.metric]):
                outcome = replace(outcome, counts=False, needed=None)
        outcomes.append(outcome)
    return tuple(outcomes)


def decide_gate(gate: Gate, paired: PairedValues, tails: tuple[float, float], is_early: bool) -> Outcome:
    """Return the outcome of one gate, which is that of its worst row.

    `tails` are the chances that the true loss lies below and above each row's interval.

    A non-inferior gate fails instead of staying undecided, unless the round `is_early` and more prompts can follow.
    """
    margin = margin_of(gate, paired)
    rows = [replace(row, status=status_of(row.interval, margin)) for row in rows_of(paired, tails)]
    rows.sort(key=lambda row: (WORST_FIRST.index(row.status), -row.loss))
    worst = rows[0]
    status, reason = worst.status, REASONS[worst.status]
    if gate.require == NON_INFERIOR and status == UNDECIDED and not is_early:
        status, reason = FAILED, "the loss is not shown to be below the margin"
    if worst.interval is None:
        reason = f"fewer than {MIN_PROMPTS} prompts"
    outcome = Outcome(gate.metric, margin, gate.require, status, reason, rows=tuple(rows))
    return with_sensitivity(outcome, paired, tails)


def margin_of(gate: Gate, paired: PairedValues) -> float:
    """Return the loss that a gate allows: its `margin`, or its `relative_margin` times the base's mean if that is less.

    If the base's mean is 0, that product would allow no loss at all, so `margin` applies.
    """
    if gate.relative_margin is None or not len(paired.base):
        return gate.margin
    base_mean = 1.0 if paired.scale.name == Ratio.name else abs(float(paired.base.mean()))  # a ratio is a share already
    smaller_margin = min(gate.margin, gate.relative_margin * base_mean)
    return smaller_margin or gate.margin


def status_of(interval: Interval | None, margin: float) -> str:
    """Return FAILED if a loss's interval lies wholly beyond the margin, PASSED if wholly within, and else UNDECIDED."""
    if interval is None:
        return UNDECIDED
    if interval.low > margin + ROUNDING:
        return FAILED
    return PASSED if interval.high <= margin + ROUNDING else UNDECIDED


def for_round(gates: Gates, round: Round) -> Gates:
    """Return the gates for one round of --until-decided, which may use only its share of the error rates."""
    return replace(gates, level=1 - round.error_share * (1 - gates.level), is_early=round.is_early)


def _judged_both_ways(outcome: Outcome, gates: Gates, aligned: Aligned) -> Outcome:
    """Return a gate's outcome, made stricter for a user's metric that does not say whether higher or lower is better.

    pdmd takes a rise in such a metric for a gain. But the metric may be an error, for example, and a rise would then
    pass wrongly. So the gate is decided again with the base and the student swapped. If that gives a worse status, the
    user is asked for the direction: by a UserError if it fails, or else by a warning and an undecided outcome.
    """
    name = outcome.metric
    code = code_in(aligned.results.student, name)  # None for pdmd's own metrics
    if code is None or code.states_direction or not outcome.rows:
        return outcome
    swapped = {values.metric: replace(values, base=values.student, student=values.base) for values in aligned.values}
    swapped_outcomes = decide(gates, {name: swapped[name]}, {})
    status = next(other.status for other in swapped_outcomes if other.metric == name)
    swapped_is_worse = WORST_FIRST.index(status) < WORST_FIRST.index(outcome.status)
    if not swapped_is_worse:
        return outcome
    line = f'{name} = MetricSpec(unit="no unit", direction=..., of_sample={name})'
    question = f'{name} may have risen, so its gate needs the better direction, "higher" or "lower"; write {line}'
    if status == FAILED:
        raise UserError(f"gates {gates.source}: {question} below the function (docs/own-metric.md)")
    warn_once(question)
    return Outcome(name, outcome.margin, outcome.require, status, question)


def _against_both_baselines(aligned: Aligned, first: Aligned | str, gates: Gates) -> Comparison:
    """Judge the student against the current baseline and against the first one, and return both in one comparison.

    `first` is the student's alignment with the first baseline, or the reason why the two cannot be compared.
    """
    comparison = apply_rules(aligned, gates)
    if isinstance(first, str):
        return without_first(comparison, first)
    try:
        against_first = apply_rules(first, gates_for_first_baseline(gates, first.results))
        return with_first(comparison, against_first, gates.is_early)
    except UserError as error:
        return without_first(comparison, str(error))
