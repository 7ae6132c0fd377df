"""Shows how benchmark results develop over time or over a training run, for `pdmd history`.

`histories` reads the results, and turns each into a `Point`. `write` draws a `Curve` for each metric, with a `Dot` for
each point, into history.html and history.png. The page also shows one prompt's samples from each result.

Each suite has its own history. A baseline records the baselines that it replaced, so these appear as points too.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from importlib.util import find_spec
from itertools import chain, groupby
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, note, suggest, visible
from pdmd.io.outputs import write_output, write_plot
from pdmd.io.strict import read

from ...metrics.table import title
from ...results import schema
from ...results.saved import SavedResult, read_saved, saved_in
from ...results.schema import Metric, Result
from ...samples.preview import evenly
from ..formats import markup
from ..formats.charts import Axis, axis
from .checkpoint_order import Checkpoint, checkpoints_among, names_finished_student
from .gallery import gallery
from .prompt_choice import Means, PromptGroup
from .results_page import shown_values

if TYPE_CHECKING:
    from matplotlib.axes import Axes

MAX_DATES, MAX_NAMES = 6, 16  # labels under a plot; names are slanted, so more of them fit
MAX_LABEL_LENGTH = 22
CURVE_DETAILS = "size", "frames", "fps"  # details on which two values of a metric have to agree
#: A line joins two results only if the smaller has at least this share of the larger's number of prompts. The share is
#: below 1, because a folder of samples from another tool may lack a few prompts.
MIN_PROMPT_SHARE = 0.9
MAX_SHOWN_RESULTS = 8  # results whose samples a page shows
HEIGHT, PADDING = 150, 8  # of a curve, in pixels, and the space above and below it
ACCEPTED_COLOUR, LINE_COLOUR = "#1a7f37", "#2f6feb"


def histories(paths: Iterable[Path]) -> dict[str, list[Point]]:
    """Read all results in these folders, and return their points in order, by suite.

    A result that stopped early is left out with a note. Raises UserError if there is no result, or if one is
    damaged.
    """
    by_suite: dict[str, dict[tuple[str, str], Point]] = {}
    for path in paths:
        files = saved_in(path)
        if not files:
            raise UserError(f"{path}: there is no result.json; pdmd bench and pdmd compare write them")
        results = []
        for file in files:
            results += [(file, loaded) for loaded in schema.load_all(file)]
        for file, loaded in results:
            if loaded.stopped_early:
                note(f"{file} is left out, since it stopped after {loaded.round}; {schema.HOW_TO_COMPLETE}")
                continue
            for point in _points(loaded, file):
                known = by_suite.setdefault(loaded.suite, {})
                key = point.model, point.created  # a result and the baseline made from it have the same key
                known[key] = _merged(known[key], point) if key in known else point
    if not by_suite:
        raise UserError("every result stopped early, so there is nothing to plot; name a baseline or a whole result")
    return {suite: in_order([*points.values()]) for suite, points in by_suite.items()}


def write(by_suite: Mapping[str, Sequence[Point]], out: Path, prompt: str | None = None) -> list[Path]:
    """Write history.html into `out`, and history.png if matplotlib is installed. Return the paths of these files.

    The page shows the samples of the prompt with the id `prompt`, by default of the prompt that changed most. Raises
    UserError if no result has that prompt.
    """
    share = 1 / max(len(by_suite), 1)  # of the page's room for samples, which the suites divide equally
    sections = [(suite, points, curves(points), samples(points, share, prompt)) for suite, points in by_suite.items()]
    galleries = [suite_gallery for _, _, _, suite_gallery in sections if suite_gallery]
    if prompt and not galleries:
        raise UserError(f"--prompt {prompt}: no result has it; {suggest(prompt, _prompt_ids(by_suite))}")
    page = markup.render("history.html.j2", title=f"history: {', '.join(by_suite)}", sections=sections)
    paths = [out / "history.html"]
    write_output(paths[0], page)
    if find_spec("matplotlib"):  # an installation for comparing alone lacks it
        paths.append(out / "history.png")
        plot(by_suite, paths[1])
    return paths


# The points, in their order.


@dataclass(frozen=True)
class Point:
    """One result in a history.

    created     the date and time, in ISO format
    commit      the start of the commit of pdmd that made it
    path        its result.json; None for a baseline that was replaced
    accepted    whether it is or was a baseline
    reason      what the user said about accepting it
    by_date     whether its history is ordered by date; False for all points of a history that has checkpoints
    checkpoint  its place in a training run; None for other models, such as the teacher
    """

    model: str
    created: str
    commit: str
    metrics: Mapping[str, Metric]
    path: Path | None = None
    accepted: bool = False
    reason: str = ""
    is_teacher: bool = False
    by_date: bool = True
    checkpoint: Checkpoint | None = None

    @property
    def run(self) -> str | None:
        return self.checkpoint.run if self.checkpoint else None

    @property
    def day(self) -> str:
        return self.created[:10]

    @property
    def label(self) -> str:
        """The point's label on the time axis."""
        if self.checkpoint:
            return self.checkpoint.label
        return self.day if self.by_date else self.model

    def continues(self, before: Point, metric: str) -> bool:
        """Return whether a line should join this point's value of a metric to the value of the point `before`.

        The line breaks where the estimator, the format of the frames or the number of prompts changes. In a history
        with checkpoints, lines only join the checkpoints of one run.
        """
        is_same_run = self.run is not None and self.run == before.run
        if not (self.by_date or is_same_run):
            return False
        old, new = before.metrics[metric], self.metrics[metric]
        has_same_format = all(old.details.get(key) == new.details.get(key) for key in CURVE_DETAILS)
        # A metric's `n` counts the prompts with a value, and `missing` those without.
        fewer_prompts, more_prompts = sorted([old.n + old.missing, new.n + new.missing])
        return old.estimator == new.estimator and has_same_format and fewer_prompts >= MIN_PROMPT_SHARE * more_prompts


def _merged(first: Point, second: Point) -> Point:
    """Merge two points of the same result, such as the original and the baseline that was made from it.

    The merged point has the path of the original, where the samples are, and the mark and reason of the baseline.
    """
    baseline = second if second.accepted and not first.accepted else first
    # The original is the point that has a file. If both or neither have one, it is the point that is not a baseline.
    original = min(first, second, key=lambda point: (point.path is None, point.accepted))
    return replace(original, accepted=baseline.accepted, reason=baseline.reason)


def _points(loaded: Result, file: Path) -> Iterator[Point]:
    """Yield the points of a result: the baselines that it replaced, if it stores their metrics, and then itself."""

    def point(model: object, origin: Mapping[str, Any], metrics: Iterable[Metric]) -> Point:
        commit = str((origin.get("git") or {}).get("commit", ""))[:8]
        return Point(str(model), str(origin.get("created", "")), commit, {metric.name: metric for metric in metrics})

    # Each entry records one acceptance, with the metrics of the old baseline and the reason for accepting the new one.
    # If B replaced A, and then C replaced B, the entries are (A's metrics, B's reason) and (B's metrics, C's reason).
    # So a point takes its reason from the entry before, and the last reason belongs to `loaded`, which is C.
    acceptances = [entry for entry in loaded.measured.accepted if isinstance(entry, Mapping)]
    reason = ""
    for entry in acceptances:
        replaced = entry.get("replaced") or {}
        if rows := replaced.get("metrics"):
            before = point(replaced.get("model"), replaced, [read(Metric, row, str(file)) for row in rows])
            yield replace(before, accepted=True, reason=reason)
        reason = str(entry.get("reason", ""))
    now = point(loaded.model, loaded.provenance, loaded.metrics)
    yield replace(now, path=file, accepted=bool(acceptances), reason=reason, is_teacher=schema.is_teacher(loaded))


def stored_metrics_of(replaced: Result) -> list[dict[str, Any]]:
    """Return the metrics of a baseline that is being replaced, in the short form in which its successor stores them."""
    rows = []
    for metric in replaced.metrics:
        details = {key: metric.details[key] for key in CURVE_DETAILS if key in metric.details}
        rows.append(asdict(replace(metric, details=details)))
    return rows


def in_order(points: Sequence[Point]) -> list[Point]:
    """Return the points in the order of the time axis, which is usually by date.

    If they include checkpoints, the other models come first, then each run's checkpoints by their steps, and finished
    students come last.
    """
    oldest_first = sorted(points, key=lambda point: point.created)
    checkpoints = checkpoints_among([point.model for point in oldest_first])
    if not checkpoints:
        return oldest_first
    others, of_runs, finished = [], [], []
    for point in oldest_first:
        point = replace(point, by_date=False, checkpoint=checkpoints.get(point.model))
        if point.checkpoint:
            of_runs.append(point)
        elif names_finished_student(point.model, [*checkpoints.values()]) and not point.is_teacher:
            finished.append(point)
        else:
            others.append(point)
    of_runs.sort(key=lambda point: (checkpoints[point.model].run, checkpoints[point.model].step))
    return [*others, *of_runs, *finished]


def places(points: Sequence[Point]) -> list[float]:
    """Return the position of each ordered point on the time axis, from 0 to len(points) - 1.

    Points are usually 1 apart. The first and the last checkpoint of a run keep these positions, but the checkpoints
    between them are spaced by their steps. For example, the steps 100, 200 and 500 get the positions 0, 0.5 and 2.
    """
    positions: list[float] = []
    for run, group in groupby(points, key=lambda point: point.run):
        start, members = len(positions), list(group)
        if run is None:
            positions += range(start, start + len(members))
        else:
            steps = [point.checkpoint.step for point in members if point.checkpoint]
            width, step_range = len(steps) - 1, steps[-1] - steps[0]
            positions += [start + width * (step - steps[0]) / step_range for step in steps]
    return positions


# The curves.


@dataclass(frozen=True)
class Dot:
    """One point's value on a curve. If it is `joined`, a line connects it to the previous dot."""

    point: Point
    position: float
    metric: Metric
    joined: bool

    @property
    def ends(self) -> tuple[float, float]:
        """The ends of the value's interval."""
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
        """Return where a value stands in the page's chart, in pixels from the top."""
        return round(PADDING + (HEIGHT - 2 * PADDING) * (1 - self.axis.at(value) / 100), 2)


def curves(points: Sequence[Point]) -> list[Curve]:
    """Return a curve for each metric that any of the points has, with the prompt accuracy (`fidelity`) first."""
    names = dict.fromkeys(chain.from_iterable(point.metrics for point in points))
    all_curves = []
    for name in sorted(names, key=lambda name: name != "fidelity"):
        dots: list[Dot] = []
        for position, point in zip(places(points), points, strict=True):
            if name in point.metrics:
                joined = bool(dots) and point.continues(dots[-1].point, name)
                dots.append(Dot(point, position, point.metrics[name], joined))
        ends = list(chain.from_iterable(dot.ends for dot in dots))
        all_curves.append(Curve(name, axis(min(ends), max(ends)), dots))
    return all_curves


# One prompt's samples over time.


def _prompt_ids(by_suite: Mapping[str, Sequence[Point]]) -> list[str]:
    ids: list[str] = []
    for point in chain.from_iterable(by_suite.values()):
        if point.path:
            ids += read_saved(point.path).by_prompt
    return list(dict.fromkeys(ids))


def samples(points: Sequence[Point], share: float, prompt: str | None) -> dict[str, Any] | None:
    """Return the template's variables that show one prompt's samples through time, in this `share` of the page's room.

    Without a `prompt`, the prompt whose value changed most is shown. Return None if no result has that prompt's samples
    on this machine.
    """
    results = _results_to_show(points)
    if not results:
        return None
    first_result = next(iter(results.values())).result
    names = [metric.name for metric in first_result.metrics]
    means = {}
    for label, saved in results.items():
        means[label] = {name: shown_values(saved, name).means for name in names if saved.result.metric(name)}

    if not prompt:
        shared_ids = set.intersection(*(set(saved.by_prompt) for saved in results.values()))
        prompt = max(sorted(shared_ids), key=lambda prompt_id: _change_over_time(means, names, prompt_id), default=None)
    if prompt is None or not any(prompt in saved.by_prompt for saved in results.values()):
        return None
    return gallery(results, means, [PromptGroup("Samples", [prompt])], share=share)


def _results_to_show(points: Sequence[Point]) -> dict[str, SavedResult]:
    """Return up to MAX_SHOWN_RESULTS evenly spaced results whose samples still exist, by "MODEL, DATE TIME"."""
    all_results = [(point, read_saved(point.path)) for point in points if point.path]
    with_media = [(point, saved) for point, saved in all_results if _has_media(saved)]
    by_label = {}
    for point, saved in evenly(with_media, MAX_SHOWN_RESULTS):
        date_and_time = point.created[:19].replace("T", " ")
        by_label[f"{point.model}, {date_and_time}"] = saved
    return by_label


def _has_media(saved: SavedResult) -> bool:
    file = saved.items[0]["file"] if saved.items else ""
    return bool(file) and (saved.home / file).exists()


def _change_over_time(means: Means, names: Sequence[str], prompt_id: str) -> float:
    """Return a prompt's highest value minus its lowest, in the first of the metrics `names` that has values for it."""
    for name in names:
        numbers = [by_metric[name][prompt_id] for by_metric in means.values() if prompt_id in by_metric.get(name, {})]
        if numbers:
            return max(numbers) - min(numbers)
    return 0.0


# history.png


def plot(points: Mapping[str, Sequence[Point]], path: Path) -> None:
    """Plot the curves of all suites into one image file, in two columns. `points` are by suite."""
    from matplotlib.figure import Figure

    charts = []
    for suite, suite_points in points.items():
        charts += [(suite, curve) for curve in curves(suite_points)]
    columns = min(2, len(charts))
    rows = math.ceil(len(charts) / columns)
    figure = Figure(figsize=(5.2 * columns, 2.3 * rows), dpi=120, layout="constrained")
    axes = figure.subplots(rows, columns, squeeze=False).ravel()
    for ax in axes[len(charts) :]:
        ax.set_axis_off()
    for ax, (suite, curve) in zip(axes, charts, strict=False):
        _draw_curve(ax, curve)
        _label_time_axis(ax, points[suite])
        ax.set_title(f"{suite}: {title(curve.name)}" if len(points) > 1 else title(curve.name), fontsize=10, loc="left")
        ax.tick_params(axis="y", labelsize=8)
        ax.spines[["top", "right"]].set_visible(False)
    write_plot(path, figure)


def _ticks(points: Sequence[Point]) -> dict[float, str]:
    """Return the labels of the time axis, by position. The last point always has one, and earlier points if there is
    room."""
    ticks: dict[float, str] = {}
    gap = len(points) / (MAX_DATES if points[0].by_date else MAX_NAMES)
    for place, point in reversed(list(zip(places(points), points, strict=True))):  # from right to left
        if not ticks or min(ticks) - place >= gap:
            ticks[place] = point.label
    return ticks


def _shortened(label: str) -> str:
    """Keep the end of a long label, where a checkpoint's number is, so that the plot keeps its room."""
    return label if len(label) <= MAX_LABEL_LENGTH else f"…{label[1 - MAX_LABEL_LENGTH :]}"


def _draw_curve(ax: Axes, curve: Curve) -> None:
    """Draw each dot with its interval and with the line from the previous dot. A baseline's dot is a diamond."""
    before = curve.dots[0]
    for dot in curve.dots:
        if dot.joined:
            ax.plot([before.position, dot.position], [before.metric.value, dot.metric.value], color=LINE_COLOUR, lw=1.5)
        ax.plot([dot.position, dot.position], dot.ends, color=LINE_COLOUR, lw=1)
        marker, colour = ("D", ACCEPTED_COLOUR) if dot.point.accepted else ("o", LINE_COLOUR)
        ax.plot(dot.position, dot.metric.value, ls="", ms=5, zorder=3, marker=marker, color=colour)
        before = dot


def _label_time_axis(ax: Axes, points: Sequence[Point]) -> None:
    ticks = _ticks(points)
    slant: dict[str, Any] = {} if points[0].by_date else {"rotation": 30, "ha": "right", "rotation_mode": "anchor"}
    ax.set_xticks([*ticks], [_shortened(visible(label)) for label in ticks.values()], fontsize=8, **slant)
    ax.set_xlim(-0.5, len(points) - 0.5)
