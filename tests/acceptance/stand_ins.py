"""The tiny models and the files that take the place of those that the manual names."""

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
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.single_files import original_checkpoint
from tests.support.tiny_pipelines import in_bfloat16

from .manual import ROOT, documented_code

WAN, Z_IMAGE = "Wan-AI/Wan2.1-T2V-1.3B-Diffusers", "Tongyi-MAI/Z-Image"
WAN_I2V, QWEN_EDIT = "Wan-AI/Wan2.2-I2V-A14B-Diffusers", "Qwen/Qwen-Image-Edit"
WAN_LIGHTNING, QWEN_LIGHTNING = "lightx2v/Wan2.2-Lightning", "lightx2v/Qwen-Image-Lightning"
CIFAR, SD15 = "google/ddpm-cifar10-32", "stable-diffusion-v1-5/stable-diffusion-v1-5"
WAN_A14B, FLUX1 = "Wan-AI/Wan2.2-T2V-A14B-Diffusers", "black-forest-labs/FLUX.1-dev"
#: The files in the public students' repositories. They are spelt out, so that a wrong name in pdmd's table fails.
WAN_LIGHTNING_FILES = (
    "Wan2.2-T2V-A14B-4steps-lora-250928/high_noise_model.safetensors",
    "Wan2.2-T2V-A14B-4steps-lora-250928/low_noise_model.safetensors",
)
QWEN_LIGHTNING_FILES = ("Qwen-Image-Lightning-4steps-V2.0-bf16.safetensors",)


def dinov2(folder: Path) -> Path:
    """DINOv2 in its real size, which pdmd checks, with random weights."""
    with torch.random.fork_rng():
        torch.manual_seed(0)
        Dinov2Model(Dinov2Config(hidden_size=384, num_attention_heads=6, image_size=518)).save_pretrained(folder)
    return folder


def wan21(folder: Path) -> Path:
    return tiny_pipelines.wan21(folder, domain="open")


def wan_a14b(folder: Path) -> Path:
    tiny_pipelines.wan_two(folder, domain="open", boundary=0.875, guidance=[4.0, 3.0])
    return in_bfloat16(folder, "text_encoder")


def wan_i2v_a14b(folder: Path) -> Path:
    return in_bfloat16(tiny_pipelines.wan22_i2v(folder, domain="open", boundary=0.9), "text_encoder")


def qwen_image(folder: Path) -> Path:
    return in_bfloat16(tiny_pipelines.qwen_image(folder, domain="open"))


def z_image(folder: Path) -> Path:
    return in_bfloat16(tiny_pipelines.z_image(folder, domain="open"))


def flux1(folder: Path) -> Path:
    return in_bfloat16(stock_pipelines.save(stock_pipelines.flux1, folder))


def public_lora(files: Iterable[str], write_base: Callable[[Path], Path], folder: Path) -> Path:
    """The repository of a public student that is a LoRA."""
    base = write_base(folder.with_name("base"))
    for seed, name in enumerate(files):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        write_lora(folder / name, base, seed=seed)
    return folder


#: By hub id, the function that writes a model's stand-in into a folder. A stand-in has what decides how pdmd treats the
#: published model: its scheduler, open prompts, the precision of its files, and its number of experts.
MODELS: dict[str, Callable[[Path], Path]] = {
    WAN: wan21,
    "Wan-AI/Wan2.1-T2V-14B-Diffusers": wan21,
    WAN_I2V: wan_i2v_a14b,
    Z_IMAGE: z_image,
    WAN_A14B: wan_a14b,
    WAN_LIGHTNING: partial(public_lora, WAN_LIGHTNING_FILES, wan_a14b),
    "Qwen/Qwen-Image": qwen_image,
    QWEN_LIGHTNING: partial(public_lora, QWEN_LIGHTNING_FILES, qwen_image),
    FLUX1: flux1,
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


def write_lora(file: Path, model: Path, network: str = "transformer", seed: int = 0) -> None:
    """A LoRA of rank 2 for the queries of a pipeline's network, with diffusers' names."""
    rng, factors = torch.Generator().manual_seed(seed), {}
    for name, weight in load_file(model / network / "diffusion_pytorch_model.safetensors").items():
        if name.endswith(".to_q.weight"):
            layer = f"{network}.{name.removesuffix('.weight')}"
            factors[f"{layer}.lora_A.weight"] = 0.1 * torch.randn(2, weight.shape[1], generator=rng)
            factors[f"{layer}.lora_B.weight"] = 0.1 * torch.randn(weight.shape[0], 2, generator=rng)
    save_file(factors, file)


def write_function(file: Path) -> None:
    """The example in docs/evaluate.md, for a tiny model on a CPU."""
    code = documented_code("docs/evaluate.md", "def make")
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
        write_png(file.parent / image, stock_pipelines.picture(number, 64, 64))  # the samples are square too
        rows.append(json.dumps({"text": text, "image": image}) + "\n")
    file.write_text("".join(rows))


def write_clips(folder: Path, names: Iterable[str], speed: int = 2) -> None:
    """Replace a folder by clips of the tiny models' format, in which a picture slides by `speed` pixels a frame."""
    shutil.rmtree(folder, ignore_errors=True)
    for number, name in enumerate(names):
        picture = stock_pipelines.picture(number)
        frames = [picture[:32, speed * frame : speed * frame + 32] for frame in range(5)]
        write_video(folder / f"{name}.mp4", np.stack(frames), 8)
