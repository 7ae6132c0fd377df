"""The functions and classes that pdmd.step and its neighbours had in earlier versions, written in terms of today's.

pdmd's own code uses none of them. Their signatures were released, and must not change.

Some functions kept their name but changed their arguments, so one name has to serve two signatures. The decorator
`also_accepts` does that. For example, `fit_fake(nets, ...)` runs `fit_fake` itself, whereas version 0.1.0's call
`fit_fake(teacher, ...)` is handed to `first_fit_fake`. Each `first_NAME` is NAME as version 0.1.0 had it.

Earlier versions called the critic `fake`, and the student `expert` or `generator`. Today `Nets` bundles the teacher,
the student and the critic, a Trainee is a network with its optimiser, and a Batch holds an update's samples, noise and
noise levels. The critic's "gap" says how far it lags behind the student.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter

import torch
from torch import Generator, Tensor, nn

from pdmd import draw as drawing
from pdmd import step
from pdmd._compat.earlier_names import also_accepts, earlier_keywords
from pdmd.draw import Batch
from pdmd.flow import renoise
from pdmd.loss import importance_weight
from pdmd.plan import Phase, Plan
from pdmd.rollout import Rollout
from pdmd.teachers import Cond, Teacher
from pdmd.trainees import BeforePart, Nets, Trainee, in_groups, nothing

# Up to version 0.5.0, which called the critic `fake`


@dataclass(frozen=True)
class Networks:
    """`Nets` with the earlier names of its fields. It has all members of `Nets`, so the updates take either."""

    teacher: Teacher
    expert: Trainee
    fake: Trainee | None
    level: float | None = None

    # The members of `Nets`, under both their earlier names and today's.
    student = property(attrgetter("expert"))
    critic = property(attrgetter("fake"))
    student_velocity = Nets.student_velocity
    fake_velocity = critic_velocity = Nets.critic_velocity
    answering = teacher_on_device = Nets.teacher_on_device

    def with_student(self, net: nn.Module) -> Networks:
        return replace(self, expert=replace(self.expert, net=net))

    def groups(self, batch: Batch, parts: int, levels: Sequence[float] = ()) -> list[list[tuple[Batch, float]]]:
        """Return `in_groups` as up to version 0.3.0: lists of (micro-batch, its fraction of the batch)."""
        groups = in_groups(Nets(self.teacher, self.expert, self.fake, self.level), batch, parts, nothing, levels)
        return [list(zip(group.micro_batches, group.shares, strict=True)) for group in groups]


@also_accepts("pdmd._compat.step_compat:first_fit_fake")
def fit_fake(
    nets: Nets, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: BeforePart = nothing
) -> Tensor:
    """Update the critic once, on fresh samples of the student. Returns the critic's mean `critic_gap`, a scalar."""
    return step.update_critic(nets, plan, phase, step.fresh_samples(nets, plan, phase, batch, parts, before_part))


@also_accepts("pdmd._compat.step_compat:first_fake_error")
def fake_error(nets: Nets, plan: Plan, phase: Phase, batch: Batch, sample: Rollout | None = None) -> Tensor:
    """Return the critic's loss, a scalar, on `sample` or else on fresh samples of the student."""
    return step.critic_errors(nets, plan, phase, batch, sample or step.critic_sample(nets, plan, phase, batch))[0]


# For these two, the number of arguments does not show which form a call means, but one argument's type does. A call
# goes to today's function if its `sample` is a Rollout, or its `x0` a Tensor, and otherwise to the earlier form.
fake_errors = also_accepts("pdmd._compat.step_compat:losses_of_parts", sample=Rollout)(step.critic_errors)
importance = also_accepts("pdmd._compat.step_compat:first_importance", x0=Tensor)(importance_weight)

# Version 0.1.0, whose updates took bare networks and drew their own batches

draw = also_accepts("pdmd._compat.step_compat:first_draw")(drawing.draw)
draw_noise = earlier_keywords(generator="rng")(drawing.draw_noise)
draw_stop = earlier_keywords(generator="rng")(drawing.draw_stop)
draw_t = earlier_keywords(generator="rng")(drawing.draw_t)
ALL_ROWS = slice(None)


@dataclass(frozen=True)
class Draw:
    """The random fields of a `Batch`."""

    stop: int
    t: Tensor
    eps: Tensor


def first_draw(plan: Plan, phase: Phase, like: Tensor, generator: Generator) -> Draw:
    """Draw the stop, the noise levels and the noise for samples in the shape of `like`."""
    batch = drawing.draw(plan, phase, like, like, generator)  # the second `like` fills in for the unused condition
    return Draw(batch.stop, batch.t, batch.eps)


def first_importance(sample: Rollout, x_t: Tensor, s: float, t: Tensor) -> Tensor:
    """Return today's corrected importance weight (n,). It needs the noise that led from x_s to x_t, which is recovered
    by inverting `renoise`."""
    zeros, ones = torch.zeros_like(x_t), torch.ones_like(x_t)
    # `renoise` is linear, x_t = a x_s + b eps. So eps = (x_t - a x_s) / b.
    eps = (x_t - renoise(sample.x_s, zeros, s, t)) / renoise(zeros, ones, s, t)
    return importance_weight(sample.x0, eps, x_t, t)


def parts(n: int, count: int) -> list[tuple[slice, float]]:
    """Return the rows of at most `count` micro-batches of a batch of n, each with its fraction of the batch."""
    return [(slice(int(rows[0]), int(rows[-1]) + 1), len(rows) / n) for rows in torch.arange(n).chunk(count)]


def _evaluated(net: nn.Module) -> Trainee:
    """Wrap a network that is only evaluated as a Trainee, which `Nets` needs. Its optimiser never takes a step."""
    return Trainee(net, torch.optim.SGD(net.parameters()))


def first_fake_error(
    teacher: Teacher,
    plan: Plan,
    phase: Phase,
    expert: nn.Module,
    fake: nn.Module,
    start: Tensor,
    cond: Cond,
    drawn: Draw,
    rows: slice = ALL_ROWS,
) -> Tensor:
    """Return the critic's loss, a scalar, on fresh samples of the student for these `rows` of the batch."""
    batch = Batch(start, cond, drawn.stop, drawn.t, drawn.eps)
    return fake_error(Nets(teacher, _evaluated(expert), _evaluated(fake)), plan, phase, batch[rows])


def first_fit_fake(
    teacher: Teacher,
    plan: Plan,
    phase: Phase,
    expert: nn.Module,
    fake: Trainee,
    start: Tensor,
    cond: Cond,
    generator: Generator,
    count: int = 1,
) -> Tensor:
    """Update the critic once, in `count` micro-batches. Returns the loss, whereas `fit_fake` returns the gap."""
    nets, batch = Nets(teacher, _evaluated(expert), fake), drawing.draw(plan, phase, start, cond, generator)
    total = start.new_zeros(())
    fake.clear_gradient()
    for loss in losses_of_parts(nets, plan, phase, batch, count):
        fake.backward(loss)
        total += loss.detach()
    fake.step("fake")
    return total


def update_generator(
    teacher: Teacher,
    plan: Plan,
    phase: Phase,
    expert: Trainee,
    fake: nn.Module,
    start: Tensor,
    cond: Cond,
    generator: Generator,
    count: int = 1,
) -> step.Update:
    """Update the student once, in `count` micro-batches."""
    batch = drawing.draw(plan, phase, start, cond, generator)
    return step.update_student(Nets(teacher, expert, _evaluated(fake)), plan, phase, batch, count)


# Versions 0.2.0 and 0.3.0


def errors_of_parts(
    nets: Nets, plan: Plan, phase: Phase, batch: Batch, parts: int, before_part: BeforePart = nothing
) -> Iterator[tuple[Tensor, Tensor]]:
    """Yield the critic's loss and gap for each micro-batch, both multiplied by its fraction of the batch."""
    for group, samples in step.fresh_samples(nets, plan, phase, batch, parts, before_part):
        with nets.teacher_on_device():
            for micro_batch, share, sample in zip(group.micro_batches, group.shares, samples, strict=True):
                loss, gap = step.critic_errors(nets, plan, phase, micro_batch, sample)
                yield share * loss, share * gap


def losses_of_parts(
    nets: Nets, plan: Plan, phase: Phase, batch: Batch, parts: int, before_part: BeforePart = nothing
) -> Iterator[Tensor]:
    """Yield only the losses of `errors_of_parts`. This is `fake_errors` as version 0.2.0 had it, without the gap."""
    return (loss for loss, _ in errors_of_parts(nets, plan, phase, batch, parts, before_part))
