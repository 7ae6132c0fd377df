"""A gates file that extends the default changes only what it names."""

from pathlib import Path

import numpy as np
import pytest

from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.judge import judge
from pdmd.benchmark.judging.align.values import align
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.gate_files import (
    DEFAULT_FILES,
    Gates,
    default_gates,
    extended,
    for_small_frames,
    parse_gates,
    required_metrics,
)
from pdmd.benchmark.metrics.table import BACKS_UP, BUILT_IN, DIS, spec
from pdmd.benchmark.suites import MIXTURE, SUITES, UNCONDITIONAL
from pdmd.errors import UserError
from tests.support.result_folders import write

EXTENDS = 'extends = "default"\n'


def judged(folder: Path, text: str, suite: str = "motion", **kept: float) -> Comparison:
    """Judge a student that keeps these shares of its base's metrics, by a gates file with this text."""
    values = np.linspace(0.5, 0.9, 20)
    base = write(folder / "base", dict.fromkeys(kept, values), suite)
    student = write(folder / "student", {name: share * values for name, share in kept.items()}, suite)
    return judge(align(base, student), parse_gates(text, "mine.toml"))


def for_suite(text: str, suite: str = "motion") -> Gates:
    return extended(parse_gates(EXTENDS + text, "mine.toml"), suite, SUITES[suite].metrics if suite in SUITES else ())


@pytest.mark.parametrize("suite", [*SUITES, UNCONDITIONAL, MIXTURE])
def test_a_file_that_names_nothing_has_the_default_gates(suite: str) -> None:
    gates, default = for_suite("", suite), default_gates(suite)
    for key in "gates", "allow", "forbid", "level":
        assert getattr(gates, key) == getattr(default, key)


@pytest.mark.parametrize("named", ["optical_flow", "optical_flow_dis"])
@pytest.mark.parametrize("measured", ["optical_flow", "optical_flow_dis"])
def test_a_margin_holds_for_either_estimator_and_the_other_gates_stay(tmp_path, named: str, measured: str) -> None:
    comparison = judged(tmp_path, f"{EXTENDS}[gate.{named}]\nmargin = 0.1", sharpness=0.5, **{measured: 0.86})
    assert set(comparison.failed) == {measured, "sharpness"}


@pytest.mark.parametrize("edited", ["optical_flow", "optical_flow_dis"])
@pytest.mark.parametrize("measured", ["optical_flow", "optical_flow_dis"])
def test_a_margin_narrowed_in_a_copy_of_the_default_file_holds_for_either_estimator(tmp_path, edited, measured) -> None:
    copy = DEFAULT_FILES.joinpath("motion.toml").read_text()
    text = copy.replace(f"[gate.{edited}]\nmargin = 0.2", f"[gate.{edited}]\nmargin = 0.1")
    assert judged(tmp_path, text, sharpness=1.0, **{measured: 0.86}).failed == [measured]


def test_two_margins_of_the_user_for_the_two_estimators_both_hold() -> None:
    text = "[gate.optical_flow]\nmargin = 0.1\n[gate.optical_flow_dis]\nmargin = 0.15"
    assert [gate.margin for gate in for_suite(text).gates if "flow" in gate.metric] == [0.1, 0.15]


def test_a_new_gate_holds_for_either_estimator_but_needs_one(tmp_path) -> None:
    text = "[gate.camera_followed]\nmargin = 0.05"
    comparison = judged(tmp_path / "camera", EXTENDS + text, "camera", camera_followed_dis=0.5, sharpness=1.0)
    assert comparison.failed == ["camera_followed_dis"]
    assert required_metrics(for_suite(text, "camera")) == []
    assert required_metrics(for_suite(text, "diversity")) == ["camera_followed"]
    with pytest.raises(UserError, match="neither result has 'camera_followed'"):
        judged(tmp_path / "motion", EXTENDS + text, sharpness=1.0)


def test_only_a_default_gate_may_omit_its_margin() -> None:
    gates = for_suite('[gate.steadiness]\nrequire = "non-inferior"').gates
    assert {(gate.metric, gate.margin) for gate in gates if gate.require == "non-inferior"} == {
        ("steadiness", 0.05),
        ("steadiness_dis", 0.05),
    }
    with pytest.raises(UserError, match="margin is missing"):
        for_suite("[gate.lpips]\noptional = true")


def test_a_tightened_margin_holds_for_small_frames_too(tmp_path) -> None:
    assert judged(tmp_path, f"{EXTENDS}[gate.sharpness]\nmargin = 0.05", sharpness=0.9).failed == ["sharpness"]


def test_allow_lifts_what_the_default_forbids_and_nothing_else() -> None:
    gates = for_suite('allow = ["damaged", "blur"]')
    assert [name for name in ("damaged", "soft", "bright", "flicker") if gates.allows(name)] == ["damaged", "soft"]


@pytest.mark.parametrize("named", ["optical_flow", "optical_flow_dis"])
@pytest.mark.parametrize("measured", ["optical_flow", "optical_flow_dis"])
def test_a_gate_that_is_turned_off_is_named_and_the_others_stay(tmp_path, named: str, measured: str) -> None:
    comparison = judged(tmp_path, f"{EXTENDS}[gate.{named}]\nenabled = false", sharpness=0.5, **{measured: 0.5})
    assert comparison.failed == ["sharpness"]
    (caveat,) = [caveat for caveat in comparison.caveats if "optical flow" in caveat]
    assert "turned off" in caveat
    assert "mine.toml" in caveat


def test_an_estimator_with_its_own_table_keeps_its_gate() -> None:
    gates = for_suite("[gate.optical_flow]\nenabled = false\n[gate.optical_flow_dis]\nmargin = 0.1").gates
    assert [(gate.metric, gate.margin) for gate in gates if "flow" in gate.metric] == [("optical_flow_dis", 0.1)]


def test_a_file_that_replaces_the_defaults_can_turn_off_a_gate_too(tmp_path) -> None:
    text = "[gate.optical_flow_dis]\nmargin = 0.1\nenabled = true\n[gate.fidelity]\nenabled = false"
    comparison = judged(tmp_path, text, optical_flow_dis=1.0, fidelity=0.5)
    assert comparison.passed
    assert any("turned off" in caveat for caveat in comparison.caveats)


@pytest.mark.parametrize(("name", "advice"), [("sharpnes", "did you mean 'sharpness'"), ("soft", 'allow = ["soft"]')])
def test_turning_off_what_is_no_gate_gets_advice(tmp_path, name: str, advice: str) -> None:
    comparison = judged(tmp_path, f"{EXTENDS}[gate.{name}]\nenabled = false", sharpness=0.5)
    assert comparison.failed == ["sharpness"]
    assert any(advice in caveat for caveat in comparison.caveats)


def test_a_gate_is_off_against_the_first_baseline_too_and_the_history_says_so(tmp_path) -> None:
    gates, baseline = tmp_path / "gates.toml", tmp_path / "baseline"
    gates.write_text(f"{EXTENDS}[gate.sharpness]\nenabled = false")
    values = np.linspace(0.5, 0.9, 20)
    for share in 1.0, 0.5, 0.25:
        result = write(tmp_path / str(share), {"optical_flow_dis": values, "sharpness": share * values})
        accepted = accept(baseline, result, "softer", gates)
    assert accepted.comparison.first.passed
    assert accepted.entry["comparison"] == "gates passed; turned off: sharpness"


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        (f"[gate.sharpness]\nmargin = 0.1\n{EXTENDS}", "extends stands below .gate.sharpness.* above the first gate"),
        ('[gate.a]\nallow = ["soft"]\n[gate.b]\nmargin = 0.1', "allow stands below .gate.a.* above the first gate"),
        ("[gate]\nlevel = 0.9", "level stands below .gate.,"),
        (f"{EXTENDS}margin = 0.1", "move it below"),
        (f"{EXTENDS}gate.sharpness = false", "enabled = false"),
        (f"{EXTENDS}[gate.sharpness]\nmargin = 1", "enabled = false"),
        ('extends = "none"\n[gate.sharpness]\nenabled = false', "there is no gate"),
    ],
)
def test_a_refused_file_is_told_what_to_write(text: str, advice: str) -> None:
    with pytest.raises(UserError, match=advice):
        parse_gates(text, "mine.toml")


def margins_of(text: str, metric: str) -> tuple[float, float | None] | None:
    """The margin of a metric's gate and its margin for small frames; None if there is no such gate."""
    return next(
        ((gate.margin, gate.small_frames_margin) for gate in for_suite(text).gates if gate.metric == metric), None
    )


@pytest.mark.parametrize("metric", ["subject_motion", "subject_motion_dis"])
@pytest.mark.parametrize(
    ("flow_table", "margins"),
    [
        ("margin = 0.5", (0.5, None)),
        ("margin = 0.1", (0.25, None)),
        ("margin = 0.7\nrelative_margin = 0.4", (0.4, None)),
        ("margin = 0.5\nsmall_frames_margin = 0.1", (0.5, 0.25)),
        ("small_frames_margin = 0.6", (0.25, 0.6)),
        ("enabled = false", None),
        ("margin = 0.5\n[gate.subject_motion]\nmargin = 0.1", (0.1, None)),
        ("enabled = false\n[gate.subject_motion_dis]\nrequire = 'non-inferior'", (0.25, None)),
    ],
)
def test_a_secondary_gate_is_never_stricter_than_its_main_gate_unless_it_is_named(metric, flow_table, margins) -> None:
    assert margins_of(f"[gate.optical_flow]\n{flow_table}", metric) == margins


def test_a_caveat_names_the_secondary_gate_that_goes_off_with_its_main_gate(tmp_path) -> None:
    text = f"{EXTENDS}[gate.optical_flow]\nenabled = false"
    comparison = judged(tmp_path, text, optical_flow_dis=0.5, subject_motion_dis=0.5, sharpness=1.0)
    assert comparison.passed
    assert any("optical flow, subject motion were turned off" in caveat for caveat in comparison.caveats)


def test_each_estimator_passes_its_own_margin_on_to_the_secondary_gate() -> None:
    text = "[gate.optical_flow]\nmargin = 0.4\n[gate.optical_flow_dis]\nmargin = 0.6"
    assert [margins_of(text, name) for name in ("subject_motion", "subject_motion_dis")] == [(0.4, None), (0.6, None)]


def test_a_new_secondary_metric_has_to_name_the_gate_that_it_backs_up() -> None:
    """The metrics listed here ask questions of their own, so no main gate's margin says how much they may lose."""
    independent = {"dynamic_degree", "steadiness", "imaging_quality", "dinov3_likeness", "content", "prompts_alike"}
    secondary = {name for name, metric in BUILT_IN.items() if metric.secondary}
    assert secondary - independent == {name.removesuffix(DIS) for name in BACKS_UP}
    assert all(spec(name).scale == spec(main).scale == "ratio" for name, main in BACKS_UP.items())


@pytest.mark.parametrize(("margin", "in_small_frames"), [(0.03, 0.03), (0.3, 0.15)])
def test_a_copy_of_a_default_file_is_never_laxer_than_its_edited_margin(margin: float, in_small_frames: float) -> None:
    copy = DEFAULT_FILES.joinpath("motion.toml").read_text().replace("margin = 0.35", f"margin = {margin}")
    gates = for_small_frames(extended(parse_gates(copy, "mine.toml"), "motion", ["sharpness"]))
    assert [gate.margin for gate in gates.gates if gate.metric == "sharpness"] == [in_small_frames]
