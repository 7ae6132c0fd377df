"""Measures several samples in parallel threads, on all cores that this process may use.

`in_parallel` is a parallel map with a progress bar. A clip can take minutes, so each task also reports its own progress
through a `TaskProgress`. That report is also where a running task is stopped after an error or Ctrl-C.
"""

import os
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import islice
from threading import Event

import cv2
import numpy as np

from pdmd.io.console.progress import Update, no_progress
from pdmd.media import Frames

PROGRESS_INTERVAL = 0.5  # seconds between two reports of progress, at most


def in_parallel[T, R](
    tasks: Sequence[T],
    measure: Callable[[T, TaskProgress], R],
    progress: Update = no_progress,
    workers: int | None = None,
    already_done: int = 0,
) -> list[R]:
    """Call measure(task, its progress) for each task, and return the results in order.

    The tasks run on `workers` threads, by default one per core. After an error or Ctrl-C no further task starts, and
    running tasks end when they next report their progress. The progress also counts the tasks that are `already_done`,
    such as those that were found in a cache.
    """
    workers = min(workers or cores(), len(tasks)) or 1
    stop = Event()

    def report(done: float, total: int) -> None:
        progress(already_done + done, already_done + total)

    report(0, len(tasks))
    with _opencv_threads(cores() // workers), ThreadPoolExecutor(workers, initializer=_same_gpu()) as pool:
        try:
            futures = {}
            for task in tasks:
                task_progress = TaskProgress(stop)
                futures[pool.submit(measure, task, task_progress)] = task_progress
            _wait_for_all(futures, workers, report)
        except BaseException:
            stop.set()
            pool.shutdown(cancel_futures=True)
            raise
    return [future.result() for future in futures]


def _wait_for_all[R](futures: Mapping[Future[R], TaskProgress], workers: int, progress: Update) -> None:
    """Wait until all tasks have ended, and report their progress meanwhile. Raises the error of a task that fails."""
    unfinished = dict(futures)
    while unfinished:
        running = list(islice(unfinished, workers))  # tasks begin in order, so the first unfinished ones are running
        done = wait(running, PROGRESS_INTERVAL, FIRST_COMPLETED).done
        if done:
            finished = done.pop()
            finished.result()  # raises the task's error
            del unfinished[finished]
        partly_done = sum(unfinished[future].done for future in running if future in unfinished)
        progress(len(futures) - len(unfinished) + partly_done, len(futures))


class StoppedError(Exception):
    """Ends a task whose result nobody waits for any more."""


class TaskProgress:
    """The progress of one parallel task: `done` goes from 0 to 1. It also stops the task when the run is cancelled."""

    def __init__(self, stop: Event) -> None:
        self.done, self._stop = 0.0, stop

    def advance(self, share: float) -> None:
        """Add a share of the task that is done. Raises StoppedError after an error in another task, or after Ctrl-C."""
        if self._stop.is_set():
            raise StoppedError
        self.done = min(1, self.done + share)


@dataclass(frozen=True)
class FramesWithProgress:
    """A clip's frames, which report progress as they are read. The task reads the clip `passes` times in all."""

    frames: Frames
    task: TaskProgress
    passes: int

    def __len__(self) -> int:
        return len(self.frames)

    def __iter__(self) -> Iterator[np.ndarray]:
        for frame in self.frames:
            self.task.advance(1 / len(self) / self.passes)
            yield frame


def cores() -> int:
    """Return how many cores this process may use. The limits are its affinity, its container, and the number of threads
    that OpenCV and OpenMP may start."""
    if hasattr(os, "sched_getaffinity"):
        allowed = len(os.sched_getaffinity(0))
    else:
        allowed = os.cpu_count() or 1
    limits = [allowed, cv2.getNumThreads()]
    openmp_limit = os.environ.get("OMP_NUM_THREADS", "")
    if openmp_limit.isdecimal():
        limits.append(int(openmp_limit))
    return max(1, min(limits))


def _same_gpu() -> Callable[[], None] | None:
    """Return a function that gives a new thread the current GPU of this thread; None if no GPU is in use.

    In a new thread, "cuda" would mean GPU 0, whereas each rank of a distributed run has its networks on its own GPU.
    """
    torch = sys.modules.get("torch")
    if torch is None or not torch.cuda.is_initialized():
        return None
    return partial(torch.cuda.set_device, torch.cuda.current_device())


@contextmanager
def _opencv_threads(count: int) -> Iterator[None]:
    """Limit OpenCV to a worker's share of the cores. More threads only slow each other down; values are not affected.

    OpenCV's setting is left alone unless it has to shrink. In a forked process, `setNumThreads` can hang, because it
    waits for threads that only the parent process has.
    """
    usual = cv2.getNumThreads()
    if count < usual:
        cv2.setNumThreads(count)
    try:
        yield
    finally:
        if count < usual:
            cv2.setNumThreads(usual)
