"""The size and frame rate of samples.

Flow in pixels per frame depends on both, so only samples that agree in them are averaged (scoring/prompts.py) or
compared. judging/align/ checks them before scoring (pair_checks.py), for whole results (comparable.py), and pair by
pair (aligned_results.py).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Set
from dataclasses import dataclass, field, replace

from pdmd.media import Size

RATE_TOLERANCE = 0.01  # relative: containers round
#: A clip that was once a GIF shows each frame for whole hundredths of a second, so 7 fps become 7.14. Such a rate is
#: comparable with the original up to this relative difference, and below this rate: 25 fps are no rounded 24.
ROUNDED_TOLERANCE, MAX_ROUNDED_FPS = 0.05, 20
#: Downscaling may change an aspect ratio by this share: models round their sizes, as 1280x720 to 832x480.
ASPECT_TOLERANCE = 0.05


@dataclass(frozen=True)
class FrameFormat:
    """`size` is WIDTHxHEIGHT in pixels; `fps` is None if the file states no frame rate. A `gif` states it only roughly:
    a frame stays for whole hundredths of a second. Clips fit whatever their numbers of `frames` are."""

    size: str
    fps: float | None
    gif: bool = False
    frames: float | None = field(default=None, compare=False)

    def __str__(self) -> str:
        return self.size if self.fps is None else f"{self.size} at {self.fps:.5g} fps"

    @property
    def pixels(self) -> Size:
        width, height = self.size.split("x")
        return int(width), int(height)

    def downscales_to(self, other: FrameFormat) -> bool:
        """Whether this sample is larger than the other, and would fit it at the other's size without being cropped."""
        (width, height), (other_width, other_height) = self.pixels, other.pixels
        is_larger = self.size != other.size and width >= other_width and height >= other_height
        same_shape = abs(width * other_height - other_width * height) <= ASPECT_TOLERANCE * other_width * height
        return is_larger and same_shape and replace(self, size=other.size).fits(other)

    def fits(self, other: FrameFormat) -> bool:
        """Whether two samples can be compared: they match, or differ only by a rounded frame rate."""
        return self.matches(other) or (self.size == other.size and is_rounded_rate(self.fps, other.fps))

    def matches(self, other: FrameFormat) -> bool:
        """Whether two samples have the same size, and the same frame rate if both state one."""
        if self.size != other.size or self.fps is None or other.fps is None:
            return self.size == other.size
        if self.gif != other.gif:
            gif, exact = (self.fps, other.fps) if self.gif else (other.fps, self.fps)
            duration = 100 / exact if 1 <= exact <= 100 else 1  # in 1/100 s, which programs round or truncate
            return any(nearly(gif, rate) for rate in (exact, 100 / int(duration), 100 / round(duration)))
        return nearly(self.fps, other.fps)


#: The format of a sample, by its file's name; None if it cannot be read.
Formats = Callable[[str], FrameFormat | None]


def is_rounded_rate(first: float | None, second: float | None) -> bool:
    """Whether one frame rate is the other after a GIF has rounded the frame duration to hundredths of a second."""
    if not (first and second) or max(first, second) >= MAX_ROUNDED_FPS:
        return False
    durations = 100 / first, 100 / second  # in 1/100 s
    is_whole = any(abs(duration - round(duration)) < 0.02 for duration in durations)
    is_close = abs(first - second) <= ROUNDED_TOLERANCE * max(first, second)
    return is_whole and is_close and abs(durations[0] - durations[1]) < 1


def how_to_match(first: FrameFormat, second: FrameFormat) -> str:
    """What to do so that samples of two formats can be compared. It names all that differs."""
    steps, at_one_rate = [], replace(first, fps=second.fps, gif=second.gif)
    if at_one_rate.downscales_to(second) or second.downscales_to(at_one_rate):
        steps.append("add --downscale to measure both at the smaller size")
    elif first.size != second.size:
        steps.append("crop one side to the other's aspect ratio")
    if not replace(first, size=second.size).fits(second):
        steps.append("convert one side to the other's frame rate")
    advice = ", and ".join(steps) or "convert all samples to one size and frame rate"
    if first.frames and first.fps and second.frames and second.fps:
        seconds = first.frames / first.fps, second.frames / second.fps
        if not nearly(*seconds, apart=1.5 / min(first.fps, second.fps)):
            lengths = f"{first.frames:g} frames in {seconds[0]:.3g} s against {second.frames:g} in {seconds[1]:.3g} s"
            advice += f"; the length differs too, {lengths}"
    return advice


def same_formats(clips: Set[FrameFormat], others: Set[FrameFormat]) -> bool:
    """Whether each clip fits one of the others, and the reverse."""
    return _all_fit(clips, others) and _all_fit(others, clips)


def _all_fit(formats: Set[FrameFormat], others: Set[FrameFormat]) -> bool:
    return all(any(map(candidate.fits, others)) for candidate in formats)


def frame_format(width: object, height: object, fps: str, file: str = "", frames: int | str = "") -> FrameFormat:
    """From the columns of items.csv, where `fps` is a number, a fraction or empty. A single frame has no frame rate,
    whatever its file states."""
    rate = None if str(frames) == "1" else _number(fps)
    return FrameFormat(f"{width}x{height}", rate, file.lower().endswith(".gif"), _number(str(frames)))


def format_of(row: Mapping[str, str]) -> FrameFormat | None:
    """The format of a sample, from its row in items.csv; None if it was not readable."""
    if row["frames"] == "0":
        return None
    return frame_format(row["width"], row["height"], row["fps"], row["file"], row["frames"])


def size_in_words(size: Size) -> str:
    return f"{size[0]}x{size[1]}"


def size_of(row: Mapping[str, str]) -> Size:
    """The size at which a readable sample was measured. With --downscale, its file may be larger."""
    return int(row["width"]), int(row["height"])


def nearly(value: object, other: object, apart: float = 0) -> bool:
    """Whether two numbers, or fractions as text, are the same within 1 %, or differ by at most `apart`."""
    a, b = _number(str(value)), _number(str(other))
    return value == other if a is None or b is None else abs(a - b) <= max(apart, RATE_TOLERANCE * abs(b))


def _number(text: str) -> float | None:
    numerator, _, denominator = text.partition("/")
    try:
        return float(numerator) / float(denominator or 1)
    except (ValueError, ZeroDivisionError):
        return None


def usual_format(formats: Iterable[FrameFormat]) -> FrameFormat:
    """The format that most of the samples fit; the earlier one if two are equally common."""
    counts = Counter(formats)

    def fitting(usual: FrameFormat) -> int:
        rated = usual.fps is not None
        return sum(n for other, n in counts.items() if other.fits(usual) and (rated or other.fps is None))

    return max(counts, key=fitting)
