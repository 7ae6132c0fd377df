"""Step 5 of a benchmark, judge: a student's result and its base's result become a verdict.

`judge` is the entry point, and the table RULES lists everything that is checked. A rule gives checks with the status
"passed", "undecided" or "failed", and the worst status is the verdict. judging/ has the rules, and its README.md
defines their terms.
"""

import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from pdmd.errors import UserError, warn_once

from .artefacts.faults import MISSING
from .judging.align.aligned_results import AlignedResults
from .judging.align.ledger import Ledger
from .judging.align.measure_again import NO_OPTIONS, NetworkOptions
from .judging.align.values import Aligned, align_saved, with_first_baseline, with_values
from .judging.camera import camera_change, without_blame_for_camera
from .judging.caveats import caveats_of, turned_off_gates
from .judging.changed_results import check_seals
from .judging.changes import changes_of
from .judging.checks import FAILED, UNDECIDED, Caveat, CheckedResult, is_worse
from .judging.comparison import SCHEMA_VERSION, Comparison, origin_of
from .judging.counts.artefact_counts import check_artefacts
from .judging.counts.damage import DamageFindings
from .judging.counts.damaged_pairs import check_damage, with_repeats_marked
from .judging.distributions import coverage_of, distance_to_base
from .judging.evidence import Check, MeasuredGate, TooEarly, UnmeasuredGate, gate_check
from .judging.first_baseline import checks_against_first, gates_for_first_baseline, with_first
from .judging.further_seeds import SIGN_OF_LOSS_LEVEL, objection_in, with_further_seeds
from .judging.gate_files import Gates, default_gates, for_small_frames, gates_in
from .judging.gate_fit import fitted_gates, gates_for, unjudged_gates
from .judging.gates import decide, decide_speed
from .judging.inflated_values import mark_inflated
from .judging.lacking_networks import check_networks
from .judging.not_judged import check_main_metric, check_seeds, check_stale, check_versions
from .judging.subject_doubt import caveats_on_subjects, doubt_about_subjects
from .judging.thumbnails import check_thumbnails
from .judging.tone import tone_of
from .judging.unjudged_samples import caveats_on_ledger, check_ledger, ledger_for_gates
from .judging.votes import Ballots, count_votes
from .results.judging import recorded_gates
from .results.saved import SavedResult
from .samples.rounds import Round
from .samples.speed import Speedup, speedup

TOO_EARLY = Check("prompts", UNDECIDED, "no model passes before every prompt has a sample", evidence=TooEarly())
NO_GATES = Gates("none", ())


def judge(aligned: Aligned, gates: Gates | None = None, ballots: Ballots | None = None) -> Comparison:
    """Judge the student by the `gates`, and count the `ballots` of human voters.

    Without `gates`, those apply that the student's benchmark was given, or else the suite's default gates.
    Raises UserError if the gates do not fit the results, or if no vote is about their clips.
    """
    if gates is None and (recorded := recorded_gates(aligned.results.student.result)):
        file, content = recorded
        gates = gates_in(content, file)
        aligned = replace(aligned, notes=[*aligned.notes, f"judged by the gates of its benchmark, {file}"])
    if gates is NO_GATES:  # only describe the changes, and count the faults
        comparison = _judge_by(aligned, NO_GATES)
    else:
        gates = gates_for(aligned.results, gates)
        comparison = _judge_by(aligned, gates)
        comparison = comparison.with_caveats(*turned_off_gates(comparison, gates))
    if ballots:
        people, left_out = count_votes(ballots, aligned.results)
        comparison = replace(comparison, people=people, notes=(*comparison.notes, *left_out))
    return comparison


def judge_strictly(aligned: Aligned, gates: Gates | None = None, ballots: Ballots | None = None) -> Comparison:
    """Judge as `judge` does, but without `gates`, the student must pass both its benchmark's and the default gates.

    So a gates file that a result has recorded can make a later command fail, but only pass if that command names it.
    """
    comparison = judge(aligned, gates, ballots)
    recorded = recorded_gates(aligned.results.student.result)
    if gates is not None or recorded is None:
        return comparison
    by_default = judge(aligned, default_gates(comparison.suite), ballots)
    if not is_worse(by_default.verdict, than=comparison.verdict):
        return comparison
    file, _ = recorded
    remedy = f"to judge by those, add --gates {shlex.quote(file)}"
    return by_default.with_caveats(Caveat("its benchmark had other gates", remedy))


@dataclass(frozen=True)
class Case:
    """What the rules look at.

    outcomes  what the gates on the metrics have decided
    inflated  the checks on gains that are too large to be believed
    first     the comparison with the first baseline, or why there is none; None if no first baseline is kept
    checks    those of the rules before
    """

    results: AlignedResults
    gates: Gates
    outcomes: Sequence[MeasuredGate | UnmeasuredGate]
    speedup: Speedup | None
    ledger: Ledger
    damage: DamageFindings
    inflated: Sequence[Check]
    first: Comparison | str | None
    checks: Sequence[Check] = ()

    @property
    def has_passed(self) -> bool:
        """Whether the student has passed all rules so far."""
        return CheckedResult(checks=self.checks).passed

    def unless_allowed(self, counts: Iterable[Check]) -> list[Check]:
        """Return the checks of counts. The gates file can allow any count, which then passes."""
        return [check.allowed() if self.gates.allows(check.name) else check for check in counts]


def _check_first_baseline(case: Case) -> list[Check]:
    # A student with the current baseline's very files needs no more prompts: those files were judged with all of them.
    awaits_more_prompts = not (case.gates.is_last or case.results.same_files)
    return checks_against_first(case.first, case.checks, awaits_more_prompts)


def _check_all_prompts(case: Case) -> list[Check]:
    return [TOO_EARLY] if case.gates.is_early and case.has_passed else []  # the other prompts may still show a fault


def _check_further_seeds(case: Case) -> list[Check]:
    if not case.has_passed or case.gates.allows(MISSING):
        return []
    gates = replace(case.gates, level=SIGN_OF_LOSS_LEVEL, alpha_share=1.0)
    for results in with_further_seeds(case.results):
        if objection := objection_in(apply_rules(with_values(results), gates, RULES_OF_A_PAIR), results, gates):
            return [objection]
    return []


Rules = Mapping[str, Callable[[Case], Iterable[Check]]]
#: These rules hold for any two results, and so are applied again for the first baseline and for further seeds.
RULES_OF_A_PAIR: Rules = {
    "no metric has lost more than its margin": lambda it: map(gate_check, it.outcomes),
    "the student is fast enough": lambda it: map(gate_check, decide_speed(it.gates, it.speedup)),
    "nearly all samples were judged": lambda it: check_ledger(it.ledger, it.results, it.gates),
    "no artefact has become more frequent": lambda it: it.unless_allowed(check_artefacts(it.results, it.gates)),
    "the samples are not damaged copies of the base's": lambda it: it.unless_allowed(it.damage.checks),
    "no gain is too large to be believed": lambda it: it.unless_allowed(it.inflated),
    "both results are whole and current": lambda it: check_seals(it.results, it.gates),
}
#: Everything that a pass needs, in the order in which it is checked and reported.
RULES: Rules = {
    **RULES_OF_A_PAIR,
    "small losses have not added up since the first baseline": _check_first_baseline,
    "no later benchmark has failed to replace a result": lambda it: check_stale(it.results),
    "each network was at hand, or is waived": lambda it: check_networks(it.results, it.gates),
    "both results have the same version of each measurement": lambda it: check_versions(it.results, it.gates),
    "diversity has several seeds, if it was asked for": lambda it: check_seeds(it.results, it.gates, it.outcomes),
    "the suite's main metric was judged": lambda it: check_main_metric(it.results, it.gates, it.outcomes),
    "more than thumbnails have judged the diversity": lambda it: check_thumbnails(it.results, it.gates, it.outcomes),
    "every prompt has had its round": _check_all_prompts,
    "the seeds that only the student has show no loss": _check_further_seeds,
}


def apply_rules(aligned: Aligned, gates: Gates, rules: Rules, first: Comparison | str | None = None) -> Comparison:
    """Apply the `rules`, and return the comparison with their checks. The worst check is the comparison's `verdict`."""
    results = aligned.results
    fitted = fitted_gates(gates, aligned)
    damage = check_damage(results, fitted)  # looks for damage in each sample, against the base's sample for its prompt
    camera = camera_change(aligned, gates.level)
    subject_doubt = doubt_about_subjects(aligned, camera, gates.level)

    # The gates on the metrics.
    by_metric = {values.metric: values for values in aligned.values}
    gates_for_size = for_small_frames(fitted) if results.has_small_frames else fitted
    outcomes = decide(gates_for_size, by_metric, unjudged_gates(fitted, aligned))
    outcomes = tuple(_judged_both_ways(outcome, gates_for_size, aligned) for outcome in outcomes)
    outcomes = without_blame_for_camera(outcomes, camera)
    changes, inflated = mark_inflated(changes_of(aligned, outcomes, gates.level), results)

    timing = speedup(results.base.result.speed, results.student.result.speed)
    case = Case(results, gates, outcomes, timing, ledger_for_gates(aligned, outcomes), damage, inflated, first)
    for rule in rules.values():
        case = replace(case, checks=[*case.checks, *rule(case)])

    comparison = Comparison(
        schema_version=SCHEMA_VERSION,
        suite=results.base.result.suite,
        base=origin_of(results.base),
        student=origin_of(results.student),
        gates=gates.source,
        level=gates.level,
        changes=changes,
        checks=tuple(with_repeats_marked(case.checks, damage.main_cause)),
        notes=(*aligned.notes, *damage.notes, *aligned.background),
        background=tuple(aligned.background),
        same_files=results.same_files,
        results=results,
        ledger=case.ledger,
        corrections=tuple((values.metric, step) for values in aligned.values for step in values.corrections),
        coverage=coverage_of(results),
        speedup=timing,
        distance=distance_to_base(results),
        follows_its_base=damage.follows_its_base,
        shares_first_frames=damage.shares_first_frames,
        tone=tone_of(results, gates.level),
        camera=camera,
        subject_doubt=subject_doubt,
    )
    caveats = [*caveats_on_ledger(case.ledger, results), *caveats_of(aligned, fitted, outcomes), *damage.caveats]
    return comparison.with_caveats(*caveats, *caveats_on_subjects(subject_doubt, outcomes))


def _judge_by(aligned: Aligned, gates: Gates) -> Comparison:
    """Apply all rules. A student that is judged in rounds, or against two baselines, gets only a part of the rate of
    false alarms each time, so that all its comparisons together keep the gates' confidence `level`."""
    overall_level = gates.level  # the confidence of all rounds together
    if round := aligned.results.student.result.round:
        gates = for_round(gates, round)
    if aligned.first is not None:
        gates = replace(gates, alpha_share=0.5)
    first = _against_first(aligned.first, gates) if isinstance(aligned.first, Aligned) else aligned.first
    comparison = apply_rules(aligned, gates, RULES, first)
    if isinstance(first, Comparison) and any(check.since_first for check in comparison.checks):
        comparison = with_first(comparison, first)
    return replace(comparison, level=overall_level)  # the confidence that the user asked for, and not the round's


def _against_first(first: Aligned, gates: Gates) -> Comparison | str:
    """Return the comparison with the first baseline, or the reason why there is none."""
    try:
        return apply_rules(first, gates_for_first_baseline(gates, first.results), RULES_OF_A_PAIR)
    except UserError as error:
        return str(error)


def for_round(gates: Gates, round: Round) -> Gates:
    """Return the gates for one round, which may use only its share of the error rates."""
    level = 1 - round.error_share * (1 - gates.level)
    return replace(gates, level=level, is_early=round.is_early, is_last=round.is_last)


def _judged_both_ways(
    outcome: MeasuredGate | UnmeasuredGate, gates: Gates, aligned: Aligned
) -> MeasuredGate | UnmeasuredGate:
    """Return a gate's outcome, made stricter for a user's metric that does not say whether higher or lower is better.

    pdmd takes a rise in such a metric for a gain. But the metric may be an error, for example, and a rise would then
    pass wrongly. So the gate is decided again with the base and the student swapped. If that gives a worse status, the
    user is asked for the direction: by a UserError if it fails, or else by a warning and an undecided outcome.
    """
    name = outcome.metric
    code = aligned.results.student.record(name).code  # None for pdmd's own metrics
    if code is None or code.states_direction or not outcome.losses:
        return outcome
    swapped = {values.metric: values.swapped for values in aligned.values if values.metric == name}
    swapped_outcomes = decide(gates, swapped, unjudged={})
    status = next(other.status for other in swapped_outcomes if other.metric == name)
    if not is_worse(status, than=outcome.status):
        return outcome
    line = f'{name} = MetricSpec(unit="no unit", direction=..., of_sample={name})'
    question = f'{name} may have risen, so its gate needs the better direction, "higher" or "lower"; write {line}'
    if status == FAILED:
        raise UserError(f"gates {gates.source}: {question} below the function (docs/extend.md#add-a-metric)")
    warn_once(question)
    return UnmeasuredGate(name, outcome.margin, outcome.require, status, question)


# Several students against one base, for the table of `pdmd bench` and `pdmd report`


@dataclass(frozen=True)
class Verdict:
    """What `judge_all` found for one student. `status` is its verdict, such as "passed".

    The gates may be unusable for this student's result. Then `refusal` has the error message, the `comparison` was made
    without gates, and `status` is empty.
    """

    aligned: Aligned
    comparison: Comparison
    refusal: str = ""

    @property
    def status(self) -> str:
        return "" if self.refusal else self.comparison.verdict


def judge_all(
    results: Mapping[str, SavedResult], gates: Gates | None = None, options: NetworkOptions = NO_OPTIONS
) -> dict[str, Verdict]:
    """Judge each further result against the first one. Raises UserError if the results cannot be compared."""
    (_, base), *students = results.items()
    verdicts = {}
    for label, student in students:
        # All models' means go into one table, so they are not only compared by prompt.
        aligned = align_saved(base, student, same_noise=False, by_prompt=False, options=options)
        aligned = with_first_baseline(aligned, student, options)
        try:
            verdicts[label] = Verdict(aligned, judge(aligned, gates))
        except UserError as error:
            verdicts[label] = Verdict(aligned, judge(aligned, NO_GATES), str(error))
    return verdicts
