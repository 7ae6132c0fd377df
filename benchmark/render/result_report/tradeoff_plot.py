"""The plot of what each model keeps against what it costs. Positions are in percent of the plot, from its top left."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

from ...judging.comparison import ShareOfBase
from ..formats.charts import axis, without_overlap
from .overview import NFE, Overview

WHOLE_SHARE = ShareOfBase(1.0, 1.0, 1.0)  # what the base keeps
MARGIN = 1.3  # the factor by which the axis of costs extends beyond the cheapest and the dearest model
MAX_TICKS = 7  # on the axis of costs


@dataclass(frozen=True)
class Point:
    """A model, by the `number` of its row in the table. Its interval runs from `top` to `bottom`."""

    number: int
    description: str
    x: float
    y: float
    top: float
    bottom: float


@dataclass(frozen=True)
class Plot:
    """One topic against `cost`, on a logarithmic axis. Ticks are a position and its text; `points` run from left to
    right, and the base keeps everything at `base_y`."""

    title: str
    cost: str
    x_ticks: Sequence[tuple[float, str]]
    y_ticks: Sequence[tuple[float, str]]
    base_y: float
    points: Sequence[Point]


def plots(overview: Overview) -> list[Plot]:
    """A plot for each topic in which the models differ, of the models that were timed; none if there are fewer than
    two. The cost is seconds, or NFE if the times cannot be compared. Unreliable seconds get no plot."""
    cost_name, costs = _costs(overview)
    if len(costs) < 2:
        return []
    titles = dict(zip(overview.topics, overview.shares_head, strict=True))
    topics = [topic for topic in titles if _models_differ(overview, topic)]
    return [_plot(overview, topic, titles[topic], cost_name, costs) for topic in topics]


def _costs(overview: Overview) -> tuple[str, dict[int, float]]:
    """Return the name of the cost, and the cost of each model that was timed, by the number of its row.

    The cost is seconds if all models were timed under the same conditions, and NFE otherwise. If any of the seconds are
    unreliable, no costs are returned.
    """
    speeds = {number: row.speed for number, row in enumerate(overview.rows, 1) if row.speed}
    if len({speed.conditions for speed in speeds.values()}) != 1:
        return NFE, {number: speed.network_calls for number, speed in speeds.items() if speed.network_calls}
    if overview.doubts:
        return "", {}
    return "seconds a sample", {number: speed.seconds for number, speed in speeds.items()}


def _models_differ(overview: Overview, topic: str) -> bool:
    return any(row.kept[topic].percent != WHOLE_SHARE.percent for row in overview.rows if topic in row.kept)


def _plot(overview: Overview, topic: str, title: str, cost_name: str, costs: dict[int, float]) -> Plot:
    shares = {}
    for number, row in enumerate(overview.rows, 1):
        kept = WHOLE_SHARE if row is overview.base else row.kept.get(topic)
        if kept and number in costs and not row.has_false_gain(topic):
            shares[number] = kept
    all_kept = [WHOLE_SHARE, *shares.values()]
    vertical = axis(min(kept.low for kept in all_kept), max(kept.high for kept in all_kept))
    left, right = min(costs.values()) / MARGIN, max(costs.values()) * MARGIN

    def x(value: float) -> float:
        return round(100 * math.log(value / left) / math.log(right / left), 3)

    def y(share: float) -> float:
        return round(100 - vertical.at(share), 3)

    points = []
    for number in sorted(shares, key=costs.__getitem__):
        kept = shares[number]
        description = f"{overview.rows[number - 1].label}: {kept.percent}"
        points.append(Point(number, description, x(costs[number]), y(kept.share), y(kept.high), y(kept.low)))
    x_ticks = without_overlap([(x(tick), f"{tick:g}") for tick in log_ticks(left, right)])
    y_ticks = [(y(tick), f"{100 * tick:g} %") for tick in vertical.ticks]
    return Plot(title, cost_name, x_ticks, y_ticks, y(1.0), points)


def log_ticks(low: float, high: float) -> list[float]:
    """Round values between two positive numbers, as many as fit on a logarithmic axis."""
    powers = range(math.floor(math.log10(low)), math.ceil(math.log10(high)) + 1)
    for digits in (1, 1.5, 2, 3, 4, 5, 7), (1, 2, 5), (1,):
        candidates = [digit * 10.0**power for power in powers for digit in digits]
        ticks = [tick for tick in candidates if low <= tick <= high]
        if len(ticks) <= MAX_TICKS:
            break
    return ticks
