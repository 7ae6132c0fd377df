"""An ordinary comparison holds each sample against its partner, its input image, and its own beginning."""

import json
import re
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest
from PIL import Image, ImageOps

import pdmd
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.errors import UserError
from pdmd.media import write_png, write_video
from tests.support.film_clips import FILMS, LENGTH, film, folder, setting, swapped, unchanged
from tests.support.html_pages import opening_of
from tests.support.viewer_students import levels

TIME = np.linspace(0, 1, LENGTH)[:, None, None, None]


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def compared(base: str, student: str, **settings: object):
    return pdmd.compare(base, student, out="results", quiet=True, **settings)


@pytest.mark.parametrize(
    ("change", "images", "cause"),
    [
        (swapped, True, "wrong colours"),
        (lambda x: x[:, ::-1], True, "upside down"),
        (setting(np.s_[:, 10:50, 20:60], 0), True, "a region"),
        (lambda x: x + 60 * (abs(TIME - 0.2) < 0.1), False, "a flash"),
    ],
)
def test_damaged_pairs_do_not_pass_even_if_the_samples_are_gone(change, images: bool, cause: str) -> None:
    compared(folder("base", images=images), folder("student", change, images=images))
    shutil.rmtree("base"), shutil.rmtree("student")
    comparison = compared("results/base", "results/student")
    assert not comparison.passed
    assert cause in comparison.summary[0]
    assert "decoder" in next_step(comparison).text


def test_gates_that_start_from_none_count_no_damage_and_an_old_baseline_names_what_it_lacks() -> None:
    sides = folder("base", images=True), folder("student", swapped, images=True)
    assert not compared(*sides)
    Path("gates.toml").write_text('extends = "none"\nallow = []\n[gate.sharpness]\nmargin = 0.9')
    assert compared(*sides, gates="gates.toml").passed
    Path("results/base/signatures.npz").write_text("damaged")
    with pytest.raises(UserError, match=r"signatures\.npz"):
        compared("results/base", "student")
    Path("results/base/signatures.npz").unlink()
    assert "the base lacks signatures.npz" in str(compared("results/base", "student"))


def test_one_sound_image_is_compared_and_is_sent_to_same_seed() -> None:
    comparison = compared(folder("base", count=1, images=True), folder("student", unchanged, count=1, images=True))
    assert comparison.verdict == "undecided"
    assert "--same-seed" in next_step(comparison).text


def test_one_ruined_image_of_six_is_named_on_the_screen(cli, capsys) -> None:
    sides = folder("base", count=6, images=True), folder("student", unchanged, count=6, images=True)
    write_png(
        Path("student", f"{FILMS[2].stem}.png"), np.random.default_rng(0).integers(0, 255, (128, 224, 3), np.uint8)
    )
    cli("compare", *sides)
    assert re.search(f"1 of 6 images are pure noise.*\n(.*\n)*- pure noise: {FILMS[2].stem}", capsys.readouterr().out)


def test_missing_frames_reach_the_summary_and_junit() -> None:
    """A clip that has lost a single frame does not count."""
    folder("student", lambda x: x[:-4])
    comparison = compared(folder("base"), folder("student", lambda x: x[:-1], count=1))
    for text in str(comparison), ComparisonReporter(comparison).junit():
        assert "3 of 4 clips lack frames" in text


@pytest.mark.integration
def test_a_clip_has_to_start_from_its_image_however_that_is_resized() -> None:
    with Path("prompts.jsonl").open("w") as file:
        for number in range(4):
            write_png(Path(f"{number}.png"), film(number)[0])
            print(json.dumps({"text": FILMS[number].stem, "image": f"{number}.png"}), file=file)

    def clip_of(picture: Image.Image) -> np.ndarray:
        return np.stack([np.roll(picture, i, axis=1) for i in range(5)])

    def stretches(prompt, seed, image):
        return clip_of(Image.fromarray(image).resize((96, 96)))

    def crops(prompt, seed, image):
        return clip_of(ImageOps.fit(Image.fromarray(image), (96, 96)))

    def mirrors(prompt, seed, image):
        return clip_of(ImageOps.mirror(Image.fromarray(image).resize((96, 96))))

    stretches.fps = crops.fps = mirrors.fps = 8
    models = [stretches, crops, mirrors]
    base, cropped, mirrored = pdmd.bench("motion-i2v", models, prompts="prompts.jsonl", quiet=True, reports=False)
    assert not {"wrong_start", "damaged"} & pdmd.compare(base, cropped).statuses.keys()
    assert "FAILED: 4 of 4 clips do not start from their input image" in pdmd.compare(base, mirrored).summary[0]


@pytest.mark.integration
def test_without_the_images_a_clip_has_to_start_as_the_base_s_does() -> None:
    assert "wrong_start" in compared(folder("base"), folder("student", first=4), suite="motion-i2v").failed


def test_folders_that_share_only_their_first_frames_are_sent_to_the_suite_for_images() -> None:
    def pans(frames: np.ndarray) -> np.ndarray:
        return np.stack([np.roll(frame, 2 * i, axis=1) for i, frame in enumerate(frames)])

    assert (
        "pdmd prompts motion-i2v" in next_step(compared(folder("base", count=2), folder("student", pans, count=2))).text
    )


def melts(frames: np.ndarray) -> np.ndarray:
    return np.stack([cv2.GaussianBlur(frame, (0, 0), 0.1 + i / 5) for i, frame in enumerate(frames)])


def discolours(frames: np.ndarray) -> np.ndarray:
    return frames + np.maximum(2 * TIME - 1, 0) * (70, -40, 70)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("change", "words"),
    [
        (discolours, "(change colour|grow more saturated) after about [12] second"),
        (lambda frames: frames * (1 - 0.7 * TIME), "darken"),
        (melts, "lose their detail after"),
    ],
)
def test_a_model_of_other_scenes_fails_if_its_clips_decay(change, words: str) -> None:
    comparison = compared(folder("base"), folder("student", change, first=4))
    assert "drifting" in comparison.failed
    assert re.search(f"FAILED: . of 4 clips {words}", comparison.summary[0])
    assert "make clips no longer" in next_step(comparison).text
    page = ComparisonReporter(comparison).page()
    assert opening_of(page).count('class="strip"') == 2  # each model's frames over time
    assert "decay over time:" in page
    Path("gates.toml").write_text('allow = ["drifting"]\n[gate.sharpness]\nmargin = 0.99')
    assert "drifting" not in compared("results/base", "results/student", gates="gates.toml").failed


@pytest.mark.integration
def test_decay_needs_four_clips_and_a_base_that_is_steadier() -> None:
    assert compared(folder("few", count=3), folder("fewer", discolours, count=3)).statuses["drifting"] == "undecided"
    assert "drifting" not in compared(folder("base", discolours), folder("student", discolours, first=4)).failed


@pytest.mark.integration
def test_clips_that_are_too_ruined_to_decay_do_not_excuse_those_that_do() -> None:
    """Two decaying clips against the base's one would not fail. They do here, because the other six are black."""
    folder("base", count=8)
    folder("base", discolours, count=1)
    folder("student", np.zeros_like, count=8)
    for number in 1, 2:
        write_video(Path("student", FILMS[number].name), levels(discolours(film(number))), 8)
    assert "drifting" in compared("base", "student").failed


@pytest.mark.integration
def test_a_student_that_only_moves_more_does_not_decay() -> None:
    for side, speed in ("base", 1), ("student", 8):
        for number, file in enumerate(FILMS):
            pan = [film(number)[0, :, speed * i : speed * i + 96] for i in range(LENGTH)]
            write_video(Path(side, file.name), np.stack(pan), 8)
    assert not compared("base", "student").failed


@pytest.mark.parametrize("change", [swapped, lambda x: np.concatenate([x[:4], swapped(x[4:])])])
def test_a_damaged_clip_that_lacks_a_frame_still_fails(change) -> None:
    """Also if the damage begins after the first frame."""
    sides = folder("base"), folder("student", lambda frames: change(frames)[:-1])
    assert "damaged" in compared(*sides).failed
    assert not compared(*sides, same_seed=True, allow=["length"]).passed
    assert not pdmd.compare(*(Path(side, FILMS[0].name) for side in sides), allow=["length"]).passed


@pytest.mark.parametrize("dropped", [0, LENGTH // 2, LENGTH - 1])
def test_a_sound_cache_may_lack_any_one_frame(dropped: int) -> None:
    """Converters lose a frame. A flash that both clips have must not seem to come at another time."""
    flash = 60 * (np.arange(LENGTH) == 4)[:, None, None, None]
    base = folder("base", lambda frames: frames + flash)
    comparison = compared(base, folder("student", lambda frames: np.delete(frames + flash, dropped, axis=0)))
    assert comparison.follows_its_base
    assert "damaged" not in [check.name for check in comparison.checks]


def test_one_frame_less_does_not_make_a_cache_of_a_model_that_only_starts_alike() -> None:
    """Its first frames may differ in a region, as they may at equal lengths."""
    for number, file in enumerate(FILMS[:4]):
        frames = np.concatenate([film(number)[:1], film(number + 4)[1:-1]])
        frames[0, 10:50, 20:60] = 0
        write_video(Path("student", file.name), frames, 8)
    comparison = compared(folder("base"), "student")
    assert not comparison.follows_its_base
    assert "damaged" not in [check.name for check in comparison.checks]


def test_a_pair_of_another_scene_is_named_and_excuses_no_damage() -> None:
    base = folder("base", count=6, images=True)
    for name, change in ("sound", unchanged), ("damaged", swapped):
        folder(name, change, count=6, images=True)
        for number in range(3):
            write_png(Path(name, f"{FILMS[number].stem}.png"), np.roll(film(number)[0], (60, 100), (0, 1)))
    sound = compared(base, "sound")
    assert "damaged" not in sound.statuses
    assert any(FILMS[0].stem in note for note in sound.notes)
    assert "damaged" in compared(base, "damaged").failed


@pytest.mark.integration
def test_a_gross_colour_cast_fails_in_half_of_the_clips() -> None:
    for number in range(12):
        frames = film(number % 6)[:, ::2, number // 6 * 96 :][:, :, :64]
        write_video(Path("base", f"clip{number}.mp4"), np.ascontiguousarray(frames), 8)
        write_video(Path("student", f"clip{number}.mp4"), np.uint8(frames * (1 - TIME * (0, number % 2 * 0.7, 0))), 8)
    assert "drifting" in compared("base", "student").failed


@pytest.mark.integration
def test_another_tool_s_clips_are_held_against_their_first_frames(cli) -> None:
    folder("images", images=True), folder("base"), folder("student", lambda x: np.roll(x, 14, axis=2))
    assert (
        cli(
            "bench",
            "--suite=motion-i2v",
            "--media=base",
            "--media=student",
            "--first-frames=images",
            "--out=o",
            "--report-only",
        )
        == 0
    )
    assert "wrong_start" in pdmd.compare("o/base", "o/student").failed


def test_mirrored_samples_neither_pass_nor_fail() -> None:
    """Programs for earlier releases take a mirrored copy for a sound student."""
    sides = folder("base", images=True), folder("student", lambda x: x[:, :, ::-1], images=True)
    assert compared(*sides).statuses["damaged"] == "undecided"


def test_clips_that_run_backward_neither_pass_nor_fail() -> None:
    """They have the base's motion, sharpness and middle frame."""
    comparison = compared(folder("base"), folder("student", lambda frames: frames[::-1]))
    assert comparison.statuses["damaged"] == "undecided"
    assert "the frames run backward" in comparison.summary[0]


def pictures(name: str, draw) -> str:
    """A folder with an image for each of six films: draw(its first frame as floats, a generator of its own)."""
    for number, file in enumerate(FILMS[:6]):
        picture = draw(np.float32(film(number)[0]), np.random.default_rng([number, len(name)]))
        write_png(Path(name, f"{file.stem}.png"), levels(picture))
    return name


def with_ball(picture: np.ndarray, rng: np.random.Generator) -> np.ndarray:
    return cv2.circle(picture, rng.integers((70, 45), (150, 85)).tolist(), 22, (230, 40, 40), -1)


def test_a_thing_in_another_place_is_no_damage_and_excuses_none() -> None:
    def with_square(picture: np.ndarray, rng: np.random.Generator) -> np.ndarray:
        return cv2.rectangle(with_ball(picture, rng), (*rng.integers(0, 90, 2).tolist(), 36, 36), (0, 0, 0), -1)

    base = pictures("base", with_ball)
    assert compared(base, pictures("sound", with_ball)).statuses.get("damaged", "passed") == "passed"
    assert "damaged" in compared(base, pictures("broken", with_square)).failed


def test_a_hole_in_the_colour_of_the_background_is_no_thing_that_has_moved() -> None:
    def on_white(picture: np.ndarray, _: object) -> np.ndarray:
        return np.pad(picture[14:-14, 30:-30], ((14, 14), (30, 30), (0, 0)), constant_values=255)

    def with_hole(picture: np.ndarray, rng: np.random.Generator) -> np.ndarray:
        corner = rng.integers((34, 18), (140, 66)).tolist()
        return cv2.rectangle(on_white(picture, rng), (*corner, 44, 44), (255, 255, 255), -1)

    assert "damaged" in compared(pictures("base", on_white), pictures("student", with_hole)).failed


def test_a_tile_that_is_misplaced_in_every_sample_is_damage() -> None:
    def misplaced(picture: np.ndarray, _: object) -> np.ndarray:
        picture[76:124, 90:138] = picture[:48, :48]
        return picture

    assert compared(pictures("base", lambda x, _: x), pictures("student", misplaced)).statuses["damaged"] != "passed"


@pytest.mark.parametrize(("contrast", "status"), [(1.35, "passed"), (2.2, "failed")])
def test_a_change_of_tone_is_damage_only_if_it_is_gross(contrast: float, status: str) -> None:
    student = pictures("student", lambda x, _: x.mean() + contrast * (x - x.mean()))
    assert compared(pictures("base", lambda x, _: x), student).statuses.get("damaged", "passed") == status


def test_a_base_that_has_lost_its_signatures_passes_no_student() -> None:
    """Upside down, the thumbnails look like those of other scenes."""
    compared(folder("base", images=True), folder("student", lambda x: x[:, ::-1], images=True))
    sides, file = ("results/base", "results/student"), Path("results/base/signatures.npz")
    file.write_text("version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 9\n")
    assert "signatures.npz is only a Git LFS pointer" in compared(*sides).summary[0]

    file.unlink()
    comparison = compared(*sides)
    assert comparison.statuses["lost file"] == "undecided"
    assert "version control" in next_step(comparison).text
    assert "signatures.npz" in ComparisonReporter(comparison).junit()
    Path("gates.toml").write_text('allow = ["damaged"]')
    assert not compared(*sides, gates="gates.toml").lost_parts

    content = json.loads(file.with_name("result.json").read_text())
    content["provenance"]["packages"]["pdmd"] = "0.8.0"  # which wrote no signatures
    del content["provenance"]["seal"]
    file.with_name("result.json").write_text(json.dumps(content))
    assert not compared(*sides).lost_parts


def test_a_mildly_sharper_student_is_not_damaged_but_noise_and_halos_count() -> None:
    def soft(picture: np.ndarray, _: object) -> np.ndarray:
        return cv2.GaussianBlur(picture, (0, 0), 0.65)

    def noisy(picture: np.ndarray, rng: np.random.Generator) -> np.ndarray:
        return soft(picture, rng) + rng.normal(0, 3, picture.shape[:2])[..., None]

    def with_halos(picture: np.ndarray, _: object) -> np.ndarray:
        return picture + 1.5 * (picture - cv2.GaussianBlur(picture, (0, 0), 1.5))

    base, sharp = pictures("base", soft), pictures("sharp", lambda x, _: x)
    assert compared(base, sharp).statuses.get("damaged", "passed") == "passed"
    assert compared(base, pictures("noisy", noisy)).statuses["damaged"] != "passed"
    assert "damaged" in compared(sharp, pictures("halos", with_halos)).failed


def test_clips_with_a_rounded_frame_rate_are_counted_but_are_not_the_same_sample() -> None:
    for number, file in enumerate(FILMS[:4]):
        write_video(Path("base", file.name), film(number)[:6], 7)
        write_video(Path("student", file.name), film(number)[[0] * 6], 7.14)
    assert "still" in compared("base", "student").failed
    assert "another frame rate" in str(pdmd.compare(Path("base", FILMS[0].name), Path("student", FILMS[0].name)))
