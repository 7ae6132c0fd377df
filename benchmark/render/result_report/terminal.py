"""Prints a benchmark's results in the terminal. `show_results` is the entrance.

A single result gets a small table of its metrics, followed by the samples that are not part of the means. Several
models get their `Overview` (overview.py): a verdict for each student, and one table that compares all models with the
first, the base. A column such as "sharpness kept" is a "share": the model's value as a percentage of the base's. A
"head" is the title of a column. "The paper" is Phased DMD, whose metrics pdmd measures if it has their networks.

An overview is printed in this order:

1. the `answers`: for each student, a headline with its verdict, and a list of remarks on it;
2. the table;
3. the notes, which here means all further lines of facts below the table (`_notes`);
4. the advice, and the path of the report.

A terminal is narrow and short, so columns and remarks are dropped until the output fits. Output to a pipe or a file,
such as a CI log, is complete. `visible` escapes the control characters in a text.
"""

from __future__ import annotations

import math
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from pathlib import Path

from rich import box
from rich.cells import cell_len
from rich.console import Console, Group, RenderableType
from rich.segment import Segment
from rich.table import Table
from rich.text import Text

from pdmd.errors import visible
from pdmd.io.terminal import print_for_people, show

from ...judging.checks import FAILED
from ...metrics.table import title
from ...results.saved import with_rows
from ...results.schema import NOT_AVERAGED, Result, load
from ..formats.charts import figure
from ..formats.findings import bullets, with_commands
from .overview import SECONDS, SPEEDUP, Overview
from .paper import how_to_run, not_run
from .summary import blank_note, counted, summary
from .visible_artefacts import unpaired_table

MAX_NAMED_SAMPLES = 3  # how many of the samples without a value are listed by name
MAX_LINES = 14  # the height of the overview of a base and one student, at 80 columns
COLUMN_GAP = 2  # characters
MAX_WRAPPED_REMARKS = 2  # below the table; if there are more, each is cut to one line to save height
ONLY_REPORTS = "This command only reports. To fail a CI job, use pdmd compare."
VERDICT_STYLES = {"passed": "green", "FAILED": "bold red", "undecided": "yellow"}


def show_answers(answers: Sequence[str]) -> None:
    """Print the sentences that the output of a suite begins with."""
    print_for_people(Group(*(Text(visible(answer), "bold") for answer in answers), Text()))


def show_result(result: Result, path: Path) -> None:
    """Print one result's table of metrics, and then its artefacts, left-out samples and speed. `path` is its
    result.json."""
    table = Table(box=box.SIMPLE, padding=(0, 1, 0, 0), title_justify="left")
    for name in ("metric", "mean", "95 % interval", f"n of {result.planned}"):
        table.add_column(name, overflow="fold", justify="left" if name == "metric" else "right")
    for metric in result.metrics:
        interval = "–"
        if metric.interval:
            low, high = (figure(end, metric.unit) for end in (metric.interval.low, metric.interval.high))
            interval = f"{low} to {high}"
        table.add_row(Text(visible(title(metric.name))), figure(metric.value, metric.unit), interval, str(metric.n))
        if note := blank_note(metric):
            table.add_row(Text(f"  {visible(note)}", "yellow"))
    artefacts = unpaired_table({result.model: with_rows(path, result)})
    lines = [Text(artefacts.in_one_line())] if artefacts.artefacts else []
    lines += [Text(visible(line), "yellow") for line in artefacts.ruined_lines()]
    lines += [Text(visible(line)) for line in left_out(result, path)]
    if result.speed:
        lines.append(Text(visible(f"Timed {result.speed.breakdown()}")))
    print_for_people(Group(Text(f"{result.suite}: {visible(result.model)}", "bold"), table, *lines))


def show_results(paths: Sequence[Path], overview: Overview | None, out: Path, advice: str = "") -> None:
    """Print what a benchmark has measured: the `overview` of several models, or else each result by itself.

    `paths` are the result.json files, and `out` is the folder of the joint report. The output also says which of the
    paper's metrics are missing, gives the `advice`, and names the reports.
    """
    results = [load(path) for path in paths]
    if overview:
        hints = [advice] if advice else []
        # If metrics of the paper are missing, say how to get them. The table's heads name their substitutes already.
        if how_to := how_to_run(results[0]):
            hints.append(f"The paper's metrics did not all run. {how_to}")
        show_overview(overview, hints=hints, report=out / "report.html")
        return
    show_answers([f"{result.model}: {summary(result)}" for result in results])
    for result, path in zip(results, paths, strict=True):
        show_result(result, path)
        print(f"report: {visible(path.with_name('report.md'))} and report.html", end="\n\n")
    for line in (not_run(results[0]), advice):
        if line:
            show(line)


def show_overview(
    overview: Overview, console: Console | None = None, hints: Sequence[str] = (), report: Path | None = None
) -> None:
    """Print the verdicts with their remarks, the table of several models, the advice, and the path of the `report`.

    A pipe or a file gets everything. A terminal gets less, in two ways:

    - `hints` are advice of less importance. Only the first is shown, and only if the overview has no advice of its own.
    - The output for one student is cut to MAX_LINES by dropping notes and remarks, provided that a report has them all.
    """
    console = console or Console()
    verdict_remarks = [list(answer.remarks) for answer in overview.answers]
    notes = _notes(overview)
    if console.is_terminal:
        advice = list(overview.advice or hints[:1])
    else:
        advice = [*overview.advice, *hints]
        reports_a_failure = any(row.has_answer and row.status == FAILED for row in overview.rows)
        if reports_a_failure:
            advice.append(ONLY_REPORTS)
        notes += [Text(visible(line)) for line in overview.script_lines]  # the words that users' scripts search for

    def screen(dropped: int) -> Group:
        """Lay out the output with the remarks and notes that are left, after `dropped` of them were removed."""
        parts = _verdicts(overview, verdict_remarks)
        parts += [*_captioned_table(overview, console), *notes, *map(with_commands, advice)]
        if report:
            parts.append(_report_line(report, dropped))
        return Group(*parts)

    dropped = 0
    has_one_student = len(overview.rows) == 2
    if console.is_terminal and report is not None and has_one_student:
        while (notes or verdict_remarks[0]) and _height(screen(dropped), console) > MAX_LINES:
            if notes:  # the notes below the table go first, and then the remarks on the student's verdict
                notes.pop()
            else:
                verdict_remarks[0].pop()
            dropped += 1
    print_for_people(screen(dropped), console)


def _verdicts(overview: Overview, remarks: Sequence[Sequence[str]]) -> list[RenderableType]:
    """Return each student's headline, followed by its entry of `remarks` as a list."""
    parts: list[RenderableType] = []
    for answer, student_remarks in zip(overview.answers, remarks, strict=True):
        parts.append(Text(visible(answer.headline), "bold"))
        if student_remarks:
            parts.append(bullets([Text(visible(remark)) for remark in student_remarks]))
    return parts


def _report_line(report: Path, dropped: int) -> Text:
    """Return the line that names the report, and says how many remarks were `dropped` from the screen."""
    line = f"report: {visible(report)} and report.md"
    if dropped:
        noun = "remarks" if dropped > 1 else "remark"
        line += f", with {dropped} more {noun}"
    return Text(line, no_wrap=True, overflow="ignore")


def _height(screen: Group, console: Console) -> int:
    """Return how many lines the output takes in this terminal, which is assumed to have at least 80 columns.

    Long commands and paths are not wrapped, but the terminal breaks them, so they count as several lines.
    """
    width = max(80, console.width)
    lines = Segment.split_lines(console.render(screen, console.options.update_width(width)))
    return sum(math.ceil(Segment.get_line_length(line) / width) or 1 for line in lines)


def _captioned_table(overview: Overview, console: Console) -> list[RenderableType]:
    """Return the table of models between its caption and its footnotes.

    In a cell, ? marks an unreliable time, and * marks a gain that artefacts may have caused. Each mark is only
    explained if a column that is shown has it.
    """
    base = overview.base.saved.result
    columns = _columns_for(console, overview)
    cells = list(chain.from_iterable(columns.values()))
    doubt = " (? marks an unreliable time)" if any(cell.endswith("?") for cell in cells) else ""
    caption = Text(visible(f"{base.suite}: {counted(base.planned, base.units)}{doubt}"), "dim")
    footnotes = overview.footnotes if any("%*" in cell for cell in cells) else []
    return [Text(), caption, _overview_table(columns), *map(Text, footnotes)]


def _notes(overview: Overview) -> list[Text]:
    """Return the lines below the table, the most important first.

    These are the `caveats` that make a mean doubtful, a line of details for each model (`overview.remarks`), the
    samples that are left out of the means, and the overview's other `notes`.
    """
    notes = [Text(visible(line), "yellow") for line in overview.caveats]
    one_line_each = len(overview.remarks) > MAX_WRAPPED_REMARKS
    for remark in overview.remarks:
        notes.append(Text(visible(remark), no_wrap=one_line_each, overflow="ellipsis" if one_line_each else None))
    for row in overview.rows:
        notes += [Text(visible(f"{row.label}: {line}")) for line in left_out(row.saved.result, row.saved.path)]
    return notes + [Text(visible(note)) for note in overview.notes]


def _columns_for(console: Console, overview: Overview) -> dict[str, list[str]]:
    """Return the table's columns, as lists of cells by head. A narrow terminal first loses the intervals, and then
    whole columns."""
    columns = _columns(overview)
    if console.is_terminal:
        if _table_width(_widths(columns)) > console.width:
            columns = _columns(overview, interval="")
        columns = _columns_that_fit(columns, console.width, _least_needed_first(overview, columns))
    return columns


def _overview_table(columns: Mapping[str, list[str]]) -> Table:
    table = Table(box=box.SIMPLE_HEAD, padding=(0, 1, 0, 0), pad_edge=False, show_edge=False)
    for head in columns:
        table.add_column(Text(head), justify="left" if head in ("model", "verdict") else "right", overflow="fold")
    for *cells, verdict in zip(*columns.values(), strict=True):
        table.add_row(*map(Text, cells), Text(verdict, VERDICT_STYLES.get(verdict, "")))
    return table


def _columns(overview: Overview, interval: str = " ({})") -> dict[str, list[str]]:
    """Return all columns, as lists of cells by head. `interval` is the format string of an interval after its value."""
    rows = [overview.cells(row, interval) for row in overview.rows]
    columns = {}
    for head, *cells in zip(overview.head, *rows, strict=True):
        columns[visible(head)] = [visible(cell) for cell in cells]
    return columns


def _least_needed_first(overview: Overview, columns: Mapping[str, list[str]]) -> list[str]:
    """Return the heads of the columns that a narrow terminal may drop, in the order of dropping them.

    Costs go before the topics' shares. The first share column is about the suite's own topic, such as motion, so it
    outlasts the other shares. The share of sharpness stays longer still, because no other column shows sharpness. The
    prompt accuracy goes early if all models have the same, and late otherwise.

    A head may be listed twice, or be absent from the table; `_columns_that_fit` skips such entries.
    """
    accuracy, sharpness = "prompt accuracy", "sharpness kept"
    shares = [head for head in overview.shares_head if head != sharpness]
    main_share, other_shares = shares[:1], shares[1:]
    heads = [f"{accuracy} kept", SECONDS]
    all_equally_accurate = len(set(columns.get(accuracy, ()))) == 1
    if all_equally_accurate:
        heads.append(accuracy)
    heads += [SPEEDUP, *overview.distance_head, *reversed(other_shares), accuracy, *main_share, sharpness]
    # --same-seed adds the columns `to_base_head`, such as PSNR. They matter more than the metrics' means.
    if overview.to_base_head:
        heads += reversed(overview.metrics.values())
    return heads


def _widths(columns: Mapping[str, list[str]]) -> dict[str, int]:
    """Return the width that each column needs if its head is wrapped between words, by head."""
    return {head: max(map(cell_len, [*head.split(), *cells])) for head, cells in columns.items()}


def _table_width(widths: Mapping[str, int]) -> int:
    return sum(widths.values()) + COLUMN_GAP * (len(widths) - 1)


def _columns_that_fit(columns: Mapping[str, list[str]], width: int, optional: Sequence[str]) -> dict[str, list[str]]:
    """Return the columns that fit into a terminal of this `width`, by their wrapped heads.

    The `optional` columns are dropped in their order until the table fits. If it is still too wide, the models' names
    are wrapped too.
    """
    widths = _widths(columns)
    excess = _table_width(widths) - width
    for head in optional:
        if excess > 0 and head in widths:
            excess -= widths.pop(head) + COLUMN_GAP
    fitted = {textwrap.fill(head, column_width): columns[head] for head, column_width in widths.items()}
    if excess > 0:
        room = max(len("model"), widths["model"] - excess)
        fitted["model"] = [textwrap.fill(label, room) for label in columns["model"]]  # at hyphens, if there are any
    return fitted


def left_out(result: Result, path: Path) -> Iterator[str]:
    """Yield lines on the samples that are not part of a result's means. `path` is its result.json.

    The first few samples without a value get a line each, with the reason. One more line says where the others are
    listed, and another counts the samples of other sizes or frame rates.
    """
    reasons = {}
    other_format_count = 0
    for sample, problems in result.problems.items():
        if NOT_AVERAGED in problems:
            other_format_count += 1
        elif problems and sample != "prompts":
            # The entry "prompts" is skipped. It is about the prompts without a sample, which the table already counts.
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
