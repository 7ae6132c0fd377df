"""Chooses the check that a comparison is about. The headline, the advice and the top of the page all follow it.

A check is either a gate on a metric (`check.outcome`), or a count of the samples with one fault (`check.count`), or it
says that something was not judged. For example, if a student fails on sharpness and most of its clips are blank, the
blank clips are the cause.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum, auto

from ...artefacts.faults import TOTAL_FAILURES
from ...judging.change_records import Change
from ...judging.checks import FAILED, UNDECIDED
from ...judging.comparison import Comparison
from ...judging.evidence import Check, MissingSamples
from ...metrics.table import FLOW, SHARPNESS, SUBJECT_MOTION, TOPICS, compares_seeds, parse_name, plain_title
from ...results.schema import Result
from ...suites import DIVERSITY, FIRST_FRAMES, MOTION
from .shares import SIMILARITIES, as_quoted, doubt_words

#: A rise of an artefact is proven if its p-value is at most this. It may still be too small to fail the student.
MAX_P_VALUE = 0.05


def cause_of(comparison: Comparison) -> Check | None:
    """Return the main reason why the student has not passed, or None if it has passed.

    For a failure, that is the first of `ranked_failures`. For an undecided verdict, it is the first of these:

    1. a count of artefacts, or of what the student lacks, that blocks the pass;
    2. something that was not judged, unless a gate estimates a loss beyond its margin;
    3. an artefact that is notable, although it does not block the pass;
    4. the most worrying undecided gate;
    5. any other check that blocks the pass.
    """
    if comparison.verdict == FAILED:
        return ranked_failures(comparison)[0]
    if comparison.verdict != UNDECIDED:
        return None
    blocking, estimates = blocking_checks(comparison), ranked_estimates(comparison)
    unjudged = [check for check in blocking if isinstance(check.count, MissingSamples) and not check.count.is_lack]
    candidates = [check for check in blocking if check.count and check not in unjudged]
    if not any(estimate.is_beyond_margin for estimate in estimates):
        candidates += unjudged + comparison.not_judged
    candidates += [check for check in risen_artefacts(comparison) if check.count and check.count.notable]
    candidates += [estimate.check for estimate in estimates] + blocking
    return next(iter(candidates), None)


def blocking_checks(comparison: Comparison) -> list[Check]:
    """Return the failed and undecided checks that keep the student from passing."""
    return _without_repeats(check for check in comparison.checks if check.blocks_pass)


def risen_artefacts(comparison: Comparison) -> list[Check]:
    """Return the counts that do not block the pass but are worth a remark, the largest first.

    A count is worth it if judging has marked it as `notable`, if it has new ruined samples, or if its rise is proven.
    """
    risen = []
    for check, count in comparison.counts:
        has_new_ruins = count.name in TOTAL_FAILURES and count.stands_out  # blank, noisy or frozen samples
        is_guess = is_only_a_guess(count.name, comparison.results.student.result)
        is_proven = count.student > count.base and count.p <= MAX_P_VALUE and not is_guess
        if not check.blocks_pass and (count.notable or has_new_ruins or is_proven):
            risen.append(check)
    return _without_repeats(sorted(risen, key=_affected_samples, reverse=True))


def _affected_samples(check: Check) -> int:
    return check.count.student if check.count else 0


def is_only_a_guess(artefact: str, result: Result) -> bool:
    """Return whether an artefact's detector only guesses from thumbnails at something that the result knows exactly.

    That is so in pdmd's synthetic worlds, whose metric `fidelity` reads from the pixels what each sample shows. The
    three artefacts are samples that look like another prompt's ("twin"), samples that show what the base shows for
    another prompt ("stranger"), and clips that look like a sliding still picture ("dead").
    """
    return artefact in ("twin", "stranger", "dead") and result.is_toy_world


def _without_repeats(checks: Iterable[Check]) -> list[Check]:
    """Return only the first check of each fault. A check against the first baseline is a fault of its own.

    A check `is_repeat` if another check has a better name for its fault. Several artefacts are also one fault if a
    joint count has judged them together, which is then the `as_judged` of each.
    """
    by_fault: dict[object, Check] = {}
    for check in checks:
        if not check.is_repeat:
            fault = check.count.as_judged if check.count else check.name
            by_fault.setdefault((fault, check.since_first), check)
    return list(by_fault.values())


def check_title(check: Check) -> str:
    """Return a check's name for a sentence, such as "optical flow" or "flicker since the first baseline"."""
    return (plain_title(check.name) if check.outcome else check.title) + baseline_suffix(check)


def baseline_suffix(check: Check) -> str:
    """Return the words to append if the check is against the project's first baseline, and not against the base."""
    return " since the first baseline" if check.since_first else ""


def change_of(check: Check, comparison: Comparison) -> Change | None:
    """Return the change that a gate has judged, or None if the check is no gate or has no comparable values."""
    if check.since_first and comparison.first is not None:
        comparison = comparison.first
    change = comparison.compared.get(check.name)
    return as_quoted(change) if change and check.outcome and check.outcome.losses else None


# Failures


class _Rank(IntEnum):
    """The kinds of failure, the most important first."""

    ROOT_CAUSE = auto()  # samples that are missing, show nothing or stand still, or a fault that causes others
    IN_MOST_SAMPLES = auto()  # an artefact that a viewer sees at once
    MAIN_METRIC = auto()  # what the suite asks about, such as the motion
    ARTEFACT = auto()
    SHARPNESS = auto()
    UNNAMED_DAMAGE = auto()  # no detector has a better name for it
    OTHER = auto()
    GUESS = auto()  # an artefact for which `is_only_a_guess` holds


def ranked_failures(comparison: Comparison) -> list[Check]:
    """Return the failed checks, the most important first. Those against the first baseline come last."""

    def order(check: Check) -> tuple[bool, _Rank, int]:
        return check.since_first, _rank(check, comparison), -_affected_samples(check)

    return sorted(_without_repeats(comparison.failed_checks), key=order)


def _rank(check: Check, comparison: Comparison) -> _Rank:
    count = check.count
    if count is None:
        if is_main_metric(check.name, comparison.suite):
            return _Rank.MAIN_METRIC
        return _Rank.SHARPNESS if check.name == SHARPNESS else _Rank.OTHER
    if is_only_a_guess(count.name, comparison.results.student.result):
        return _Rank.GUESS
    if count.fault.is_root_cause or count.name in TOTAL_FAILURES:
        return _Rank.ROOT_CAUSE
    if count.fault.is_catch_all:
        return _Rank.UNNAMED_DAMAGE
    # With a `joint` count, this artefact has only failed together with others, and so is not the main fault.
    is_in_most_samples = not count.joint and count.student - count.base > count.total / 2
    return _Rank.IN_MOST_SAMPLES if is_in_most_samples else _Rank.ARTEFACT


def is_main_metric(metric: str, suite: str) -> bool:
    """Return whether a metric measures what the suite asks about, as optical flow does for the suite motion."""
    if suite == DIVERSITY.name:
        return metric in (*TOPICS[suite], *SIMILARITIES) or compares_seeds(metric)
    if suite in (MOTION.name, FIRST_FRAMES):
        return parse_name(metric).quantity in (FLOW, "dynamic_degree", SUBJECT_MOTION)
    return metric in TOPICS.get(suite, ())


# Undecided gates


@dataclass(frozen=True)
class Estimate:
    """The loss that a gate estimates, such as 0.3 against a `margin` of 0.2. It prints as "it may have lost ..."."""

    check: Check
    change: Change
    loss: float
    margin: float

    @property
    def is_beyond_margin(self) -> bool:
        return self.loss > self.margin

    def __str__(self) -> str:
        return doubt_words(self.change, self.is_beyond_margin) + baseline_suffix(self.check)


def estimate_of(check: Check, comparison: Comparison) -> Estimate | None:
    """Return the estimate of a check, or None if it is no gate or has no comparable values."""
    change, gate = change_of(check, comparison), check.outcome
    if change is None or gate is None:
        return None
    loss = next(loss.loss for loss in gate.losses if loss.basis is change.judged.basis)
    return Estimate(check, change, loss, gate.margin)


def ranked_estimates(comparison: Comparison) -> list[Estimate]:
    """Return the estimates of the undecided gates, the most worrying first.

    The order is: proven losses that are estimated beyond the margin, other estimates beyond the margin, estimates
    beyond half of it, and the rest. Within each of these groups, the suite's main metrics come first.
    """

    def concern(estimate: Estimate) -> tuple[bool, ...]:
        is_probable = estimate.is_beyond_margin and estimate.change.shows_a_loss
        is_main = is_main_metric(estimate.change.metric, comparison.suite)
        return is_probable, estimate.is_beyond_margin, estimate.loss > estimate.margin / 2, is_main

    estimates = [estimate_of(check, comparison) for check in blocking_checks(comparison) if check.status == UNDECIDED]
    return sorted(filter(None, estimates), key=concern, reverse=True)
