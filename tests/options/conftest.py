"""Tiny models for the commands, what stock diffusers makes with them, and a record of what their networks get."""

import functools
import json
import shutil
from collections.abc import Callable
from contextlib import chdir
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from diffusers import FlowMatchEulerDiscreteScheduler, WanPipeline, WanTransformer3DModel
from safetensors import safe_open
from safetensors.torch import load_file

from pdmd.benchmark.features import musiq, weights
from pdmd.media import read_video
from tests.support import tiny_pipelines
from tests.support.foreign_models import tiny_wan, write_lora
from tests.support.moving_squares import NAMES, clips
from tests.support.random_students import write_student
from tests.support.stand_in_network import StandIn

PROMPT, OTHER_PROMPT = "a red circle", "a blue square"
#: The pdmd.json of the model `wan`.
SETTINGS = {"steps": 3, "guidance": 3.0, "negative_prompt": "yellow", "height": 32, "width": 48}
INK, OIL = "ink.safetensors", "oil.safetensors"
#: How pdmd samples `wan` as a teacher, and its student, as arguments of `stock`.
AS_TEACHER = {"euler_shift": 3.0}
AS_STUDENT = {"student": True, "euler_shift": 5.0, "steps": 4, "guidance": 1.0}
#: The only gate, which `slow` passes.
LOOSE_GATES = 'extends = "none"\n[gate.optical_flow_dis]\nmargin = 0.9\n'
#: Enough for any tiny model.
CARD_BYTES = 1e9


@pytest.fixture(scope="package")
def models(tmp_path_factory) -> Path:
    """A folder with `wan`, its `student`, two LoRAs for both, and the image-to-video model `i2v`."""
    with chdir(tmp_path_factory.mktemp("options")):
        tiny_wan(Path("wan"), **SETTINGS)
        write_student(Path("wan").resolve(), 1, Path("student"))
        tiny_pipelines.wan_i2v(Path("i2v"), boundary=None, domain="open", steps=1, guidance=1.0, width=48)
        net = WanTransformer3DModel.from_pretrained("wan/transformer")
        for seed, name in enumerate([INK, OIL]):
            write_lora(Path(name), net, "transformer", seed)
        return Path.cwd()


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def in_models(models: Path, tmp_path) -> None:
    """Let the commands of a test name the models."""
    for model in models.iterdir():
        (tmp_path / model.name).symlink_to(model)


@pytest.fixture
def orphan(in_models) -> str:
    """A student like `student`, whose teacher is no longer where it was in training."""
    write_student(shutil.copytree("wan", Path("gone").resolve()), 1, Path("orphan"))
    shutil.rmtree("gone")
    return "orphan"


@pytest.fixture(scope="package")
def stock(models: Path) -> Callable[..., np.ndarray]:
    """A function that returns the image (1, H, W, 3) that stock diffusers makes with `wan`.

    Its keywords replace the SETTINGS. `loras` maps files to strengths, and `student` adds the student's adapter.
    `euler_shift` replaces the model's scheduler by Euler steps with this time shift.
    """
    pipeline = WanPipeline.from_pretrained(models / "wan")
    pipeline.set_progress_bar_config(disable=True)
    own_scheduler = pipeline.scheduler
    own_weights = {name: x.clone() for name, x in pipeline.transformer.state_dict().items()}

    def make(prompt=PROMPT, seed=0, loras=None, student=False, euler_shift=None, scheduler=None, **changes):
        settings = SETTINGS | changes
        merged = dict(own_weights)
        if student:
            merged = with_lora(merged, models / "student/expert_1.safetensors")
        for name, strength in (loras or {}).items():
            merged = with_lora(merged, models / name, strength)
        pipeline.transformer.load_state_dict(merged)
        pipeline.scheduler = euler(settings["steps"], euler_shift) if euler_shift else scheduler or own_scheduler
        frames = pipeline(
            prompt,
            settings["negative_prompt"],
            settings["height"],
            settings["width"],
            num_frames=1,
            num_inference_steps=settings["steps"],
            guidance_scale=settings["guidance"],
            generator=torch.Generator().manual_seed(seed),
            max_sequence_length=pipeline.tokenizer.model_max_length,
        ).frames[0]
        return (255 * frames).round().astype(np.uint8)

    return make


def with_lora(state: dict[str, torch.Tensor], file: Path, strength: float = 1.0) -> dict[str, torch.Tensor]:
    """A transformer's weights with a LoRA in diffusers' format added."""
    with safe_open(file, "pt") as opened:
        config = json.loads((opened.metadata() or {}).get("lora_adapter_metadata", "{}"))
    scale = strength * config.get("transformer.lora_alpha", 1) / config.get("transformer.r", 1)
    factors, state = load_file(file), dict(state)
    for key, a in factors.items():
        if ".lora_A." in key:
            name = key.removeprefix("transformer.").replace(".lora_A", "")
            state[name] = state[name] + scale * factors[key.replace("lora_A", "lora_B")] @ a
    return state


def euler(steps: int, shift: float) -> FlowMatchEulerDiscreteScheduler:
    """Euler steps that are even before the time shift."""
    scheduler = FlowMatchEulerDiscreteScheduler(shift=shift)
    set_timesteps, sigmas = scheduler.set_timesteps, np.linspace(1, 0, steps + 1)[:-1]
    scheduler.set_timesteps = lambda *_, **__: set_timesteps(sigmas=sigmas)
    return scheduler


def pixels_of(file: Path | str) -> np.ndarray:
    return np.asarray(read_video(Path(file)).frames)


def is_same(first: np.ndarray, second: np.ndarray) -> bool:
    """Whether two samples are equal, apart from a few values that were rounded the other way."""
    return first.shape == second.shape and np.abs(first.astype(int) - second).mean() < 0.01


def read_json(file: Path | str) -> Any:
    return json.loads(Path(file).read_text(encoding="utf-8"))


def manifest_of(folder: Path | str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in Path(folder, "manifest.jsonl").read_text(encoding="utf-8").splitlines()]


def metrics_of(folder: Path | str) -> dict[str, float]:
    return {metric["name"]: metric["value"] for metric in read_json(Path(folder, "result.json"))["metrics"]}


@dataclass(frozen=True)
class Call:
    """One call of a Wan transformer. `latent` is (batch, channels, frames, H, W), and `dtype` that of the output."""

    latent: torch.Tensor
    timestep: float
    device: str
    dtype: torch.dtype


@pytest.fixture
def calls(monkeypatch) -> list[Call]:
    """All calls of Wan transformers so far."""
    recorded: list[Call] = []
    forward = WanTransformer3DModel.forward

    @functools.wraps(forward)
    def recording(net, hidden_states, timestep, *args, **kwargs):
        output = forward(net, hidden_states, timestep, *args, **kwargs)
        device, dtype = hidden_states.device.type, output[0].dtype
        recorded.append(Call(hidden_states.detach().cpu().clone(), float(timestep.max()), device, dtype))
        return output

    monkeypatch.setattr(WanTransformer3DModel, "forward", recording)
    return recorded


@pytest.fixture
def quality_networks(monkeypatch, tmp_path) -> list[tuple[str, str]]:
    """The file and the device of each MUSIQ that is loaded. It is a stand-in, and the only network that can be fetched.
    The test's folder has a file of weights, mine.npz."""
    loaded = []

    def load(path: Path, device: str) -> StandIn:
        loaded.append((path.name, device))
        return StandIn(path, device, lambda stage: None)

    def download(name: str, source: object = None) -> Path:
        assert name == "musiq"
        return tmp_path / "fetched.npz"

    (tmp_path / "mine.npz").touch()
    monkeypatch.setattr(musiq, "Musiq", load)
    monkeypatch.setattr(weights, "download", download)
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    return loaded


@pytest.fixture(scope="package")
def clip_folders(tmp_path_factory) -> Path:
    """A folder with three folders of eight clips: `base`, its `copy`, and `slow`, which has a quarter of the motion."""
    folder = tmp_path_factory.mktemp("clips")
    for name, speed in ("base", 4), ("copy", 4), ("slow", 1):
        clips(folder / name, speed, NAMES)
    return folder


@pytest.fixture
def in_clips(clip_folders: Path, tmp_path) -> None:
    """Let the commands of a test name these folders, and a metric and gates of the user's own."""
    shutil.copytree(clip_folders, tmp_path, dirs_exist_ok=True)
    (tmp_path / "metrics.py").write_text("def columns(sample):\n    return sample.frames.shape[2]")
    (tmp_path / "loose.toml").write_text(LOOSE_GATES)


@pytest.fixture
def results(cli, in_clips) -> tuple[str, str]:
    """The stored results of `base` and `slow`."""
    assert cli("bench", "--media=base", "--media=slow", "--out=results") == 1
    return "results/base", "results/slow"
