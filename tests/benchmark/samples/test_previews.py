"""Videos among images: ComfyUI's Video Combine saves a PNG of the first frame beside each clip, and its copy with sound
as NAME-audio. Its own nodes write NAME_00001_.mp4, .webm or .webp. A verdict must rest on the clips."""

from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import pdmd
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.samples.folder import Folder, suite_for_folders
from pdmd.benchmark.suites import DIVERSITY, MOTION
from pdmd.media import write_png, write_video
from tests.support.read_folders import clips_in, images_in

PIXELS = np.random.default_rng(0).integers(0, 256, (4, 32, 32, 3), np.uint8)
FRAMES = [f"fox/{number}.png" for number in range(5)]


def save(folder: Path, *names: str) -> Path:
    for name in names:
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        images = [Image.fromarray(frame) for frame in PIXELS]
        if path.suffix == ".webp":
            images[0].save(path, save_all=True, append_images=images[1:], duration=100)
        elif path.suffix == ".png":
            write_png(path, PIXELS[0])
        else:
            write_video(path, PIXELS, 8)
    return folder


@pytest.mark.parametrize(
    ("clips", "others"),
    [
        (["fox/wan_00001.mp4", "fox/wan_00002.mp4"], ["fox/wan_00001.png", "fox/wan_00002.png"]),
        (["fox/wan_00001.mp4"], ["fox/wan_00001-audio.mp4", "fox/wan_00001.png", "fox/wan_00002.png"]),
        (["fox/ComfyUI_00001_.webp", "fox/ComfyUI_00002_.webp"], []),
        (["frame_00001_.webp", "frame_00002_.webp"], []),
        (["fox/video/ComfyUI_00001_.mp4"], ["fox/ComfyUI_00001_.png", "fox/ComfyUI_00002_.png"]),
        (["boat.mp4", "fox/out.mp4"], FRAMES),
    ],
)
def test_numbered_images_hide_no_clips(tmp_path, clips, others) -> None:
    save(tmp_path, *clips, *others)
    assert clips_in(tmp_path).files == clips
    assert Folder(tmp_path).has_clips


@pytest.mark.parametrize("moving", [[], ["boat/ComfyUI_00001_.webp"]])
@pytest.mark.parametrize("subfolder", [".", "fox"])
def test_frozen_animations_are_not_the_frames_of_one_clip(tmp_path, subfolder, moving) -> None:
    """The encoder saves identical frames as a single image."""
    save(tmp_path, *moving)
    (tmp_path / subfolder).mkdir(exist_ok=True)
    frozen = [Path(subfolder, f"ComfyUI_{seed:05}_.webp").as_posix() for seed in (1, 2)]
    for name, frame in zip(frozen, PIXELS, strict=False):
        image = Image.fromarray(frame)
        image.save(tmp_path / name, save_all=True, append_images=[image] * 3, duration=100)
    assert set(clips_in(tmp_path).files) == {*frozen, *moving}


@pytest.mark.parametrize(("name", "frames"), [("ComfyUI_{:05}_.webp", 16), ("frame_{:05}_.webp", 3), ("{}.webp", 3)])
def test_frames_may_be_webp_files(tmp_path, name, frames) -> None:
    (tmp_path / "fox").mkdir()
    for number in range(frames):
        Image.fromarray(PIXELS[0]).save(tmp_path / "fox" / name.format(number))
    assert clips_in(tmp_path).files == ["fox"]


@pytest.mark.parametrize("are_frames", [True, False])
def test_a_few_webp_files_are_one_clip_if_they_change_gradually(tmp_path, are_frames) -> None:
    (tmp_path / "fox").mkdir()
    scenes = np.random.default_rng(0).integers(0, 256, (9, 4, 6, 3), np.uint8)
    for number in range(9):
        scene = Image.fromarray(scenes[0 if are_frames else number]).resize((96, 64))
        scene.crop((number, 0, number + 64, 64)).save(tmp_path / "fox" / f"ComfyUI_{number:05}_.webp")
    assert len(clips_in(tmp_path).files) == (1 if are_frames else 9)


def test_previews_are_no_samples(tmp_path) -> None:
    save(tmp_path, "a.png", "a-audio.mp4", "b.mp4.png", "b.mp4", "c.png", "d.png")
    listing = images_in(tmp_path)
    assert listing.files == ["c.png", "d.png"]
    assert listing.stored_reasons().keys() == {"a.png", "b.mp4.png"}
    assert suite_for_folders(DIVERSITY, [Folder(tmp_path)]) == DIVERSITY
    (tmp_path / "d.png").unlink()
    assert suite_for_folders(DIVERSITY, [Folder(tmp_path)]).frames is None


@pytest.mark.parametrize(
    ("suite", "files", "cause"), [(DIVERSITY, ["a.png", "b.png"], "--clips"), (MOTION, FRAMES, "frames")]
)
def test_a_video_that_is_not_measured_is_named(tmp_path, capsys, suite, files, cause) -> None:
    folder = save(tmp_path / "samples", *files)
    request = Request(suite, (), tmp_path / "bench", [folder])
    request.announce(request.match_media())
    assert not capsys.readouterr().err
    save(folder, "fox/out.mp4")
    request.announce(request.match_media())
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("warning: ")
    assert "fox/out.mp4" in line
    assert cause in line


@pytest.mark.integration
def test_diversity_is_measured_on_the_clips(tmp_path, cli) -> None:
    names = [f"{prompt}_seed{seed}{ending}" for prompt in "ab" for seed in (0, 1) for ending in (".png", ".mp4")]
    base, student = save(tmp_path / "base", *names), save(tmp_path / "student", *names)
    assert cli("bench", "--suite", "diversity", "--media", base, "--out", tmp_path / "bench") == 0
    pdmd.compare(tmp_path / "bench" / "base", student, out=tmp_path / "bench")
    samples = pdmd.results(tmp_path / "bench")
    assert len(samples) == 8
    assert {Path(file).suffix for file in samples["file"]} == {".mp4"}
