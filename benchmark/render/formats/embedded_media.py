"""Turns clips and images into what browsers can show, as files or as data URLs within a page."""

import contextlib
import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.io.checksums import digest, json_sha256
from pdmd.io.files import cache_folder, parse_json, read_cached, write_cached
from pdmd.media import CODEC, Clip, Codec, Size, opened_video, read_through, write_video

from ...samples.preview import SMALL, shrunk
from .markup import data_uri

EMBED_LIMIT = 20_000_000  # bytes: a page of this size can still be sent by e-mail
MEDIA_BYTES = 12_000_000  # of a page's data URLs; the rest of EMBED_LIMIT is for its text and tables
PREVIEW_CODEC = Codec(crf=28)
JPEG_QUALITY = 85
DEFAULT_FPS = 8  # for a clip that states no frame rate


def clip_preview(path: Path, side: int) -> str:
    """Return a copy of a clip with a short side of at most `side` pixels, as a data URL.

    It is cached on disk, since a benchmark writes several pages with the same clips.
    """
    key = json_sha256([digest(path), side, PREVIEW_CODEC.options])
    cached = cache_folder("pictures") / key[:2] / f"{key}.json"
    with contextlib.suppress(OSError, ValueError):  # it is JSON, so a file that was cut short is noticed
        return str(parse_json(read_cached(cached)))
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder) / "clip.mp4"
        encode(path, copy, side=side)
        preview = data_uri(copy.read_bytes(), "video/mp4")
    with contextlib.suppress(UserError, OSError):  # the page does not need the cache
        write_cached(cached, json.dumps(preview))
    return preview


def image_preview(path: Path, side: int) -> str:
    """Return a copy of an image with a short side of at most `side` pixels, as a data URL."""
    image = read_through(path, lambda clip: clip.pick([0])[0])  # an image is read as a clip of one frame
    return picture_uri(shrunk(image, side))


def encode(path: Path, copy: Path, side: int | None = None, size: Size | None = None) -> None:
    """Write a copy of the clip at `path` that browsers can play, into the file `copy`.

    With a `side`, the copy is a preview: it is shrunk to that short side in pixels, and compressed harder. With a
    `size`, its frames are resized to that size, as the blind page needs for two clips that must look alike.
    """

    def frames(clip: Clip) -> Iterator[np.ndarray]:
        for frame in clip:
            frame = shrunk(frame, side) if side else frame
            height, width = (length // 2 * 2 for length in frame.shape[:2])  # H.264 needs even sides
            yield frame[:height, :width]

    codec = PREVIEW_CODEC if side else CODEC
    read_through(path, lambda clip: write_video(copy, frames(clip), clip.fps or DEFAULT_FPS, codec), size=size)


def playable(path: Path) -> str:
    """Return the media type of a video if browsers can play it as it is, and "" otherwise."""
    if path.is_dir():
        return ""
    with opened_video(path) as (container, stream):
        codec = stream.codec_context
        container_format = container.format.name
    if container_format.startswith("mov,mp4") and codec.name in ("h264", "libx264") and codec.pix_fmt == "yuv420p":
        return "video/mp4"
    if "webm" in container_format and codec.name.removeprefix("lib") in ("vp8", "vp9", "av1"):
        return "video/webm"
    return ""


def picture_uri(image: np.ndarray) -> str:
    """Return an RGB image, uint8 (H, W, 3), as a data URL: a PNG if it is tiny, and a JPEG otherwise. WebP would be
    smaller, but is much slower to encode."""
    pixels = cv2.cvtColor(image, cv2.COLOR_RGB2BGR)
    if len(image) < SMALL:
        return data_uri(cv2.imencode(".png", pixels)[1].tobytes(), "image/png")
    return data_uri(cv2.imencode(".jpg", pixels, [cv2.IMWRITE_JPEG_QUALITY, JPEG_QUALITY])[1].tobytes(), "image/jpeg")
