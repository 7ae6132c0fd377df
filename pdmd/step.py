"""The updates of a training step. Read `update_student` first.

The teacher is frozen. The critic, also called the fake score network, learns the velocity of the student's own
distribution (`fit_fake`). The student moves where the critic and the teacher disagree (`update_student`). In a plan
without a critic, the student is regressed on the teacher's steps (`follow_teacher`).

Nothing here depends on a method's name: the plan says what differs. Each update accumulates its gradient over `parts`
micro-batches. `before_part` is called before each micro-batch, and may raise to stop the run. Micro-batches and their
groups (trainees.py) only save memory, and do not change the result.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

import torch
from torch import Tensor

from pdmd._earlier_names import also_accepts
from pdmd.draw import Batch
from pdmd.flow import euler, renoise, x0_from_velocity
from pdmd.loss import fake_gap, fake_loss, normaliser, path_loss, student_gradient, student_loss
from pdmd.plan import Phase, Plan
from pdmd.rollout import MEAN_VELOCITY, Rollout, jumps, network_of, rollout
from pdmd.trainees import BeforePart, Group, Networks, finite, in_groups, nothing

#: A group of micro-batches, and the student's rollout for each micro-batch.
Sampled = tuple[Group, Sequence[Rollout]]


@dataclass(frozen=True)
class Update:
    """The statistics of a student update. The value of its surrogate loss is not informative.

    `gradient` is the mean square of the gradient at the samples, and `norm` is the gradient's norm at the weights.
    `normaliser` (n,) is the divisor of each sample's normalised gradient. The critic can reuse the `samples`.

    Without a critic, `gradient` is the mean squared error of the student's velocities, and there are no normalisers or
    samples.
    """

    gradient: Tensor
    norm: Tensor
    normaliser: Tensor | None
    samples: Sequence[Sampled] = ()


# The student


def update_student(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: BeforePart = nothing
) -> Update:
    """One update of the student, down the gradient of the reverse KL between its noisy samples and the teacher's."""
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
                score_difference(nets, plan, phase, micro_batch, sample)
                for micro_batch, sample in zip(group.micro_batches, samples, strict=True)
            ]
        # 4. Backpropagate the loss.
        scored = zip(group.micro_batches, group.shares, samples, differences, strict=True)
        for micro_batch, share, sample, difference in scored:
            for x_s in with_graph(nets, phase, micro_batch, sample):
                nets.student.backward(share * student_loss(x_s, sample, difference.gradient))
            gradients.append(difference.gradient)
            normalisers.append(difference.normaliser)
        sampled.append((group, [sample.detached() for sample in samples]))
    # 5. Descend.
    norm = nets.student.step("student")
    return Update(torch.cat(gradients).pow(2).mean(), norm, torch.cat(normalisers), sampled)


def sample_student(nets: Networks, phase: Phase, batch: Batch, stop: int) -> Rollout:
    """The student's samples x_s at the end of the phase, after `stop` steps."""
    return rollout(nets.teacher.velocity, nets.student.net, phase, batch.start, batch.cond, stop)


@dataclass(frozen=True)
class ScoreDifference:
    """The `gradient` at the student's samples (n, ...), and the `normaliser` of each sample (n,)."""

    gradient: Tensor
    normaliser: Tensor


def score_difference(nets: Networks, plan: Plan, phase: Phase, batch: Batch, sample: Rollout) -> ScoreDifference:
    """Add noise to the samples, and compare the velocities of the guided teacher and of the critic at x_t."""
    x_t = renoise(finite("sample", sample.x_s), batch.eps, phase.end, batch.t)
    teacher_v = finite("teacher", nets.teacher.guided(x_t, batch.t, batch.cond))
    critic_v = nets.fake_velocity(x_t, batch.t, batch.cond)
    gradient = finite("gradient", student_gradient(plan, phase, sample, x_t, batch.t, teacher_v, critic_v))
    return ScoreDifference(gradient, normaliser(sample, x0_from_velocity(x_t, teacher_v, batch.t)))


def with_graph(nets: Networks, phase: Phase, batch: Batch, sample: Rollout) -> Iterable[Tensor]:
    """The samples x_s through which the gradient reaches the student. If the rollout kept no graph, the steps that need
    one are recomputed. With `each_step`, every step yields its own x_s by jumping to the phase's end."""
    if sample.x_s.requires_grad:
        return [sample.x_s]
    if phase.full_graph:
        return [sample_student(nets, phase, batch, batch.stop).x_s]
    return jumps(nets.teacher.velocity, nets.student.net, phase, sample, batch.cond)


# The critic


@also_accepts("pdmd.step_compat:first_fit_fake")
def fit_fake(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: BeforePart = nothing
) -> Tensor:
    """One critic update on fresh samples of the student. Returns the critic's mean `fake_gap`, a scalar."""
    return fit_fake_on(nets, plan, phase, fresh_samples(nets, plan, phase, batch, parts, before_part))


def fit_fake_on(nets: Networks, plan: Plan, phase: Phase, sampled: Iterable[Sampled]) -> Tensor:
    """One critic update on these samples. Returns the critic's mean `fake_gap`, a scalar."""
    assert nets.fake
    gaps = []
    nets.fake.clear_gradient()
    for group, samples in sampled:
        with nets.teacher_on_device():  # the critic may be an adapter on the teacher's network
            for micro_batch, share, sample in zip(group.micro_batches, group.shares, samples, strict=True):
                loss, gap = fake_errors(nets, plan, phase, micro_batch, sample)
                nets.fake.backward(share * loss)
                gaps.append(share * gap)
    nets.fake.step("fake")
    return torch.stack(gaps).sum()


def fresh_samples(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: BeforePart = nothing
) -> Iterator[Sampled]:
    """New rollouts of the student for the critic to learn from, one group of micro-batches at a time."""
    for group in in_groups(nets, batch, parts, before_part):
        yield group, [fake_sample(nets, plan, phase, micro_batch) for micro_batch in group]


def reused_samples(update: Update) -> Iterator[Sampled]:
    """The samples of a student update, for the critic to learn from. The run may be stopped before each group."""
    for group, samples in update.samples:
        group.before_part()
        yield group, samples


@torch.no_grad()
def fake_sample(nets: Networks, plan: Plan, phase: Phase, batch: Batch) -> Rollout:
    """A rollout without gradient for the critic: with the batch's random stop or finished, as the plan says."""
    stops = {"stopped": batch.stop, "finished": phase.steps}
    return sample_student(nets, phase, batch, stops[plan.fake_samples])


@also_accepts("pdmd.step_compat:losses_of_parts", sample=Rollout)
def fake_errors(nets: Networks, plan: Plan, phase: Phase, batch: Batch, sample: Rollout) -> tuple[Tensor, Tensor]:
    """Add noise to the samples and evaluate the critic. Returns its loss and its detached `fake_gap`, both scalars."""
    x_t = renoise(finite("sample", sample.x_s), batch.eps, phase.end, batch.t)
    v = nets.fake_velocity(x_t, batch.t, batch.cond)
    loss = fake_loss(plan, phase, v, sample, batch.eps, x_t, batch.t).mean()
    return finite("fake_loss", loss), fake_gap(phase, v.detach(), sample, x_t, batch.t).mean()


@also_accepts("pdmd.step_compat:first_fake_error")
def fake_error(nets: Networks, plan: Plan, phase: Phase, batch: Batch, sample: Rollout | None = None) -> Tensor:
    """The critic's loss, a scalar, on `sample` or else on fresh samples of the student."""
    return fake_errors(nets, plan, phase, batch, sample or fake_sample(nets, plan, phase, batch))[0]


# The student, in methods without a critic


def follow_teacher(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: BeforePart = nothing
) -> Update:
    """Regress each of the student's steps on the teacher's mean velocity over that step, with one optimiser step for
    each. The next step starts from the student's own output, without gradient."""
    groups = in_groups(nets, batch, parts, before_part, phase.times)
    samples = [group.starts for group in groups]
    errors, norms = [], []
    for step, (t, s) in enumerate(pairwise(phase.times)):
        step_nets = nets.with_student(network_of(nets.student.net, phase, step))
        nets.student.clear_gradient()
        for i, group in enumerate(groups):
            samples[i], losses = follow_step(step_nets, plan, group, samples[i], t, s)
            errors += [2 * loss / phase.steps for loss in losses]
        norms.append(nets.student.step("student", plan.unit_gradients))
    return Update(torch.stack(errors).sum(), torch.stack(norms).max(), None)


def follow_step(
    nets: Networks, plan: Plan, group: Group, xs: Sequence[Tensor], t: float, s: float
) -> tuple[list[Tensor], list[Tensor]]:
    """Accumulate the gradient of the step from noise level t to s. `xs` has the samples at t for each micro-batch of
    the group. Returns the samples at s and the loss of each micro-batch."""
    with group.graph_if_it_fits():
        vs = [nets.student_velocity(x, t, micro_batch.cond) for micro_batch, x in zip(group, xs, strict=True)]
    targets = []
    for micro_batch, x, v in zip(group.micro_batches, xs, vs, strict=True):
        target = MEAN_VELOCITY[plan.along](nets.teacher, x, v.detach(), micro_batch.cond, t, s, plan.points)
        targets.append(finite("teacher", target))
    losses = []
    for micro_batch, share, x, v, target in zip(group.micro_batches, group.shares, xs, vs, targets, strict=True):
        v_with_graph = v if v.requires_grad else nets.student_velocity(x, t, micro_batch.cond)
        loss = share * path_loss(v_with_graph, target)
        nets.student.backward(loss)
        losses.append(loss.detach())
    return [euler(x, v.detach(), t, s) for x, v in zip(xs, vs, strict=True)], losses


# The names of version 0.3.0.
ask, Answer = score_difference, ScoreDifference
