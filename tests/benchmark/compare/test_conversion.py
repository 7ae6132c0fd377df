"""The remedy for other sizes and frame rates works the first time, and does not fail a sound student."""

import re
import shutil
import subprocess
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.render.formats.suggested_commands import COMMAND
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.benchmark.samples import manifest
from pdmd.benchmark.samples.frame_format import frame_format, how_to_match
from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.media import read_video, write_png, write_video
from tests.support.film_clips import drifted, film

needs_ffmpeg = pytest.mark.skipif(not (shutil.which("ffmpeg") and shutil.which("sh")), reason="needs ffmpeg and sh")
NAMES = "a dog's $HOME", "-a cat.v2", "more/a 100% fox"
STUDENT = "-my student's $(clips)"
#: The frames of the student's clips, the frame rate that they state, and the remedy. The base has 16 fps.
STUDENTS = {
    "half the rate": (np.s_[::2], 8, "convert base to 8 fps (drop frames"),
    "another stated rate": (np.s_[:], 10, "convert base to 10 fps (keep every frame"),
    "another shape too": (np.s_[::2, :, 32:-32], 8, "convert base to 160x128 (scale down and crop) and 8 fps"),
}


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def write_sides(part: tuple | slice, fps: int) -> None:
    for number, name in enumerate(NAMES):
        write_video(Path("base", f"{name}.mp4"), film(number), 16)
        write_video(Path(STUDENT, f"{name}.mp4"), np.ascontiguousarray(drifted(number)[part]), fps)


def refusal(base: str = "base") -> str:
    with pytest.raises(UserError, match="no pair has the same size and frame rate") as error:
        pdmd.compare(base, STUDENT, quiet=True)
    return str(error.value)


def follow(advice: str) -> pdmd.Comparison:
    """Run the advice's command, and compare the folders that it names."""
    base, student = re.search(r"then compare (.+) with (.+)\. To convert", advice).groups()
    (command,) = COMMAND.findall(advice)  # what screens and pages show unwrapped
    subprocess.run(["sh", "-c", command], check=True, stdin=subprocess.DEVNULL)
    return pdmd.compare(base, student, quiet=True)


@needs_ffmpeg
@pytest.mark.parametrize("case", STUDENTS)
def test_the_command_leads_to_a_verdict_on_all_pairs_and_overwrites_nothing(case: str) -> None:
    part, fps, remedy = STUDENTS[case]
    write_sides(part, fps)
    write_video(Path("converted-1", "base", f"{NAMES[0]}.mp4"), film(5), 8)
    files = {file: file.read_bytes() for file in Path().rglob("*.mp4")}
    advice = refusal()
    assert remedy in advice
    comparison = follow(advice)
    assert not comparison.failed
    assert {change.n for change in comparison.changes} == {len(NAMES)}
    assert all(file.read_bytes() == content for file, content in files.items())


@pytest.mark.parametrize("case", ["half the rate", "another stated rate"])
def test_the_words_alone_lead_to_a_verdict_without_ffmpeg(case: str) -> None:
    write_sides(*STUDENTS[case][:2])
    side, fps, how = re.search(r"convert (\S+) to (\d+) fps \((.+?)\)", refusal()).groups()
    for file in Path(side).rglob("*.mp4"):
        video = read_video(file)
        step = 1 if "keep every frame" in how else video.fps // int(fps)
        write_video("converted" / file, video.frames[::step], int(fps))
    assert not pdmd.compare(f"converted/{side}", STUDENT, quiet=True).failed


@needs_ffmpeg
def test_frame_rates_that_are_no_multiples_keep_their_steadiness() -> None:
    """Without every fifth frame, an even pan would lose a fifth of its steadiness."""
    for number, name in enumerate(NAMES):
        for folder, fps in ("base", 24), (STUDENT, 30):
            shifts = [np.float32([[1, 0, -30 * frame / fps], [0, 1, 0]]) for frame in range(fps + 1)]
            pan = [cv2.warpAffine(film(number)[0], shift, (128, 128)) for shift in shifts]
            write_video(Path(folder, f"{name}.mp4"), np.stack(pan), fps)
    comparison = follow(refusal())
    assert {row["frames"] for side in comparison.results.rows for row in side.values()} == {"7"}
    (steadiness,) = (change for change in comparison.changes if change.metric == "steadiness_dis")
    assert steadiness.student == pytest.approx(steadiness.base, abs=0.03)


@needs_ffmpeg
def test_the_copies_are_paired_by_their_manifest() -> None:
    """The sides number their files in opposite orders, and the copies have other endings and checksums."""
    for folder, step, numbers in ("base", 1, [0, 1, 2]), (STUDENT, 2, [2, 1, 0]):
        lines = []
        for position, number in enumerate(numbers):
            file = Path(folder, f"{position}.mkv")
            write_video(file, np.ascontiguousarray(film(number)[::step]), 16 // step)
            lines.append(
                manifest.manifest_line(manifest.Sample(f"scene-{number}", NAMES[number], 0, file.name, sha256(file)))
            )
        Path(folder, "manifest.jsonl").write_text("".join(lines))
    base_rows, _ = follow(refusal()).results.rows
    assert {row["file"]: row["id"] for row in base_rows.values()} == {f"{n}.mp4": f"scene-{n}" for n in range(3)}


def test_the_advice_for_a_cache_allows_for_a_lost_frame(cli) -> None:
    write_sides(np.s_[:-1], 16)
    (options,) = re.findall(
        "add (--same-seed .+); otherwise", next_step(pdmd.compare("base", STUDENT, quiet=True)).text
    )
    assert cli("compare", "base", f"./{STUDENT}", *options.split()) == 0


def test_the_advice_for_a_cache_does_not_excuse_a_truncated_clip(cli) -> None:
    write_sides(np.s_[:], 16)
    write_video(Path(STUDENT, f"{NAMES[0]}.mp4"), drifted(0)[:-4], 16)
    comparison = pdmd.compare("base", STUDENT, quiet=True)
    assert "1 of 3 clips lack frames" in comparison.summary[0]
    assert "--same-seed" not in next_step(comparison).text


@needs_ffmpeg
def test_images_of_two_shapes_are_both_cropped() -> None:
    for number, name in enumerate(NAMES):
        write_png(Path("base", f"{name}.png"), np.ascontiguousarray(film(number)[0, 8:-8]))
        write_png(Path(STUDENT, f"{name}.png"), np.ascontiguousarray(drifted(number)[0, :, 32:-32]))
    advice = refusal()
    assert f"convert base and {STUDENT} to 160x112" in advice
    assert not follow(advice).failed


def test_if_only_some_pairs_fit_the_remedy_comes_before_measuring_and_again_after_it(capsys) -> None:
    write_sides(np.s_[:], 16)
    write_video(Path(STUDENT, f"{NAMES[0]}.mp4"), drifted(0), 24)
    comparison = pdmd.compare("base", STUDENT)
    warning = capsys.readouterr().err.splitlines()[1]
    assert warning.startswith("note: 1 of 3 pairs will be left out")
    assert next_step(comparison).text.endswith(warning[warning.index("convert ") :])
    assert any(note.startswith("1 pair is left out for another size") for note in comparison.notes)


@pytest.mark.parametrize(
    ("students", "advice"),
    [
        ([(832, 480, "16", 81)], "add --downscale"),
        ([(832, 480, "16", 81), (480, 480, "16", 81)], "convert a and b to 480x480 (scale down and crop), then"),
        ([(1280, 720, "32", 161)], "convert b to 16 fps (drop frames at even intervals), then compare a with"),
        ([(1280, 720, "24000/1001", 49)], "convert a and b to 8 fps (drop frames at even intervals)"),
        ([(1280, 720, "25", 49)], "convert b to 16 fps (drop frames; the steps will be uneven"),
        ([(1280, 720, "10", 80)], "convert a to 10 fps (keep every frame"),  # a tool has lost one
        ([(720, 720, "16", 81), (720, 720, "8", 41)], "convert a and b to 720x720 (scale down and crop) and 8 fps"),
    ],
)
def test_one_remedy_covers_all_pairs_and_missing_files_get_no_command(students: list[tuple], advice: str) -> None:
    base = frame_format(1280, 720, "16", "clip.mp4", 81)
    pairs = [(base, frame_format(width, height, fps, "clip.mp4", frames)) for width, height, fps, frames in students]
    remedy = how_to_match(pairs, [Path("a"), Path("b")])
    assert remedy.startswith(advice)
    assert "ffmpeg" not in remedy
