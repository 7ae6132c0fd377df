"""Chooses the main finding of a comparison in which a student did not pass.

The headline, the advice and the samples at the top of the page must all be about the same finding, so they all take it
from here:

- For a failed comparison, it is the first of `ranked_failures`.
- For an undecided comparison, it is the `leading_count`, or else the first of `ranked_estimates`.
- `doubtful_prompts` and `greatest_loss` choose the prompts whose samples show it best.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from enum import IntEnum, auto
from typing import assert_never

from ...artefacts.faults import TOTAL_FAILURES
from ...judging.align.sample_statistics import contrast_gain
from ...judging.checks import FAILED
from ...judging.comparison import Change, Comparison
from ...judging.counts.prominence import HEADLINE_RISE
from ...judging.evidence import Basis, Check, Count, MeasuredGate, NotJudged, Outcome, TooEarly
from ...metrics.table import FLOW, SHARPNESS, SIMILARITY, SUBJECT_MOTION, TOPICS, compares_seeds, parse_name
from ...suites import DIVERSITY, FIRST_FRAMES, MOTION
from ..result_report.visible_artefacts import is_read_exactly
from . import sentences
from .key_numbers import LossEstimate, estimate_of
from .words import with_basis


def ranked_failures(comparison: Comparison) -> list[Check]:
    """Return the failed checks, with the most important first.

    Failures against the base precede those against the first baseline. Each group is ordered by `_Rank`, and within a
    rank the more frequent artefact comes first. So "8 of 10 clips stand still" precedes a loss of sharpness.
    """

    def order(check: Check) -> tuple[bool, _Rank, int]:
        affected_samples = check.count.student if check.count else 0
        return check.since_first, _rank(check, comparison), -affected_samples

    return sorted(without_repeats(comparison.failed_checks), key=order)


class _Rank(IntEnum):
    """The kinds of failure, the most important first."""

    ROOT_CAUSE = auto()  # samples that are missing, show nothing or stand still, or a fault that causes others
    IN_MOST_SAMPLES = auto()  # an artefact that a viewer sees at once
    MAIN_METRIC = auto()  # what the suite asks about, such as the motion
    ARTEFACT = auto()
    SHARPNESS = auto()
    UNNAMED_DAMAGE = auto()  # no detector has a better name for it
    OTHER_METRIC = auto()
    GUESS = auto()  # an artefact that only guesses at what one of the result's metrics measures exactly


def _rank(check: Check, comparison: Comparison) -> _Rank:
    match check.evidence:
        case Count() as count:
            return _rank_of_count(count, comparison)
        case Outcome() as gate:
            if is_main_metric(gate.metric, comparison.suite):
                return _Rank.MAIN_METRIC
            return _Rank.SHARPNESS if gate.metric == SHARPNESS else _Rank.OTHER_METRIC
        case TooEarly() | NotJudged():
            return _Rank.OTHER_METRIC
        case _:
            assert_never(check.evidence)


def _rank_of_count(count: Count, comparison: Comparison) -> _Rank:
    if is_read_exactly(count.name, comparison.results.student):
        return _Rank.GUESS
    if count.fault.is_root_cause or count.name in TOTAL_FAILURES:
        return _Rank.ROOT_CAUSE
    if is_in_most_samples(count):
        return _Rank.IN_MOST_SAMPLES
    return _Rank.UNNAMED_DAMAGE if count.fault.is_catch_all else _Rank.ARTEFACT


def open_checks(comparison: Comparison) -> list[Check]:
    """Return the failed and undecided checks that keep the comparison from passing."""
    return [check for check in comparison.checks if check.blocks_pass and not check.is_repeat]


def leading_count(comparison: Comparison) -> tuple[Check, Count] | None:
    """Return the check and the artefact count that an undecided comparison is about, or None if it has no such count.

    A count that keeps the comparison from passing is preferred to a count that is only worth a remark. Both come before
    the estimated loss of any gate, because artefacts are visible.
    """
    blocking = [(check, check.count) for check in open_checks(comparison) if check.count]
    return next(iter(blocking + notable_counts(comparison)), None)


def ranked_estimates(comparison: Comparison) -> list[LossEstimate]:
    """Return the estimated losses of the undecided gates, with the most worrying first.

    Among estimates of equal concern, the suite's main metrics come first.
    """
    estimates = []
    for check in open_checks(comparison):
        source = comparison_of(check, comparison)
        match check.evidence:
            case MeasuredGate() as gate if gate.metric in source.compared:
                estimates.append(estimate_of(gate, source, check.since_first))

    def rank(estimate: LossEstimate) -> tuple[int, bool]:
        return -estimate.concern, not is_main_metric(estimate.change.metric, comparison.suite)

    return sorted(estimates, key=rank)


def comparison_of(check: Check, comparison: Comparison) -> Comparison:
    """Return the comparison that has a check's changes, which is `comparison.first` for a check against that."""
    return comparison.first if check.since_first and comparison.first is not None else comparison


# Which counts people are shown.


def notable_counts(comparison: Comparison) -> list[tuple[Check, Count]]:
    """Return the counts that have not failed but are worth a remark, with the most frequent artefact first."""
    most_frequent_first = sorted(comparison.counts, key=lambda pair: -pair[1].student)
    notable = [check for check, count in most_frequent_first if count.notable and check.status != FAILED]
    return [(check, check.count) for check in without_repeats(notable) if check.count]


def artefacts_in_brief(comparison: Comparison) -> list[str]:
    """Return a phrase for each failed or notable count, such as "5 of 10 clips stand still"."""
    failed = without_repeats(check for check in comparison.current_checks if check.status == FAILED)
    counts = [check.count for check in failed if check.count]
    counts += [count for _, count in notable_counts(comparison)]
    return [count.brief for count in counts]


def without_repeats(checks: Iterable[Check]) -> list[Check]:
    """Return the checks with each fault only once.

    A check that `is_repeat` is dropped. And of the artefacts that were judged by one joint count, only the first is
    kept, since they would all print that count.
    """
    remaining, seen = [], set()
    for check in checks:
        joint = check.count.joint if check.count else None
        if check.is_repeat or (joint and (joint, check.since_first) in seen):
            continue
        remaining.append(check)
        seen.add((joint, check.since_first))
    return remaining


# The prompts that show the finding.


def doubtful_prompts(comparison: Comparison) -> tuple[list[str], str]:
    """Return the ids of the prompts that best show what an undecided comparison is about, and the reason to look.

    A reason is, for example, "clips that flicker" or "greatest loss of motion". The list is empty if no sample shows
    the finding.
    """
    if not comparison.has_prompts:
        return [], ""
    if leading := leading_count(comparison):
        _, count = leading
        count = count.as_judged  # if several artefacts were judged together, their joint count
        return list(count.prompts_to_look_at), _samples_with(count, comparison)
    estimates = ranked_estimates(comparison)
    if not estimates:
        return [], ""
    estimate = estimates[0]
    losses = _losses_by_prompt(estimate.change, comparison)
    # The greatest loss may be chance, as when the student has drawn another scene. So prefer a sample with an artefact,
    # provided that the artefact is common, or that this sample has lost in the metric too.
    if artefact := _most_gained_artefact(comparison):
        worst = max(artefact.prompts, key=lambda prompt: losses.get(prompt, -math.inf))
        is_common = artefact.student >= HEADLINE_RISE * artefact.total
        if is_common or losses.get(worst, 0) > 0:
            return [worst], _samples_with(artefact, comparison)
    worst = greatest_loss(estimate.change, comparison)
    if not worst:
        return [], ""
    topic, basis = estimate.topic, estimate.change.judged.basis
    if basis is Basis.AT_EQUAL_CONTRAST:
        topic = with_basis(topic, basis)
    return [worst], sentences.GREATEST_LOSS.format(topic=topic)


def _samples_with(count: Count, comparison: Comparison) -> str:
    return sentences.SAMPLES_WITH_FAULT.format(samples=comparison.results.sample_noun, description=count.description)


def greatest_loss(change: Change, comparison: Comparison) -> str:
    """Return the id of the prompt that has lost most in a metric, as its gate judges it, or "" if none has lost."""
    losses = _losses_by_prompt(change, comparison)
    worst = max(losses, key=lambda prompt: losses[prompt], default="")
    return worst if worst and losses[worst] > 0 else ""


def _most_gained_artefact(comparison: Comparison) -> Count | None:
    """Return the count that has risen most among those that stand out, or None if no count does."""
    counts = []
    for check, count in comparison.counts:
        is_guess = is_read_exactly(count.name, comparison.results.student)
        if count.stands_out and count.prompts_to_look_at and not (check.is_repeat or is_guess):
            counts.append(count)
    return max(counts, key=lambda count: count.student - count.base, default=None)


def _losses_by_prompt(change: Change, comparison: Comparison) -> dict[str, float]:
    """Return each prompt's loss by its id, on the basis of the judged figure. A gain is negative."""
    losses = {prompt.id: prompt.loss for prompt in change.prompts}
    if change.judged.basis is Basis.MEAN:  # the mean flow depends on absolute losses, not on ratios
        losses = {prompt.id: prompt.base - prompt.student for prompt in change.prompts if prompt.loss > 0}
    elif change.judged.basis is Basis.AT_EQUAL_CONTRAST:
        gains = contrast_gain(comparison.results, list(losses))
        if gains is not None:
            # A gain is the student's contrast divided by the base's. Sharpness grows with the square of the contrast,
            # and the losses are logarithms of ratios, so adding 2 log(gain) takes the contrast out.
            losses = {key: losses[key] + 2 * math.log(gain) for key, gain in zip(losses, gains, strict=True)}
    return losses


def is_in_most_samples(count: Count) -> bool:
    """Return whether this counts one specific artefact, and over half of the samples have gained that artefact."""
    is_specific = not (count.joint or count.fault.is_catch_all)
    return is_specific and 2 * (count.student - count.base) > count.total


def is_main_metric(metric: str, suite: str) -> bool:
    """Return whether a metric measures what the suite asks about, as optical flow does for the motion suite."""
    if suite == DIVERSITY.name:
        return metric in (*TOPICS[suite], SIMILARITY, "seeds_alike") or compares_seeds(metric)
    if suite in (MOTION.name, FIRST_FRAMES):
        return parse_name(metric).quantity in (FLOW, "dynamic_degree", SUBJECT_MOTION)
    return metric in TOPICS.get(suite, ())
