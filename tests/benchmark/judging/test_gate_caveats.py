"""A comparison says where the gates that applied may not be the gates that the user meant."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.features.weights_sources import RELEASED_TRUNKS
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.render.comparison_report.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.formats.markdown_text import escape
from pdmd.media import write_video
from tests.support.panning_clips import picture
from tests.support.result_folders import write

EXTENDS = 'extends = "default"\n'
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

    write(Path("base"), dict.fromkeys(kept, VALUES), suite, add_provenance)
    write(Path("student"), {name: share * VALUES for name, share in kept.items()}, suite, add_provenance)
    Path("mine.toml").write_text(text)
    return pdmd.compare("base", "student", gates="mine.toml" if text else None)


def caveats_with(comparison: Comparison, *words: str) -> list[str]:
    return [caveat for caveat in comparison.caveats if all(word in caveat for word in words)]


def test_a_file_that_hides_a_failure_keeps_its_verdict_and_every_format_says_so() -> None:
    comparison = judged(DIS_GATE.format(0.1), optical_flow_dis=0.99, sharpness=0.5)
    assert comparison.passed
    (caveat,) = caveats_with(comparison, "default gates", "sharpness", "extends")
    reporter = ComparisonReporter(comparison)
    assert caveat in json.loads(reporter.json())["caveats"]
    assert escape(caveat) in reporter.markdown()
    assert caveat in str(comparison)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (RAFT_GATE.format(0.1) + DIS_GATE.format(0.2), ("looser margin 0.2", "your 0.1")),
        (RAFT_GATE.format(0.1) + "[gate.sharpness]\nmargin = 0.3", ("optical_flow was not judged", "extends")),
        ("[gate.sharpness]\nmargin = 0.05\nsmall_frames_margin = 0.15", ("looser margin 0.15", "small_frames_margin")),
        (EXTENDS + "[gate.imaging_quality]\nmargin = 0.01", ("imaging_quality was not judged",)),
    ],
)
def test_a_margin_that_did_not_apply_is_named(text: str, words: tuple[str, ...]) -> None:
    comparison = judged(text, optical_flow_dis=0.86, sharpness=0.9)
    assert comparison.passed
    assert caveats_with(comparison, *words)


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


def test_a_widened_margin_names_the_relative_margin_that_still_fails() -> None:
    comparison = judged(EXTENDS + "[gate.fidelity]\nmargin = 0.5\nrelative_margin = 0.15", fidelity=0.7, sharpness=1.0)
    assert comparison.failed == ["fidelity"]
    assert caveats_with(comparison, "0.105", "your 0.5", "relative_margin")


def test_the_camera_is_not_judged_by_a_file_without_its_gate() -> None:
    comparison = judged("[gate.sharpness]\nmargin = 0.35", "camera", camera_followed_dis=0.1, sharpness=1.0)
    assert caveats_with(comparison, "not judged", "camera_followed")


@pytest.mark.parametrize("trunk", ["vgg", "alex"])
def test_a_pass_by_vgg_is_called_lenient(trunk: str) -> None:
    checksum = next(start for start, name in RELEASED_TRUNKS.items() if name == trunk)
    comparison = judged("[gate.lpips]\nmargin = 0.035", provenance={"lpips": {"sha256": checksum}}, lpips=0.99)
    assert bool(caveats_with(comparison, "VGG-16")) == (trunk == "vgg")


@pytest.mark.integration
def test_a_result_remembers_its_gates(cli, capsys) -> None:
    for side, speed in ("base", 4), ("my student", 3):
        for seed, name in enumerate(("cat", "dog", "cow", "hen", "pig", "ant")):
            frames = [np.roll(picture(seed), speed * frame, axis=1) for frame in range(4)]
            write_video(Path(side, f"{name}.mp4"), np.stack(frames), 8)
    gates = Path("my gates.toml")
    gates.write_text(EXTENDS + "[gate.optical_flow]\nmargin = 0.1")
    assert cli("bench", "--suite", "motion", "--media", "base", "--media", "my student", "--gates", gates) == 1
    base, student = "bench/motion/base", "bench/motion/my student"
    assert cli("compare", base, student, "--gates", gates) == 1
    assert "other gates" not in capsys.readouterr().out

    assert caveats_with(pdmd.compare(base, student), "other gates", "--gates 'my gates.toml'")
    assert caveats_with(pdmd.compare(base, student, flow="dis-1", quiet=True), "other gates")  # measured again
    gates.write_text(gates.read_text() + "  # a comment changes nothing")
    assert not caveats_with(pdmd.compare(base, student, gates=gates), "other gates")
    gates.write_text(EXTENDS)
    assert caveats_with(pdmd.compare(base, student, gates=gates), "has changed")
