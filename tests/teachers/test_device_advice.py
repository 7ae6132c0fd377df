"""An idle GPU and emulated bfloat16 are named before the work starts, and `auto` avoids the emulation."""

import shlex
from pathlib import Path

import pytest
import torch

from pdmd.config import Config, stated_settings
from pdmd.teachers.device_advice import advise_on_device

AMPERE, VOLTA = (8, 0), (7, 0)


@pytest.fixture
def gpus(monkeypatch):
    """A function that makes torch describe GPUs with these compute capabilities."""

    def describe(*capabilities: tuple[int, int]) -> None:
        answers = {
            "is_available": lambda: bool(capabilities),
            "device_count": lambda: len(capabilities),
            "current_device": lambda: 0,
            "get_device_name": lambda device: "Tesla V100",
            "get_device_capability": capabilities.__getitem__,
            "is_bf16_supported": lambda including_emulation=True: capabilities[0] >= AMPERE or including_emulation,
        }
        for name, answer in answers.items():
            monkeypatch.setattr(torch.cuda, name, answer)

    return describe


@pytest.mark.parametrize(
    ("capabilities", "device", "dtype"),
    [
        ([VOLTA], "cuda", "float32"),
        ([AMPERE], "cuda", "bfloat16"),
        ([AMPERE, VOLTA], "cuda:1", "float32"),
        ([VOLTA, AMPERE], "cuda:1", "bfloat16"),
        ([], "cuda", "bfloat16"),  # a dry run for another machine
    ],
)
def test_auto_asks_the_named_gpu(gpus, capabilities, device: str, dtype: str) -> None:
    gpus(*capabilities)
    assert Config(device=device, dtype="auto").compute.dtype == dtype


def test_a_recipe_with_auto_does_not_change_a_resumed_run(gpus, tmp_path: Path) -> None:
    gpus(VOLTA)
    recipe = tmp_path / "mine.toml"
    recipe.write_text("dtype = 'auto'\ndevice = 'cuda'")
    assert stated_settings(None, "sprites", recipe, []).recipe["dtype"] == "auto"


@pytest.mark.parametrize(
    ("capabilities", "device", "dtype", "advice"),
    [
        ([AMPERE], "cpu", "float32", "--device cuda"),
        ([VOLTA], "cuda", "bfloat16", "--dtype float32"),
        ([VOLTA], "cuda", "float32", ""),
        ([AMPERE], "cuda", "bfloat16", ""),
        ([], "cpu", "bfloat16", ""),
    ],
)
def test_the_advice_names_the_option(gpus, capsys, capabilities, device: str, dtype: str, advice: str) -> None:
    gpus(*capabilities)
    advise_on_device(device, dtype)
    assert [advice in line for line in capsys.readouterr().err.splitlines()] == [True] * bool(advice)


@pytest.mark.integration
@pytest.mark.parametrize(
    "line",
    [
        "sample sprites --prompt 'a red circle' --steps 1",
        "bench --suite motion --model wan2.1-1.3b --dry-run",
        "train --teacher wan2.1-1.3b --dry-run",
    ],
)
def test_each_command_names_an_idle_gpu(cli, capfd, monkeypatch, line: str) -> None:
    """The GPU is there only for the advice, since the libraries would try to use it."""
    from pdmd.teachers import device_advice

    monkeypatch.setattr(device_advice, "has_gpu", lambda: True)
    assert cli(*shlex.split(line)) == 0
    assert capfd.readouterr().err.count("a GPU stands idle") == 1
