"""Whatever stops a run, its finished updates are saved, and it resumes to the same student."""

import itertools
import json
import math
import shutil
import signal
from unittest.mock import Mock

import pytest
import torch

from pdmd.commands.job import Job, run_job
from pdmd.errors import Interrupted, UserError
from pdmd.run import Run
from pdmd.train import loop
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.saved_state import checkpoints
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.validating.validation_set import ValidationSet
from tests.support.mixture_runs import run_once, weights

#: Two phases of three updates, validated after the updates 2, 3, 4 and 6.
SETTINGS = "generator_steps=6", "checkpoint_every=99", "probe_every=2", "ema=0.5", "fits=3", "accumulate=2"


def resumed(folder) -> Run:
    run = Run.reopen(folder)
    loop.train(run, prepare(run.config), True, Reporter())
    return run


def log_of(run: Run) -> list[dict]:
    return [json.loads(line) | {"seconds": 0} for line in run.metrics.read_text().splitlines()]


@pytest.fixture(scope="module")
def whole(tmp_path_factory) -> Run:
    return run_once(tmp_path_factory.mktemp("whole") / "run", *SETTINGS)


@pytest.mark.parametrize(
    ("setting", "done", "micro_batch", "saved", "steps"),
    [
        ("reuse_sample=false", 4, 5, 4, 2),
        (
            "reuse_sample=true fake_samples=stopped",
            1,
            7,
            2,
            0,
        ),  # after the student's step it finishes the update
        ("warm_start=2", 1, 3, 1, 0),  # no critic, so the update before was saved as a spare
    ],
)
def test_a_signal_in_a_long_update_loses_nothing(tmp_path, monkeypatch, setting, done, micro_batch, saved, steps):
    settings, count = (*SETTINGS, "probe_every=0", *setting.split()), itertools.count()
    check_signals = RunTrainer._before_micro_batch

    def signalled(trainer):
        if trainer.done == done and next(count) == micro_batch:
            signal.raise_signal(signal.SIGTERM)
        check_signals(trainer)

    with monkeypatch.context() as patch:
        patch.setattr(loop, "GRACE", 0.0)
        patch.setattr(loop, "SAVING_SHARE", math.inf)
        patch.setattr(RunTrainer, "_before_micro_batch", signalled)
        with pytest.raises(Interrupted, match=str(saved)):
            run_once(tmp_path / "run", *settings)
    checkpoint = checkpoints.newest(tmp_path / "run/checkpoints")
    assert (checkpoints.step_of(checkpoint), checkpoints.critic_steps_in(checkpoint)) == (saved, steps)
    assert weights(resumed(tmp_path / "run")) == weights(run_once(tmp_path / "whole", *settings))


@pytest.mark.parametrize("step", [2, 3, 6], ids=["in a phase", "between phases", "at the end"])
def test_a_step_is_saved_before_its_validation_which_a_resumed_run_repeats(whole, tmp_path, monkeypatch, step):
    def failing(run, name, pixels):
        if name == f"step-{step:06d}":
            shutil.copytree(run.folder, tmp_path / "killed")
            raise UserError("no pixels")

    with monkeypatch.context() as patch:
        patch.setattr(Run, "preview", failing)
        with pytest.raises(UserError, match=r"no pixels.*probe_every=0"):
            run_once(tmp_path / "run", *SETTINGS)
    assert checkpoints.last_step(tmp_path / "run/checkpoints") == step
    updates = Mock(wraps=loop.train_step)
    monkeypatch.setattr(loop, "train_step", updates)
    run = resumed(tmp_path / "killed")
    assert updates.call_count == 6 - step
    assert weights(run) == weights(whole)
    assert log_of(run) == log_of(whole)
    assert not run.pending_row(step)


def test_a_killed_run_cannot_be_made_shorter_than_its_spare_checkpoint(whole, tmp_path):
    killed = shutil.copytree(whole.folder, tmp_path / "killed", ignore=shutil.ignore_patterns("student"))
    (killed / "checkpoints/.spare").mkdir()
    (killed / "checkpoints/step-000006").rename(killed / "checkpoints/.spare/step-000006")
    with pytest.raises(UserError, match="6 updates"):
        run_job(Job(None, None, None, {"generator_steps": 5}, killed, resume=True))


@pytest.mark.parametrize(("free_bytes", "saved"), [(10**12, 2), (1, 0)], ids=["with room", "on a full disk"])
def test_the_spare_checkpoint_stays_until_the_next_is_written(tmp_path, monkeypatch, free_bytes, saved):
    save = checkpoints.save

    def failing_at_the_third_step(trainer, *arguments):
        if trainer.done == 3:
            raise UserError("cannot write")
        monkeypatch.setattr(shutil, "disk_usage", Mock(return_value=Mock(free=free_bytes)))
        return save(trainer, *arguments)

    monkeypatch.setattr(checkpoints, "save", failing_at_the_third_step)
    with pytest.raises(UserError, match="cannot write"):
        run_once(tmp_path / "run", *SETTINGS)
    assert checkpoints.last_step(tmp_path / "run/checkpoints") == saved


def test_validation_leaves_no_checkpoints_of_its_own(whole):
    assert sorted(path.name for path in whole.checkpoints.iterdir()) == ["step-000003", "step-000006"]


def test_a_student_that_samples_nan_does_not_displace_the_good_checkpoint(tmp_path, monkeypatch):
    monkeypatch.setattr(ValidationSet, "sample", lambda *_: torch.tensor(math.nan))
    with pytest.raises(loop.Diverged, match="step-000001"):
        run_once(tmp_path, *SETTINGS, "checkpoint_every=1", "keep=1")
    assert checkpoints.last_step(tmp_path / "checkpoints") == 1
