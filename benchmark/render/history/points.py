"""Reads results and baselines into the points of a history, from left to right. Each suite has its own history.

A baseline is a result that the user has accepted with --accept. Its file also remembers the baselines that it has
replaced, so it gives a point for each of them. The points have one of two orders:

- Usually they go by time. A baseline stands at the time of its acceptance, and another result at that of its measuring.
- If the results are checkpoints of training runs, the baselines come first, and the checkpoints follow by their steps.
"""

import heapq
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import cached_property
from operator import attrgetter
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, note
from pdmd.io.strict import read

from ...results import schema
from ...results.saved import saved_in, with_rows
from ...results.schema import Metric, Result
from ..record.sharpness import GEOMETRIC, as_shown, with_geometric_sharpness
from .checkpoint_order import checkpoints_among, names_finished_student

CURVE_DETAILS = "size", "frames", "fps"  # two values of a metric can only be compared if these details agree


@dataclass(frozen=True)
class Point:
    """One result in a history.

    created      when it was measured, in ISO format
    commit       the start of the commit of pdmd that measured it
    stored       its metrics. Beside the sharpness, they may have its geometric mean (GEOMETRIC), which is then shown
                 in its place
    series       a chart joins the points that have the same text here: the checkpoints of one run, the baselines of
                 one file, or all results that go by date. A point with "" is joined to no other
    path         its result.json; None for a baseline that was replaced
    accepted     when it became the baseline, and `reason` says why
    is_rollback  whether it brought an earlier baseline back
    is_teacher   whether a teacher made it, which is then never taken for a finished student, whatever its name
    """

    model: str
    created: str
    commit: str
    stored: Sequence[Metric]
    series: str = "by date"
    path: Path | None = None
    is_baseline: bool = False
    accepted: str = ""
    reason: str = ""
    is_rollback: bool = False
    is_teacher: bool = False

    @property
    def when(self) -> str:
        return self.accepted or self.created

    @cached_property
    def metrics(self) -> dict[str, Metric]:
        """The metrics that the history shows, by name."""
        return {metric.name: metric for metric in as_shown(self.stored)}

    @property
    def values(self) -> dict[str, float]:
        return {name: metric.value for name, metric in self.metrics.items()}


def histories(paths: Iterable[Path]) -> dict[str, list[Point]]:
    """Return the points of all results in these folders, in order, by suite.

    A result that stopped early is left out with a note, since its means are not those of the whole benchmark.
    Raises UserError if there is no result, or if one is damaged.
    """
    by_suite: dict[str, list[tuple[Path, Result]]] = {}
    for path in paths:
        files = saved_in(path)
        if not files:
            raise UserError(f"{path}: there is no result.json; pdmd bench and pdmd compare write them")
        for file in files:
            for result in schema.load_all(file):
                if result.stopped_early:
                    note(f"{file} is left out, since it stopped after {result.round}; {schema.HOW_TO_COMPLETE}")
                else:
                    by_suite.setdefault(result.suite, []).append((file, result))
    if not by_suite:
        raise UserError("every result stopped early, so there is nothing to plot; name a baseline or a whole result")
    return {suite: _history(results) for suite, results in by_suite.items()}


def _history(results: Sequence[tuple[Path, Result]]) -> list[Point]:
    """Return the points of one suite's results in order. Each result comes with its file."""
    baselines, measured = _read_points(results)
    by_date = sorted(measured, key=attrgetter("created"))
    if by_step := _in_order_of_training(by_date):
        return [*baselines, *by_step]
    # By date, a result that became a baseline is shown once. Above it stays, so that its run's curve has no gap.
    shown_as_baselines = {baseline.path for baseline in baselines}
    others = [point for point in by_date if point.path not in shown_as_baselines]
    return list(heapq.merge(baselines, others, key=attrgetter("when")))  # this keeps the order within each list


def _read_points(results: Sequence[tuple[Path, Result]]) -> tuple[list[Point], list[Point]]:
    """Return the points of the baselines, in the order of acceptance, and the points of all other results.

    The user's folders may hold copies of a file. The keys of the two dictionaries make such copies count once.
    """
    accepted: dict[tuple[int, str, str], Point] = {}  # by position in its file, model and time of acceptance
    measured: dict[tuple[str, str], Point] = {}  # by model and time of measuring
    for file, result in results:
        point = replace(_point(result.model, result.provenance, _metrics_of(result, file)), path=file)
        if acceptances := result.measured.accepted:  # only a baseline has them
            for position, baseline in enumerate(_baselines(point, acceptances)):
                accepted.setdefault((position, baseline.model, baseline.when), baseline)
        else:
            measured[point.model, point.created] = replace(point, is_teacher=schema.is_teacher(result))

    # A baseline stores no samples. If the result that it was made from is here too, it takes that result's path.
    baselines = []
    for baseline in accepted.values():
        original = measured.get((baseline.model, baseline.created))
        baselines.append(replace(baseline, path=original.path) if original else baseline)
    return baselines, list(measured.values())


def _point(model: str, provenance: Mapping[str, Any], metrics: Sequence[Metric]) -> Point:
    commit = (provenance.get("git") or {}).get("commit") or ""
    return Point(model, provenance.get("created") or "", commit[:8], metrics)


def _baselines(current: Point, acceptances: Sequence[Mapping[str, Any]]) -> list[Point]:
    """Return the baselines that the `current` one has replaced, and then itself.

    An acceptance records when and why a result became the baseline, and it keeps the metrics of the baseline that was
    replaced. So an old baseline's time and reason are in one acceptance, and its metrics are in the next:

        acceptance   when, reason   replaced
        1            of A           nothing
        2            of B           A
        3            of current     B
    """
    points: list[Point] = []
    when = reason = ""  # of the previous acceptance
    for acceptance in acceptances:
        if replaced := acceptance.get("replaced"):
            metrics = [read(Metric, row, str(current.path)) for row in replaced.get("metrics", ())]
            point = _point(replaced.get("model", ""), provenance=replaced, metrics=metrics)
            points.append(replace(point, accepted=when, reason=reason))
        when, reason = acceptance.get("when", ""), acceptance.get("reason", "")
    points.append(replace(current, accepted=when, reason=reason))

    # A rollback repeats the values of an earlier baseline: the third of A, B, A is one, but the second of A, A is not.
    # GEOMETRIC is ignored, because a baseline's point may lack it.
    baselines = []
    earlier_values: list[dict[str, float]] = []
    for point in points:
        values = {metric.name: metric.value for metric in point.stored if metric.name != GEOMETRIC}
        is_rollback = bool(values) and values in earlier_values and values != earlier_values[-1]
        baselines.append(replace(point, series=str(current.path), is_baseline=True, is_rollback=is_rollback))
        earlier_values.append(values)
    return baselines


def _in_order_of_training(points: Sequence[Point]) -> list[Point]:
    """Return the points in the order of training, or [] if there are no checkpoints among them.

    Other models come first, then each run's checkpoints by their steps, and then finished students. For example:
    teacher, wan-step-500, wan-step-1000, wan-final.
    """
    checkpoints = checkpoints_among([point.model for point in points])
    if not checkpoints:
        return []
    others, of_runs, finished = [], [], []
    for point in points:
        if point.model in checkpoints:
            of_runs.append(replace(point, series=f"run {checkpoints[point.model].run}"))
        elif names_finished_student(point.model, checkpoints.values()) and not point.is_teacher:
            finished.append(replace(point, series=""))
        else:
            others.append(replace(point, series=""))
    of_runs.sort(key=lambda point: checkpoints[point.model])
    return [*others, *of_runs, *finished]


def stored_metrics_of(replaced: Result, file: Path) -> list[dict[str, Any]]:
    """Return the metrics of a baseline that is being replaced, in the short form in which its successor stores them.

    --accept puts them into the new acceptance, from which `_baselines` reads them back.
    """
    rows = []
    for metric in _metrics_of(replaced, file):
        details = {key: metric.details[key] for key in CURVE_DETAILS if key in metric.details}
        rows.append(asdict(replace(metric, details=details)))
    return rows


def _metrics_of(result: Result, file: Path) -> Sequence[Metric]:
    """Return a result's metrics, plus the geometric mean of the sharpness, which is computed from its items.csv."""
    try:
        return with_geometric_sharpness(with_rows(file, result))
    except UserError:  # a baseline that has lost its items.csv still has its stored means
        return result.metrics
