"""Which failure of a comparison comes first. The headline names it, and the advice is about it."""

from __future__ import annotations

from ..artefacts.faults import TOTAL_FAILURES
from ..judging.artefact_counts import ArtefactCount
from ..judging.checks import Check
from ..judging.comparison import Comparison
from ..metrics.table import DIS, FLOW, SHARPNESS, SIMILARITY, TOPICS, compares_seeds
from ..suites import DIVERSITY, FIRST_FRAMES, MOTION
from .words import each_count_once


def ranked_failures(comparison: Comparison) -> list[Check]:
    """The failed checks in order of importance: samples that are missing, show nothing or stand still; artefacts in
    most samples, which a viewer sees first; the suite's main metrics; other artefacts; sharpness; unspecific damage;
    and the other gates. Failures since the first baseline come last."""
    failures = each_count_once(check for check in comparison.failed_checks if not check.is_repeat)
    return sorted(failures, key=lambda check: (check.since_first, *_rank(check, comparison.suite)))


def _rank(check: Check, suite: str) -> tuple[int, int]:
    if not isinstance(check.evidence, ArtefactCount) or check.fault is None:
        return 2 if is_the_question(check.name, suite) else 4 if check.name == SHARPNESS else 6, 0
    if check.fault.is_root_cause or check.name in TOTAL_FAILURES:
        return 0, -check.evidence.student
    return 1 if is_in_most_samples(check) else 5 if check.fault.is_catch_all else 3, -check.evidence.student


def is_in_most_samples(check: Check) -> bool:
    """Whether a check counts one specific artefact, and over half of the samples have gained that artefact."""
    count = check.evidence
    if not isinstance(count, ArtefactCount) or count.joint or (check.fault and check.fault.is_catch_all):
        return False
    return 2 * (count.student - count.base) > count.of


def is_the_question(metric: str, suite: str) -> bool:
    """Whether a metric measures what the suite asks about."""
    if suite == DIVERSITY.name:
        return metric in (*TOPICS[suite], SIMILARITY, "seeds_alike") or compares_seeds(metric)
    if suite in (MOTION.name, FIRST_FRAMES):
        return metric.removesuffix(DIS) in (FLOW, "dynamic_degree")
    return metric in TOPICS.get(suite, ())
