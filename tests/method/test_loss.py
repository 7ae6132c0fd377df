"""The critic's regression and the student's gradient, against closed forms on a Gaussian mixture."""

from typing import get_args

import pytest
import torch
from torch import Tensor

from pdmd import flow
from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.loss import (
    CRITIC_LOSSES,
    NORMALISER_FLOOR,
    WEIGHTED_GRADIENTS,
    critic_gap,
    critic_loss,
    importance_weight,
    normaliser,
    student_gradient,
    surrogate,
)
from pdmd.plan import Along, Phase, Plan, Target, Weight, dmd, phased, tdm, with_options
from pdmd.regression import MEAN_VELOCITY
from pdmd.rollout import Rollout
from pdmd.teachers import Compute
from pdmd.teachers.families.mixture import Mixture
from tests.support.random_tensors import normal, rng

LINE = Mixture(means=((-1.0,), (0.0,), (1.0,), (2.0,)), weights=(0.1, 0.2, 0.3, 0.4), std=0.2)
S = 0.5
TO_S = Phase((1.0, S), S, 1.0, 0)


X_S, X_T, T, F = (normal(6, 2, 3, seed=k) for k in range(4))
TIMES = torch.linspace(0.55, 0.95, 6)
SAMPLE = Rollout(X_S, normal(6, 2, 3, seed=9))


@pytest.mark.parametrize("weight", ["paper", "normalised"])
def test_gradient_vanishes_when_the_critic_equals_t(weight):
    plan = with_options(phased(), weight=weight)
    assert student_gradient(plan, TO_S, SAMPLE, X_T, TIMES, T, T.clone()).abs().max() == 0
    assert student_gradient(plan, TO_S, SAMPLE, X_T, TIMES, T, F).abs().min() > 0


def test_paper_gradient_is_the_difference_of_scores():
    """w_ts (T - F), in velocities, is alpha_ts (score_fake - score_teacher)."""
    got = student_gradient(with_options(phased(), weight="paper"), TO_S, SAMPLE, X_T, TIMES, T, F)
    scores = flow.score_from_velocity(X_T, F, TIMES) - flow.score_from_velocity(X_T, T, TIMES)
    torch.testing.assert_close(got, flow.alpha_ts(S, TIMES).view(-1, 1, 1) * scores, atol=1e-4, rtol=1e-4)


def test_paper_gradient_descends_the_reverse_kl():
    """Generator N(m, 1) at s = 0 against T = N(0, 1): the mean gradient is that of the diffused KL in m,
    d/dm alpha_t^2 m^2 / (2 var_t) = alpha_t^2 m / var_t, with its sign."""
    m, t, n = 0.8, 0.6, 200_000
    x_s = m + normal(n, 1)
    x_t = flow.renoise(x_s, normal(n, 1, seed=1), 0.0, t)
    at = torch.full((n,), t)
    teacher = Mixture(means=((0.0,),), weights=(1.0,), std=1.0).exact_velocity(x_t, at)
    fake = Mixture(means=((m,),), weights=(1.0,), std=1.0).exact_velocity(x_t, at)
    plan = with_options(dmd(), weight="paper")
    got = student_gradient(plan, dmd().phases[0], Rollout(x_s, x_s), x_t, at, teacher, fake)
    assert float(got.mean()) == pytest.approx((1 - t) ** 2 * m / ((1 - t) ** 2 + t**2), rel=1e-3)


def test_normalised_gradient_is_the_difference_of_x0_over_its_scale():
    got = student_gradient(with_options(phased(), weight="normalised"), TO_S, SAMPLE, X_T, TIMES, T, F)
    for i, t in enumerate(TIMES.tolist()):
        teacher_x0, fake_x0 = X_T[i] - t * T[i], X_T[i] - t * F[i]
        scale = (SAMPLE.x0[i] - teacher_x0).abs().mean()
        torch.testing.assert_close(got[i], (fake_x0 - teacher_x0) / scale, atol=1e-5, rtol=1e-4)


def test_normaliser_has_a_floor():
    teacher_x0 = X_T - TIMES.view(-1, 1, 1) * T
    sample = Rollout(X_S, teacher_x0)
    assert (normaliser(sample, teacher_x0) == NORMALISER_FLOOR).all()
    got = student_gradient(with_options(phased(), weight="normalised"), TO_S, sample, X_T, TIMES, T, F)
    torch.testing.assert_close(got, TIMES.view(-1, 1, 1) * (T - F) / NORMALISER_FLOOR, atol=1e-3, rtol=1e-3)


def test_surrogate_has_the_gradient_it_is_given():
    x_s, g = X_S.clone().requires_grad_(), normal(6, 2, 3, seed=4).requires_grad_()
    surrogate(x_s, g).backward()
    torch.testing.assert_close(x_s.grad, g.detach() / g.numel(), atol=1e-7, rtol=1e-4)
    assert g.grad is None


def test_half_precision_velocities_give_float32_losses():
    plan, eps = phased(), normal(6, 2, 3, seed=5)
    assert student_gradient(plan, TO_S, SAMPLE, X_T, TIMES, T.bfloat16(), F.bfloat16()).dtype == torch.float32
    assert critic_loss(plan, TO_S, F.bfloat16(), SAMPLE, eps, X_T, TIMES).dtype == torch.float32


def at_zero(plan: Plan, v: Tensor, t: Tensor) -> Tensor:
    x0, eps = X_S, normal(6, 2, 3, seed=5)
    return critic_loss(plan, dmd().phases[0], v, Rollout(x0, x0), eps, flow.renoise(x0, eps, 0.0, t), t)


@pytest.mark.parametrize("target", get_args(Target))
@pytest.mark.parametrize("s", [0.0, 0.75])
def test_losses_are_finite_where_t_equals_s(target, s):
    """Loops that draw whole timesteps meet the end of the interval."""
    plan, phase, t = with_options(phased(), target=target), Phase((1.0, s), s, 1.0, 0), torch.full((6,), s)
    v = F.clone().requires_grad_()
    losses = critic_loss(plan, phase, v, SAMPLE, T, flow.renoise(X_S, T, s, t), t)
    losses.sum().backward()
    assert losses.isfinite().all()
    assert v.grad.isfinite().all()
    assert student_gradient(plan, phase, SAMPLE, X_S, t, T, F).isfinite().all()


def test_at_s_zero_all_targets_are_eps_minus_x0():
    """There x_s is x0: the exact target is DMD's, the x0 target the same with another weight and importance 1, the
    naive target no longer naive."""
    t = torch.tensor([0.1, 0.2, 0.3, 0.4, 0.6, 0.9])
    plain = (F - (normal(6, 2, 3, seed=5) - X_S)).pow(2).mean((1, 2))
    torch.testing.assert_close(at_zero(dmd(), F, t), plain * (10 * t**2).clamp(max=1), atol=1e-5, rtol=1e-4)
    torch.testing.assert_close(at_zero(with_options(dmd(), target="naive"), F, t), at_zero(dmd(), F, t))
    snr = (((1 - t) / t) ** 2).clamp(max=5)
    torch.testing.assert_close(at_zero(tdm(), F, t), plain * t**2 * snr, atol=1e-3, rtol=1e-3)


def drawn(n: int, t: float) -> tuple[Rollout, Tensor, Tensor, Tensor]:
    """(x_s, x0), eps, x_t, t on the mixture's own marginal flow at s = 0.5."""
    x0 = LINE.sample(n, rng(1))
    x_s = flow.renoise(x0, normal(n, 1, seed=2), 0.0, S)
    eps = normal(n, 1, seed=3)
    return Rollout(x_s, x0), eps, flow.renoise(x_s, eps, S, t), torch.full((n,), t)


def binned(x_t: Tensor, value: Tensor, bins: int = 25) -> Tensor:
    """Mean of value (n, 1) in each quantile bin of x_t (n, 1): regression by piecewise constants."""
    return torch.stack([chunk.mean() for chunk in value[x_t[:, 0].argsort(), 0].chunk(bins)])


@pytest.mark.parametrize("t", [0.55, 0.75, 0.95])
@pytest.mark.parametrize(("target", "unbiased"), [("exact", True), ("naive", False)])
def test_regression_recovers_the_marginal_velocity(t, target, unbiased):
    """The loss is stationary at a velocity exactly where that is the target's mean given x_t."""
    sample, eps, x_t, at = drawn(300_000, t)
    v = LINE.exact_velocity(x_t, at).requires_grad_()
    critic_loss(with_options(phased(), target=target), TO_S, v, sample, eps, x_t, at).sum().backward()
    error = binned(x_t, v.grad / 2).abs().max() / float(flow.subinterval_weight(S, t))
    assert error < 0.15 if unbiased else error > 0.3


def test_importance_makes_draws_from_x_s_draws_from_x0():
    """Given x0, the weighted moments of x_t ~ renoise(x_s) are those of x_t ~ renoise(x0); in one dimension,
    and away from s, where the clamp is idle."""
    n, t = 300_000, 0.75
    x0 = torch.full((n, 1), 1.5)
    x_s = flow.renoise(x0, normal(n, 1, seed=2), 0.0, S)
    eps = normal(n, 1, seed=3)
    x_t = flow.renoise(x_s, eps, S, t)
    w = importance_weight(x0, eps, x_t, torch.full((n,), t))
    assert float(w.mean()) == pytest.approx(t / float(flow.sigma_ts(S, t)), abs=0.02)
    w = w / w.mean()
    assert float((w * x_t[:, 0]).mean()) == pytest.approx((1 - t) * 1.5, abs=0.02)
    assert float((w * (x_t[:, 0] - (1 - t) * 1.5) ** 2).mean()) == pytest.approx(t**2, abs=0.02)


def test_tdm_is_the_published_method():
    """The official training script (github.com/Luo-Yihong/TDM) in rectified flow. There x_t is written as a mix of the
    student's x0 and one noise, and the student descends at x0."""
    phase = tdm().phases[1]
    before, s = phase.start, phase.end
    t = s + (before - s) * torch.linspace(0.2, 0.9, 6)
    x, v = normal(6, 2, 3, seed=20), normal(6, 2, 3, seed=21).requires_grad_()
    x0, noise, eps = x - before * v, x + (1 - before) * v, normal(6, 2, 3, seed=22)
    x_s, at = (1 - s) * x0 + s * noise, t.view(-1, 1, 1)
    beta = (at**2 - ((1 - at) / (1 - s) * s) ** 2).sqrt()
    x_t = (1 - at) / (1 - s) * x_s + beta * eps
    mixed = ((1 - at) / (1 - s) * s * noise + beta * eps) / at
    sample = Rollout(x_s, x0.detach())

    ratio = (-0.5 * (mixed**2).mean((1, 2))).exp() / (-0.5 * (eps**2).mean((1, 2))).exp()
    snr = (((1 - t) / t) ** 2).clamp(max=5)
    expected = ((x_t - at * F - x0) ** 2).mean((1, 2)) * snr * ratio
    torch.testing.assert_close(critic_loss(tdm(), phase, F, sample, eps, x_t, t), expected, rtol=1e-3, atol=1e-4)

    real_x0, fake_x0 = (x_t - at * T).detach(), (x_t - at * F).detach()
    target = x0.detach() + real_x0 - fake_x0
    weight = (x0 - real_x0).abs().mean((1, 2), keepdim=True).detach()
    (expected,) = torch.autograd.grad((((x0 - target) ** 2) / weight).mean() / 2, v, retain_graph=True)
    plan = with_options(tdm(), weight="normalised")
    gradient = student_gradient(plan, phase, sample, x_t.detach(), t, T, F)
    (got,) = torch.autograd.grad(surrogate(x_s, gradient), v)
    torch.testing.assert_close(got, expected, rtol=1e-3, atol=1e-6)


def test_the_gap_of_the_critic_is_its_loss_for_clean_samples_and_says_something_for_noisy_ones():
    plan, clean = dmd(), Rollout(X_S, X_S)
    eps = normal(6, 2, 3, seed=11)
    x_t = flow.renoise(X_S, eps, 0.0, TIMES)
    gap = critic_gap(plan.phases[0], F, clean, x_t, TIMES)
    torch.testing.assert_close(gap, critic_loss(plan, plan.phases[0], F, clean, eps, x_t, TIMES), rtol=1e-4, atol=1e-4)
    noisy = flow.renoise(SAMPLE.x0, eps, 0.0, S)  # samples at the end of a first phase
    x_t = flow.renoise(noisy, normal(6, 2, 3, seed=12), S, TIMES)
    right = flow.velocity_from_x0(x_t, SAMPLE.x0, TIMES)
    sample = Rollout(noisy, SAMPLE.x0)
    assert critic_gap(TO_S, right, sample, x_t, TIMES).max() < 1e-6
    assert critic_gap(TO_S, right + 1, sample, x_t, TIMES).min() > 0.1


def test_every_name_of_a_weight_or_target_has_its_function_and_others_are_errors():
    """A name without a function must not train silently as another one."""
    assert set(WEIGHTED_GRADIENTS) == set(get_args(Weight))
    assert set(CRITIC_LOSSES) == set(get_args(Target))
    assert set(MEAN_VELOCITY) == set(get_args(Along))
    for field in "weight", "target", "fake_samples", "along":
        with pytest.raises(UserError, match=f"no {field} 'mine'"):
            with_options(dmd(), **{field: "mine"})
    for make in lambda: Config(student="adapter"), lambda: Compute(attention="sage"), lambda: phased(interval="all"):
        with pytest.raises(UserError, match=r"^no (student|attention|interval) "):
            make()
