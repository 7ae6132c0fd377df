"""Keeps other work on the machine from stalling torch's CPU threads. Only the command `pdmd` does this, by running
inside `yielding_to_other_work`; `import pdmd` does not.

The problem: between two operations, the threads of GNU OpenMP (libgomp) spin for milliseconds before they sleep. On an
idle machine that is a tenth faster. But if other processes use the CPUs too, a spinning thread burns the time slice
that the thread it waits for needs, and sampling can take twenty times as long. The usual remedies do not work in a
running process: OMP_WAIT_POLICY and GOMP_SPINCOUNT are read only once, and fewer threads would round differently.

The remedy: while libgomp manages more threads than there are CPUs, it spins 100 times and not 300,000 (`do_spin` in its
config/linux/wait.h). That switch works at any time. So a background thread watches the load, and while the CPUs are
contended, it keeps an extra team of idle OpenMP threads alive.
"""

import ctypes
import os
import sys
import time
from collections.abc import Iterator, Set
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import Event, Thread

STAT, MAPS = Path("/proc/stat"), Path("/proc/self/maps")
#: The seconds between two looks at the load.
INTERVAL = 0.25
#: The CPUs are contended if other processes use this many cores more than pdmd's threads leave free.
CONTENDED_CORES = 0.25
#: The threads spin again after this many looks without contention. Spinning too early costs more than too late.
CALM_LOOKS = 8
#: The environment variables with which a user makes the same choice.
USER_SETTINGS = ("OMP_WAIT_POLICY", "GOMP_SPINCOUNT")


@contextmanager
def yielding_to_other_work() -> Iterator[None]:
    """In this block, OpenMP's waiting threads sleep whenever other processes need the CPUs. Does nothing outside Linux,
    with one thread, or if the user has chosen how threads wait."""
    cpus = os.sched_getaffinity(0) if sys.platform == "linux" and STAT.exists() else set()
    limit = os.environ.get("OMP_NUM_THREADS", "")
    threads = min(len(cpus), int(limit)) if limit.isdecimal() else len(cpus)
    if threads < 2 or any(name in os.environ for name in USER_SETTINGS):
        yield
        return
    stop = Event()
    watcher = Thread(target=_watch, args=(cpus, threads, stop), name="pdmd-load", daemon=True)
    watcher.start()
    try:
        yield
    finally:
        stop.set()
        watcher.join()


def _watch(cpus: Set[int], threads: int, stop: Event) -> None:
    """Watch the load until `stop` is set, and keep the spinning short while the `cpus` have no room for pdmd's
    `threads`.

    Short spinning begins at the first look that finds the CPUs contended. It ends after CALM_LOOKS calm looks in a row.
    """
    calm_looks, is_throttled = 0, False
    with ExitStack() as throttle:
        for others in _cores_used_by_others(cpus, stop):
            # `calm_looks` is 0 exactly if this look finds the CPUs contended. There are no `libraries` to throttle
            # until torch has been imported, since it loads libgomp.
            calm_looks = 0 if others + threads > len(cpus) + CONTENDED_CORES else calm_looks + 1
            if calm_looks == 0 and not is_throttled and (libraries := loaded_libgomp()):
                throttle.enter_context(short_spinning(libraries, len(cpus)))
                is_throttled = True
            elif calm_looks == CALM_LOOKS:
                throttle.close()
                is_throttled = False


def _cores_used_by_others(cpus: Set[int], stop: Event) -> Iterator[float]:
    """Yield, after each INTERVAL, how many of the `cpus` other processes have kept busy on average, such as 1.5."""
    # The other processes' CPU time is that of all processes, minus that of this process.
    then, used_then = time.monotonic(), _busy_seconds(cpus) - time.process_time()
    while not stop.wait(INTERVAL):
        now, used = time.monotonic(), _busy_seconds(cpus) - time.process_time()
        yield (used - used_then) / (now - then)
        then, used_then = now, used


def _busy_seconds(cpus: Set[int]) -> float:
    """Return the seconds that these CPUs have spent on all processes: user, nice and system, as in proc_stat(5)."""
    names, ticks = {f"cpu{number}" for number in cpus}, 0
    for line in STAT.read_text(encoding="ascii").splitlines():
        name, _, columns = line.partition(" ")
        if name in names:
            ticks += sum(map(int, columns.split()[:3]))
    return ticks / os.sysconf("SC_CLK_TCK")


def loaded_libgomp() -> list[ctypes.CDLL]:
    """Return the copies of GNU OpenMP that this process has loaded. Wheels bring their own, under several names."""
    paths = {line.split(maxsplit=5)[-1] for line in os.fsdecode(MAPS.read_bytes()).splitlines() if "/libgomp" in line}
    libraries = []
    for path in sorted(paths):
        with suppress(OSError):  # it was replaced on the disk
            libraries.append(ctypes.CDLL(path, os.RTLD_NOLOAD))
    return libraries


@contextmanager
def short_spinning(libraries: list[ctypes.CDLL], cpus: int) -> Iterator[None]:
    """Make these copies of libgomp spin only briefly inside this block. Each copy gets an idle team of `cpus` threads,
    so that together with torch's threads it manages more threads than there are CPUs."""
    started, done = Event(), Event()

    def keep_team() -> None:
        no_work = ctypes.CDLL(None).getpid  # a team needs a C function to run, and this one is harmless
        try:
            for library in libraries:
                library.GOMP_parallel(no_work, None, cpus, 0)
        finally:
            started.set()
        done.wait()  # a team lives as long as the thread that has started it

    keeper = Thread(target=keep_team, name="pdmd-idle-team", daemon=True)
    keeper.start()
    started.wait()
    try:
        yield
    finally:
        done.set()
        keeper.join()
