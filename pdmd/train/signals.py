"""Catches the signals that ask a run to stop: Ctrl-C, SIGTERM, a scheduler's warning, and a closed terminal's SIGHUP.

A signal is only noted, and the loop asks `waiting` wherever it can stop and save.
"""

from __future__ import annotations

import math
import signal
import threading
import time
from contextlib import ExitStack
from types import FrameType

from pdmd.distributed import processes
from pdmd.io.warning_signals import warnings_as_sigterm

HANGUP = getattr(signal, "SIGHUP", None)  # Windows has none


class Signals:
    """Catches these signals while a run trains, so that the run can finish its step and save its state."""

    first_signal_time = math.inf  # by time.monotonic; infinite until a signal comes

    def __enter__(self) -> Signals:
        numbers = [signal.SIGINT, signal.SIGTERM]
        if HANGUP and signal.getsignal(HANGUP) != signal.SIG_IGN:  # under nohup the run is meant to continue
            numbers.append(HANGUP)
        if threading.current_thread() is not threading.main_thread():  # only that thread gets signals
            numbers = []
        self._restore = ExitStack()
        for number in numbers:
            earlier_handler = signal.signal(number, self._catch)
            self._restore.callback(signal.signal, number, earlier_handler)
        self._restore.enter_context(warnings_as_sigterm())
        return self

    def _catch(self, number: int, frame: FrameType | None) -> None:
        self.first_signal_time = min(self.first_signal_time, time.monotonic())

    def waiting(self, seconds: float = 0.0) -> bool:
        """Return whether any rank got a signal at least this many seconds ago. All ranks must call this."""
        return processes.any_rank(time.monotonic() - self.first_signal_time >= seconds)

    def __exit__(self, *_: object) -> None:
        self._restore.close()
