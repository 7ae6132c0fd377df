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
PATIENCE = 30.0
POLL = 0.1


def launch(arguments: Sequence[str], count: int) -> int:
    """Run `pdmd ARGUMENTS` in `count` processes that meet as under torchrun, and return the exit code of the run."""
    shared = {"WORLD_SIZE": count, "LOCAL_WORLD_SIZE": count, "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": _free_port()}
    threads = {"OMP_NUM_THREADS": str(max(1, (os.cpu_count() or 1) // count))}
    workers: list[subprocess.Popen[bytes]] = []
    interrupted = False

    def pass_on(number: int, frame: FrameType | None) -> None:
        nonlocal interrupted
        interrupted = True
        for worker in workers:
            worker.send_signal(signal.SIGTERM)

    for name in "SIGINT", "SIGTERM", "SIGHUP":
        number = getattr(signal, name, None)  # Windows has no SIGHUP
        if number and signal.getsignal(number) != signal.SIG_IGN:  # under nohup the run is meant to go on
            signal.signal(number, pass_on)
    for rank in range(count):
        place = {name: str(value) for name, value in (shared | {"RANK": rank, "LOCAL_RANK": rank}).items()}
        workers.append(subprocess.Popen([sys.executable, "-m", "pdmd", *arguments], env=threads | os.environ | place))
    codes = _wait(workers)
    if interrupted and any(codes):
        return INTERRUPTED
    reported = [code for code in codes if code > 0]  # a process that was killed has a negative code
    return reported[0] if reported else 2 * any(codes)


def _wait(workers: Sequence[subprocess.Popen[bytes]]) -> list[int]:
    """The exit codes of all workers. Those that still wait for one that has failed are killed."""
    deadline = float("inf")
    while None in [worker.poll() for worker in workers]:
        if any(worker.returncode not in (None, 0, INTERRUPTED) for worker in workers):
            deadline = min(deadline, time.monotonic() + PATIENCE)
        if time.monotonic() > deadline:
            for worker in workers:
                worker.kill()
        time.sleep(POLL)
    return [worker.returncode for worker in workers]


def _free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return int(listener.getsockname()[1])
