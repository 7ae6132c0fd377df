"""Starts the processes of `pdmd train --processes N` on this machine.

torchrun does the same, but it answers Ctrl-C with a traceback and exit code 1, and kills processes that need more than
30 seconds to save. This launcher waits for them and ends with their exit code.
"""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Sequence
from types import FrameType

from pdmd.errors import INTERRUPTED

#: After one process has failed, the others get this many seconds to end by themselves.
GRACE_SECONDS = 30.0
POLL_SECONDS = 0.1


def launch(arguments: Sequence[str], count: int) -> int:
    """Run `pdmd ARGUMENTS` in `count` processes with torchrun's environment variables, and return the exit code."""
    shared = {"WORLD_SIZE": count, "LOCAL_WORLD_SIZE": count, "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": _free_port()}
    threads = {"OMP_NUM_THREADS": str(max(1, _usable_cores() // count))}
    workers: list[subprocess.Popen[bytes]] = []
    interrupted = False

    def pass_on(signal_number: int, frame: FrameType | None) -> None:
        nonlocal interrupted
        interrupted = True
        for worker in workers:
            worker.send_signal(signal.SIGTERM)

    for name in "SIGINT", "SIGTERM", "SIGHUP":
        number = getattr(signal, name, None)  # Windows has no SIGHUP
        if number and signal.getsignal(number) != signal.SIG_IGN:  # under nohup the run should continue
            signal.signal(number, pass_on)
    for rank in range(count):
        ranks = {name: str(value) for name, value in (shared | {"RANK": rank, "LOCAL_RANK": rank}).items()}
        workers.append(subprocess.Popen([sys.executable, "-m", "pdmd", *arguments], env=threads | os.environ | ranks))
    codes = _wait(workers)
    if interrupted and any(codes):
        return INTERRUPTED
    reported = [code for code in codes if code > 0]  # a process that was killed has a negative code
    return reported[0] if reported else 2 * any(codes)


def _usable_cores() -> int:
    """The cores that this job may use, which on a cluster are fewer than the machine has."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def _wait(workers: Sequence[subprocess.Popen[bytes]]) -> list[int]:
    """Wait for all workers and return their exit codes. Workers that still hang after another has failed are killed."""
    deadline = float("inf")
    while None in [worker.poll() for worker in workers]:
        if any(worker.returncode not in (None, 0, INTERRUPTED) for worker in workers):
            deadline = min(deadline, time.monotonic() + GRACE_SECONDS)
        if time.monotonic() > deadline:
            for worker in workers:
                worker.kill()
        time.sleep(POLL_SECONDS)
    return [worker.returncode for worker in workers]


def _free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return int(listener.getsockname()[1])
