"""The caveats on a user's own metrics, whose code may change between two benchmarks.

For example, a user edits the function behind a metric, and compares a new student with last month's base. Each result
stores the metric's version, its scale (by difference or by ratio) and checksums of its code. For a metric of --metric:

    the user has changed                 stated versions  the test             the values are
    code that the metric uses            none             has_other_code       not compared
    the version                          differ           has_other_code       not compared
    only code that it seems not to use   none             may_have_other_code  compared, with a caveat
    any code or weights                  equal            is_edited            compared, with a caveat

A Python script can also add a metric to pdmd's table of metrics. Such a metric has a version, but no checksums.
`is_custom` is true of both kinds. Everywhere, `judged` names the metrics whose gates were applied.
"""

from collections.abc import Iterator, Sequence

from ..metrics.table import SHARPNESS, UNKNOWN_METRIC, spec, title
from ..results.judging import Judging, is_custom, recorded_judging
from ..results.stored_user_metrics import STATE_A_VERSION, is_edited, user_metrics_of
from .align.aligned_results import AlignedResults
from .align.values import Aligned
from .checks import Caveat
from .gate_files import Gates
from .paired_values import PairedValues

#: The cause of a caveat about a user's metric that was edited but still states the same version.
SAME_VERSION = "the checksums of its code or weights differ; raise its version if that changes its values"


def caveats_on_user_metrics(aligned: Aligned, gates: Gates, judged: Sequence[str]) -> Iterator[Caveat]:
    yield from _changed_definitions(aligned, judged)
    yield from _edited_without_new_version(aligned)
    yield from _one_sided_user_metrics(aligned.results, gates)


def _changed_definitions(aligned: Aligned, judged: Sequence[str]) -> Iterator[Caveat]:
    """Yield caveats for the metrics whose definition differs between the two results, or is not known."""
    results = aligned.results
    base, student = results.base.result, results.student.result
    # A user's metric may have the name of the built-in sharpness, and then takes its place.
    if is_custom(base, SHARPNESS) != is_custom(student, SHARPNESS) and SHARPNESS not in judged:
        yield Caveat("sharpness was not judged", "only one result has your own metric of that name")
    for values in aligned.values:
        is_judged = values.metric in judged
        in_base, in_student = recorded_judging(base, values.metric), recorded_judging(student, values.metric)
        if in_base and in_student:
            yield from _different_definition(results, values, in_base, in_student, is_judged)
        elif is_custom(student, values.metric):
            yield from _unknown_definition(values.metric, in_base or in_student, is_judged)


def _different_definition(
    results: AlignedResults, values: PairedValues, in_base: Judging, in_student: Judging, is_judged: bool
) -> Iterator[Caveat]:
    """Yield a caveat if the two results record different code, versions or scales for a metric."""
    name, availability = title(values.metric), results.availability(values.metric)
    is_from_option = values.user_spec is not None  # --metric
    is_from_script = is_custom(results.student.result, values.metric) and not is_from_option
    if is_from_option and availability.has_other_code:
        if not is_judged:  # otherwise the other code has already failed the metric's gate
            yield Caveat(f"the base has other code for {name}", "measure both with the same --metric")
    elif is_from_option and availability.may_have_other_code:
        yield Caveat(f"the base may have other code for {name}", STATE_A_VERSION)
    elif is_from_script and in_base.version != in_student.version:
        yield Caveat(f"{name} has changed from version {in_base.version} to {in_student.version}", "measure both again")
    elif in_base.scale != in_student.scale:
        yield Caveat(f"{name} was judged by its {in_student.scale}", f"the base records the scale {in_base.scale}")


def _unknown_definition(metric: str, recorded: Judging | None, is_judged: bool) -> Iterator[Caveat]:
    """Yield a caveat for a user's metric if a result lacks the record of its version and scale. `recorded` is the
    other result's record, or None if both lack it."""
    name = title(metric)
    if recorded and recorded.version != "1":  # a metric that is still at version 1 has never changed
        yield Caveat(f"{name} may have changed", "only one result records its version; measure both again")
    if not recorded and is_judged and spec(metric) is UNKNOWN_METRIC:  # pdmd's table has no scale for it either
        yield Caveat(f"{name} was judged by its difference", "neither result records its scale; measure both again")


def _edited_without_new_version(aligned: Aligned) -> Iterator[Caveat]:
    """Yield a caveat for each user's metric that was edited, and is compared only because both results state the same
    version of it."""
    for values in aligned.values:
        if is_edited(aligned.results.base, aligned.results.student, values.metric):
            yield Caveat(f"{title(values.metric)} has changed without a new version", SAME_VERSION)


def _one_sided_user_metrics(results: AlignedResults, gates: Gates) -> Iterator[Caveat]:
    """Yield a caveat for each of the student's metrics from --metric that only one side has. caveats.py covers
    those that have a gate."""
    gated = {gate.metric for gate in gates.gates}
    for metric in user_metrics_of(results.student.result):
        if metric not in gated and (cause := results.availability(metric).why_one_sided()):
            yield Caveat(f"{title(metric)} was not compared", cause)
