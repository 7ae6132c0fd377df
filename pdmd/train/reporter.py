"""The callbacks through which a run reports its progress."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from pdmd.io.progress import Bars, no_bars
from pdmd.prompt_files.prompt_file import Log

#: (step, total number of steps, index of the phase or -1 in a warm start, the step's metrics)
OnStep = Callable[[int, int, int, dict[str, float]], None]


def ignore(*_: object) -> None:
    """A callback that does nothing."""


@dataclass(frozen=True)
class Reporter:
    """Where a run reports. By default it is silent.

    on_step  is called after every student update
    warn     gets warnings
    log      gets other messages, such as the learning rates
    bars     makes progress bars for slow sampling between steps: the validation reference and the pools
    """

    on_step: OnStep = ignore
    warn: Log = ignore
    log: Log = ignore
    bars: Bars = no_bars
