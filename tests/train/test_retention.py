"""Which checkpoints a run keeps: timed saves and saves at a signal must not push out those that the user asked for."""

import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest

from pdmd.commands.job import run_job
from pdmd.commands.training.request import Job
from pdmd.config import Config, make_config
from pdmd.io.checksums import write_sums
from pdmd.run import Run, remove_student
from pdmd.train import loop
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.saved_state import checkpoints
from pdmd.train.saved_state.retention import snapshot_steps, steps_to_keep
from tests.support.folder_contents import weights
from tests.support.mixture_runs import SHORT, run_once, student_in

SETTINGS = "generator_steps=10", "checkpoint_every=4", "probe_every=0", "fits=1", "ema=0"


def steps_in(run) -> list[int]:
    return [checkpoints.step_of(path) for path in checkpoints.list_checkpoints(run.checkpoints)]


@pytest.fixture(autouse=True)
def timed_save_after_each_update(monkeypatch):
    monkeypatch.setattr(loop, "CHECKPOINT_SECONDS", -1)


def test_only_regular_checkpoints_count_also_after_their_interval_has_changed(tmp_path):
    """The first phase ends at step 5. The timed save of step 6 stays only while a place is free."""
    run = run_once(tmp_path / "run", *SETTINGS, "keep=4", stop_at=7)
    assert steps_in(run) == [4, 5, 6, 7]
    run_job(Job(None, None, None, {"checkpoint_every": 9}, run.folder, resume=True, quiet=True))
    assert steps_in(run) == [4, 5, 9, 10]


def test_the_settings_say_whether_a_checkpoint_without_a_note_is_regular(tmp_path):
    regular = {step: checkpoints.is_regular(tmp_path / f"step-{step:06d}", Config()) for step in (50, 54, 60, 66)}
    assert steps_to_keep(regular, 3) == {50, 60, 66}
    assert steps_to_keep(regular, 1) == {50, 66}


@pytest.mark.parametrize(("free_bytes", "most"), [(10**12, 2), (1, 1)], ids=["with room", "on a full disk"])
def test_a_full_disk_holds_no_more_checkpoints_than_keep_and_the_new_one(tmp_path, monkeypatch, free_bytes, most):
    """A run is not refused if its disk has no room for a timed checkpoint."""
    save, counts = checkpoints.save, []

    def counting(trainer, folder, *arguments):
        counts.append(len(checkpoints.list_checkpoints(folder)))
        return save(trainer, folder, *arguments)

    monkeypatch.setattr(checkpoints, "save", counting)
    monkeypatch.setattr(shutil, "disk_usage", Mock(return_value=Mock(free=free_bytes)))
    run_once(tmp_path / "run", *SETTINGS, "keep=1")
    assert (min(counts[1:]), max(counts)) == (1, most)


@pytest.mark.parametrize(
    ("settings", "steps"),
    [((), [200, 250, 300]), (("method=sgts",), [50, 150, 250]), (("keep=9",), []), (("keep=1",), [])],
)
def test_snapshots_are_spread_over_the_deleted_checkpoints_of_the_last_phase(settings, steps):
    assert list(snapshot_steps(make_config(None, "wan2.1-1.3b", None, settings))) == steps


def test_a_snapshot_is_the_student_of_its_checkpoint_and_leaves_the_run_as_it_is(tmp_path):
    settings = *SETTINGS, "ema=0.5", "checkpoint_every=2"
    run, with_all = (run_once(tmp_path / str(keep), *settings, f"keep={keep}") for keep in (2, 9))
    assert [path.name for path in run.folder.glob("snapshot-*")] == ["snapshot-000006"]
    assert weights(run.folder / "snapshot-000006") == weights(student_in(with_all.folder, 6))
    assert weights(run.student) == weights(with_all.student)


def test_a_snapshot_that_is_half_deleted_does_not_keep_its_name(tmp_path, monkeypatch):
    """A resumed run replaces the snapshot of a step that it repeats, and may be killed while it does."""
    settings = *SHORT, *SETTINGS, "checkpoint_every=2", "keep=2"
    run = Run.create(tmp_path, make_config("phased", "mixture", None, settings))
    snapshot = run.folder / "snapshot-000006"
    snapshot.mkdir()
    (snapshot / "old.txt").touch()
    write_sums(next(tmp_path.glob("snapshot-*")))
    rmtree = shutil.rmtree

    def die_after_one_file(folder, **options):
        old_file = Path(folder, "old.txt")
        if old_file.exists():
            old_file.unlink()
            raise SystemExit
        rmtree(folder, **options)

    monkeypatch.setattr(shutil, "rmtree", die_after_one_file)
    with pytest.raises(SystemExit):
        loop.train(run, prepare(run.config), False, Reporter())
    assert not snapshot.exists()


def test_the_users_files_outlive_a_checkpoint_and_a_student(tmp_path):
    """People keep notes and samples beside the weights that they belong to."""
    run = run_once(tmp_path / "run", *SETTINGS, "keep=1", stop_at=4)
    (run.checkpoints / "step-000004/notes.txt").write_text("mine")
    run_job(Job(None, None, None, {}, run.folder, resume=True, quiet=True))
    assert sorted(path.name for path in run.checkpoints.iterdir()) == ["step-000004.earlier", "step-000010"]
    (run.student / "notes.txt").write_text("mine")
    remove_student(run.student)
    for folder in run.checkpoints / "step-000004.earlier", run.folder / "student.earlier":
        assert [file.name for file in folder.iterdir()] == ["notes.txt"]
