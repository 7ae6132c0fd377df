"""Writes the files of tiny models that pdmd did not train."""

import json
from pathlib import Path

import torch
from safetensors.torch import save_file
from torch import nn

from tests.support import tiny_pipelines

DMD2 = "dmd2_sdxl_4step.safetensors"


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


def tiny_wan(folder: Path, **options) -> Path:
    """Wan with the scheduler of its published folders, and open prompts."""
    return tiny_pipelines.wan21(folder, domain="open", **options)
