"""Computes the plot "where the motion went", which shows whether a model lost motion in its slow or its fast clips.

It is a quantile-quantile plot of the clips' optical flow. The x axis has the base, and the y axis has each other model.
A curve below the diagonal means lost motion. The clips are matched by rank and not by prompt, because the same noise
need not give two models the same speed.

templates/flow_plot.html.j2 draws the plot. Positions are in percent of the plot, from its top left.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from ...metrics.table import TOPICS
from ...results.saved import SavedResult
from ...results.schema import is_undistilled
from ...results.values import without_blank
from .charts import without_overlap

MIN_PROMPTS = 20  # with fewer, a curve only shows the chance differences of single clips
MAX_POINTS = 50  # of a curve
TICK_SHARES = 0, 0.04, 0.15, 0.35, 0.65  # of the highest flow; about evenly spaced on the axes


def flow_plot(by_label: Mapping[str, SavedResult]) -> FlowPlot | None:
    """Return the plot of these results against the first one, which is the base.

    Return None if there is nothing to see: no result shares enough prompts with the base, or none differs in flow.
    """
    quantiles = _quantiles_against_base(by_label)
    highest = max((float(pairs.max()) for pairs in quantiles.values()), default=0.0)
    if highest <= 0 or all(np.array_equal(pairs[:, 0], pairs[:, 1]) for pairs in quantiles.values()):
        return None

    def position(flow: float) -> float:
        return round(100 * math.sqrt(max(flow, 0) / highest), 2)

    curves = []
    for number, (label, saved) in enumerate(by_label.items(), 1):
        if label in quantiles:
            points = " ".join(f"{position(x)},{100 - position(y):.2f}" for x, y in quantiles[label])
            curves.append(FlowCurve(number, label, points, is_undistilled(saved.result)))
    ticks = [float(f"{share * highest:.1g}") for share in TICK_SHARES]  # rounded to one significant digit
    return FlowPlot(without_overlap([(position(tick), f"{tick:g}") for tick in ticks]), curves)


@dataclass(frozen=True)
class FlowCurve:
    """One model's curve.

    number  the model's place among the results, which sets its colour. The base has number 1
    points  the points of an SVG polyline
    """

    number: int
    label: str
    points: str
    is_undistilled: bool


@dataclass(frozen=True)
class FlowPlot:
    """The curves and the ticks. Both axes have the same square-root scale, which leaves room for slow clips.

    A tick is a text with its distance from the origin, in percent, as (distance, text).
    """

    ticks: Sequence[tuple[float, str]]
    curves: Sequence[FlowCurve]


def _quantiles_against_base(by_label: Mapping[str, SavedResult]) -> dict[str, np.ndarray]:
    """Return an array (n, 2) by label, with the quantiles of the base's flow and of that model's flow as its columns.

    Only the prompts that both results have count. A model that shares too few prompts with the base is left out. The
    flow is the base's first metric of motion, with blank frames counted as still.
    """
    (_, base), *others = by_label.items()
    metric = base.result.first_metric(TOPICS["motion"])
    if metric is None:
        return {}
    base_flows = without_blank(base, metric.name).samples
    quantiles = {}
    for label, saved in others:
        flows = without_blank(saved, metric.name).samples
        shared = {prompt for prompt, _ in base_flows} & {prompt for prompt, _ in flows}
        if len(shared) >= MIN_PROMPTS:
            quantiles[label] = np.stack([_quantiles(base_flows, shared), _quantiles(flows, shared)], axis=1)
    return quantiles


def _quantiles(flows: Mapping[tuple[str, str], float], prompts: set[str]) -> np.ndarray:
    """Return evenly spaced quantiles of the flow in these prompts' clips. `flows` are by prompt id and seed."""
    count = min(MAX_POINTS, len(prompts))
    values = [flow for (prompt, _), flow in flows.items() if prompt in prompts]
    return np.quantile(values, (np.arange(count) + 0.5) / count, method="hazen")
