"""Trainings and benchmarks killed at random moments and before random writes, or on a disk that is full, and started
again each time: in the end the same bytes as without."""

import errno
import json
import os
from contextlib import nullcontext
from pathlib import Path

import pytest

from pdmd.benchmark.results import provenance
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.suites import get_suite
from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.io.files import WRITE_TEST
from pdmd.io.markers import TEXT_MARKER
from pdmd.run import Run
from pdmd.teachers.sources.run_layout import PROBE_FILE
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.saved_state import checkpoints
from tests.support import wording
from tests.support.forks import DONE, Process, share_out, train_together
from tests.support.interruptions import fill_disk_at_random, kill_at_random
from tests.support.wording import pattern

resource = pytest.importorskip("resource")  # Windows has none

EVERY = 2  # steps a checkpoint
CONFIG = make_config(
    "phased",
    "mixture",
    None,
    f"generator_steps=12 batch=8 pool=16 checkpoint_every={EVERY} probe_every=5 prompt_count=8 ema=0.5".split(),
)


@pytest.fixture(scope="module")
def training():
    """What trains CONFIG into a folder, or resumes there."""
    task = prepare(CONFIG)
    task.teacher.network()  # fitted once, for all processes

    def work(folder: Path) -> None:
        try:
            run = Run.reopen(folder)
        except UserError:  # it was killed before its config was written
            run = Run.create(folder, CONFIG)
            train(run, task, False, Reporter())
        else:
            if not (run.student / "student.json").is_file():
                train(run, task, True, Reporter())

    return work


def loads(folder: Path) -> None:
    """What a training has saved loads, and at most one interval is lost."""
    there = checkpoints.list_checkpoints(folder / "checkpoints")
    saved = checkpoints.step_of(checkpoints.newest(folder / "checkpoints")) if there else 0
    if (folder / "metrics.jsonl").exists():
        lines = [line for line in (folder / "metrics.jsonl").read_text().splitlines(True) if line.endswith("\n")]
        assert not lines or json.loads(lines[-1])["step"] - saved <= EVERY


def trained(folder: Path):
    """The student's bytes, the names of the run's files, and the rows of its log.

    Each restart adds a file of TensorBoard's events. A run that stopped before its first checkpoint also keeps a copy
    of its log, as if it had lost its checkpoints. Neither kind of file counts.
    """
    rows = [json.loads(line) for line in (folder / "metrics.jsonl").read_text().splitlines()]
    files = [path for path in folder.rglob("*") if path.is_file()]
    added_by_restarts = ("events.", "metrics.jsonl.earlier")
    names = sorted(path.relative_to(folder) for path in files if not path.name.startswith(added_by_restarts))
    weights = {path.name: path.read_bytes() for path in sorted((folder / "student").iterdir())}
    return weights, names, [{k: v for k, v in row.items() if k != "seconds"} for row in rows]


@pytest.fixture
def measuring(make_renderer, monkeypatch):
    """What benchmarks a model into a folder, or resumes there, in so many processes."""
    monkeypatch.setattr(provenance, "git_commit", lambda: None)  # a commit made meanwhile is another one
    suite = get_suite("motion")

    def work(folder: Path, count: int = 1) -> None:
        def share(shard) -> None:
            run_suite(Request(suite, [make_renderer()], folder, limit=2, batch_size=1, quiet=True, shard=shard))

        share_out(count, share)

    return work


def measured(folder: Path):
    """The bytes of every file, without the time of day that result.json and the reports give: in result.json that is
    `provenance.created`, the one field that is a date or a wall time. A report's marker has a checksum of it."""
    made = {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
    (result,) = (content for path, content in made.items() if path.name == "result.json")
    created = json.loads(result)["provenance"]["created"].encode()
    assert result.count(created) == 1
    return {path: TEXT_MARKER.sub(b"", content.replace(created, b"")) for path, content in made.items()}


@pytest.mark.fault("training killed")
def test_a_run_that_was_killed_while_it_tried_its_folder_starts_again(tmp_path):
    (tmp_path / "run" / f"{WRITE_TEST}abc").mkdir(parents=True)
    assert Run.create(tmp_path / "run", CONFIG).config == CONFIG


@pytest.mark.fault("training killed")
def test_a_best_student_that_is_half_deleted_does_not_keep_its_name(tmp_path, monkeypatch):
    run = Run.create(tmp_path / "run", CONFIG)
    best = run.folder / "best-000010"
    best.mkdir()
    (best / PROBE_FILE).write_text('{"step": 10, "gap": 0.1}')
    monkeypatch.setattr("shutil.rmtree", lambda folder: (folder / PROBE_FILE).unlink())  # as if killed after one file
    run.forget_best()
    assert not best.exists()


@pytest.mark.fault("training killed")
def test_a_training_killed_anywhere_ends_in_the_same_weights(training, tmp_path):
    kill_at_random(training, loads, tmp_path, trained)


@pytest.mark.slow
@pytest.mark.fault("training of two processes killed")
def test_a_training_of_two_processes_killed_anywhere_ends_in_the_same_weights(training, tmp_path):
    """Both at once, or one of them, which ends the other; their checkpoints are folders."""
    kill_at_random(lambda folder: train_together(2, lambda: training(folder)), loads, tmp_path, trained, together=True)
    assert all(path.is_dir() for path in (tmp_path / "whole" / "checkpoints").glob("step-*"))


@pytest.mark.fault("benchmark killed")
def test_a_benchmark_killed_anywhere_ends_in_the_same_result(measuring, tmp_path):
    kill_at_random(measuring, lambda folder: None, tmp_path, measured)


@pytest.mark.fault("benchmark of two processes killed")
def test_a_benchmark_of_two_processes_killed_anywhere_ends_in_the_same_result(measuring, tmp_path):
    """Killed, too, while one of them joins what both have made."""
    kill_at_random(lambda folder: measuring(folder, 2), lambda folder: None, tmp_path, measured)


@pytest.mark.fault("more processes than cores")
def test_more_processes_than_cores_or_samples_make_the_same_result(measuring, tmp_path):
    for name, count in (("one", 1), ("many", 4 * (os.cpu_count() or 1) + 1)):
        assert Process(lambda name=name, count=count: measuring(tmp_path / name, count)).end() == DONE
    assert measured(tmp_path / "many") == measured(tmp_path / "one")


@pytest.mark.fault("training on a full disk")
def test_a_training_on_a_disk_that_fills_anywhere_ends_in_the_same_weights(training, tmp_path, small_disk):
    fill_disk_at_random(training, loads, tmp_path, small_disk, trained)


@pytest.mark.fault("benchmark on a full disk")
def test_a_benchmark_on_a_disk_that_fills_anywhere_ends_in_the_same_result(measuring, tmp_path, small_disk):
    fill_disk_at_random(measuring, lambda folder: None, tmp_path, small_disk, measured)


@pytest.mark.fault("training on a full disk")
def test_a_checkpoint_that_finds_no_room_says_so(tmp_path):
    """Where no disk may be mounted: a file may grow to 100,000 bytes, which no checkpoint fits into."""
    task = prepare(CONFIG)
    task.teacher.network()

    def work(folder: Path, room: int) -> None:
        begun = (folder / "config.json").exists()
        run = Run.reopen(folder) if begun else Run.create(folder, CONFIG)
        resource.setrlimit(resource.RLIMIT_FSIZE, (room, resource.RLIM_INFINITY))
        full = pytest.raises(UserError, match=pattern(wording.NO_ROOM_FOR_CHECKPOINT, cause=os.strerror(errno.EFBIG)))
        with nullcontext() if room == resource.RLIM_INFINITY else full:
            train(run, task, begun, Reporter())

    for name, rooms in (("whole", [-1]), ("full", [100_000, 100_000, -1])):
        for room in rooms:
            assert Process(lambda name=name, room=room: work(tmp_path / name, room)).end() == DONE
    whole, full = tmp_path / "whole" / "student", tmp_path / "full" / "student"
    assert all((full / path.name).read_bytes() == path.read_bytes() for path in whole.iterdir())
