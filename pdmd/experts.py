"""Selects the expert that takes a step of a phase.

Usually a phase has one expert, and the argument `expert` is simply that network. If several experts train together, it
is an `Experts`. A user may also pass a plain nn.ModuleDict, which can hold either experts or one network's layers.

There are two rules to tell these apart, and both are needed. `velocity_at` tries the dict as one network,
because shapes can mislead: layers may have equal shapes, and experts may have different ones. `network_of` is not given
a function to try, so it has to go by the shapes.
"""

from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.plan import Phase
from pdmd.protocol import Cond

#: (network, x_t (n, ...), t (n,), condition) -> velocity (n, ...), float32.
Velocity = Callable[[nn.Module, Tensor, Tensor, Any], Tensor]


class Experts(nn.ModuleDict):
    """Experts that train together, by index: {"0": ..., "1": ...}."""


def network_of(expert: nn.Module, phase: Phase, step: int) -> nn.Module:
    """Return the network that takes a step of the phase: a member of `expert` if it holds several, or else `expert`."""
    index = str(phase.experts[step])
    if isinstance(expert, Experts):
        return expert[index]
    if isinstance(expert, nn.ModuleDict) and _holds_experts(expert, phase):
        return expert[index]
    return expert


def _holds_experts(modules: nn.ModuleDict, phase: Phase) -> bool:
    """Return whether a user's ModuleDict holds the phase's experts, and not the layers of a single network.

    Its keys must include the experts' indices. That is enough if the phase has a boundary, and so needs two experts.
    Otherwise its members must also have the same shapes, and it must have no `forward` of its own.
    """
    if not all(str(index) in modules for index in phase.experts):
        return False
    if phase.boundary:
        return True
    has_forward = type(modules).forward is not nn.Module.forward
    are_copies = len({_shapes(net) for net in modules.values()}) == 1
    return are_copies and not has_forward


def _shapes(net: nn.Module) -> tuple[torch.Size, ...]:
    return tuple(parameter.shape for parameter in net.parameters())


def velocity_at(velocity: Velocity, expert: nn.Module, phase: Phase, step: int, x: Tensor, cond: Cond) -> Tensor:
    """Return the student's velocity (n, ...) at the samples x (n, ...), at the start of a step of the phase."""
    t = x.new_full((len(x),), phase.times[step])
    index = str(phase.experts[step])
    if type(expert) is not nn.ModuleDict or phase.boundary or index not in expert:  # the usual case
        return velocity(network_of(expert, phase, step), x, t, cond)
    # A plain ModuleDict with numbered members may hold layers or experts. First try the whole dict as one network. If
    # `velocity` fails on that, the members are taken for experts.
    try:
        return velocity(expert, x, t, cond)
    except NotImplementedError, AttributeError, KeyError, TypeError:
        return velocity(expert[index], x, t, cond)
