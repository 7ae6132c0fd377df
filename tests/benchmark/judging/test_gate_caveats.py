"""A gates file changes only what it names, and a comparison says where other gates applied than the user may think."""

import shutil
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.features.weights_sources import RELEASED_TRUNKS
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.errors import UserError
from pdmd.media import write_video
from tests.support.panning_clips import picture
from tests.support.result_folders import write

EXTENDS = 'extends = "default"\n'
NONE = 'extends = "none"\n'
DIS_GATE = "[gate.optical_flow_dis]\nmargin = {}\noptional = true\n"
RAFT_GATE = "[gate.optical_flow]\nmargin = {}\noptional = true\n"
VALUES = np.linspace(0.5, 0.9, 20)


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def judged(text: str, suite: str = "motion", provenance: dict | None = None, **kept: float) -> Comparison:
    """Judge a student that keeps these shares of its base's metrics, by a gates file with this text."""

    def add_provenance(content: dict) -> None:
        content["provenance"] |= provenance or {}

    for side in "base", "student":
        shutil.rmtree(side, ignore_errors=True)
    write(Path("base"), dict.fromkeys(kept, VALUES), suite, add_provenance)
    write(Path("student"), {name: share * VALUES for name, share in kept.items()}, suite, add_provenance)
    Path("mine.toml").write_text(text)
    return pdmd.compare("base", "student", gates="mine.toml" if text else None)


def caveats_with(comparison: Comparison, *words: str) -> list[str]:
    return [caveat for caveat in comparison.caveats if all(word in caveat for word in words)]


def test_a_file_keeps_the_default_gates_unless_it_starts_from_none() -> None:
    kept = {"optical_flow_dis": 0.99, "sharpness": 0.5}
    assert judged(DIS_GATE.format(0.1), **kept).failed == ["sharpness"]
    assert judged(NONE + DIS_GATE.format(0.1), **kept).passed


@pytest.mark.parametrize("first_line", ["", NONE])
def test_a_gate_on_the_flow_holds_for_the_other_estimator(first_line: str) -> None:
    comparison = judged(f"{first_line}[gate.optical_flow]\nmargin = 0.1", optical_flow_dis=0.86, sharpness=1.0)
    assert comparison.failed == ["optical_flow_dis"]


@pytest.mark.parametrize("metric", ["imaging_quality", "prompt_match", "fidelity", "content", "subject_motion"])
def test_a_gate_that_the_user_names_is_required_unless_it_is_optional(metric: str) -> None:
    gate = f"[gate.{metric}]\nmargin = 0.01\n"
    with pytest.raises(UserError, match=f"neither result has '{metric}'"):
        judged(gate, optical_flow_dis=0.99, sharpness=1.0)
    assert judged(f"{gate}optional = true", optical_flow_dis=0.99, sharpness=1.0).passed


@pytest.mark.parametrize("suite", ["motion", "motion-i2v", "camera"])
def test_no_student_passes_without_the_main_metric_of_its_suite(suite: str) -> None:
    assert judged("", suite, sharpness=0.99).verdict == "undecided"
    turned_off = "[gate.optical_flow]\nenabled = false\n[gate.camera_followed]\nenabled = false"
    assert judged(turned_off, suite, sharpness=0.99).passed


@pytest.mark.parametrize(
    "text",
    [
        RAFT_GATE.format(0.2) + DIS_GATE.format(0.3),
        RAFT_GATE.format(0.1) + DIS_GATE.format(0.15),
        EXTENDS + "[gate.optical_flow]\nmargin = 0.1\n[gate.sharpness]\nmargin = 0.5",
    ],
)
def test_gates_that_do_what_they_say_need_no_caveat(text: str) -> None:
    comparison = judged(text, optical_flow_dis=0.99, sharpness=0.99)
    assert comparison.passed
    assert not caveats_with(comparison, "gate") + caveats_with(comparison, "margin")


@pytest.mark.parametrize(
    ("table", "margin"),
    [
        ("", 0.15),
        ("margin = 0.5", 0.5),
        ("margin = 0.25", 0.25),
        ("margin = 0.1", 0.1),
        ("margin = 0.5\nsmall_frames_margin = 0.2", 0.2),
    ],
)
def test_a_stated_margin_holds_for_small_frames_too(table: str, margin: float) -> None:
    def make_small(rows: list[list]) -> None:
        for row in rows:
            row[5:7] = 32, 32

    write(Path("base"), {"sharpness": VALUES}, rows=make_small)
    write(Path("student"), {"sharpness": 0.78 * VALUES}, rows=make_small)
    Path("mine.toml").write_text(f"[gate.sharpness]\n{table}")
    gate = pdmd.compare("base", "student", gates="mine.toml").metric_gates["sharpness"]
    assert (gate.margin, gate.status) == (margin, "passed" if margin > 0.22 else "failed")


@pytest.mark.parametrize(("limit", "failed"), [("", []), ("relative_margin = 0.15", ["lpips"])])
def test_only_the_user_limits_a_stated_margin_to_a_share_of_the_base(limit: str, failed: list[str]) -> None:
    assert judged(f"[gate.lpips]\nmargin = 0.3\n{limit}", "diversity", lpips=0.7, sharpness=1.0).failed == failed


@pytest.mark.parametrize(("kept", "verdict"), [(-1.0, "failed"), (0.1, "failed"), (0.85, "passed")])
def test_a_camera_that_moves_the_wrong_way_fails(kept: float, verdict: str) -> None:
    assert judged("", "camera", camera_followed_dis=kept, sharpness=1.0).verdict == verdict


@pytest.mark.parametrize("trunk", ["vgg", "alex"])
def test_a_pass_by_vgg_is_called_lenient(trunk: str) -> None:
    checksum = next(start for start, name in RELEASED_TRUNKS.items() if name == trunk)
    comparison = judged(NONE + "[gate.lpips]\nmargin = 0.035", provenance={"lpips": {"sha256": checksum}}, lpips=0.99)
    assert bool(caveats_with(comparison, "VGG-16")) == (trunk == "vgg")


def write_pans(student_speed: int) -> None:
    for side, speed in ("base", 4), ("my student", student_speed):
        for seed, name in enumerate(("cat", "dog", "cow", "hen", "pig", "ant")):
            frames = [np.roll(picture(seed), speed * frame, axis=1) for frame in range(4)]
            write_video(Path(side, f"{name}.mp4"), np.stack(frames), 8)


@pytest.mark.integration
def test_lax_gates_of_a_benchmark_pass_a_later_comparison_only_if_it_names_them(cli) -> None:
    write_pans(student_speed=2)
    gates = Path("my gates.toml")
    gates.write_text(NONE + "[gate.optical_flow]\nmargin = 0.8")
    assert cli("bench", "--suite", "motion", "--media", "base", "--media", "my student", "--gates", gates) == 0
    base, student = "bench/motion/base", "bench/motion/my student"
    comparison = pdmd.compare(base, student)
    assert "optical_flow_dis" in comparison.failed
    assert caveats_with(comparison, "other gates", "--gates 'my gates.toml'")
    assert cli("compare", base, student, "--gates", gates) == 0

    assert cli("compare", "baseline", base, "--accept", "--reason", "first") == 0
    assert cli("compare", "baseline", student, "--accept", "--reason", "slow") != 0
    assert cli("compare", "baseline", student, "--accept", "--reason", "slow", "--gates", gates) == 0


@pytest.mark.integration
def test_a_comparison_takes_the_stricter_gates_of_the_benchmark_unless_it_is_given_others(cli) -> None:
    write_pans(student_speed=3)
    gates = Path("my gates.toml")
    gates.write_text(EXTENDS + "[gate.optical_flow]\nmargin = 0.1")
    assert cli("bench", "--suite", "motion", "--media", "base", "--media", "my student", "--gates", gates) == 1
    base, student = "bench/motion/base", "bench/motion/my student"
    gates.write_text(EXTENDS + "[gate.optical_flow]\nmargin = 0.5")
    for settings in {}, {"flow": "dis-1", "quiet": True}:  # the second is measured again
        comparison = pdmd.compare(base, student, **settings)
        assert (comparison.gates, comparison.metric_gates["optical_flow_dis"].margin) == ("my gates.toml", 0.1)
    assert pdmd.compare(base, student, gates=gates).metric_gates["optical_flow_dis"].margin == 0.5
