"""Lets `pdmd train` treat the signals USR1 and USR2 like SIGTERM, at which a run saves its state and stops.

A cluster's scheduler, such as SLURM or LSF, sends these signals to warn a job that its time is nearly up.
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager

#: Windows has neither.
WARNINGS = [getattr(signal, name) for name in ("SIGUSR1", "SIGUSR2") if hasattr(signal, name)]


@contextmanager
def warnings_as_sigterm() -> Iterator[None]:
    """Make the two signals do what SIGTERM does inside this block, instead of killing the process.

    A signal that the program handles itself, as under submitit, is left alone.
    """
    is_main = threading.current_thread() is threading.main_thread()  # only that thread gets signals
    numbers = [number for number in WARNINGS if is_main and signal.getsignal(number) == signal.SIG_DFL]
    for number in numbers:
        signal.signal(number, lambda *_: signal.raise_signal(signal.SIGTERM))
    try:
        yield
    finally:
        for number in numbers:
            signal.signal(number, signal.SIG_DFL)
