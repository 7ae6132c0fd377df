"""Writes students with random weights, and reads the names of the layers in their files for ComfyUI."""

import re
from collections.abc import Iterable, Sequence
from pathlib import Path

import torch
from safetensors.torch import save_file
from torch import nn

from pdmd.flow import time_grid
from pdmd.teachers.load import load_teacher, save_student
from tests.support.random_students import trained_adapter

LAYERS = Path(__file__).with_name("layers.json")
#: What follows the name of a layer in a key of a LoRA file.
ENDING = re.compile(r"\.(lora_(A|B|up|down)\.weight|alpha|diff|diff_b)$")


def write_student(base: Path, to: Path, lora: Sequence[str] = ()) -> Path:
    """A student with two experts. Its three steps have noise levels that none of ComfyUI's schedulers gives."""
    teacher = load_teacher(str(base), lora=list(lora))
    experts = [trained_adapter(teacher, k, level=1.0 - k, spread=0.3) for k in range(2)]
    to.mkdir()
    save_student(teacher, experts, teacher.student_grid(time_grid(3, 5.0)), [0, 0, 1], to)
    return to


def write_lora_of_every_layer(net: nn.Module, file: Path, clip: nn.Module | None = None) -> str:
    """A fine-tune that changes every weight and bias of a denoiser, and the linear layers of a CLIP text encoder."""
    rng, tensors = torch.Generator().manual_seed(0), {}
    parameters = {f"transformer.{name}": p for name, p in net.named_parameters()}
    for name, p in clip.named_parameters() if clip else ():
        if "layers." in name and p.ndim == 2:
            parameters[f"text_encoder.text_model.{name.removeprefix('text_model.')}"] = p
    for name, p in parameters.items():
        layer, _, kind = name.rpartition(".")
        if kind == "weight" and p.ndim == 2:
            tensors[f"{layer}.lora_A.weight"] = torch.randn(3, p.shape[1], generator=rng) * p.shape[1] ** -0.5
            tensors[f"{layer}.lora_B.weight"] = 0.05 * torch.randn(len(p), 3, generator=rng)
        elif kind in ("weight", "bias"):
            difference = 0.05 * torch.randn(p.shape, generator=rng) * p[0].numel() ** -0.5
            tensors[f"{layer}.diff" if kind == "weight" else f"{layer}.diff_b"] = difference
    save_file(tensors, file)
    return str(file)


def layers_in(keys: Iterable[str]) -> set[str]:
    """The layers that the keys of a LoRA file name."""
    return {ENDING.sub("", key) for key in keys}


def without_block_numbers(layers: Iterable[str]) -> set[str]:
    """The same names with N for the number of each block, so that they hold for a model of any depth."""
    return {re.sub(r"(blocks|layers|refiner|attentions|resnets)([._])\d+", r"\1\2N", layer) for layer in layers}
