"""A checkpoint is a model: the student that its run would give if it ended there."""

import hashlib
import json
import shutil
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.io.checksums import SUMS, sha256
from pdmd.run import Run
from pdmd.sample import load_model
from pdmd.train.saved_state import checkpoints
from tests.support import stock_pipelines
from tests.support.folder_contents import weights
from tests.support.hostile_inputs import flipped
from tests.support.mixture_runs import CHECKPOINT_EACH_STEP, student_in, trained
from tests.support.short_settings import STILL, TINY_OPTIONS

MIXTURE = "train", "--teacher=mixture", *(f"--set={setting}" for setting in CHECKPOINT_EACH_STEP)


def files_of(folder: Path) -> dict[Path, str]:
    return {path.relative_to(folder): sha256(path) for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def stopped(tmp_path) -> Path:
    """A run of two phases of two updates each, which was stopped after its third."""
    run = trained(tmp_path / "run", "phased", "generator_steps=4")
    shutil.rmtree(run / "student")
    shutil.rmtree(run / "checkpoints/step-000004")
    return run


@pytest.mark.integration
@pytest.mark.parametrize(
    ("method", "settings"),
    [("sgts", ()), ("sgts", ("ema=0",)), ("sgts", ("boundary=2",)), ("phased", ("early_steps=2",)), ("trajectory", ())],
)
def test_a_checkpoint_has_the_student_of_a_run_that_ends_there(tmp_path, method, settings):
    """With the EMA, which a checkpoint keeps in another place in the middle of a phase than at the run's end."""
    long = trained(tmp_path / "long", method, "generator_steps=6", *settings)
    short = trained(tmp_path / "short", method, "generator_steps=4", *settings)
    assert weights(student_in(long, 4)) == weights(short / "student") != weights(long / "student")
    assert weights(student_in(long, 6)) == weights(long / "student")


@pytest.mark.integration
def test_a_run_that_was_extended_twice_keeps_the_students_of_its_ends(cli, tmp_path):
    run = trained(tmp_path / "run", "sgts", "generator_steps=2")
    for total in 4, 6:
        assert cli("train", "--resume", "--out=run", f"--set=generator_steps={total}") == 0
    for step in 2, 4:
        assert weights(student_in(run, step)) == weights(run / f"student-{step:06d}")


def test_in_a_warm_start_every_expert_has_what_was_learned(tmp_path, capsys):
    run = trained(tmp_path / "run", "phased", "generator_steps=4", "warm_start=2")
    first, second = weights(student_in(run, 1))
    assert first == second
    assert "expert 1 (from update 3), expert 2 (from update 4)" in capsys.readouterr().err


def test_experts_that_have_not_begun_are_named(stopped, capsys):
    student_in(stopped, 2)
    assert "has not begun for expert 2 (from update 3)" in capsys.readouterr().err
    student_in(stopped, 3)
    assert capsys.readouterr().err == ""


def test_commands_take_a_run_that_is_in_use_and_leave_it_untouched(stopped, cli, tmp_path, capsys):
    run = Run.reopen(stopped)  # holds the lock, as a run that is going does
    (stopped / "checkpoints/.step-000004.part0").mkdir()
    before = files_of(stopped)
    for refused in ("sample", "run"), ("bench", "--model=run"):  # its second expert may still be the teacher
        assert cli(*refused) == 2
        assert "name a checkpoint, such as run/checkpoints/step-000003" in capsys.readouterr().err
    assert cli("sample", "run/checkpoints/step-000003", "--seed=0") == 0
    assert cli(*MIXTURE, STILL, "--set=generator_steps=2", "--set=start_from=run", "--out=again") == 0
    assert files_of(stopped) == before
    assert (stopped / "checkpoints/.step-000004.part0").exists()
    run.close()
    config = json.loads((tmp_path / "again/config.json").read_text())["config"]
    assert config["start_from"] == "run/checkpoints/step-000003"
    checkpoint = stopped / "checkpoints/step-000003"
    latents = [load_model(str(folder)).latents([""], [0]) for folder in (checkpoint, tmp_path / "again")]
    assert torch.allclose(*latents, atol=1e-5)


@pytest.mark.integration
def test_one_benchmark_takes_all_checkpoints(stopped, cli, tmp_path):
    assert cli("bench", "--model=run/checkpoints", "--report-only", "--json=all.json") == 0
    assert list(json.loads((tmp_path / "all.json").read_text())) == [f"run-step-00000{step}" for step in (1, 2, 3)]


def test_neither_the_critic_nor_the_optimisers_are_loaded(stopped, monkeypatch):
    import torch.distributed.checkpoint as dcp

    load, groups = dcp.load, set()

    def noting(targets, **options):
        groups.update(name.partition(".layers")[0] for name in targets)
        load(targets, **options)

    monkeypatch.setattr(dcp, "load", noting)
    student_in(stopped, 3)
    assert groups == {"experts.0", "average"}


@pytest.mark.parametrize("reads", [0, 1, 2])
def test_a_checkpoint_that_is_removed_while_it_is_read_gives_one_line(stopped, cli, monkeypatch, capfd, reads):
    """The run prunes it before, between or after the two experts are read."""
    load, done = checkpoints.load_network, []

    def pruning(*arguments):
        if reads == len(done) == 0:
            checkpoints.prune(stopped / "checkpoints", 1, Config())
        done.append(load(*arguments))
        if reads == len(done):
            checkpoints.prune(stopped / "checkpoints", 1, Config())

    monkeypatch.setattr(checkpoints, "load_network", pruning)
    assert cli("sample", "run/checkpoints/step-000002") == 2
    (line,) = capfd.readouterr().err.splitlines()
    assert "run/checkpoints/step-000002 was removed while it was being read" in line


def test_what_is_no_whole_checkpoint_is_refused(stopped, refused, tmp_path):
    (file,) = stopped.glob("checkpoints/step-000003/*.safetensors")
    content = file.read_bytes()
    file.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
    assert "is damaged" in refused("sample", "run/checkpoints/step-000003")
    (stopped / "checkpoints/step-000002" / SUMS).unlink()
    assert "is incomplete" in refused("sample", "run/checkpoints/step-000002")
    shutil.move(stopped / "checkpoints/step-000001", tmp_path)
    assert "without its run" in refused("sample", "step-000001")
    assert "pdmd export run/checkpoints/step-000003 DIR" in refused("train", "--teacher=run")


@pytest.mark.long
@pytest.mark.parametrize(("teacher", "student"), [("wan2.2", "lora"), ("wan2.1", "full"), ("sdxl", "lora")])
def test_the_export_of_the_last_checkpoint_is_that_of_the_student(cli, tmp_path, tiny, teacher, student):
    is_stock = teacher in stock_pipelines.BUILDERS
    folder = stock_pipelines.save(stock_pipelines.BUILDERS[teacher], tmp_path / teacher) if is_stock else tiny(teacher)
    options = *TINY_OPTIONS, "--method=phased", "--set=ema=0.5", "--set=generator_steps=4", "--set=checkpoint_every=1"
    assert cli("train", "--teacher", folder, "--student", student, *options, "--out=run") == 0
    for form in ("lora", "diffusers") if student == "lora" else ("diffusers",):
        assert cli("export", "run", f"student-{form}", "--format", form) == 0
        assert cli("export", "run/checkpoints/step-000004", f"checkpoint-{form}", "--format", form) == 0
        assert files_of(tmp_path / f"checkpoint-{form}") == files_of(tmp_path / f"student-{form}")
    assert cli("sample", "run/checkpoints/step-000003", "--prompt=a red circle") == 0


@pytest.mark.long
def test_a_checkpoint_needs_the_teacher_that_it_was_trained_on(cli, refused, tmp_path, wan_folder):
    shutil.copytree(wan_folder, tmp_path / "wan")
    assert cli("train", "--teacher=wan", *TINY_OPTIONS, "--out=run") == 0
    (file,) = tmp_path.glob("wan/transformer/*.safetensors")
    content = file.read_bytes()
    file.write_bytes(content[:-4] + bytes(4))
    assert "wan has changed" in refused("export", "run/checkpoints/step-000002", "out")


def test_only_the_files_with_the_student_are_hashed(tmp_path, monkeypatch):
    """The critic and the optimisers of Wan2.2 take hundreds of gigabytes. Damage in the student still shows."""
    monkeypatch.setattr(checkpoints, "FILE_BYTES", 10**5)
    run = trained(tmp_path / "run", "sgts", "generator_steps=1")
    files = {file: load_file(file) for file in run.glob("checkpoints/*/*.safetensors")}
    of_student = {file for file, tensors in files.items() if any(name.startswith("experts.") for name in tensors)}
    assert len(of_student) < len(files) / 2
    hashed, digest = set(), hashlib.file_digest
    monkeypatch.setattr(hashlib, "file_digest", lambda file, name: hashed.add(Path(file.name)) or digest(file, name))
    student_in(run, 1)
    assert hashed & files.keys() == of_student
    damaged = max(of_student)
    damaged.write_bytes(flipped(damaged.read_bytes(), -1))
    with pytest.raises(UserError, match=f"{damaged.name} is damaged"):
        student_in(run, 1)


def test_resuming_at_a_checkpoint_names_start_from(stopped, refused):
    """Other trainers take the checkpoint to go back to."""
    for words in ["--resume"], ["--resume", "--teacher=mixture"], ["--teacher=mixture"]:
        line = refused("train", *words, "--out=run/checkpoints/step-000002")
        assert "--set start_from=run/checkpoints/step-000002" in line
