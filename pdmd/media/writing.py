"""Writes arrays as video and PNG files, and arranges frames into contact sheets.

The codecs are set up so that the same frames give the same bytes. Every file is written whole or not at all.
"""

import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from fractions import Fraction
from itertools import chain
from pathlib import Path
from typing import cast

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.io.files import write_atomically, write_bytes

AVX512 = 256  # OpenCV's CPU_AVX512_SKX, which its Python does not name
#: FFmpeg's numbers for the colour matrix and range with which PyAV converts RGB to YUV. A file has to state them, since
#: players assume BT.709 from 720p on.
BT601, LIMITED_RANGE = 6, 1


@dataclass(frozen=True)
class Encoder:
    """One of FFmpeg's encoders, with its format of pixels and its options."""

    name: str
    pix_fmt: str
    options: Mapping[str, str]


@dataclass(frozen=True)
class Codec:
    """The settings with which pdmd writes videos, by FFmpeg's names. An option that is None is not passed on.

    The encoder uses one thread, because its bytes depend on the number of threads.
    """

    codec: str = "libx264"
    crf: int | None = 12
    pix_fmt: str = "yuv420p"
    preset: str | None = "veryfast"
    threads: int = 1

    @property
    def suffix(self) -> str:
        """Return the ending of the file's name, which decides the container."""
        return CONTAINERS[self.codec]

    @property
    def options(self) -> dict[str, str]:
        options: dict[str, object] = {"crf": self.crf, "preset": self.preset, "threads": self.threads}
        if self.codec == "libx264" and cv2.checkHardwareSupport(AVX512):
            options["x264-params"] = "asm=AVX2"  # with AVX-512, x264 writes different bytes on each run
        return {name: str(value) for name, value in options.items() if value is not None}

    @property
    def encoder(self) -> Encoder:
        return Encoder(self.codec, self.pix_fmt, self.options)


#: Containers that store the exact frame rate.
CONTAINERS = {"libx264": ".mp4", "ffv1": ".mkv"}
CODEC = Codec()
LOSSLESS = Codec("ffv1", crf=None, pix_fmt="bgr0", preset=None)


def as_fraction(fps: float | Fraction) -> Fraction:
    """Return a frame rate as the fraction that containers store. For example, 23.976 becomes 24000/1001."""
    exact = Fraction(fps).limit_denominator(1001)
    for base in (24, 30, 60):
        if abs(float(fps) - base * 1000 / 1001) < 1e-3:
            return Fraction(base * 1000, 1001)
    return exact


def write_video(path: Path | str, frames: Iterable[np.ndarray], fps: float | Fraction, codec: Codec = CODEC) -> None:
    """Write a clip at exactly `fps`, as H.264 in MP4 or as FFV1 in Matroska.

    `frames` is an array, uint8 (F, H, W, 3), RGB, or an iterable of such frames. Raises UserError if the file cannot be
    written, and for H.264 if the height or the width is odd.
    """
    if isinstance(frames, np.ndarray):
        _check_pixels(frames, 4)
    encode_video(Path(path), frames, fps, codec.encoder)


def encode_video(path: Path, frames: Iterable[np.ndarray], fps: float | Fraction, encoder: Encoder) -> None:
    """Write a clip as `write_video` does, but with any of FFmpeg's encoders.

    The ending of the file's name decides the container.
    """
    import av  # slow to import, and only needed here

    remaining = iter(frames)
    first = next(remaining)
    _check_pixels(first, 3)
    height, width = first.shape[:2]
    if encoder.pix_fmt == "yuv420p" and (height % 2 or width % 2):
        raise UserError(
            f"cannot write {path}: H.264 needs even sides, and the frames are {width} x {height}; use --lossless"
        )
    if encoder.name not in av.codecs_available:
        raise UserError(f"cannot write {path}: this PyAV lacks the encoder {encoder.name}; install its wheel from PyPI")

    def write(temporary: Path) -> None:
        is_matroska = path.suffix.lower() in (".mkv", ".webm")
        options = {"fflags": "+bitexact"} if is_matroska else {}  # without it, FFmpeg writes a random identifier
        with av.open(str(temporary.absolute()), "w", options=options) as container:
            stream = cast(av.VideoStream, container.add_stream(encoder.name, rate=as_fraction(fps)))
            context = stream.codec_context
            context.width, context.height, context.pix_fmt = width, height, encoder.pix_fmt
            context.options = {**encoder.options}
            if encoder.pix_fmt.startswith("yuv"):
                context.colorspace, context.color_range = BT601, LIMITED_RANGE
            for frame in chain([first], remaining):
                container.mux(stream.encode(av.VideoFrame.from_ndarray(np.ascontiguousarray(frame), format="rgb24")))
            container.mux(stream.encode())  # flushes the frames that the encoder still holds

    try:
        write_atomically(path, write)
    except av.FFmpegError as error:
        problem = f"cannot write {path}: {encoder.name} refuses these frames ({error.strerror})"
        # The video reader decord brings an old libvpx. If it was imported first, PyAV may be using that copy.
        if "decord" in sys.modules and encoder.name.startswith("libvpx"):
            problem += "; import av before decord, or use .mp4"
        raise UserError(problem) from error


def write_png(path: Path | str, image: np.ndarray) -> None:
    """Write an image, uint8 (H, W, 3), RGB, as PNG. Raises UserError if the file cannot be written."""
    _check_pixels(image, 3)
    success, content = cv2.imencode(".png", cv2.cvtColor(image, cv2.COLOR_RGB2BGR))
    if not success:
        raise UserError(f"cannot encode {path} as PNG")
    write_bytes(Path(path), content.tobytes())


def contact_sheet(clips: Sequence[np.ndarray], columns: int, gap: int = 2, scale: int = 1) -> np.ndarray:
    """Return one picture, uint8 (H', W', 3), with a row of `columns` evenly spaced frames for each clip.

    Each clip is uint8 (F, H, W, 3). `gap` is the white space between frames in pixels, and `scale` enlarges the frames.
    """
    end = -gap if gap else None  # cuts off the gap after the last frame, and below the last row
    rows = []
    for clip in clips:
        picked = clip[np.linspace(0, len(clip) - 1, columns).round().astype(int)]
        picked = picked.repeat(scale, axis=1).repeat(scale, axis=2)
        padded = np.pad(picked, ((0, 0), (0, gap), (0, gap), (0, 0)), constant_values=255)
        rows.append(np.concatenate(list(padded), axis=1)[:, :end])
    return np.concatenate(rows)[:end]


def image_grid(images: Sequence[np.ndarray], columns: int, scale: int = 1) -> np.ndarray:
    """Return one picture that shows images of one size, uint8 (H, W, 3), in rows of `columns`. The last row is filled
    up with white."""
    white = np.full_like(images[0], 255)
    missing = -len(images) % columns
    filled = list(images) + [white] * missing
    rows = [np.stack(filled[start : start + columns]) for start in range(0, len(filled), columns)]
    return contact_sheet(rows, columns, scale=scale)


def codec_record(codec: Codec = CODEC) -> dict[str, object]:
    """Return the codec's settings as a dictionary, so that a result can record how its videos were written."""
    return {name: value for name, value in asdict(codec).items() if value is not None}


def _check_pixels(pixels: np.ndarray, ndim: int) -> None:
    if pixels.dtype != np.uint8 or pixels.ndim != ndim or pixels.shape[-1] != 3 or 0 in pixels.shape:
        raise ValueError(f"expected non-empty uint8 with {ndim} axes, the last of 3, got {pixels.dtype} {pixels.shape}")
