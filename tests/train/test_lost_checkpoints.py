"""A run that has lost checkpoints still resumes, says so, and overwrites nothing that cannot be made again."""

import json
import shutil
from pathlib import Path

import pytest

from pdmd.io.checksums import SUMS
from tests.support.mixture_runs import run_once

RESUME = "train", "--resume", "--out", "run"


@pytest.fixture
def run(tmp_path) -> Path:
    """A run of 12 updates that was stopped after 10, with the checkpoints 4, 6, 8 and 10."""
    return run_once(tmp_path / "run", "probe_every=0", stop_at=10).folder


def logged_steps(log: Path) -> list[int]:
    return [json.loads(line)["step"] for line in log.read_text().splitlines()]


def warning_of(capfd) -> str:
    (warning,) = [line for line in capfd.readouterr().err.splitlines() if ".earlier" in line]
    return warning


@pytest.mark.parametrize("is_dead_link", [False, True])
def test_without_checkpoints_the_log_is_kept(run, cli, capfd, is_dead_link):
    log = (run / "metrics.jsonl").read_bytes()
    shutil.rmtree(run / "checkpoints")
    if is_dead_link:
        (run / "checkpoints").symlink_to(run.parent / "scratch")
    (run / "best-000008").mkdir()
    (run / "best-000008/probe.json").write_text('{"step": 8, "gap": 0.1}')
    (run / "metrics.jsonl.earlier").write_text("of an even earlier start")

    assert cli(*RESUME) == 0
    assert "update 1" in warning_of(capfd)
    assert (run / "metrics.jsonl.earlier-2").read_bytes() == log
    assert (run / "metrics.jsonl.earlier").read_text() == "of an even earlier start"
    assert (run / "best-000008.earlier/probe.json").is_file()
    assert logged_steps(run / "metrics.jsonl") == list(range(1, 13))


@pytest.mark.parametrize(("intact", "start"), [(0, "update 1"), (1, "step 4")])
def test_incomplete_checkpoints_are_kept(run, cli, capfd, intact, start):
    incomplete = sorted((run / "checkpoints").glob("step-*"))[intact:]
    for checkpoint in incomplete:
        (checkpoint / SUMS).unlink()
    files = {checkpoint: sorted(file.name for file in checkpoint.iterdir()) for checkpoint in incomplete}

    assert cli(*RESUME) == 0
    assert start in warning_of(capfd)
    for checkpoint, names in files.items():
        assert sorted(file.name for file in checkpoint.with_suffix(".earlier").iterdir()) == names
    assert logged_steps(run / "metrics.jsonl.earlier") == list(range(1, 11))


@pytest.mark.parametrize("has_begun", [True, False])
def test_an_ordinary_resume_keeps_no_copies(run, cli, capfd, has_begun):
    """A run that was stopped before its first update has logged only the teacher's metrics."""
    if not has_begun:
        shutil.rmtree(run / "checkpoints")
        (run / "metrics.jsonl").write_text(json.dumps({"step": 0, "teacher/distance": 1.0}) + "\n")
    assert cli(*RESUME) == 0
    assert "earlier" not in capfd.readouterr().err
    assert not list(run.rglob("*.earlier*"))
