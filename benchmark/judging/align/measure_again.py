"""Measures a result's samples again if one of its metrics has another version than in the other result.

For example, a baseline was measured with version 1 of `sharpness`, and today's student with version 2. The baseline's
samples then get version 2 as well (rescoring.py). The baseline's files stay as they are.

That needs all of the result's samples, unchanged, and the same networks. Without them, the metric is taken out of both
results, and judging/not_judged.py keeps the student from passing. The exception is a new version that changes only
some samples' values, and marks these samples.

A "measurement" is a metric, or STATISTICS: the columns of items.csv from which artefacts are counted.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from pdmd.errors import UserError

from ...metrics.table import spec
from ...results.saved import SavedResult
from ...results.schema import STATISTICS, Result
from ...samples.frame_format import is_readable
from ...scoring.blank_frames import GUARD_VERSION
from ...scoring.cache import STATISTICS_VERSION
from ...upgrade.versions import where_versions_differ
from .aligned_results import AlignedResults
from .comparability import Cause, compare_records
from .rescoring import rescored


@dataclass(frozen=True)
class NetworkOptions:
    """What the command's options say about the networks that metrics need."""

    weights: Mapping[str, Path] = field(default_factory=dict)  # --weights, by network; the others come from the cache
    device: str = "cpu"
    waived: frozenset[str] = frozenset()  # the networks that the user does without, by --without or --flow


NO_OPTIONS = NetworkOptions()


def measure_outdated_again(results: AlignedResults, options: NetworkOptions) -> AlignedResults:
    """Return the results with the same version of each measurement on both sides. Usually they have that already."""
    differing = other_versions(results.base.result, results.student.result)
    if not differing:
        return results
    if results.same_files:  # equal files would only get equal values
        return _without(results, differing, reason="")

    base, student = results.base, results.student
    outdated_in_base = [name for name in differing if not is_current(base.result, name)]
    outdated_in_student = [name for name in differing if not is_current(student.result, name)]
    try:
        for saved, outdated in (base, outdated_in_base), (student, outdated_in_student):
            if outdated:  # check both sides before the slow work begins
                _check_samples(saved)
        base = rescored(base, outdated_in_base, options.weights, options.device, networks_like=student)
        student = rescored(student, outdated_in_student, options.weights, options.device, networks_like=base)
    except UserError as error:
        return _without(results, differing, reason=str(error))
    return replace(results, base=base, student=student)


def _without(results: AlignedResults, measurements: tuple[str, ...], reason: str) -> AlignedResults:
    """Return both results without these measurements. `reason` says why they could not be measured again.

    A metric stays if its two versions give most samples the same value. The ledger then leaves out the other samples.
    """
    base, student, changed_where = results.base, results.student, {}
    for name in measurements:
        if column := where_versions_differ(name, {base.record(name).version, student.record(name).version}):
            changed_where[name] = column
            base = replace(base, result=base.result.with_version(name, student.record(name).version))
    removed = tuple(name for name in measurements if name not in changed_where)
    results = replace(results, base=base.without(removed), student=student.without(removed))
    return replace(results, other_versions=removed, why_not_measured_again=reason, changed_where=changed_where)


def other_versions(base: Result, student: Result) -> tuple[str, ...]:
    """Return the measurements for which the two results record different versions."""
    differing = []
    for name, record in base.records.items():
        if compare_records(name, record, student.record(name)).cause is Cause.OTHER_VERSION:
            differing.append(name)
    return tuple(differing)


def is_current(result: Result, measurement: str) -> bool:
    """Return whether a result has the version of a measurement that pdmd computes.

    RAFT's metrics also record a `guard_version`, which is that of the rule for blank frames. For others it is "".
    """
    record = result.record(measurement)
    version = STATISTICS_VERSION if measurement == STATISTICS else spec(measurement).version
    return record.version == str(version) and record.guard_version in ("", str(GUARD_VERSION))


def _check_samples(saved: SavedResult) -> None:
    """Raise UserError unless the files that a result has measured are still there. CI often fills a baseline's folder
    with each new model's samples, so their names prove nothing."""
    for row in saved.items:
        if not is_readable(row):
            continue
        # Without a checksum, the samples are only trusted if their folder (`home`) is that of result.json.
        can_be_verified = row.get("sha256") or saved.home == saved.path.parent
        try:
            is_there = saved.file_of(row).exists()  # raises UserError if the checksum differs
        except OSError as error:
            raise UserError(f"cannot read {row['file']}: {error.strerror or error}") from error
        if not (is_there and can_be_verified):
            raise UserError("its samples are not here")
