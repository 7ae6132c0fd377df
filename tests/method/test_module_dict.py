"""A user's network may be an nn.ModuleDict of layers. Version 0.5.0 took every ModuleDict for several experts."""

from dataclasses import replace

import pytest
import torch
from torch import nn

from pdmd.plan import phased
from pdmd.rollout import Experts, network_of, rollout

PHASE = phased().phases[0]


@pytest.mark.parametrize("names", [("inner", "outer"), ("0", "1")])
@pytest.mark.parametrize("width", [2, 8])
def test_a_module_dict_of_layers_is_one_network(names: tuple[str, str], width: int) -> None:
    layers = nn.Linear(2, width), nn.Linear(width, 2)
    x = torch.randn(4, 2, generator=torch.Generator().manual_seed(0))
    by_name = nn.ModuleDict(dict(zip(names, layers, strict=True)))
    sample = rollout(lambda net, x, *_: net[names[1]](net[names[0]](x)), by_name, PHASE, x, None, PHASE.steps)
    expected = rollout(lambda net, x, *_: net(x), nn.Sequential(*layers), PHASE, x, None, PHASE.steps)
    assert torch.equal(sample.x_s, expected.x_s)


def test_experts_take_their_own_steps() -> None:
    nets = {"0": nn.Identity(), "1": nn.Identity()}
    for experts in Experts(nets), nn.ModuleDict(nets):
        assert network_of(experts, replace(PHASE, expert=1), 0) is nets["1"]
        assert [network_of(experts, replace(PHASE, boundary=1), step) for step in (0, 1)] == [*nets.values()]


@pytest.mark.parametrize("same_shapes", [True, False])
def test_each_phase_takes_its_expert_from_a_plain_module_dict(same_shapes: bool) -> None:
    experts, x = nn.ModuleDict({"0": nn.Linear(2, 2), "1": nn.Linear(2, 2, bias=same_shapes)}), torch.ones(1, 2)
    for phase, expert in zip(phased().phases, experts.values(), strict=True):
        sample = rollout(lambda net, x, *_: net(x), experts, phase, x, None, phase.steps)
        expected = rollout(lambda net, x, *_: net(x), expert, phase, x, None, phase.steps)
        assert torch.equal(sample.x_s, expected.x_s)
