"""Trains tests/support/tiny_sd: a tiny Stable Diffusion pipeline that makes images of the built-in world.

    python -m tests.scripts.train_tiny_sd FOLDER

It has the pipeline class, the noise schedule and the scheduler of SD 1.5, and its U-Net predicts noise. So it shows
whether the recipe for such teachers makes a student learn. It takes about 20 minutes of one CPU core with bfloat16.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pdmd  # noqa: F401  # isort: skip  # diffusers needs it for torchvision

import numpy as np
import torch
from diffusers import AutoencoderTiny, DDPMScheduler, PNDMScheduler, StableDiffusionPipeline, UNet2DConditionModel
from torch import Tensor, nn
from torch.nn.functional import mse_loss
from transformers import CLIPTextConfig, CLIPTextModel

from pdmd.sprites import grammar, world
from pdmd.teachers.students.model_card import remove_private_path
from tests.support.tiny_pipelines import build_tokenizer

IMAGES, CHANNELS, TEXT_WIDTH = 20_000, 8, 64
AUTOENCODER_UPDATES, AUTOENCODER_BATCH = 2500, 12
UNET_UPDATES, UNET_BATCH = 3000, 48
#: The share of prompts that are dropped, so that guidance has an unconditional model.
DROPOUT = 0.1
SCHEDULE = {"beta_start": 0.00085, "beta_end": 0.012, "beta_schedule": "scaled_linear", "steps_offset": 1}
SETTINGS = {"domain": "sprites", "guidance": 3.0, "steps": 40}


class Muon(torch.optim.Optimizer):
    """Momentum whose update is orthogonalised (Jordan et al., 2024). torch's own class takes no convolutions."""

    def __init__(self, weights: list[nn.Parameter], lr: float) -> None:
        super().__init__(weights, {"lr": lr})

    @torch.no_grad()
    def step(self) -> None:
        (group,) = self.param_groups
        for weight in group["params"]:
            momentum = self.state[weight].setdefault("momentum", torch.zeros_like(weight)).lerp_(weight.grad, 0.1)
            update = orthogonalised(weight.grad.lerp(momentum, 0.9).flatten(1))
            weight -= group["lr"] * 0.2 * max(update.shape) ** 0.5 * update.reshape(weight.shape)


def orthogonalised(matrix: Tensor) -> Tensor:
    """The matrix with singular values near 1, by four Newton-Schulz iterations."""
    if len(matrix) > matrix.shape[1]:
        return orthogonalised(matrix.T).T
    x = (matrix / (matrix.norm() + 1e-12)).bfloat16()
    for _ in range(4):
        gram = x @ x.T
        x = 3.4445 * x + (2.0315 * gram @ gram - 4.775 * gram) @ x
    return x.float()


def descend(net: nn.Module, losses: Iterator[Tensor], updates: int, lr: float) -> None:
    """Train on these losses, with a learning rate that warms up and then decays to zero."""
    matrices = [p for p in net.parameters() if p.ndim > 1 and min(p.shape[:2]) >= 16]
    others = [p for p in net.parameters() if p.ndim == 1 or min(p.shape[:2]) < 16]
    optimizers = Muon(matrices, lr), torch.optim.Adam(others, lr, betas=(0.9, 0.99), fused=True)
    for update in range(updates):
        with torch.autocast("cpu", torch.bfloat16):
            loss = next(losses)
        net.zero_grad()
        loss.backward()
        for optimizer in optimizers:
            optimizer.param_groups[0]["lr"] = lr * min((update + 1) / 50, 1 - update / updates)
            optimizer.step()
        if update % 100 == 0:
            print(f"{type(net).__name__}: update {update} of {updates}, loss {loss.item():.4f}", flush=True)


def as_input(pixels: Tensor) -> Tensor:
    """Images uint8 (n, H, W, 3) as (n, 3, H, W) in [-1, 1]."""
    return pixels.permute(0, 3, 1, 2) / 127.5 - 1


def train_autoencoder(pixels: Tensor) -> tuple[AutoencoderTiny, Tensor]:
    """An autoencoder, and the images' latents with unit variance."""
    widths = (32,) * 4
    vae = AutoencoderTiny(
        encoder_block_out_channels=widths, decoder_block_out_channels=widths, latent_channels=CHANNELS,
        num_encoder_blocks=(0, 0, 1, 1), num_decoder_blocks=(2, 2, 0, 0), act_fn="silu",
    )  # fmt: skip

    def losses() -> Iterator[Tensor]:
        while True:
            images = as_input(pixels[torch.randint(IMAGES, (AUTOENCODER_BATCH,))])
            latents = vae.encoder(images).float()
            noisy = latents + 0.05 * torch.randn_like(latents)  # the decoder has to bear the errors of a small U-Net
            yield mse_loss(vae.decoder(noisy).float(), images) + 2e-3 * latents.pow(2).mean()

    descend(vae, losses(), AUTOENCODER_UPDATES, 3e-3)
    with torch.no_grad(), torch.autocast("cpu", torch.bfloat16):
        latents = torch.cat([vae.encoder(as_input(batch)).float() for batch in pixels.split(50)])
    vae.register_to_config(scaling_factor=1 / float(latents.std()))
    return vae, latents * vae.config.scaling_factor


def train_unet(latents: Tensor, tokens: Tensor, no_prompt: Tensor) -> tuple[UNet2DConditionModel, CLIPTextModel]:
    """A U-Net and its text encoder. Like SDXL's U-Net, it has no attention at its highest resolution."""
    text = CLIPTextConfig(
        vocab_size=len(build_tokenizer()), hidden_size=TEXT_WIDTH, intermediate_size=128, num_hidden_layers=1,
        num_attention_heads=2, max_position_embeddings=tokens.shape[1], pad_token_id=0, bos_token_id=1, eos_token_id=2,
    )  # fmt: skip
    encoder = CLIPTextModel(text)
    unet = UNet2DConditionModel(
        sample_size=8, in_channels=CHANNELS, out_channels=CHANNELS, block_out_channels=(48, 64), layers_per_block=1,
        down_block_types=("DownBlock2D", "CrossAttnDownBlock2D"), up_block_types=("CrossAttnUpBlock2D", "UpBlock2D"),
        cross_attention_dim=TEXT_WIDTH, attention_head_dim=2, norm_num_groups=4,
    )  # fmt: skip
    schedule = DDPMScheduler(**SCHEDULE)

    def losses() -> Iterator[Tensor]:
        while True:
            rows, timesteps = torch.randint(IMAGES, (UNET_BATCH,)), torch.randint(1000, (UNET_BATCH,))
            prompts = torch.where(torch.rand(UNET_BATCH, 1) < DROPOUT, no_prompt, tokens[rows])
            noise = torch.randn_like(latents[rows])
            predicted = unet(schedule.add_noise(latents[rows], noise, timesteps), timesteps, encoder(prompts)[0]).sample
            errors = (predicted.float() - noise).pow(2).mean((1, 2, 3))
            weights = (1 / schedule.alphas_cumprod[timesteps]).clamp(max=30)  # the layout is decided at high noise
            yield (weights * errors).mean()

    descend(nn.ModuleList([unet, encoder]), losses(), UNET_UPDATES, 3e-3)
    return unet, encoder


def main(folder: Path) -> None:
    torch.manual_seed(0)
    pairs, tokenizer = grammar.training_pairs(IMAGES, seed=0, image=True), build_tokenizer()
    pixels = torch.from_numpy(np.stack([world.render(scene, 1)[0] for _, scene in pairs]))
    tokens = tokenizer(["", *(text for text, _ in pairs)], padding="max_length", return_tensors="pt").input_ids
    vae, latents = train_autoencoder(pixels)
    unet, encoder = train_unet(latents, tokens[1:], tokens[0])
    scheduler = PNDMScheduler(**SCHEDULE, skip_prk_steps=True)
    parts = vae.half(), encoder.half(), tokenizer, unet.half(), scheduler
    StableDiffusionPipeline(*parts, None, None, requires_safety_checker=False).save_pretrained(folder)
    for config in folder.glob("*/*config.json"):
        remove_private_path(config)
    (folder / "pdmd.json").write_text(json.dumps(SETTINGS, indent=1) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
