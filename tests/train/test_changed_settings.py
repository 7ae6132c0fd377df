"""A run goes on with other learning rates or critic updates, and the run and its students say so."""

import json
import shutil
from pathlib import Path

import pytest
import torch

from pdmd import trainer
from pdmd.sample import load_model
from tests.support.mixture_runs import student_in, trained
from tests.support.short_settings import STILL, TINY_OPTIONS

RESUME = "train", "--resume", "--out=run"


def changes_in(file: Path) -> list[tuple]:
    return [tuple(change.values()) for change in json.loads(file.read_text()).get("changes", [])]


@pytest.fixture
def run(tmp_path) -> Path:
    """A run of four updates that was stopped after two."""
    folder = trained(tmp_path / "run", "sgts", "generator_steps=4", "ema=0")
    for later in "student", "checkpoints/step-000003", "checkpoints/step-000004":
        shutil.rmtree(folder / later)
    return folder


def test_the_new_settings_are_used_and_recorded(run, cli, monkeypatch):
    update_critic, critic_rates = trainer.update_critic, []

    def noting(nets, *arguments):
        critic_rates.append(nets.critic.optimizer.param_groups[0]["lr"])
        return update_critic(nets, *arguments)

    monkeypatch.setattr(trainer, "update_critic", noting)
    assert cli(*RESUME, STILL, "--set=fake_lr=2e-4", "--set=fits=3") == 0
    assert critic_rates == [2e-4] * 6
    before, after = (load_model(str(folder)).latents([""], [0]) for folder in (student_in(run, 2), run))
    assert torch.allclose(before, after, atol=1e-6)
    expected = [(2, "lr", 5e-4, 1e-15), (2, "fake_lr", 1e-3, 2e-4), (2, "fits", 1, 3)]
    assert changes_in(run / "config.json") == changes_in(run / "student/student.json") == expected
    assert changes_in(student_in(run, 3) / "student.json") == expected
    assert changes_in(student_in(run, 2) / "student.json") == []


def test_a_change_moves_back_with_a_run_whose_later_checkpoints_are_deleted(run, cli):
    assert cli(*RESUME, "--set=lr=1e-4") == 0
    for later in run / "student", *run.glob("checkpoints/step-00000[234]"):
        shutil.rmtree(later)
    assert cli(*RESUME) == 0
    assert changes_in(run / "student/student.json") == [(1, "lr", 5e-4, 1e-4)]


@pytest.mark.integration
def test_a_change_that_no_update_uses_is_refused(run, cli, capsys):
    assert cli(*RESUME, "--set=warm_start_lr=1e-4") == 2
    assert "no remaining update of run would use warm_start_lr" in capsys.readouterr().err
    assert cli(*RESUME) == 0
    assert cli(*RESUME, "--set=lr=1e-4") == 2  # it is finished now
    assert "run is finished, so no update would use lr; to train it further" in capsys.readouterr().err
    assert cli(*RESUME, "--set=lr=1e-4", "--set=generator_steps=5") == 0


@pytest.mark.long
def test_an_export_keeps_the_record(cli, tmp_path, wan_folder):
    assert cli("train", "--teacher", wan_folder, *TINY_OPTIONS, "--out=run") == 0
    assert cli(*RESUME, "--set=generator_steps=3", "--set=fits=2") == 0
    for form in "lora", "diffusers":
        assert cli("export", "run", form, "--format", form) == 0
        assert changes_in(tmp_path / form / "student.json") == [(2, "fits", 1, 2)]
