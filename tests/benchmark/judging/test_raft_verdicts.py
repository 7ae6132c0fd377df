"""Verdicts by RAFT, from the clips to the screen. A stand-in returns the true flow, so any error is a correction's."""

import itertools
import json
import shutil
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.features import raft as raft_module
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.scoring import blank_frames, scorer
from pdmd.media.writing import LOSSLESS, write_video
from tests.support.blank_clips import NOISE_CLIPS
from tests.support.known_flow import FPS, HEIGHT, WIDTH, TrackingShot, TrueFlow
from tests.support.older_results import as_of_0_18

FOLLOWED = TrackingShot(contrast=0.15)
SLOW = replace(FOLLOWED, speed=1.0)
SOUND = replace(FOLLOWED, speed=8.2)


class Bench:
    """Measures and compares folders with the stand-in."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder, self.monkeypatch, self.raft = folder, monkeypatch, TrueFlow()
        self.weights = folder / "raft.pth"
        self.weights.write_bytes(b"weights")
        self.options = {"weights": {"raft": self.weights}}
        monkeypatch.setenv("TORCH_HOME", str(folder / "torch"))
        monkeypatch.setenv("PDMD_CACHE", str(folder / "cache"))
        monkeypatch.setattr(raft_module, "Raft", self.raft)

    def clips(self, name: str, shot: TrackingShot) -> Path:
        return self.raft.write(shot, self.folder / name)

    def compare(self, base: Path, student: Path) -> Comparison:
        comparison = pdmd.compare(base, student, out=self.folder / "results", quiet=True, **self.options)
        assert isinstance(comparison, Comparison)
        return comparison

    def measure(self, clips: Path) -> Path:
        out = self.folder / "stored"
        pdmd.bench("motion", [], media=[clips], out=out, quiet=True, **self.options)
        return out / clips.name

    def measure_as_0_16(self, clips: Path, blank: Sequence[bool] = (True,)) -> Path:
        """That version marked every pair of a fast tracking shot, and recorded no version of its rule. `blank` says
        in turn which pairs of frames get marked."""
        turns = itertools.cycle(blank)
        with self.monkeypatch.context() as patch:
            patch.setattr("pdmd.benchmark.score.cores", lambda: 1)
            patch.setattr(blank_frames.BlankPairs, "is_blank", lambda self, pair: next(turns))
            patch.setattr(scorer, "flow_provenance", lambda estimator: estimator.provenance())
            folder = self.measure(clips)
        result = json.loads((folder / "result.json").read_text())
        del as_of_0_18(result)["statistics"]
        result["provenance"]["judging"]["subject_motion"]["version"] = "1"
        (folder / "result.json").write_text(json.dumps(result))
        return folder


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Bench:
    return Bench(tmp_path, monkeypatch)


def flow_kept(comparison: Comparison) -> float:
    change = next(change for change in comparison.changes if change.metric == "optical_flow")
    return change.student / change.base


def test_a_student_that_slows_down_a_tracking_shot_fails(bench: Bench) -> None:
    comparison = bench.compare(bench.clips("base", FOLLOWED), bench.clips("student", SLOW))
    assert "optical_flow" in comparison.failed
    assert flow_kept(comparison) == pytest.approx(1 / 8)
    assert not any("blank" in note or "without that" in note for note in comparison.notes)


@pytest.mark.parametrize("kind", ["grey", "blobs of 8 pixels", "blobs between black bars"])
def test_a_ruined_student_fails_and_the_method_has_the_uncorrected_flow(bench: Bench, kind: str) -> None:
    student = bench.folder / "student"
    student.mkdir()
    for scene in range(6):
        write_video(student / f"scene{scene:02}.mkv", NOISE_CLIPS[kind](3, HEIGHT, WIDTH, scene), FPS, LOSSLESS)
    comparison = bench.compare(bench.clips("base", FOLLOWED), student)
    assert "optical_flow" in comparison.failed
    assert flow_kept(comparison) == 0

    base, noise = (pdmd.results(bench.folder / "results" / side).optical_flow.mean() for side in ("base", "student"))
    (line,) = [note for note in comparison.background if "count as still" in note]
    assert "in 6 of the student's clips" in line
    assert f"without that, it would have {100 * noise / base:.0f} % of the base's optical flow instead of 0 %" in line


def test_the_method_says_what_the_floor_of_the_typical_prompt_hides(bench: Bench) -> None:
    comparison = bench.compare(bench.clips("base", FOLLOWED), bench.clips("student", replace(FOLLOWED, speed=0.16)))
    (line,) = [note for note in comparison.background if "without that" in note]
    assert "2 % of the base's optical flow in the typical prompt instead of 10 %" in line


@pytest.mark.parametrize(("speed", "prompts"), [(8.0, 6), (0.3, 0)], ids=["fast", "no faster than its grain"])
def test_grain_only_casts_doubt_on_a_flow_that_it_could_have_caused(bench: Bench, speed: float, prompts: int) -> None:
    base = TrackingShot(speed=speed)
    grainy = replace(base, speed=1.1 * speed, grain=5)
    comparison = bench.compare(bench.clips("base", base), bench.clips("student", grainy))
    assert next(change.n for change in comparison.changes if change.metric == "optical_flow") == prompts
    assert not any("made equal" in note for note in comparison.notes)  # only DIS can do that


# A baseline that version 0.16.0 has measured


def lose_the_clips(bench: Bench) -> str:
    shutil.rmtree(bench.folder / "base")
    return "samples are not here"


def replace_the_clips(bench: Bench) -> str:
    shutil.rmtree(bench.folder / "base")
    bench.clips("base", SLOW)
    return "was changed"


def lose_the_weights(bench: Bench) -> str:
    bench.options = {}
    return "weights of RAFT"


def ask_for_an_absent_device(bench: Bench) -> str:
    bench.options = bench.options | {"device": "cuda:7"}
    return "cuda"


def replace_the_weights(bench: Bench) -> str:
    bench.weights.write_bytes(b"other weights")
    return "weights of RAFT"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("shot", "verdict", "mishap"),
    [
        (SLOW, "failed", None),
        (SOUND, "passed", None),
        (SLOW, "undecided", lose_the_clips),
        (SLOW, "undecided", replace_the_clips),
        (SOUND, "undecided", lose_the_weights),
        (SLOW, "undecided", replace_the_weights),
        (SOUND, "undecided", ask_for_an_absent_device),
    ],
)
def test_an_earlier_baseline_gives_the_right_verdict(
    bench: Bench, shot: TrackingShot, verdict: str, mishap: Callable[[Bench], str] | None, capsys
) -> None:
    baseline = bench.measure_as_0_16(bench.clips("base", FOLLOWED))
    assert pdmd.results(baseline).optical_flow_without_blank.max() == 0
    stored = (baseline / "items.csv").read_bytes()
    student = bench.measure(bench.clips("student", shot))
    reason = mishap(bench) if mishap else ""

    comparison = pdmd.compare(baseline, student, quiet=True, **bench.options)
    assert "no effect" not in capsys.readouterr().err
    assert comparison.verdict == verdict
    if mishap:
        (check,) = comparison.not_judged
        assert reason in check.evidence.advice
        assert "pdmd bench" in check.evidence.advice
        assert not {"optical_flow", "subject_motion"} & comparison.scales.keys()
    else:
        assert flow_kept(comparison) == pytest.approx(shot.speed / FOLLOWED.speed)
    assert (baseline / "items.csv").read_bytes() == stored


@pytest.mark.integration
def test_an_earlier_baseline_is_measured_again_once_and_then_equals_a_new_one(bench: Bench) -> None:
    clips = bench.clips("base", FOLLOWED)
    student = bench.measure(bench.clips("student", SLOW))
    expected = pdmd.compare(bench.measure(clips), student, quiet=True)
    baseline = bench.measure_as_0_16(clips)

    before = bench.raft.clips_measured
    for _ in range(2):
        comparison = pdmd.compare(baseline, student, quiet=True, **bench.options)
        assert bench.raft.clips_measured == before + 6
        assert comparison.statuses == expected.statuses
        changes = [[change.change for change in side.changes] for side in (comparison, expected)]
        assert np.allclose(*changes, atol=1e-4)


@pytest.mark.integration
def test_an_unchanged_model_needs_neither_the_clips_of_its_baseline_nor_a_caveat(bench: Bench) -> None:
    baseline = bench.measure_as_0_16(bench.clips("base", FOLLOWED))
    student = bench.measure(bench.clips("student", FOLLOWED))
    lose_the_clips(bench)
    comparison = pdmd.compare(baseline, student, quiet=True)
    assert comparison.passed
    assert not comparison.caveats


def test_two_earlier_results_are_compared_as_they_were_stored(bench: Bench) -> None:
    """Without its stored marks, a student of nothing but cuts had plenty of motion, and passed."""
    base = bench.measure_as_0_16(bench.clips("base", FOLLOWED), blank=[False])
    student = bench.measure_as_0_16(bench.clips("student", SOUND))
    before = bench.raft.clips_measured
    comparison = pdmd.compare(base, student, quiet=True, **bench.options)
    assert "optical_flow" in comparison.failed
    assert flow_kept(comparison) == 0
    assert bench.raft.clips_measured == before


def test_a_sound_student_does_not_fail_against_an_earlier_baseline_with_cuts(bench: Bench) -> None:
    """With the flow across its cuts counted, the base seemed to move far more. A gate that the user requires is not
    judged either."""
    baseline = bench.measure_as_0_16(bench.clips("base", FOLLOWED), blank=[False, True])
    student = bench.measure(bench.clips("student", replace(FOLLOWED, speed=4.0)))
    lose_the_clips(bench)
    (bench.folder / "gates.toml").write_text('extends = "none"\n[gate.optical_flow]\nmargin = 0.2')
    for gates in None, bench.folder / "gates.toml":
        comparison = pdmd.compare(baseline, student, gates, quiet=True)
        assert comparison.verdict == "undecided"
        assert [check.name for check in comparison.not_judged] == ["versions"]


@pytest.mark.integration
def test_a_benchmark_against_an_earlier_baseline_judges_as_the_comparison_does(bench: Bench, capsys) -> None:
    baseline = bench.measure_as_0_16(bench.clips("base", FOLLOWED))
    clips = bench.clips("student", SLOW)
    pdmd.bench("motion", [], media=[clips], base=baseline, out=bench.folder / "job", **bench.options)
    assert "keeps only 12 % of the motion" in (bench.folder / "job" / "report.md").read_text(encoding="utf-8")
    assert "has another version" in " ".join("".join(capsys.readouterr()).split())
