"""A golden test's life: its reference is written, passes, fails and is replaced."""

import os
import subprocess
import sys
import warnings
from collections.abc import Callable
from fractions import Fraction
from pathlib import Path
from types import SimpleNamespace

import av
import cv2
import numpy as np
import pytest
from PIL import Image

import pdmd
from pdmd.errors import UserError
from pdmd.media import Codec, read_video, write_png, write_video
from pdmd.media.writing import Encoder, encode_video
from tests.support.film_clips import film, swapped
from tests.support.panning_clips import picture
from tests.support.viewer_students import levels

CLIP = film(3)[:6, :63, :95]  # odd sides, which YUV 4:2:0 cannot hold
IMAGES = np.stack([film(number)[0] for number in range(3)])


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PDMD_FAILURES", "failures")
    monkeypatch.delenv("PDMD_UPDATE_REFERENCES", raising=False)


def failure(new: object, reference: object, **settings: object) -> str:
    """The AssertionError's message; empty if there is none."""
    try:
        pdmd.assert_same_sample(new, reference, **settings)
    except AssertionError as error:
        return str(error)
    return ""


def update(new: object, reference: object, **settings: object) -> list[str]:
    """Assert with PDMD_UPDATE_REFERENCES=1, in a project that makes warnings errors. Returns what pdmd announces."""
    with pytest.MonkeyPatch.context() as patch, warnings.catch_warnings(record=True) as announced:
        warnings.simplefilter("error", UserWarning)
        patch.setenv("PDMD_UPDATE_REFERENCES", "1")
        pdmd.assert_same_sample(new, reference, **settings)
    return [str(warning.message) for warning in announced if warning.filename == __file__]


def contents(folder: str = "references") -> dict[str, tuple[int, bytes]]:
    files = [file for file in Path(folder).rglob("*") if file.is_file()]
    return {file.name: (file.stat().st_ino, file.read_bytes()) for file in files}


def with_black_square(images: np.ndarray) -> np.ndarray:
    images = images.copy()
    images[2, 40:70, 100:130] = 0
    return images


# References


@pytest.mark.parametrize(
    "name",
    [
        *(f"image.{ending}" for ending in "png webp bmp tif npy jpg gif".split()),
        *(f"clip.{ending}" for ending in "mp4 MOV mkv avi webm webp png npy gif".split()),
        "clip",
    ],
)
def test_a_reference_is_written_passes_fails_and_is_replaced(name: str) -> None:
    """Only the variable writes, and only JPEG and GIF may lose anything."""
    reference, sample = Path("references/new", name), CLIP[:1] if name.startswith("image") else CLIP
    with pytest.raises(UserError, match=r"does not exist; run the test with PDMD_UPDATE_REFERENCES=1 .*new sample: "):
        pdmd.assert_same_sample(sample, reference)
    assert not Path("references").exists()
    assert np.array_equal(read_video(*Path("failures").iterdir()).frames, sample)

    assert update(sample, reference) == [f"wrote the reference {reference}"]
    assert np.array_equal(read_video(reference).frames, sample) or reference.suffix in (".jpg", ".gif")
    written = contents()
    assert update(np.maximum(sample, 1) - 1, reference) == []
    assert "wrong colours" in failure(swapped(sample), reference)
    assert contents() == written

    assert "replaced the reference" in update(swapped(sample), reference)[0]
    assert failure(swapped(sample), reference) == ""
    assert os.listdir(reference.parent) == [name]


@pytest.mark.parametrize("ending", [".mp4", ".mkv", ".webm", ".gif", ".webp"])
def test_a_replaced_clip_keeps_its_frame_rate_unless_the_new_file_has_another(ending: str) -> None:
    """Frames in memory have no rate, and a file of another rate would fail again."""
    reference = Path(f"clip{ending}")
    for fps in 25, 20:
        write_video("new.mp4", film(3)[:6], fps)
        update("new.mp4", reference)
        update(swapped(CLIP), reference)
        assert read_video(reference).fps == Fraction(fps)


def test_an_npy_keeps_floats_and_their_layout() -> None:
    """That is why people choose it."""
    floats = np.moveaxis(CLIP[0], -1, 0).astype(np.float32) / 256
    update(floats, "image.npy")
    assert np.array_equal(np.load("image.npy"), floats)
    assert pdmd.compare("image.npy", "image.npy").passed


def test_an_npy_that_is_no_sample_is_refused_in_its_own_words() -> None:
    """It was called a broken video."""
    np.save("latents.npy", np.zeros((1, 4, 8, 8)))
    np.save("pickled.npy", np.array([{}]))
    for name, words in ("latents.npy", r"shape \(1, 4, 8, 8\)"), ("pickled.npy", "not an array of numbers"):
        with pytest.raises(UserError, match=f"{name}.* {words}"):
            pdmd.assert_same_sample(CLIP[0], name)


@pytest.mark.parametrize(
    ("name", "sample", "settings", "words"),
    [
        ("image.jpg", CLIP, {}, "holds one image"),
        ("image.jpg", swapped(CLIP[0]), {"min_psnr": 90}, "would not pass in this format"),
        ("image.jpg", np.full((63, 95, 3), np.nan), {}, "not finite"),
        ("image.jpg", IMAGES[0, :4], {}, "shorter than 8"),
        ("image.jpg", swapped(CLIP[0]), {"picture": "references/image.jpg"}, "one of the samples"),
        ("image.jpg/below.png", CLIP[0], {}, "cannot write"),
        ("image.xyz", CLIP[0], {}, "format is unknown"),
        ("pointer.png", CLIP[0], {}, "not a readable image"),
        ("", CLIP[0], {}, "2 references for 1 new sample"),
    ],
)
def test_an_update_that_cannot_succeed_changes_nothing(name: str, sample, settings, words: str) -> None:
    """A reference may have cost a GPU hour, and a file that cannot be read is not an absent one."""
    update(CLIP[0], "references/image.jpg")
    Path("references/pointer.png").write_text("version https://git-lfs.github.com/spec/v1")
    before = contents()
    with pytest.raises(UserError, match=words):
        update(sample, Path("references", name), **settings)
    assert contents() == before


def test_a_shorter_clip_leaves_no_old_frame_and_keeps_other_files_and_links() -> None:
    """An old frame would become part of the new clip."""
    update(CLIP, "frames")
    Path("frames/notes.txt").write_text("mine")
    Path("link").symlink_to("frames")
    update(CLIP[:4], "link")
    assert np.array_equal(read_video(Path("frames")).frames, CLIP[:4])
    assert Path("link/notes.txt").read_text() == "mine"


@pytest.mark.parametrize(("container", "codec"), [("h264", "libx264"), ("yuv4mpegpipe", "rawvideo")])
def test_a_raw_stream_is_read_under_a_name_of_tensors(container: str, codec: str) -> None:
    with av.open("clip.bin", "w", format=container) as file:
        stream = file.add_stream(codec, rate=8)
        stream.height, stream.width, stream.pix_fmt = 32, 32, "yuv420p"
        for frame in CLIP:
            file.mux(stream.encode(av.VideoFrame.from_ndarray(frame, format="rgb24")))
        file.mux(stream.encode())
    assert read_video(Path("clip.bin")).frames.shape == (len(CLIP), 32, 32, 3)


@pytest.mark.parametrize("name", ["clip.pt", "clip.PTH", "clip.safetensors", "clip.pkl", "clip.npz", "clip.bin"])
def test_a_saved_tensor_is_not_called_a_broken_video(name: str) -> None:
    """The file is sound, so the user needs to hear how to pass it, and an update must leave it."""
    with open(name, "wb") as file:
        np.savez(file, CLIP)
    for new, reference in (CLIP, name), (name, CLIP), (np.stack([CLIP, CLIP]), name), (IMAGES, name):
        with pytest.raises(UserError, match=f"{name} .* load it yourself"):
            update(new, reference)


def test_the_variable_is_not_guessed(monkeypatch) -> None:
    """A value that means no must not overwrite anything."""
    for value, words in ("0", "does not exist"), ("False", "does not exist"), ("never", "set it to 1"):
        monkeypatch.setenv("PDMD_UPDATE_REFERENCES", value)
        with pytest.raises(UserError, match=words):
            pdmd.assert_same_sample(CLIP, "clip.mp4")


def test_psnr_and_ssim_can_be_limited() -> None:
    """Tiny pipelines draw no real pictures, so their tests want a plain limit."""
    brighter = np.minimum(CLIP, 252) + 3
    assert failure(brighter, CLIP, min_psnr=30, min_ssim=0.9) == ""
    assert "min_psnr is 45" in failure(brighter, CLIP, min_psnr=45)
    assert "min_ssim is 1" in failure(brighter, CLIP, min_ssim=1)
    with pytest.raises(UserError, match="min_ssim = 95 is out of range"):
        failure(CLIP, CLIP, min_ssim=95)


# Lossy references


def fresh_frames() -> np.ndarray:
    """A pan over a picture with fine grain of its own, as frames have that no codec has seen."""
    picture = levels(film(3)[0] + np.random.default_rng(0).normal(0, 2.5, (128, 224, 1)))
    return np.stack([picture[:96, 2 * shift : 2 * shift + 160] for shift in range(8)])


def with_pillow(file: Path, frames: np.ndarray) -> None:
    first, *others = map(Image.fromarray, frames)
    first.save(file, **({"save_all": True, "append_images": others, "duration": 100} if others else {}))


def with_one_palette(file: Path, frames: np.ndarray) -> None:
    """Dithered, which looks like detail that the fresh frames lack."""
    palette = Image.fromarray(np.concatenate(frames)).quantize(64)
    with_pillow(file, np.stack([Image.fromarray(frame).quantize(palette=palette).convert("RGB") for frame in frames]))


SAVERS: dict[str, Callable[[Path, np.ndarray], None]] = {
    "x264.mp4": lambda file, frames: write_video(file, frames, 16, Codec(crf=25, preset=None)),
    "opencv.mp4": lambda file, frames: encode_video(file, frames, 16, Encoder("mpeg4", "yuv420p", {"b": "100k"})),
    "clip.gif": with_pillow,
    "dithered.gif": with_one_palette,
    "clip.webp": with_pillow,
    "image.jpg": with_pillow,
    "image.webp": with_pillow,
}


@pytest.mark.parametrize("name", SAVERS)
def test_frames_pass_against_their_own_lossy_file_and_real_damage_fails(name: str) -> None:
    """What saving took from the reference was blamed on the new sample. Saving must not hide grain either."""
    frames = fresh_frames()[: 1 if name.startswith("image") else None]
    SAVERS[name](Path(name), frames)
    assert failure(frames, name) == ""
    assert failure(levels(frames + np.random.default_rng(1).normal(0, 8, frames.shape)), name)
    assert failure(swapped(frames), name)


def test_only_the_second_look_passes_them(monkeypatch) -> None:
    """Otherwise the test above would show nothing."""
    SAVERS["x264.mp4"](Path("clip.mp4"), fresh_frames())
    monkeypatch.setattr("pdmd.benchmark.same_seed.check.compression_of", lambda sample: None)
    assert "causes: noise" in failure(fresh_frames(), "clip.mp4")


# Batches


@pytest.mark.parametrize("reference", ["references", "references/all.npy", [f"references/{c}.png" for c in "abc"]])
@pytest.mark.parametrize(
    "form",
    [np.asarray, lambda x: map(Image.fromarray, x), lambda x: SimpleNamespace(images=x / 255)],
    ids=["array", "images", "output"],
)
def test_a_batch_is_judged_and_updated_image_by_image(reference, form) -> None:
    """As a clip, a batch hid a black square in one of its images."""
    update(form(IMAGES), reference)
    before = contents()
    assert failure(form(IMAGES), reference) == ""
    assert failure(form(with_black_square(IMAGES)), reference).startswith("sample 2 of the batch: damaged: a region")
    assert len(update(form(with_black_square(IMAGES)), reference)) == 1
    assert sum(before[name] != content for name, content in contents().items()) == 1
    assert failure(form(with_black_square(IMAGES)), reference) == ""


def test_frames_stay_a_clip_and_the_argument_settles_it() -> None:
    """The guess is wrong for a batch of near copies, and for a clip of cuts."""
    assert "in frame 2" in failure(list(with_black_square(film(3)[:4] | 128)), list(film(3)[:4] | 128))
    assert failure(swapped(CLIP), CLIP, batch=True).count("of the batch") == len(CLIP)
    assert "in all frames" in failure(swapped(IMAGES), IMAGES, batch=False)
    with pytest.raises(UserError, match="batch of 3; name a folder"):
        update(IMAGES, "one.png")


def test_what_version_0_9_took_for_a_clip_still_passes() -> None:
    """A folder of frames may hold its video and latents, and a clip with many cuts may be shorter if allowed."""
    for folder, frames in {"clip": CLIP[:, :62, :94], "cuts": IMAGES}.items():
        for number, frame in enumerate(frames):
            write_png(Path(folder, f"{number:04}.png"), frame)
        write_video(Path(folder, "preview.mp4"), frames, 8)
        if folder == "clip":
            write_video(Path("clip/seed42.mp4"), frames, 8)
            np.save("clip/latents_step4.npy", np.zeros((16, 2, 8, 12)))
        assert failure(folder, frames) == failure(frames, folder) == ""
    Path("clip/seed42.mp4").rename("clip/42.mp4")
    assert failure("clip", "clip/preview.mp4") == ""
    assert failure(IMAGES[:2], IMAGES, allow=["length"]) == ""


@pytest.mark.parametrize("posters", [IMAGES[:2], CLIP[:2]], ids=["unrelated", "like frames"])
def test_a_batch_keeps_its_clips_beside_numbered_images(posters: np.ndarray) -> None:
    """Sound posters must not pass for black clips."""
    clip = CLIP[:3, :62, :94]
    for folder, frames in {"reference": clip, "new": np.zeros_like(clip)}.items():
        for number, poster in enumerate(posters):
            write_png(Path(folder, f"poster_{number}.png"), poster)
            write_video(Path(folder, f"clip_{number}.mp4"), frames, 8)
    for batch in None, True:
        assert failure("new", "reference", batch=batch).count("of the batch") == 2
    assert len(update("reference", "written")) == 4


def test_no_sample_of_a_batch_is_dropped() -> None:
    """zip would pass a batch that has lost or gained a sample."""
    update(IMAGES, "references")
    for reference in list(IMAGES), "references":
        assert "sample 2 of the batch: the new sample is missing" in failure(IMAGES[:2], reference)
    assert "sample 1 of the batch: the new sample is missing" in failure(IMAGES[:1], "references")
    assert "more samples than references" in failure(IMAGES, IMAGES[:2])
    Path("references/0001.png").unlink()
    assert update(IMAGES, "references") == [f"wrote the reference {Path('references/0001.png')}"]


def test_a_batch_may_have_clips_and_files() -> None:
    """Video pipelines return batches too, and engines write files."""
    clips = np.stack([CLIP, swapped(CLIP)])
    for reference in "clips", "clips.npy":
        update(SimpleNamespace(frames=clips), reference)
        assert failure(["clips/0000.mp4", "clips/0001.mp4"], reference) == ""
        assert failure(clips[[0, 0]], reference).startswith("sample 1 of the batch")


# Failures


@pytest.mark.parametrize("settings", [{}, {"picture": "artifacts/"}, {"picture": Path("artifacts")}])
def test_each_failure_keeps_its_own_sample_and_picture(settings) -> None:
    """A folder's name became one file, which each failure overwrote."""
    samples = swapped(CLIP), CLIP // 2, swapped(CLIP[:1])
    for sample in samples:
        *_, kept, picture = failure(sample, CLIP[: len(sample)], **settings).splitlines()
        assert np.array_equal(read_video(Path(kept.removeprefix("new sample: "))).frames, sample)
        assert "test_each_failure" in picture
    assert len(contents("artifacts" if settings else "failures")) == 2 * len(samples)


def test_a_folder_that_cannot_be_written_does_not_hide_the_verdict() -> None:
    Path("failures").write_text("mine")
    assert failure(swapped(CLIP), CLIP).startswith("damaged: wrong colours")


# Inside the user's process


@pytest.mark.integration
def test_workers_of_xdist_share_the_folder_of_failures() -> None:
    """Tests of one name in two files must not overwrite each other's files."""
    write_png("reference.png", CLIP[0])
    test = "import numpy, pdmd\ndef test_it():\n    pdmd.assert_same_sample(numpy.zeros((63, 95, 3)), 'reference.png')"
    for name in "abcd":
        Path(f"test_{name}.py").write_text(test)
    subprocess.run([sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "xdist", "-n2"], check=False)
    assert len(contents("failures")) == 8


@pytest.mark.integration
@pytest.mark.parametrize(
    "call", ["assert_same_sample(clip, 'clip.mp4')", "optical_flow_dis(clip)", "compare('clip.npy', 'clip.npy')"]
)
def test_a_first_call_needs_no_large_library_and_draws_no_random_number(call: str, monkeypatch) -> None:
    """rich draws a number when it is imported, which changed the next seed of the user's test."""
    monkeypatch.setenv("PDMD_UPDATE_REFERENCES", "1")
    np.save("clip.npy", CLIP)
    program = f"""
import random, sys
sys.modules.update(torch=None, pandas=None, pytest=None)
import numpy, pdmd
clip = numpy.load('clip.npy')
state = random.getstate()
pdmd.{call}
assert random.getstate() == state
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_a_square_in_a_few_frames_of_an_otherwise_equal_clip_fails() -> None:
    """No drift explains it, so it does not get the wider limit of a limb that moves differently."""
    scene = cv2.resize(picture(0), (480, 480), interpolation=cv2.INTER_CUBIC)
    reference = np.stack([np.roll(scene, frame, axis=1) for frame in range(9)])
    new = reference.copy()
    new[3:6, 100:132, 300:332] = 0.7 * new[3:6, 100:132, 300:332]
    assert "a region differs" in failure(new, reference)
