"""Several samples are measured at once: the order of results, errors, Ctrl-C."""

import threading
import time
from pathlib import Path
from threading import Event

import numpy as np
import pytest

from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.samples.manifest import Sample
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.score import score
from pdmd.benchmark.scoring import cache
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.scoring.workers import TaskProgress, in_parallel
from pdmd.benchmark.suites import MOTION
from pdmd.errors import UserError
from pdmd.media import write_video


@pytest.mark.parametrize("count", [1, 2, 7])
def test_results_keep_their_order_whatever_the_number_of_workers(count: int) -> None:
    done: list[tuple[int, int]] = []
    squares = in_parallel(range(5), lambda number, part: number**2, lambda *now: done.append(now), count)
    assert squares == [0, 1, 4, 9, 16]
    assert {*range(6)} == {int(now) for now, total in done if total == 5}
    assert in_parallel([], lambda number, part: number, workers=count) == []


def test_after_an_error_no_task_begins_and_the_others_are_told() -> None:
    begun, ended = [], Event()

    def measure(number: int, part: TaskProgress) -> None:
        begun.append(number)
        if number == 0:
            raise UserError("the first")
        try:
            while True:
                part.advance(0)
                time.sleep(0.001)
        finally:
            ended.set()

    with pytest.raises(UserError, match="the first"):
        in_parallel(range(9), measure, workers=2)
    assert len(begun) <= 3
    assert ended.is_set() == (len(begun) > 1)


@pytest.fixture
def media(tmp_path: Path, monkeypatch) -> SampleFolder:
    """Four small clips, and an empty cache."""
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    for i in range(4):
        write_video(tmp_path / f"{i}.mp4", np.random.default_rng(i).integers(0, 255, (3, 32, 32, 3), np.uint8), 8)
    return SampleFolder(tmp_path, "motion", "m", "open", [Sample(str(i), "", 0, f"{i}.mp4") for i in range(4)])


def test_an_interrupted_run_keeps_the_scores_that_were_finished(media, tmp_path: Path, monkeypatch) -> None:
    def interrupt(done: int, total: int) -> None:
        if done >= 2:
            raise KeyboardInterrupt

    before = threading.active_count()
    with pytest.raises(KeyboardInterrupt):
        score(media, Scorer(MOTION, {"dis": Dis()}), interrupt)
    assert threading.active_count() == before
    stored = len([*(tmp_path / "cache").rglob("*.json")])
    assert stored >= 2
    written: list[int] = []
    monkeypatch.setattr(cache, "write", lambda *_: written.append(1))
    assert len(score(media, Scorer(MOTION, {"dis": Dis()})).items) == 4
    assert len(written) == 4 - stored
