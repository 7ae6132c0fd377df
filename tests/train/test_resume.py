"""Going on: more updates for a finished run, another machine, and a new run that starts from a student."""

import json
import os
import shutil
import subprocess
import sys
import time

import pytest
import torch
from safetensors.torch import save_file

from pdmd.sample import load_model
from pdmd.teachers import load_teacher
from pdmd.train.saved_state.checkpoints import last_step
from pdmd.train.validating.validation import GuidanceProgress
from pdmd.train.validating.validation_metrics import ValidationMetrics
from pdmd.train.validating.validation_set import ValidationSet
from tests.support.folder_contents import weights
from tests.support.short_settings import MIXTURE, STILL, TINY_OPTIONS
from tests.support.systems import needs_posix


def latents(folder) -> torch.Tensor:
    return load_model(str(folder)).latents(["a cat"], [0])


@pytest.mark.parametrize("method", ["phased", "stepwise", "trajectory"])
@pytest.mark.long
def test_a_finished_run_with_more_updates_is_the_longer_run_bit_for_bit(cli, tmp_path, method):
    """The first phase keeps its length, and the EMA continues from where it was."""
    options = *MIXTURE, "--method", method
    assert cli(*options, "--set=generator_steps=14", "--set=early_steps=4", "--out", "long") == 0
    assert cli(*options, "--set=generator_steps=8", "--out", "run") == 0
    first = weights(tmp_path / "run/student")
    assert cli("train", "--resume", "--out", "run", "--set=generator_steps=11") == 0
    assert cli("train", "--resume", "--out", "run", "--set=generator_steps=14") == 0
    assert weights(tmp_path / "run/student") == weights(tmp_path / "long/student") != first
    assert weights(tmp_path / "run/student-000008") == first


@pytest.mark.long
def test_changes_that_a_run_cannot_take_leave_it_as_it_is(cli, refused, tmp_path):
    assert cli(*MIXTURE, "--set=generator_steps=4", "--out", "run") == 0
    resume, settings = ("train", "--resume", "--out", "run"), (tmp_path / "run/config.json").read_text()
    assert "--set start_from=run" in refused(*resume, "--set=batch=4")
    assert "has made 4 updates" in refused(*resume, "--set=generator_steps=3")
    assert "not started with the same teacher" in refused(*resume, "--set=generator_steps=6", "--teacher", "sprites")
    shutil.rmtree(tmp_path / "run/checkpoints")
    assert "--set start_from=run" in refused(*resume, "--set=generator_steps=6")
    assert (tmp_path / "run/config.json").read_text() == settings


@pytest.mark.long
def test_a_moved_project_is_sampled_and_continues(cli, tmp_path, wan_folder):
    shutil.copytree(wan_folder, tmp_path / "old/models/wan")
    assert cli("train", "--teacher", tmp_path / "old/models/wan", "--out", "old/runs/a", *TINY_OPTIONS) == 0
    before = latents(tmp_path / "old/runs/a")
    (tmp_path / "old").rename(tmp_path / "new")
    assert torch.equal(latents(tmp_path / "new/runs/a"), before)
    assert cli("train", "--resume", "--out", "new/runs/a", "--set=generator_steps=3") == 0
    (tmp_path / "new/models/wan").rename(tmp_path / "elsewhere")
    assert cli("train", "--resume", "--out", "new/runs/a", "--set=generator_steps=4", "--teacher", "elsewhere") == 0
    assert json.loads((tmp_path / "new/runs/a/config.json").read_text())["config"]["teacher"] == "elsewhere"


@pytest.mark.parametrize(
    ("first", "second", "fine_tuned"),
    [("lora", "lora", False), ("lora", "full", False), ("full", "full", False), ("lora", "lora", True)],
)
@pytest.mark.long
def test_a_new_run_starts_from_a_student(cli, tmp_path, wan_folder, first, second, fine_tuned):
    options = ["train", "--teacher", wan_folder, *TINY_OPTIONS]
    if fine_tuned:  # the student's files hold the fine-tune, which must not count twice
        width = load_teacher(str(wan_folder)).experts[0].blocks[0].attn1.to_q.in_features
        factors = {"lora_A": torch.full((1, width), 0.3), "lora_B": torch.full((width, 1), 0.3)}
        save_file({f"blocks.0.attn1.to_v.{k}.weight": x for k, x in factors.items()}, tmp_path / "mine.safetensors")
        options.append("--set=teacher_lora=mine.safetensors")
    assert cli(*options, "--student", first, "--set=lr=1e-2", "--out", "first") == 0
    assert cli(*options, "--student", second, STILL, "--out", "untrained") == 0
    larger = "--set=student_rank=3", "--set=student_alpha=5"
    assert cli(*options, "--student", second, STILL, *larger, "--set=start_from=first", "--out", "second") == 0
    assert torch.allclose(latents(tmp_path / "second"), latents(tmp_path / "first"), atol=1e-4)
    assert not torch.allclose(latents(tmp_path / "untrained"), latents(tmp_path / "first"), atol=1e-3)


@pytest.mark.long
def test_a_new_run_starts_from_lora_files_of_other_programs(cli, refused, tmp_path, wan_folder):
    options = "train", "--teacher", wan_folder, *TINY_OPTIONS
    assert cli(*options, "--set=lr=1e-2", "--out", "first") == 0
    files = "--set=start_from=" + ", ".join(f"first/student/expert_{k}_comfyui.safetensors" for k in (1, 2))
    assert cli(*options, STILL, files, "--out", "second") == 0
    assert torch.allclose(latents(tmp_path / "second"), latents(tmp_path / "first"), atol=1e-4)
    assert "add --set student_rank=2" in refused(*options, files, "--set=student_rank=1")
    assert "add --student full" in refused(*options, f"--set=start_from={wan_folder}")
    assert "other layers" in refused(*options, "--student=full", "--set=start_from=sprites")


@pytest.mark.long
def test_a_long_run_that_hardly_learns_stops_and_can_continue(cli, tmp_path, wan_folder, monkeypatch, capfd):
    monkeypatch.setattr("pdmd.train.validating.validation.FIRST_CHECK", 1)
    monkeypatch.setattr("pdmd.train.validating.validation.STUCK_SECONDS", 0)
    monkeypatch.setattr(ValidationSet, "measure", lambda *_: ValidationMetrics(1.0, 0.5, 0.3, 0.2, None))
    monkeypatch.setattr(GuidanceProgress, "warning", lambda *_: "it will hardly learn")
    options = "train", "--teacher", wan_folder, "--method=dmd", *TINY_OPTIONS, "--set=probe_every=9"
    assert cli(*options, "--out", "run") == 2
    assert "step 1: it will hardly learn; --resume continues anyway, or raise lr with: pdmd" in capfd.readouterr().err
    assert last_step(tmp_path / "run/checkpoints") == 1
    assert cli("train", "--resume", "--out", "run") == 0
    assert cli(*options, "--set=stop_if_stuck=false", "--out", "other") == 0


def test_several_tasks_of_srun_are_sent_to_torchrun(refused, monkeypatch):
    monkeypatch.setenv("SLURM_STEP_NUM_TASKS", "2")
    assert "torchrun" in refused("train", "--teacher", "mixture")


@pytest.mark.long
@needs_posix
def test_a_run_saves_when_its_terminal_is_closed(tmp_path):
    """A real terminal: once it is closed, writing to it fails."""
    terminal, device = os.openpty()
    take_terminal = (
        "import signal; signal.signal(signal.SIGHUP, signal.SIG_DFL);"  # it is ignored if the tests run under nohup
        "import fcntl, termios; fcntl.ioctl(0, termios.TIOCSCTTY); from pdmd.__main__ import main; main()"
    )
    command = [sys.executable, "-c", take_terminal, *MIXTURE, "--set=generator_steps=99999", "--set=probe_every=0"]
    run = subprocess.Popen(
        [*command, "--out", "run"], cwd=tmp_path, stdin=device, stdout=device, stderr=device, start_new_session=True
    )
    os.close(device)
    metrics, deadline = tmp_path / "run/metrics.jsonl", time.monotonic() + 120
    while not (metrics.exists() and metrics.stat().st_size) and time.monotonic() < deadline:
        os.read(terminal, 65536)
    os.close(terminal)
    assert run.wait(60) == 130
    assert last_step(tmp_path / "run/checkpoints") == metrics.read_text().count("\n")
