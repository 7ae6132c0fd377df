"""A result is whole and current if its files and samples have the checksums of its seal. No date decides that."""

import json
import os
import shutil
from collections.abc import Callable
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.judging.align.ledger import Cause
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.metrics.common.inputs import SampleView
from pdmd.benchmark.metrics.quality.sharpness import HAS_BARS, sharpness
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.media import write_video
from tests.support.panning_clips import pan

pytestmark = pytest.mark.integration


def write_clips(folder: str, gain: float = 1, count: int = 8, with_bars: int = 0) -> None:
    for scene in range(count):
        frames = (gain * pan(scene)).astype(np.uint8)
        frames[:, : 8 * (scene < with_bars)] = 0
        write_video(Path(folder, f"scene{scene}.mp4"), frames, 8)


def measure(base: str = "base", student: str = "student") -> Comparison:
    return pdmd.compare(base, student, flow="dis-2", out="out", quiet=True)


def stored(out: str = "out") -> Comparison:
    return pdmd.compare(f"{out}/base", f"{out}/student", quiet=True)


def edit(file: str, change: Callable[[dict], object]) -> None:
    content = json.loads(Path(file).read_text())
    change(content["provenance"])
    Path(file).write_text(json.dumps(content))


@pytest.fixture(params=["sealed", "from 0.19.0"])
def results(request, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    write_clips("base")
    write_clips("student", 0.98)
    assert measure().passed
    for side in ("base", "student") if request.param != "sealed" else ():
        edit(f"out/{side}/result.json", lambda provenance: provenance.pop("seal"))


@pytest.mark.parametrize("has_new_sample", [False, True])
def test_dates_and_permissions_change_no_verdict(has_new_sample: bool, results) -> None:
    if has_new_sample:
        write_video(Path("student/scene3_2.mp4"), pan(3, speed=0), 8)
    verdict = "undecided" if has_new_sample else "passed"
    for old, new in ("out", "student"), ("student", "out"):
        for folder, date in (old, 1e9), (new, 2e9):
            for file in Path(folder).rglob("*"):
                file.chmod(file.stat().st_mode | 0o020)
                os.utime(file, (date, date))
        assert stored().verdict == verdict
    shutil.copytree("out", "copy")
    assert stored("copy").verdict == verdict


def test_other_line_ends_and_archived_samples_are_harmless(results) -> None:
    for line_end in b"\r\n", b"\n":
        for file in [*Path("out").glob("*/*.csv"), *Path("out").glob("*/*.json")]:
            file.write_bytes(file.read_bytes().replace(b"\r\n", b"\n").replace(b"\n", line_end))
        assert stored().passed
    Path("student/scene0.mp4").unlink()
    assert stored().passed


@pytest.mark.parametrize("side", ["base", "student"])
def test_a_result_that_has_lost_a_file_does_not_pass(side: str, results) -> None:
    Path("out", side, "signatures.npz").unlink()
    assert [f"{side}'s signatures.npz" in check.text for check in stored().lost_parts] == [True]


def test_an_edited_statistic_breaks_the_seal_and_makes_no_baseline(tmp_path, monkeypatch, refused) -> None:
    monkeypatch.chdir(tmp_path)
    write_clips("base")
    write_clips("student", 0.98)
    measure()
    file = Path("out/student/items.csv")
    file.write_text(file.read_text().replace(",flicker,", ",hidden,"))
    assert stored().verdict == "undecided"
    assert "items.csv has changed" in refused("compare", "baseline", "out/student", "--accept", "--reason=first")


def test_files_that_were_left_out_are_not_new(tmp_path, monkeypatch, cli) -> None:
    """The base lies inside the student's folder, and --limit leaves out two clips of each."""
    monkeypatch.chdir(tmp_path)
    write_clips("student/base", count=10)
    write_clips("student", 0.98, count=10)
    assert cli("bench", "--media=student/base", "--media=student", "--limit=8", "--flow=dis-2", "--out=out") == 0
    assert stored().passed


# Sharpness between black bars, and the baselines from before it


def test_black_bars_do_not_change_the_sharpness() -> None:
    soft = [cv2.GaussianBlur(frame, (0, 0), 1).clip(30) for frame in pan(0)]
    plain, letterboxed = (
        SampleView("", soft, None),
        SampleView("", np.pad(soft, [(0, 0), (12, 12), (0, 0), (0, 0)]), None),
    )
    assert sharpness(letterboxed) == sharpness(plain)
    assert (HAS_BARS in letterboxed.facts, HAS_BARS in plain.facts) == (True, False)


@pytest.mark.parametrize(("with_bars", "verdict"), [(0, "passed"), (1, "passed"), (2, "undecided")])
def test_a_baseline_with_the_older_sharpness_judges_the_samples_without_bars(
    with_bars: int, verdict: str, tmp_path, monkeypatch, cli
) -> None:
    monkeypatch.chdir(tmp_path)
    write_clips("base", count=20, with_bars=with_bars)
    write_clips("student", 0.98, count=20, with_bars=with_bars)
    measure()
    assert cli("compare", "baseline", "out/base", "--accept", "--reason=first") == 0
    edit("baseline/result.json", lambda provenance: provenance["judging"]["sharpness"].update(version="1"))
    shutil.rmtree("base")
    comparison = pdmd.compare("baseline", "out/student", quiet=True)
    assert [gap.cause for gap in comparison.ledger.gaps] == [Cause.OTHER_VERSION] * with_bars
    assert (comparison.verdict, comparison.compared["sharpness"].n) == (verdict, 20 - with_bars)
    assert ("--accept" in next_step(comparison).text) == (verdict == "undecided")
