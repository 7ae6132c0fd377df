"""One training step of any method, and short trainings on the mixture, which knows the truth."""

import json
from dataclasses import replace

import pytest
import torch
from torch import Tensor, nn

from pdmd.config import make_config
from pdmd.draw import Batch, draw, draw_noise, draw_t
from pdmd.flow import score_from_velocity, shift_time
from pdmd.plan import METHODS, Phase, Plan, stepwise, trajectory
from pdmd.regression import along_path
from pdmd.rollout import jumps, rollout, simulate
from pdmd.step import fresh_samples, sample_student, update_critic, update_student
from pdmd.teachers.families.mixture import MLP, Mixture, Modes
from pdmd.train.preparation import prepare
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.trainees import Nets, Trainee
from tests.support.random_tensors import rng

TEACHER = Mixture()
BATCH, STEPS, LR, FAKE_LR = 256, 100, 1e-3, 2e-3
COND = TEACHER.encode([""] * BATCH)


def train_critic(nets: Nets, plan: Plan, phase: Phase, batch: Batch) -> None:
    update_critic(nets, plan, phase, fresh_samples(nets, plan, phase, batch))


def trainee(net: nn.Module, lr: float) -> Trainee:
    return Trainee(net, torch.optim.AdamW(net.parameters(), lr, betas=(0.0, 0.999), weight_decay=0.0))


def distil(plan: Plan, steps: int) -> list[nn.Module]:
    """Experts after `steps` student updates shared evenly by the stages: the loop at its barest."""
    g = rng(0)
    experts = [TEACHER.network() for _ in range(max(plan.experts) + 1)]
    for stage in plan.stages:
        expert = trainee(experts[stage[0].expert], LR)
        fake = trainee(TEACHER.network(), FAKE_LR)
        for _ in range(steps // len(plan.stages)):
            phase = stage[int(torch.randint(len(stage), (), generator=g))]
            before = plan.phases[: plan.phases.index(phase)]

            def batch(before: tuple = before, phase: Phase = phase) -> Batch:
                z = draw_noise(torch.empty(BATCH, 2), g)
                return draw(plan, phase, simulate(TEACHER.velocity, experts, before, z, COND), COND, g)

            for _ in range(plan.fits):
                train_critic(Nets(TEACHER, expert, fake), plan, phase, batch())
            update_student(Nets(TEACHER, expert, fake), plan, phase, batch())
    return experts


def sampled(plan: Plan, experts: list[nn.Module], n: int = 8000) -> Modes:
    z = torch.randn(n, 2, generator=rng(99))
    return TEACHER.measure(simulate(TEACHER.velocity, experts, plan.phases, z, TEACHER.encode([""] * n)))


def test_both_updates_add_noise_from_the_end_of_the_phase():
    """That is the paper's central idea. Noise from 0 still trains a good toy student, so no benchmark would notice."""
    plan = METHODS["phased"]()
    phase, seen = plan.phases[0], []
    student, critic = trainee(TEACHER.network(), LR), trainee(TEACHER.network(), FAKE_LR)
    critic.net.register_forward_pre_hook(lambda net, inputs: seen.append(inputs[0].detach()))
    nets = Nets(TEACHER, student, critic)
    batch = replace(draw(plan, phase, draw_noise(torch.empty(BATCH, 2), rng(0)), COND, rng(1)), stop=phase.steps)
    with torch.no_grad():
        x_s = sample_student(nets, phase, batch, phase.steps).x_s
    train_critic(nets, plan, phase, batch)
    update_student(nets, plan, phase, batch)

    # The forward process from s to t, for x_t = (1 - t) x0 + t eps.
    s, t = phase.end, batch.t[:, None]
    assert s > 0
    alpha = (1 - t) / (1 - s)
    expected = alpha * x_s + (t**2 - alpha**2 * s**2).sqrt() * batch.eps
    assert len(seen) == 2
    for x_t in seen:
        torch.testing.assert_close(x_t, expected, atol=1e-4, rtol=1e-4)


class Exact(nn.Module):
    def forward(self, x: Tensor, t: Tensor) -> Tensor:
        return TEACHER.exact_velocity(x, t)


@pytest.mark.slow
@pytest.mark.parametrize("method", METHODS)
def test_a_short_training_beats_the_teacher_at_as_few_steps(method):
    plan = METHODS[method]()
    before = sampled(plan, [Exact()] * (max(plan.experts) + 1))
    after = sampled(plan, distil(plan, STEPS))
    assert after.coverage >= before.coverage
    assert after.weights_tv < 0.8 * before.weights_tv
    early = any(phase.random_stop or phase.each_step for phase in plan.phases)
    if plan.target == "exact" and not early:  # at first, the x0 target and samples of early steps spread the modes
        assert after.spread < before.spread


def copies(net: nn.Module) -> list[Tensor]:
    return [p.detach().clone() for p in net.parameters()]


def changed(net: nn.Module, before: list[Tensor]) -> bool:
    return any(not torch.equal(p, old) for p, old in zip(net.parameters(), before, strict=True))


@pytest.mark.parametrize("method", ["stepwise", "tdm", "trajectory", "path"])
def test_each_update_reaches_its_own_network_alone(method):
    plan = METHODS[method]()
    for phase in plan.phases:
        expert, fake = (trainee(MLP(2, rng(k), width=16), 1e-3) for k in range(2))
        x = draw_noise(torch.empty(BATCH, 2), rng(2))
        was, fake_was = copies(expert.net), copies(fake.net)
        nets = Nets(TEACHER, expert, fake)
        update_student(nets, plan, phase, draw(plan, phase, x, COND, rng(3)))
        assert changed(expert.net, was)
        assert not changed(fake.net, fake_was)
        assert all(p.grad is None for p in fake.net.parameters())
        expert.optimizer.zero_grad(set_to_none=True)
        was = copies(expert.net)
        train_critic(nets, plan, phase, draw(plan, phase, x, COND, rng(4)))
        assert not changed(expert.net, was)
        assert all(p.grad is None for p in expert.net.parameters())
        assert changed(fake.net, fake_was)


@pytest.mark.integration
def test_steps_of_stepwise_lead_more_directly_to_the_sample_than_without_their_pull(monkeypatch):
    (phase,), x = stepwise().phases, draw_noise(torch.empty(BATCH, 2), rng(2))

    def detour() -> float:
        (net,) = distil(stepwise(), 16)
        with torch.no_grad():
            sample = rollout(TEACHER.velocity, net, phase, x, COND, phase.steps)
            return float((next(jumps(TEACHER.velocity, net, phase, sample, COND)) - sample.x_s).pow(2).mean())

    with_pull = detour()
    monkeypatch.setattr("pdmd.loss.STRAIGHTEN", 0.0)
    assert with_pull < 0.8 * detour()


@pytest.mark.parametrize("shift", [1.0, 5.0])
@pytest.mark.parametrize("method", METHODS)
def test_t_is_drawn_as_by_a_one_phase_method_given_the_interval(method, shift):
    """Shift evenly drawn u over (0, 1), and keep those t that lie in the interval: the quantiles are the same."""
    plan = replace(METHODS[method](), t_shift=shift)
    every = shift_time(torch.linspace(0, 1, 100_001), shift)
    for phase in plan.phases:
        t = draw_t(plan, phase, torch.empty(20_000, 2), rng())
        assert phase.low < t.min()
        assert t.max() < phase.high
        inside = every[(every > phase.low) & (every < phase.high)]
        q = torch.tensor([0.25, 0.5, 0.75])
        torch.testing.assert_close(t.quantile(q), inside.quantile(q), atol=0.02 * (phase.high - phase.low), rtol=0)


# The judge of all this: the mixture's own closed form and its measures.


def test_exact_velocity_is_the_mean_of_eps_minus_x0():
    n, t = 200_000, 0.6
    x0, eps = TEACHER.sample(n, rng(1)), torch.randn(n, 2, generator=rng(2))
    x_t = (1 - t) * x0 + t * eps
    residual = eps - x0 - TEACHER.exact_velocity(x_t, torch.full((n,), t))
    for f in (torch.ones(n, 1), x_t, x_t**2, torch.sin(3 * x_t)):  # a conditional mean leaves no correlation
        assert (residual * f).mean(0).abs().max() < 0.02


def test_score_is_the_gradient_of_the_log_density():
    mixture = Mixture(std=0.3)
    x, t = torch.randn(50, 2, generator=rng()).requires_grad_(), torch.linspace(0.1, 0.9, 50)
    means, w = torch.tensor(mixture.means), torch.tensor(mixture.weights)
    c = (1 - t) ** 2 * mixture.std**2 + t**2
    off = x[:, None] - (1 - t).view(-1, 1, 1) * means
    ((w / w.sum()).log() - off.pow(2).sum(-1) / (2 * c[:, None])).logsumexp(1).sum().backward()
    score = score_from_velocity(x, mixture.exact_velocity(x.detach(), t), t)
    torch.testing.assert_close(score, x.grad, atol=1e-3, rtol=1e-3)


def test_measures_know_the_truth_and_see_each_loss():
    x0 = TEACHER.sample(20_000, rng())
    truth = TEACHER.measure(x0)
    assert truth.coverage == 1
    assert truth.weights_tv < 0.03
    assert truth.spread == pytest.approx(1, abs=0.02)
    means = torch.tensor(TEACHER.means)
    half = x0[x0[:, 0] > 0]
    assert TEACHER.measure(half).coverage == 0.5
    assert TEACHER.measure(half).weights_tv == pytest.approx(1 - len(half) / len(x0), abs=0.03)
    assert TEACHER.measure(means.repeat(100, 1)).spread < 1e-3
    blurred = x0 + TEACHER.std * torch.randn(x0.shape, generator=rng(1))
    assert TEACHER.measure(blurred).spread == pytest.approx(2**0.5, abs=0.05)


def test_network_starts_as_the_teacher_and_is_a_fresh_copy():
    net, t = TEACHER.network(), torch.rand(4000, generator=rng())
    eps = torch.randn(4000, 2, generator=rng(2))
    x_t = (1 - t[:, None]) * TEACHER.sample(4000, rng(1)) + t[:, None] * eps
    v = TEACHER.exact_velocity(x_t, t)
    with torch.no_grad():
        assert (net(x_t, t) - v).pow(2).mean() < 0.03 * v.var()
        next(net.parameters()).zero_()
    assert changed(TEACHER.network(), copies(net))


def test_mixture_in_any_dimension_and_its_pictures():
    for d in (1, 2, 3):
        mixture = Mixture(means=((0.0,) * d, (1.0,) * d), weights=(1.0, 3.0), std=0.1)
        assert mixture.shape(1) == (d,)
        x = mixture.sample(5, rng())
        assert mixture.guided(x, torch.full((5,), 0.5), mixture.encode([""] * 5)).shape == (5, d)
        assert mixture.decode(x).shape == (5, 1, 64, 64, 3)
    pixels = TEACHER.decode(torch.tensor([[1.0, 1.0], [-1.0, -1.0], [9.0, 9.0]]))[:, 0, :, :, 0]
    dark = [(frame < 128).nonzero() for frame in map(torch.from_numpy, pixels)]
    assert dark[0][:, 0].max() < 32 < dark[0][:, 1].min()  # up and right: an upper row, a right column
    assert dark[1][:, 1].max() < 32 < dark[1][:, 0].min()
    assert len(dark[2]) == 0
    assert json.dumps(TEACHER.identity())


def test_mixture_refuses_what_makes_no_mixture():
    with pytest.raises(ValueError, match="as many weights"):
        Mixture(means=((0.0,),), weights=(0.5, 0.5))
    with pytest.raises(ValueError, match="positive"):
        Mixture(means=((0.0,),), weights=(0.0,))


def test_without_a_critic_each_step_learns_the_mean_velocity_along_it(monkeypatch):
    """A teacher whose velocity is t everywhere: from t down to s its mean is (t + s) / 2."""
    monkeypatch.setattr(Mixture, "guided", lambda _, x, t, cond: t[:, None].expand_as(x))
    plan = trajectory(steps=2, shift=1.0, points=3)
    (phase,), x = plan.phases, draw_noise(torch.empty(BATCH, 2), rng(2))

    class Means(nn.Module):
        def __init__(self) -> None:
            super().__init__()
            self.off = nn.Parameter(torch.zeros(()))

        def forward(self, x: Tensor, t: Tensor) -> Tensor:
            return (t - 0.25)[:, None].expand_as(x) + self.off

    net = Means()
    nets = Nets(TEACHER, Trainee(net, torch.optim.SGD(net.parameters(), 0.1)), None)
    drawn = draw(plan, phase, x, COND, rng(3))
    assert update_student(nets, plan, phase, drawn).gradient < 1e-12
    net.off.data.fill_(1.0)
    update = update_student(nets, plan, phase, drawn, 4)  # an update after each step: from 1 to .9, and to .81
    assert update.gradient == pytest.approx((1 + 0.9**2) / 2)
    assert float(net.off.detach()) == pytest.approx(0.81)


@pytest.mark.parametrize(("t", "s"), [(0.6, 0.3), (0.4, 0.0)])
def test_the_teachers_path_is_followed_to_second_order(t, s):
    """For a Gaussian the path is known: x keeps its size in standard deviations. A rule of first order would have a
    quarter of the error with four times the points."""
    gaussian, x = Mixture(means=((0.0, 0.0),), weights=(1.0,), std=0.5), draw_noise(torch.empty(BATCH, 2), rng(2))
    deviation_t, deviation_s = (((1 - u) ** 2 * 0.25 + u**2) ** 0.5 for u in (t, s))
    exact = x * (1 - deviation_s / deviation_t) / (t - s)
    errors = [(along_path(gaussian, x, x, COND, t, s, points) - exact).norm() / x.norm() for points in (8, 32)]
    assert errors[0] < 0.01
    assert errors[1] < errors[0] / 8


def test_unit_gradients_make_small_and_large_errors_count_equally():
    for size in 1e-3, 1e3:
        net = nn.Linear(1, 1, bias=False)
        before = net.weight.detach().clone()
        (size * net.weight.sum()).backward()
        Trainee(net, torch.optim.SGD(net.parameters(), 1.0)).step("student", unit=True)
        assert float(before - net.weight.detach()) == pytest.approx(1.0, rel=1e-4)


@pytest.mark.parametrize(
    ("method", "fake_samples", "saved"),
    [("stepwise", "finished", 4), ("dmd", "stopped", 1), ("sgts", "finished", 0)],
)
def test_the_critic_can_learn_from_the_students_own_samples(method, fake_samples, saved):
    """That saves a rollout, and the critic is updated as often. Samples that stopped early are not finished."""

    def student_calls(reuse: bool) -> int:
        settings = "batch=8", "fits=2", f"fake_samples={fake_samples}", f"reuse_sample={reuse}"
        task = prepare(make_config(method, "mixture", None, settings))
        trainer, calls = RunTrainer(task), []
        trainer.student.net.register_forward_hook(lambda *_: calls.append(1))
        trainer.update()
        assert {int(moments["step"]) for moments in trainer.critic.optimizer.state.values()} == {2}
        return len(calls)

    assert student_calls(False) - student_calls(True) == saved
