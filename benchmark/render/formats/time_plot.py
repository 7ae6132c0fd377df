"""Computes a line plot of values over the time of a clip, such as how far each frame is from its reference.

The macro `over_time` in templates/macros.html.j2 draws it. Positions are in percent of the plot, from its top left.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

MAX_TICKS = 6


@dataclass(frozen=True)
class TimePlot:
    """A plot that is ready to be drawn.

    curves            the points of an SVG polyline, by the curve's label
    x_ticks, y_ticks  the position and the text of each tick
    mark              the position of a vertical line, which points out one moment
    """

    curves: Mapping[str, str]
    x_ticks: Sequence[tuple[float, str]]
    y_ticks: Sequence[tuple[float, str]]
    mark: float


def time_plot(curves: Mapping[str, tuple[Sequence[float], Sequence[float]]], least_top: float, mark: float) -> TimePlot:
    """Return the plot of these `curves`, each given as (times, values) by its label.

    The y axis includes 0 and reaches up to `least_top` at least. `mark` is the time at which the vertical line stands.
    """
    end = max(times[-1] for times, _ in curves.values())
    top = max(least_top, *(max(values) for _, values in curves.values()))
    bottom = min(0, *(min(values) for _, values in curves.values()))

    def x(time: float) -> float:
        return round(100 * time / end, 2)

    def y(value: float) -> float:
        return round(100 * (top - value) / (top - bottom), 2)

    points = {}
    for label, (times, values) in curves.items():
        points[label] = " ".join(f"{x(time)},{y(value)}" for time, value in zip(times, values, strict=True))
    x_ticks = [(x(tick), f"{tick:g}") for tick in _ticks(end)]
    y_ticks = [(y(tick), f"{tick:g}") for tick in _ticks(top)]
    return TimePlot(points, x_ticks, y_ticks, x(mark))


def _ticks(end: float) -> list[float]:
    """Return round numbers from 0 up to `end`, in at most MAX_TICKS steps. An end of 4.5 gives 0, 1, 2, 3 and 4."""
    power = 10.0 ** math.floor(math.log10(end / MAX_TICKS))
    step = next(factor * power for factor in (1, 2, 5, 10) if end / (factor * power) <= MAX_TICKS)
    return [step * i for i in range(int(end / step) + 1)]
