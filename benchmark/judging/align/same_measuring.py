"""Refuses two results that were measured in different ways: with another unit, estimator or set of weights.

For example, one estimator of optical flow may find twice the motion that another finds in the same clips. The error
says how to measure the student as the base was measured. Different versions of libraries are no reason to refuse, and
a different version of a metric is left to measure_again.py.
"""

import os
import shlex

from pdmd.io.files import relative_path

from ...features.estimators import RAFT
from ...features.weights_sources import SOURCES
from ...metrics.table import for_each_estimator, spec
from ...results.saved import SavedResult
from ...results.schema import media_folder
from ...results.stored_user_metrics import advice_to_measure_again
from .comparability import compare_records
from .estimators import flow_of
from .pair_checks import not_comparable

USE_SAME_WEIGHTS = "benchmark the student again, and name the base's file with --weights"


def check_measuring(base: SavedResult, student: SavedResult) -> None:
    """Raise UserError if a metric that both results have differs in its unit, its direction or its estimator."""
    for metric, in_base in base.result.records.items():
        for name in for_each_estimator(metric):  # a metric of the flow has another name with another estimator
            difference = compare_records(metric, in_base, student.result.record(name)).difference
            if difference:
                fact, base_value, student_value = difference
                advice = _advice(metric, base, student)
                raise not_comparable(f"{fact} of {metric}", base_value, student_value, base, student, advice)


def _advice(metric: str, base: SavedResult, student: SavedResult) -> str:
    """Return how to measure a metric alike on both sides, or "" if there is no advice."""
    if student.record(metric).defined_by == "option":
        return advice_to_measure_again(base)
    if not spec(metric).of_flow:
        return USE_SAME_WEIGHTS if spec(metric).network in SOURCES else ""
    flow = flow_of(base)
    if flow == flow_of(student) == RAFT:
        return USE_SAME_WEIGHTS
    return _advice_to_remeasure_flow(student, base, flow) if flow else ""


def _advice_to_remeasure_flow(student: SavedResult, base: SavedResult, flow: str) -> str:
    """Return advice with the command that measures the student's clips with `flow`, the base's estimator of optical
    flow. The command puts the new result next to the old one."""
    clips = media_folder(student.result, student.path) or student.path.parent
    base_folder = relative_path(base.path.parent)
    out = relative_path(student.path.parent / os.pardir / flow)
    command = ["pdmd", "bench", "--suite", student.result.suite, "--media", relative_path(clips)]
    if flow == RAFT:
        command += ["--base", base_folder, "--out", out]
    else:
        command += ["--flow", flow, "--out", out]
    advice = f"compare the result of: {shlex.join(command)}"
    if any((clips / row["file"]).exists() for row in student.items):
        return advice
    return f"add --base {base_folder} to its pdmd bench, or put its clips back, and {advice}"
