"""Each step brings an old record into today's form, and a second upgrade changes nothing: a baseline is saved again."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pdmd.benchmark.judging.align.measure_again import other_versions
from pdmd.benchmark.judging.gate_files import parse_gates
from pdmd.benchmark.metric_record import MetricCode
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.results import schema
from pdmd.benchmark.results.causes import Causes, causes_of
from pdmd.benchmark.results.schema import Metric, Missing, Result
from pdmd.benchmark.upgrade import records, results, samples
from pdmd.teachers.interface import AS_PIPELINE

IMAGE = {"frames": "1", "grey_spread": "9", "layout_correlation": "0.5"}
CLIP = IMAGE | {"frames": "8", "colour_decay": "0", "own_change": "1", "untracked_pixels": "2"}
MODEL = {"name": "a"}
RAFT = {"name": "raft_large"}


def metric(name: str, estimator: str = "") -> Metric:
    return Metric(name, 1.0, spec(name).unit, "higher", 17, 3, None, estimator, False)


def opened(**fields: Any) -> Result:
    stored = replace(Result(1, "motion", "a", {"model": MODEL}, {}, 20, (), (), {}), **fields)
    result = schema.from_json(json.loads(schema.to_json(stored, Path())), Path("result.json"))
    assert schema.from_json(json.loads(schema.to_json(result, Path())), Path("result.json")) == result
    return result


def of_release(release: str, metrics: list[Metric], row: dict = CLIP, prompts: tuple = (), **provenance: Any) -> Result:
    stored = Result(1, "motion", "a", {}, {"packages": {"pdmd": release}, **provenance}, 1, tuple(metrics), (), {})
    result = replace(stored, provenance=records.upgraded(stored, [row], prompts))
    assert records.upgraded(result, [row], prompts) == result.provenance
    return result


def judging(**version_of: str) -> dict[str, Any]:
    return {name: {"scale": "ratio", "version": version, "max_margin": 1.0} for name, version in version_of.items()}


def test_counts_of_clips_become_counts_of_prompts() -> None:
    result = opened(generation={"model": MODEL, "prompts": {"n": 10}}, metrics=(metric("optical_flow"),))
    assert (result.expected, result.metrics[0].n, result.metrics[0].missing) == (10, 9, 1)


def test_a_pipeline_without_a_kind_of_noise_drew_its_own() -> None:
    assert opened(generation={"model": MODEL | {"call": {}}}).sampling.noise == AS_PIPELINE
    assert opened(generation={"model": MODEL | {"call": {}}, "noise": "other"}).sampling.noise == "other"
    assert opened(generation={"model": MODEL}).sampling.noise is None


def test_sentences_become_causes() -> None:
    missing = (
        Missing("lpips", "no AlexNet weights in the caches", "pdmd weights"),
        Missing("content", "DINOv2 has failed", "none: remove that cause, and repeat the command"),
        Missing("sharpness", "no prompt could be scored", "none: correct the files that Problems lists"),
    )
    problems = {"grid.png": {"left out": "is not a sample but a grid"}, "cat.png": {"left out": "does not fit --names"}}
    result = opened(provenance={"command": "pdmd bench --flow dis-1"}, missing=missing, problems=problems)
    assert causes_of(result) == Causes(("lpips",), ("content",), ("sharpness",), ("grid.png",), True)


@pytest.mark.parametrize(
    ("name", "causes", "status"),
    [
        ("lpips", {"no_weights": ["lpips"]}, "not asked"),
        ("lpips", {"without": ["lpips"]}, "waived"),
        ("lpips", {"failed_network": ["lpips"], "unavailable": ["lpips_trunk"]}, "unavailable"),
        ("lpips", {"failed_network": ["lpips"]}, "not asked"),  # as 0.17.0 stored it, whose failures needed no waiver
        ("lpips", {"unusable_files": ["lpips"]}, "unusable"),
        ("lpips", {}, "inapplicable"),
        ("optical_flow", {"no_weights": ["optical_flow"], "flow_chosen_by": "option"}, "waived"),
        ("optical_flow", {"no_weights": ["optical_flow"], "flow_chosen_by": "base"}, "not asked"),
    ],
)
def test_the_cause_of_a_missing_metric_becomes_its_status(name: str, causes: dict, status: str) -> None:
    stored = Result(1, "motion", "a", {}, {"causes": causes}, 1, (), (Missing(name, "why", "none"),), {})
    record = replace(stored, provenance=records.upgraded(stored)).record(name)
    assert (record.status, record.reason) == (status, "why")


def test_rounded_seeds_of_embeddings_become_positions() -> None:
    assert results.seeds_of_embeddings(["a", "a", "b"], [1e19, 1e19, 3.0]) == [0, 1, 0]
    assert results.seeds_of_embeddings(["a", "a"], ["7", str(2**64)]) == [7, 2**64]


def test_a_result_without_versions_gets_those_of_its_time() -> None:
    scripts = replace(metric("sharpness"), unit="a script's unit")
    result = of_release("0.6.0", [metric("optical_flow_dis"), metric("fidelity"), scripts])
    assert [result.record(metric.name).version for metric in result.metrics] == ["2", "1", ""]


def test_a_diversity_that_includes_black_images_is_another_version() -> None:
    black, prompts = IMAGE | {"look": "000", "light": "0"}, ({"id": "a", "lpips": "1"},)
    today = of_release("0.17.0", [metric("lpips")], IMAGE, judging=judging(lpips="1"))
    assert other_versions(of_release("0.6.0", [metric("lpips")], black, prompts), today) == ("lpips",)
    assert other_versions(of_release("0.6.0", [metric("lpips")], IMAGE, prompts), today) == ()


def test_a_judge_s_wrong_checksum_is_never_compared() -> None:
    stored = {"judging": judging(prompt_match="1"), "prompt_match": {"sha256": "a", "earlier_sha256": "b"}}
    unsure, sure = (of_release(release, [metric("prompt_match")], **stored) for release in ("0.10.0", "0.17.0"))
    assert other_versions(unsure, sure) == ("prompt_match",)
    assert sure.provenance["prompt_match"] == {"sha256": "a"}


def test_a_user_s_metric_gets_the_record_of_its_code() -> None:
    stored = {"judging": judging(glow="c0de"), "user_metrics": {"glow": {}}}
    result = of_release("0.11.0", [metric("glow")], CLIP | {"glow": "1"}, ({"id": "a"},), **stored)
    assert result.record("glow").code == MetricCode("c0de", had_middle_frames=True)


def test_the_factors_of_pans_without_direction_and_speed_are_another_version() -> None:
    sides = []
    for reader in "pdmd.pans.reader", "pdmd.pans.reader with direction and speed":
        sides.append(of_release("0.11.0", [metric("factor_diversity", reader)], judging=judging(factor_diversity="1")))
    assert other_versions(*sides) == ("factor_diversity",)


@pytest.mark.parametrize(("release", "differing"), [("0.15.0", ("subject_motion_dis",)), ("0.17.0", ())])
def test_a_base_from_before_the_subject_s_motion_cannot_skip_its_gate(release: str, differing: tuple) -> None:
    flow, subjects = metric("optical_flow_dis"), metric("subject_motion_dis")
    base = of_release(release, [flow], judging=judging(optical_flow_dis="2"))
    student = of_release("0.17.0", [flow, subjects], judging=judging(optical_flow_dis="2", subject_motion_dis="2"))
    assert other_versions(base, student) == differing


def test_each_rule_for_blank_frames_is_a_version_of_the_flow() -> None:
    marked = CLIP | {"optical_flow_without_blank": "0"}
    flows, steadiness = set(), set()
    for row, record in (CLIP, RAFT), (marked, RAFT), (marked, RAFT | {"guard_version": 2}):
        metrics = [metric("optical_flow"), metric("steadiness")]
        result = of_release("0.16.0", metrics, row, flow=record, judging=judging(optical_flow="2", steadiness="1"))
        flows.add(result.record("optical_flow").guard_version)
        steadiness.add(result.record("steadiness").guard_version)
    assert (len(flows), len(steadiness)) == (3, 1)


@pytest.mark.parametrize(
    ("row", "lacking", "is_complete"),
    [(CLIP, "", True), (IMAGE, "", True), (CLIP, "untracked_pixels", False), (IMAGE, "layout_correlation", False)],
)
def test_the_columns_tell_the_version_of_the_statistics(row: dict, lacking: str, is_complete: bool) -> None:
    stored = {column: cell for column, cell in row.items() if column != lacking}
    assert (of_release("0.14.0", [], stored).record("statistics").version == "5") == is_complete


def test_a_gates_file_may_still_say_without_fidelity() -> None:
    gates = 'extends = "none"\n[gate.sharpness]\nmargin = 0.1'
    assert parse_gates(f"without_fidelity = true\n{gates}", "old").gates == parse_gates(gates, "new").gates


def test_a_cached_clip_without_the_tracked_camera_is_incomplete() -> None:
    scores = [{"items": [{"signs": signs}]} for signs in ({"own_change": 1}, CLIP, IMAGE)]
    assert list(map(samples.is_incomplete_score, scores)) == [True, False, False]
