"""The losses of the critic and of the student.

The critic minimises `critic_loss`. The student gets its gradient from `student_gradient`, and `student_loss` turns that
gradient into a loss. The `plan`, which describes the method, chooses among their variants.

A `phase` is the part of the student's steps that is trained. Its samples x_s are at the noise level s where it ends,
and `sample.x0` is the student's estimate of the clean sample. Adding the noise eps gives x_t, at a higher level t. In
equations, T is the guided teacher's velocity at x_t, and F is the critic's.
"""

from torch import Tensor

from pdmd import flow
from pdmd.plan import Phase, Plan
from pdmd.rollout import Rollout

__all__ = [
    "CRITIC_LOSSES", "IMPORTANCE_CLAMP", "NORMALISER_FLOOR", "SNR_CLAMP", "STRAIGHTEN", "WEIGHTED_GRADIENTS",
    "critic_gap", "critic_loss", "importance_weight", "normaliser", "student_gradient", "student_loss", "surrogate",
]  # fmt: skip

#: Smallest denominator of the normalised gradient, in standard deviations of the latents.
NORMALISER_FLOOR = 1e-2
#: The weight with which the method `stepwise` pulls each step towards the finished sample (see `student_loss`).
STRAIGHTEN = 0.2
#: Upper limits of the two weights in TDM's loss: the importance weight and the signal-to-noise ratio.
IMPORTANCE_CLAMP, SNR_CLAMP = 10.0, 5.0


def _sample_means(x: Tensor) -> Tensor:
    """Mean over all but the first dimension: (n, ...) -> (n,)."""
    return x.flatten(1).mean(1)


def _per_sample(values: Tensor, like: Tensor) -> Tensor:
    """Reshape one value per sample (n,) so that it broadcasts against the samples `like` (n, ...)."""
    return values.view(-1, *[1] * (like.ndim - 1))


def critic_loss(plan: Plan, phase: Phase, v: Tensor, sample: Rollout, eps: Tensor, x_t: Tensor, t: Tensor) -> Tensor:
    """Return the critic's loss (n,) for its velocity v (n, ...) at the student's noisy samples x_t, with the plan's
    target."""
    return CRITIC_LOSSES[plan.target](phase.end, v, sample, eps, x_t, t)


def _exact_loss(s: float, v: Tensor, sample: Rollout, eps: Tensor, x_t: Tensor, t: Tensor) -> Tensor:
    """Phased DMD's score matching in the subinterval from s to 1. At s = 0 it is DMD's."""
    target = flow.subinterval_target(sample.x_s, eps, s, t)
    return flow.subinterval_weight(s, t) * _sample_means((v.float() - target) ** 2)


def _naive_loss(s: float, v: Tensor, sample: Rollout, eps: Tensor, x_t: Tensor, t: Tensor) -> Tensor:
    """Treats x_s as if it were clean, which is biased for s > 0. It is an ablation in the paper."""
    target = flow.naive_target(sample.x_s, eps)
    return flow.subinterval_weight(s, t) * _sample_means((v.float() - target) ** 2)


def _x0_loss(s: float, v: Tensor, sample: Rollout, eps: Tensor, x_t: Tensor, t: Tensor) -> Tensor:
    """TDM's loss: the squared error of x0, weighted by the signal-to-noise ratio and by `importance_weight`."""
    error = _sample_means((flow.x0_from_velocity(x_t, v, t) - sample.x0) ** 2)
    return importance_weight(sample.x0, eps, x_t, t) * flow.snr(t).clamp(max=SNR_CLAMP) * error


def importance_weight(x0: Tensor, eps: Tensor, x_t: Tensor, t: Tensor) -> Tensor:
    """Return TDM's importance weight (n,): how much more likely x_t is given the student's x0 than given x_s.

    The noise eps leads from x_s to x_t, and the noise `eps_from_x0` leads from x0 to x_t. Their mean squares replace
    the sums of squares, because in many dimensions the plain ratio of densities is 0 or infinite.
    """
    t = _per_sample(t, x_t)
    eps_from_x0 = (x_t - (1 - t) * x0) / t.clamp(min=flow.SMALLEST_T)
    return ((_sample_means(eps**2) - _sample_means(eps_from_x0**2)) / 2).exp().clamp(max=IMPORTANCE_CLAMP)


#: The critic's loss for each name in `plan.Target`.
CRITIC_LOSSES = {"exact": _exact_loss, "naive": _naive_loss, "x0": _x0_loss}


def critic_gap(phase: Phase, v: Tensor, sample: Rollout, x_t: Tensor, t: Tensor) -> Tensor:
    """Return how far the critic lags behind the student, (n,): the squared error of its velocity v against the velocity
    that the student's own estimate of x0 implies.

    At s = 0 this equals the critic's loss. For s > 0 it is more informative than the loss, whose target is mostly
    unpredictable noise.
    """
    target = flow.velocity_from_x0(x_t, sample.x0, t)
    return flow.subinterval_weight(phase.end, t) * _sample_means((v.float() - target) ** 2)


def normaliser(sample: Rollout, teacher_x0: Tensor) -> Tensor:
    """Return the divisor of the normalised gradient, (n,): each sample's mean |x0 - teacher_x0|, at least
    NORMALISER_FLOOR."""
    return _sample_means((sample.x0 - teacher_x0).abs()).clamp(min=NORMALISER_FLOOR)


def student_gradient(
    plan: Plan, phase: Phase, sample: Rollout, x_t: Tensor, t: Tensor, teacher: Tensor, fake: Tensor
) -> Tensor:
    """Return the gradient at x_s that the student descends, (n, ...), with the plan's weight. `teacher` and `fake` are
    the velocities of the guided teacher and of the critic at x_t.

    With the target "x0" it is scaled to be the gradient at the student's x0, as in TDM. The phase's last step goes from
    t_k to s, so a change of its velocity moves x0 by t_k / (t_k - s) times as much as it moves x_s.
    """
    t_k, s = phase.times[-2:]
    scale = t_k / (t_k - s) if plan.target == "x0" else 1.0
    return WEIGHTED_GRADIENTS[plan.weight](scale, s, sample, x_t, t, teacher, fake)


def _paper_gradient(
    scale: float, s: float, sample: Rollout, x_t: Tensor, t: Tensor, teacher_v: Tensor, critic_v: Tensor
) -> Tensor:
    """w_ts (T - F): the gradient of the reverse KL divergence, as in Phased DMD."""
    w = scale * flow.student_weight(s, t)
    return _per_sample(w, x_t) * (teacher_v.float() - critic_v.float())


def _normalised_gradient(
    scale: float, s: float, sample: Rollout, x_t: Tensor, t: Tensor, teacher_v: Tensor, critic_v: Tensor
) -> Tensor:
    """(critic_x0 - teacher_x0) / mean |x0 - teacher_x0|, as in DMD, DMD2 and Self-Forcing."""
    teacher_x0 = flow.x0_from_velocity(x_t, teacher_v, t)
    critic_x0 = flow.x0_from_velocity(x_t, critic_v, t)
    return scale * (critic_x0 - teacher_x0) / _per_sample(normaliser(sample, teacher_x0), x_t)


#: The student's gradient for each name in `plan.Weight`. A new weight needs a function here and its name there.
WEIGHTED_GRADIENTS = {"paper": _paper_gradient, "normalised": _normalised_gradient}


def student_loss(x_s: Tensor, sample: Rollout, gradient: Tensor) -> Tensor:
    """Return the student's loss, a scalar. x_s carries the graph, and usually has the same values as `sample.x_s`.

    Usually the loss only passes on `gradient`. The method `stepwise` adds a pull: there, x_s is the result of jumping
    from one of the steps straight to the phase's end, and is pulled towards `sample.x_s`, the result of taking all
    steps. Without the pull the early steps decide too little, and the last steps cannot make up for it.
    """
    pull = STRAIGHTEN * (x_s - sample.x_s).detach()
    return surrogate(x_s, gradient + pull)


def surrogate(x_s: Tensor, gradient: Tensor) -> Tensor:
    """Return a scalar whose gradient at x_s is `gradient` divided by the number of elements."""
    return 0.5 * (x_s - (x_s - gradient).detach()).pow(2).mean()
