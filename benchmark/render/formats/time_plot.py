"""A plot of values over the time of a clip. Positions are in percent of the plot, from its top left."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

MAX_TICKS = 6


@dataclass(frozen=True)
class TimePlot:
    """`curves` are the points of SVG polylines, by label. A tick is a position and a text, and `mark` is a time."""

    curves: Mapping[str, str]
    x_ticks: Sequence[tuple[float, str]]
    y_ticks: Sequence[tuple[float, str]]
    mark: float


def time_plot(curves: Mapping[str, tuple[Sequence[float], Sequence[float]]], least_top: float, mark: float) -> TimePlot:
    """The plot of each curve's times and values. Its axis of values reaches from 0 to `least_top` at least."""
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
    """Round numbers from 0 to `end`."""
    power = 10.0 ** math.floor(math.log10(end / MAX_TICKS))
    step = next(factor * power for factor in (1, 2, 5, 10) if end / (factor * power) <= MAX_TICKS)
    return [step * i for i in range(int(end / step) + 1)]
