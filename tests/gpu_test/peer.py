"""Runs the passes of a training update with the Wan network of LightX2V, which the authors of Phased DMD train.

That code is no part of pdmd. `--lightx2v` names a checkout of https://github.com/ModelTC/LightX2V, and commit 70da275e6
is known to work.
"""

import importlib
import sys
from collections.abc import Callable
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

import torch
from peft import LoraConfig, inject_adapter_in_model
from torch import Tensor, nn

PACKAGE = "lightx2v_train"
MODEL_MODULE = f"{PACKAGE}.model_zoo.native.wan.modules.model"
#: The layers that pdmd adapts too, by LightX2V's names.
ADAPTED_LAYERS = ["q", "k", "v", "o", "ffn.0", "ffn.2"]
PROMPT_TOKENS = 64


def peer_updates(checkout: Path, config: Any, x: Tensor, rank: int) -> Callable[[], None]:
    """Return a function that makes the passes of one critic update and one student update on the latent x (C, F, H, W).

    The networks have the sizes in diffusers' `config`. They run as LightX2V trains them: in bfloat16, with gradient
    checkpointing, and with a LoRA of this `rank` for the student and another for the critic.
    """
    wan_model = _import_model(checkout)

    def network(is_trained: bool) -> nn.Module:
        with x.device:
            net = wan_model(
                dim=config.num_attention_heads * config.attention_head_dim,
                ffn_dim=config.ffn_dim,
                num_heads=config.num_attention_heads,
                num_layers=config.num_layers,
                text_dim=config.text_dim,
                in_dim=len(x),
                out_dim=len(x),
            )
        nn.init.normal_(net.head.head.weight, std=0.02)  # it starts at zero, which would make all gradients zero
        net.positional_dtype, net.gradient_checkpointing = torch.float64, True
        net.requires_grad_(False)
        if is_trained:
            inject_adapter_in_model(LoraConfig(r=rank, lora_alpha=rank, target_modules=ADAPTED_LAYERS), net)
        return net.to(x.device, torch.bfloat16)

    teacher, student, critic = network(is_trained=False), network(is_trained=True), network(is_trained=True)
    x = x.bfloat16()
    prompt = torch.randn(PROMPT_TOKENS, config.text_dim, device=x.device, dtype=x.dtype)
    timestep = torch.full((1,), 900.0, device=x.device)

    def velocity(net: nn.Module) -> Tensor:
        with torch.autocast(x.device.type, torch.bfloat16):
            return net([x], t=timestep, context=[prompt], seq_len=x[0].numel() // 4)[0]

    def updates() -> None:
        with torch.no_grad():
            for net in student, student, student, teacher, teacher, critic:
                velocity(net)
        for net in critic, student:
            velocity(net).float().pow(2).mean().backward()

    return updates


def _import_model(checkout: Path) -> Any:
    """Return LightX2V's class WanModel. Its packages' __init__ files are skipped, since they need its whole stack."""
    for name in f"{PACKAGE}.runtime.ops", MODEL_MODULE.rpartition(".")[0]:
        parts = name.split(".")
        for depth in range(1, len(parts) + 1):
            package = ModuleType(".".join(parts[:depth]))
            package.__path__ = [str(checkout.joinpath(PACKAGE, *parts[:depth]))]
            sys.modules[package.__name__] = package
    sys.modules[f"{PACKAGE}.runtime.sequence_parallel"] = SimpleNamespace(  # as it behaves on a single GPU
        is_sequence_parallel_enabled=lambda: False,
        all_gather_sequence=lambda x, dim: x,
        shrink_sequence=lambda x, dim: x,
        all_to_all_4d=None,
    )
    return importlib.import_module(MODEL_MODULE).WanModel
