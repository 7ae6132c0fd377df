"""Gates, caveats and tables read one record of whether a metric can be judged, so that they cannot disagree."""

from dataclasses import replace
from pathlib import Path

from pdmd.benchmark.judging.align.availability import availability_of
from pdmd.benchmark.judging.align.comparable import with_same_ids
from pdmd.benchmark.results.saved import SavedResult, read_saved
from pdmd.benchmark.results.schema import Missing

BASELINE = Path(__file__).parents[3] / "reports/baselines/motion"


def without_fidelity(saved: SavedResult, *missing: Missing) -> SavedResult:
    metrics = tuple(metric for metric in saved.result.metrics if metric.name != "fidelity")
    return replace(saved, result=replace(saved.result, metrics=metrics, missing=missing))


def test_a_metric_of_both_sides_is_worked_out_once() -> None:
    results = with_same_ids(read_saved(BASELINE), read_saved(BASELINE))
    fidelity = results.availability("fidelity")
    assert fidelity.in_both
    assert not fidelity.why_incomparable
    assert not fidelity.why_one_sided()
    assert results.availability("fidelity") is fidelity


def test_a_student_that_knew_a_metric_is_told_from_one_that_is_older_than_the_metric() -> None:
    base = read_saved(BASELINE)
    older = availability_of("fidelity", base, without_fidelity(base))
    assert older.only_in_base
    assert not older.student_could_have_it
    failed = availability_of("fidelity", base, without_fidelity(base, Missing("fidelity", "out of memory", "")))
    assert failed.student_could_have_it
    assert failed.why_lacking == "out of memory"
    assert "student" in failed.why_one_sided()
