"""Progress on standard error: what is being done, how much of it is done, and the time left.

A terminal shows bars. A log gets a line now and then."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from datetime import timedelta
from typing import Any

from rich.console import Console
from rich.progress import (
    BarColumn,
    MofNCompleteColumn,
    Progress,
    ProgressColumn,
    Task,
    TaskID,
    TimeRemainingColumn,
)
from rich.table import Column
from rich.text import Text

from pdmd.errors import visible

#: The least and the most seconds between two lines of a bar in a log.
PAUSE = 10.0, 600.0
#: Called with how many are done, and how many there are.
Update = Callable[[float, int], None]


def announce(text: str) -> None:
    """Say on a terminal what begins, if it takes a while."""
    if sys.stderr.isatty():
        print(visible(text), file=sys.stderr)


def no_progress(done: float, total: int) -> None:
    """An `Update` that shows nothing."""


#: Makes a bar for parts of these sizes, which are done one after the other, and returns an Update for each.
Bars = Callable[[str, Sequence[int]], Sequence[Update]]


def no_bars(text: str, sizes: Sequence[int]) -> Sequence[Update]:
    """A `Bars` that shows nothing."""
    return [no_progress] * len(sizes)


class Description(ProgressColumn):
    """What is being done. In a narrow window it is cut, so that the numbers have room."""

    def render(self, task: Task) -> Text:
        return Text(task.description, no_wrap=True, overflow="ellipsis")


class TimeLeft(TimeRemainingColumn):
    """The time left. A bar of `add_bar` has the mean speed since its clock started: one of its steps may take minutes,
    and several may end together."""

    def render(self, task: Task) -> Text:
        begun = task.fields.get("begun")
        if begun is None or task.total is None or task.finished:
            return super().render(task)
        if task.completed <= begun or not task.elapsed:
            return Text("-:--:--", style="progress.remaining")
        seconds = task.elapsed * (task.total - task.completed) / (task.completed - begun)
        return Text(str(timedelta(seconds=round(seconds))), style="progress.remaining")


class Lines(Progress):
    """Bars for a log. Each writes a line at its start and its end. Between them it writes whenever a tenth of its time
    has passed since the last one, but at least PAUSE[0] and at most PAUSE[1] seconds. No line comes twice."""

    def __init__(self, *columns: ProgressColumn, console: Console, get_time: Callable[[], float] | None = None) -> None:
        super().__init__(*columns, console=console, get_time=get_time, disable=True)
        self.written: dict[TaskID, tuple[float, str]] = {}  # when, and how far it was

    def update(self, task_id: TaskID, **changes: Any) -> None:
        super().update(task_id, **changes)
        task = self._tasks[task_id]
        if task.total is None or "completed" not in changes:
            return
        now, reached = task.elapsed or 0.0, f"{task.completed:.0f}/{task.total:.0f}"
        last, before = self.written.get(task_id, (-PAUSE[1], ""))
        due = last + min(max(PAUSE[0], now / 10), PAUSE[1])
        if reached != before and (now >= due or task.completed >= task.total):
            self.written[task_id] = now, reached
            left, figures = str(TimeLeft().render(task)), task.fields.get("figures")
            parts = [f"{task.description} {reached}", f"{left} left", figures]
            log_line(self, ", ".join(part for part in parts if part and not part.startswith("-")))


def log_line(bars: Progress, text: str) -> None:
    """Write a line above the bars. A log gets it whole."""
    bars.console.print(visible(text), markup=False, highlight=False, soft_wrap=not bars.console.is_terminal)


def progress_bars(quiet: bool = False, *extra: ProgressColumn) -> Progress:
    """An empty set of bars, with `extra` columns after the usual ones. `quiet` shows nothing."""
    whole = Column(no_wrap=True)
    columns = (Description(), BarColumn(24), MofNCompleteColumn(table_column=whole), TimeLeft(table_column=whole))
    if not (quiet or sys.stderr.isatty()):  # whatever FORCE_COLOR says: a log has no use for control characters
        return Lines(*columns, *extra, console=Console(stderr=True, force_terminal=False))
    return Progress(*columns, *extra, console=Console(stderr=True, quiet=quiet), disable=quiet)


def add_bar(bars: Progress, text: str) -> Update:
    """A new bar, as a function to call with how many are done and how many there are.

    The first call starts its clock: what was there before the run does not shorten the time left.
    """
    return _Part(bars, bars.add_task(visible(text), total=None))


def add_joint_bar(bars: Progress, text: str, sizes: Sequence[int]) -> list[Update]:
    """One bar for parts of these sizes, which are done one after the other: a function for each, as in `add_bar`."""
    task = bars.add_task(visible(text), total=None, figures="")
    return [_Part(bars, task, sum(sizes[:i]), size, sum(sizes)) for i, size in enumerate(sizes)]


class _Part:
    """Moves a bar from `before` on by `size`, of `whole`. Without a size, what it counts is the bar."""

    def __init__(self, bars: Progress, task: TaskID, before: int = 0, size: int = 0, whole: int = 0) -> None:
        self.bars, self.task, self.before, self.size, self.whole, self.runs = bars, task, before, size, whole, False

    def __call__(self, done: float, total: int) -> None:
        size, task = self.size or total, self.bars.tasks[self.task]
        here = done * size / total if total else size
        if task.total is None:
            self.bars.reset(self.task, total=self.whole or total, **task.fields | {"begun": here})
        elif not self.runs:
            self.bars.update(self.task, begun=task.fields["begun"] + here)
        self.runs = True
        self.bars.update(self.task, completed=self.before + here)
