"""How a lossy file was compressed, so that other frames can be given the same loss."""

from __future__ import annotations

import re
import tempfile
from collections.abc import Callable
from functools import partial
from io import BytesIO
from itertools import islice
from pathlib import Path
from typing import Any

import cv2
import numpy as np
from PIL import Image, JpegImagePlugin

from pdmd.errors import UserError

from .array_file import holds_array
from .image_file import opened_image
from .kinds import frame_files, holds_images
from .reading import FOLDER_FPS, Clip, Frames, read_video
from .video_file import opened_video
from .writing import Encoder, encode_video

#: Saves frames and reads them again, as uint8 (F, H, W, 3). Raises UserError if they cannot be saved.
Compression = Callable[[Frames], np.ndarray]

WEBP_QUALITIES = 75, 80, 85, 90, 95  # the usual ones; a WebP does not state its own
WEBP_PICTURE = re.compile(rb"VP8[ L]")  # the chunk of a lossy picture, or of a lossless one
#: The encoder for each lossy codec of videos.
ENCODERS = {"h264": "libx264", "hevc": "libx265", "vp8": "libvpx", "vp9": "libvpx-vp9", "mpeg4": "mpeg4"}
#: x264 writes its settings into the first frame. These are the ones that it also takes under the same names.
X264_NOTE = re.compile(rb"x264 - core .*? options: ([ -~]+)")
X264_SETTINGS = (
    "crf qp bitrate cabac ref me subme trellis 8x8dct bframes b_adapt weightp keyint rc_lookahead mbtree threads "
    "lookahead_threads sliced_threads"
).split()


def compression_of(sample: Frames) -> Compression | None:
    """The compression of a sample's file. None for frames in memory, for lossless files, and for unknown codecs."""
    if not isinstance(sample, Clip) or holds_array(sample.path):
        return None
    file = frame_files(sample.path)[0] if sample.path.is_dir() else sample.path
    return _of_images(file, sample) if holds_images(file) else _of_video(sample)


def _of_images(file: Path, sample: Clip) -> Compression | None:
    with opened_image(file) as image:
        if isinstance(image, JpegImagePlugin.JpegImageFile):
            subsampling = JpegImagePlugin.get_sampling(image)
            return partial(_through_pillow, format="JPEG", qtables=image.quantization, subsampling=subsampling)
        if image.format == "GIF":
            return partial(_through_gif, sample)
        chunk = WEBP_PICTURE.search(file.read_bytes()) if image.format == "WEBP" else None
    return partial(_through_webp, sample) if chunk and chunk[0] == b"VP8 " else None


def _through_pillow(frames: Frames, **options: Any) -> np.ndarray:
    saved = []
    for frame in frames:
        content = BytesIO()
        Image.fromarray(frame).save(content, **options)
        with Image.open(content) as image:
            saved.append(np.asarray(image.convert("RGB")))
    return np.stack(saved)


def _through_gif(model: Clip, frames: Frames) -> np.ndarray:
    """Compress frames like the GIF clip `model`. A GIF does not record its dithering, so three methods are tried on the
    first frame. The method whose error is closest to that frame's distance from the GIF's first frame is used."""
    target, first = model.pick([0])[0], next(iter(frames))
    palette = Image.fromarray(np.concatenate(model.pick(sorted({0, len(model) // 2, len(model) - 1})))).quantize()
    ways: list[Compression] = [partial(_through_pillow, format="GIF"), partial(_dithered, palette), _in_fixed_palette]
    loss = cv2.norm(target, first)
    return min(ways, key=lambda save: abs(cv2.norm(save(first[None])[0], first) - loss))(frames)


def _dithered(palette: Image.Image, frames: Frames) -> np.ndarray:
    """With one palette for all frames and error diffusion, as FFmpeg's `palettegen` and most editors save a GIF."""
    images = [Image.fromarray(frame).quantize(palette=palette) for frame in frames]
    return np.stack([np.asarray(image.convert("RGB")) for image in images])


def _in_fixed_palette(frames: Frames) -> np.ndarray:
    """As FFmpeg saves a GIF by default."""
    write = partial(encode_video, frames=frames, fps=FOLDER_FPS, encoder=Encoder("gif", "bgr8", {}))
    return _through_file("clip.gif", write)


def _through_webp(model: Clip, frames: Frames) -> np.ndarray:
    """Compress frames like the WebP clip `model`, at the quality that best reproduces that clip's first frame."""
    target, beginning = model.pick([0])[0], list(islice(frames, 2))

    def save(frames: Frames, quality: int) -> np.ndarray:
        if len(frames) == 1 or model.path.is_dir():
            return _through_pillow(frames, format="WEBP", quality=quality)
        first, *others = (Image.fromarray(frame) for frame in frames)
        write = partial(first.save, save_all=True, append_images=others, duration=100, quality=quality)
        return _through_file("clip.webp", write)

    def distance(quality: int) -> float:
        return cv2.norm(save(beginning, quality)[0], target)

    return save(frames, min(WEBP_QUALITIES, key=distance))


def _through_file(name: str, write: Callable[[Path], object]) -> np.ndarray:
    try:
        with tempfile.TemporaryDirectory(prefix="pdmd-") as folder:
            write(Path(folder, name))
            return read_video(Path(folder, name)).frames
    except OSError as error:
        raise UserError(f"cannot write a temporary file: {error.strerror or error}") from error


def _of_video(sample: Clip) -> Compression | None:
    """A video's compression: with the settings that x264 wrote into the file, or else at the file's bit rate."""
    with opened_video(sample.path) as (container, stream):
        codec, pix_fmt = stream.codec_context.name, stream.codec_context.pix_fmt or ""
        if codec not in ENCODERS or not pix_fmt.startswith("yuv"):
            return None
        packets = container.demux(stream)
        first_packet = bytes(next(packets))
        size = len(first_packet) + sum(packet.size for packet in packets)
    fps = sample.fps or FOLDER_FPS
    if note := X264_NOTE.search(first_packet):
        stated = re.findall(r"(\w+)=([\w.]+)", note[1].decode())
        options = {"x264-params": ":".join(f"{name}={value}" for name, value in stated if name in X264_SETTINGS)}
    else:
        options = {"b": str(round(8 * size * fps / len(sample))), "threads": "1"}
    if codec == "hevc":
        options["x265-params"] = "log-level=none"
    encoder = Encoder(ENCODERS[codec], pix_fmt, options)
    return lambda frames: _through_file("clip.mkv", partial(encode_video, frames=frames, fps=fps, encoder=encoder))
