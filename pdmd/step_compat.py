"""The functions that step.py had in earlier versions, in terms of today's. Today's code uses none."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import torch
from torch import Generator, Tensor, nn

from pdmd import draw as drawing
from pdmd import step
from pdmd._earlier_names import also_accepts, earlier_keywords
from pdmd.draw import Batch
from pdmd.flow import renoise
from pdmd.loss import importance
from pdmd.plan import Phase, Plan
from pdmd.rollout import Rollout
from pdmd.teachers import Cond, Teacher
from pdmd.trainees import BeforePart, Networks, Trainee, nothing

# Version 0.1.0, whose updates took bare networks and drew their own batches

draw = also_accepts("pdmd.step_compat:first_draw")(drawing.draw)
draw_noise = earlier_keywords(generator="rng")(drawing.draw_noise)
draw_t = earlier_keywords(generator="rng")(drawing.draw_t)
ALL_ROWS = slice(None)


@dataclass(frozen=True)
class Draw:
    """The random fields of a `Batch`."""

    stop: int
    t: Tensor
    eps: Tensor


def first_draw(plan: Plan, phase: Phase, like: Tensor, generator: Generator) -> Draw:
    batch = drawing.draw(plan, phase, like, like, generator)  # the condition is not used
    return Draw(batch.stop, batch.t, batch.eps)


def first_importance(sample: Rollout, x_t: Tensor, s: float, t: Tensor) -> Tensor:
    """Today's corrected weight, with the noise that led from x_s to x_t."""
    zeros, ones = torch.zeros_like(x_t), torch.ones_like(x_t)
    eps = (x_t - renoise(sample.x_s, zeros, s, t)) / renoise(zeros, ones, s, t)
    return importance(sample.x0, eps, x_t, t)


def parts(n: int, count: int) -> list[tuple[slice, float]]:
    """The rows of at most `count` micro-batches, each with its fraction of the batch."""
    return [(slice(int(rows[0]), int(rows[-1]) + 1), len(rows) / n) for rows in torch.arange(n).chunk(count)]


def _evaluated(net: nn.Module) -> Trainee:
    """A network that is only evaluated, so its optimiser never takes a step."""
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
    batch = Batch(start, cond, drawn.stop, drawn.t, drawn.eps)
    return step.fake_error(Networks(teacher, _evaluated(expert), _evaluated(fake)), plan, phase, batch[rows])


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
    """One critic update. Returns the loss, where today's returns the gap."""
    nets, batch = Networks(teacher, _evaluated(expert), fake), drawing.draw(plan, phase, start, cond, generator)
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
    """One update of the student."""
    batch = drawing.draw(plan, phase, start, cond, generator)
    return step.update_student(Networks(teacher, expert, _evaluated(fake)), plan, phase, batch, count)


# Versions 0.2.0 and 0.3.0


def errors_of_parts(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int, before_part: BeforePart = nothing
) -> Iterator[tuple[Tensor, Tensor]]:
    """The critic's loss and gap for each micro-batch, times its fraction of the batch."""
    for group, samples in step.fresh_samples(nets, plan, phase, batch, parts, before_part):
        with nets.teacher_on_device():
            for micro_batch, share, sample in zip(group.micro_batches, group.shares, samples, strict=True):
                loss, gap = step.fake_errors(nets, plan, phase, micro_batch, sample)
                yield share * loss, share * gap


def losses_of_parts(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int, before_part: BeforePart = nothing
) -> Iterator[Tensor]:
    """The `fake_errors` of version 0.2.0, which had no gap."""
    return (loss for loss, _ in errors_of_parts(nets, plan, phase, batch, parts, before_part))
