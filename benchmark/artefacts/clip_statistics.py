"""Computes a clip's statistics while it is decoded. detectors.py later finds artefacts in them, such as flicker.

They become columns of items.csv, in which a result has a row for each sample. Every sample has the statistics of a
single frame (frame_statistics.py), and a tiny thumbnail in the column `look`. A clip also has two curves that show how
its colour and its detail decay over time (decay.py), and these columns:

still_lead  the share of the clip that comes before its first visible change
stopped     the share of the clip that comes after its last visible change
repeated    the share of frames that repeat the frame before
own_change  the share of the change that no move of the camera explains. It loses a fast camera, so it only serves
            where the estimator finds no flow (sliding_stills.py)
cuts        the number of cuts to another scene
flicker     the share by which a frame is brighter or darker than its neighbours, as the median over the clip
unrest      how much the picture oscillates, relative to how much it moves forward
drift       how much the colour of the light changes from start to end
again       how far the clip is from looping or running backward: 0 if it does

Here a "frame" is in colour and at full size. A "picture" is a small copy of it, which is grey unless it is called a
colour picture, and a "tiny" picture has only TINY_SIZE.

These statistics only serve to detect artefacts. A number that is averaged over prompts, and can be better or worse, is
a metric and belongs in metrics/. If you change or add a statistic, raise STATISTICS_VERSION in scoring/cache.py.
"""

import math
import statistics
from collections.abc import Iterator, Sequence
from fractions import Fraction

import cv2
import numpy as np

from pdmd.media import Frames

from ..features.dis import halved
from ..metrics.common.arithmetic import percentiles
from .cells import cells_of
from .decay import decay_curves, decay_frame_indices
from .frame_statistics import frame_statistics
from .signature import Signature, Timeline, key_frame_indices
from .sliding_stills import DEFAULT_FPS, SPAN_SECONDS, camera_statistics, change_and_remainder, span_indices

MIN_ROWS = 270  # large frames are subsampled to no fewer rows
FLICKER_STRIDE = 3  # flicker and unrest are measured in every third frame
SPAN_COUNT = 3  # the camera's motion is slow to find, so it is searched for at only this many times in a clip
#: Two of a frame's statistics: the shares of its pixels with a clipped colour, and of its black or white pixels. A clip
#: gets their maximum over its key frames. Of every other statistic of a frame, it gets the median.
BY_MAXIMUM = "burnt", "lost"
#: A picture has changed visibly if more than CHANGE_SHARE of its pixels differ by more than CHANGE_LEVELS grey levels.
CHANGE_LEVELS, CHANGE_SHARE = 4, 1e-3
MOTION_LEVELS = 0.3  # grey levels: a larger mean difference between consecutive frames is motion
#: A frame's "step" is its mean difference from the frame before. The frame is a repeat if its step is below
#: REPEAT_SHARE of the largest step among the REPEAT_RADIUS frames on each side.
REPEAT_SHARE, REPEAT_RADIUS = 0.2, 3
TINY_SIZE = 16, 9  # columns and rows of a picture in which small motion does not show
#: A cut is a `jump_size` of more than CUT_LEVELS grey levels, and of more than CUT_RATIO times the neighbouring jumps.
CUT_LEVELS, CUT_RATIO = 8, 2.5
FLICKER_MIN_LEVEL = 16  # grey levels: darker pixels do not show flicker
UNREST_GRID = 26, 15  # columns and rows of the regions in which unrest is measured
UNREST_FLOOR = 0.05  # squared grey levels added to the divisor of unrest, so that a still region does not look restless
COLOUR_FRAMES = 64  # about this many tiny colour pictures show whether a clip drifts or loops
END_FRACTION = 6  # the first and the last sixth of a clip are its start and its end
DARK_OFFSET = 8  # grey levels: keeps the colours of dark pixels from counting much
LOOP_MIN_CHANGE = 0.3  # grey levels between tiny pictures: a clip that changes less cannot be seen to loop
THUMBNAIL_SIDE = 8  # pixels
THUMBNAIL_MIN_CONTRAST = 6  # grey levels: a thumbnail with less contrast is blank


class ClipStatistics:
    """Wraps a clip's frames, and collects statistics while somebody iterates over them. An image is a clip of one
    frame.

    This way the statistics need no decoding of their own:

        collector = ClipStatistics(frames, fps)
        for frame in collector:
            ...
        collector.values()

    After the last frame, `key_frames` holds the first, the middle and the last frame, each once.
    """

    def __init__(self, frames: Frames, fps: Fraction | None = None) -> None:
        self.frames = frames
        length = len(frames)
        self.count = 0  # of the frames so far, and so the index of the next frame

        # For `still_lead`, `stopped` and `repeated`
        self.steps: list[float] = []  # each frame's mean difference from the frame before, in grey levels
        self.first_change = length  # the index of the first frame after frame 1 that changed visibly
        self.last_change = 0  # the index of the last frame that changed visibly

        # For `cuts`, `flicker` and `unrest`
        self.recent_pictures: list[np.ndarray] = []  # the last three frames in grey
        self.recent_tiny: list[np.ndarray] = []  # the same frames at TINY_SIZE
        self.jumps: list[float] = []  # each frame's `jump_size` from the frame before
        self.flashes: list[float] = []  # the `flash_strength` of every third frame
        # Two sums of squares for each pixel, over the same frames as `flashes`. A pixel that goes 10, 20, 30 in three
        # frames makes only `progress`. One that goes 10, 20, 10 makes only `oscillation`.
        self.oscillation: np.ndarray = np.zeros(1, np.float32)
        self.progress: np.ndarray = np.zeros(1, np.float32)

        # For the camera and `look`. They use SPAN_COUNT evenly spaced spans of time, each `span` frames long.
        # `span_pictures` gets a few pictures of each span, with both ends, by their frame's index.
        self.span = min(max(1, round(SPAN_SECONDS * (fps or DEFAULT_FPS))), length - 1)
        self.span_starts = np.linspace(0, length - 1 - self.span, SPAN_COUNT).round().astype(int).tolist()
        self.spans = [span_indices(start, self.span) for start in sorted(set(self.span_starts))]
        self.span_pictures: dict[int, np.ndarray] = {}

        # For the statistics of single frames, which are measured only in the key frames: the first, middle and last
        self.key_indices = key_frame_indices(length)
        self.key_frames: list[np.ndarray] = []
        self.key_frame_statistics: list[dict[str, float]] = []

        # For `drift` and `again`
        self.colours: list[np.ndarray] = []

        # For the curves of decay, and for the signature: a summary by which two clips of one seed are compared later
        self.decay_indices = decay_frame_indices(length)
        self.cells: dict[int, np.ndarray] = {}  # by a frame's index: a coarse grid of its colour and detail (cells.py)
        self.timeline = Timeline()  # four numbers for every frame (signature.py)

    def __len__(self) -> int:
        return len(self.frames)

    def __iter__(self) -> Iterator[np.ndarray]:
        for frame in self.frames:
            self._add(frame)
            yield frame

    def _add(self, frame: np.ndarray) -> None:
        """Take the next frame, uint8 (H, W, 3)."""
        picture = small_grey(frame)
        self._track_change(picture)
        self._track_jumps_and_flicker(picture)
        self._keep_for_later(frame, picture)
        self.timeline.add(frame)
        self.count += 1

    def _track_change(self, picture: np.ndarray) -> None:
        """Note the step from the frame before, and whether the clip has changed visibly.

        A change is measured from the last frame that changed, so that slow motion adds up until it counts.
        """
        if self.count == 0:
            self.previous_picture = picture
            self.last_changed_picture = picture
        self.steps.append(cv2.norm(picture, self.previous_picture, cv2.NORM_L1) / picture.size)
        changed_pixels = np.count_nonzero(cv2.absdiff(picture, self.last_changed_picture) > CHANGE_LEVELS)
        if changed_pixels > CHANGE_SHARE * picture.size:
            self.last_changed_picture = picture
            if self.count > 1:  # frame 0 may differ from a still start, if it is an input image
                self.first_change = min(self.first_change, self.count)
            self.last_change = self.count
        self.previous_picture = picture

    def _track_jumps_and_flicker(self, picture: np.ndarray) -> None:
        """Compare a frame with the two frames before it."""
        tiny = cv2.resize(picture.astype(np.float32), TINY_SIZE, interpolation=cv2.INTER_AREA)
        self.recent_tiny = [*self.recent_tiny[-2:], tiny]
        self.recent_pictures = [*self.recent_pictures[-2:], picture]
        self.jumps.append(jump_size(*self.recent_tiny[-2:]) if self.count > 0 else 0.0)
        if self.count > 1 and self.count % FLICKER_STRIDE == FLICKER_STRIDE - 1:
            self.flashes.append(flash_strength(*self.recent_tiny))
            before, now, after = (recent.astype(np.float32) for recent in self.recent_pictures)
            self.oscillation = self.oscillation + (now - (before + after) / 2) ** 2
            self.progress = self.progress + ((after - before) / 2) ** 2

    def _keep_for_later(self, frame: np.ndarray, picture: np.ndarray) -> None:
        """Keep what is needed of this frame by the statistics that look at only a few frames."""
        index = self.count
        is_key_frame = index in self.key_indices
        if any(index in span for span in self.spans):
            self.span_pictures[index] = picture
        if is_key_frame:
            self.key_frames.append(frame)
            self.key_frame_statistics.append(frame_statistics(frame))
        if index % max(1, len(self) // COLOUR_FRAMES) == 0:
            self.colours.append(tiny_colours(frame))
        if index in self.decay_indices:
            # Fine detail is slow to measure, and only the signature's key frames need it. So the other frames copy the
            # fine detail of frame 0.
            self.cells[index] = cells_of(frame, earlier=None if is_key_frame else self.cells[0])

    def signature(self) -> Signature:
        """Return what a result keeps of the clip, to compare it later with a clip from the same seed."""
        return Signature(np.stack([self.cells[index] for index in self.key_indices]), self.timeline.values())

    def values(self) -> dict[str, float | str]:
        """Return the statistics by name, after the last frame. A clip of one or two frames has only the statistics of
        an image."""
        has_motion_statistics = self.count > 2
        numbers = self._over_key_frames()
        if has_motion_statistics:
            numbers |= self._motion_statistics()
        values: dict[str, float | str] = {name: round(float(number), 4) for name, number in numbers.items()}
        values["look"] = thumbnail_text(self.span_pictures[self.span_starts[1]])  # where the middle span starts
        if has_motion_statistics:
            values.update(decay_curves(list(self.cells.values())))
        return values

    def _over_key_frames(self) -> dict[str, float]:
        """Return each statistic of frame_statistics.py as one value for the whole clip."""
        values = {}
        for name in self.key_frame_statistics[0]:
            in_frames = [of_frame[name] for of_frame in self.key_frame_statistics if name in of_frame]
            values[name] = max(in_frames) if name in BY_MAXIMUM else statistics.median(in_frames)
        return values

    def _motion_statistics(self) -> dict[str, float]:
        last_still_frame = min(self.first_change, self.count) - 1
        return {
            "still_lead": last_still_frame / (self.count - 1) if last_still_frame > 1 else 0,
            "stopped": 1 - self.last_change / (self.count - 1),
            "repeated": repeated_share(np.array(self.steps[1:])),
            "own_change": self._own_change(),
            **camera_statistics([self._pictures_of(span) for span in self.spans if span[0] < self.count]),
            "cuts": count_cuts(np.array(self.jumps[1:])),
            "flicker": float(np.median(self.flashes)),
            "unrest": unrest(self.oscillation / len(self.flashes), self.progress / len(self.flashes)),
            "drift": colour_drift(np.stack(self.colours)),
            "again": loop_mismatch(np.stack(self.colours)),
        }

    def _pictures_of(self, span: Sequence[int]) -> list[np.ndarray]:
        return [self.span_pictures[index] for index in span if index < self.count]

    def _own_change(self) -> float:
        """Return the share of the clip's change that no move of the camera explains."""
        pictures = self.span_pictures
        starts = [start for start in self.span_starts if start + self.span in pictures]
        changes = {}
        for start in set(starts):  # in a short clip, all spans start at frame 0
            changes[start] = change_and_remainder(pictures[start], pictures[start + self.span])
        change, remainder = np.sum([changes[start] for start in starts], axis=0)
        return remainder / max(change, MOTION_LEVELS)


def small_grey(frame: np.ndarray) -> np.ndarray:
    """Return a frame in greyscale, at the small size at which optical flow is estimated (features/dis.py). For speed, a
    large frame is subsampled first."""
    step = max(1, min(frame.shape[:2]) // MIN_ROWS)
    grey = cv2.cvtColor(frame[::step], cv2.COLOR_RGB2GRAY)
    if step > 1:
        grey = cv2.resize(grey, (grey.shape[1] // step, len(grey)))
    return halved(grey)


def image_statistics(image: np.ndarray) -> ClipStatistics:
    """Return the finished statistics of an image, uint8 (H, W, 3)."""
    collector = ClipStatistics([image])
    for _ in collector:  # iterating collects the statistics
        pass
    return collector


def largest_nearby(values: np.ndarray, reach: int) -> tuple[np.ndarray, np.ndarray]:
    """Return, for each of the values (n,), the largest of the `reach` values before it, and the largest of the `reach`
    values after it. Both results are (n,). Beyond the ends, values count as 0."""
    padded = np.concatenate([np.zeros(reach), values, np.zeros(reach)])
    windows = np.stack([padded[i : i + len(values)] for i in range(2 * reach + 1)])
    return windows[:reach].max(axis=0), windows[reach + 1 :].max(axis=0)


def repeated_share(steps: np.ndarray) -> float:
    """Return the share of frames that repeat the frame before, although the clip moves both before and after them.

    `steps` (n,) has the mean difference of each pair of consecutive frames, in grey levels.
    """
    largest_before, largest_after = largest_nearby(steps, REPEAT_RADIUS)
    motion_around = np.minimum(largest_before, largest_after)
    is_repeat = (steps < REPEAT_SHARE * motion_around) & (motion_around > MOTION_LEVELS)
    return float(is_repeat.mean())


def jump_size(before: np.ndarray, after: np.ndarray) -> float:
    """Return by how many grey levels two tiny pictures differ, apart from a change of their overall brightness."""
    step = after - before
    return cv2.norm(step - cv2.mean(step)[0], cv2.NORM_L1) / step.size


def count_cuts(jumps: np.ndarray) -> int:
    """Return the number of cuts to another scene. A cut is a large `jump_size` among small ones."""
    largest_before, largest_after = largest_nearby(jumps, 2)
    is_cut = (jumps > CUT_LEVELS) & (jumps > CUT_RATIO * np.maximum(largest_before, largest_after))
    return int(is_cut.sum())


def flash_strength(before: np.ndarray, now: np.ndarray, after: np.ndarray) -> float:
    """Return the share by which a tiny picture is brighter, or darker, than the pictures before and after it.

    Three quarters of the pixels must reach that share. Fast motion changes the brightness of some pixels too, but not
    all in one direction.
    """
    lit = now > FLICKER_MIN_LEVEL  # the pixels that are bright enough to count
    if not lit.any():
        return 0.0
    log_before, log_now, log_after = (np.log(np.maximum(picture[lit], 1)) for picture in (before, now, after))
    excess = np.sort(log_now - (log_before + log_after) / 2)
    # `excess` is ascending, so three quarters of it lie above its lower quartile, and as many below its upper quartile.
    quarter = lit.sum() // 4
    brighter_by = float(excess[quarter])
    darker_by = -float(excess[-1 - quarter])
    return max(0.0, brighter_by, darker_by)


def unrest(oscillation: np.ndarray, progress: np.ndarray) -> float:
    """Return how much a clip oscillates, relative to how much it moves forward.

    The arguments (h, w) are the sums of the same names in ClipStatistics, divided by their number of frames. Fast
    motion oscillates too, but only in a part of the picture. A shaking camera or a shimmering texture oscillates
    everywhere, so the result is the lower quartile of the regions' ratios.
    """
    region_oscillation = cv2.resize(oscillation, UNREST_GRID, interpolation=cv2.INTER_AREA)
    region_progress = cv2.resize(progress, UNREST_GRID, interpolation=cv2.INTER_AREA)
    return percentiles(region_oscillation / (region_progress + UNREST_FLOOR), 25)[0]


def tiny_colours(frame: np.ndarray) -> np.ndarray:
    """Return a frame as a colour picture of TINY_SIZE, uint8 (rows, columns, 3)."""
    step = max(1, min(frame.shape[:2]) // (8 * TINY_SIZE[1]))
    return cv2.resize(np.ascontiguousarray(frame[::step, ::step]), TINY_SIZE, interpolation=cv2.INTER_AREA)


def colour_drift(pictures: np.ndarray) -> float:
    """Return how much the colour of the light changes from a clip's start to its end, from its `tiny_colours` (n, rows,
    columns, 3).

    The result is the log2 of one channel's gain against another's. For example, it is 1 if red doubles while green and
    blue stay. Most pixels have to agree, so it does not matter what moves.
    """
    log_levels = np.log2(pictures.astype(np.float32) + DARK_OFFSET)
    end_length = math.ceil(len(pictures) / END_FRACTION)
    gains = log_levels[-end_length:].mean(axis=0) - log_levels[:end_length].mean(axis=0)
    channel_gains = np.median(gains, axis=(0, 1))
    return float(np.ptp(channel_gains))


def loop_mismatch(pictures: np.ndarray) -> float:
    """Return how far a clip is from repeating itself, from its `tiny_colours` (n, rows, columns, 3).

    The clip is compared with itself played backward, and with itself shifted by a quarter to three quarters of its
    length. The result is the smallest of these differences, divided by the mean difference of the shifts. So it is 0
    for a clip that loops. A clip that hardly moves gets 1.
    """
    pictures = pictures.astype(np.float32)
    count = len(pictures)
    shifted_differences = []
    for shift in range(max(1, count // 4), 3 * count // 4 + 1):
        shifted_differences.append(float(abs(pictures[shift:] - pictures[:-shift]).mean()))
    # Only the first third is compared with the last, since the middle of any clip resembles its own reverse.
    reversed_difference = float(abs(pictures - pictures[::-1])[: max(1, count // 3)].mean())
    usual_difference = float(np.mean(shifted_differences))
    if usual_difference > LOOP_MIN_CHANGE:
        return min(reversed_difference, *shifted_differences) / usual_difference
    return 1.0


def thumbnail_text(picture: np.ndarray) -> str:
    """Return an 8 x 8 thumbnail as hexadecimal digits, one per pixel, from 0 for the darkest to f for the lightest.

    A blank picture gives only zeros.
    """
    tiny = cv2.resize(picture.astype(np.float32), (THUMBNAIL_SIDE, THUMBNAIL_SIDE), interpolation=cv2.INTER_AREA)
    contrast = float(np.ptp(tiny))
    scale = 15 / contrast if contrast > THUMBNAIL_MIN_CONTRAST else 0
    levels = (tiny - tiny.min()) * scale
    return "".join(f"{level:x}" for level in levels.round().astype(int).ravel())


def thumbnails(looks: Sequence[str]) -> np.ndarray:
    """Decode the results of `thumbnail_text` into float32 (n, 64).

    Each row has mean 0 and length 1, so the dot product of two rows is their correlation. A blank thumbnail is all
    zeros.
    """
    rows = []
    for text in looks:
        rows.append([int(digit, 16) for digit in text])
    tiny = np.array(rows, np.float32)
    tiny -= tiny.mean(axis=1, keepdims=True)
    return tiny / np.maximum(np.linalg.norm(tiny, axis=1, keepdims=True), 1)
