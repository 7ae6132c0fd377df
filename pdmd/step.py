"""The two updates between which the trainer alternates: `update_student` and `update_critic`.

The student samples, and noise is added to its samples. The critic learns the velocity of these noisy samples. The
student descends the difference between the critic's velocity and the teacher's.

`nets` holds the three networks, `plan` describes the method, and `phase` is the part of the student's steps that is
trained. A "rollout" is one pass through these steps, which ends in the samples x_s at the noise level `phase.end`.

Each update accumulates its gradient over `parts` micro-batches. `before_part` is called before each, and may raise to
stop the run. Micro-batches come in groups, usually of one, and a larger group only spares moving an offloaded network
again. Neither micro-batches nor groups change the result.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

import torch
from torch import Tensor

from pdmd.draw import Batch
from pdmd.errors import UserError
from pdmd.flow import renoise, x0_from_velocity
from pdmd.loss import critic_gap, critic_loss, normaliser, student_gradient, student_loss
from pdmd.plan import Phase, Plan
from pdmd.regression import follow_teacher
from pdmd.rollout import Rollout, jumps, rollout
from pdmd.trainees import BeforePart, Nets, Sampled, Update, finite, in_groups, nothing

__all__ = [
    "ScoreDifference", "Update", "critic_errors", "critic_sample", "dmd_loss", "fresh_samples", "reused_samples",
    "sample_student", "score_difference", "update_critic", "update_student", "with_graph",
]  # fmt: skip

StudentLoss = Callable[[Phase, Batch, Tensor, Rollout, Tensor], Tensor]
#: (phase, batch, sample, x_t, the teacher's velocity, the critic's velocity) -> the gradient at the samples.
StudentGradient = Callable[[Phase, Batch, Rollout, Tensor, Tensor, Tensor], Tensor]


# The student


def dmd_loss(phase: Phase, batch: Batch, x_s: Tensor, sample: Rollout, gradient: Tensor) -> Tensor:
    """Return the student's default loss on a micro-batch, a scalar. Only the samples x_s (n, ...) carry a graph. They
    are at the noise level `phase.end`, and `gradient` is that of distribution matching there."""
    return student_loss(x_s, sample, gradient)


def update_student(
    nets: Nets,
    plan: Plan,
    phase: Phase,
    batch: Batch,
    parts: int = 1,
    before_part: BeforePart = nothing,
    loss: StudentLoss = dmd_loss,
    gradient_of: StudentGradient | None = None,
) -> Update:
    """Update the student once, down the gradient of the reverse KL between its noisy samples and the teacher's. A plan
    without a critic learns by regression instead, and has no use for `loss` and `gradient_of`."""
    if not plan.has_fake:
        return follow_teacher(nets, plan, phase, batch, parts, before_part)
    gradients, normalisers, sampled = [], [], []
    nets.student.clear_gradient()
    for group in in_groups(nets, batch, parts, before_part):
        # 1. Sample.
        with group.graph_if_it_fits():
            samples = [sample_student(nets, phase, micro_batch, micro_batch.stop) for micro_batch in group]
        # 2. Add noise, and 3. evaluate the critic and the teacher.
        with torch.no_grad(), nets.teacher_on_device():
            differences = [
                score_difference(nets, plan, phase, micro_batch, sample, gradient_of)
                for micro_batch, sample in zip(group.micro_batches, samples, strict=True)
            ]
        # 4. Backpropagate the loss.
        scored = zip(group.micro_batches, group.shares, samples, differences, strict=True)
        for micro_batch, share, sample, difference in scored:
            for x_s in with_graph(nets, phase, micro_batch, sample):
                nets.student.backward(share * loss(phase, micro_batch, x_s, sample, difference.gradient))
            gradients.append(difference.gradient)
            normalisers.append(difference.normaliser)
        sampled.append((group, [sample.detached() for sample in samples]))
    # 5. Descend.
    norm = nets.student.step("student")
    return Update(torch.cat(gradients).pow(2).mean(), norm, torch.cat(normalisers), sampled)


def sample_student(nets: Nets, phase: Phase, batch: Batch, stop: int) -> Rollout:
    """Return the student's samples x_s at the end of the phase, after `stop` steps."""
    return rollout(nets.teacher.velocity, nets.student.net, phase, batch.start, batch.cond, stop)


@dataclass(frozen=True)
class ScoreDifference:
    """The `gradient` at the student's samples (n, ...), and the `normaliser` of each sample (n,), which is the mean
    absolute difference between the student's and the teacher's estimates of x0."""

    gradient: Tensor
    normaliser: Tensor


def score_difference(
    nets: Nets, plan: Plan, phase: Phase, batch: Batch, sample: Rollout, gradient_of: StudentGradient | None = None
) -> ScoreDifference:
    """Add noise to the samples, and compare the velocities of the guided teacher and of the critic at x_t.
    `gradient_of` replaces the plan's gradient."""
    x_t = renoise(finite("sample", sample.x_s), batch.eps, phase.end, batch.t)
    teacher_v = finite("teacher", nets.teacher.guided(x_t, batch.t, batch.cond))
    critic_v = nets.critic_velocity(x_t, batch.t, batch.cond)
    if gradient_of:
        gradient = gradient_of(phase, batch, sample, x_t, teacher_v, critic_v)
    else:
        gradient = student_gradient(plan, phase, sample, x_t, batch.t, teacher_v, critic_v)
    is_like_samples = isinstance(gradient, Tensor) and (gradient.shape, gradient.device) == (x_t.shape, x_t.device)
    if not is_like_samples:  # it might broadcast in silence
        raise UserError(
            f"student_gradient must return a tensor in the samples' shape, {tuple(x_t.shape)}, on {x_t.device}"
        )
    finite("gradient", gradient)
    return ScoreDifference(gradient, normaliser(sample, x0_from_velocity(x_t, teacher_v, batch.t)))


def with_graph(nets: Nets, phase: Phase, batch: Batch, sample: Rollout) -> Iterable[Tensor]:
    """Return the samples x_s through which the gradient reaches the student. If the rollout kept no graph, the steps
    that need one are recomputed. Usually there is one tensor. With `phase.each_step`, there is one for every step,
    which jumps from that step's input to the phase's end."""
    if sample.x_s.requires_grad:
        return [sample.x_s]
    if phase.full_graph:
        return [sample_student(nets, phase, batch, batch.stop).x_s]
    return jumps(nets.teacher.velocity, nets.student.net, phase, sample, batch.cond)


# The critic


def update_critic(nets: Nets, plan: Plan, phase: Phase, sampled: Iterable[Sampled]) -> Tensor:
    """Update the critic once on these samples. Returns the mean `critic_gap`, a scalar that says how far the critic
    lags behind the student."""
    assert nets.critic
    gaps = []
    nets.critic.clear_gradient()
    for group, samples in sampled:
        with nets.teacher_on_device():  # the critic may be an adapter on the teacher's network
            for micro_batch, share, sample in zip(group.micro_batches, group.shares, samples, strict=True):
                loss, gap = critic_errors(nets, plan, phase, micro_batch, sample)
                nets.critic.backward(share * loss)
                gaps.append(share * gap)
    nets.critic.step("critic")
    return torch.stack(gaps).sum()


def fresh_samples(
    nets: Nets, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: BeforePart = nothing
) -> Iterator[Sampled]:
    """Yield new rollouts of the student for the critic to learn from, one group of micro-batches at a time."""
    for group in in_groups(nets, batch, parts, before_part):
        yield group, [critic_sample(nets, plan, phase, micro_batch) for micro_batch in group]


def reused_samples(update: Update) -> Iterator[Sampled]:
    """Yield the samples of a student update, for the critic to learn from. The run may be stopped before each group."""
    for group, samples in update.samples:
        group.before_part()
        yield group, samples


@torch.no_grad()
def critic_sample(nets: Nets, plan: Plan, phase: Phase, batch: Batch) -> Rollout:
    """Return a rollout without gradient for the critic. The plan says whether it stops after `batch.stop` steps, as the
    student's rollouts do, or takes all steps of the phase."""
    stops = {"stopped": batch.stop, "finished": phase.steps}
    return sample_student(nets, phase, batch, stops[plan.fake_samples])


def critic_errors(nets: Nets, plan: Plan, phase: Phase, batch: Batch, sample: Rollout) -> tuple[Tensor, Tensor]:
    """Add noise to the samples and evaluate the critic. Returns its loss and its `critic_gap`, both scalars."""
    x_t = renoise(finite("sample", sample.x_s), batch.eps, phase.end, batch.t)
    v = nets.critic_velocity(x_t, batch.t, batch.cond)
    loss = critic_loss(plan, phase, v, sample, batch.eps, x_t, batch.t).mean()
    return finite("critic_loss", loss), critic_gap(phase, v.detach(), sample, x_t, batch.t).mean()
