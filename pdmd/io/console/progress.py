"""Shows progress on standard error: what is being done, how much of it is done, and the time left.

    with progress_bars() as bars:
        update = add_bar(bars, "sampling")
        update(3, 10)  # 3 of 10 items are done

A terminal shows live bars, which rich draws. A log file gets a plain line now and then instead.
"""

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
from pdmd.io.console.terminal import print_line

#: The shortest and the longest time between two lines of a bar in a log, in seconds.
MIN_INTERVAL, MAX_INTERVAL = 10.0, 600.0
#: Moves a bar. It is called with the number of items done and their total.
Update = Callable[[float, int], None]


def progress_bars(quiet: bool = False) -> Progress:
    """Return an empty set of bars that suits standard error: for a terminal or for a log. `quiet` bars show nothing."""
    no_wrap = Column(no_wrap=True)
    columns = (Description(), BarColumn(24), MofNCompleteColumn(table_column=no_wrap), TimeLeft(table_column=no_wrap))
    if not (quiet or sys.stderr.isatty()):
        # force_terminal=False overrides the variable FORCE_COLOR, since a log has no use for control characters.
        return LogBars(*columns, console=Console(stderr=True, force_terminal=False))
    # Warnings pass through this console while the bars are shown. soft_wrap keeps it from breaking their commands.
    return TerminalBars(*columns, console=Console(stderr=True, quiet=quiet, soft_wrap=True), disable=quiet)


def add_bar(bars: Progress, text: str) -> Update:
    """Add a bar, and return the function that moves it: `update(done, total)`.

    The first call starts the bar's clock, so work that was done before the run does not shorten the time left.
    """
    return _BarPart(bars, bars.add_task(visible(text), total=None))


def announce(text: str) -> None:
    """Say that some slow work begins, such as loading a model, but only on a terminal."""
    if sys.stderr.isatty():
        print(visible(text), file=sys.stderr)


def no_progress(done: float, total: int) -> None:
    """An `Update` that shows nothing."""


#: Makes one bar for work in several consecutive parts. It is called with the bar's text and the size of each part, and
#: returns an Update for each part.
Bars = Callable[[str, Sequence[int]], Sequence[Update]]


def no_bars(text: str, sizes: Sequence[int]) -> Sequence[Update]:
    """A `Bars` that shows nothing."""
    return [no_progress] * len(sizes)


@dataclass(frozen=True)
class ShortenedLine:
    """A line of text whose middle is replaced by "…" if it does not fit. The end is kept, because the names of the
    models in a sweep differ only at their ends."""

    text: str

    def __rich_measure__(self, console: Console, options: ConsoleOptions) -> Measurement:
        return Measurement(1, cell_len(self.text))

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        text = self.text
        width = options.max_width
        if cell_len(text) > width:
            end = set_cell_size(text[::-1], 3 * width // 5)[::-1]  # rich cuts only on the right, so reverse the text
            start = set_cell_size(text, width - cell_len(end) - 1)
            text = f"{start}…{end}"
        yield Text(text, no_wrap=True)


class Description(ProgressColumn):
    """The column that says what is being done. In a narrow window it is shortened, so that the numbers have room."""

    def render(self, task: Task) -> ShortenedLine:
        return ShortenedLine(task.description)


class TimeLeft(TimeRemainingColumn):
    """The column with the time left.

    For the bars of `add_bar` and `add_joint_bar`, it uses the mean speed since the bar's clock started. rich's own
    estimate uses only the recent speed, which misleads if one step takes minutes or several steps end together.
    """

    def render(self, task: Task) -> Text:
        done_before = task.fields.get("done_before")  # items that were done already, as in a resumed run; see _BarPart
        if done_before is None or task.total is None or task.finished:
            return super().render(task)
        if task.completed <= done_before or not task.elapsed:
            return Text("-:--:--", style="progress.remaining")
        seconds = task.elapsed * (task.total - task.completed) / (task.completed - done_before)
        return Text(str(timedelta(seconds=round(seconds))), style="progress.remaining")


def _metrics(task: Task) -> Sequence[str]:
    """Return a bar's extra lines, such as its losses. Most have none; `Progress.update(id, metrics=...)` sets them."""
    return task.fields.get("metrics", ())


class TerminalBars(Progress):
    """Progress bars for a terminal. A bar's metrics stand below it, because 80 columns have no room for both.

    A bar with metrics is the main bar, and comes last. If there is one, other bars disappear once they are finished.
    """

    def get_renderables(self) -> Iterable[RenderableType]:
        main = [task for task in self.tasks if _metrics(task)]
        others = [task for task in self.tasks if not _metrics(task)]
        if main:
            others = [task for task in others if not task.finished]
        yield self.make_tasks_table(others + main)
        for task in main:
            for line in _metrics(task):
                yield Text(f"  {line}", no_wrap=False, overflow="fold")


class LogBars(Progress):
    """Progress bars for a log file, which write plain lines such as "sampling 3/10, 0:01:10 left".

    A bar writes a line at its start and at its end. In between, the pause after a line is a tenth of the bar's elapsed
    time, clamped to MIN_INTERVAL and MAX_INTERVAL. No count is written twice in a row.
    """

    def __init__(self, *columns: ProgressColumn, console: Console, get_time: Callable[[], float] | None = None) -> None:
        super().__init__(*columns, console=console, get_time=get_time, disable=True)
        self.last_lines: dict[TaskID, tuple[float, str]] = {}  # the time and the count of each bar's last line

    def stop(self) -> None:
        """Do nothing, since there is no live display to stop. In rich 13, the inherited method writes an empty line."""

    def update(self, task_id: TaskID, **changes: Any) -> None:
        super().update(task_id, **changes)
        task = self._tasks[task_id]
        if task.total is None or "completed" not in changes:
            return
        elapsed = task.elapsed or 0.0
        count = f"{task.completed:.0f}/{task.total:.0f}"
        last_time, last_count = self.last_lines.get(task_id, (-MAX_INTERVAL, ""))  # the first line is always due
        interval = min(max(MIN_INTERVAL, elapsed / 10), MAX_INTERVAL)
        is_due = elapsed >= last_time + interval or task.completed >= task.total
        if is_due and count != last_count:
            self.last_lines[task_id] = elapsed, count
            parts = [f"{task.description} {count}", f"{TimeLeft().render(task)} left", *_metrics(task)]
            known_parts = [part for part in parts if not part.startswith("-")]  # an unknown time is -:--:--
            log_line(self, ", ".join(known_parts))


def log_line(bars: Progress, text: str) -> None:
    """Write a line above the bars. In a log file it is not wrapped."""
    print_line(text, bars.console)


def add_joint_bar(bars: Progress, text: str, sizes: Sequence[int]) -> list[Update]:
    """Add one bar for consecutive parts of these sizes. Returns a function `update(done, total)` for each part."""
    task = bars.add_task(visible(text), total=None)
    return [_BarPart(bars, task, sum(sizes[:i]), size, sum(sizes)) for i, size in enumerate(sizes)]


class _BarPart:
    """The `Update` of one part of a bar. It moves the bar from `offset` to `offset + size`, out of `bar_total`.

    Without a size, the part is the whole bar.

    A resumed run may report 300 of 400 items in its first call. Those 300 took none of the bar's time, and must not
    count towards its speed. So whatever a part reports in its first call is added to the bar's field "done_before",
    which TimeLeft subtracts.
    """

    def __init__(self, bars: Progress, task_id: TaskID, offset: int = 0, size: int = 0, bar_total: int = 0) -> None:
        self.bars = bars
        self.task_id = task_id
        self.offset = offset
        self.size = size
        self.bar_total = bar_total
        self.has_started = False

    def __call__(self, done: float, total: int) -> None:
        task = self.bars.tasks[self.task_id]
        size = self.size or total
        position = done * size / total if total else size  # within this part: 3 of 10 in a part of size 40 gives 12
        if task.total is None:  # the first call for the whole bar, which starts its clock
            fields: dict[str, Any] = task.fields | {"done_before": position}
            self.bars.reset(self.task_id, total=self.bar_total or total, **fields)
        elif not self.has_started:  # the first call of a later part
            self.bars.update(self.task_id, done_before=task.fields["done_before"] + position)
        self.has_started = True
        self.bars.update(self.task_id, completed=self.offset + position)
