"""Fixtures and helpers for the tests of models that pdmd did not train."""

import json
import shutil
from collections.abc import Callable
from contextlib import chdir
from pathlib import Path
from typing import Any

import diffusers
import numpy as np
import pytest
import torch

from pdmd.media import read_video
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.foreign_models import DMD2, write_lora, write_settings
from tests.support.random_students import write_student

PROMPTS = ["a red fox", "a blue boat at night"]
SMALL = {"height": 32, "width": 32}
#: Makes the pixels (frames, H, W, 3) of a prompt and a seed.
Reference = Callable[[str, int], np.ndarray]


def called(pipeline: Any, **arguments: Any) -> Reference:
    """A pipeline as its users call it."""
    pipeline.set_progress_bar_config(disable=True)

    def make(prompt: str, seed: int) -> np.ndarray:
        generator = torch.Generator().manual_seed(seed)
        x = np.asarray(pipeline(prompt=prompt, generator=generator, output_type="np", **arguments)[0][0])
        return (255 * x).round().astype(np.uint8).reshape(-1, *x.shape[-3:])

    return make


def largest_gap(result: Path, reference: Reference) -> int:
    """The most grey levels by which the first two measured samples differ from the reference's."""
    gaps = []
    for line in (result / "manifest.jsonl").read_text().splitlines()[:2]:
        row = json.loads(line)
        measured = np.asarray(read_video(result / row["file"]).frames).astype(int)
        gaps.append(np.abs(measured - reference(row["prompt"], row["seed"])).max())
    return int(max(gaps))


def result_of(folder: Path) -> dict[str, Any]:
    return json.loads((folder / "result.json").read_text())


@pytest.fixture
def bench(cli, tmp_path) -> Callable[..., Path]:
    """A function that runs a suite on two prompts without loss, and returns the folder of the results."""

    def run(suite: str, *words: object) -> Path:
        (tmp_path / "prompts.txt").write_text("\n".join(PROMPTS[:1] if suite == "diversity" else PROMPTS))
        options = "--prompts=prompts.txt", "--lossless", "--report-only", "--out=out"
        assert cli("bench", f"--suite={suite}", *options, *words) == 0
        return tmp_path / "out"

    return run


@pytest.fixture(scope="session")
def route_models(tmp_path_factory) -> Path:
    """A folder with a model for each route of sampling. Tests must not change it."""
    with chdir(tmp_path_factory.mktemp("routes")):
        tiny_pipelines.wan21(Path("wan"), domain="open", steps=3)
        write_student(Path("wan").resolve(), 1, Path("student"))
        write_settings(shutil.copytree("wan", Path("FastWan")), **SMALL, frames=5)
        write_settings(Path("wan-call"), base="../wan", call={"max_sequence_length": 16})
        write_settings(stock_pipelines.save(stock_pipelines.sd2, Path("sd")), **SMALL, steps=3, guidance=2)
        stock_pipelines.save(stock_pipelines.ltx, Path("ltx"))
        tiny_pipelines.qwen_image(Path("qwen"), domain="open", steps=3)
        tiny_pipelines.unconditional(Path("ddpm"))
        index = write_settings(tiny_pipelines.flux2_klein(Path("klein")), **SMALL) / "model_index.json"
        index.write_text(json.dumps(json.loads(index.read_text()) | {"is_distilled": True}))
        write_lora(Path(DMD2), diffusers.UNet2DConditionModel.from_pretrained("sd/unet"), "unet")
        net = diffusers.WanTransformer3DModel.from_pretrained("wan/transformer")
        for name in "Wan2.2-Lightning", "my-turbo", "style":
            write_lora(Path(f"{name}.safetensors"), net, "transformer")
        return Path.cwd()


@pytest.fixture
def in_models(route_models, tmp_path) -> None:
    """Let the commands of a test name the models."""
    for model in route_models.iterdir():
        (tmp_path / model.name).symlink_to(model)
