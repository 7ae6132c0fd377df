"""The one convention for time, velocity and guidance, and the equations of score matching in a subinterval.

Rectified flow: x_t = alpha_t x0 + sigma_t eps with alpha_t = 1 - t, sigma_t = t, t in [0, 1]; t = 1 is
noise. Networks predict the velocity v = eps - x0.

A phase ends at a noise level s, so its samples are x_s and not x0. The "subinterval" is (s, 1): there, x_s is noised to
x_t, and the critic learns the velocity of these x_t.

Every function takes `s` and `t` as numbers, or as tensors (n,) with one entry per sample x (n, ...). Inputs may have
any float dtype; results are float32.

Sources: Phased DMD, arXiv 2510.27684, for the subinterval; rectified flow and SD3 for the rest.
"""

from collections.abc import Sequence
from itertools import pairwise

import torch
from torch import Tensor

__all__ = [
    "SMALLEST_T", "alpha_ts", "eps_from_velocity", "euler", "guide", "naive_target", "renoise", "score_from_velocity",
    "shift_of", "shift_time", "sigma_ts", "snr", "student_weight", "subinterval_target", "subinterval_weight",
    "time_grid", "velocity_from_score", "velocity_from_x0", "x0_from_velocity",
]  # fmt: skip

Time = Tensor | float

#: Noise levels are clamped to at least this value before they are used as a divisor.
SMALLEST_T = 1e-4


def _time(t: Time, x: Tensor | None = None) -> Tensor:
    """t as a float32 tensor. With samples x (n, ...), it has the shape (n, 1, ..., 1) and broadcasts against them."""
    t = torch.as_tensor(t, dtype=torch.float32, device=None if x is None else x.device)
    return t if x is None or t.ndim == 0 else t.view(-1, *[1] * (x.ndim - 1))


def sigma_ts(s: Time, t: Time) -> Tensor:
    """Return the standard deviation of the noise between x_s and x_t, s < t: sigma_ts^2 = sigma_t^2 - alpha_ts^2
    sigma_s^2."""
    s, t = _time(s), _time(t)
    return (t**2 - alpha_ts(s, t) ** 2 * s**2).clamp(min=0).sqrt()


def alpha_ts(s: Time, t: Time) -> Tensor:
    """Return the factor by which x_s is scaled in x_t: alpha_ts = alpha_t / alpha_s, s < 1."""
    s, t = _time(s), _time(t)
    return (1 - t) / (1 - s)


def renoise(x_s: Tensor, eps: Tensor, s: Time, t: Time) -> Tensor:
    """Add noise from level s to level t >= s: x_t = alpha_ts x_s + sigma_ts eps. x_s and eps are (n, ...)."""
    s, t = _time(s, x_s), _time(t, x_s)
    return alpha_ts(s, t) * x_s.float() + sigma_ts(s, t) * eps.float()


def subinterval_target(x_s: Tensor, eps: Tensor, s: Time, t: Time) -> Tensor:
    """Return the critic's exact velocity target for t in (s, 1), which needs x_s but not x0 (Phased DMD, for flow
    matching):

        (alpha_s^2 sigma_t + alpha_t sigma_s^2) / (alpha_s^2 sigma_ts) eps - x_s / alpha_s

    where x_t = renoise(x_s, eps, s, t). Its mean given x_t is the velocity of the flow at t. At s = 0 it is eps - x0.
    Near t = s it grows as 1 / sigma_ts, which `subinterval_weight` offsets in the loss. At t = s the loss is 0.
    """
    s, t = _time(s, x_s), _time(t, x_s)
    eps_factor = ((1 - s) ** 2 * t + (1 - t) * s**2) / ((1 - s) ** 2 * sigma_ts(s, t).clamp(min=SMALLEST_T))
    return eps_factor * eps.float() - x_s.float() / (1 - s)


def naive_target(x_s: Tensor, eps: Tensor) -> Tensor:
    """Return the obvious target eps - x_s, which is biased for every s > 0. It serves as an ablation."""
    return eps.float() - x_s.float()


def subinterval_weight(s: Time, t: Time, clamp: float = 10.0) -> Tensor:
    """Return the weight of the critic's loss, min(1 / sigma_ts^2, clamp) sigma_ts^2 (Phased DMD). It is 1 far from s,
    and smaller near s, where the target grows."""
    return (clamp * sigma_ts(s, t) ** 2).clamp(max=1.0)


def student_weight(s: Time, t: Time) -> Tensor:
    """Return the weight of the student's gradient, w_ts = alpha_t alpha_ts / (alpha_t sigma_t + sigma_t^2).

    For the velocities of the teacher T and the critic F, w_ts (T - F) equals alpha_ts (score_critic - score_teacher).
    That is the gradient of the reverse KL divergence at x_s (Phased DMD).
    """
    s, t = _time(s), _time(t)
    return (1 - t) * alpha_ts(s, t) / ((1 - t) * t + t**2).clamp(min=SMALLEST_T)


def snr(t: Time) -> Tensor:
    """Return the signal-to-noise ratio (alpha_t / sigma_t)^2."""
    t = _time(t)
    return ((1 - t) / t.clamp(min=SMALLEST_T)) ** 2


def x0_from_velocity(x_t: Tensor, v: Tensor, t: Time) -> Tensor:
    """Return the clean sample, x0 = x_t - t v."""
    return x_t.float() - _time(t, x_t) * v.float()


def eps_from_velocity(x_t: Tensor, v: Tensor, t: Time) -> Tensor:
    """Return the noise, eps = x_t + (1 - t) v."""
    return x_t.float() + (1 - _time(t, x_t)) * v.float()


def velocity_from_x0(x_t: Tensor, x0: Tensor, t: Time) -> Tensor:
    """Return the velocity, v = (x_t - x0) / t."""
    return (x_t.float() - x0.float()) / _time(t, x_t).clamp(min=SMALLEST_T)


def score_from_velocity(x_t: Tensor, v: Tensor, t: Time) -> Tensor:
    """Return the score, -eps / t."""
    return -eps_from_velocity(x_t, v, t) / _time(t, x_t).clamp(min=SMALLEST_T)


def velocity_from_score(x_t: Tensor, score: Tensor, t: Time) -> Tensor:
    """Return the velocity, v = -(x_t + t score) / (1 - t), t < 1."""
    t = _time(t, x_t)
    return -(x_t.float() + t * score.float()) / (1 - t)


def euler(x_t: Tensor, v: Tensor, t: Time, s: Time) -> Tensor:
    """Take one Euler step from noise level t to s: x_s = x_t + (s - t) v."""
    return x_t.float() + (_time(s, x_t) - _time(t, x_t)) * v.float()


def guide(v_cond: Tensor, v_uncond: Tensor, w: float) -> Tensor:
    """Apply classifier-free guidance: v = v_uncond + w (v_cond - v_uncond). w = 1 turns it off."""
    return v_uncond + w * (v_cond - v_uncond)


def shift_time(u: Time, k: float) -> Tensor:
    """Return the time shift t = k u / (1 + (k - 1) u) of u in [0, 1]. With k > 1 it moves towards noise."""
    u = _time(u)
    return k * u / (1 + (k - 1) * u)


def time_grid(steps: int, shift: float = 1.0) -> tuple[float, ...]:
    """Return the noise levels 1 = t_0 > t_1 > ... > t_N = 0 of N steps, evenly spaced before the time shift. Raises
    ValueError if there is no step, or if the shift is so large that levels coincide in float32."""
    if steps < 1:
        raise ValueError(f"a grid needs at least one step, got {steps}")
    grid = shift_time(torch.linspace(1, 0, steps + 1, dtype=torch.float32), shift).tolist()
    if not (abs(grid[0] - 1) < 1e-3 and all(t - s > 1e-6 for t, s in pairwise(grid))):
        raise ValueError(f"a time shift of {shift:g} leaves {steps} steps without distinct noise levels")
    return tuple(grid)


def shift_of(grid: Sequence[float]) -> float:
    """Return the time shift k with which `time_grid` made this grid. It is 1 for a single step, which no shift
    changes."""
    if len(grid) == 2:
        return 1.0
    u, t = 1 - 1 / (len(grid) - 1), grid[1]
    return t * (1 - u) / (u * (1 - t))
