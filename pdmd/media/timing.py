"""Resample to a constant frame rate. GIFs and some videos show a frame longer instead of repeating it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from math import ceil

import numpy as np

MAX_FPS = 240  # frames a second; a shorter gap is an error in the file
MAX_INFERRED_FPS = 60  # the highest frame rate that is inferred from gaps of 2 and 3 frames
GAP_TOLERANCE = 0.24  # how far a gap may be from a whole number of frames: files round times, and phones are late
RATE_TOLERANCE = Fraction(1, 200)  # the relative error of an estimated frame rate
MAX_GAP = 60  # seconds; where a stream was interrupted, its clock jumps, and players skip the gap
STILL_SECONDS = Fraction(1, 4)  # a single frame that stays longer is a clip that stands still
STILL_FPS = Fraction(10)  # such a clip states no rate, and fits every other


@dataclass(frozen=True)
class Times:
    """The timestamps of a file's `count` frames, in units of `unit` seconds: all `starts`, and the last frame's `end`.
    Without `starts`, the frames are evenly spaced. `fps` is the frame rate that the file states, if any."""

    count: int
    starts: Sequence[int] = ()
    end: int = 0
    unit: Fraction = Fraction(1)
    fps: Fraction | None = None


def resample_evenly(times: Times, max_frames: int) -> tuple[np.ndarray, Fraction | None]:
    """Resample to a constant frame rate. Returns the index of the frame that is shown at each time, and the rate.

    If at most one frame would be added or dropped, the frames stay as they are, at the rate that the file states.
    `most` limits the number of times, because a damaged file may state a length of years.
    """
    unchanged = np.arange(times.count)
    starts = np.sort(np.array(times.starts, np.int64))  # AVI states the times of decoding, in another order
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

    off_by_one = times.fps is not None and abs(len(shown) - len(unchanged)) <= 1  # as in a trimmed video
    if not off_by_one and not np.array_equal(shown, unchanged):
        return shown, estimated_fps
    if times.fps and np.ptp(gaps) <= 1:  # the gaps differ only by rounding, so the stated rate holds
        return unchanged, times.fps
    return unchanged, estimated_fps


def _can_resample(times: Times, gaps: np.ndarray) -> bool:
    """Return whether the `gaps` between a file's timestamps are a sound basis for resampling."""
    if len(gaps) == 0 or gaps.min() <= 0:
        return False
    clock_jumps = times.fps and gaps.max() * float(times.unit) > MAX_GAP
    return not clock_jumps


def _estimate_step(gaps: np.ndarray, unit: Fraction) -> tuple[Fraction, Fraction]:
    """The frame duration after resampling, in time units, and the frame rate, from the `gaps` between timestamps."""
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
    error = max(RATE_TOLERANCE, Fraction(1, span))
    return step, _simplest_fraction((1 - error) / (step * unit), (1 + error) / (step * unit))


def _guess_step(gaps: np.ndarray, short_gap: float, unit: Fraction) -> float:
    """Return roughly how long one frame lasts, in time units.

    The `short_gap` usually lasts one frame. It may also last two or three frames, if the file shows every frame
    repeatedly. If none of these fits the other gaps, the result is the mean gap, without the long gaps.
    """
    for frames_in_gap in (1, 2, 3):
        step = short_gap / frames_in_gap
        if _are_multiples(gaps, step) and (frames_in_gap == 1 or step * unit * MAX_INFERRED_FPS >= 1):
            return step
    return float(gaps[gaps < 2 * np.median(gaps)].mean())


def _are_multiples(gaps: np.ndarray, step: float) -> bool:
    """Whether the shorter gaps are whole multiples of `step`, within GAP_TOLERANCE."""
    steps = gaps[gaps < 3 * gaps.min()] / step
    return bool((np.abs(steps - steps.round()) <= GAP_TOLERANCE).all())


def _simplest_fraction(low: Fraction, high: Fraction) -> Fraction:
    """The fraction with the smallest denominator from `low` to `high`."""
    if high < 1:
        return 1 / _simplest_fraction(1 / high, 1 / low)
    denominator = 1
    while ceil(low * denominator) > high * denominator:
        denominator += 1
    return Fraction(ceil(low * denominator), denominator)
