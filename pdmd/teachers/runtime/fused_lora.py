"""Lets the small output of a young LoRA adapter reach the network's output in bfloat16.

PEFT adds the adapter's output to that of the base layer, which is rounded already. The sum is rounded back to the same
number unless the adapter adds half a step of bfloat16. Here the adapter's output enters the base layer's matrix
product, which sums in float32 and rounds once (reports/lora). An output far below the layer's bias is still partly
lost, and convolutions are not fused.
"""

from __future__ import annotations

from typing import Any

import torch
from peft.tuners.lora import Linear
from torch import Tensor, nn
from torch.nn.functional import linear

from pdmd.teachers.runtime.lora import Adapted, layers_of, product

#: A merged adapter counts as lost in bfloat16 if less than this share of it survives rounding.
MIN_SURVIVING_SHARE = 0.85


class FusedLinear(Linear):
    """PEFT's linear layer for pdmd's adapters: at most one is active, and none has dropout or a bias."""

    def forward(self, x: Tensor, *args: Any, **kwargs: Any) -> Tensor:
        if x.dtype == torch.float32 and not torch.is_autocast_enabled(x.device.type):
            return super().forward(x, *args, **kwargs)  # nothing is rounded away, and a seed keeps its sample
        base: Any = self.base_layer
        name = self.active_adapters[0] if self.active_adapters else ""
        if name not in self.lora_A:  # no adapter is active, or the active adapter does not cover this layer
            return base(x)
        rows = x.reshape(-1, x.shape[-1])
        lora_b: Any = self.lora_B[name]
        adapter_output_and_bias = linear(self.lora_A[name](rows) * self.scaling[name], lora_b.weight, base.bias)
        return torch.addmm(adapter_output_and_bias, rows, base.weight.T).view(*x.shape[:-1], -1)


def fuse_adapters(base: nn.Module) -> None:
    """From now on, the adapters on this network's linear layers are added before rounding."""
    for layer in layers_of(base).values():
        if type(layer) is Linear and type(layer.base_layer) is nn.Linear:
            layer.__class__ = FusedLinear


@torch.no_grad()
def is_rounded_away(net: Adapted) -> bool:
    """Whether autocast would lose much of this adapter once it is merged into float32 weights, judging by its last
    layer. That happens to a young adapter on weights that were stored in bfloat16."""
    path = net.paths[-1]
    weight = layers_of(net.base)[path].base_layer.weight
    change = product(*net.factors()[path]).to(weight.device)
    surviving = (weight + change).bfloat16().float() - weight.bfloat16().float()
    return bool((surviving * change).sum() < MIN_SURVIVING_SHARE * change.square().sum())
