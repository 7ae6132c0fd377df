"""Prints a benchmark's results in the terminal.

A single result gets a small table of its metrics. Several models get their overview, with each student's verdict above
it, and the notes and the advice below it.

A terminal is small, so remarks and columns are dropped until the output fits. Output to a pipe or a file, such as a CI
log, has all remarks. `visible` makes the control characters in a user's text harmless.
"""

from __future__ import annotations

import math
import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from rich import box
from rich.cells import cell_len
from rich.console import Console, Group, RenderableType
from rich.constrain import Constrain
from rich.segment import Segment
from rich.table import Table
from rich.text import Text

from pdmd.errors import visible
from pdmd.io.console.terminal import print_for_people, show, width_for_tables

from ...judging.base import is_teacher_of
from ...judging.checks import FAILED, PASSED, UNDECIDED
from ...metrics.table import TOPICS, title
from ...results.reports import tables_in_words
from ...results.saved import with_rows
from ...results.schema import LEFT_OUT, NOT_AVERAGED, Result, load
from ..formats.charts import figure
from ..formats.findings import bullets, shortened, with_commands
from .overview import ACCURACY, NFE, SECONDS, SPEEDUP, Overview
from .summary import blank_note, counted, summary
from .visible_artefacts import unpaired_table

MAX_NAMED_SAMPLES = 3  # how many of the samples without a value are listed by name
MAX_LINES = 18  # the height of the overview of a base and one student, at 80 columns
MAX_WRAPPED_REMARKS = 2  # below the table; if there are more, each is cut to one line to save height
TIMES_LEFT_OUT = "Unreliable times are left out; the report says why."


def show_results(paths: Sequence[Path], overview: Overview | None, out: Path, advice: str = "") -> None:
    """Print what a benchmark has measured: the `overview` of several models, or else each result by itself.

    `paths` are the result.json files, and `out` is the folder of the joint report. The output also says what was
    not measured, gives the `advice`, and names the reports.
    """
    results = [load(path) for path in paths]
    if overview:
        # The advice says how to compare with the teacher. A stored result of the teacher may be the base already.
        needs_advice = advice and not is_teacher_of(overview.base.saved.result, results[0])
        show_overview(overview, hints=[advice] if needs_advice else [], report=out / "report.html")
        return
    show_answers([f"{result.model}: {summary(result)}" for result in results])
    for result, path in zip(results, paths, strict=True):
        show_result(result, path)
        print(f"report: {visible(path.with_name('report.md'))} and report.html", end="\n\n")
    if advice:
        show(advice)


def show_answers(answers: Sequence[str]) -> None:
    """Print the sentences that the output of a suite begins with."""
    print_for_people(Group(*(Text(visible(answer), "bold") for answer in answers), Text()))


# One result.


def show_result(result: Result, path: Path) -> None:
    """Print one result's table of metrics, and then its artefacts, left-out samples and speed. `path` is its
    result.json."""
    table = Table(box=box.SIMPLE, padding=(0, 1, 0, 0), title_justify="left")
    has_intervals = any(metric.interval for metric in result.metrics)
    heads = ["metric", "mean", "95 % interval"] if has_intervals else ["metric", "mean"]
    for name in (*heads, f"n of {result.planned}"):
        table.add_column(name, overflow="fold", justify="left" if name == "metric" else "right")
    for metric in result.metrics:
        cells = [figure(metric.value, metric.unit)]
        if metric.interval:
            cells.append(f"{figure(metric.interval.low, metric.unit)} to {figure(metric.interval.high, metric.unit)}")
        elif has_intervals:
            cells.append("–")
        table.add_row(Text(visible(title(metric.name))), *cells, str(metric.n))
        if note := blank_note(metric):
            table.add_row(Text(f"  {visible(note)}", "yellow"))
    artefacts = unpaired_table({result.model: with_rows(path, result)})
    lesser = artefacts.without_ruins()  # ruined samples are named instead
    lines = [Text(lesser.in_one_line())] if lesser.artefacts else []
    lines += [Text(visible(line), "yellow") for line in artefacts.ruined_lines()]
    lines += [Text(visible(line)) for line in left_out(result, path)]
    if result.speed:
        lines.append(Text(visible(f"Timed {result.speed.breakdown()}")))
    console = Console()
    heading = Text(f"{result.suite}: {visible(result.model)}", "bold")
    print_for_people(Group(heading, Constrain(table, width_for_tables(console)), *lines), console)


def left_out(result: Result, path: Path) -> Iterator[str]:
    """Yield lines on the samples that are not part of a result's means. `path` is its result.json."""
    reasons = {}
    other_format_count = 0
    for sample, problems in result.problems.items():
        if NOT_AVERAGED in problems:
            other_format_count += 1
        elif problems and LEFT_OUT not in problems:  # files that are no samples were named when the folder was read
            reasons[sample] = next(iter(problems.values()))

    for sample, reason in list(reasons.items())[:MAX_NAMED_SAMPLES]:
        without_seed = sample.rpartition("-")[0] or sample  # a sample is called ID-SEED
        reason_names_sample = without_seed in reason
        yield f"left out: {reason}" if reason_names_sample else f"left out: {sample}: {reason}"
    if len(reasons) > MAX_NAMED_SAMPLES:
        yield f"and {len(reasons) - MAX_NAMED_SAMPLES} more, which {path.with_name('report.md')} lists"
    if other_format_count:
        items_file = path.with_name("items.csv")
        yield f"{other_format_count} of other sizes or frame rates are not in the means, but in {items_file}"


# Several models.


def show_overview(
    overview: Overview, console: Console | None = None, hints: Sequence[str] = (), report: Path | None = None
) -> None:
    """Print the verdicts with their remarks, the table of several models, the advice, and the path of the `report`.

    The report also has the columns that do not fit, and says why times are unreliable. A terminal gets less than a
    pipe or a file:

    - `hints` are advice of less importance. Only the first is shown, and only if the overview has no advice of its own.
    - The output for one student is cut to MAX_LINES by dropping notes and remarks, which the report has too.
    """
    console = console or Console()
    overview = _without_repeats(overview)
    verdict_remarks = [list(answer.remarks) for answer in overview.answers]
    notes = _notes(overview)
    table = fitted_table(overview, width_for_tables(console))
    if console.is_terminal:
        advice = list(overview.advice or hints[:1])
    else:
        advice = [*overview.advice, *hints]

    def screen(dropped: int) -> Group:
        """Lay out the output with the remarks and notes that are left, after `dropped` of them were removed."""
        parts = _verdicts(overview, verdict_remarks)
        parts += [*_with_caption(table, overview), *notes]
        parts += [with_commands(line) for line in (overview.unchecked, *advice) if line]
        if dropped:
            parts.append(Text(f"The report has {counted(dropped, 'more remarks')} than this screen.", "dim"))
        if report:  # otherwise the caller prints the paths
            parts.append(Text(_report_line(report), no_wrap=True, overflow="ignore"))
        return Group(*parts)

    dropped = 0
    has_one_student = len(overview.rows) == 2
    if console.is_terminal and has_one_student:
        while (notes or verdict_remarks[0]) and _height(screen(dropped), console) > MAX_LINES:
            if notes:  # the notes below the table go first, and then the remarks on the student's verdict
                notes.pop()
            else:
                verdict_remarks[0].pop()
            dropped += 1
    print_for_people(screen(dropped), console)


def _verdicts(overview: Overview, remarks: Sequence[Sequence[str]]) -> list[RenderableType]:
    parts: list[RenderableType] = []
    for answer, student_remarks in zip(overview.answers, remarks, strict=True):
        parts.append(Text(visible(answer.headline), "bold"))
        if student_remarks:
            parts.append(bullets(student_remarks))
    return parts


def _without_repeats(overview: Overview) -> Overview:
    """Return the overview without the remarks that another line of the screen makes too."""
    rows, answers = [], []
    for row in overview.rows:
        details = [detail for detail in row.details if detail not in row.repeats]
        rows.append(replace(row, details=details))
    students = [row for row in overview.rows if row.is_student]
    for row, answer in zip(students, overview.answers, strict=True):
        remarks = [remark for remark in answer.remarks if remark not in row.repeats]
        answers.append(replace(answer, remarks=remarks))
    return replace(overview, rows=rows, answers=answers)


def _report_line(report: Path) -> str:
    tables = tables_in_words(report.parent)
    return f"report: {visible(report)} and report.md" + (f", with {tables}" if tables else "")


def _height(screen: Group, console: Console) -> int:
    """Return how many lines the output takes in this terminal, which is assumed to have at least 80 columns.

    Long commands and paths are not wrapped, but the terminal breaks them, so they count as several lines.
    """
    width = max(80, console.width)
    lines = Segment.split_lines(console.render(screen, console.options.update_width(width)))
    return sum(math.ceil(Segment.get_line_length(line) / width) or 1 for line in lines)


def _with_caption(table: FittedTable, overview: Overview) -> list[RenderableType]:
    """Return the table of models between its caption and its footnotes, which only explain what the table shows."""
    base = overview.base.saved.result
    caption = f"{base.suite}: {counted(base.planned, base.units)}"
    if table.has_intervals:
        caption += ". Ranges are confidence intervals."
    footnotes = overview.footnotes if table.has_false_gain else []
    return [Text(), Text(visible(caption), "dim"), table.renderable(), *map(Text, footnotes)]


def _notes(overview: Overview) -> list[Text]:
    """Return the lines below the table, the most important first."""
    left_out_lines, repeated = [], []
    for row in overview.rows:
        if lines := list(left_out(row.saved.result, row.saved.path)):
            left_out_lines += [f"{row.label}: {line}" for line in lines]
            repeated.append(row.missing_values)  # it only counts the samples that these lines name
    notes = [Text(visible(line), "yellow") for line in overview.caveats if line not in repeated]
    notes += [Text(visible(line), "yellow") for line in left_out_lines]
    one_line_each = len(overview.remarks) > MAX_WRAPPED_REMARKS
    for remark in overview.remarks:
        notes.append(Text(visible(remark), no_wrap=one_line_each, overflow="ellipsis" if one_line_each else None))
    notes += [Text(visible(note)) for note in overview.notes]
    if overview.doubts and overview.has_speed_gate:
        notes.append(Text(TIMES_LEFT_OUT, "dim"))
    return notes


# Fitting the table of several models into the terminal, with one line for each model. A table that is too wide loses
# these things in turn, until it fits:
#
# 1. the minor columns, which neither decide a verdict nor answer the suite's question;
# 2. the intervals;
# 3. the speed-up, and the means of the metrics;
# 4. the middle of long names;
# 5. the remaining shares, and the NFE.

COLUMN_GAP = 2  # characters
MIN_NAME_WIDTH = 16  # characters
VERDICT_STYLES = {PASSED: "green", FAILED: "bold red", UNDECIDED: "yellow"}
Columns = Mapping[str, list[str]]  # the cells of each column, by head


def fitted_table(overview: Overview, width: int) -> FittedTable:
    """Return as much of the overview's table as fits into `width` characters."""
    minor, means, last = _heads_by_need(overview)
    with_intervals, without_intervals = _columns(overview, " ({})"), _columns(overview, "")
    columns = _dropping(minor, with_intervals, width)  # step 1
    if _width(columns) > width:  # steps 2 and 3
        columns = _dropping([*minor, *means], without_intervals, width)
    if _width(columns) > width:  # steps 4 and 5
        room_for_names = _column_width("model", columns["model"]) - (_width(columns) - width)
        columns["model"] = [shortened(name, max(room_for_names, MIN_NAME_WIDTH)) for name in columns["model"]]
        columns = _dropping(last, columns, width)

    values = {head: cells for head, cells in columns.items() if head != "model"}
    return FittedTable(
        columns,
        [row.status for row in overview.rows],
        width,
        has_intervals=any(cells != without_intervals[head] for head, cells in values.items()),
        has_false_gain=any("%*" in " ".join(cells) for cells in values.values()),
    )


@dataclass(frozen=True)
class FittedTable:
    """What is left of the table in `width` characters."""

    columns: Columns
    statuses: Sequence[str]  # of each row
    width: int
    has_intervals: bool
    has_false_gain: bool  # whether a cell has the star of `Overview.footnotes`

    def renderable(self) -> Table:
        """Return the table for rich. The heads take several lines if there is no room for them in one."""
        one_line = [max(map(cell_len, [head, *cells])) for head, cells in self.columns.items()]
        wraps_heads = _with_gaps(one_line) > self.width
        table = Table(box=box.SIMPLE_HEAD, padding=(0, 1, 0, 0), pad_edge=False, show_edge=False)
        for head, cells in self.columns.items():
            text = textwrap.fill(head, _column_width(head, cells)) if wraps_heads else head
            table.add_column(Text(text), justify="left" if head in ("model", "verdict") else "right", overflow="fold")
        for *cells, verdict, status in zip(*self.columns.values(), self.statuses, strict=True):
            table.add_row(*map(Text, cells), Text(verdict, VERDICT_STYLES.get(status, "")))
        return table


def _heads_by_need(overview: Overview) -> tuple[list[str], list[str], list[str]]:
    """Return the heads of the columns that steps 1, 3 and 5 may drop, each list in the order of dropping them."""
    key_shares, minor_shares = [], []
    for topic, head in zip(overview.topics, overview.shares_head, strict=True):
        if topic in overview.key_topics:
            key_shares.append(head)
        else:
            minor_shares.append(head)

    accuracy, key_means, other_means = [], [], []
    for name, head in overview.metrics.items():
        if name in TOPICS[ACCURACY]:  # if the accuracy decides a verdict, it has a share too
            accuracy.append(head)
        elif any(name in row.key_metrics for row in overview.rows):
            key_means.append(head)
        else:
            other_means.append(head)

    minor = [SECONDS, *overview.distance_head, *accuracy, *reversed(minor_shares)]
    # --same-seed adds the columns `to_base_head`, such as PSNR. The user has asked for them, so they stay long.
    last = [*reversed(overview.to_base_head), NFE, *reversed(key_shares), *overview.samples_head]
    return minor, [*reversed(other_means), SPEEDUP, *reversed(key_means)], last


def _columns(overview: Overview, interval: str) -> dict[str, list[str]]:
    """Return all columns. `interval` is the format string of an interval after its value."""
    rows = [overview.cells(row, interval) for row in overview.rows]
    columns = {}
    for head, *cells in zip(overview.head, *rows, strict=True):
        columns[visible(head)] = [visible(cell) for cell in cells]
    return columns


def _dropping(heads: Iterable[str], columns: Columns, width: int) -> dict[str, list[str]]:
    """Return the columns that are left after dropping those with these `heads` in turn, until the table fits."""
    remaining = dict(columns)
    for head in heads:
        if _width(remaining) > width:
            remaining.pop(visible(head), None)
    return remaining


def _column_width(head: str, cells: Iterable[str]) -> int:
    """Return the width that a column needs if its head is wrapped between words."""
    return max(map(cell_len, [*head.split(), *cells]))


def _width(columns: Columns) -> int:
    return _with_gaps([_column_width(head, cells) for head, cells in columns.items()])


def _with_gaps(widths: list[int]) -> int:
    return sum(widths) + COLUMN_GAP * (len(widths) - 1)
