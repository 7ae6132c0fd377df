"""Clips and images of other tools are read as a player or viewer shows them, or refused in one line."""

import os
import struct
from fractions import Fraction
from pathlib import Path

import av
import numpy as np
import pytest
from PIL import Image, ImageCms, PngImagePlugin

from pdmd import media
from pdmd.errors import UserError
from pdmd.media.video_file import upright

RED, WHITE = (255, 0, 0), (255, 255, 255)
#: Four colours, so that each way to turn and mirror them looks different.
CORNERS = np.array([[RED, (0, 255, 0)], [(0, 0, 255), WHITE]], np.uint8).repeat(24, 0).repeat(32, 1)


def encode(path: Path, frames: np.ndarray, codec: str, pix_fmt: str = "yuv420p", **settings: object) -> Path:
    """Write frames (F, H, W, 3 or 4) at 16 a second, with these settings of the stream."""
    with av.open(str(path), "w", options=settings.pop("options", {})) as file:
        stream = file.add_stream(codec, rate=16)
        stream.height, stream.width, stream.pix_fmt = *frames.shape[1:3], pix_fmt
        if turn := settings.pop("turn", None):
            if not hasattr(stream, "set_display_rotation"):
                pytest.skip("this PyAV cannot write a rotation")
            stream.set_display_rotation(*turn)
        for name, value in settings.items():
            setattr(stream.codec_context, name, value)
        for frame in frames:
            kind = "rgba" if frame.shape[-1] == 4 else "rgb24"
            file.mux(stream.encode(av.VideoFrame.from_ndarray(frame, format=kind)))
        file.mux(stream.encode())
    return path


def moving(frames: int) -> np.ndarray:
    noise = np.random.default_rng(0).integers(0, 256, (6, 10, 3), np.uint8).repeat(8, 0).repeat(8, 1)
    return np.stack([np.roll(noise, 2 * i, 1) for i in range(frames)])


def test_a_rotation_flag_turns_the_picture(tmp_path) -> None:
    path = encode(tmp_path / "a.mp4", CORNERS[None].repeat(2, 0), "libx264", turn=(90, False, False))
    read = media.read_video(path).frames
    np.testing.assert_allclose(read[0, 16::32, 12::24].astype(int), np.rot90(CORNERS)[16::32, 12::24], atol=5)


@pytest.mark.parametrize(
    ("matrix", "seen"),
    [
        ((1, 0, 0, 1), CORNERS),
        ((-1, 0, 0, 1), CORNERS[:, ::-1]),
        ((1, 0, 0, -1), CORNERS[::-1]),
        ((-1, 0, 0, -1), CORNERS[::-1, ::-1]),
        ((0, 1, -1, 0), np.rot90(CORNERS, -1)),
        ((0, -1, 1, 0), np.rot90(CORNERS)),
        ((0, 1, 1, 0), CORNERS.swapaxes(0, 1)),
        ((0, -1, -1, 0), np.rot90(CORNERS, 2).swapaxes(0, 1)),
    ],
)
def test_a_display_matrix_turns_and_mirrors(matrix, seen) -> None:
    a, b, c, d = matrix
    np.testing.assert_array_equal(upright(CORNERS, np.array([a, b, 0, c, d, 0, 0, 0, 1]) * 2**16), seen)


def test_pixels_that_are_not_square_are_stretched(tmp_path) -> None:
    frames = CORNERS[None].repeat(2, 0)
    for aspect, shape in ((Fraction(2), (48, 128)), (Fraction(1, 2), (96, 64)), (Fraction(81, 80), (48, 64))):
        path = encode(tmp_path / "a.mp4", frames, "libx264", sample_aspect_ratio=aspect)
        assert media.read_video(path).frames.shape == (2, *shape, 3)


@pytest.mark.parametrize(
    ("name", "codec", "pix_fmt"),
    [("a.webm", "libvpx-vp9", "yuva420p"), ("a.mov", "prores_ks", "yuva444p10le"), ("b.mov", "png", "rgba")],
)
def test_a_transparent_clip_lies_on_white(tmp_path, name: str, codec: str, pix_fmt: str) -> None:
    clear = np.zeros((2, 48, 64, 4), np.uint8)
    clear[:, :24] = (*RED, 255)
    read = media.read_video(encode(tmp_path / name, clear, codec, pix_fmt)).frames[1]
    np.testing.assert_allclose(read[[4, 40], 8].astype(int), [RED, WHITE], atol=5)


def test_a_transparent_image_lies_on_white(tmp_path) -> None:
    clear = Image.new("RGBA", (16, 16))
    clear.paste(RED, (0, 0, 16, 8))
    clear.putpixel((0, 15), (0, 0, 0, 128))
    clear.save(tmp_path / "a.png")
    clear.save(tmp_path / "a.webp", lossless=True)
    clear.convert("P").save(tmp_path / "palette.png", transparency=clear.convert("P").getpixel((8, 15)))
    Image.new("L", (16, 16)).save(tmp_path / "grey.png", transparency=0)
    for name in ("a.png", "a.webp", "palette.png"):
        read = media.read_video(tmp_path / name).frames[0]
        assert [tuple(read[4, 8]), tuple(read[12, 8])] == [RED, WHITE], name
    assert media.read_video(tmp_path / "a.png").frames[0, 15, 0].tolist() == [127] * 3
    assert media.read_video(tmp_path / "grey.png").frames.min() == 255


@pytest.mark.parametrize("mode", ["F", "I"])
def test_an_image_of_32_bits_is_refused(tmp_path, mode: str) -> None:
    Image.new(mode, (16, 16)).save(tmp_path / "a.tif")
    with pytest.raises(UserError, match=r"a\.tif has 32-bit pixels.*save it with 8 or 16 bits"):
        media.read_video(tmp_path / "a.tif")


@pytest.mark.parametrize("ending", [".gif", ".webp", ".png"])
def test_an_animated_picture_is_a_clip(tmp_path, ending: str) -> None:
    """Pillow joins equal frames, as most programs do."""
    frames, path = moving(8)[[0, 1, 2, 2, 2, 3, 4, 4]], tmp_path / f"a{ending}"
    first, *others = map(Image.fromarray, frames)
    first.save(path, save_all=True, append_images=others, duration=100, loop=0, lossless=True)
    read = media.read_video(path)
    assert (read.fps, read.still, media.kind_of(path)) == (10, False, "video")
    np.testing.assert_allclose(
        read.frames.astype(int), frames, atol=2
    )  # of 60 colours, a GIF keeps all but the last bit
    first.save(path)
    assert media.kind_of(path) == ("video" if ending == ".gif" else "image")


@pytest.mark.parametrize(
    ("name", "codec", "options"),
    [
        ("a.mkv", "libx264", {}),
        ("a.webm", "libvpx", {}),
        ("live.webm", "libvpx", {"live": "1"}),
        ("a.avi", "mpeg4", {}),
        ("a.ts", "libx264", {}),
        ("a.mp4", "libx264", {"movflags": "faststart"}),
        ("a.gif", "", {}),
        ("a.png", "", {}),
        ("a.webp", "", {}),
    ],
)
def test_a_clip_that_was_cut_short_is_refused(tmp_path, name: str, codec: str, options: dict[str, str]) -> None:
    frames, path = moving(24), tmp_path / name
    if codec:
        encode(path, frames, codec, options=options)
    else:
        first, *others = map(Image.fromarray, frames)
        first.save(path, save_all=True, append_images=others, duration=100)
    whole = path.read_bytes()
    assert len(media.read_video(path).frames) == 24
    for share in (0.5, 0.9):
        path.write_bytes(whole[: int(len(whole) * share)])
        with pytest.raises(UserError, match="cut short"):
            media.read_video(path)


def test_a_clip_begins_again_if_its_frames_appear_at_other_times_than_its_packets(tmp_path) -> None:
    """An AVI states the times of decoding, which B-frames change."""
    frames = moving(24)
    for name, begins in (("a.mp4", 1), ("a.avi", 2)):
        encode(tmp_path / name, frames, "libx264", options={})
        clips: list[media.Clip] = []
        read = media.read_through(tmp_path / name, lambda clip, clips=clips: (clips.append(clip), [*clip])[1])
        assert (len(clips), clips[-1].fps, len(clips[-1])) == (begins, 16, 24)
        assert abs(np.stack(read).astype(int) - frames).mean() < 5


def test_a_clip_may_be_larger_than_memory_but_not_an_array_of_it(tmp_path, monkeypatch) -> None:
    path = encode(tmp_path / "a.mp4", moving(24), "libx264")
    monkeypatch.setattr(media.reading, "MAX_ARRAY", 8 * moving(1).size)
    assert media.read_through(path, lambda clip: sum(1 for _ in clip)) == 24
    with pytest.raises(UserError, match="its frames take more than"):
        media.read_video(path)


def test_an_empty_packet_repeats_the_frame_before_it(tmp_path) -> None:
    """So Theora stores a frame that does not change."""
    path = encode(tmp_path / "a.nut", moving(4), "mpeg4", max_b_frames=0)
    with av.open(str(path)) as old, av.open(str(tmp_path / "b.nut"), "w") as new:
        stream = new.add_stream_from_template(old.streams.video[0])
        for number, packet in enumerate(old.demux(video=0)):
            if packet.size:
                same = av.Packet(0 if number == 2 else packet)
                same.pts, same.dts, same.time_base, same.stream = packet.pts, packet.dts, packet.time_base, stream
                new.mux(same)
    frames = media.read_video(tmp_path / "b.nut").frames
    assert len(frames) == 4
    np.testing.assert_array_equal(frames[2], frames[1])


@pytest.mark.parametrize("last", [40, 65530])
def test_a_frame_that_stays_for_hours_is_refused(tmp_path, last: int) -> None:
    first, *others = map(Image.fromarray, moving(3))
    first.save(tmp_path / "a.gif", save_all=True, append_images=others, duration=[20, 20, 10 * last])
    if last == 40:
        assert len(media.read_video(tmp_path / "a.gif").frames) == 22
    else:
        with pytest.raises(UserError, match="hold one frame thousands of times too long"):
            media.read_video(tmp_path / "a.gif")


@pytest.mark.skipif(not hasattr(os, "mkfifo"), reason="needs pipes with a name")
def test_a_pipe_or_a_folder_is_not_opened(tmp_path) -> None:
    os.mkfifo(tmp_path / "a.mp4")
    (tmp_path / "b.mp4").mkdir()
    for name in ("a.mp4", "b.mp4"):
        with pytest.raises(UserError, match="is not a file"):
            media.read_video(tmp_path / name)
        with pytest.raises(UserError, match="is not a file"):
            media.path_inside(tmp_path, name)
    assert media.kind_of(tmp_path / "none.png") != "video"


@pytest.mark.parametrize(
    ("transfer", "primaries", "stored", "seen"),
    [
        (16, 9, 0.38, 100),  # PQ and HLG of a grey card and of white paper: ITU-R BT.2408, table 1
        (18, 9, 0.38, 100),
        (16, 9, 0.58, 224),
        (18, 9, 0.75, 224),
        (1, 12, (234, 51, 35), (255, 0, 0)),  # Display P3
        (1, 1, (234, 51, 35), (234, 51, 35)),
    ],
)
def test_wide_and_hdr_clips_look_as_on_a_usual_screen(tmp_path, transfer, primaries, stored, seen) -> None:
    colour = stored if isinstance(stored, tuple) else (round(255 * stored),) * 3
    frames = np.full((2, 32, 32, 3), colour, np.uint8)
    path = encode(tmp_path / "a.mp4", frames, "libx264", color_trc=transfer, color_primaries=primaries)
    np.testing.assert_allclose(media.read_video(path).frames[1, 16, 16].astype(int), seen, atol=4)


@pytest.mark.parametrize("pix_fmt", ["yuv420p", "yuvj420p", "yuv420p10le"])
def test_a_clip_of_any_range_and_depth_keeps_its_greys(tmp_path, pix_fmt: str) -> None:
    grey = np.full((2, 32, 32, 3), 60, np.uint8)
    seen = media.read_video(encode(tmp_path / "a.mp4", grey, "libx264", pix_fmt)).frames
    np.testing.assert_allclose(seen.astype(int), grey, atol=2)


def test_colour_profiles_of_images_are_applied(tmp_path) -> None:
    """A profile that is sRGB's changes no pixel. Display P3's is made of it by moving the three primaries."""
    srgb = ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")).tobytes()
    wide = bytearray(srgb)
    for name, xyz in (
        (b"rXYZ", (0.5151, 0.2412, -0.0011)),
        (b"gXYZ", (0.2920, 0.6922, 0.0419)),
        (b"bXYZ", (0.1571, 0.0666, 0.7841)),
    ):
        (at,) = struct.unpack_from(">I", srgb, srgb.index(name) + 4)
        struct.pack_into(">3i", wide, at + 8, *(round(value * 2**16) for value in xyz))
    noise = np.random.default_rng(0).integers(0, 256, (16, 16, 3), np.uint8)
    Image.fromarray(noise).save(tmp_path / "srgb.png", icc_profile=srgb)
    np.testing.assert_array_equal(media.read_video(tmp_path / "srgb.png").frames[0], noise)
    red = Image.new("RGBA", (16, 16), (234, 51, 35, 255))
    red.paste((0, 0, 0, 0), (0, 0, 8, 16))
    red.save(tmp_path / "p3.png", icc_profile=bytes(wide))
    seen = media.read_video(tmp_path / "p3.png").frames[0, 8, ::15].astype(int)
    np.testing.assert_allclose(seen, [WHITE, RED], atol=3)


def test_an_hdr_picture_is_refused(tmp_path) -> None:
    """PNG states it in the chunk cICP, which Pillow ignores."""
    for transfer in (16, 1):
        chunk = PngImagePlugin.PngInfo()
        chunk.add(b"cICP", bytes([9, transfer, 0, 1]))
        Image.new("RGB", (16, 16)).save(tmp_path / f"{transfer}.png", pnginfo=chunk)
    assert media.read_video(tmp_path / "1.png").frames.shape == (1, 16, 16, 3)
    with pytest.raises(UserError, match="is an HDR picture; save it with standard colours"):
        media.read_video(tmp_path / "16.png")


def test_a_png_may_hold_large_notes(tmp_path):
    """ComfyUI stores its workflow in the file, and Pillow refuses more than 1 MB by default."""
    notes, pixels = PngImagePlugin.PngInfo(), np.full((8, 8, 3), 77, np.uint8)
    notes.add_text("workflow", "{}" * 2**20, zip=True)
    Image.fromarray(pixels).save(tmp_path / "image.png", pnginfo=notes)
    assert (media.read_video(tmp_path / "image.png").frames[0] == pixels).all()
    assert PngImagePlugin.MAX_TEXT_CHUNK == 2**20
