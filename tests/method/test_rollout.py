"""Backward simulation: which step runs, and which carries gradient."""

import pytest
import torch
from torch import nn

from pdmd.draw import draw_stop
from pdmd.flow import euler
from pdmd.plan import dmd, few_step, phased, sgts, stepwise, tdm
from pdmd.rollout import jumps, rollout, simulate
from tests.support.random_tensors import normal

GRID = few_step().grid


class PerStep(nn.Module):
    """v = gain_i x + bias_i, its own parameters for each step of the grid."""

    def __init__(self, scale: float = 1.0) -> None:
        super().__init__()
        self.gain = nn.Parameter(scale * torch.linspace(0.1, 0.4, 4))
        self.bias = nn.Parameter(scale * torch.linspace(-1, 1, 4))

    def forward(self, x: torch.Tensor, t: torch.Tensor) -> torch.Tensor:
        i = min(range(4), key=lambda k: abs(GRID[k] - float(t[0])))
        assert GRID[i] == pytest.approx(float(t[0]))
        return self.gain[i] * x + self.bias[i]


def velocity(net: nn.Module, x: torch.Tensor, t: torch.Tensor, cond: torch.Tensor) -> torch.Tensor:
    assert t.shape == (len(x),)
    return net(x, t)


COND = torch.zeros(8, 1, 1)


def steps_with_gradient(phase, stop: int, x: torch.Tensor) -> set[int]:
    net = PerStep()
    rollout(velocity, net, phase, x, COND, stop).x_s.pow(2).sum().backward()
    assert torch.equal(net.gain.grad != 0, net.bias.grad != 0)
    return {i for i in range(4) if net.bias.grad[i] != 0}


@pytest.mark.parametrize(
    ("phase", "stop", "carry"),
    [
        *((sgts().phases[0], stop, {stop - 1}) for stop in (1, 2, 3, 4)),  # the jump alone
        *((phased().phases[1], stop, {1 + stop}) for stop in (1, 2)),
        (few_step().phases[0], 4, {0, 1, 2, 3}),
        *((phase, 1, {k}) for k, phase in enumerate(tdm().phases)),
    ],
)
def test_the_steps_that_carry_gradient(phase, stop, carry):
    assert steps_with_gradient(phase, stop, normal(8, 3)) == carry
    assert torch.is_grad_enabled()


def test_stepwise_carries_gradient_through_each_step_but_not_through_the_next_ones():
    """The same samples as with the full graph. Each step jumps to the end from a given input."""
    net, (phase,), x = PerStep(), stepwise().phases, normal(8, 3)
    sample = rollout(velocity, net, phase, x, COND, phase.steps)
    torch.testing.assert_close(sample.x_s, rollout(velocity, net, few_step().phases[0], x, COND, 4).x_s.detach())
    assert not sample.x_s.requires_grad
    for k, jump in enumerate(jumps(velocity, net, phase, sample, COND)):
        before = sample.inputs[k]
        torch.testing.assert_close(jump, before - GRID[k] * (net.gain[k] * before + net.bias[k]))
        net.zero_grad()
        jump.sum().backward()
        assert net.gain.grad[k] == pytest.approx(float(-GRID[k] * before.sum()), rel=1e-4)
        assert int((net.gain.grad != 0).sum()) == 1
    torch.testing.assert_close(jump, sample.x_s)


def test_x0_never_carries_gradient_and_no_grad_gives_none():
    (phase,) = few_step().phases
    assert not rollout(velocity, PerStep(), phase, normal(8, 3), COND, 4).x0.requires_grad
    with torch.no_grad():
        assert not rollout(velocity, PerStep(), phase, normal(8, 3), COND, 4).x_s.requires_grad


def test_stop_is_the_number_of_steps_without_random_stops():
    generator = torch.Generator().manual_seed(0)
    before = generator.get_state()
    for plan in (dmd(), few_step(), tdm(), phased(random_stop=False)):
        for phase in plan.phases:
            assert draw_stop(phase, generator) == phase.steps
    assert torch.equal(generator.get_state(), before)


@pytest.mark.parametrize(
    "plan",
    [few_step(), sgts(), phased(), phased(phases=4), tdm()],
    ids=["few-step", "sgts", "phased", "phased-4", "tdm"],
)
def test_simulate_is_composed_euler_by_the_phases_experts(plan):
    experts = [PerStep(1.0 + k) for k in range(4)]
    x = normal(8, 3)
    got = simulate(velocity, experts, plan.phases, x, COND)
    assert not got.requires_grad
    with torch.no_grad():
        for k, i in enumerate(plan.experts):
            t = torch.full((len(x),), GRID[k])
            x = euler(x, experts[i](x, t), GRID[k], GRID[k + 1])
    torch.testing.assert_close(got, x)
