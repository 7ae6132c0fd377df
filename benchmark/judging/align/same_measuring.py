"""Refuses two results that were measured in different ways: with another unit, estimator or set of weights.

For example, one estimator of optical flow may find twice the motion that another finds in the same clips. The error
says how to measure the student as the base was measured. Different versions of libraries are no reason to refuse, and
a different version of a metric is left to measure_again.py.
"""

import os
import shlex
from collections.abc import Mapping

from pdmd.io.files import relative_path

from ...features.estimators import RAFT
from ...features.weights_sources import SOURCES
from ...metrics.table import FLOW, parse_name, spec
from ...results.saved import SavedResult
from ...results.schema import Metric, Result, media_folder
from ...results.stored_user_metrics import advice_to_measure_again, user_metrics_of
from ...results.values import GUARD_KEY
from .estimators import VERSION_KEYS, estimator_versions, flow_of, weights_of
from .pair_checks import not_comparable
from .versions import other_versions

#: The keys of an estimator's provenance that may differ: the device, the paths of its weights, and the rule for blank
#: frames, which is a part of the metrics' versions. The weights themselves are compared by the key "sha256".
INCIDENTAL_KEYS = ("device", "weights", "trunk_weights", GUARD_KEY)
USE_SAME_WEIGHTS = "benchmark the student again, and name the base's file with --weights"


def check_metrics(base: SavedResult, student: SavedResult) -> None:
    """Raise UserError if a metric that both results have differs in its unit, its direction or its estimator."""
    skipped = other_versions(base.result, student.result)
    for metric in base.result.metrics:
        name, other = metric.name, student.result.metric(metric.name)
        if other is None or name in skipped:
            continue
        advice = advice_to_measure_again(base) if name in user_metrics_of(student.result) else ""
        if metric.unit != other.unit:
            raise not_comparable(f"unit of {name}", metric.unit, other.unit, base, student, advice)
        if metric.direction != other.direction:
            raise not_comparable(f"direction of {name}", metric.direction, other.direction, base, student, advice)
        in_base, in_student = _without_versions(metric, base.result), _without_versions(other, student.result)
        if in_base != in_student:
            raise not_comparable(
                f"estimator of {name}", in_base, in_student, base, student, _advice(name, base, student)
            )


def check_estimators(base: SavedResult, student: SavedResult) -> None:
    """Raise UserError if the results record different things about a network or an algorithm that measured both."""
    skipped = other_versions(base.result, student.result)
    # Each estimator has a record such as {"name": "raft_large", "sha256": "...", "device": "cuda"}.
    for name, in_base in base.result.measured.estimators.items():
        in_student = student.result.provenance.get(name)
        if not isinstance(in_student, Mapping) or name in skipped:
            continue
        keys = (in_base.keys() | in_student.keys()) - {*INCIDENTAL_KEYS, *VERSION_KEYS}
        if weights_of(in_base) == weights_of(in_student):  # different files can hold the same weights
            keys.discard("sha256")
        for key in sorted(keys, key=lambda key: (key != "name", key)):  # another name explains any other difference
            if in_base.get(key) != in_student.get(key):
                subject, advice = f"{key} of the {name} estimator", _advice(name, base, student)
                raise not_comparable(subject, in_base.get(key), in_student.get(key), base, student, advice)


def _without_versions(metric: Metric, result: Result) -> str:
    """Return the name of a metric's estimator, without the versions of libraries that the name may contain."""
    text = metric.estimator
    for version in estimator_versions(result).values():
        text = text.replace(version, "")
    return text


def _advice(name: str, base: SavedResult, student: SavedResult) -> str:
    """Return what to do if the estimator of a metric differs, or "" if there is no advice. `name` may also be "flow",
    the estimator of optical flow."""
    if name == "flow" or parse_name(name).quantity == FLOW:
        flow = flow_of(base)
        if flow == flow_of(student) == RAFT:
            return USE_SAME_WEIGHTS
        return _advice_to_remeasure_flow(student, base, flow) if flow else ""
    return USE_SAME_WEIGHTS if spec(name).network in SOURCES and not spec(name).of_flow else ""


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
