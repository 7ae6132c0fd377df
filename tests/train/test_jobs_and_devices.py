"""What clusters and laptops need: one command for a requeued job, a GPU for each process, and no float64."""

import json
import os
import shutil
from dataclasses import replace
from unittest import mock

import numpy as np
import pytest
import torch

from pdmd.config import make_config
from pdmd.distributed import processes
from pdmd.errors import UserError
from pdmd.io.console import command
from pdmd.teachers import Compute
from pdmd.teachers.load import load_teacher
from pdmd.teachers.runtime import runner
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.train.memory import estimate, sizes
from pdmd.train.networks import start_weights
from pdmd.train.preparation import prepare
from pdmd.train.saved_state.resume import with_changes
from pdmd.train.trainers.run_trainer import RunTrainer
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.simulation.card import card
from tests.support.without_float64 import WithoutFloat64

JOB = "train", "--resume", "--method=sgts", "--teacher=mixture", "--set=lr=1e-3", "--set=batch=8", "--out=run"


@pytest.mark.parametrize("recipe", [(), ("--recipe=mixture-paper",), ("--recipe=mine.toml",)])
@pytest.mark.long
def test_the_same_command_starts_a_run_and_continues_it(cli, tmp_path, refused, recipe):
    (tmp_path / "mine.toml").write_text("fits = 1\ndtype = 'float32'\n")
    assert cli(*JOB, *recipe, "--set=generator_steps=2") == 0
    assert cli(*JOB, *recipe, "--set=generator_steps=2") == 0
    assert cli(*JOB, *recipe, "--set=generator_steps=3") == 0
    assert json.loads((tmp_path / "run" / "metrics.jsonl").read_text().splitlines()[-1])["step"] == 3
    assert "has batch = 8, and batch cannot change" in refused(*JOB, *recipe, "--set=batch=4")
    assert "method cannot change" in refused(*JOB, "--method=dmd")


def test_a_recipe_that_really_differs_is_refused(cli, tmp_path, refused):
    (tmp_path / "mine.toml").write_text("seed = 1\ngenerator_steps = 2\n")
    assert cli(*JOB, "--recipe=mine.toml") == 0
    (tmp_path / "mine.toml").write_text("seed = 2\ngenerator_steps = 2\n")
    assert "seed cannot change" in refused(*JOB, "--recipe=mine.toml")


def test_values_may_be_written_as_python_writes_them():
    config = make_config("phased", "mixture", None, ["start_from=None", "phase_steps=(2,)", "grid=None"])
    assert (config.start_from, config.phase_steps, config.grid) == ("", (2,), ())


def test_whole_numbers_may_be_written_as_other_programs_write_them(tmp_path):
    (tmp_path / "mine.toml").write_text("batch = 8.0\n")
    config = make_config(None, "mixture", tmp_path / "mine.toml", ["seed=42.0", "generator_steps=1e3", "phases=2.0"])
    values = config.batch, config.seed, config.generator_steps, config.phases
    assert [(type(value), value) for value in values] == [(int, 8), (int, 42), (int, 1000), (int, 2)]


@pytest.mark.parametrize(
    ("device", "gpus", "reason"), [("cuda", 1, "would share 1 GPU"), ("cuda:1", 4, "share cuda:1")]
)
def test_processes_that_would_share_a_gpu_are_refused(monkeypatch, device, gpus, reason):
    monkeypatch.setenv("LOCAL_WORLD_SIZE", "2")
    monkeypatch.setattr(torch.cuda, "device_count", lambda: gpus)
    with pytest.raises(UserError, match=reason):
        processes.check_own_device(device)


def test_start_from_copies_full_networks_off_the_device(wan_folder, monkeypatch):
    """The teacher is not sharded yet, so each GPU would hold all experts in float32."""
    config = make_config("phased", str(wan_folder), None, ["student=full", f"start_from={wan_folder}"])
    places, plain = [], runner.copy_without_adapters
    monkeypatch.setattr(
        runner, "copy_without_adapters", lambda net: places.append(runner.place(net).type) or plain(net)
    )
    with card(1e9):
        teacher = load_teacher(str(wan_folder), compute=Compute(device="cuda"))
        assert len(start_weights(teacher, config)) == 2
    assert places == ["cpu", "cpu"]
    size = sizes.find_size(str(wan_folder))
    assert estimate.host_memory(size, config)["the weights of start_from"] == 3 * 4 * size.parameters


def test_a_resumed_run_keeps_the_users_flash3_and_changes_nothing_else(tmp_path):
    chosen = with_changes(tmp_path, make_config(), {"attention": "flash3"})
    assert chosen == make_config(overrides=["attention=flash3"]) == replace(make_config(), attention="flash3")
    assert with_changes(tmp_path, chosen, {}) == chosen


@pytest.mark.parametrize("kernel", ["kernels-community/flash-attn3", "flash_attention_2"])
def test_a_models_files_cannot_ask_for_a_kernel_from_the_hub(refused, wan_folder, tmp_path, monkeypatch, kernel):
    """transformers would download it while it builds the encoder, whatever USE_HUB_KERNELS says."""
    monkeypatch.delenv("USE_HUB_KERNELS", raising=False)
    folder = shutil.copytree(wan_folder, tmp_path / "wan")
    file = folder / "text_encoder" / "config.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"attn_implementation": kernel}))
    assert sizes.find_size(str(folder)).encoder
    assert f"runs {kernel} from the hub" in refused("train", "--teacher", folder, "--dry-run")
    assert f"runs {kernel} from the hub" in refused("train", "--teacher", folder)
    assert f"runs {kernel} from the hub" in refused("sample", folder, "--prompt=a circle", "--out=clip.mp4")
    for consent in "YES", "1", "true":  # as transformers reads it
        monkeypatch.setenv("USE_HUB_KERNELS", consent)
        PipelineFolder.read(folder).check_classes("wan")


@pytest.mark.parametrize(("stated", "expected"), [({}, "NO"), ({"USE_HUB_KERNELS": "YES"}, "YES")])
def test_a_command_turns_the_kernels_of_transformers_off(stated, expected):
    """From 5.25 on, transformers takes kernels from the hub by default."""
    with mock.patch.dict(os.environ, stated, clear=True), mock.patch.object(command, "is_before", return_value=False):
        command.run_command(lambda: None)
        assert os.environ["USE_HUB_KERNELS"] == expected


@pytest.mark.parametrize("kind", ["unconditional", "wan", "sd2"])
def test_a_training_step_makes_no_float64(tmp_path, kind):
    builders = {
        "unconditional": tiny_pipelines.unconditional,
        "wan": tiny_pipelines.wan,
        "sd2": lambda folder: stock_pipelines.save(stock_pipelines.sd2, folder),
    }
    settings = [*tiny_pipelines.EXACT, "batch=1", "prompt_count=2", "warm_start=0", "pool=0"]
    task = prepare(make_config("phased", str(builders[kind](tmp_path / kind)), None, settings))
    trainer = RunTrainer(task)
    with WithoutFloat64():
        assert np.isfinite(trainer.update()["gradient"])
