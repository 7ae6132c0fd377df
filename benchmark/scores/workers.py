"""Several samples are measured at once, on all cores that this process may use."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice
from threading import Event
from typing import TypeVar

import cv2
import numpy as np

from pdmd.io.progress import Update, no_progress
from pdmd.media import Frames

T = TypeVar("T")
R = TypeVar("R")

REPORTED = 0.5  # seconds between two reports of progress, at most


class StoppedError(Exception):
    """Ends a task whose result nobody waits for any more."""


class TaskProgress:
    """What a task says of itself, and is told, while others run beside it. `done` is the share that is done."""

    def __init__(self, stop: Event) -> None:
        self.done, self._stop = 0.0, stop

    def advance(self, share: float) -> None:
        """Add a share that is done. Raises StoppedError after an error elsewhere, or Ctrl-C."""
        if self._stop.is_set():
            raise StoppedError
        self.done = min(1, self.done + share)


@dataclass(frozen=True)
class FramesWithProgress:
    """A clip's frames, which tell a task's part how far it is if it reads the clip so many `times`."""

    frames: Frames
    part: TaskProgress
    times: int

    def __len__(self) -> int:
        return len(self.frames)

    def __iter__(self) -> Iterator[np.ndarray]:
        for frame in self.frames:
            self.part.advance(1 / len(self) / self.times)
            yield frame


def cores() -> int:
    """How many cores this process may use: by its affinity, its container, and the threads that OpenCV and OpenMP may
    start."""
    allowed = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    limit = os.environ.get("OMP_NUM_THREADS", "")
    return max(1, min(allowed, cv2.getNumThreads(), int(limit) if limit.isdecimal() else allowed))


def in_parallel(
    tasks: Sequence[T],
    measure: Callable[[T, TaskProgress], R],
    progress: Update = no_progress,
    workers: int | None = None,
) -> list[R]:
    """measure(task, part) of each task, in order. As many run at once as there are `workers`, by default `cores()`.

    After an error, or Ctrl-C, no task begins, and those that run end when they next report their progress.
    """
    workers = min(workers or cores(), len(tasks)) or 1
    stop = Event()
    progress(0, len(tasks))
    with _opencv_threads(cores() // workers), ThreadPoolExecutor(workers) as pool:
        try:
            parts = {}
            for task in tasks:
                part = TaskProgress(stop)
                parts[pool.submit(measure, task, part)] = part
            left = dict(parts)
            while left:
                running = [*islice(left, workers)]  # tasks begin in order
                if done := wait(running, REPORTED, FIRST_COMPLETED).done:
                    (finished := done.pop()).result()
                    del left[finished]
                progress(len(tasks) - len(left) + sum(left[task].done for task in running if task in left), len(tasks))
        except BaseException:
            stop.set()
            pool.shutdown(cancel_futures=True)
            raise
    return [task.result() for task in parts]


@contextmanager
def _opencv_threads(count: int) -> Iterator[None]:
    """Each worker's share of the cores: more threads only get in each other's way. They do not change values.

    A process that was forked may not change their number: it waits for threads that it does not have.
    """
    usual = cv2.getNumThreads()
    if count < usual:
        cv2.setNumThreads(count)
    try:
        yield
    finally:
        if count < usual:
            cv2.setNumThreads(usual)
