"""What would fail or mislead after hours of training is found before the first update."""

from pathlib import Path

import pytest
import torch

from pdmd.errors import UserError
from pdmd.io.libraries.differences import cudnn_attention_fault
from pdmd.teachers.students import pipeline_students
from pdmd.train import loop, task
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.short_settings import MIXTURE, TINY_OPTIONS
from tests.support.simulation.machine import Machine


@pytest.mark.integration
@pytest.mark.parametrize(("gpus", "student"), [(1, "lora"), (2, "full")])
def test_a_student_that_cannot_be_written_stops_the_run_at_once(gpus, student, wan_folder, tmp_path, monkeypatch):
    """Not even the teacher has been validated by then. The model card is the last thing that saving builds."""

    def no_card(*_: object, **__: object) -> str:
        raise UserError("no model card")

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(pipeline_students, "card", no_card)
    options = *TINY_OPTIONS, "--set=probe_every=1", f"--student={student}", "--device=cuda", "--out=run"
    outcome = Machine(gpus).run("train", "--teacher", wan_folder, *options)
    assert (outcome.code, outcome.output.count("pdmd: no model card")) == (2, 1)
    log = tmp_path / "run/metrics.jsonl"
    assert not log.exists() or not log.read_text()


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["mixture", "module", "unconditional", "lora", "full"])
def test_trying_to_save_writes_no_weights(kind: str, cli, wan_folder, tmp_path, monkeypatch) -> None:
    """They would take minutes and a hundred GB for a large model."""
    written, save_student = [], task.save_student

    def noted(*args, **options) -> None:
        save_student(*args, **options)
        written.extend(path.name for path in Path(args[4]).rglob("*"))

    def stop(trainer) -> None:
        raise UserError("the first update")

    commands = {
        "mixture": MIXTURE,
        "module": ["train", "--teacher=pans", "--set=probe_every=0"],
        "unconditional": ["train", "--teacher", tiny_pipelines.unconditional(tmp_path / "unet"), "--set=probe_every=0"],
        "lora": ["train", "--teacher", wan_folder, "--student=lora", *TINY_OPTIONS],
        "full": ["train", "--teacher", wan_folder, "--student=full", *TINY_OPTIONS],
    }
    monkeypatch.setattr(task, "save_student", noted)
    monkeypatch.setattr(loop, "train_step", stop)
    assert cli(*commands[kind]) == 2
    assert "student.json" in written
    assert not [name for name in written if name.endswith(".safetensors")]


@pytest.mark.parametrize(("version", "is_faulty"), [(91002, True), (91500, True), (91501, False)])
def test_pdmd_avoids_the_cudnn_that_torch_avoids(version: int, is_faulty: bool, monkeypatch) -> None:
    monkeypatch.setattr(torch.backends.cudnn, "version", lambda: version)
    assert ("9.15.1" in cudnn_attention_fault()) == is_faulty


@pytest.mark.parametrize("dry_run", [[], ["--dry-run"]])
def test_an_unsafe_setting_of_the_users_is_refused(refused, wan_folder, monkeypatch, dry_run) -> None:
    monkeypatch.setattr(torch.backends.cudnn, "version", lambda: 91002)
    options = *TINY_OPTIONS, "--set=dtype=bfloat16", "--set=attention=cudnn", "--device=cuda", *dry_run
    assert "attention=cudnn is not safe here: cuDNN 9.10.2" in refused("train", "--teacher", wan_folder, *options)


@pytest.mark.integration
def test_flash3_is_refused_for_a_teacher_that_may_mask_its_prompts(refused) -> None:
    """Z-Image masks only when the prompts of a micro-batch differ in length, which may come late in a run."""
    options = "--teacher=z-image", "--method=trajectory", "--set=attention=flash3", "--dry-run"
    assert "flash3 cannot mask" in refused("train", *options)


def test_a_dry_run_refuses_a_loss_that_the_default_method_would_ignore(cli, tmp_path, capfd) -> None:
    code = "from pdmd.trainer import Trainer\nclass Mine(Trainer):\n    def loss(self, *inputs): ...\n"
    (tmp_path / "mine.py").write_text(code)
    assert cli("train", "--teacher=z-image", "--trainer=mine.py:Mine", "--dry-run") == 2
    assert "would not use Mine.loss" in capfd.readouterr().err


@pytest.mark.integration
def test_updates_that_are_given_as_sampling_steps_are_refused(refused) -> None:
    assert "set generator_steps" in refused("train", "--teacher=wan2.1-1.3b", "--set=steps=200", "--dry-run")


@pytest.mark.integration
def test_an_attention_backend_that_the_network_ignores_is_named(cli, tmp_path, capfd) -> None:
    """The processors of Stable Diffusion's U-Net call torch's attention themselves."""
    teacher = stock_pipelines.save(stock_pipelines.sd15, tmp_path / "sd15")
    assert cli("train", "--teacher", teacher, "--set=attention=cudnn", "--set=dtype=bfloat16", "--dry-run") == 0
    assert "attention=cudnn has no effect" in capfd.readouterr().err
