"""Works out how a lossy file was compressed, so that other frames can be given the same loss.

If a reference is a JPEG, a GIF, a WebP or a video, its compression alone makes it differ from new frames of the same
seed. So the new frames are compressed in the same way before the two are compared.

Each function named `_through_...` saves frames in some way and reads them back, as uint8 (F, H, W, 3).
"""

import re
import tempfile
from collections.abc import Callable
from fractions import Fraction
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
from .kinds import frame_files, is_read_by_pillow
from .reading import FOLDER_FPS, Clip, Frames, read_video
from .video_file import opened_video
from .writing import Encoder, encode_video

#: Saves frames and reads them again, as uint8 (F, H, W, 3). Raises UserError if they cannot be saved.
Compression = Callable[[Frames], np.ndarray]

#: A WebP does not state its quality, so these usual values are tried.
WEBP_QUALITIES = 75, 80, 85, 90, 95
#: The chunk that holds a WebP's picture: "VP8 " if it is lossy, and "VP8L" if it is lossless.
WEBP_PICTURE = re.compile(rb"VP8[ L]")
#: The encoder for each lossy codec of videos.
ENCODERS = {"h264": "libx264", "hevc": "libx265", "vp8": "libvpx", "vp9": "libvpx-vp9", "mpeg4": "mpeg4"}
#: x264 writes a note with its settings into the first frame.
X264_NOTE = re.compile(rb"x264 - core .*? options: ([ -~]+)")
#: The settings in that note which x264 also accepts as parameters, under the same names.
X264_SETTINGS = (
    "crf qp bitrate cabac ref me subme trellis 8x8dct bframes b_adapt weightp keyint rc_lookahead mbtree threads "
    "lookahead_threads sliced_threads"
).split()


def compression_of(sample: Frames) -> Compression | None:
    """Return a function that compresses frames as the sample's file was compressed.

    Returns None for frames in memory, for lossless files, and for unknown codecs. For a folder of frames, the first
    file decides.
    """
    if not isinstance(sample, Clip) or holds_array(sample.path):
        return None
    file = frame_files(sample.path)[0] if sample.path.is_dir() else sample.path
    return _image_compression(file, sample) if is_read_by_pillow(file) else _video_compression(sample)


def _image_compression(file: Path, reference: Clip) -> Compression | None:
    """Return the compression of a JPEG, a GIF or a lossy WebP, and None for any other image. `file` is the
    reference's file, or its first frame if it is a folder."""
    with opened_image(file) as image:
        if isinstance(image, JpegImagePlugin.JpegImageFile):
            subsampling = JpegImagePlugin.get_sampling(image)
            return partial(_through_pillow, format="JPEG", qtables=image.quantization, subsampling=subsampling)
        if image.format == "GIF":
            return partial(_through_gif, reference)
        if image.format == "WEBP" and _is_lossy_webp(file):
            return partial(_through_webp, reference)
    return None


def _is_lossy_webp(file: Path) -> bool:
    chunk = WEBP_PICTURE.search(file.read_bytes())
    return chunk is not None and chunk[0] == b"VP8 "


def _through_pillow(frames: Frames, **options: Any) -> np.ndarray:
    """Save each frame as an image of its own, with these options of Pillow, and read it back."""
    saved = []
    for frame in frames:
        content = BytesIO()
        Image.fromarray(frame).save(content, **options)
        with Image.open(content) as image:
            saved.append(np.asarray(image.convert("RGB")))
    return np.stack(saved)


def _through_gif(reference: Clip, frames: Frames) -> np.ndarray:
    """Compress frames like the GIF `reference`.

    A GIF does not record its dithering, so three methods are tried on the first of the new `frames`. They are compared
    by the size of their error, and not pixel by pixel. Suppose that the GIF's first frame lies at a distance of 900
    from the new frame, and the methods move the new frame by 300, 850 and 2000. Then the second method is chosen.
    """
    gif_frame = reference.pick([0])[0]
    first_frame = next(iter(frames))
    first_middle_last = reference.pick(sorted({0, len(reference) // 2, len(reference) - 1}))
    palette = Image.fromarray(np.concatenate(first_middle_last)).quantize()
    methods: list[Compression] = [
        partial(_through_pillow, format="GIF"),
        partial(_through_dithering, palette),
        _through_fixed_palette,
    ]
    gif_error = cv2.norm(gif_frame, first_frame)

    def mismatch(method: Compression) -> float:
        error = cv2.norm(method(first_frame[None])[0], first_frame)
        return abs(error - gif_error)

    best_method = min(methods, key=mismatch)
    return best_method(frames)


def _through_dithering(palette: Image.Image, frames: Frames) -> np.ndarray:
    """Reduce all frames to one palette with error diffusion, as FFmpeg's `palettegen` and most editors save a GIF."""
    images = [Image.fromarray(frame).quantize(palette=palette) for frame in frames]
    return np.stack([np.asarray(image.convert("RGB")) for image in images])


def _through_fixed_palette(frames: Frames) -> np.ndarray:
    """Save frames as a GIF with a fixed palette, as FFmpeg does by default, and read them back."""
    write = partial(encode_video, frames=frames, fps=FOLDER_FPS, encoder=Encoder("gif", "bgr8", {}))
    return _through_file("clip.gif", write)


def _through_webp(reference: Clip, frames: Frames) -> np.ndarray:
    """Compress frames like the WebP `reference`, at the quality that best reproduces the reference's first frame."""
    target = reference.pick([0])[0]
    beginning = list(islice(frames, 2))  # with two frames, a clip is saved as an animation

    def save(frames: Frames, quality: int) -> np.ndarray:
        if len(frames) == 1 or reference.path.is_dir():
            return _through_pillow(frames, format="WEBP", quality=quality)
        first, *others = (Image.fromarray(frame) for frame in frames)
        write = partial(first.save, save_all=True, append_images=others, duration=100, quality=quality)
        return _through_file("clip.webp", write)

    def distance(quality: int) -> float:
        return cv2.norm(save(beginning, quality)[0], target)

    return save(frames, min(WEBP_QUALITIES, key=distance))


def _through_file(name: str, write: Callable[[Path], object]) -> np.ndarray:
    """Let `write` make a temporary file with this name, and return the frames in that file."""
    try:
        with tempfile.TemporaryDirectory(prefix="pdmd-") as folder:
            write(Path(folder, name))
            return read_video(Path(folder, name)).frames
    except OSError as error:
        raise UserError(f"cannot write a temporary file: {error.strerror or error}") from error


def _video_compression(reference: Clip) -> Compression | None:
    """Return the compression of a video, or None if its codec is not in ENCODERS or its pixels are not YUV.

    The encoder gets the settings that x264 wrote into the file. Without such settings, it aims at the file's bit rate.
    """
    with opened_video(reference.path) as (container, stream):
        codec, pix_fmt = stream.codec_context.name, stream.codec_context.pix_fmt or ""
        if codec not in ENCODERS or not pix_fmt.startswith("yuv"):
            return None
        packets = container.demux(stream)
        first_packet = bytes(next(packets))
        total_bytes = len(first_packet) + sum(packet.size for packet in packets)
    fps = reference.fps or FOLDER_FPS  # pdmd's default, as for a folder of frames
    if note := X264_NOTE.search(first_packet):
        options = {"x264-params": _x264_params(note[1].decode())}
    else:
        bit_rate = round(8 * total_bytes * fps / len(reference))
        options = {"b": str(bit_rate), "threads": "1"}
    if codec == "hevc":  # x265 would otherwise print its own log
        options["x265-params"] = "log-level=none"
    encoder = Encoder(ENCODERS[codec], pix_fmt, options)
    return partial(_through_encoder, encoder, fps)


def _x264_params(note: str) -> str:
    """Turn x264's note into its parameters. For example, "cabac=1 rc=crf crf=23.0" becomes "cabac=1:crf=23.0"."""
    settings = re.findall(r"(\w+)=([\w.]+)", note)
    return ":".join(f"{name}={value}" for name, value in settings if name in X264_SETTINGS)


def _through_encoder(encoder: Encoder, fps: Fraction, frames: Frames) -> np.ndarray:
    return _through_file("clip.mkv", partial(encode_video, frames=frames, fps=fps, encoder=encoder))
