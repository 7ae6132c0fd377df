"""What happens after each update of a training run: its progress bar moves, its experiment trackers are told of the new
row in the log, and the user's callback is called.
"""

import signal
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from pdmd.commands.training.request import warn_on_rank_0

if TYPE_CHECKING:
    from pdmd.train.reporter import Reporter
    from pdmd.train.trackers import Tracker


@contextmanager
def progress_bar(updates: int, quiet: bool, trackers: Sequence[Tracker], callback: UsersCallback) -> Iterator[Reporter]:
    """Show a bar of this many `updates` during the block. Yields the callbacks through which the training loop reports
    its updates, warnings and messages."""
    from pdmd.distributed import processes
    from pdmd.io.console.progress import add_joint_bar, log_line, progress_bars
    from pdmd.train.reporter import Reporter
    from pdmd.train.schedule import stage_name

    with progress_bars(quiet or processes.rank() > 0) as progress:
        bar = progress.add_task("starting", total=updates)
        latest: dict[str, float] = {}  # validation metrics stay on the screen until the next validation

        def on_step(step: int, total: int, stage: int, row: dict[str, float]) -> None:
            latest.update(row)
            label = f"{stage_name(stage)}, step"
            progress.update(bar, completed=step, total=total, description=label, metrics=_metric_lines(latest))
            for tracker in trackers:
                tracker.notify()
            callback.call({"stage": stage, **row}, step)

        yield Reporter(on_step, warn_on_rank_0, partial(log_line, progress), partial(add_joint_bar, progress))


def _metric_lines(row: Mapping[str, float]) -> list[str]:
    """Return the lines that go with the progress bar, from a row of metrics.jsonl. The first line has the losses. A
    second line has the validation metrics ("probe/..."), if the row has any."""
    if "fake_loss" in row:
        name, loss = "critic", row["fake_loss"]
    else:  # a method without a critic logs its regression error under "gradient"
        name, loss = "error", row["gradient"]
    losses = f"{name} {loss:.3f}  |g| {row['gradient_norm']:.3f}"
    # "moved" is the student's change as a share of the change that guidance makes. It only shows whether the student
    # has begun to learn, so it is hidden from 100 % on.
    if "moved" in row and row["moved"] < 1:
        losses += f"  moved {row['moved']:.0%}"
    if "probe/fidelity" not in row:
        return [losses]
    return [losses, f"validation: prompt accuracy {row['probe/fidelity']:.2f}  diversity {row['probe/distance']:.2f}"]


@dataclass
class UsersCallback:
    """The `on_step` of `pdmd.distill`. An error in it stops the run as Ctrl-C does, so that the run saves its state."""

    on_step: Callable[[dict[str, float], int], object] | None
    #: What `on_step` has raised. The caller raises the first error again once the run has stopped.
    errors: list[BaseException] = field(default_factory=list)

    def call(self, metrics: dict[str, float], step: int) -> None:
        try:
            if self.on_step:
                self.on_step(metrics, step)
        except BaseException as error:
            # Only the main thread gets signals, so a run in another thread cannot be stopped by the SIGINT below.
            if threading.current_thread() is not threading.main_thread():
                raise
            self.errors.append(error)
            signal.raise_signal(signal.SIGINT)
