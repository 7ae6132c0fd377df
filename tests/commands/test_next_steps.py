"""The commands that a training suggests. tests/acceptance pastes them, but has no GPU to train on."""

import shlex
from dataclasses import replace
from pathlib import Path

from pdmd.commands.next_steps import sample_and_bench
from pdmd.config import make_config
from pdmd.train.preparation import prepare


def test_they_keep_the_device_of_the_run() -> None:
    task = prepare(make_config("phased", "sprites", None, ["prompt_count=256"]))
    assert not any("--device" in command for command in sample_and_bench(Path("run"), task))
    on_gpu = replace(task, config=replace(task.config, device="cuda:1"))
    sample, bench = map(shlex.split, sample_and_bench(Path("my run"), on_gpu))
    assert sample[:4] == ["pdmd", "sample", "my run", "--prompt"]
    assert len(sample[4].split()) > 2  # the built-in prompts include an empty one
    assert sample[-2:] == bench[-2:] == ["--device", "cuda:1"]
