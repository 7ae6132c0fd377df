"""Which files of a folder count: links, pipes, pointers and copies, and manifests as other tools write them."""

import os
import wave
from pathlib import Path

import av
import numpy as np
import pytest
from PIL import Image

from pdmd.benchmark.compare.pair.sides import suite_of
from pdmd.benchmark.samples.manifest import Sample, with_relative_paths
from pdmd.benchmark.suites import get_suite
from pdmd.errors import UserError
from pdmd.media import frame_files, path_inside, read_through, read_video, write_png, write_video
from tests.support.read_folders import clips_in, images_in
from tests.support.systems import needs_linux, needs_posix

MOTION = get_suite("motion")
POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 12345\n"


def touch(folder: Path, *names: str | bytes, content: bytes = b"x") -> Path:
    for name in names:
        path = Path(os.fsdecode(os.fsencode(folder) + b"/" + os.fsencode(name)))
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    return folder


def names(folder: Path) -> list[str]:
    return clips_in(folder).files


def test_links_to_files_and_folders_are_followed(tmp_path) -> None:
    touch(tmp_path / "blobs", "abc")
    snapshot = tmp_path / "snapshot"
    snapshot.mkdir()
    (snapshot / "c1.mp4").symlink_to("../blobs/abc")
    touch(tmp_path / "run", "c2.mp4")
    (snapshot / "more").symlink_to("../run")
    (tmp_path / "run" / "loop").symlink_to("../snapshot")
    assert names(snapshot) == ["c1.mp4", "more/c2.mp4"]
    assert path_inside(snapshot, "more/c2.mp4").read_bytes() == b"x"


@needs_posix
def test_what_only_looks_like_a_clip_is_named_and_never_opened(tmp_path) -> None:
    touch(tmp_path, "a.mp4", "a-audio.mp4", "a.gif", "b-audio.mp4", ".c.mp4", "notes.txt")
    touch(tmp_path, "d.mp4", content=POINTER)
    os.mkfifo(tmp_path / "e.mp4")
    (tmp_path / "f.mp4").symlink_to("nowhere")
    (tmp_path / "g").symlink_to("g")
    listed = clips_in(tmp_path)
    assert listed.files == ["a.mp4", "b-audio.mp4"]
    assert {name: reason.split(";")[0] for name, reason in listed.stored_reasons().items()} == {
        "a-audio.mp4": "is a.mp4 with sound",
        "a.gif": "is a.mp4 as a GIF",
        "d.mp4": "is only a Git LFS pointer",
        "e.mp4": "is not a file but a pipe or a device",
        "f.mp4": "is a link that leads nowhere",
        "g": "cannot be read: Too many levels of symbolic links",
    }
    with pytest.raises(UserError, match="is not a file"):
        path_inside(tmp_path, "e.mp4")


def test_a_folder_without_a_clip_says_what_it_has(tmp_path) -> None:
    touch(tmp_path / "lfs", "a.mp4", "b.mp4", content=POINTER)
    touch(tmp_path / "hidden", ".a.mp4")
    for folder, says in (("lfs", "a.mp4 is only a Git LFS pointer; get the files with"), ("hidden", "hidden files")):
        with pytest.raises(UserError, match=says):
            clips_in(tmp_path / folder)


@needs_linux
def test_names_that_are_not_utf_8_are_read_as_latin_1(tmp_path) -> None:
    touch(tmp_path, b"caf\xe9.mp4")
    assert names(tmp_path) == ["café.mp4"]
    assert path_inside(tmp_path, "café.mp4").read_bytes() == b"x"


@pytest.mark.parametrize(
    "file",
    [
        "out/{n}.mp4",
        "{folder}/out/{n}.mp4",
        "/home/me/run/out/{n}.mp4",
        "run/out/{n}.mp4",
        "out\\{n}.mp4",
        "D:\\run\\out\\{n}.mp4",
    ],
)
def test_a_manifest_may_name_its_files_from_elsewhere(file, tmp_path) -> None:
    touch(tmp_path / "new", "out/1.mp4", "out/2.mp4")
    folder = tmp_path / "new"
    rows = [Sample(str(i), "", 0, file.format(folder=folder, n=i)) for i in (1, 2)]
    assert [row.file for row in with_relative_paths(folder, rows)] == ["out/1.mp4", "out/2.mp4"]


def test_files_elsewhere_are_no_files_of_the_folder(tmp_path) -> None:
    touch(tmp_path, "base/1.mp4", "student/1.mp4")
    rows = [Sample("1", "", 0, str(tmp_path / "base/1.mp4"))]
    assert with_relative_paths(tmp_path / "student", rows) == rows


def test_animated_images_are_clips(tmp_path) -> None:
    """A WebP whose frames are all the same has lost its time, and is a clip that stands still."""
    frames = [Image.new("RGB", (16, 16), colour) for colour in ("red", "blue")]
    for ending in ("webp", "png"):
        frames[0].save(tmp_path / f"moves.{ending}", save_all=True, append_images=frames[1:], duration=100)
        frames[0].save(tmp_path / f"still.{ending}")
    frames[0].save(tmp_path / "a.jpg")
    assert names(tmp_path) == ["moves.png", "moves.webp", "still.webp"]
    assert clips_in(tmp_path).stored_reasons() == {"still.png": "is a single image"}
    assert images_in(tmp_path).files == ["a.jpg", "still.png"]  # still.webp is a copy
    assert suite_of([tmp_path]) == "motion"
    assert read_through(tmp_path / "still.webp", lambda clip: (clip.still, len(clip)), moving=True) == (True, 16)


def test_files_of_unusual_extensions_are_recognised_by_their_content(tmp_path, monkeypatch) -> None:
    """Clips and images are read, text and sound do not count, and everything else is named."""
    pixels = np.random.default_rng(0).integers(0, 255, (3, 32, 32, 3), np.uint8)
    write_video(tmp_path / "a.mp4", pixels, 8)
    for name, codec, kind in (("a.flv", "flv", "flv"), ("a.mts", "mpeg2video", "mpegts"), ("a.wmv", "wmv2", "asf")):
        with av.open(str(tmp_path / name), "w", format=kind) as file:
            stream = file.add_stream(codec, rate=25)
            stream.codec_context.height = stream.codec_context.width = 32
            stream.codec_context.pix_fmt = "yuv420p"
            file.mux([*(p for x in pixels for p in stream.encode(av.VideoFrame.from_ndarray(x))), *stream.encode()])
    with wave.open(str(tmp_path / "a.wav"), "wb") as sound:
        sound.setparams((1, 2, 8000, 0, "NONE", ""))
        sound.writeframes(bytes(1600))
    for name in ("b.jfif", "b.avif"):
        Image.fromarray(pixels[0]).save(tmp_path / name, "JPEG" if name == "b.jfif" else None)
    touch(tmp_path, "a.srt", content="1\n00:00:00 --> é".encode("latin-1"))
    np.save(tmp_path / "latents.npy", pixels)
    touch(tmp_path / "closed", "c.mp4")

    def scandir(folder: Path) -> object:
        if folder.name == "closed":
            raise PermissionError(13, "Permission denied")
        return list_folder(folder)

    list_folder = os.scandir
    monkeypatch.setattr(os, "scandir", scandir)
    assert names(tmp_path) == ["a.flv", "a.mp4", "a.mts", "a.wmv"]
    images = images_in(tmp_path)
    assert images.files == ["b.avif", "b.jfif"]
    assert images.stored_reasons() == {
        "closed": "cannot be read: Permission denied",
        "latents.npy": "is neither an image nor a video that can be read",
    }
    for file in (*names(tmp_path), *images.files):
        assert read_video(tmp_path / file).frames.shape[1:] == (32, 32, 3)


def test_a_folder_of_frames_is_a_clip(tmp_path, cli, capsys) -> None:
    """Their numbers give the order. Without a word that they are frames, single images stay what they are."""
    pixels = np.random.default_rng(0).integers(0, 255, (11, 64, 64, 3), np.uint8)
    for side, step in (("base", 4), ("student", 0)):
        for clip in "ab":
            for i in range(11):
                write_png(tmp_path / side / clip / f"frame_{i}.png", np.roll(pixels[0], step * i, 1))
    assert names(tmp_path / "base") == ["a", "b"]
    seen = read_video(tmp_path / "base" / "a")
    np.testing.assert_array_equal(seen.frames[10], np.roll(pixels[0], 40, 1))
    assert (len(seen.frames), seen.fps) == (11, 8)
    assert suite_of([tmp_path / "base"]) == "motion"
    assert cli("compare", "base", "student") != 2
    assert "-100 %" in capsys.readouterr().out
    touch(tmp_path / "images", "d07/0001.png", "d07/0002.png", "d08/1.png", "d08/2.png")
    assert suite_of([tmp_path / "images"]) == "diversity"
    assert cli("compare", "images", "images") == 2
    assert "if each folder has the frames of a clip, add --suite motion" in "".join(capsys.readouterr())
    assert len(images_in(tmp_path / "images").files) == 4
    assert names(tmp_path / "images") == ["d07", "d08"]  # asked for clips
    write_video(tmp_path / "base" / "a.mp4", pixels, 8)
    assert names(tmp_path / "base") == ["a.mp4"]
    assert clips_in(tmp_path / "base").stored_reasons().keys() == {"a", "b"}


@pytest.mark.parametrize(
    ("files", "frames"),
    [
        (["10.png", "9.png"], ["9.png", "10.png"]),
        (["cat_2.png", "cat_1.png"], ["cat_1.png", "cat_2.png"]),
        (["2_rgb.png", "1_rgb.png", "preview.png"], ["1_rgb.png", "2_rgb.png"]),
        (["run3_1.jpg", "run3_2.jpg"], ["run3_1.jpg", "run3_2.jpg"]),
        (["cat_1.png", "dog_2.png"], []),
        (["1_1.png", "2_2.png"], []),
        (["1.png", "01.png"], []),
        (["1.png"], []),
    ],
)
def test_frames_as_people_name_them(tmp_path, files, frames) -> None:
    touch(tmp_path, *files)
    assert [file.name for file in frame_files(tmp_path)] == frames
