"""DIS gives a strongly grainy clip a flow of 0, which must neither count as lost motion nor hide a real loss."""

import shutil
from collections.abc import Callable
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.media import write_video

pytestmark = pytest.mark.integration

CLIPS = 24
FLOW = "optical_flow_dis"


def wall(scene: int, speed: int, grain: float = 0) -> np.ndarray:
    tiles = np.random.default_rng(scene).integers(30, 225, (16, 18, 3), np.uint8)
    picture = cv2.resize(tiles, (144, 128), interpolation=cv2.INTER_CUBIC)
    frames = np.stack([picture[:, speed * frame :][:, :128] for frame in range(4)])
    noise = np.random.default_rng(scene).normal(0, grain, (4, 128, 128, 1))
    return (frames + noise).clip(0, 255).astype(np.uint8)


@pytest.fixture
def compare(tmp_path, monkeypatch) -> Callable[..., Comparison]:
    """Return a function that compares two models. Each side that `grainy` names gets `count` grainy clips."""
    monkeypatch.chdir(tmp_path)

    def run(grainy: str, count: int, speed: int = 2, seeds: int = 1, gates: str | None = None) -> Comparison:
        for side, side_speed, first_scene in ("base", 2, 0), ("student", speed, 100):
            for scene in range(CLIPS):
                clip = wall(first_scene + scene, side_speed, grain=12 if side in grainy and scene < count else 0)
                write_video(Path(side, f"scene{scene // seeds}_seed{scene % seeds}.mp4"), clip, 8)
        return pdmd.compare("base", "student", flow="dis-2", gates=gates, out="out", quiet=True)

    return run


@pytest.mark.parametrize(("grainy", "seeds", "prompts"), [("student", 1, 23), ("base", 1, 23), ("student", 2, 12)])
def test_one_grainy_clip_is_named_and_left_out_of_the_motion(compare, grainy: str, seeds: int, prompts: int) -> None:
    comparison = compare(grainy, 1, seeds=seeds)
    assert pdmd.results(f"out/{grainy}")[FLOW].min() == 0
    flow = comparison.compared[FLOW]
    assert (comparison.verdict, flow.n) == ("passed", prompts)
    assert flow.change == pytest.approx(0, abs=0.01)
    assert "1 too grainy: scene0_seed0.mp4" in " ".join(comparison.caveats)
    shutil.rmtree("base")
    assert pdmd.compare("out/base", "out/student", flow="dis-2", quiet=True).compared[FLOW] == flow


@pytest.mark.parametrize("grainy", ["student", "base"])
def test_one_grainy_clip_does_not_hide_that_the_others_are_slow(compare, grainy: str) -> None:
    comparison = compare(grainy, 1, speed=1)
    assert comparison.verdict == "failed"
    assert comparison.compared[FLOW].change == pytest.approx(-0.5, abs=0.03)


def test_several_grainy_clips_leave_a_student_undecided_until_the_grain_is_allowed(compare) -> None:
    comparison = compare("student", 3)
    assert comparison.verdict == "undecided"
    assert "3 of 24 clips have grain" in comparison.summary[0]
    Path("gates.toml").write_text('allow = ["noisy"]')
    assert compare("student", 3, gates="gates.toml").passed


def test_allowed_grain_that_hides_all_motion_gives_no_pass(compare) -> None:
    Path("gates.toml").write_text('allow = ["noisy"]')
    assert not compare("student", CLIPS, speed=0, gates="gates.toml").passed


@pytest.mark.parametrize(("count", "speed"), [(8, 2), (CLIPS, 0)])
def test_grain_on_both_sides_is_not_taken_for_a_still_base(compare, count: int, speed: int) -> None:
    comparison = compare("base and student", count, speed)
    assert comparison.verdict == "undecided"
    assert f"{count} of 24 clips have grain" in comparison.summary[0]


@pytest.mark.parametrize("blur", [0, 3])
def test_a_student_without_the_grain_of_its_base_only_fails_if_it_is_blurred(tmp_path, blur: int) -> None:
    for scene in range(12):
        clean = wall(scene, 2)
        if blur:
            clean = np.stack([cv2.GaussianBlur(frame, (0, 0), blur) for frame in clean])
        write_video(tmp_path / "base" / f"scene{scene}.mp4", wall(scene, 2, grain=20), 8)
        write_video(tmp_path / "student" / f"scene{scene}.mp4", clean, 8)
    comparison = pdmd.compare(tmp_path / "base", tmp_path / "student", flow="dis-2", out=tmp_path / "out", quiet=True)
    failures = [line for line in comparison.summary[1:] if "FAILED" in line and "sliding still" not in line]
    assert bool(failures) == bool(blur), failures
