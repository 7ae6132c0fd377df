"""Computes the geometry of the HTML pages' charts, and formats numbers. The Jinja templates then draw the SVG.

There are two kinds of chart, whose ticks are chosen in opposite ways:

- `axis` is the y axis of a metric's history. It grows beyond the data, so that it begins and ends at a tick.
- `time_plot` draws curves over the length of a clip. Its axes end where the data ends, and the ticks fit inside.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

AXIS_STEPS, MAX_PLOT_STEPS = 4, 6  # the number of steps from tick to tick, on an `axis` and in a `time_plot`
#: The length of such a step is one of these numbers, times a power of ten.
AXIS_STEP_SIZES, PLOT_STEP_SIZES = (1, 2, 2.5, 5, 10, 20), (1, 2, 5, 10)
TOLERANCE = 1e-9  # relative, for rounding errors


@dataclass(frozen=True)
class Axis:
    low: float
    high: float
    ticks: tuple[float, ...]

    def at(self, value: float) -> float:
        """Return the position of a value on the axis, from 0 at the low end to 100 at the high end."""
        return round(100 * (value - self.low) / (self.high - self.low), 3)


def axis(low: float, high: float) -> Axis:
    """Return an axis that covers a range in about AXIS_STEPS round steps.

    For example, the range from 0.13 to 0.87 gets the ticks 0, 0.2, 0.4, 0.6, 0.8 and 1.
    """
    if math.isclose(low, high, rel_tol=TOLERANCE):  # the range is a single value, so extend it to zero
        low, high = (min(low, 0), max(high, 0)) if high else (0, 1)
    min_step = (high - low) / AXIS_STEPS
    power = 10.0 ** math.floor(math.log10(min_step))
    step = next(size * power for size in AXIS_STEP_SIZES if size * power >= min_step * (1 - TOLERANCE))
    first = math.floor(low / step + TOLERANCE)  # the ticks are the multiples of the step, from `first` to `last`
    last = math.ceil(high / step - TOLERANCE)
    ticks = tuple(float(f"{i * step:.12g}") for i in range(first, last + 1))  # 0.6, and not 0.6000000000000001
    return Axis(ticks[0], ticks[-1], ticks)


@dataclass(frozen=True)
class TimePlot:
    """A plot that is ready to be drawn. Its positions are in percent of its width and height, from the top left.

    curves            the points of an SVG polyline, by the curve's label
    x_ticks, y_ticks  the position and the text of each tick
    mark              the position of a vertical line, which points out one moment
    """

    curves: Mapping[str, str]
    x_ticks: Sequence[tuple[float, str]]
    y_ticks: Sequence[tuple[float, str]]
    mark: float


def time_plot(curves: Mapping[str, tuple[Sequence[float], Sequence[float]]], min_top: float, mark: float) -> TimePlot:
    """Return the plot of these `curves`, each given as (times, values) by its label.

    `mark` is the time at which the vertical line stands. The y axis reaches at least from 0 up to `min_top`, which must
    be positive. The curves show a defect that grows upwards, such as a frame's distance from its reference. If a curve
    dips below 0, the axis makes room for it, but has no ticks there.
    """
    end = max(times[-1] for times, _ in curves.values())
    top = max(min_top, *(max(values) for _, values in curves.values()))
    bottom = min(0, *(min(values) for _, values in curves.values()))

    def x(time: float) -> float:
        return round(100 * time / end, 2)

    def y(value: float) -> float:
        return round(100 * (top - value) / (top - bottom), 2)

    points = {}
    for label, (times, values) in curves.items():
        points[label] = " ".join(f"{x(time)},{y(value)}" for time, value in zip(times, values, strict=True))
    x_ticks = [(x(tick), f"{tick:g}") for tick in _ticks_up_to(end)]
    y_ticks = [(y(tick), f"{tick:g}") for tick in _ticks_up_to(top)]
    return TimePlot(points, x_ticks, y_ticks, x(mark))


def _ticks_up_to(end: float) -> list[float]:
    """Return round numbers from 0 up to `end`, in at most MAX_PLOT_STEPS steps. So 4.5 gives 0, 1, 2, 3 and 4."""
    power = 10.0 ** math.floor(math.log10(end / MAX_PLOT_STEPS))
    step = next(size * power for size in PLOT_STEP_SIZES if end / (size * power) <= MAX_PLOT_STEPS)
    return [step * i for i in range(int(end / step) + 1)]


# Numbers as text.


def figure(value: float, unit: str = "", digits: int = 1) -> str:
    """Format a number for a table, such as "123.45", "1.23", "0.123" or "0.00123".

    A number from 1 up gets two decimals, and a smaller number gets three significant digits. A share of videos is
    instead given in percent with `digits` decimals, such as "62.0 %".
    """
    if _is_share_of_videos(unit):
        return f"{100 * value:.{digits}f}\xa0%"
    if abs(value) >= 1:
        return f"{value:.2f}"
    if abs(value) >= 0.1 or value == 0:
        return f"{value:.3f}"  # unlike ".3g", this keeps the zeros of "0.500"
    return f"{value:.3g}"


def prompt_figure(value: float, unit: str) -> str:
    """Format the value of one prompt. A share of videos that is 1 or 0, as with one video, becomes "yes" or "no"."""
    if _is_share_of_videos(unit) and value in (0, 1):
        return "yes" if value else "no"
    return figure(value)


def tick_text(value: float, unit: str) -> str:
    """Format the value of a tick on an axis. A share of videos is in percent."""
    return f"{100 * value:g}\xa0%" if _is_share_of_videos(unit) else f"{value:g}"


def _is_share_of_videos(unit: str) -> bool:
    """Return whether a metric is the fraction of videos that pass a test, as the dynamic degree is.

    Results store a metric's unit as text, and this unit is defined in metrics/dynamic_degree.py. Other shares, such as
    the "share of the motion", are shown as plain numbers.
    """
    return unit.startswith("share of videos")
