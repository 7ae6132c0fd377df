"""Tells which measurements have different versions in two results. Their values must not be compared.

A measurement is one of pdmd's own metrics, or STATISTICS, the statistics from which artefacts are counted. A user's
metric is told apart by its code instead (results/stored_user_metrics.py).
"""

from ...metrics.table import SUBJECT_MOTION, spec
from ...results.judging import STATISTICS, is_custom, recorded_judging
from ...results.schema import Result
from ...results.values import GUARD_KEY, WITHOUT_BLANK
from ...scoring.blank_frames import GUARD_VERSION
from ...scoring.cache import STATISTICS_VERSION

#: RAFT sees motion in blank frames, so a rule, the "guard", counts such frames as still. That rule has a version of its
#: own, which is a part of these metrics' versions, as in "2, guard 1".
GUARDED = *WITHOUT_BLANK, SUBJECT_MOTION


def other_versions(base: Result, student: Result) -> tuple[str, ...]:
    """Return the measurements for which the two results record different versions."""
    metrics = dict.fromkeys(metric.name for metric in (*base.metrics, *student.metrics))
    built_in = [name for name in metrics if not (is_custom(base, name) or is_custom(student, name))]
    differing = []
    for name in *built_in, STATISTICS:
        in_base, in_student = version_in(base, name), version_in(student, name)
        if in_base and in_student and in_base != in_student:
            differing.append(name)
    return tuple(differing)


def version_in(result: Result, measurement: str) -> str:
    """Return the version of a measurement that a result records, or "" if it records none."""
    if measurement == STATISTICS:
        return str(result.provenance.get(STATISTICS, ""))
    judging = recorded_judging(result, measurement)
    if judging is None:
        return ""
    guard = result.measured.estimators.get("flow", {}).get(GUARD_KEY, GUARD_VERSION)
    return _with_guard(measurement, judging.version, guard)


def is_current(result: Result, measurement: str) -> bool:
    """Return whether a result has the version of a measurement that pdmd computes."""
    version = STATISTICS_VERSION if measurement == STATISTICS else spec(measurement).version
    return version_in(result, measurement) == _with_guard(measurement, str(version), GUARD_VERSION)


def _with_guard(measurement: str, version: str, guard: object) -> str:
    return f"{version}, guard {guard}" if measurement in GUARDED else version
