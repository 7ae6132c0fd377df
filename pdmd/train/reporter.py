"""The callbacks through which a training run reports its progress."""

from collections.abc import Callable
from dataclasses import dataclass

from pdmd.io.console.progress import Bars, no_bars
from pdmd.io.prompt_files.prompt_file import Log

#: Gets the step, the total number of steps, the index of the phase (-1 in a warm start), and the step's metrics.
OnStep = Callable[[int, int, int, dict[str, float]], None]


def ignore(*_: object) -> None:
    """A callback that does nothing."""


@dataclass(frozen=True)
class Reporter:
    """Where a run reports. By default it is silent.

    on_step  is called after every student update
    warn     gets warnings
    log      gets other messages, such as the learning rates
    bars     makes progress bars for slow sampling between steps: the teacher's samples for validation, and the
             cached samples that a later phase starts from
    """

    on_step: OnStep = ignore
    warn: Log = ignore
    log: Log = ignore
    bars: Bars = no_bars
