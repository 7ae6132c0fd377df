"""Results in the terminal: a small table of one result or of several, and which samples are not in it."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path

from rich import box
from rich.cells import cell_len
from rich.console import Console, Group, RenderableType
from rich.table import Table
from rich.text import Text

from pdmd.errors import visible

from ..metrics.table import title
from ..results.result import NOT_AVERAGED, Result
from ..results.saved import with_rows
from .answer import blank_note
from .charts import figure
from .overview import Overview
from .visible_artefacts import artefact_lines

MAX_NAMED_SAMPLES = 3  # of those without a value
UNWRAPPED_WIDTH = 1_000_000  # characters
COLUMN_GAP = 2  # characters
VERDICT_STYLES = {"passed": "green", "FAILED": "bold red", "undecided": "yellow"}


def log(line: str) -> None:
    """Print a line on standard error, with its control characters made visible."""
    print_for_people(Text(visible(line)), Console(stderr=True))


def print_for_people(content: RenderableType, console: Console | None = None) -> None:
    """Print with rich. Long lines are wrapped only in a terminal, so that `grep` finds whole lines in a pipe or a
    file."""
    console = console or Console()
    if console.is_terminal:
        console.print(content)
        return
    console.width = UNWRAPPED_WIDTH
    with console.capture() as printed:
        console.print(content)
    for line in printed.get().splitlines():
        print(line.rstrip(), file=console.file)


def show_answers(answers: Sequence[str]) -> None:
    """Print the sentences that the output of a suite begins with."""
    print_for_people(Group(*(Text(visible(answer), "bold") for answer in answers), Text()))


def show_note(note: str) -> None:
    print_for_people(Text(visible(note)))


def show(result: Result, path: Path) -> None:
    """Print a result; `path` is its result.json."""
    table = Table(box=box.SIMPLE, padding=(0, 1, 0, 0), title_justify="left")
    for name in ("metric", "mean", "95 % interval", f"n of {result.expected}"):
        table.add_column(name, overflow="fold", justify="left" if name == "metric" else "right")
    for metric in result.metrics:
        interval = "–"
        if metric.interval:
            low, high = (figure(end, metric.unit) for end in (metric.interval.low, metric.interval.high))
            interval = f"{low} to {high}"
        table.add_row(metric.name, figure(metric.value, metric.unit), interval, str(metric.n))
        if note := blank_note(metric):
            table.add_row(Text(f"  {visible(note)}", "red"))
    lines = [Text(visible(line), "red") for line in artefact_lines(with_rows(path, result))]
    lines += [Text(visible(line)) for line in left_out(result, path)]
    if result.speed:
        lines.append(Text(visible(result.speed.in_detail())))
    print_for_people(Group(Text(f"{result.suite}: {visible(result.model)}", "bold"), table, *lines))


def show_overview(overview: Overview, console: Console | None = None) -> None:
    """Print the answers, the table of several models, and what is wrong with any model's samples."""
    console = console or Console()
    parts: list[RenderableType] = [Text(visible(answer), "bold") for answer in overview.answers]
    parts += [Text()] * bool(parts)
    base = overview.base.saved.result
    parts += [Text(visible(f"{base.suite}: {base.expected} {base.units}"), "bold"), _overview_table(overview, console)]
    parts += [Text(), *(Text(visible(remark)) for remark in overview.remarks)]
    for row in overview.rows:
        result = row.saved.result
        artefacts = [*artefact_lines(row.saved), *filter(None, map(blank_note, result.metrics))]
        parts += [Text(visible(f"{row.label}: {line}"), "red") for line in artefacts]
        omissions = [*_fewer_measured(result), *left_out(result, row.saved.path)]
        parts += [Text(visible(f"{row.label}: {line}")) for line in omissions]
    parts += [Text(visible(line), "dim") for line in overview.legend]
    print_for_people(Group(*parts, Text()), console)


def _overview_table(overview: Overview, console: Console) -> Table:
    """A line for each model. If the terminal is too narrow for that, intervals go below their shares, and long names
    are folded."""
    head, rows = overview.head, [overview.cells(row) for row in overview.rows]
    labels = [visible(row.label) for row in overview.rows]
    if console.is_terminal and _room_for_names(console, head, rows) < max(map(cell_len, labels)):
        head = [name.replace(" ", "\n") for name in head]
        rows = [overview.cells(row, "\n{}") for row in overview.rows]
        room = max(len(head[0]), _room_for_names(console, head, rows))
        labels = [textwrap.fill(label, room) for label in labels]  # at hyphens, if there are any
    table = Table(box=box.SIMPLE_HEAD, padding=(0, 1, 0, 0), pad_edge=False, show_edge=False)
    table.add_column(head[0], overflow="fold")
    for name in head[1:-1]:
        table.add_column(name, justify="right", overflow="fold")
    table.add_column(head[-1], overflow="fold")
    for label, (_, *numbers, verdict) in zip(labels, rows, strict=True):
        table.add_row(Text(label), *map(Text, numbers), Text(verdict, VERDICT_STYLES.get(verdict, "")))
    return table


def _room_for_names(console: Console, head: Sequence[str], rows: Sequence[Sequence[str]]) -> int:
    """The characters that the other columns leave for the first. Cells may have several lines."""
    room = console.width
    for column in list(zip(head, *rows, strict=True))[1:]:
        room -= COLUMN_GAP + max(map(cell_len, "\n".join(column).splitlines()))
    return room


def _fewer_measured(result: Result) -> list[str]:
    """A line if a metric lacks some of the prompts."""
    fewest = min(result.metrics, key=lambda metric: metric.n, default=None)
    if fewest is None or fewest.n >= result.expected:
        return []
    return [f"{title(fewest.name)} has {fewest.n} of {result.expected} {result.units}"]


def left_out(result: Result, path: Path) -> Iterator[str]:
    """The samples that lack a value, with the reason; one line each for the first few, and a line that says where the
    others are listed. The table counts the prompts without any sample."""
    reasons = {
        sample: next(iter(problems.values()))
        for sample, problems in result.problems.items()
        if problems and NOT_AVERAGED not in problems and sample != "prompts"
    }
    for sample, reason in list(reasons.items())[:MAX_NAMED_SAMPLES]:
        named = sample.rpartition("-")[0] or sample
        yield f"left out: {reason}" if named in reason else f"left out: {sample}: {reason}"
    if len(reasons) > MAX_NAMED_SAMPLES:
        yield f"and {len(reasons) - MAX_NAMED_SAMPLES} more, which {path.with_name('report.md')} lists"
    if other_format := sum(NOT_AVERAGED in problems for problems in result.problems.values()):
        yield f"{other_format} of other sizes or frame rates are not in the means, but in {path.with_name('items.csv')}"
