"""Decodes videos with FFmpeg, as a player shows them: upright, with square pixels, in sRGB and over white.

PyAV is slow to import, and images and saved results do not need it. So each function imports it itself.

A video is read in two steps. `packet_times` gets the frames' timestamps quickly, without decoding, so that the caller
can choose frames. `video_frames` then decodes them. If it meets other timestamps, it raises OtherTimesError, and the
caller starts again with the slower `decoded_times`.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from fractions import Fraction
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, cast

import numpy as np

from pdmd.errors import UserError
from pdmd.io.libraries.differences import colour_options, open_options

from .picture import check_picture, is_wide, on_screen
from .timing import MAX_FPS, Times

if TYPE_CHECKING:
    from av.container import InputContainer
    from av.rational import AVRational
    from av.video.codeccontext import VideoCodecContext
    from av.video.frame import VideoFrame
    from av.video.reformatter import VideoReformatter
    from av.video.stream import VideoStream

#: Pixels count as square if their aspect ratio is this close to 1, because programs that resize videos round the sizes.
ASPECT_TOLERANCE = 0.05
#: FFmpeg's own decoders of these codecs drop transparency, whereas libvpx keeps it.
ALPHA_DECODERS = {"vp8": "libvpx", "vp9": "libvpx-vp9"}

#: How many bytes FFmpeg reads to detect a format. Reading more is slow for a large file that is not a video. These
#: options are passed as `container_options`, because PyAV 17 crashes if they are passed as `options`.
PROBE_OPTIONS = {"formatprobesize": "4096", "probesize": "4096"}
#: The brands that mark a HEIF photo, as phones take them. FFmpeg would see the tiles of such a photo as videos.
HEIF_BRANDS = ("heic", "heix", "mif1")

# For detecting truncated files:
MAX_MISSING = Fraction(1, 50)  # a complete file may lack this share of its stated length, or 2 frames if that is more
TS_PACKETS = (188, 192, 204)  # the possible sizes of an MPEG-TS packet, in bytes
SEGMENT = b"\x18\x53\x80\x67"  # the element of Matroska and WebM that holds all others
MAX_ELEMENTS = 10**5  # at most this many Matroska elements are inspected; a clip has fewer

Kind = Literal["image", "video", "nothing", "unknown"]  # nothing: text, or sound
Appearance = tuple[int | None, int]  # when a frame appears (None if unknown), and how long it stays, in stream ticks


class OtherTimesError(Exception):
    """The timestamps of a video's decoded frames differ from the timestamps of its packets."""


def packet_times(path: Path) -> Times:
    """Return a video's presentation timestamps, which are read quickly from its packets, without decoding.

    The decoded frames may have other timestamps: an AVI stores decoding timestamps, and some packets hold no frame.
    Raises UserError if the file cannot be read, is damaged or is cut short.
    """
    appearances: list[Appearance] = []
    last_end = Fraction(0)
    with opened_video(path) as (container, stream):
        for packet in container.demux():  # audio packets count towards the file's length, too
            if packet.pts is not None and packet.time_base:
                last_end = max(last_end, (packet.pts + (packet.duration or 0)) * packet.time_base)
            if packet.stream_index != stream.index or not packet.size:
                continue
            if packet.is_corrupt:
                raise _truncation_error(path, len(appearances))
            if not packet.is_discard:
                appearances.append((packet.pts, packet.duration or 0))
        if _is_truncated(path, container, last_end, _exact_fraction(stream.average_rate)):
            raise _truncation_error(path, len(appearances))
        if all(start is not None for start, _ in appearances):
            appearances.sort()
        return _as_times(appearances, container, stream)


def decoded_times(path: Path) -> Times:
    """Decode a whole video, and return the timestamps of its frames.

    Raises UserError if a frame is unreadable or damaged.
    """
    with opened_video(path) as (container, stream):
        frames = _decoded(path, container, stream)
        appearances = [(frame.pts, getattr(frame, "duration", 0) or 0) for frame in frames]  # not in PyAV 14
        return _as_times(appearances, container, stream)


def video_frames(path: Path, times: Times, wanted: Collection[int]) -> Iterator[np.ndarray]:
    """Yield the frames of a video that have the `wanted` indices, as uint8 (H, W, 3).

    All frames are decoded and checked. Raises UserError if any frame cannot be read or is damaged. Raises
    OtherTimesError as soon as a frame's timestamp, or the number of frames, differs from `times`.
    """
    import av

    converter = av.video.reformatter.VideoReformatter()
    matrix: np.ndarray | None = None
    pixel_aspect = Fraction(1)
    count = 0
    with opened_video(path) as (container, stream):
        for number, frame in enumerate(_decoded(path, container, stream)):
            if number == times.count or (times.starts and frame.pts != times.starts[number]):
                raise OtherTimesError
            if number == 0:
                matrix = _display_matrix(frame)
                pixel_aspect = _exact_fraction(stream.sample_aspect_ratio) or Fraction(1)
            count += 1
            if number in wanted:
                pixels = _rgb_pixels(_with_square_pixels(path, frame, pixel_aspect), stream, converter)
                yield pixels if matrix is None else upright(pixels, matrix)
    if count != times.count:
        raise OtherTimesError


def _decoded(path: Path, container: InputContainer, stream: VideoStream) -> Iterator[VideoFrame]:
    """Yield a stream's decoded frames.

    Raises UserError if a frame is damaged, is too small, narrow or large, or differs in size from the first frame.
    """
    decoder = _decoder(stream)
    number = 0
    size = None
    for packet in container.demux(stream):
        # An empty packet only says that the previous frame stays. The very last packet is empty too, but has no time,
        # and must reach the decoder to flush it.
        if not packet.size and packet.pts is not None:
            continue
        for frame in decoder.decode(packet):
            check_picture(path, frame.width, frame.height)
            if frame.is_corrupt:
                raise _truncation_error(path, number)
            size = size or (frame.width, frame.height)
            if (frame.width, frame.height) != size:
                raise UserError(f"{path} has frames of different sizes")
            number += 1
            yield frame


def _exact_fraction(rate: AVRational | Fraction | None) -> Fraction | None:
    """Convert a PyAV rational to a Fraction, since PyAV 19 has its own type. Returns None for a missing value or 0."""
    return Fraction(rate.numerator, rate.denominator) if rate else None


def _as_times(appearances: Sequence[Appearance], container: InputContainer, stream: VideoStream) -> Times:
    """Return the `Times` of a stream whose frames have these appearances.

    The timestamps are left out unless every frame has one. The stated frame rate is left out if it is implausible.
    """
    is_raw = _lacks_timestamps(container)  # a bare stream without a container; FFmpeg invents its frame rate
    unit = _exact_fraction(stream.time_base) or Fraction(1)
    fps = _exact_fraction(stream.average_rate)
    if is_raw or (fps and fps > MAX_FPS):
        fps = None

    timed = [(start, duration) for start, duration in appearances if start is not None]
    if is_raw or not timed or len(timed) < len(appearances):
        return Times(len(appearances), fps=fps)
    last_start, last_duration = max(timed, key=lambda appearance: appearance[0])
    return Times(len(appearances), [start for start, _ in timed], last_start + last_duration, unit, fps)


def _open(path: Path, **options: Any) -> InputContainer:
    import av

    return av.open(str(path.absolute()), "r", **options, **open_options())


@contextmanager
def opened_video(path: Path) -> Iterator[tuple[InputContainer, VideoStream]]:
    """Open a video for a `with` block, and yield the container and its first video stream.

    Raises UserError if opening the file fails, or reading it in the block.
    """
    import av

    try:
        with _open(path) as container:
            if container.metadata.get("major_brand") in HEIF_BRANDS:
                raise UserError(f"{path} is a HEIC photo, which pdmd cannot read; save it as JPEG or PNG")
            streams = _video_streams(container)
            if not streams:
                raise UserError(f"{path} has no video")
            stream = streams[0]
            if stream.codec_context is None:
                raise UserError(f"{path} has a codec that FFmpeg does not know")
            yield container, stream
    except (av.FFmpegError, OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise UserError(f"{path} is not a readable video, or it is cut short ({reason})") from error


def _video_streams(container: InputContainer) -> list[VideoStream]:
    """Return the video streams, without cover art."""
    import av

    cover_art = av.stream.Disposition.attached_pic
    return [stream for stream in container.streams.video if not stream.disposition & cover_art]


def _lacks_timestamps(container: InputContainer) -> bool:
    """Return whether a file is a bare video stream without timestamps."""
    import av

    return av.format.Flags.no_timestamps in av.format.Flags(container.format.flags)


def kind_by_ffmpeg(path: Path) -> Kind:
    """Return what FFmpeg finds in a file with an unusual extension.

    FFmpeg detects MP3 and raw streams in almost any bytes, so these formats count only if the extension fits them.
    """
    import av

    try:
        with _open(path, container_options=PROBE_OPTIONS) as container:
            file_format = container.format
            if container.metadata.get("major_brand") in HEIF_BRANDS:
                return "image"
            if file_format.name.startswith("image2") or file_format.name.endswith("_pipe"):  # formats of still images
                return "unknown"
            is_unreliable = file_format.name == "mp3" or _lacks_timestamps(container)
            if is_unreliable and path.suffix[1:].lower() not in file_format.extensions:
                return "unknown"
            return "video" if _video_streams(container) else "nothing"
    except av.FFmpegError, OSError, ValueError:
        return "unknown"


def _decoder(stream: VideoStream) -> VideoCodecContext:
    """Return the stream's decoder, or a decoder that keeps the alpha channel if the stream has one."""
    import av

    name = ALPHA_DECODERS.get(stream.codec_context.name)
    if name is None or stream.metadata.get("alpha_mode") != "1" or name not in av.codecs_available:
        return stream.codec_context
    return cast("VideoCodecContext", av.CodecContext.create(name, "r"))


def _is_truncated(path: Path, container: InputContainer, last_end: Fraction, fps: Fraction | None) -> bool:
    """Return whether a file ends before it should. `last_end` is the time at which its last packet ends, in seconds."""
    import av

    size = path.stat().st_size
    if container.format.name == "mpegts":  # it states no length, but consists of packets of one size
        # The file is cut short if its size is not a multiple of any packet size.
        return all(size % packet for packet in TS_PACKETS) or _ends_in_zeros(path, size)
    if container.format.name == "matroska,webm" and size < _matroska_end(path, size):
        return True
    if not container.duration:
        return False
    length = Fraction(container.duration, av.time_base)
    two_frames = 2 / (fps or 1)
    return length - last_end > max(MAX_MISSING * length, two_frames)


def _ends_in_zeros(path: Path, size: int) -> bool:
    """Return whether the last packet is all zeros, as after a download that reserved its space and then broke off."""
    with path.open("rb") as file:
        file.seek(max(size - TS_PACKETS[0], 0))
        return not any(file.read())


def _matroska_end(path: Path, size: int) -> int:
    """Return the byte offset at which a Matroska file should end. It exceeds the file's `size` if the file is cut
    short.

    The file consists of elements, and each element is an identifier, a length and the content. Identifier and length
    begin with a marker that says how many bytes they take: 1 for one byte, 01 for two, 001 for three, and so on. The
    bits after the marker are the value. For example, the length 5 is 0x85 in one byte, or 0x40 0x05 in two.

    Usually the length of the SEGMENT gives the answer. But in a live stream, a parent element has a length whose bits
    are all set, which means "unknown". The lengths of its children are then added up.
    """
    offset = 0
    with path.open("rb") as file:
        for _ in range(MAX_ELEMENTS):
            file.seek(offset)
            head = file.read(12)
            id_bytes = _field_bytes(head, 0)
            length_bytes = _field_bytes(head, id_bytes)
            if length_bytes > 8:
                break  # the end of the file, or bytes that are not an element
            all_ones = (1 << 7 * length_bytes) - 1  # masks out the marker, which takes one bit for each byte
            length = int.from_bytes(head[id_bytes : id_bytes + length_bytes]) & all_ones
            has_length = length != all_ones

            offset += id_bytes + length_bytes
            if has_length:  # otherwise the element's children are read next
                offset += length
            if offset > size or (head.startswith(SEGMENT) and has_length):
                break
    return offset


def _field_bytes(head: bytes, position: int) -> int:
    """Return how many bytes the Matroska identifier or length at this position takes, or 9 if there is no valid one."""
    if position >= len(head):
        return 9
    leading_zeros = 8 - head[position].bit_length()
    return 1 + leading_zeros


def _truncation_error(path: Path, frames: int) -> UserError:
    return UserError(f"{path} is damaged or cut short: only {frames} frames are whole; copy or make it again")


def _with_square_pixels(path: Path, frame: VideoFrame, aspect: Fraction) -> VideoFrame:
    """Return a frame with square pixels, by enlarging one side if necessary. `aspect` is a stored pixel's width divided
    by its height."""
    if abs(aspect - 1) <= ASPECT_TOLERANCE:
        return frame
    width = round(frame.width * aspect) if aspect > 1 else frame.width
    height = round(frame.height / aspect) if aspect < 1 else frame.height
    check_picture(path, width, height)
    return frame.reformat(width, height)


def _rgb_pixels(frame: VideoFrame, stream: VideoStream, converter: VideoReformatter) -> np.ndarray:
    """Return the pixels of a frame as uint8 (H, W, 3), in sRGB. Transparent parts are laid over white.

    Reusing one `converter` for all frames of a video is much faster.
    """

    def converted(layout: str) -> np.ndarray:
        return converter.reformat(frame, format=layout, **colour_options(frame)).to_ndarray()

    colours = stream.codec_context.color_trc, stream.codec_context.color_primaries
    if is_wide(*colours):  # HDR or a wide gamut, which has to be converted to sRGB
        return on_screen(converted("rgb48le"), *colours)
    alpha_is_padding = stream.codec_context.name == "rawvideo"  # AVI pads its pixels to 32 bits
    if alpha_is_padding or not any(part.is_alpha for part in frame.format.components):
        return converted("rgb24")
    rgba = converted("rgba").astype(np.uint16)
    colour, alpha = rgba[..., :3], rgba[..., 3:]
    return ((colour * alpha + 255 * (255 - alpha) + 127) // 255).astype(np.uint8)


def _display_matrix(frame: VideoFrame) -> np.ndarray | None:
    """Return the matrix that rotates and mirrors a frame for display, or None if there is none.

    Call this for only one frame of a video. A frame and its side data refer to each other, so the frame stays in memory
    until the next garbage collection.
    """
    matrix = cast(Any, frame.side_data).get("DISPLAYMATRIX")
    return None if matrix is None else np.frombuffer(bytes(matrix), np.int32)


def upright(pixels: np.ndarray, matrix: np.ndarray) -> np.ndarray:
    """Turn and mirror a picture by the nearest quarter turn of a display matrix.

    The matrix, 9 numbers, maps a stored point (x, y) to (a x + c y, b x + d y); libavutil/display.h has the details.
    """
    a, b, _, c, d = matrix[:5].tolist()
    if abs(a) + abs(d) >= abs(b) + abs(c):
        x_factor, y_factor = a, d
    else:  # rows become columns
        pixels = pixels.swapaxes(0, 1)
        x_factor, y_factor = c, b
    x_direction = -1 if x_factor < 0 else 1
    y_direction = -1 if y_factor < 0 else 1
    return pixels[::y_direction, ::x_direction]
