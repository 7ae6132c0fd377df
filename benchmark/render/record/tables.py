"""The tables of a report, as text. The main table depends on the number of students:

    none     a row for each metric, with its mean
    one      a row for each figure that compares the student with the base (rows.py)
    several  a row for each model, with what it costs and what it keeps of the base

For example, the table of several students begins like this:

    model  NFE  speed-up  motion kept       verdict
    base   100  –         100 %             base
    dmd    4    21x       48 % (39 to 62)   FAILED

Files get the whole table. For the screen there are shorter forms, of which it shows the widest that fits.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import chain, compress

from ...artefacts.faults import FAULTS
from ...judging.checks import FAILED, word
from ...metrics.table import SHARPNESS, TABLE_NOUNS, title
from ...results.schema import Metric
from ...samples.speed import rounded
from ..formats.charts import figure
from ..wording.shares import noun_of
from .models import Model, Student
from .results import main_metric_names
from .rows import HEAD, Row
from .sharpness import as_shown, with_geometric_sharpness

ABSENT = "–"  # a cell without a value


@dataclass(frozen=True)
class Table:
    """A table of text. `statuses` has each row's verdict, which gives its colour; a table without verdicts has none."""

    head: Sequence[str]
    rows: Sequence[Sequence[str]]
    statuses: Sequence[str] = ()

    def without_columns(self, *heads: str) -> Table:
        is_shown = [head not in heads for head in self.head]
        rows = [list(compress(row, is_shown)) for row in self.rows]
        return Table(list(compress(self.head, is_shown)), rows, self.statuses)


def tables_of(models: Sequence[Model], students: Sequence[Student]) -> tuple[Table, list[Table]]:
    """Return the whole table, and its forms for the screen, the widest first. `models` includes the students."""
    if not students:
        table = _table_of_means(models)
        return table, [table]
    if len(students) == 1:
        same_seed_rows = [Row(name, change=str(value), is_key=True) for name, value in students[0].same_seed.items()]
        rows = [*students[0].rows, *same_seed_rows]
        on_screen = table_of_rows([row for row in rows if row.is_key] or rows)
        return table_of_rows(rows), [on_screen, on_screen.without_columns("base", "student")]
    columns = _columns_of_models(models[0], students)
    statuses = ["", *(student.status for student in students)]  # the base has no verdict
    # Each priority gives a table. The lowest, FILES_ONLY, keeps every column.
    whole, *narrower = (_table_of_columns(columns, statuses, min_priority) for min_priority in _Priority)
    return whole, narrower


def _table_of_means(models: Sequence[Model]) -> Table:
    """Return a row for each metric. There is usually one model, but several if they have no samples to compare."""
    rows = []
    for model in models:
        prefix = f"{model.label}: " if len(models) > 1 else ""
        for metric in as_shown(with_geometric_sharpness(model.saved)):
            count = f"{metric.n} of {model.saved.result.planned}"
            rows.append([prefix + title(metric.name), _mean(metric), interval_text(metric) or ABSENT, count])
    return Table(["metric", "mean", "95 % interval", "n"], rows)


def table_of_rows(rows: Sequence[Row]) -> Table:
    return Table(HEAD, [row.cells for row in rows], [row.status for row in rows])


def _mean(metric: Metric) -> str:
    return figure(metric.value, metric.unit).replace("\xa0", " ")  # a plain space before "%"


def interval_text(metric: Metric, digits: int = 1) -> str:
    """Return a metric's interval, such as "0.281 to 0.342", or "" if it has none. `digits` is for percentages."""
    if metric.interval is None:
        return ""
    low, high = (figure(end, metric.unit, digits) for end in (metric.interval.low, metric.interval.high))
    return f"{low} to {high}".replace("\xa0%", "")


# Several models


class _Priority(IntEnum):
    """How long a column, or the intervals in it, stay in the table as the screen gets narrower."""

    FILES_ONLY = 0
    LOWEST = 1  # the first to go
    LOW = 2
    MEDIUM = 3
    HIGH = 4
    ALWAYS = 5


@dataclass(frozen=True)
class _Column:
    """`cells` has a value and its interval for each model, the base first: ("48 %", "39 to 62"), or ("4", "")."""

    head: str
    priority: _Priority
    cells: Sequence[tuple[str, str]]
    interval_priority: _Priority = _Priority.HIGH

    @property
    def has_values(self) -> bool:
        return any(text != ABSENT for text, _ in self.cells)


def _table_of_columns(columns: Sequence[_Column], statuses: Sequence[str], min_priority: _Priority) -> Table:
    """Return the table without the columns and the intervals whose priority is below `min_priority`."""
    shown = [column for column in columns if column.priority >= min_priority]
    texts = []
    for column in shown:
        has_intervals = column.interval_priority >= min_priority
        texts.append([f"{text} ({ends})" if ends and has_intervals else text for text, ends in column.cells])
    return Table([column.head for column in shown], list(zip(*texts, strict=True)), statuses)


def _columns_of_models(base: Model, students: Sequence[Student]) -> list[_Column]:
    """Return all columns in which some model has a value, from left to right."""
    models = base, *students
    results = [model.saved.result for model in models]
    columns = [_plain_column("model", _Priority.ALWAYS, [model.label for model in models])]

    # The numbers of prompts and seeds, if they may differ. A result has no seeds if they are not known.
    if any(result.stopped_early for result in results):
        columns.append(_plain_column("prompts", _Priority.ALWAYS, [result.expected for result in results]))
    seed_counts = [len(result.made.suite.seeds) for result in results]
    if len(set(seed_counts) - {0}) > 1:
        columns.append(_plain_column("seeds", _Priority.ALWAYS, seed_counts))

    # What each model costs. A time with a `doubt` is unreliable, and is not shown.
    speeds = [result.speed for result in results]
    seconds = [rounded(speed.seconds) if speed and not speed.doubt else "" for speed in speeds]
    speedups = [None, *(student.comparison.speedup for student in students)]
    factors = [speedup.end_to_end if speedup and not speedup.doubt else None for speedup in speedups]
    columns += [
        _plain_column("NFE", _Priority.HIGH, [speed and speed.network_calls for speed in speeds]),
        _plain_column("seconds", _Priority.FILES_ONLY, seconds),
        _plain_column("speed-up", _Priority.MEDIUM, [factor and f"{rounded(factor)}x" for factor in factors]),
    ]

    # The means of the main metrics. The metric that the suite asks about stays on the screen longest.
    asked_about = [student.main_change.metric for student in students if student.main_change]
    for name in main_metric_names(results):
        metrics = [result.metric(name) for result in results]
        cells = [(_mean(metric), interval_text(metric)) if metric else (ABSENT, "") for metric in metrics]
        priority = _Priority.LOW if name in asked_about else _Priority.LOWEST
        columns.append(_Column(title(name), priority, cells, interval_priority=_Priority.FILES_ONLY))

    # What each student keeps of the base, such as "motion kept".
    for noun in _all_keys(student.kept for student in students):
        priority = max(_priority_of_share(student, noun) for student in students)
        cells = [("100 %", ""), *(_share_cell(student, noun) for student in students)]
        interval_priority = _Priority.HIGH if priority >= _Priority.HIGH else _Priority.LOW
        columns.append(_Column(f"{noun} kept", priority, cells, interval_priority))

    # What the user has asked for with --same-seed, such as the PSNR to the base's samples.
    for head in _all_keys(student.same_seed for student in students):
        values = [None, *(student.same_seed.get(head) for student in students)]
        cells = [(value.text, value.ends) if value else (ABSENT, "") for value in values]
        columns.append(_Column(head, _Priority.ALWAYS, cells, interval_priority=_Priority.MEDIUM))

    verdicts = ["base", *(word(student.status) for student in students)]
    columns.append(_plain_column("verdict", _Priority.ALWAYS, verdicts))
    return [column for column in columns if column.has_values]


def _all_keys(mappings: Iterable[Mapping[str, object]]) -> list[str]:
    """Return each key of the mappings once, in the order in which they first appear."""
    return list(dict.fromkeys(chain.from_iterable(mappings)))


def _plain_column(head: str, priority: _Priority, values: Sequence[object]) -> _Column:
    """Return a column without intervals."""
    return _Column(head, priority, [(str(value or ABSENT), "") for value in values])


def _priority_of_share(student: Student, noun: str) -> _Priority:
    """Return how long the column of a share, such as "motion kept", stays on the screen for this student's sake.

    From the highest priority down: the share answers the suite's question, the student's headline quotes it, it is the
    sharpness, it is another topic's main figure, or it is a second figure such as "typical motion".
    """
    main = student.main_change
    if main and noun == noun_of(main.on_basis(main.main_figure.basis)):
        return _Priority.ALWAYS
    if student.cause_change and noun == noun_of(student.cause_change) and not student.is_undistilled:
        return _Priority.HIGH
    if noun == SHARPNESS:
        return _Priority.MEDIUM
    return _Priority.LOWEST if noun in TABLE_NOUNS.values() else _Priority.FILES_ONLY


def _share_cell(student: Student, noun: str) -> tuple[str, str]:
    if noun not in student.kept:
        return ABSENT, ""
    kept = student.kept[noun]
    if student.has_false_gain(noun):
        return f"{kept.percent} (no gain)", ""
    return kept.percent, kept.interval(without_width="all alike")


# Artefacts


def table_of_artefacts(models: Sequence[Model]) -> Table:
    """Return a row for each artefact that any model has:

        clips that  base     dmd              sgts
        flicker     2 of 59  9 of 59: FAILED  4 of 59 (base: 1)

    Each comparison counts the base's samples anew, and a student's cell gives that count if it differs from the base's
    cell. Some artefacts only show beside a partner. The base's cell then comes from the first comparison with a count.
    """
    base_column = 1  # the descriptions are column 0
    rows: dict[str, list[str]] = {}
    for column, model in enumerate(models, start=base_column):
        for artefact in model.artefacts:
            row = rows.setdefault(artefact.name, [artefact.description] + [ABSENT] * len(models))
            row[column] = f"{artefact.affected} of {artefact.total}"
            base_cell = f"{artefact.in_base} of {artefact.total}"
            if artefact.in_base and row[base_column] == ABSENT:
                row[base_column] = base_cell
            elif artefact.in_base and row[base_column] != base_cell:
                row[column] += f" (base: {artefact.in_base})"
            row[column] += f": {word(FAILED)}" if artefact.status == FAILED else ""
    head = [f"{models[0].saved.sample_noun} that", *(model.label for model in models)]
    return Table(head, [rows[name] for name in FAULTS if name in rows])
