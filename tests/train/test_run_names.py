"""A repeated training names the earlier run, and whoever uses the earlier run is told of the newer one."""

import os
import shlex
import shutil
from pathlib import Path

import pytest

from pdmd.config import make_config
from pdmd.io.files import lock_folder
from pdmd.train.run_names import announce_earlier_runs, warn_of_newer_runs
from tests.support.mixture_runs import SHORT, run_once

FIRST, SECOND, THIRD = (Path("runs", f"mixture-phased{number}") for number in ("", "-2", "-3"))
TRAIN = ("train", "--teacher=mixture", "--method=phased", *(f"--set={setting}" for setting in SHORT))


@pytest.fixture(scope="module")
def trained(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("trained")
    for name, stop_at in ("finished", None), ("early", 2), ("late", 7):
        run_once(folder / name, "probe_every=0", stop_at=stop_at).close()
    return folder


@pytest.fixture
def place(trained, tmp_path, monkeypatch):
    """A function that copies a trained run into a folder. Each copy is newer than the one before."""
    monkeypatch.chdir(tmp_path)
    times = iter(range(1_000_000, 2_000_000, 1000))

    def copy(name: str, folder: Path) -> None:
        shutil.copytree(trained / name, folder)
        time = next(times)
        for path in folder.rglob("*"):
            os.utime(path, (time, time))

    return copy


def announced() -> list[str]:
    lines = []
    announce_earlier_runs(make_config("phased", "mixture"), (), lines.append)
    return lines


@pytest.mark.integration
def test_a_repeated_training_gives_the_command_that_finishes_the_earlier_run(place, cli, capfd):
    place("late", FIRST)
    assert cli(*TRAIN, "--set=probe_every=0") == 0
    (note,) = [line for line in capfd.readouterr().out.splitlines() if "unfinished" in line]
    assert "7 of 12" in note
    assert (SECOND / "student").is_dir()
    assert cli(*shlex.split(note.partition(": pdmd ")[2])) == 0
    assert (FIRST / "student").is_dir()


def test_the_run_with_the_most_updates_is_offered(place):
    assert announced() == []
    for name, folder in ("late", FIRST), ("early", SECOND), ("finished", THIRD):
        place(name, folder)
    (note,) = announced()
    assert note.endswith(f"--resume --out {FIRST}")
    assert str(SECOND) in note


@pytest.mark.parametrize("state", ["finished", "running", "damaged"])
def test_a_run_that_cannot_be_resumed_is_only_named(place, state):
    place("finished" if state == "finished" else "late", FIRST)
    if state == "damaged":
        (FIRST / "config.json").write_text("{")
    with lock_folder(FIRST if state == "running" else Path("elsewhere")):
        (line,) = announced()
    assert line.startswith(f"{FIRST} ")
    assert str(SECOND) in line
    assert "--resume" not in line


@pytest.mark.parametrize(
    ("models", "lines"),
    [
        ([FIRST], 1),
        ([FIRST / "student"], 1),
        ([FIRST / "checkpoints" / "step-000012"], 1),
        ([SECOND], 1),
        ([THIRD], 0),
        ([FIRST, THIRD], 0),
        (["runs/seed"], 0),
        (["sprites"], 0),
    ],
)
def test_only_an_older_run_of_a_default_name_is_mentioned(place, capfd, models, lines):
    for folder in FIRST, SECOND, THIRD, Path("runs/seed"), Path("runs/seed-2"):
        place("finished", folder)
    warn_of_newer_runs(map(str, models))
    assert capfd.readouterr().err.count(str(THIRD)) == lines


def test_the_newer_run_is_the_one_that_was_trained_last(place, capfd):
    """The user stopped the second run, and finished the first."""
    place("early", SECOND)
    place("finished", FIRST)
    warn_of_newer_runs([str(FIRST)])
    assert not capfd.readouterr().err


@pytest.mark.parametrize(
    "command", [("sample", FIRST), ("bench", "--model", FIRST, "--dry-run"), ("export", FIRST, "out")]
)
def test_the_commands_name_the_newer_run(place, cli, capfd, command):
    place("finished", FIRST)
    place("late", SECOND)
    cli(*command)
    assert f"give {SECOND} instead" in capfd.readouterr().err
