"""Writes history.html and history.png, which have a curve for each metric of each suite.

A `Point` is one result or baseline, and the points of a suite are already in order from left to right (points.py). A
`Curve` is the chart of one metric. It has a `Dot` for each point that has this metric, and lines between some dots.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib.util import find_spec
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import visible
from pdmd.io.outputs import write_output, write_plot

from ...metrics.table import title
from ...results.schema import Metric
from ..formats import markup
from ..formats.charts import Axis, axis
from .points import CURVE_DETAILS, Point
from .samples import samples_by_suite

if TYPE_CHECKING:
    from matplotlib.axes import Axes

MAX_LABELS, MAX_LABEL_LENGTH = 16, 22  # below a chart
#: A line joins two results only if the smaller has at least this share of the larger's number of prompts. The share is
#: below 1, because a folder of samples from another tool may lack a few prompts.
MIN_PROMPT_SHARE = 0.9
BASELINE_STYLE, RESULT_STYLE = ("D", "#1a7f37"), ("o", "#2f6feb")  # the marker and the colour in history.png


def write(by_suite: Mapping[str, Sequence[Point]], out: Path, prompt: str | None = None) -> list[Path]:
    """Write history.html into `out`, and history.png if matplotlib is installed. Return the paths of these files.

    The page shows the samples of the prompt with the id `prompt`, by default of the prompt that changed most.
    """
    samples = samples_by_suite(by_suite, prompt)
    sections = []
    for suite, points in by_suite.items():
        sections.append((suite, points, labels(points), curves(points), samples.get(suite)))
    page, picture = out / "history.html", out / "history.png"
    html = markup.render(
        "history.html.j2",
        style="history.css.j2",
        script="history.js.j2",
        title=f"History of {', '.join(by_suite)}",
        sections=sections,
    )
    write_output(page, html)
    if not find_spec("matplotlib"):  # an installation for comparing alone lacks it
        return [page]
    _plot(by_suite, picture)
    return [page, picture]


@dataclass(frozen=True)
class Dot:
    """One point's value on a curve.

    place   the point's index, which is its position on the x axis
    before  the earlier dot from which a line leads here, if any
    """

    point: Point
    place: int
    metric: Metric
    before: Dot | None

    @property
    def ends(self) -> tuple[float, float]:
        """The ends of the value's interval."""
        interval = self.metric.interval
        return (interval.low, interval.high) if interval else (self.metric.value, self.metric.value)


@dataclass(frozen=True)
class Curve:
    name: str  # of the metric
    axis: Axis
    dots: Sequence[Dot]


def curves(points: Sequence[Point]) -> list[Curve]:
    """Return a curve for each metric that any of the points has."""
    names = dict.fromkeys(chain.from_iterable(point.metrics for point in points))
    return [_curve(points, name) for name in names]


def _curve(points: Sequence[Point], name: str) -> Curve:
    """Return the curve of one metric.

    A line leads to each dot from the previous dot of its series, such as a run's previous checkpoint, if their values
    are comparable. A point without a series stands alone.
    """
    dots = []
    last_of_series: dict[str, Dot] = {}
    for place, point in enumerate(points):
        if metric := point.metrics.get(name):
            previous = last_of_series.get(point.series) if point.series else None
            is_joined = previous is not None and _are_comparable(previous.metric, metric)
            dot = Dot(point, place, metric, before=previous if is_joined else None)
            dots.append(dot)
            last_of_series[point.series] = dot
    ends = list(chain.from_iterable(dot.ends for dot in dots))
    return Curve(name, axis(min(ends), max(ends)), dots)


def _are_comparable(old: Metric, new: Metric) -> bool:
    """Return whether two values have the same estimator, format of frames, and about the same number of prompts."""
    has_same_format = all(old.details.get(key) == new.details.get(key) for key in CURVE_DETAILS)
    fewer_prompts, more_prompts = sorted([old.n + old.missing, new.n + new.missing])  # with a value or not
    return old.estimator == new.estimator and has_same_format and fewer_prompts >= MIN_PROMPT_SHARE * more_prompts


def labels(points: Sequence[Point]) -> dict[int, str]:
    """Return the names below a chart, by place. Of many points, only the last and some evenly spaced ones get a name.

    A long name keeps its end, where a checkpoint's step is. A name that several points have gets its day.
    """
    names = [f"back to {point.model}" if point.is_rollback else point.model for point in points]
    by_place = {}
    stride = math.ceil(len(points) / MAX_LABELS)
    for place in range(len(points) - 1, -1, -stride):
        name = names[place]
        if names.count(name) > 1:
            name += f" {points[place].when[5:10]}"  # "03-14" of "2026-03-14T09:00"
        by_place[place] = name if len(name) <= MAX_LABEL_LENGTH else f"…{name[1 - MAX_LABEL_LENGTH :]}"
    return by_place


def _plot(by_suite: Mapping[str, Sequence[Point]], path: Path) -> None:
    """Plot the curves of all suites into one image file, in two columns."""
    from matplotlib.figure import Figure

    charts = []
    for suite, points in by_suite.items():
        charts += [(suite, curve) for curve in curves(points)]
    rows = max(1, math.ceil(len(charts) / 2))
    figure = Figure(figsize=(10.4, 2.6 * rows), dpi=120, layout="constrained")
    for number, (suite, curve) in enumerate(charts, 1):
        ax = figure.add_subplot(rows, 2, number)
        ax.set_title(f"{suite}: {title(curve.name)}", fontsize=10, loc="left")
        _draw_curve(ax, curve, by_suite[suite])
    write_plot(path, figure)


def _draw_curve(ax: Axes, curve: Curve, points: Sequence[Point]) -> None:
    for dot in curve.dots:
        marker, colour = BASELINE_STYLE if dot.point.is_baseline else RESULT_STYLE
        if dot.before:
            ax.plot([dot.before.place, dot.place], [dot.before.metric.value, dot.metric.value], color=colour)
        ax.plot([dot.place, dot.place], dot.ends, color=colour, linewidth=1)
        ax.plot(dot.place, dot.metric.value, marker=marker, markersize=5, color=colour)
    names = labels(points)
    ax.set_xticks(list(names), map(visible, names.values()), rotation=30, ha="right", parse_math=False)
    ax.set_xlim(-0.5, len(points) - 0.5)
    ax.tick_params(labelsize=8)
    ax.spines[["top", "right"]].set_visible(False)
