"""Resamples a clip to a constant frame rate.

GIFs and some videos show a frame for longer instead of repeating it, but metrics of motion need evenly spaced frames.

A "gap" is the time from one stored frame to the next, and the "step" is the duration of one frame after resampling.
Both are measured in the file's own unit of time.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from math import ceil

import numpy as np

#: The highest plausible frame rate. A shorter gap is an error in the file.
MAX_FPS = 240
#: The shortest gap may be taken for 2 or 3 frames, but only if the frame rate is then at most this.
MAX_INFERRED_FPS = 60
#: How far a gap may be from a whole number of frames. Files round their timestamps, and phones record frames late.
GAP_TOLERANCE = 0.24
#: The relative error that an estimated frame rate may have.
RATE_TOLERANCE = Fraction(1, 200)
#: The longest plausible gap, in seconds. Where a stream was interrupted, its clock jumps, and players skip the gap.
MAX_GAP = 60
#: A single frame that stays for longer than this is a clip that stands still.
STILL_SECONDS = Fraction(1, 4)
#: The frame rate that such a clip is given. The clip states no rate itself, so it fits clips of any other rate.
STILL_FPS = Fraction(10)


@dataclass(frozen=True)
class Times:
    """The timestamps of the frames that a file stores.

    count   the number of frames
    starts  when each frame appears; empty if the file has no timestamps, and then the frames are evenly spaced
    end     when the last frame disappears
    unit    the unit of `starts` and `end`, in seconds
    fps     the frame rate that the file states; None if it states none
    """

    count: int
    starts: Sequence[int] = ()
    end: int = 0
    unit: Fraction = Fraction(1)
    fps: Fraction | None = None


def resample_evenly(times: Times, max_frames: int) -> tuple[np.ndarray, Fraction | None]:
    """Return the index of the stored frame that is shown at each evenly spaced time, and the frame rate.

    For example, a GIF whose three frames last 0.1, 0.2 and 0.1 seconds gives [0, 1, 1, 2] at 10 fps. A single frame
    that stays for a while is repeated at STILL_FPS.

    The frames stay as they are if their timestamps are missing or unusable, and the rate is then the stated one, or
    None. They also stay if the file states a rate, and at most one frame would be added or dropped.

    `max_frames` limits the resampled length, because a damaged file may state a length of years.
    """
    unchanged = np.arange(times.count)
    starts = np.sort(np.array(times.starts, np.int64))  # an AVI's times are those of decoding, so not in order
    if len(starts) == 1:
        duration = (times.end - times.starts[0]) * times.unit
        if duration > STILL_SECONDS:
            length = min(round(duration * STILL_FPS), max_frames)
            return np.zeros(length, int), STILL_FPS
    gaps = np.diff(starts)
    if not _can_resample(times, gaps):
        return unchanged, times.fps

    # Divide the clip into equal steps, and find the frame that is on the screen in the middle of each step.
    step, estimated_fps = _estimate_step(gaps, times.unit)
    steps_before_last_frame = round(int(gaps.sum()) / step)
    steps_of_last_frame = max(round((times.end - int(starts[-1])) / step), 1)
    length = min(steps_before_last_frame + steps_of_last_frame, max_frames)
    middles = (np.arange(length) + 0.5) * float(step)
    shown = np.searchsorted(starts - starts[0], middles, side="right") - 1

    # A video with a stated rate is not resampled for the sake of one frame more or less, which trimming can cause.
    off_by_one = times.fps is not None and abs(len(shown) - len(unchanged)) <= 1
    if not off_by_one and not np.array_equal(shown, unchanged):
        return shown, estimated_fps

    # The frames stay as they are, and only their rate remains to be chosen.
    if times.fps and np.ptp(gaps) <= 1:  # the gaps differ only by rounding, so the stated rate holds
        return unchanged, times.fps
    return unchanged, estimated_fps


def _can_resample(times: Times, gaps: np.ndarray) -> bool:
    """Return whether the `gaps` between a file's timestamps are a sound basis for resampling.

    They are not if there are none, or if two frames have the same timestamp. A jump of the clock rules them out too,
    but only in a file that states a frame rate to fall back on.
    """
    if len(gaps) == 0 or gaps.min() <= 0:
        return False
    clock_jumps = times.fps and gaps.max() * float(times.unit) > MAX_GAP
    return not clock_jumps


def _estimate_step(gaps: np.ndarray, unit: Fraction) -> tuple[Fraction, Fraction]:
    """Return the step, in time units, and the frame rate that fit the `gaps` between a file's timestamps."""
    plausible = gaps[gaps * float(unit) * MAX_FPS >= 1]
    if len(plausible):
        gaps = plausible
    shortest = int(gaps.min())
    short_gaps = gaps[gaps < 1.5 * shortest]  # the shortest gap, rounded up or down
    if np.ptp(short_gaps) == 0 and _are_multiples(gaps, shortest):
        return Fraction(shortest), 1 / (shortest * unit)

    # The timestamps are rounded or irregular. Guess the step, and then average it over many gaps.
    guess = _guess_step(gaps, float(short_gaps.mean()), unit)
    counted_gaps = gaps[gaps < 8 * guess]  # a long gap says little about a single frame
    span = int(counted_gaps.sum())
    steps_in_span = int((counted_gaps / guess).round().sum())
    step = Fraction(span, steps_in_span)

    # Of the rates that fit within the error, take the simplest, such as 30 for 29.99.
    error = max(RATE_TOLERANCE, Fraction(1, span))  # rounding may have changed the span by one time unit
    return step, _simplest_fraction((1 - error) / (step * unit), (1 + error) / (step * unit))


def _guess_step(gaps: np.ndarray, short_gap: float, unit: Fraction) -> float:
    """Return roughly how long one frame lasts, in time units.

    The `short_gap` usually lasts one frame. It may also last two or three frames, if the file shows every frame
    repeatedly. If none of these fits the other gaps, the result is the mean gap, without the long gaps.
    """
    for frames_in_gap in (1, 2, 3):
        step = short_gap / frames_in_gap
        is_plausible_rate = frames_in_gap == 1 or step * unit * MAX_INFERRED_FPS >= 1
        if _are_multiples(gaps, step) and is_plausible_rate:
            return step
    return float(gaps[gaps < 2 * np.median(gaps)].mean())


def _are_multiples(gaps: np.ndarray, step: float) -> bool:
    """Return whether the gaps are whole multiples of `step`, within GAP_TOLERANCE. Gaps of three times the shortest, or
    more, are not checked."""
    steps = gaps[gaps < 3 * gaps.min()] / step
    return bool((np.abs(steps - steps.round()) <= GAP_TOLERANCE).all())


def _simplest_fraction(low: Fraction, high: Fraction) -> Fraction:
    """Return the fraction with the smallest denominator from `low` to `high`."""
    if high < 1:
        return 1 / _simplest_fraction(1 / high, 1 / low)
    denominator = 1
    while ceil(low * denominator) > high * denominator:
        denominator += 1
    return Fraction(ceil(low * denominator), denominator)
