"""The subject's motion on clips with known speeds, and its gate in a comparison."""

from dataclasses import replace
from pathlib import Path
from unittest import mock

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.judging.align.aligned_results import NO_SUBJECT
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.scoring.single_metric import subject_motion
from pdmd.benchmark.suites import MOTION, SUITES
from tests.support.html_pages import worst_prompts
from tests.support.moving_subjects import CAMERAS, Shot
from tests.support.trained_weights import NETWORKS, file_or_skip

METRIC = "subject_motion_dis"
PAN = Shot(pan=0.03)
PURE_PAN = replace(PAN, radius=0)
SLOW = replace(PAN, speed=0.4)
FOLLOWED = replace(PAN, followed=True, heading=1)


def measured(shot: Shot, estimator=None, scenes: int = 4) -> float:
    return float(np.mean([subject_motion(shot.clip(scene), estimator or Dis()) for scene in range(scenes)]))


@pytest.mark.parametrize("camera", CAMERAS)
def test_the_share_that_is_kept_is_true_whatever_the_camera_does(camera: str) -> None:
    shot = Shot(**CAMERAS[camera])
    base = measured(shot)
    assert measured(replace(shot, speed=0.5)) / base == pytest.approx(0.5, abs=0.1)
    assert measured(Shot()) / base == pytest.approx(1, abs=0.15)  # the camera stops, and the subject goes on
    assert measured(replace(shot, radius=0)) / base < 0.05


@pytest.mark.trained_weights
def test_raft_finds_the_true_share() -> None:
    from pdmd.benchmark.features.raft import Raft

    raft, shot = Raft(file_or_skip(NETWORKS["raft"]), "cpu"), replace(PAN, frames=4)
    kept = measured(replace(shot, speed=0.5), raft, scenes=1) / measured(shot, raft, scenes=1)
    assert kept == pytest.approx(0.5, abs=0.1)


@pytest.mark.parametrize("damage", [{"grain": 10}, {"boil": 1}, {"flicker": 0.15}], ids=str)
def test_artefacts_do_not_pass_for_a_lively_subject(damage: dict[str, float]) -> None:
    assert measured(replace(SLOW, **damage), scenes=8) / measured(PAN, scenes=8) < 0.55


def test_a_quick_bounce_is_motion() -> None:
    bounce = replace(PAN, turns=2, heading=np.pi / 2, speed=1.5, frames=8)
    assert measured(bounce) / measured(replace(bounce, turns=0)) > 0.7


def test_what_only_trembles_is_no_subject_even_while_a_fast_pan_carries_it_away() -> None:
    tremble = Shot(pan=0.07, bearing=0.8, turns=1, radius=0.12, size=(256, 192))
    assert measured(tremble) / measured(replace(tremble, turns=0)) < 0.2


def test_short_and_tiny_clips_have_a_value() -> None:
    assert measured(replace(PAN, frames=2)) == pytest.approx(measured(PAN), rel=0.25)
    assert subject_motion(np.zeros((5, 2, 3, 3), np.uint8), Dis()) == 0
    with pytest.raises(ValueError, match="one frame"):
        measured(replace(PAN, frames=1))


def compared(folder: Path, base: Shot, student: Shot, gates: str = "") -> Comparison:
    base.write(folder / "base", scenes=8), student.write(folder / "student", scenes=8)
    return compare(folder, "base", "student", gates)


def compare(folder: Path, base: str, student: str, gates: str = "", out: str = "out") -> Comparison:
    (folder / "gates.toml").write_text(gates)
    file = folder / "gates.toml" if gates else None
    comparison = pdmd.compare(folder / base, folder / student, file, out=folder / out, flow="dis-2", quiet=True)
    assert isinstance(comparison, Comparison)
    return comparison


def kept(comparison: Comparison) -> float:
    return next(1 + change.change for change in comparison.changes if change.metric == METRIC)


@pytest.mark.parametrize(
    "shot",
    [PAN, FOLLOWED, replace(FOLLOWED, bearing=0.8, heading=2), replace(PAN, heading=0)],
    ids=["any direction", "followed by the camera", "followed diagonally", "along with the camera"],
)
def test_slow_motion_behind_a_pan_fails(tmp_path: Path, shot: Shot) -> None:
    comparison = compared(tmp_path, shot, replace(shot, speed=0.4))
    assert list(comparison.failed) == [METRIC]
    assert kept(comparison) == pytest.approx(0.4, abs=0.1)
    assert f"it keeps only {100 * kept(comparison):.0f} % of the subjects' motion" in comparison.summary[0]
    assert "% of the motion" not in comparison.summary[0]  # the camera makes up most of that
    assert worst_prompts(comparison).reason == "greatest loss of subject motion (DIS)"
    assert comparison.subject_doubt is None


def test_slow_motion_fails_in_image_to_video_too(tmp_path: Path) -> None:
    base, student = PAN.write(tmp_path / "base", 8), replace(PAN, speed=0.5).write(tmp_path / "student", 8)
    comparison = pdmd.compare(base, student, out=tmp_path / "out", suite="motion-i2v", flow="dis-2", quiet=True)
    assert comparison.statuses[METRIC] == "failed"


def test_a_subject_that_the_camera_does_not_keep_up_with_may_go_any_way(tmp_path: Path) -> None:
    across, along = replace(PAN, heading=np.pi / 2), replace(PAN, pan=0.005, heading=0)
    assert kept(compared(tmp_path, across, along)) == pytest.approx(1, abs=0.15)


def test_grain_that_hides_the_subject_is_no_loss_of_motion(tmp_path: Path) -> None:
    assert kept(compared(tmp_path, PAN, replace(PAN, grain=5))) > 0.85


def test_pure_pans_get_no_row_and_a_gate_that_was_asked_for_says_why(tmp_path: Path) -> None:
    comparison = compared(tmp_path, PURE_PAN, replace(PURE_PAN, blur=0.5))
    assert "subject" not in str(comparison)
    assert METRIC not in comparison.statuses

    required = compare(tmp_path, "base", "student", f'suite = "motion"\n[gate.{METRIC}]\nmargin = 0.1')
    assert [outcome.reason for outcome in required.outcomes if outcome.status == "failed"] == [NO_SUBJECT]
    assert compare(tmp_path, "base", "student", "[gate.subject_motion]\noptional = true").verdict == comparison.verdict


def test_a_gates_file_that_starts_from_no_gates_has_none_on_the_subjects(tmp_path: Path) -> None:
    assert compared(tmp_path, PAN, SLOW, 'extends = "none"\n[gate.optical_flow_dis]\nmargin = 0.2').passed


def test_a_stored_base_without_the_metric_is_named(tmp_path: Path) -> None:
    earlier_suite = replace(MOTION, metrics=tuple(name for name in MOTION.metrics if name != "subject_motion"))
    with mock.patch.dict(SUITES, motion=earlier_suite):
        compared(tmp_path, PAN, SLOW)
    anew = compare(tmp_path, "out/base", "student", out="anew")
    about_subjects = [caveat for caveat in anew.caveats if caveat.startswith(("subject", "the gate on subject"))]
    assert about_subjects == ["subject motion (DIS) was not judged (the base was measured without it)"]
    assert compare(tmp_path, "out/base", "anew/student", "[gate.subject_motion]").failed == ["subject_motion"]


def test_a_users_metric_of_the_same_name_keeps_working(tmp_path: Path) -> None:
    def subject_motion(sample) -> float:
        return float(np.mean(next(iter(sample.frames))))

    base, student = PAN.write(tmp_path / "base", 4), SLOW.write(tmp_path / "student", 4)
    comparison = pdmd.compare(base, student, out=tmp_path / "out", flow="dis-2", quiet=True, metrics=[subject_motion])
    assert comparison.scales["subject_motion"] == "difference"
    assert "subject_motion" not in comparison.statuses  # the default margin was not chosen for it
