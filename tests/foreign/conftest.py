"""Fixtures and helpers for the tests of models that pdmd did not train."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from safetensors.torch import save_file
from torch import nn

from pdmd.media import read_video

PROMPTS = ["a red fox", "a blue boat at night"]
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


def write_lora(file: Path, net: nn.Module, prefix: str, seed: int = 0) -> Path:
    """A LoRA of rank 2 for the values of each attention, in diffusers' names."""
    rng, factors = torch.Generator().manual_seed(seed), {}
    for name, layer in net.named_modules():
        if name.endswith(".to_v"):
            factors[f"{prefix}.{name}.lora_A.weight"] = 0.5 * torch.randn(2, layer.in_features, generator=rng)
            factors[f"{prefix}.{name}.lora_B.weight"] = 0.5 * torch.randn(layer.out_features, 2, generator=rng)
    file.parent.mkdir(parents=True, exist_ok=True)
    save_file(factors, file)
    return file


def write_settings(folder: Path, **keys: object) -> Path:
    folder.mkdir(exist_ok=True)
    (folder / "pdmd.json").write_text(json.dumps(keys))
    return folder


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
        assert cli("bench", f"--suite={suite}", "--prompts=prompts.txt", "--lossless", "--out=out", *words) == 0
        return tmp_path / "out"

    return run
