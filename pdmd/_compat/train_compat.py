"""Provides `pdmd.train.prepare` and `pdmd.train.train` for users' programs, with the arguments of every release."""

from __future__ import annotations

from pathlib import Path

from pdmd._compat.earlier_names import also_accepts, earlier_keywords
from pdmd.io.console.progress import Bars, no_bars
from pdmd.prompt_files.prompt_file import Log
from pdmd.run import Run
from pdmd.train import loop, preparation
from pdmd.train.reporter import OnStep, Reporter, ignore
from pdmd.train.task import Task

prepare = earlier_keywords(say="warn", begun="resumed_sha256", tune="tuning_log")(preparation.prepare)
train = also_accepts("pdmd._compat.train_compat:train_with_callbacks", report=Reporter)(loop.train)


def train_with_callbacks(
    run: Run,
    task: Task,
    resume: bool,
    report: OnStep | Reporter,
    say: Log | None = None,
    bars: Bars | None = None,
    tell: Log | None = None,
) -> Path:
    """Train with the arguments that `train` took up to version 0.3.0, and return the student's folder.

    The callbacks are the fields of today's Reporter: `report` is its `on_step`, `say` its `warn`, and `tell` its `log`.
    """
    if not isinstance(report, Reporter):
        report = Reporter(on_step=report, warn=say or ignore, log=tell or ignore, bars=bars or no_bars)
    return loop.train(run, task, resume, report)
