"""The exponential moving average (EMA) of the student's weights. A phase ends with the EMA in place of its weights."""

from __future__ import annotations

from torch import Tensor, nn

#: The average of each parameter, by the parameter's name.
Ema = dict[str, Tensor]


def start_ema(net: nn.Module) -> Ema:
    return {name: parameter.detach().clone() for name, parameter in net.named_parameters()}


def update_ema(ema: Ema, net: nn.Module, decay: float) -> None:
    """ema <- decay * ema + (1 - decay) * weights, in place."""
    for name, average in ema.items():
        average.lerp_(net.get_parameter(name).data, 1 - decay)


def swap_ema(ema: Ema, net: nn.Module) -> None:
    """Exchange the network's weights and their averages, in place."""
    for name, average in ema.items():
        weights = net.get_parameter(name).data
        latest = weights.clone()
        weights.copy_(average)
        average.copy_(latest)
