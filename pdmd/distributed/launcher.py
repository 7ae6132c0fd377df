"""Starts the processes of `pdmd train --processes N` on this machine.

torchrun does the same, but it answers Ctrl-C with a traceback and exit code 1, and kills processes that need more than
30 seconds to save. This launcher waits for them and ends with their exit code.
"""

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
    job_variables = {
        "WORLD_SIZE": str(count),
        "LOCAL_WORLD_SIZE": str(count),
        "MASTER_ADDR": "127.0.0.1",
        "MASTER_PORT": str(_free_port()),
    }
    default_threads = {"OMP_NUM_THREADS": str(max(1, _usable_cores() // count))}
    workers: list[subprocess.Popen[bytes]] = []
    interrupted = False

    def stop_workers(signal_number: int, frame: FrameType | None) -> None:
        nonlocal interrupted
        interrupted = True
        for worker in workers:
            worker.send_signal(signal.SIGTERM)

    for name in "SIGINT", "SIGTERM", "SIGHUP":
        number = getattr(signal, name, None)  # Windows has no SIGHUP
        # A signal that is ignored stays ignored, so that a run under nohup survives SIGHUP.
        if number and signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, stop_workers)

    for rank in range(count):
        # Later entries win, so a user's own OMP_NUM_THREADS replaces the default.
        environment = default_threads | os.environ | job_variables | {"RANK": str(rank), "LOCAL_RANK": str(rank)}
        workers.append(subprocess.Popen([sys.executable, "-m", "pdmd", *arguments], env=environment))
    codes = _wait(workers)
    return _exit_code(codes, interrupted)


def _exit_code(codes: Sequence[int], interrupted: bool) -> int:
    """Return the launcher's exit code, given those of its workers and whether it has received a signal."""
    if not any(codes):
        return 0
    if interrupted:
        return INTERRUPTED
    for code in codes:
        if code > 0:
            return code
    return 2  # every worker that failed was killed, and so has a negative code


def _usable_cores() -> int:
    """Return the number of cores that this job may use. On a cluster that can be fewer than the machine has."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def _wait(workers: Sequence[subprocess.Popen[bytes]]) -> list[int]:
    """Wait for all workers and return their exit codes. Workers that still hang after another has failed are killed."""
    deadline = float("inf")
    while None in [worker.poll() for worker in workers]:
        one_has_failed = any(worker.returncode not in (None, 0, INTERRUPTED) for worker in workers)
        if one_has_failed:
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
