"""The updates of a training step. Read `update_student` first.

T is the frozen teacher. F, the fake-score network, learns the velocity of the student's own distribution (`fit_fake`).
Where F and T disagree, the student moves (`update_student`). A plan without F lets the student copy the teacher's steps
(`follow_teacher`).

Nothing here knows a method's name: plan.py says what differs. Each update takes `parts`, the number of pieces in which
the batch is computed, and `before_part`, which is called before each piece. These only save memory (trainees.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

import torch
from torch import Tensor

from pdmd.draw import Batch
from pdmd.flow import euler, renoise, x0_from_velocity
from pdmd.loss import fake_gap, fake_loss, normaliser, path_loss, student_gradient, student_loss
from pdmd.plan import Phase, Plan
from pdmd.rollout import MEAN_VELOCITY, Rollout, jumps, rollout
from pdmd.trainees import BeforePart, Group, Networks, finite, in_groups, nothing

#: Parts of a batch, with the student's sample for each part.
Sampled = tuple[Group, Sequence[Rollout]]


@dataclass(frozen=True)
class Update:
    """What an update of the student reports, since its surrogate loss says nothing.

    `gradient` is the mean square of the gradient at the samples, `norm` the gradient's norm at the weights, and
    `normaliser` that of each sample (n,). F can learn from the `samples` afterwards. Without F, `gradient` is the mean
    squared error of the student's velocities, and the last two are empty.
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
            samples = [sample_student(nets, phase, part, part.stop) for part in group]
        # 2. Add noise, and 3. ask F and the teacher.
        with torch.no_grad(), nets.teacher_on_device():
            answers = [
                score_difference(nets, plan, phase, part, sample)
                for part, sample in zip(group.parts, samples, strict=True)
            ]
        # 4. The loss.
        for part, share, sample, answer in zip(group.parts, group.shares, samples, answers, strict=True):
            for x_s in with_graph(nets, phase, part, sample):
                nets.student.backward(share * student_loss(x_s, sample, answer.gradient))
            gradients.append(answer.gradient)
            normalisers.append(answer.normaliser)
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
    """Add noise to the samples, and compare the velocities of the guided teacher and of F there."""
    x_t = renoise(finite("sample", sample.x_s), batch.eps, phase.end, batch.t)
    teacher_v = finite("teacher", nets.teacher.guided(x_t, batch.t, batch.cond))
    fake_v = nets.fake_velocity(x_t, batch.t, batch.cond)
    gradient = finite("gradient", student_gradient(plan, phase, sample, x_t, batch.t, teacher_v, fake_v))
    return ScoreDifference(gradient, normaliser(sample, x0_from_velocity(x_t, teacher_v, batch.t)))


def with_graph(nets: Networks, phase: Phase, batch: Batch, sample: Rollout) -> Iterable[Tensor]:
    """The samples x_s through which the gradient reaches the student. If the rollout kept no graph, its last step is
    made again. With `each_step`, every step makes an x_s of its own by jumping to the phase's end."""
    if sample.x_s.requires_grad:
        return [sample.x_s]
    if phase.full_graph:
        return [sample_student(nets, phase, batch, batch.stop).x_s]
    return jumps(nets.teacher.velocity, nets.student.net, phase, sample, batch.cond)


# F


def fit_fake(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: BeforePart = nothing
) -> Tensor:
    """One update of F on fresh samples of the student. Returns `fake_gap`."""
    return fit_fake_on(nets, plan, phase, fresh_samples(nets, plan, phase, batch, parts, before_part))


def fit_fake_on(nets: Networks, plan: Plan, phase: Phase, sampled: Iterable[Sampled]) -> Tensor:
    """One update of F on these samples: add noise, ask F, loss, descend. Returns `fake_gap`."""
    assert nets.fake
    gaps = []
    nets.fake.clear_gradient()
    for group, samples in sampled:
        with nets.teacher_on_device():  # F may be an adapter on the teacher's network
            for part, share, sample in zip(group.parts, group.shares, samples, strict=True):
                loss, gap = fake_errors(nets, plan, phase, part, sample)
                nets.fake.backward(share * loss)
                gaps.append(share * gap)
    nets.fake.step("fake")
    return torch.stack(gaps).sum()


def fresh_samples(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: BeforePart = nothing
) -> Iterator[Sampled]:
    """Samples for F to learn from, one group at a time."""
    for group in in_groups(nets, batch, parts, before_part):
        yield group, [fake_sample(nets, plan, phase, part) for part in group]


def reused_samples(update: Update) -> Iterator[Sampled]:
    """The samples of the student's last update, for F to learn from. The run may stop before each group."""
    for group, samples in update.samples:
        group.before_part()
        yield group, samples


@torch.no_grad()
def fake_sample(nets: Networks, plan: Plan, phase: Phase, batch: Batch) -> Rollout:
    stops = {"stopped": batch.stop, "finished": phase.steps}
    return sample_student(nets, phase, batch, stops[plan.fake_samples])


def fake_errors(nets: Networks, plan: Plan, phase: Phase, batch: Batch, sample: Rollout) -> tuple[Tensor, Tensor]:
    """F's loss on these samples, and its `fake_gap` without gradient. Both are scalars."""
    x_t = renoise(finite("sample", sample.x_s), batch.eps, phase.end, batch.t)
    v = nets.fake_velocity(x_t, batch.t, batch.cond)
    loss = fake_loss(plan, phase, v, sample, batch.eps, x_t, batch.t).mean()
    return finite("fake_loss", loss), fake_gap(phase, v.detach(), sample, x_t, batch.t).mean()


def fake_error(nets: Networks, plan: Plan, phase: Phase, batch: Batch, sample: Rollout | None = None) -> Tensor:
    """F's loss on `sample`, or on fresh samples of the student; a scalar."""
    return fake_errors(nets, plan, phase, batch, sample or fake_sample(nets, plan, phase, batch))[0]


# The student without F


def follow_teacher(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: BeforePart = nothing
) -> Update:
    """One update for each of the student's steps: its velocity learns the teacher's mean velocity over that step. Then
    the samples move on, without gradient, and the next step learns there."""
    groups = in_groups(nets, batch, parts, before_part, phase.times)
    samples = [[part.start for part in group.parts] for group in groups]
    errors, norms = [], []
    for t, s in pairwise(phase.times):
        nets.student.clear_gradient()
        for i, group in enumerate(groups):
            samples[i], losses = follow_step(nets, plan, group, samples[i], t, s)
            errors += [2 * loss / phase.steps for loss in losses]
        norms.append(nets.student.step("student", plan.unit_gradients))
    return Update(torch.stack(errors).sum(), torch.stack(norms).max(), None)


def follow_step(
    nets: Networks, plan: Plan, group: Group, xs: Sequence[Tensor], t: float, s: float
) -> tuple[list[Tensor], list[Tensor]]:
    """Add the gradient of the step from noise level t to s, for the samples `xs` of a group's parts. Returns the
    samples at s, and each part's loss."""
    with group.graph_if_it_fits():
        vs = [nets.student_velocity(x, t, part.cond) for part, x in zip(group, xs, strict=True)]
    targets = []
    for part, x, v in zip(group.parts, xs, vs, strict=True):
        target = MEAN_VELOCITY[plan.along](nets.teacher, x, v.detach(), part.cond, t, s, plan.points)
        targets.append(finite("teacher", target))
    losses = []
    for part, share, x, v, target in zip(group.parts, group.shares, xs, vs, targets, strict=True):
        with_gradient = v if v.requires_grad else nets.student_velocity(x, t, part.cond)
        loss = share * path_loss(with_gradient, target)
        nets.student.backward(loss)
        losses.append(loss.detach())
    return [euler(x, v.detach(), t, s) for x, v in zip(xs, vs, strict=True)], losses
