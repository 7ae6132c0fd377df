"""Keeps the small output of a LoRA adapter from being rounded away in bfloat16. That output is small early in training.

PEFT adds the adapter's output to the base layer's output, which has been rounded to bfloat16 already. Unless the
adapter adds at least half the distance between two bfloat16 numbers, the sum is rounded back to the same number, and
the adapter has no effect.

`FusedLinear` instead passes the adapter's output into the base layer's matrix product, which sums in float32 and rounds
only once (reports/lora). An output far below the layer's bias is still partly lost, and convolutions are not fused.

An adapter that is merged into the weights can be rounded away too. `is_rounded_away` detects that.
"""

from typing import Any

import torch
from peft.tuners.lora import Linear
from torch import Tensor, nn
from torch.nn.functional import linear

from pdmd.teachers.runtime.lora import Adapted, Factors, layers_of, product

#: A merged adapter counts as lost in bfloat16 if less than this share of it survives rounding.
MIN_SURVIVING_SHARE = 0.85


class FusedLinear(Linear):
    """PEFT's LoRA layer, changed to add the adapter's output before rounding.

    It handles only pdmd's adapters: at most one is active, and none has dropout or a bias.
    """

    def forward(self, x: Tensor, *args: Any, **kwargs: Any) -> Tensor:
        if x.dtype == torch.float32 and not torch.is_autocast_enabled(x.device.type):
            # float32 rounds nothing away. PEFT's order of operations is kept, so that a seed keeps its sample.
            return super().forward(x, *args, **kwargs)
        base: Any = self.base_layer
        name = self.active_adapters[0] if self.active_adapters else ""
        if name not in self.lora_A:  # no adapter is active, or the active adapter does not cover this layer
            return base(x)
        rows = x.reshape(-1, x.shape[-1])
        lora_b: Any = self.lora_B[name]
        adapter_output_and_bias = linear(self.lora_A[name](rows) * self.scaling[name], lora_b.weight, base.bias)
        return torch.addmm(adapter_output_and_bias, rows, base.weight.T).view(*x.shape[:-1], -1)


def fuse_adapters(base: nn.Module) -> None:
    """Turn the linear LoRA layers of a network into `FusedLinear` layers, in place."""
    for layer in layers_of(base).values():
        if type(layer) is Linear and type(layer.base_layer) is nn.Linear:
            layer.__class__ = FusedLinear


@torch.no_grad()
def is_rounded_away(net: Adapted) -> bool:
    """Return whether autocast would lose much of this adapter once it is merged into float32 weights.

    That happens to a briefly trained adapter on weights that were stored in bfloat16. Its change is so small that
    autocast rounds the merged weights back to the old ones.

    Only the last adapted layer is examined. The share that survives is the projection of the change after rounding onto
    the true change.
    """
    path = net.paths[-1]
    weight = layers_of(net.base)[path].base_layer.weight
    change = product(*net.factors()[path]).to(weight.device)
    return _loses_much(weight, change)


@torch.no_grad()
def is_merge_rounded_away(net: nn.Module, factors: Factors) -> bool:
    """Return the same as `is_rounded_away`, for `factors` that have been merged into the network already."""
    if not factors:
        return False
    path = next(reversed(factors))
    weight: Any = net.get_submodule(path).weight  # PEFT's layer hands on the weight of its base layer
    change = product(*factors[path]).to(weight.device)
    return _loses_much(weight - change, change)


def _loses_much(weight: Tensor, change: Tensor) -> bool:
    """Return whether rounding weight + change to bfloat16 keeps less than MIN_SURVIVING_SHARE of the change."""
    surviving = (weight + change).bfloat16().float() - weight.bfloat16().float()
    return bool((surviving * change).sum() < MIN_SURVIVING_SHARE * change.square().sum())
