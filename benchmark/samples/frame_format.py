"""Decides whether two samples can be compared, by their size and frame rate, and says how to convert them if not.

Optical flow is measured in pixels per frame, so only samples that agree in both are averaged or compared.
`FrameFormat.fits` decides that. GIFs complicate it, because they show each frame for whole hundredths of a second, so
that 7 fps become 7.14. If the samples of a base model and its student do not fit, `how_to_match` writes the advice for
the error, with ffmpeg commands that convert them.
"""

import os
import shlex
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path

from pdmd.errors import UserError
from pdmd.media import Clip, Size, path_inside, read_through
from pdmd.media.kinds import IMAGES, VIDEOS

RATE_TOLERANCE = 0.01  # relative; video containers round the frame rate
MIN_COMMON_RATE = 4  # fps, roughly; below it, too few frames are left to measure motion
#: A GIF's rounding may change a frame rate by this share. That only holds below MAX_ROUNDED_FPS, because 25 fps are a
#: rate in their own right and not a rounded 24.
ROUNDED_TOLERANCE, MAX_ROUNDED_FPS = 0.05, 20
#: Downscaling may change an aspect ratio by this share: models round their sizes, as 1280x720 to 832x480.
ASPECT_TOLERANCE = 0.05


@dataclass(frozen=True)
class FrameFormat:
    """The size and frame rate of one sample.

    size    WIDTHxHEIGHT, in pixels
    fps     None if the file states no frame rate
    frames  the number of frames, if it is known. Clips of different lengths still have the same format
    file    the sample's file name, which is only used for advice
    """

    size: str
    fps: float | None
    gif: bool = False
    frames: float | None = field(default=None, compare=False)
    file: str = field(default="", compare=False)

    def __str__(self) -> str:
        return self.size if self.fps is None else f"{self.size} at {self.fps:.5g} fps"

    @property
    def pixels(self) -> Size:
        width, height = self.size.split("x")
        return int(width), int(height)

    def downscales_to(self, other: FrameFormat) -> bool:
        """Return whether this sample is larger than the other, and would fit it if scaled down without cropping."""
        (width, height), (other_width, other_height) = self.pixels, other.pixels
        is_larger = self.size != other.size and width >= other_width and height >= other_height
        same_shape = abs(width * other_height - other_width * height) <= ASPECT_TOLERANCE * other_width * height
        return is_larger and same_shape and replace(self, size=other.size).fits(other)

    def fits(self, other: FrameFormat) -> bool:
        """Return whether two samples can be compared: they match, or one frame rate is the other as a GIF rounds it."""
        return self.matches(other) or (self.size == other.size and is_rounded_rate(self.fps, other.fps))

    def matches(self, other: FrameFormat) -> bool:
        """Return whether two samples have the same size, and the same frame rate if both state one."""
        if self.size != other.size:
            return False
        if self.fps is None or other.fps is None:
            return True
        if self.gif == other.gif:
            return nearly(self.fps, other.fps)
        # Just one of the two is a GIF, which stores a frame's duration in whole hundredths of a second. The program
        # that wrote it may have truncated or rounded that duration, so 15 fps may have become 16.7 or 14.3.
        gif_fps, exact_fps = (self.fps, other.fps) if self.gif else (other.fps, self.fps)
        duration = 100 / exact_fps if 1 <= exact_fps <= 100 else 1  # in 1/100 s
        return any(nearly(gif_fps, rate) for rate in (exact_fps, 100 / int(duration), 100 / round(duration)))


#: A function that returns the format of a sample by its file's name, or None if the file cannot be read.
Formats = Callable[[str], FrameFormat | None]
FormatPairs = Sequence[tuple[FrameFormat, FrameFormat]]  # for each pair of samples, the base's format and the student's


def is_rounded_rate(first: float | None, second: float | None) -> bool:
    """Return whether one frame rate is the other after a GIF has rounded each frame's duration, as 7.14 is for 7."""
    if not (first and second) or max(first, second) >= MAX_ROUNDED_FPS:
        return False
    durations = 100 / first, 100 / second  # in 1/100 s
    # One of the durations must be whole, as a GIF's is, and the other must be less than one unit away from it.
    is_whole = any(abs(duration - round(duration)) < 0.02 for duration in durations)
    is_close = abs(first - second) <= ROUNDED_TOLERANCE * max(first, second)
    return is_whole and is_close and abs(durations[0] - durations[1]) < 1


# Advice on converting the samples


def how_to_match(pairs: FormatPairs, folders: Sequence[Path]) -> str:
    """Return advice on how to make all `pairs` comparable. `folders` are the base's folder and the student's.

    If --downscale is not enough, the advice says which folders to convert to which format. It includes the shell
    commands if ffmpeg can read the files.
    """
    differing = [(base, student) for base, student in pairs if not base.fits(student)]
    if not differing:
        return "convert all samples to one size and frame rate"
    if all(base.downscales_to(student) or student.downscales_to(base) for base, student in differing):
        return "add --downscale to measure both at the smaller size"

    conversion = _conversion(list(chain.from_iterable(pairs)), differing)
    new_parent = _unused_folder_name()
    # The folders that the user should compare next. A folder that needs converting is replaced by its converted copy.
    to_compare = [os.path.realpath(folder).removeprefix(os.getcwd() + os.sep) for folder in folders]
    samples_by_side = {"base": [base for base, _ in pairs], "student": [student for _, student in pairs]}
    commands = {}  # by the folder that they convert
    for index, (side, samples) in enumerate(samples_by_side.items()):
        fits_already = all(
            sample.fits(FrameFormat(conversion.size or sample.size, conversion.fps)) for sample in samples
        )
        if fits_already:
            continue
        source = to_compare[index]
        to_compare[index] = f"{new_parent}/{side}"
        commands[source] = _ffmpeg_loop(source, to_compare[index], samples, conversion.ffmpeg_options)
    advice = f"convert {' and '.join(commands)} to {conversion.in_words}, then compare {' with '.join(to_compare)}"
    ffmpeg_reads_all = all(commands.values())
    return f"{advice}. To convert, run: {'; '.join(commands.values())}" if ffmpeg_reads_all else advice


def _unused_folder_name() -> str:
    number = 1
    while os.path.lexists(f"converted-{number}"):
        number += 1
    return f"converted-{number}"


@dataclass(frozen=True)
class _Conversion:
    """A format that all samples can reach. `size` is empty, and `fps` is None, if the samples agree in it already."""

    size: str
    fps: float | None
    in_words: str
    ffmpeg_options: str


def _conversion(samples: Sequence[FrameFormat], differing: FormatPairs) -> _Conversion:
    """Choose the size and the frame rate to convert all `samples` to, given the pairs that differ.

    No frame is enlarged or repeated, since that would make a sound model fail the comparison.
    """
    size = ""
    fps = None
    goals = []
    rate_option = ""
    filters = []
    if any(base.size != student.size for base, student in differing):
        width = min(sample.pixels[0] for sample in samples) // 2 * 2  # even, for H.264
        height = min(sample.pixels[1] for sample in samples) // 2 * 2
        size = size_in_words((width, height))
        goals.append(f"{size} (scale down and crop)")
        filters += [f"scale={size}:flags=lanczos:force_original_aspect_ratio=increase", f"crop={width}:{height}"]

    rate_mismatches = [
        (base, student) for base, student in differing if not replace(base, size=student.size).fits(student)
    ]
    if rate_mismatches:
        rates = {sample.fps for sample in samples if sample.fps}
        have_same_lengths = all(nearly(base.frames, student.frames, apart=1) for base, student in rate_mismatches)
        if have_same_lengths:  # so the files probably just state different rates
            fps = min(rates)
            otherwise = f"if the models really make other frame rates, replace -r with the filter fps={fps:.5g}"
            goals.append(f"{fps:.5g} fps (keep every frame, and change only the stated frame rate; {otherwise})")
            rate_option = f"-r {fps:.5g} "
        else:
            fps, how = _lower_rate(rates)
            goals.append(f"{fps:.5g} fps ({how})")
            # Without eof_action=pass, rounding may drop the last frame of only one of the two sides.
            filters.append(f"fps={fps:.5g}:eof_action=pass")

    filter_option = f" -vf {','.join(filters)}" if filters else ""
    return _Conversion(size, fps, " and ".join(goals), f'{rate_option}-i "$f"{filter_option}')


def _lower_rate(rates: Set[float]) -> tuple[float, str]:
    """Return a frame rate that all `rates` can be lowered to, and how to reach it, in words.

    Uneven steps between frames count as unsteady motion, so this is the highest rate that divides all `rates`: 16 and
    24 give 8. If that would leave too few frames, it is the lowest of the `rates`.
    """
    lowest = min(rates)
    # Try lowest / 1, lowest / 2 and so on. A stride of 3 keeps every third frame, and all strides have to be whole.
    for divisor in range(1, max(1, round(lowest / MIN_COMMON_RATE)) + 1):
        strides = [rate * divisor / lowest for rate in rates]
        if all(abs(stride - round(stride)) <= RATE_TOLERANCE * stride for stride in strides):
            return lowest / divisor, "drop frames at even intervals"
    return lowest, "drop frames; the steps will be uneven, so disregard the row on steadiness"


def _ffmpeg_loop(folder: str, new_folder: str, samples: Sequence[FrameFormat], options: str) -> str:
    """Return a shell command that writes converted, lossless copies of the samples, and overwrites nothing.

    `options` are ffmpeg's options for the input file $f. The result is empty if the files are gone, or if ffmpeg cannot
    read them, as with folders of frames and animated WebP.
    """
    files = [Path(sample.file) for sample in samples]
    are_images = all(sample.frames == 1 for sample in samples)
    readable_endings = IMAGES if are_images else VIDEOS
    if not all(file.suffix.lower() in readable_endings and (folder / file).is_file() for file in files):
        return ""
    patterns = " ".join(sorted({_glob_for(file) for file in files}))
    suffix, encoding = (".png", "-update 1") if are_images else (".mp4", "-an -crf 0 -preset ultrafast")
    output = f'{encoding} "$to/${{f%.*}}{suffix}"'
    loop = f'for f in {patterns}; do mkdir -p "$to/${{f%/*}}"; ffmpeg -n -v error {options} {output}; done'
    if Path(folder, "manifest.jsonl").is_file():
        # A comparison needs the folder's manifest to pair the files, so the manifest is copied too. The converted files
        # have other checksums and endings, so sed renames the key "sha256" and changes the ending of each "file".
        edits = rf's/"sha256"/"source_sha256"/; s/("file": *"[^"]*)[.][^."]*"/\1{suffix}"/'
        loop = f'mkdir -p "$to" && sed -E {shlex.quote(edits)} manifest.jsonl >"$to/manifest.jsonl" && {loop}'
    return f"(to=$PWD/{new_folder}; cd {shlex.quote(os.path.join('.', folder))} && {loop})"


def _glob_for(file: Path) -> str:
    """Return a shell pattern for all files at the same depth with the same ending: cats/1.mp4 gives ./*/*.mp4."""
    folders = "*/" * (len(file.parts) - 1)
    return f"./{folders}*{file.suffix}"


# Reading and comparing formats. items.csv is the table in which a result has a row for each sample.


def same_formats(clips: Set[FrameFormat], others: Set[FrameFormat]) -> bool:
    """Return whether each format in either set fits some format in the other set."""
    return _all_fit(clips, others) and _all_fit(others, clips)


def _all_fit(formats: Set[FrameFormat], others: Set[FrameFormat]) -> bool:
    return all(any(map(candidate.fits, others)) for candidate in formats)


def frame_format(width: object, height: object, fps: str, file: str = "", frames: int | str = "") -> FrameFormat:
    """Return the format for these values from items.csv, where `fps` is a number, a fraction or empty.

    A single frame has no frame rate, whatever its file states.
    """
    rate = None if str(frames) == "1" else _number(fps)
    return FrameFormat(f"{width}x{height}", rate, file.lower().endswith(".gif"), _number(str(frames)), file)


def format_in(folder: Path, moving: bool, file: str) -> FrameFormat | None:
    """Return the size and frame rate of a file that is not measured yet, or None if it cannot be read.

    Set `moving` if the file will be measured as a clip. A WebP of one frame then counts as a clip that stands still.
    """

    def read_format(clip: Clip) -> FrameFormat:
        height, width, _ = next(iter(clip)).shape
        rate = "" if clip.still else str(clip.fps or "")
        return frame_format(width, height, rate, file, len(clip))

    try:
        return read_through(path_inside(folder, file), read_format, moving)
    except UserError:
        return None


def is_readable(row: Mapping[str, str]) -> bool:
    """Return whether the sample with this row in items.csv could be read. If not, it is recorded with 0 frames."""
    return row["frames"] != "0"


def is_clip(row: Mapping[str, str]) -> bool:
    """Return whether the sample with this row in items.csv is readable, and has more than one frame."""
    return row["frames"] not in ("0", "1")


def format_of(row: Mapping[str, str]) -> FrameFormat | None:
    """Return the format of a sample from its row in items.csv, or None if the sample was not readable."""
    if not is_readable(row):
        return None
    return frame_format(row["width"], row["height"], row["fps"], row["file"], row["frames"])


def size_in_words(size: Size) -> str:
    return f"{size[0]}x{size[1]}"


def size_of(row: Mapping[str, str]) -> Size:
    """Return the (width, height) at which a readable sample was measured. With --downscale, its file may be larger."""
    return int(row["width"]), int(row["height"])


def nearly(value: object, other: object, apart: float = 0) -> bool:
    """Return whether two numbers are the same within 1 %, or differ by at most `apart`.

    A number may be given as text, such as "30000/1001". Values that are not numbers have to be equal.
    """
    a, b = _number(str(value)), _number(str(other))
    if a is None or b is None:
        return value == other
    return abs(a - b) <= max(apart, RATE_TOLERANCE * abs(b))


def _number(text: str) -> float | None:
    """Parse a number or a fraction. Return None for any other text."""
    numerator, _, denominator = text.partition("/")
    try:
        return float(numerator) / float(denominator or 1)
    except ValueError, ZeroDivisionError:
        return None


def usual_format(formats: Iterable[FrameFormat]) -> FrameFormat:
    """Return the format that the most samples fit. The earlier format wins a tie."""
    counts = Counter(formats)

    def samples_that_fit(candidate: FrameFormat) -> int:
        # A format without a frame rate fits every rate, and would always win. So only samples without one count for it.
        has_rate = candidate.fps is not None
        return sum(n for other, n in counts.items() if other.fits(candidate) and (has_rate or other.fps is None))

    return max(counts, key=samples_that_fit)
