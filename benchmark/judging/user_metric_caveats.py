"""The caveats on a user's own metrics, whose code may change between two benchmarks.

For example, a user edits the function behind a metric, and compares a new student with last month's base. Each result
records the metric's version, its scale (by difference or by ratio) and checksums of its code. For a metric of --metric:

    the user has changed                 stated versions  the values are
    code that the metric uses            none             not compared
    the version                          differ           not compared
    only code that it seems not to use   none             compared, with a caveat
    any code or weights                  equal            compared, with a caveat

A Python script can also add a metric to pdmd's table of metrics. Such a metric has a version, but no checksums.
"""

from collections.abc import Iterator, Sequence

from ..metrics.table import SHARPNESS, UNKNOWN_METRIC, spec, title
from ..results.stored_user_metrics import STATE_A_VERSION, user_metrics_of
from .align.aligned_results import AlignedResults
from .align.comparability import Cause
from .align.values import Aligned
from .checks import Caveat
from .gate_files import Gates

#: The cause of a caveat about a user's metric that was edited but still states the same version.
SAME_VERSION = "the checksums of its code or weights differ; raise its version if that changes its values"


def caveats_on_user_metrics(aligned: Aligned, gates: Gates, judged: Sequence[str]) -> Iterator[Caveat]:
    """Yield the caveats. `judged` names the metrics whose gates were applied."""
    results = aligned.results
    # A user's metric may have the name of the built-in sharpness, and then takes its place.
    is_replaced = results.base.record(SHARPNESS).is_custom != results.student.record(SHARPNESS).is_custom
    if is_replaced and SHARPNESS not in judged:
        yield Caveat("sharpness was not judged", "only one result has your own metric of that name")

    for values in aligned.values:
        if caveat := _changed_definition(results, values.metric, is_judged=values.metric in judged):
            yield caveat
        if is_edited(results, values.metric):
            yield Caveat(f"{title(values.metric)} has changed without a new version", SAME_VERSION)

    gated = {gate.metric for gate in gates.gates}  # caveats.py covers these
    for metric in user_metrics_of(results.student.result):
        comparability = results.comparability(metric)
        if metric not in gated and comparability.lacking:
            yield Caveat(f"{title(metric)} was not compared", comparability.reason)


def is_edited(results: AlignedResults, metric: str) -> bool:
    """Return whether a metric's code or weights differ between two results that state the same version of it."""
    before, after = results.base.record(metric).code, results.student.record(metric).code
    return bool(before and after and after.is_edit_of(before))


def _changed_definition(results: AlignedResults, metric: str, is_judged: bool) -> Caveat | None:
    """Return a caveat if the two results record different code, versions or scales for a metric.

    A record is `defined_by` an "option" if it comes from --metric, and by a "script" if Python code has added it.
    """
    name, base, student = title(metric), results.base.record(metric), results.student.record(metric)
    if not (base.version and student.version):
        return _unrecorded_definition(results, metric, is_judged) if student.is_custom else None

    if student.defined_by == "option" and base.code and student.code:
        if results.comparability(metric).cause is Cause.OTHER_CODE:  # code that the metric uses, or its version
            other_code = Caveat(f"the base has other code for {name}", "measure both with the same --metric")
            return None if is_judged else other_code  # a gate on the metric has failed, and says so itself
        if base.code.difference(student.code, include_unreached=True):  # only code that it seems not to use
            return Caveat(f"the base may have other code for {name}", STATE_A_VERSION)
    if student.defined_by == "script" and base.version != student.version:
        return Caveat(f"{name} has changed from version {base.version} to {student.version}", "measure both again")
    if base.scale != student.scale:
        return Caveat(f"{name} was judged by its {student.scale}", f"the base records the scale {base.scale}")
    return None


def _unrecorded_definition(results: AlignedResults, metric: str, is_judged: bool) -> Caveat | None:
    """Return a caveat on a user's metric for which a result records no version, and so no scale."""
    name = title(metric)
    version = results.base.record(metric).version or results.student.record(metric).version
    if version not in ("", "1"):  # a metric that is still at version 1 has never changed
        return Caveat(f"{name} may have changed", "only one result records its version; measure both again")
    if not version and is_judged and spec(metric) is UNKNOWN_METRIC:  # no script defines the metric now either
        return Caveat(f"{name} was judged by its difference", "neither result records its scale; measure both again")
    return None
