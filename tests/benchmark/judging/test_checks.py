"""Only checks decide, and every format reports them."""

import json
import subprocess
import sys
import xml.etree.ElementTree as ET
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.artefacts.detectors import Detector, Samples
from pdmd.benchmark.artefacts.faults import FAULTS, Fault
from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.metrics.common.spec import UNFINISHED
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from tests.support import scrambled, wording
from tests.support.film_clips import folder, swapped
from tests.support.result_folders import flow, write
from tests.support.wording import count_of

WIDE_MARGIN = 'extends = "none"\n[gate.sharpness]\nmargin = 0.999'


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def blurred(frames: np.ndarray) -> np.ndarray:
    return np.stack([cv2.GaussianBlur(frame, (0, 0), 2) for frame in frames])


def mirrored(frames: np.ndarray) -> np.ndarray:
    return frames[:, :, ::-1]


def compared(change, gates: str = "", **settings: object):
    Path("gates.toml").write_text(gates)
    sides = folder("base", images=True), folder("student", change, images=True)
    return pdmd.compare(*sides, "gates.toml" if gates else None, quiet=True, **settings)


@pytest.mark.integration
def test_scrambling_every_sentence_changes_no_verdict() -> None:
    """The samples reach the rules that tell a mirrored, shifted or blank picture from another scene."""
    changes = [mirrored, blurred, swapped, np.zeros_like, lambda x: np.roll(x, 9, axis=2)]
    students = [folder(f"student{number}", change, images=True) for number, change in enumerate(changes)]
    students += [folder("other", images=True, first=4), folder("fewer", count=3, images=True)]
    calls = []
    for student in students:
        sides = {"base": folder("base", images=True), "student": student, "quiet": True}
        calls += [sides, sides | {"same_seed": True}]
    clips = {"base": folder("clips"), "student": folder("shifted", changes[-1]), "quiet": True}
    calls.append(clips | {"suite": "motion-i2v"})

    plain = [pdmd.compare(**arguments) for arguments in calls]
    command = [sys.executable, "-P", scrambled.__file__]
    answers = subprocess.run(command, input=json.dumps(calls), stdout=subprocess.PIPE, text=True, check=True).stdout
    for comparison, (decisions, text) in zip(plain, json.loads(answers), strict=True):
        assert decisions == scrambled.decisions(comparison)
        assert " against " in str(comparison)
        assert " against " not in text
    assert {comparison.verdict for comparison in plain} >= {"undecided", "failed"}


def test_a_new_count_takes_one_function_and_one_row(cli, capsys, monkeypatch) -> None:
    """As CONTRIBUTING.md describes it."""

    def murky(samples: Samples) -> np.ndarray:
        return samples.column("light") < 40

    monkeypatch.setitem(FAULTS, "murky", Fault("murky", "are almost black", UNFINISHED, Detector(murky)))
    sides = folder("base", images=True), folder("student", lambda x: x / 8, images=True)
    Path("gates.toml").write_text(f'allow = ["dim", "pale"]\n{WIDE_MARGIN}')
    outputs = "--markdown=a.md", "--junit=a.xml", "--json=a.json", "--html=a.html"
    assert cli("compare", *sides, "--gates=gates.toml", *outputs) == 1
    for text in capsys.readouterr().out, *(Path(f"a.{end}").read_text() for end in ("md", "xml", "json", "html")):
        assert count_of("murky", 4, 4, "images") in text
    assert ET.parse("a.xml").find(".//testcase[@name='murky']/failure") is not None

    Path("gates.toml").write_text(f'allow = ["dim", "pale", "murky"]\n{WIDE_MARGIN}')
    assert cli("compare", *sides, "--gates=gates.toml") == 0


@pytest.mark.parametrize("name", ["soft", "blur"])
def test_a_synonym_works_in_gates_and_in_a_pair(name: str) -> None:
    assert "soft" in compared(blurred, f'forbid = ["{name}"]\n{WIDE_MARGIN}').failed
    assert not compared(blurred, f'allow = ["{name}"]\nforbid = ["damaged"]\n{WIDE_MARGIN}').failed
    pair = compared(blurred, same_seed=True, allow=[name]).pairs[0]
    assert [damage.cause for damage in pair.allowed] == ["blur"]


def test_people_read_a_fault_once_and_programs_get_both_counts() -> None:
    comparison = compared(blurred)
    reporter = ComparisonReporter(comparison)
    for text in str(comparison), reporter.markdown(), reporter.page():
        assert FAULTS["soft"].description in text
        assert FAULTS["damaged"].description not in text
    assert {"soft", "damaged"} <= {line.partition(":")[0] for line in reporter.record()["failures"]}


def test_a_count_that_holds_up_the_verdict_is_named() -> None:
    comparison = compared(mirrored)
    assert comparison.verdict == "undecided"
    assert FAULTS["damaged"].description in comparison.summary[0]


def test_the_first_baseline_and_the_gate_on_speed_are_named(tmp_path) -> None:
    values, results = flow(1), []
    for step in range(3):
        slower = values | {"optical_flow_dis": values["optical_flow_dis"] * 0.85**step}
        results.append(write(tmp_path / f"step{step}", slower))
    for result in results[:2]:
        accept(Path("baseline"), result, "a small loss")
    Path("gates.toml").write_text("min_speedup = 2\n[gate.optical_flow_dis]\nmargin = 0.2")
    report = ComparisonReporter(pdmd.compare("baseline", results[2], "gates.toml")).report
    assert "FAILED: its speed cannot be judged" in report.headline
    assert wording.ALSO_FAILS.format(topics="optical flow since the first baseline") in report.students[0].remarks


def test_the_headline_names_a_count_that_the_gates_switch_off() -> None:
    comparison = compared(swapped, WIDE_MARGIN)
    assert comparison.passed
    for text in comparison.summary[0], ComparisonReporter(comparison).page().partition("<h1>")[2]:
        assert wording.GATES_ALLOW in text
    assert wording.GATES_ALLOW not in compared(swapped).summary[0]
