"""The tables of a report, as text. The main table depends on the number of students:

    none     a row for each metric, with its mean
    one      a row for each figure that compares the student with the base (rows.py)
    several  a row for each model, with what it costs and what it keeps of the base

Each kind has ever narrower forms for the screen, which shows the first that fits.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import chain

from ...artefacts.faults import FAULTS
from ...judging.checks import FAILED, word
from ...metrics.table import SHARPNESS, TABLE_NOUNS, title
from ...results.schema import Metric, Result
from ...samples.speed import rounded
from ..formats.charts import figure
from ..wording.causes import change_of
from ..wording.shares import noun_of
from .artefacts import sample_noun
from .models import Model, Student
from .results import main_metrics
from .rows import HEAD, Row

ABSENT = "–"  # a cell without a value


@dataclass(frozen=True)
class Table:
    """The `head` and the cells of a table. `statuses` has each row's verdict, or "", and may be empty."""

    head: Sequence[str]
    rows: Sequence[Sequence[str]]
    statuses: Sequence[str] = ()


def tables_of(models: Sequence[Model], students: Sequence[Student]) -> tuple[Table, list[Table]]:
    """Return the whole table, and its forms for the screen, the widest first."""
    if not students:
        table = _table_of_metrics(models)
        return table, [table]
    if len(students) == 1:
        rows = [*students[0].rows]
        rows += [Row(name, change=str(value), is_key=True) for name, value in students[0].to_base.items()]
        on_screen = table_of_rows([row for row in rows if row.is_key] or rows)
        without_means = [[cells[0], *cells[3:]] for cells in (HEAD, *on_screen.rows)]
        return table_of_rows(rows), [on_screen, Table(without_means[0], without_means[1:], on_screen.statuses)]
    columns = _columns_of_models(models[0], students)
    statuses = ["", *(student.status for student in students)]
    tables = [_table_of_columns(columns, statuses, least_need) for least_need in _Need]
    return tables[0], tables[1:]


def table_of_rows(rows: Sequence[Row]) -> Table:
    return Table(HEAD, [row.cells for row in rows], [row.status for row in rows])


def _table_of_metrics(models: Sequence[Model]) -> Table:
    """There is usually one model. Several come from a result of sets, which has no samples to compare."""
    rows = []
    for model in models:
        result = model.saved.result
        for metric in result.metrics:
            name = f"{model.label}: {title(metric.name)}" if len(models) > 1 else title(metric.name)
            rows.append([name, _mean(metric), _ends(metric) or ABSENT, f"{metric.n} of {result.planned}"])
    return Table(["metric", "mean", "95 % interval", "n"], rows)


def _mean(metric: Metric) -> str:
    return figure(metric.value, metric.unit).replace("\xa0", " ")


def _ends(metric: Metric) -> str:
    if metric.interval is None:
        return ""
    ends = f"{figure(metric.interval.low, metric.unit)} to {figure(metric.interval.high, metric.unit)}"
    return ends.replace("\xa0%", "")


# Several models


class _Need(IntEnum):
    """How much a reader needs a column, or the intervals in it. A narrow screen leaves out the lower levels."""

    ONLY_IN_FILES = 0
    DETAIL = 1  # further metrics and shares
    MEAN = 2  # of the metric that the suite asks about
    COST = 3  # the speed-up, and what it costs in sharpness
    INTERVAL = 4  # of the main shares; also the NFE
    ANSWER = 5  # the share that the suite asks about, and the verdict


@dataclass(frozen=True)
class _Column:
    """`cells` has a text and an interval for each model, the base first. The interval may be empty."""

    head: str
    need: _Need
    cells: Sequence[tuple[str, str]]
    need_of_intervals: _Need = _Need.INTERVAL


def _table_of_columns(columns: Sequence[_Column], statuses: Sequence[str], least_need: _Need) -> Table:
    shown = [column for column in columns if column.need >= least_need]
    texts = []
    for column in shown:
        has_intervals = column.need_of_intervals >= least_need
        texts.append([f"{text} ({ends})" if ends and has_intervals else text for text, ends in column.cells])
    return Table([column.head for column in shown], list(zip(*texts, strict=True)), statuses)


def _columns_of_models(base: Model, students: Sequence[Student]) -> list[_Column]:
    """Return all columns in which some model has a value."""
    models = base, *students
    results = [model.saved.result for model in models]
    verdicts = ["base", *(word(student.status) or ABSENT for student in students)]
    columns = [
        _plain("model", _Need.ANSWER, [model.label for model in models]),
        *_columns_of_samples(results),
        *_columns_of_costs(results, students),
        *_columns_of_means(results, students),
        *_columns_of_shares(students),
        *_columns_to_base(students),
        _plain("verdict", _Need.ANSWER, verdicts),
    ]
    return [column for column in columns if any(text != ABSENT for text, _ in column.cells)]


def _plain(head: str, need: _Need, values: Sequence[object]) -> _Column:
    return _Column(head, need, [(str(value or ABSENT), "") for value in values])


def _columns_of_samples(results: Sequence[Result]) -> list[_Column]:
    """The numbers of prompts and of seeds get a column if the rounds have left the models with different samples."""
    prompts, seeds = [result.expected for result in results], [len(result.made.suite.seeds) for result in results]
    columns = [_plain("prompts", _Need.ANSWER, prompts)] if any(result.stopped_early for result in results) else []
    return [*columns, _plain("seeds", _Need.ANSWER, seeds)] if len(set(seeds) - {0}) > 1 else columns


def _columns_of_costs(results: Sequence[Result], students: Sequence[Student]) -> list[_Column]:
    """Unreliable times are left out."""
    speeds = [result.speed for result in results]
    seconds = [rounded(speed.seconds) if speed and not speed.doubt else "" for speed in speeds]
    factors = [""]
    for speedup in (student.comparison.speedup for student in students):
        factors.append(
            f"{rounded(speedup.end_to_end)}x" if speedup and speedup.end_to_end and not speedup.doubt else ""
        )
    return [
        _plain("NFE", _Need.INTERVAL, [speed and speed.network_calls for speed in speeds]),
        _plain("seconds", _Need.ONLY_IN_FILES, seconds),
        _plain("speed-up", _Need.COST, factors),
    ]


def _columns_of_means(results: Sequence[Result], students: Sequence[Student]) -> list[_Column]:
    asked = [student.main_change.metric for student in students if student.main_change]
    names: dict[str, None] = {}
    for result in results:
        names |= dict.fromkeys(metric.name for metric in main_metrics(result))
    columns = []
    for name in names:
        metrics = [result.metric(name) for result in results]
        cells = [(_mean(metric), _ends(metric)) if metric else (ABSENT, "") for metric in metrics]
        columns.append(_Column(title(name), _Need.MEAN if name in asked else _Need.DETAIL, cells, _Need.ONLY_IN_FILES))
    return columns


def _columns_of_shares(students: Sequence[Student]) -> list[_Column]:
    columns = []
    for noun in dict.fromkeys(chain.from_iterable(student.kept for student in students)):
        need = max(_need_of_share(student, noun) for student in students)
        cells = [("100 %", ""), *(_share_cell(student, noun) for student in students)]
        columns.append(_Column(f"{noun} kept", need, cells, _Need.INTERVAL if need >= _Need.INTERVAL else _Need.MEAN))
    return columns


def _need_of_share(student: Student, noun: str) -> _Need:
    """A share is needed most if it answers the suite's question, and next if the student's headline quotes it."""
    main = student.main_change
    if main and noun == noun_of(main.on_basis(main.main_figure.basis)):
        return _Need.ANSWER
    cause = change_of(student.cause, student.comparison) if student.cause and not student.is_undistilled else None
    if cause and noun == noun_of(cause):
        return _Need.INTERVAL
    if noun == SHARPNESS:
        return _Need.COST
    return _Need.DETAIL if noun in TABLE_NOUNS.values() else _Need.ONLY_IN_FILES


def _share_cell(student: Student, noun: str) -> tuple[str, str]:
    if noun not in student.kept:
        return ABSENT, ""
    kept = student.kept[noun]
    return (
        (f"{kept.percent} (no gain)", "")
        if student.has_false_gain(noun)
        else (kept.percent, kept.interval("all alike"))
    )


def _columns_to_base(students: Sequence[Student]) -> list[_Column]:
    """Return the columns of --same-seed. The user has asked for them, so they stay on the screen."""
    columns = []
    for head in dict.fromkeys(chain.from_iterable(student.to_base for student in students)):
        values = [None, *(student.to_base.get(head) for student in students)]
        cells = [(value.text, value.ends) if value else (ABSENT, "") for value in values]
        columns.append(_Column(head, _Need.ANSWER, cells, _Need.COST))
    return columns


# Artefacts


def table_of_artefacts(models: Sequence[Model]) -> Table:
    """Return a row for each artefact that any model has, with cells such as "9 of 59 (base: 1): FAILED"."""
    rows: dict[str, list[str]] = {}
    for index, model in enumerate(models, start=1):
        for artefact in model.artefacts:
            cell = f"{artefact.affected} of {artefact.total}"
            cell += f" (base: {artefact.in_base})" if artefact.in_base else ""
            cell += f": {word(FAILED)}" if artefact.status == FAILED else ""
            rows.setdefault(artefact.name, [artefact.description, *[ABSENT] * len(models)])[index] = cell
    head = [f"{sample_noun(models[0].saved)} that", *(model.label for model in models)]
    return Table(head, [rows[name] for name in FAULTS if name in rows])
