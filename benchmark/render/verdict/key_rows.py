"""Chooses what a reader needs from the main table of a comparison: the rows that decide the verdict, and the rows that
answer the suite's question.

A terminal shows only these key rows, and says in one line what became of the others. For example, if a student fails on
sharpness in the motion suite, the key rows are those of sharpness and of optical flow.
"""

from __future__ import annotations

from ...judging.checks import Check
from ...judging.comparison import Comparison
from ...metrics.table import SUBJECT_MOTION, TABLE_NOUNS, TOPICS, for_each_estimator
from .causes import is_main_metric
from .shares_kept import by_noun


def decides(check: Check, comparison: Comparison) -> bool:
    """Return whether a check is a reason why the student has not passed. Under a failure, only failures are."""
    return check.blocks_pass and check.status == comparison.verdict


def key_metrics(comparison: Comparison) -> set[str]:
    """Return the names of the metrics whose gates decide the verdict, and of those that answer the suite's question."""
    metrics = set()
    for check in comparison.checks:
        if decides(check, comparison) and not check.since_first:
            metrics.add(check.name)
    for change in by_noun(comparison, TABLE_NOUNS).values():
        if is_main_metric(change.metric, comparison.suite):
            metrics.add(change.metric)
    if any(name in comparison.failed for name in TOPICS["motion"]):  # was it the camera's motion or the subject's?
        metrics.update(for_each_estimator(SUBJECT_MOTION))
    return metrics
