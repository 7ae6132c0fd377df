"""Results of one suite over time, by the step of a checkpoint or by the date -> a page and a picture: a curve for each
metric, with accepted baselines marked. A baseline also knows those that it replaced."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, suggest, visible
from pdmd.io.files import write_text, write_whole
from pdmd.io.strict import read

from ..media.glimpse import evenly
from ..metrics.table import title
from ..results import result
from ..results.result import Metric, Result
from ..results.saved import read_saved, saved_in
from ..results.values import values
from . import markup
from .charts import Axis, axis
from .results_page import PromptGroup, gallery

STEP = re.compile(r"\d+(?=\D*$)")  # the last number of a name
ON_ONE_CURVE = "size", "frames", "fps"  # details on which two values of a metric have to agree
SAME_PROMPTS = 0.9  # of the larger result's: another tool's files may lack some
SHOWN = 8  # results whose samples a page shows
HEIGHT, EDGE = 150, 8  # of a curve, in pixels, and the space above and below it
GOOD, LINE = "#1a7f37", "#2f6feb"


@dataclass(frozen=True)
class Point:
    """One result in time. `path` is None for a baseline that was replaced. `reason` says why it was `accepted`."""

    model: str
    created: str
    commit: str
    metrics: Mapping[str, Metric]
    path: Path | None = None
    accepted: bool = False
    reason: str = ""

    @property
    def day(self) -> str:
        return self.created[:10]

    def continues(self, before: Point, metric: str) -> bool:
        """Whether two values of a metric lie on one curve. Another estimator, frame size or set of prompts begins a new
        one."""
        old, new = before.metrics[metric], self.metrics[metric]
        same = (old.details.get(key) == new.details.get(key) for key in ON_ONE_CURVE)
        fewer, more = sorted(metric.n + metric.missing for metric in (old, new))
        return old.estimator == new.estimator and all(same) and fewer >= SAME_PROMPTS * more


def summary(replaced: Result) -> list[dict[str, Any]]:
    """What a baseline keeps of the metrics of the one before."""
    used = [{key: m.details[key] for key in ON_ONE_CURVE if key in m.details} for m in replaced.metrics]
    return [asdict(replace(metric, details=details)) for metric, details in zip(replaced.metrics, used, strict=True)]


def histories(paths: Iterable[Path]) -> dict[str, list[Point]]:
    """The points in time of all results in these folders, by suite, in order.

    Raises UserError if there is no result, and for one that is damaged.
    """
    found: dict[str, dict[tuple[str, str], Point]] = {}
    for path in paths:
        if not (files := saved_in(path)):
            raise UserError(f"{path}: there is no result.json; pdmd bench and pdmd compare write them")
        for file in files:
            loaded = result.load(file)
            for point in _points(loaded, file):
                known = found.setdefault(loaded.suite, {})
                key = point.model, point.created
                known[key] = _merged(known[key], point) if key in known else point
    return {suite: in_order([*points.values()]) for suite, points in found.items()}


def _merged(*same: Point) -> Point:
    """One point of two for the same result, whatever their order: that of the result itself, which has its samples
    beside it, with the mark and the reason of the baseline."""
    baseline = next((point for point in same if point.accepted), same[0])
    itself = min(same, key=lambda point: (point.path is None, point.accepted))
    return replace(itself, accepted=baseline.accepted, reason=baseline.reason)


def _points(loaded: Result, file: Path) -> Iterator[Point]:
    """The result, and the baselines before it whose numbers it knows."""

    def point(model: object, origin: Mapping[str, Any], metrics: Iterable[Metric]) -> Point:
        commit = str((origin.get("git") or {}).get("commit", ""))[:8]
        return Point(str(model), str(origin.get("created", "")), commit, {metric.name: metric for metric in metrics})

    entries = [entry for entry in loaded.provenance.get("accepted", []) if isinstance(entry, Mapping)]
    reasons = ["", *(str(entry.get("reason", "")) for entry in entries)]
    for reason, entry in zip(reasons, entries, strict=False):
        replaced = entry.get("replaced") or {}
        if rows := replaced.get("metrics"):
            before = point(replaced.get("model"), replaced, [read(Metric, row, str(file)) for row in rows])
            yield replace(before, accepted=True, reason=reason)
    now = point(loaded.model, loaded.provenance, loaded.metrics)
    yield replace(now, path=file, accepted=bool(entries), reason=reasons[-1])


def in_order(points: Sequence[Point]) -> list[Point]:
    """By the number in the models' names if that alone tells them apart, as for the checkpoints of a run; else by
    date."""
    numbers = [STEP.search(point.model) for point in points]
    texts = {STEP.sub("", point.model) for point in points}
    steps = [int(number[0]) for number in numbers if number]
    if len(points) == len({*steps}) and len(texts) == 1:
        return [point for _, point in sorted(zip(steps, points, strict=True), key=lambda pair: pair[0])]
    return sorted(points, key=lambda point: point.created)


@dataclass(frozen=True)
class Dot:
    """A value on a curve. `number` is the result's, from 0. `joined`: a line leads to it from the dot before."""

    point: Point
    number: int
    metric: Metric
    joined: bool

    @property
    def ends(self) -> tuple[float, float]:
        """Of the value's interval."""
        interval = self.metric.interval
        return (interval.low, interval.high) if interval else (self.metric.value, self.metric.value)


@dataclass(frozen=True)
class Curve:
    """One metric over time."""

    name: str
    axis: Axis
    dots: Sequence[Dot]

    @property
    def unit(self) -> str:
        return self.dots[0].metric.unit

    def height(self, value: float) -> float:
        """Where a value stands on the page, in pixels from the top."""
        return round(EDGE + (HEIGHT - 2 * EDGE) * (1 - self.axis.at(value) / 100), 2)


def curves(points: Sequence[Point]) -> list[Curve]:
    """A curve for each metric that any of the points has; fidelity first."""
    names = dict.fromkeys(name for point in points for name in point.metrics)
    drawn = []
    for name in sorted(names, key=lambda name: name != "fidelity"):
        dots: list[Dot] = []
        for number, point in enumerate(points):
            if name in point.metrics:
                joined = bool(dots) and point.continues(dots[-1].point, name)
                dots.append(Dot(point, number, point.metrics[name], joined))
        ends = [end for dot in dots for end in dot.ends]
        drawn.append(Curve(name, axis(min(ends), max(ends)), dots))
    return drawn


def write(by_suite: Mapping[str, Sequence[Point]], out: Path, prompt: str | None = None) -> list[Path]:
    """Write history.html and, with matplotlib, history.png into `out`; returns their paths. Samples are those of
    `prompt`, or of the one that changed most. Raises UserError if no result has the prompt."""
    sections = [(suite, points, curves(points), samples(points, out, prompt)) for suite, points in by_suite.items()]
    if prompt and not any(shown for *_, shown in sections):
        known = [
            key for points in by_suite.values() for p in points if p.path for key in read_saved(p.path).first("id")
        ]
        raise UserError(f"--prompt {prompt}: no result has it; {suggest(prompt, list(dict.fromkeys(known)))}")
    page = markup.render(
        "report/history.html.j2",
        linked=any(shown and shown["linked"] for *_, shown in sections),
        title=f"history: {', '.join(by_suite)}",
        sections=sections,
    )
    paths = [out / "history.html"]
    write_text(paths[0], page)
    if find_spec("matplotlib"):  # an installation for comparing alone lacks it
        paths.append(out / "history.png")
        write_whole(paths[1], lambda part: plot(by_suite, part))
    return paths


def samples(points: Sequence[Point], folder: Path, prompt: str | None) -> dict[str, Any] | None:
    """What the template needs to show a prompt's samples through time; None if they are not on this machine."""
    saved = [(point, read_saved(point.path)) for point in points if point.path]
    with_media = [(point, s) for point, s in saved if s.items and (s.home / s.items[0]["file"]).exists()]
    picked = {f"{p.model}, {p.created[:19].replace('T', ' ')}": s for p, s in evenly(with_media, SHOWN)}
    if not picked:
        return None
    names = [metric.name for metric in next(iter(picked.values())).result.metrics]
    by_label = {
        label: {name: values(s, name).means for name in names if s.result.metric(name)} for label, s in picked.items()
    }
    shared = set.intersection(*({*s.first("id")} for s in picked.values()))
    key = prompt or max(sorted(shared), key=lambda key: _range(by_label, names, key), default=None)
    if key is None or not any(key in s.first("id") for s in picked.values()):
        return None
    return gallery(picked, by_label, folder, [PromptGroup("Samples", [key])])


def _range(by_label: Mapping[str, Mapping[str, Mapping[str, float]]], names: Sequence[str], key: str) -> float:
    """How far the first metric that knows a prompt moved there."""
    for name in names:
        numbers = [metrics[name][key] for metrics in by_label.values() if key in metrics.get(name, {})]
        if numbers:
            return max(numbers) - min(numbers)
    return 0.0


def plot(points: Mapping[str, Sequence[Point]], path: Path) -> None:
    """The curves of each suite as one picture."""
    from matplotlib.figure import Figure

    charts = [(suite, curve) for suite, of_suite in points.items() for curve in curves(of_suite)]
    columns = min(2, len(charts))
    rows = -(-len(charts) // columns)
    drawn = Figure(figsize=(5.2 * columns, 2.3 * rows), dpi=120, layout="constrained")
    axes = drawn.subplots(rows, columns, squeeze=False).ravel()
    for ax in axes[len(charts) :]:
        ax.set_axis_off()
    for ax, (suite, curve) in zip(axes, charts, strict=False):
        before = curve.dots[0]
        for dot in curve.dots:
            if dot.joined:
                values_of_both = [before.metric.value, dot.metric.value]
                ax.plot([before.number, dot.number], values_of_both, color=LINE, lw=1.5)
            before = dot
            ax.plot([dot.number, dot.number], dot.ends, color=LINE, lw=1)
            marker = {"marker": "D", "color": GOOD} if dot.point.accepted else {"marker": "o", "color": LINE}
            ax.plot(dot.number, dot.metric.value, ls="", ms=5, zorder=3, **marker)
        ends = {0: points[suite][0].day, len(points[suite]) - 1: points[suite][-1].day}
        ax.set_xticks([*ends], [visible(day) for day in ends.values()], fontsize=8)
        ax.set_xlim(-0.5, len(points[suite]) - 0.5)
        ax.set_title(f"{suite}: {title(curve.name)}" if len(points) > 1 else title(curve.name), fontsize=10, loc="left")
        ax.tick_params(axis="y", labelsize=8)
        ax.spines[["top", "right"]].set_visible(False)
    drawn.savefig(path)
