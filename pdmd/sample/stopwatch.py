"""Times the three parts of sampling: the text encoder, the denoising steps and the decoder.

The benchmark gives a model a `Stopwatch`, and the model adds the time of each batch to it. Afterwards the benchmark
reads the seconds per sample, and two measures of how far they can be trusted: `waiting_share` and `batch_spread`.
"""

from __future__ import annotations

import platform
import re
import statistics
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import dropwhile
from pathlib import Path
from typing import NamedTuple

import torch

TEXT_ENCODER = "text_encoder"
DENOISING = "denoising"
DECODER = "decoder"
PARTS = (TEXT_ENCODER, DENOISING, DECODER)
#: If the parts cannot be told apart, as when the model is a user's Python function, all the time counts as denoising.
WHOLE_SAMPLE = DENOISING
#: A batch that takes more than this many times as long as the median batch is a stall.
STALL = 3


class Moment(NamedTuple):
    """A reading of two clocks, in seconds: the wall clock, and the time in which this thread had a CPU."""

    wall: float
    cpu: float


class Stopwatch:
    """Adds up the seconds of each part, and the samples that went through it."""

    def __init__(self, device: torch.device) -> None:
        self.device = device
        self.seconds: defaultdict[str, float] = defaultdict(float)
        self.samples: Counter[str] = Counter()
        self.cpu_seconds: defaultdict[str, float] = defaultdict(float)
        self.batches: list[float] = []  # for each batch, the seconds of denoising per sample
        self.is_tuned = False  # whether the model ran as tuning.py makes it

    def now(self) -> Moment:
        """Read the clocks. A GPU works asynchronously, so this first waits for it to finish."""
        self._synchronize()
        return Moment(time.perf_counter(), time.thread_time())

    def add(self, part: str, start: Moment, end: Moment, samples: int) -> None:
        """Add the time between two moments to a part, which has processed this many `samples` in that time."""
        self.seconds[part] += end.wall - start.wall
        self.cpu_seconds[part] += end.cpu - start.cpu
        self.samples[part] += samples
        if part == DENOISING:
            self.batches.append((end.wall - start.wall) / samples)

    @contextmanager
    def timing(self, part: str, samples: int) -> Iterator[None]:
        """Add the time of a `with` block to a part, which processes this many `samples` in the block."""
        start = self.now()
        yield
        self.add(part, start, self.now(), samples)

    def seconds_a_sample(self) -> dict[str, float]:
        """Return the mean seconds per sample for each part that was timed. The mean of denoising leaves out stalls."""
        means = {part: self.seconds[part] / self.samples[part] for part in PARTS if self.samples[part]}
        if self.batches:
            means[DENOISING] = statistics.mean(without_stalls(self.batches))
        return means

    def waiting_share(self) -> float | None:
        """Return the share of the denoising time in which this thread had no CPU, which is high on a busy machine.

        Returns None on a GPU, because the thread then has to wait in any case.
        """
        if self.device.type != "cpu":
            return None
        return max(0.0, 1 - self.cpu_seconds[DENOISING] / self.seconds[DENOISING])

    def batch_spread(self) -> float | None:
        """Return the standard deviation of the batches' denoising times, divided by their mean. Stalls are left out.

        Returns None if fewer than two batches remain.
        """
        counted = without_stalls(self.batches) if self.batches else []
        return statistics.stdev(counted) / statistics.mean(counted) if len(counted) > 1 else None

    def _synchronize(self) -> None:
        accelerator = torch.accelerator.current_accelerator(check_available=True)
        if accelerator and accelerator.type == self.device.type:
            torch.accelerator.synchronize(self.device)


def without_stalls(batches: Sequence[float]) -> list[float]:
    """Return the batches' seconds in rising order, without the stalls that say nothing about the model's speed.

    All stalls at the start are dropped, because a model may still be compiling then. Of the later stalls, only the
    longest is dropped, and the others count as part of the model's speed.

    For example, [9, 1, 1, 8, 1, 7, 1] gives [1, 1, 1, 1, 7].
    """
    limit = STALL * statistics.median_low(batches)
    steady = sorted(dropwhile(lambda seconds: seconds > limit, batches))
    return steady[:-1] if steady[-1] > limit else steady


def hardware(device: torch.device) -> str:
    """Describe a device, such as "NVIDIA H100 80GB HBM3" or "AMD EPYC, 2 threads".

    Times on the same hardware can be compared.
    """
    if device.type == "cuda":
        return torch.cuda.get_device_name(device)
    if device.type != "cpu":
        return f"{device.type} of {_processor()}"
    threads = torch.get_num_threads()
    noun = "threads" if threads > 1 else "thread"
    return f"{_processor()}, {threads} {noun}"


def _processor() -> str:
    with suppress(OSError):
        match = re.search(r"^model name\s*: (.+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
        if match:
            return match[1].strip()
    return platform.processor() or platform.machine()
