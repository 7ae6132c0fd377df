"""A verdict on motion tells the camera from the subjects, and blames the subjects only if the evidence allows it."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.render.page.report_page import page
from pdmd.benchmark.render.page.strips import ABOUT_THE_TINT, tinted_frames
from pdmd.benchmark.render.record.report import report_of_comparison
from pdmd.benchmark.render.record.rows import Row, rows_of
from pdmd.benchmark.render.wording.headline import headline_of
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.media import read_through, write_video
from tests.support.html_pages import opening_of
from tests.support.moving_subjects import FPS, Shot

FLOW, SUBJECTS = "optical_flow_dis", "subject_motion_dis"
PAN = Shot(pan=0.03)
SCENES = 8


@pytest.fixture(scope="module")
def compared(tmp_path_factory):
    """A function that compares two kinds of shot. Each kind is written once."""
    work = tmp_path_factory.mktemp("shots")
    folders: dict[Shot, Path] = {}

    def compare(base: Shot, student: Shot, gates: str = "") -> Comparison:
        for shot in base, student:
            if shot not in folders:
                folders[shot] = shot.write(work / f"shot{len(folders)}", SCENES)
        (work / "gates.toml").write_text(gates)
        return compare_folders(folders[base], folders[student], work / "out", work / "gates.toml" if gates else None)

    return compare


def compare_folders(base: Path, student: Path, out: Path, gates: Path | None = None) -> Comparison:
    comparison = pdmd.compare(base, student, gates, out=out, flow="dis-2", quiet=True)
    assert isinstance(comparison, Comparison)
    return comparison


def row_of(comparison: Comparison, title: str) -> Row:
    return next(row for row in rows_of(comparison) if row.title.startswith(title))


def doubts(comparison: Comparison) -> str:
    return " ".join(caveat for caveat in comparison.caveats if "subjects' motion is unsure" in caveat)


def test_a_slower_camera_has_a_row_without_a_gate_and_is_named_in_the_headline(compared) -> None:
    comparison = compared(PAN, replace(PAN, pan=0.01))
    camera = row_of(comparison, "camera motion")
    assert camera.change == pytest.approx(-2 / 3, abs=0.03)
    assert (camera.is_key, camera.status, camera.allowed) == (True, "", None)
    assert f"mostly because its camera keeps only {100 * (1 + camera.change):.0f} %" in str(headline_of(comparison))


def test_one_clip_with_a_slower_camera_is_no_reason_to_blame_the_camera(tmp_path: Path) -> None:
    base = write_mixed(tmp_path / "base", [replace(PAN, pan=0.08), *[Shot(pan=0.005)] * 4])
    student = write_mixed(tmp_path / "student", [PAN, *[Shot(pan=0.006)] * 4])
    headline = str(headline_of(compare_folders(base, student, tmp_path / "out")))
    assert headline.startswith("undecided")
    assert "lost" in headline
    assert "camera" not in headline


def test_slow_subjects_before_a_still_camera_are_named_and_blamed(compared) -> None:
    comparison = compared(Shot(), Shot(speed=0.4))
    assert {FLOW, SUBJECTS} <= set(comparison.failed)
    assert row_of(comparison, "subject motion").is_key
    assert "camera" not in str(comparison)
    assert not row_of(comparison, "camera motion").is_key


def test_lost_parallax_fails_the_flow_but_not_the_subjects(compared) -> None:
    comparison = compared(Shot(travel=0.04, radius=0.12), Shot(radius=0.12))
    assert comparison.compared[SUBJECTS].change < -0.5  # which is parallax, since the subject is as fast as before
    assert (comparison.statuses[FLOW], comparison.statuses[SUBJECTS]) == ("failed", "undecided")
    assert row_of(comparison, "subject motion").status == "undecided"
    assert "subjects" not in str(headline_of(comparison))
    assert "camera moves less" in doubts(comparison)


def test_the_subjects_still_fail_if_a_slower_camera_is_allowed(compared) -> None:
    gates = f'extends = "default"\n[gate.{FLOW}]\nmargin = 0.6\n[gate.{SUBJECTS}]\nmargin = 0.25'
    comparison = compared(PAN, replace(PAN, pan=0.02, speed=0.4), gates)
    assert comparison.failed == [SUBJECTS]
    assert "camera" not in str(headline_of(comparison))  # it neither moves as much, nor more
    assert "camera moves less" in doubts(comparison)
    assert next_step(comparison).text.startswith("look at the samples whose subject motion")


def test_slow_motion_under_a_slightly_faster_pan_fails_without_a_doubt(compared) -> None:
    comparison = compared(PAN, replace(PAN, pan=0.035, speed=0.5))
    assert comparison.failed == [SUBJECTS]
    assert "of the motion" not in str(headline_of(comparison))
    assert not doubts(comparison)
    assert next_step(comparison).text.startswith("the ")


def test_a_probable_loss_is_the_subjects_and_not_the_cameras(compared) -> None:
    student = replace(PAN, pan=0.035, speed=0.5)
    loss = -compared(PAN, student).compared[SUBJECTS].change
    comparison = compared(PAN, student, f'extends = "default"\n[gate.{SUBJECTS}]\nmargin = {loss - 1e-4}')
    headline = str(headline_of(comparison))
    assert headline.startswith(f"undecided: it probably lost {100 * loss:.0f} % of the subjects' motion")


@pytest.mark.parametrize(
    ("student", "word"), [({"radius": 0.15}, "smaller"), ({"radius": 0.27, "speed": 0.5}, "larger")]
)
def test_subjects_of_another_size_get_a_doubt(compared, student: dict[str, float], word: str) -> None:
    assert word in doubts(compared(PAN, replace(PAN, **student)))


def test_larger_subjects_that_are_faster_too_get_no_doubt(compared) -> None:
    assert not doubts(compared(PAN, replace(PAN, radius=0.27, speed=1.6)))


def test_frozen_subjects_are_not_excused_by_their_size(compared) -> None:
    comparison = compared(PAN, replace(PAN, speed=0))
    assert SUBJECTS in comparison.failed
    assert not doubts(comparison)


def test_the_same_clips_have_the_same_values_in_every_comparison(compared) -> None:
    others = replace(PAN, speed=0), replace(PAN, grain=5), replace(PAN, pan=0.01)
    for title in "optical flow (DIS), mean", "camera motion":
        rows = [row_of(compared(PAN, other), title) for other in others]
        measured = {row.means[0] for row in rows if row.means and not row.title.endswith(("corrected", "prompts"))}
        assert measured == {row_of(compared(others[-1], PAN), title).means[1]}


def write_mixed(folder: Path, shots: list[Shot]) -> Path:
    for scene, shot in enumerate(shots):
        write_video(folder / f"scene{scene}.mp4", shot.clip(scene), FPS)
    return folder


def test_subjects_that_are_too_fast_for_dis_are_left_out_and_counted(tmp_path: Path) -> None:
    base = write_mixed(tmp_path / "base", [Shot()] * 5 + [Shot(speed=5)] * 2 + [Shot(speed=5)])
    student = write_mixed(tmp_path / "student", [Shot(speed=0.9)] * 5 + [Shot(speed=4.5)] * 2 + [Shot(speed=0.9)])
    comparison = compare_folders(base, student, tmp_path / "out")
    assert any("in 2 of the prompts, the subjects are too fast" in note for note in comparison.notes)
    assert comparison.compared[SUBJECTS].prompts[0].id == "scene7.mp4"  # only its base is too fast
    assert row_of(comparison, "subject motion").cells[0].endswith(", 6 prompts")
    assert row_of(comparison, "sharpness").cells[0] == "sharpness"


@pytest.mark.parametrize("frames", [2, 3, 9])
def test_the_tint_covers_the_subject_and_spares_the_scene(tmp_path: Path, frames: int) -> None:
    shot = replace(PAN, followed=True, speed=0, frames=frames)  # the subject stays in the middle of the frame
    write_video(tmp_path / "clip.mp4", shot.clip(0), FPS)
    tinted = read_through(tmp_path / "clip.mp4", lambda clip: tinted_frames(Dis(), clip))[0].astype(int)
    is_magenta = np.minimum(tinted[..., 0], tinted[..., 2]) - tinted[..., 1] > 40
    width, height = shot.size
    y, x = np.indices((height, width))
    radii_from_middle = np.hypot(x - width / 2, y - height / 2) / (shot.radius * height)
    assert is_magenta[radii_from_middle < 1].mean() > 0.6
    assert is_magenta[radii_from_middle > 1.5].mean() < 0.02  # DIS carries a subject's motion a little beyond it


def test_the_page_tints_the_clips_that_it_shows_for_their_subjects(compared, tmp_path) -> None:
    report = report_of_comparison(compared(PAN, replace(PAN, pan=0.035, speed=0.5)))
    opening = opening_of(page(report, tmp_path))
    assert opening.count('class="strip"') == 2
    assert ABOUT_THE_TINT in opening


@pytest.mark.parametrize("blur", [0, 2])
def test_no_headline_says_that_motion_is_kept_if_a_pan_hides_slow_subjects(blur: float, compared) -> None:
    comparison = compared(Shot(), Shot(speed=0.5, pan=0.01, blur=blur))
    assert comparison.compared[FLOW].judged.change > 0
    assert not comparison.passed
    assert row_of(comparison, "subject").is_key
    assert "subjects' motion" in str(headline_of(comparison))
    assert "of the motion" not in str(headline_of(comparison))
