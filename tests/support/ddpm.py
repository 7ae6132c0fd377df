"""What the tests of DDPM teachers share: the published model, short settings, and diffusers' own images."""

from pathlib import Path

import pytest
import torch
from diffusers import DDIMPipeline
from huggingface_hub import try_to_load_from_cache

PUBLISHED = try_to_load_from_cache("google/ddpm-cifar10-32", "diffusion_pytorch_model.safetensors")
published = pytest.mark.skipif(not isinstance(PUBLISHED, str), reason="google/ddpm-cifar10-32 is not in the cache")
SHORT = "--set=generator_steps=2", "--set=batch=2", "--set=probe_every=0", "--set=pool=2", "--set=dtype=float32"
SEEDS = [3, 4]


def stock_images(folder: Path, steps: int = 4) -> torch.Tensor:
    generators = [torch.Generator().manual_seed(seed) for seed in SEEDS]
    pipe = DDIMPipeline.from_pretrained(folder)
    images = pipe(len(SEEDS), generators, num_inference_steps=steps, output_type="np").images
    return torch.from_numpy(images).permute(0, 3, 1, 2)


def latents(model) -> torch.Tensor:
    return model.latents([""] * len(SEEDS), SEEDS)
