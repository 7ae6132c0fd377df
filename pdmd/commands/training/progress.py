"""Shows a run's progress bar while it trains, calls the user's callback after each update, and says how to resume after
an interruption.
"""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from pdmd.commands.training.request import Job, warn_on_rank_0
from pdmd.errors import Interrupted, Stopped, visible

if TYPE_CHECKING:
    from pdmd.run import Run
    from pdmd.train.reporter import Reporter
    from pdmd.train.trackers import Tracker


def run_with_progress(
    job: Job, run: Run, updates: int, train: Callable[[Reporter], object], trackers: Sequence[Tracker] = ()
) -> None:
    """Call `train` with a Reporter that moves a progress bar of this many `updates`, notifies the `trackers`, and calls
    the job's `on_step`.

    Raises Interrupted after a signal such as Ctrl-C. The job's `on_step` is the user's callback. If it raises an error,
    the run first saves its state and stops, and only then does the caller get that error.
    """
    from pdmd.distributed import processes
    from pdmd.io.progress import add_joint_bar, log_line, progress_bars
    from pdmd.train.reporter import Reporter
    from pdmd.train.saved_state.checkpoints import last_step
    from pdmd.train.schedule import stage_name

    with progress_bars(job.quiet or processes.rank() > 0) as progress:
        bar = progress.add_task("starting", total=updates)
        latest: dict[str, float] = {}  # validation metrics stay on the screen until the next validation
        callback_errors: list[BaseException] = []

        def on_step(step: int, total: int, stage: int, row: dict[str, float]) -> None:
            latest.update(row)
            label = f"{stage_name(stage)}, step"
            progress.update(bar, completed=step, total=total, description=label, metrics=_metric_lines(latest))
            for tracker in trackers:
                tracker.notify()
            try:
                if job.on_step:
                    job.on_step({"stage": stage, **row}, step)
            except BaseException as error:
                # Only the main thread gets signals, so a run in another thread cannot be stopped by the SIGINT below.
                if threading.current_thread() is not threading.main_thread():
                    raise
                callback_errors.append(error)
                signal.raise_signal(signal.SIGINT)  # the run saves this step and stops, as after Ctrl-C

        report = Reporter(on_step, warn_on_rank_0, partial(log_line, progress), partial(add_joint_bar, progress))
        try:
            with job.own_trainer.errors_explained():
                train(report)
        except (Interrupted, Stopped) as stop:
            progress.stop()
            if processes.rank() == 0:
                where = f"interrupted at step {stop}" if isinstance(stop, Interrupted) else "interrupted"
                print(visible(f"{where}; resume with: {run.resume_command}"), file=sys.stderr)
            if not callback_errors:
                raise Interrupted(last_step(run.checkpoints)) from None
        if callback_errors:
            raise callback_errors[0]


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
    return [losses, f"validation: prompt accuracy {row['probe/fidelity']:.2f}  distance {row['probe/distance']:.2f}"]
