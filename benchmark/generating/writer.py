"""Writes samples to files in a thread, so that a GPU can make the next batch while the last one is encoded as video.

    with SampleWriter(generation, out, rank) as writer:
        for batch in batches:  # the model makes each batch here
            writer.save(batch)

Writing overlaps with sampling only if the model leaves the CPU free. If the model is a user's Python function, pdmd
does not know on which device it computes, so it measures how busy the CPU is during a call.
"""

import os
import sys
import time
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event
from typing import Self

import numpy as np

from pdmd.errors import first_line, note
from pdmd.io.checksums import digest
from pdmd.io.outputs import keeping_earlier
from pdmd.io.prompt_files.prompt_set import Prompt
from pdmd.media import read_video, write_png, write_video

from ..samples.manifest import Sample
from .generation import Abilities, Generation
from .resume import note_finished

#: A function computes on the CPU if this process and its children are busy for more than this share of a call.
MAX_IDLE_CPU_SHARE = 0.25


class SampleWriter:
    """Saves a model's batches in order, one at a time. `saved` has the finished samples by identity.

    Use it in a `with` block. The end of the block waits for the last batch, even after an error or Ctrl-C, since
    samples are expensive. After a second Ctrl-C it waits only for the file that is being written.
    """

    def __init__(self, generation: Generation, out: Path, rank: int) -> None:
        self.generation, self.rank = generation, rank
        self.out = out.absolute()  # a function may change the working directory during its call
        self.saved: dict[str, Sample] = {}
        self._thread = ThreadPoolExecutor(1)
        self._stop = Event()
        self._pending: Future[None] | None = None  # the writing of the latest batch
        self._buffers: dict[int, np.ndarray] = {}  # by a sample's place in its batch
        self._model_started = _clocks()  # when the model began its present batch
        self._is_overlapping = False  # whether the model continues while a batch is written

    def save(self, batch: Sequence[NewSample]) -> None:
        """Take the batch that the model has just made, and return as soon as the model may continue.

        Raises the error of a failed write, which may belong to the previous batch.
        """
        # Decide whether to overlap. A yes is final, because from then on the CPU time also includes the encoder's.
        if not self._is_overlapping:
            self._is_overlapping = _can_run_meanwhile(self.generation.abilities, self._cpu_share())
        self._wait()
        if self._is_overlapping and self.generation.abilities.is_function:  # it may draw into the same array again
            batch = [self._copied(new, place) for place, new in enumerate(batch)]
        self._pending = self._thread.submit(self._write, batch)
        if not self._is_overlapping:
            self._wait()
        self._model_started = _clocks()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        try:
            self._wait()
        except Exception as failed_write:
            if error is None:
                raise
            # The block is already ending with `error`, which must not be replaced. So a failed write is only a note,
            # and needs none if it is that very error.
            if failed_write is not error:
                note(first_line(failed_write))
        finally:
            self._stop.set()
            self._thread.shutdown()

    def _copied(self, new: NewSample, place: int) -> NewSample:
        """Return the sample with its pixels copied into the buffer for this `place` in a batch. The buffers are reused,
        because filling new memory takes several times as long."""
        if place not in self._buffers or self._buffers[place].shape != new.video.shape:
            self._buffers[place] = np.empty_like(new.video)
        np.copyto(self._buffers[place], new.video)
        return replace(new, video=self._buffers[place])

    def _write(self, batch: Sequence[NewSample]) -> None:
        for new in batch:
            if not self._stop.is_set():
                self.saved[new.identity] = save_sample(self.generation, self.out, new, self.rank)

    def _wait(self) -> None:
        """Wait until the latest batch is written, and raise its error if the writing has failed."""
        if self._pending:
            self._pending.result()

    def _cpu_share(self) -> float:
        """Return the share of the time in which the CPU was busy while the model made its last batch."""
        wall_before, cpu_before = self._model_started
        wall, cpu = _clocks()
        return (cpu - cpu_before) / max(wall - wall_before, 1e-9)


@dataclass(frozen=True)
class NewSample:
    """A sample that has no file yet. `video` is uint8 (frames, H, W, 3).

    Its `identity` is the hash by which a later run recognises it. That hash includes the autocast state of the model's
    thread, so the writing thread cannot compute it.
    """

    identity: str
    prompt: Prompt
    seed: int
    video: np.ndarray


def save_sample(generation: Generation, out: Path, new: NewSample, rank: int = 0) -> Sample:
    """Write a sample's file, and its line in this rank's manifest, which lists the finished samples.

    Raises UserError if either cannot be written.
    """
    prompt = new.prompt
    suffix = ".png" if len(new.video) == 1 else generation.codec.suffix
    file = f"media/{prompt.id}-{new.seed}{suffix}"
    with keeping_earlier(out / file) as path:
        _encode(generation, new.video, path)
    sample = Sample(prompt.id, prompt.text, new.seed, file, digest(out / file), new.identity)
    note_finished(out, sample, rank)
    return sample


def as_stored(generation: Generation, videos: np.ndarray) -> np.ndarray:
    """Return samples, uint8 (n, frames, H, W, 3), as they would be read from their files. The codec may be lossy."""
    if videos.shape[1] == 1:
        return videos
    with TemporaryDirectory() as scratch:
        path = Path(scratch, "sample").with_suffix(generation.codec.suffix)
        stored = []
        for video in videos:
            _encode(generation, video, path)
            stored.append(read_video(path).frames)
        return np.stack(stored)


def _encode(generation: Generation, video: np.ndarray, path: Path) -> None:
    if len(video) == 1:
        write_png(path, video[0])
    else:
        write_video(path, video, generation.model.fps, generation.codec)


def _can_run_meanwhile(abilities: Abilities, cpu_share: float) -> bool:
    """Return whether a model may make a batch while the last batch is written.

    A model that computes on the CPU may not, because the encoder would slow it down, and its recorded speed would be
    wrong. A function whose device is the CPU may really compute elsewhere, which shows in its low `cpu_share`.
    """
    is_of_unknown_class = not abilities.can_be_timed
    if is_of_unknown_class:  # it might overwrite the array of its last batch while that batch is written
        return False
    if abilities.model.device.type != "cpu":
        return True
    if not abilities.is_function:
        return False
    # A function that uses CUDA can have a high `cpu_share` too, because waiting for CUDA keeps a thread busy.
    chose_gpu_itself = sys.modules["torch"].cuda.is_initialized()
    return chose_gpu_itself or cpu_share < MAX_IDLE_CPU_SHARE


def _clocks() -> tuple[float, float]:
    """Return the wall clock, and the CPU time of this process and of its finished children, both in seconds."""
    times = os.times()
    return time.perf_counter(), time.process_time() + times.children_user + times.children_system
