"""Advice can be followed: each test provokes a message, does what it says, and sees that the command then works."""

import json
import re
import shlex
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file, save_file

from pdmd.config import make_config
from pdmd.distributed import processes
from pdmd.io.prompt_files.prompt_summary import short_warning
from pdmd.media import write_png
from pdmd.run import Run
from pdmd.teachers import PIPELINE, UNCONDITIONAL
from pdmd.train import loop
from pdmd.train.advice import _setting_that_saves_memory
from pdmd.train.validating.validation_metrics import CriticMonitor
from tests.support import stock_pipelines, wording
from tests.support.short_settings import FOUR_UPDATE_RUN, TINY_OPTIONS
from tests.support.wording import says


@pytest.fixture
def type_in(cli, capfd) -> Callable[[str], tuple[int, str]]:
    """A function that runs a line, and returns its exit code and its standard error."""

    def run(line: str) -> tuple[int, str]:
        capfd.readouterr()
        return cli(*shlex.split(line)), capfd.readouterr().err

    return run


def printed_command(message: str) -> str:
    return re.findall(r": pdmd (train .*)", message)[-1]


def test_a_checkpoint_that_has_diverged_is_left_behind(type_in, tmp_path):
    """Its weights are finite, but so large that no learning rate helps."""
    code, message = type_in(f"{FOUR_UPDATE_RUN} --set lr=1e4 --set checkpoint_every=1")
    assert code == 2
    assert says(message, wording.LAST_GOOD_CHECKPOINT, checkpoint="run/checkpoints/step-000001")
    code, message = type_in(printed_command(message))
    assert code == 2
    assert says(message, wording.DIVERGED_CHECKPOINT, checkpoint="run/checkpoints/step-000001")
    shutil.rmtree(tmp_path / "run/checkpoints/step-000001")
    assert type_in(printed_command(message))[0] == 0


@pytest.mark.parametrize(
    ("options", "lowered"),
    [("--method path --set lr=1e9", ["lr"]), ("--set warm_start=2 --set warm_start_lr=1e9", ["warm_start_lr"])],
)
def test_only_the_learning_rates_in_use_are_lowered(type_in, options, lowered):
    command = printed_command(type_in(f"{FOUR_UPDATE_RUN} {options}")[1])
    assert re.findall(r"--set (\w+)=", command) == lowered
    assert type_in(command)[0] == 0


def test_the_command_for_a_diverging_critic_lowers_its_learning_rate(type_in, monkeypatch):
    monkeypatch.setattr(CriticMonitor, "diverges", lambda *_: True)
    command = printed_command(type_in(f"{FOUR_UPDATE_RUN} --set fake_lr=1e-3")[1])
    assert command == "train --resume --out run --set fake_lr=0.0005"
    assert type_in(f"{command} --set generator_steps=5")[0] == 0


@pytest.mark.long
def test_a_lack_of_memory_gets_other_advice_each_time_until_none_is_left(type_in, wan_folder, monkeypatch):
    def full(*_: object) -> None:
        raise torch.OutOfMemoryError("CUDA out of memory.")

    settings = "--set batch=3 --set accumulate=1 --set checkpointing=false"
    with monkeypatch.context() as patch:
        patch.setattr(loop, "train_step", full)
        _, message = type_in(f"train --teacher {wan_folder} {' '.join(TINY_OPTIONS)} {settings} --out run")
        for setting in "accumulate=2", "accumulate=3", "checkpointing=true", "dtype=bfloat16":
            assert printed_command(message) == f"train --resume --out run --set {setting}"
            _, message = type_in(printed_command(message))
        assert says(message, wording.NOTHING_SAVES_MEMORY)
    assert type_in("train --resume --out run")[0] == 0


def test_offloading_is_offered_only_where_it_works():
    config = replace(make_config("phased", "mixture"), batch=1, checkpointing=True, dtype="bfloat16", device="cuda")
    assert _setting_that_saves_memory(config, PIPELINE, "a training step") == {"offload": True}
    assert _setting_that_saves_memory(config, UNCONDITIONAL, "a training step") == {}
    assert _setting_that_saves_memory(config, PIPELINE, "sampling for the next phase") == {}


@pytest.mark.parametrize(
    ("local", "command"),
    [("4", "pdmd train --resume --out run --processes 4"), ("2", "torchrun ... -m pdmd train --resume --out run")],
)
def test_a_printed_command_keeps_the_processes(tmp_path, monkeypatch, local, command):
    monkeypatch.chdir(tmp_path)
    run = Run.create(Path("run"), make_config("phased", "mixture"))
    monkeypatch.setattr(processes, "world_size", lambda: 4)
    monkeypatch.setenv("LOCAL_WORLD_SIZE", local)
    assert run.resume_command == command
    run.close()


@pytest.mark.integration
def test_a_setting_that_cannot_change_leads_to_a_new_run(type_in, tmp_path):
    """It starts from the stopped run, unless that has no checkpoint."""
    assert type_in(FOUR_UPDATE_RUN)[0] == 0
    shutil.rmtree(tmp_path / "run/student")
    assert says(type_in("train --resume --out run --set seed=1")[1], wording.START_A_NEW_RUN, run="run")
    assert type_in(f"{FOUR_UPDATE_RUN} --set seed=1 --out again --set start_from=run")[0] == 0
    assert json.loads((tmp_path / "again/config.json").read_text())["config"]["seed"] == 1
    shutil.rmtree(tmp_path / "run/checkpoints")
    assert "start_from" not in type_in("train --resume --out run --set seed=1")[1]


@pytest.mark.integration
def test_a_damaged_log_is_moved_out_of_the_run(type_in, tmp_path):
    """Under another name in the run, such as metrics-2.jsonl, it would still be read."""
    assert type_in(FOUR_UPDATE_RUN)[0] == 0
    (tmp_path / "run/metrics.jsonl").write_text("damaged\n")
    assert says(type_in("train --resume --out run --set generator_steps=5")[1], wording.MOVE_DAMAGED_LOG)
    shutil.move(tmp_path / "run/metrics.jsonl", tmp_path)
    assert type_in("train --resume --out run --set generator_steps=5")[0] == 0


def test_the_mixture_refuses_prompts(type_in, tmp_path):
    (tmp_path / "p.txt").write_text("a cat\n")
    code, message = type_in(f"{FOUR_UPDATE_RUN} --set prompts=p.txt")
    assert code == 2
    assert says(message, wording.NO_PROMPTS)


def test_the_advised_number_of_long_prompts_ends_the_warning():
    long = "word " * 60
    prompts = ["a fox"] * 7 + [long] * 2
    needed = int(says(short_warning(prompts), wording.ADD_LONG_PROMPTS)["count"])
    assert short_warning(prompts + [long] * (needed - 1))
    assert not short_warning(prompts + [long] * needed)


@pytest.mark.integration
def test_the_dry_run_of_a_resumed_run_offers_what_it_accepts(cli, capfd, wan_folder, monkeypatch):
    monkeypatch.setattr("pdmd.train.memory.gpu_dry_run.CHEAP_GPU_HOURS", 0)
    monkeypatch.setattr("pdmd.train.memory.sizes.SMALL_FORWARD_FLOPS", 0)
    assert cli("train", "--teacher", wan_folder, *TINY_OPTIONS, "--set=batch=4", "--set=fits=5", "--out=run") == 0
    resume = "train", "--resume", "--out=run", "--set=generator_steps=8", "--dry-run"
    capfd.readouterr()
    assert cli(*resume) == 0
    offered = re.findall(r"(?m)^  --set (\S+)", capfd.readouterr().out)
    assert offered
    for setting in offered:
        assert cli(*resume, "--set", setting) == 0, setting


@pytest.mark.integration
def test_a_checkpoint_given_as_the_teacher_leads_to_start_from(type_in):
    """Its export would be refused as a teacher too."""
    assert type_in(f"{FOUR_UPDATE_RUN} --set checkpoint_every=2")[0] == 0
    code, message = type_in("train --teacher run/checkpoints/step-000002")
    setting = says(message, wording.START_FROM_CHECKPOINT)["setting"]
    assert (code, type_in(f"{FOUR_UPDATE_RUN} --out further --set {setting}")[0]) == (2, 0)


@pytest.mark.integration
def test_a_teacher_with_adapters_in_its_weights_is_told_to_merge_them(type_in, wan_folder, tmp_path):
    (file,) = shutil.copytree(wan_folder, tmp_path / "tuned").glob("transformer/*.safetensors")
    plain = {name: x.clone() for name, x in load_file(file).items()}
    save_file(plain | {"blocks.0.attn1.to_v.lora_A.weight": torch.ones(1, 24)}, file)
    train = f"train --teacher tuned {shlex.join(TINY_OPTIONS)}"
    assert says(type_in(train)[1], wording.MERGE_ADAPTERS)
    save_file(plain, file)
    assert type_in(train)[0] == 0


def test_a_size_that_a_pipeline_does_not_take_is_named_where_it_stands(type_in, tmp_path):
    settings = stock_pipelines.save(stock_pipelines.instruct_pix2pix, tmp_path / "edit") / "pdmd.json"
    write_png(tmp_path / "in.png", stock_pipelines.picture(0))
    sample = "sample edit --prompt rain --image in.png --steps 1 --out out.png"
    assert says(type_in(sample)[1], wording.NO_HEIGHT_IN_FILE)
    settings.write_text("{}")
    assert type_in(f"{sample} --height 64 --width 64")[1].endswith(wording.NO_HEIGHT_OPTION + "\n")
    assert type_in(sample)[0] == 0
