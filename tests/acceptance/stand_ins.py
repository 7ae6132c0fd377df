"""The tiny models and the files that take the place of those that the manual names."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

import numpy as np
import torch
from diffusers import StableDiffusionPipeline
from safetensors.torch import load_file, save_file
from transformers import Dinov2Config, Dinov2Model

from pdmd.media import write_png, write_video
from pdmd.teachers.sources.public_students import lora_by_hub_id
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.single_files import original_checkpoint

from .manual import ROOT

WAN, Z_IMAGE = "Wan-AI/Wan2.1-T2V-1.3B-Diffusers", "Tongyi-MAI/Z-Image"
WAN_I2V, QWEN_EDIT = "Wan-AI/Wan2.2-I2V-A14B-Diffusers", "Qwen/Qwen-Image-Edit"
WAN_LIGHTNING, QWEN_LIGHTNING = "lightx2v/Wan2.2-Lightning", "lightx2v/Qwen-Image-Lightning"
CIFAR, SD15 = "google/ddpm-cifar10-32", "stable-diffusion-v1-5/stable-diffusion-v1-5"


def dinov2(folder: Path) -> Path:
    """DINOv2 in its real size, which pdmd checks, with random weights."""
    with torch.random.fork_rng():
        torch.manual_seed(0)
        Dinov2Model(Dinov2Config(hidden_size=384, num_attention_heads=6, image_size=518)).save_pretrained(folder)
    return folder


def qwen_image(folder: Path) -> Path:
    return tiny_pipelines.qwen_image(folder, domain="open")


def wan_a14b(folder: Path) -> Path:
    return tiny_pipelines.wan(folder, domain="open", boundary=0.875)


def public_lora(hub_id: str, write_base: Callable[[Path], Path], folder: Path) -> Path:
    """The repository of a public student that is a LoRA, with the files that pdmd asks for."""
    student, base = lora_by_hub_id(hub_id), write_base(folder.with_name("base"))
    assert student
    for name in student.sampling.lora_names:
        file = folder / name.removeprefix(f"{hub_id}/")
        file.parent.mkdir(parents=True, exist_ok=True)
        write_lora(file, base)
    return folder


#: By hub id, the function that writes a model's stand-in into a folder.
MODELS: dict[str, Callable[[Path], Path]] = {
    WAN: partial(tiny_pipelines.wan, domain="open"),
    "Wan-AI/Wan2.1-T2V-14B-Diffusers": partial(tiny_pipelines.wan, domain="open"),
    WAN_I2V: partial(tiny_pipelines.wan_i2v, domain="open"),
    Z_IMAGE: partial(tiny_pipelines.z_image, domain="open"),
    "Wan-AI/Wan2.2-T2V-A14B-Diffusers": wan_a14b,
    WAN_LIGHTNING: partial(public_lora, WAN_LIGHTNING, wan_a14b),
    "Qwen/Qwen-Image": qwen_image,
    QWEN_LIGHTNING: partial(public_lora, QWEN_LIGHTNING, qwen_image),
    # Qwen-Image-Edit enlarges every image to a million pixels, which takes minutes even for a tiny copy.
    QWEN_EDIT: partial(stock_pipelines.save, stock_pipelines.kontext),
    "stabilityai/stable-diffusion-xl-base-1.0": partial(stock_pipelines.save, stock_pipelines.sdxl),
    SD15: partial(stock_pipelines.save, stock_pipelines.sd15),
    CIFAR: partial(tiny_pipelines.unconditional, prediction="v_prediction"),
    "facebook/dinov2-small": dinov2,
}


def copy_from_checkout(folder: Path, *paths: str) -> None:
    for path in paths:
        copy = shutil.copytree if (ROOT / path).is_dir() else shutil.copy
        copy(ROOT / path, folder / path)


def write_lora(file: Path, model: Path, network: str = "transformer") -> None:
    """A LoRA of rank 2 for the queries of a pipeline's network, with diffusers' names."""
    rng, factors = torch.Generator().manual_seed(0), {}
    for name, weight in load_file(model / network / "diffusion_pytorch_model.safetensors").items():
        if name.endswith(".to_q.weight"):
            layer = f"{network}.{name.removesuffix('.weight')}"
            factors[f"{layer}.lora_A.weight"] = 0.1 * torch.randn(2, weight.shape[1], generator=rng)
            factors[f"{layer}.lora_B.weight"] = 0.1 * torch.randn(weight.shape[0], 2, generator=rng)
    save_file(factors, file)


def write_function(file: Path) -> None:
    """The example in docs/models.md, for a tiny model on a CPU."""
    code = (ROOT / "docs" / "models.md").read_text(encoding="utf-8").split("```python\n")[1].partition("```")[0]
    changes = {'.to("cuda")': "", "bfloat16": "float32", "fps = 16": "fps = 8"}
    changes["height=480, width=832, num_frames=81"] = "height=32, width=32, num_frames=5, num_inference_steps=4"
    for old, new in changes.items():
        assert old in code
        code = code.replace(old, new)
    file.write_text(code)


def write_checkpoint(file: Path, model: Path) -> None:
    """A Stable Diffusion pipeline as a single file."""
    save_file(original_checkpoint(StableDiffusionPipeline.from_pretrained(model)), file)


def write_prompts_with_images(file: Path) -> None:
    rows = []
    for number, text in enumerate(stock_pipelines.PROMPTS):
        image = f"my images/{number}.png"
        write_png(file.parent / image, stock_pipelines.picture(number))
        rows.append(json.dumps({"text": text, "image": image}) + "\n")
    file.write_text("".join(rows))


def write_clips(folder: Path, names: Iterable[str], speed: int = 2) -> None:
    """Replace a folder by clips of the tiny models' format, in which a picture slides by `speed` pixels a frame."""
    shutil.rmtree(folder, ignore_errors=True)
    for number, name in enumerate(names):
        picture = stock_pipelines.picture(number)
        frames = [picture[:32, speed * frame : speed * frame + 32] for frame in range(5)]
        write_video(folder / f"{name}.mp4", np.stack(frames), 8)
