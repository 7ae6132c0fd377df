"""Two records of a metric decide whether it is judged, and a metric without values is never judged."""

import json
import shutil
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any, get_args

import pytest

import pdmd
from pdmd.benchmark.judging.align.comparability import Answer, Cause, compare_records
from pdmd.benchmark.metric_record import MetricCode, MetricRecord, Status
from pdmd.benchmark.results import schema
from pdmd.benchmark.results.saved import read_saved

BASELINE = Path(__file__).parents[3] / "reports/baselines/motion"
LPIPS = MetricRecord("measured", "1", estimator="LPIPS", settings={"name": "lpips", "trunk": "alex"}, weights="aa")
USERS = MetricRecord("measured", "aa", defined_by="option", code=MetricCode("aa", checksum="1"))


@pytest.mark.parametrize(
    ("change", "answer", "cause"),
    [
        ({}, Answer.JUDGE, None),
        ({"version": "2"}, Answer.MEASURE_AGAIN, Cause.OTHER_VERSION),
        ({"guard_version": "2"}, Answer.MEASURE_AGAIN, Cause.OTHER_VERSION),
        ({"version": "2", "estimator": "a better LPIPS"}, Answer.MEASURE_AGAIN, Cause.OTHER_VERSION),
        ({"version": "2", "settings": {"name": "dists"}}, Answer.MEASURE_AGAIN, Cause.OTHER_ESTIMATOR),
        ({"weights": "bb"}, Answer.MEASURE_AGAIN, Cause.OTHER_ESTIMATOR),
        ({"settings": {"name": "lpips", "trunk": "vgg"}}, Answer.MEASURE_AGAIN, Cause.OTHER_ESTIMATOR),
        ({"unit": "per cent"}, Answer.MEASURE_AGAIN, Cause.OTHER_ESTIMATOR),
        ({"status": "waived"}, Answer.CANNOT_JUDGE, Cause.NO_NETWORK),
        ({"status": "unavailable"}, Answer.CANNOT_JUDGE, Cause.NO_NETWORK),
        ({"status": "not asked"}, Answer.CANNOT_JUDGE, Cause.DROPPED),
        ({"status": "unusable"}, Answer.CANNOT_JUDGE, Cause.DROPPED),
        ({"status": "lost"}, Answer.CANNOT_JUDGE, Cause.DROPPED),
        ({"status": "absent"}, Answer.CANNOT_JUDGE, Cause.NO_VALUES),
    ],
)
def test_the_students_record_decides(change: dict[str, Any], answer: Answer, cause: Cause | None) -> None:
    comparability = compare_records("lpips", LPIPS, replace(LPIPS, **change))
    assert (comparability.answer, comparability.cause) == (answer, cause)


def test_only_two_measured_records_are_judged() -> None:
    for metric, statuses in product(("lpips", "sharpness", "optical_flow"), product(get_args(Status), repeat=2)):
        answer = compare_records(metric, *map(MetricRecord, statuses)).answer
        assert (answer is Answer.JUDGE) == (statuses == ("measured", "measured"))


def test_a_users_metric_is_told_by_its_code_and_not_by_its_version() -> None:
    reworded = replace(USERS, version="bb", code=MetricCode("bb", checksum="1"))
    assert compare_records("glow", USERS, reworded).answer is Answer.JUDGE
    edited = replace(USERS, version="bb", code=MetricCode("bb", checksum="2"))
    assert compare_records("glow", USERS, edited).cause is Cause.OTHER_CODE
    assert compare_records("glow", USERS, MetricRecord("absent")).cause is Cause.DROPPED


@pytest.mark.parametrize(("side", "verdict"), [("base", "undecided"), ("student", "failed")])
def test_a_metric_that_has_gone_from_a_result_does_not_pass(side: str, verdict: str, tmp_path: Path) -> None:
    """Its gate is optional, but its record says that it was measured."""
    file = shutil.copytree(BASELINE, tmp_path / side) / "result.json"
    content = json.loads(schema.to_json(read_saved(file).result, file.parent))
    content["metrics"] = [metric for metric in content["metrics"] if metric["name"] != "sharpness"]
    file.write_text(json.dumps(content))
    sides = {"base": BASELINE, "student": BASELINE, side: file}
    assert pdmd.compare(sides["base"], sides["student"], quiet=True).verdict == verdict
