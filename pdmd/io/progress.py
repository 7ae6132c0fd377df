"""Progress on standard error: what is being done, how much of it is done, and the time left.

A terminal shows bars. A log gets a line now and then."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from rich.cells import cell_len, set_cell_size
from rich.console import Console, ConsoleOptions, RenderableType, RenderResult
from rich.measure import Measurement
from rich.progress import BarColumn, MofNCompleteColumn, Progress, ProgressColumn, Task, TaskID, TimeRemainingColumn
from rich.table import Column
from rich.text import Text

from pdmd.errors import visible

#: The range of the seconds between two lines of a bar in a log.
MIN_INTERVAL, MAX_INTERVAL = 10.0, 600.0
#: Moves a bar. It is called with the number of items done and their total.
Update = Callable[[float, int], None]


def announce(text: str) -> None:
    """Print what slow work begins, but only on a terminal."""
    if sys.stderr.isatty():
        print(visible(text), file=sys.stderr)


def no_progress(done: float, total: int) -> None:
    """An `Update` that shows nothing."""


#: Makes a bar for parts of these sizes, which are done one after the other, and returns an Update for each.
Bars = Callable[[str, Sequence[int]], Sequence[Update]]


def no_bars(text: str, sizes: Sequence[int]) -> Sequence[Update]:
    """A `Bars` that shows nothing."""
    return [no_progress] * len(sizes)


@dataclass(frozen=True)
class Label:
    """One line that loses its middle where it has no room. The names of a sweep differ only at their ends."""

    text: str

    def __rich_measure__(self, console: Console, options: ConsoleOptions) -> Measurement:
        return Measurement(1, cell_len(self.text))

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        text, width = self.text, options.max_width
        if cell_len(text) > width:
            end = set_cell_size(text[::-1], 3 * width // 5)[::-1]
            text = f"{set_cell_size(text, width - cell_len(end) - 1)}…{end}"
        yield Text(text, no_wrap=True)


class Description(ProgressColumn):
    """What is being done. In a narrow window it is cut, so that the numbers have room."""

    def render(self, task: Task) -> Label:
        return Label(task.description)


class TimeLeft(TimeRemainingColumn):
    """The time left. For pdmd's own bars it uses the mean speed since the bar's clock started, because one step may
    take minutes and several steps may end together."""

    def render(self, task: Task) -> Text:
        begun = task.fields.get("begun")
        if begun is None or task.total is None or task.finished:
            return super().render(task)
        if task.completed <= begun or not task.elapsed:
            return Text("-:--:--", style="progress.remaining")
        seconds = task.elapsed * (task.total - task.completed) / (task.completed - begun)
        return Text(str(timedelta(seconds=round(seconds))), style="progress.remaining")


def _metrics(task: Task) -> Sequence[str]:
    """The lines of text that `update(task, metrics=...)` gave a bar, such as its losses. Most bars have none."""
    return task.fields.get("metrics", ())


class TerminalBars(Progress):
    """Progress bars for a terminal. A bar's metrics stand below it, because 80 columns have no room for both.

    The bar with metrics is the main one, so it comes last, and other bars disappear once they are finished.
    """

    def get_renderables(self) -> Iterable[RenderableType]:
        main = [task for task in self.tasks if _metrics(task)]
        others = [task for task in self.tasks if not _metrics(task) and not (main and task.finished)]
        yield self.make_tasks_table(others + main)
        for task in main:
            for line in _metrics(task):
                yield Text(f"  {line}")


class Lines(Progress):
    """Progress bars for a log file. A bar writes a line at its start and its end, and in between whenever a tenth of
    its elapsed time has passed, clamped to MIN_INTERVAL and MAX_INTERVAL. No line is repeated."""

    def __init__(self, *columns: ProgressColumn, console: Console, get_time: Callable[[], float] | None = None) -> None:
        super().__init__(*columns, console=console, get_time=get_time, disable=True)
        self.written: dict[TaskID, tuple[float, str]] = {}  # the time and the count of each bar's last line

    def stop(self) -> None:
        """There is no live display to stop. rich 13 would write an empty line."""

    def update(self, task_id: TaskID, **changes: Any) -> None:
        super().update(task_id, **changes)
        task = self._tasks[task_id]
        if task.total is None or "completed" not in changes:
            return
        now, reached = task.elapsed or 0.0, f"{task.completed:.0f}/{task.total:.0f}"
        last_time, last_reached = self.written.get(task_id, (-MAX_INTERVAL, ""))
        due = last_time + min(max(MIN_INTERVAL, now / 10), MAX_INTERVAL)
        if reached != last_reached and (now >= due or task.completed >= task.total):
            self.written[task_id] = now, reached
            parts = [f"{task.description} {reached}", f"{TimeLeft().render(task)} left", *_metrics(task)]
            log_line(self, ", ".join(part for part in parts if not part.startswith("-")))


def log_line(bars: Progress, text: str) -> None:
    """Write a line above the bars. In a log file it is not wrapped."""
    bars.console.print(visible(text), markup=False, highlight=False, soft_wrap=not bars.console.is_terminal)


def progress_bars(quiet: bool = False) -> Progress:
    """An empty set of bars. `quiet` shows nothing."""
    no_wrap = Column(no_wrap=True)
    columns = (Description(), BarColumn(24), MofNCompleteColumn(table_column=no_wrap), TimeLeft(table_column=no_wrap))
    if not (quiet or sys.stderr.isatty()):  # whatever FORCE_COLOR says: a log has no use for control characters
        return Lines(*columns, console=Console(stderr=True, force_terminal=False))
    return TerminalBars(*columns, console=Console(stderr=True, quiet=quiet), disable=quiet)


def add_bar(bars: Progress, text: str) -> Update:
    """Add a bar, and return the function that moves it: `update(done, total)`.

    The first call starts the bar's clock, so work that was done before the run does not shorten the time left.
    """
    return _Part(bars, bars.add_task(visible(text), total=None))


def add_joint_bar(bars: Progress, text: str, sizes: Sequence[int]) -> list[Update]:
    """Add one bar for consecutive parts of these sizes. Returns a function `update(done, total)` for each part."""
    task = bars.add_task(visible(text), total=None)
    return [_Part(bars, task, sum(sizes[:i]), size, sum(sizes)) for i, size in enumerate(sizes)]


class _Part:
    """Moves a bar through the range from `offset` to `offset + size`, out of `bar_total`. Without a size, the part is
    the whole bar."""

    def __init__(self, bars: Progress, task: TaskID, offset: int = 0, size: int = 0, bar_total: int = 0) -> None:
        self.bars, self.task = bars, task
        self.offset, self.size, self.bar_total = offset, size, bar_total
        self.started = False

    def __call__(self, done: float, total: int) -> None:
        size, task = self.size or total, self.bars.tasks[self.task]
        position = done * size / total if total else size
        if task.total is None:
            self.bars.reset(self.task, total=self.bar_total or total, **task.fields | {"begun": position})
        elif not self.started:
            self.bars.update(self.task, begun=task.fields["begun"] + position)
        self.started = True
        self.bars.update(self.task, completed=self.offset + position)
