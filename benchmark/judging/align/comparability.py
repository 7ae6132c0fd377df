"""Decides from two records of a metric (metric_record.py) whether a base and a student can be compared by it.

The answer is JUDGE if both sides have values that were measured in the same way. Otherwise there is a cause:

    answer         cause            what follows from it
    MEASURE_AGAIN  OTHER_VERSION    measure_again.py measures the older side again, or else the student cannot pass
    MEASURE_AGAIN  OTHER_ESTIMATOR  same_measuring.py refuses the comparison, and the user has to measure again
    CANNOT_JUDGE   OTHER_CODE       the gate fails
    CANNOT_JUDGE   DROPPED          the gate fails even if it is optional, so that no student passes by omitting it
    CANNOT_JUDGE   NO_NETWORK       an optional gate is skipped without a caveat
    CANNOT_JUDGE   NO_VALUES        an optional gate is skipped, usually with the `reason` as a caveat

A required gate is never skipped (gate_fit.py). Even after a skipped gate, a pass is ruled out if values are lost
(changed_results.py), or if a network could not be had and was not waived (lacking_networks.py).
"""

from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

from ...features.weights_sources import SOURCES
from ...metric_record import MetricRecord
from ...metrics.table import CONTENT, spec
from ...results.stored_user_metrics import option_for


def compare_records(metric: str, base: MetricRecord, student: MetricRecord) -> Comparability:
    """Return whether the base and the student can be compared by a metric, and if not, why."""
    in_both = base.is_measured and student.is_measured
    # The tests go from the widest cause to the narrowest, since another estimator explains any other difference.
    # `settings["name"]` identifies the estimator. The field `estimator` only describes it in words, which a new version
    # may change, so that field is compared after the versions.
    base_estimator, student_estimator = base.settings.get("name"), student.settings.get("name")  # such as "dis-2"
    if in_both and base_estimator and student_estimator and base_estimator != student_estimator:
        return Comparability(Cause.OTHER_ESTIMATOR, difference=("estimator", base_estimator, student_estimator))
    if _has_other_version(base, student):  # a new version may have new settings too
        return Comparability(Cause.OTHER_VERSION)
    if not in_both:
        return _without_values(metric, base, student)
    if difference := _difference_in_measuring(base, student):
        return Comparability(Cause.OTHER_ESTIMATOR, difference=difference)
    if base.code and student.code and (other_code := base.code.difference(student.code)):
        return Comparability(Cause.OTHER_CODE, f"the base was measured with {other_code}")
    return Comparability()


class Answer(Enum):
    JUDGE = auto()
    MEASURE_AGAIN = auto()
    CANNOT_JUDGE = auto()


class Cause(Enum):
    """Why a metric's values cannot be judged as they are."""

    OTHER_VERSION = auto()  # of one of pdmd's own metrics
    OTHER_ESTIMATOR = auto()  # or other weights, another unit or another direction
    OTHER_CODE = auto()  # of a user's metric
    DROPPED = auto()  # the base has the metric, and the student should have it too
    NO_NETWORK = auto()  # the base does without the metric's network, or the student has waived it or could not get it
    NO_VALUES = auto()  # for any other reason


@dataclass(frozen=True)
class Comparability:
    """What `compare_records` has found. Without a `cause`, the metric can be judged.

    reason      the cause in words, such as "the student was measured without it"
    detail      what a side has recorded about the values that it lacks, or how to get them
    lacking     the side that lacks the values, if the other side has them or if it has lost them; otherwise ""
    is_lost     whether that side has lost them
    difference  for another estimator: what differs, such as "unit", with its value in the base and in the student
    """

    cause: Cause | None = None
    reason: str = ""
    detail: str = ""
    lacking: str = ""
    is_lost: bool = False
    difference: tuple[str, Any, Any] | None = None

    @property
    def answer(self) -> Answer:
        if self.cause is None:
            return Answer.JUDGE
        is_curable = self.cause in (Cause.OTHER_VERSION, Cause.OTHER_ESTIMATOR)
        return Answer.MEASURE_AGAIN if is_curable else Answer.CANNOT_JUDGE


def _has_other_version(base: MetricRecord, student: MetricRecord) -> bool:
    """Return whether two records of one of pdmd's own metrics state different versions, and either has values."""
    # A user's metric is told by its `code` instead, because its version may change with any edit of its file.
    if base.is_custom or student.is_custom or not (base.is_measured or student.is_measured):
        return False
    # `guard_version` is the version of the rule for blank frames, which only RAFT's metrics have.
    differs = (base.version, base.guard_version) != (student.version, student.guard_version)
    return bool(base.version and student.version) and differs


def _difference_in_measuring(base: MetricRecord, student: MetricRecord) -> tuple[str, Any, Any] | None:
    """Return the first thing in which two measured records differ, with its two values, or None if there is none."""
    facts: list[tuple[str, Any, Any]] = [
        ("unit", base.unit, student.unit),
        ("direction", base.direction, student.direction),
        ("estimator", base.estimator, student.estimator),
    ]
    if base.settings and student.settings:  # otherwise one of them records nothing more about its estimator
        facts.append(("checkpoint", base.weights or None, student.weights or None))
        for key in sorted(base.settings.keys() | student.settings.keys()):
            facts.append((f"{key} of the estimator", base.settings.get(key), student.settings.get(key)))
    for fact, in_base, in_student in facts:
        if in_base != in_student:
            return fact, in_base, in_student
    return None


def _without_values(metric: str, base: MetricRecord, student: MetricRecord) -> Comparability:
    """Return why a metric cannot be judged, given that at least one side has no values.

    A record's `status` says why it has none. These statuses matter here:

        lost         the result should have values, but they are gone
        waived       the user has turned the metric's network off
        unavailable  the network could not be had, or has failed
        unusable     no sample could be scored
        absent       the benchmark did not know the metric
    """
    for side, record in ("base", base), ("student", student):
        if record.status == "lost":
            cause = Cause.DROPPED if base.is_measured else Cause.NO_VALUES
            return Comparability(cause, f"the {side}'s {record.reason}", lacking=side, is_lost=True)

    needs_download = spec(metric).network in SOURCES and not spec(metric).of_flow  # DIS can take the place of RAFT
    if not base.is_measured:  # then the student has dropped nothing
        cause = Cause.NO_NETWORK if needs_download and student.status != "unusable" else Cause.NO_VALUES
        if student.is_measured:
            return Comparability(cause, "the base was measured without it", base.reason, lacking="base")
        errors = [record.reason for record in (student, base) if record.status in ("unavailable", "unusable")]
        return Comparability(cause, errors[0] if errors else "")

    # Only the student lacks the values. "absent" is excused, since its pdmd did not know the metric. That excuse does
    # not hold for a user's metric, which the user has to add, nor for CONTENT: no result has values of those metrics,
    # so their absence does not show that they were unknown.
    if needs_download and student.status in ("waived", "unavailable"):
        cause = Cause.NO_NETWORK
    elif student.status != "absent" or base.is_custom or metric in CONTENT:
        cause = Cause.DROPPED
    else:
        cause = Cause.NO_VALUES
    how_to_add = f"add {option_for(metric)} to its pdmd bench" if base.defined_by == "option" else ""
    return Comparability(cause, "the student was measured without it", student.reason or how_to_add, lacking="student")
