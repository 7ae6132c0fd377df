"""Do few-step students lose the diversity of single images? By reports/paper/protocol-image-search.md.

python -m tests.scripts.image_diversity [--fetch] [--weights lpips_trunk=FILE] [--runs DIR]
"""

from __future__ import annotations

import argparse
import json
from copy import deepcopy
from dataclasses import replace
from itertools import product
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from safetensors.torch import load_file, save_file
from torch import Tensor, nn
from torch.nn.functional import one_hot

import pdmd
from pdmd.benchmark import features
from pdmd.benchmark.metrics.common.arithmetic import pair_mean
from pdmd.config import make_config
from pdmd.io.files import named_files
from pdmd.pans import decoder, teacher
from pdmd.pans.grammar import SCENE_FACTORS
from pdmd.pans.world import CELLS, CODE_HEIGHT, FRAMES, SCENE_SIZES, path_and_blur, spot
from pdmd.sample import load_model
from pdmd.trainer import Trainer

SHAPE = (2, CELLS)  # the camera's position, and the scene's code
HEIGHT = 2.0  # of the code
PROMPTS = [f"{season} {time}" for season, time in product(SCENE_FACTORS["season"], SCENE_FACTORS["time"])]
TYPICAL_SHARE = 0.4


class Adapted(nn.Module):
    """A linear layer with a LoRA adapter of rank 2, which pdmd does not add to a user's module."""

    def __init__(self, layer: nn.Linear) -> None:
        super().__init__()
        self.layer = layer
        self.lora_down = nn.Parameter(torch.randn(layer.in_features, 2) / layer.in_features**0.5)
        self.lora_up = nn.Parameter(torch.zeros(2, layer.out_features))

    def forward(self, x: Tensor) -> Tensor:
        return self.layer(x) + x @ self.lora_down @ self.lora_up


def with_adapters(net: nn.Module) -> nn.Module:
    for name, child in net.named_children():
        setattr(net, name, Adapted(child) if isinstance(child, nn.Linear) else with_adapters(child))
    return net


class OnlyAdapters(Trainer):
    def make_optimizer(self, role, net, lr):
        if role == "student":
            net = nn.ParameterList(weights for name, weights in net.named_parameters() if "lora_" in name)
        return super().make_optimizer(role, net, lr)


SETTINGS = {
    "recipe": {},
    "cfg-8": {"guidance": 8.0},
    "lora": {"trainer": OnlyAdapters, "lr": 2e-3},
    "paper-weight": {"weight": "paper"},
    "long": {"length": 4},
}


class Mlp(teacher.Mlp):
    def __init__(self) -> None:
        super().__init__()
        self.embed, self.head = nn.Linear(2 * CELLS, 128), nn.Linear(128, 2 * CELLS)


def true_latents(n: int, rng: torch.Generator) -> Tensor:
    land, sky, season, time = (torch.randint(size, (n,), generator=rng) for size in SCENE_SIZES)
    is_typical = torch.rand(n, generator=rng) < (5 * TYPICAL_SHARE - 1) / 4
    factors = torch.where(is_typical, season, land), sky, season, time
    return perfect(CELLS * torch.rand(n, generator=rng), factors)


def perfect(position: Tensor, factors) -> Tensor:
    code = torch.cat([one_hot(factor, size) for factor, size in zip(factors, SCENE_SIZES, strict=True)], dim=1)
    return torch.stack([spot(position), HEIGHT * code], dim=1)


def as_clips(x: Tensor) -> Tensor:
    return torch.cat([x[:, :1].expand(-1, FRAMES, -1), x[:, 1:] * CODE_HEIGHT / HEIGHT], dim=1)


def factors_of(x: Tensor) -> list[Tensor]:
    return [code.argmax(1) for code in x[:, 1].split(SCENE_SIZES, dim=1)]


def to_pixels(x: Tensor) -> Tensor:
    return decoder.decode(as_clips(x))[:, :, 0]


def trained_teacher(file: Path) -> pdmd.FlowModel:
    torch.manual_seed(0)
    net, rng = Mlp(), torch.Generator().manual_seed(0)
    if not file.exists():
        optimizer = torch.optim.Adam(net.parameters(), fused=True)
        schedule = torch.optim.lr_scheduler.OneCycleLR(optimizer, teacher.LEARNING_RATE, total_steps=teacher.UPDATES)
        for _ in range(teacher.UPDATES):
            x0 = true_latents(teacher.BATCH, rng)
            cond = torch.zeros(len(x0), len(teacher.WORDS))
            cond[:, 8:16] = x0[:, 1, 8:] / HEIGHT * (torch.rand(len(x0), 1, generator=rng) > teacher.EMPTY_SHARE)
            eps = torch.randn(x0.shape, generator=rng)
            t = teacher.MIN_T + (1 - teacher.MIN_T) * torch.rand(len(x0), generator=rng)
            level = t.view(-1, 1, 1)
            loss = (level * (net(torch.lerp(x0, eps, level), t, cond) - (eps - x0)) ** 2).mean()
            optimizer.zero_grad()
            loss.backward()
            optimizer.step()
            schedule.step()
        file.parent.mkdir(parents=True, exist_ok=True)
        save_file(net.state_dict(), file)
    net.load_state_dict(load_file(file))
    return pdmd.FlowModel(
        net, SHAPE, prompts=PROMPTS, condition=teacher.condition, to_pixels=to_pixels, guidance=3.0, name="stills"
    )


def images(x: Tensor) -> np.ndarray:
    return (255 * to_pixels(x)).round().byte().permute(0, 2, 3, 1).numpy()


def measure(model, lpips, sheet: Path, seed: int = 0) -> dict[str, float]:
    by_prompt, rows = [], []
    for number, prompt in enumerate(PROMPTS):
        first = 100_000 * seed + 512 * number
        x = model.latents([prompt] * 512, range(first, first + 512))
        land, sky, season, time = factors = factors_of(x)
        nearest = perfect(path_and_blur(x[:, :1])[0][:, 0], factors)
        shares = (3 * land + sky).bincount() / len(x)
        rows.append(np.hstack(list(images(x[:16]))))
        values = {
            "lpips": pair_mean(lpips.distances(images(x[:16]))),
            "lpips_without_blur": pair_mean(lpips.distances(images(nearest[:16]))),
            "landscapes": float(torch.special.entr(shares).sum().exp()),
            "fidelity": float((4 * season + time == number).float().mean()),
            "blur": float((x - nearest).square().mean((1, 2)).sqrt().mean()),
        }
        by_prompt.append(values)
    Image.fromarray(np.vstack(rows[::5])).save(sheet)
    return {key: float(np.mean([values[key] for values in by_prompt])) for key in by_prompt[0]}


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--runs", type=Path, default=Path("runs/image-diversity"))
    parser.add_argument("--weights", action="append", default=[], metavar="NAME=PATH")
    chosen = parser.parse_args()
    lpips = features.load("lpips_trunk", named_files("--weights", chosen.weights))
    stills = trained_teacher(chosen.runs / "teacher.safetensors")
    for name, settings in SETTINGS.items():
        settings = dict(settings)
        guided, length = replace(stills, guidance=settings.pop("guidance", 3.0)), settings.pop("length", 1)
        if name == "lora":
            torch.manual_seed(0)
            guided = replace(guided, net=with_adapters(deepcopy(guided.net)))
        if name in ("recipe", "cfg-8"):
            print(name, "teacher", json.dumps(measure(load_model(guided), lpips, chosen.runs / f"{name}-teacher.png")))
        for method in "few-step", "sgts":
            updates = length * make_config(method, "pans", None, ()).generator_steps
            out = chosen.runs / f"{name}-{method}"
            student = pdmd.distill(
                guided, method, out=out, recipe="pans", quiet=True, probe_every=0, generator_steps=updates, **settings
            )
            print(name, method, json.dumps(measure(student, lpips, out.with_suffix(".png"))))
