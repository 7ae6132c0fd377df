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


def even(times: Times, most: int) -> tuple[np.ndarray, Fraction | None]:
    """Resample to a constant frame rate. Returns the index of the frame that is shown at each time, and the rate.

    If at most one frame would be added or dropped, the frames stay as they are, at the rate that the file states.
    `most` limits the number of times, because a damaged file may state a length of years.
    """
    unchanged = np.arange(times.count)
    starts = np.sort(np.array(times.starts, np.int64))  # AVI states the times of decoding, in another order
    if len(starts) == 1:
        duration = (times.end - times.starts[0]) * times.unit
        if duration > STILL_SECONDS:
            return np.zeros(min(round(duration * STILL_FPS), most), int), STILL_FPS
    gaps = np.diff(starts)
    if len(starts) < 2 or gaps.min() <= 0 or (times.fps and gaps.max() * float(times.unit) > MAX_GAP):
        return unchanged, times.fps
    step, fps = _step(gaps, times.unit)
    length = round(int(gaps.sum()) / step) + max(round((times.end - int(starts[-1])) / step), 1)
    sample_times = (np.arange(min(length, most)) + 0.5) * float(step)
    shown = np.searchsorted(starts - starts[0], sample_times, side="right") - 1
    off_by_one = times.fps is not None and abs(len(shown) - len(unchanged)) <= 1  # as in a trimmed video
    if not off_by_one and not np.array_equal(shown, unchanged):
        return shown, fps
    return unchanged, times.fps if times.fps and np.ptp(gaps) <= 1 else fps


def _step(gaps: np.ndarray, unit: Fraction) -> tuple[Fraction, Fraction]:
    """The frame duration after resampling, in time units, and the frame rate, from the `gaps` between timestamps."""
    usable = gaps[gaps * float(unit) * MAX_FPS >= 1]
    gaps = usable if len(usable) else gaps
    shortest = int(gaps.min())
    single = gaps[gaps < 1.5 * shortest]
    if np.ptp(single) == 0 and _are_whole(gaps, shortest):
        return Fraction(shortest), 1 / (shortest * unit)
    for parts in (1, 2, 3):
        step = float(single.mean()) / parts
        if _are_whole(gaps, step) and (parts == 1 or step * unit * MAX_INFERRED_FPS >= 1):
            break
    else:
        step = float(gaps[gaps < 2 * np.median(gaps)].mean())
    near = gaps[gaps < 8 * step]  # a long gap says little about a single frame
    span = int(near.sum())
    exact = Fraction(span, int((near / step).round().sum()))
    error = max(RATE_TOLERANCE, Fraction(1, span))
    return exact, _simplest((1 - error) / (exact * unit), (1 + error) / (exact * unit))


def _are_whole(gaps: np.ndarray, step: float) -> bool:
    """Whether the shorter gaps are whole multiples of `step`, within GAP_TOLERANCE."""
    steps = gaps[gaps < 3 * gaps.min()] / step
    return bool((np.abs(steps - steps.round()) <= GAP_TOLERANCE).all())


def _simplest(low: Fraction, high: Fraction) -> Fraction:
    """The fraction with the smallest denominator from `low` to `high`."""
    if high < 1:
        return 1 / _simplest(1 / high, 1 / low)
    denominator = 1
    while ceil(low * denominator) > high * denominator:
        denominator += 1
    return Fraction(ceil(low * denominator), denominator)
