"""The methods without a critic, `trajectory` and `path`, and the warm start that they give to the other methods.

Each of the student's steps is regressed on the guided teacher's mean velocity over that step. `trajectory` takes that
mean along the student's straight step, and `path` along the teacher's own path. DMD, SGTS and Phased DMD themselves
need nothing from this file.

The entry point is `follow_teacher`. `nets` holds the teacher and the student, `plan` describes the method, and a
`phase` is a run of consecutive sampling steps through the noise levels `phase.times`. The student may have several
networks, its "experts". A `group` is a few micro-batches, each with its `share` of the batch.
"""

from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from itertools import groupby, pairwise

import torch
from torch import Tensor, nn

from pdmd.draw import Batch
from pdmd.experts import network_of
from pdmd.flow import euler
from pdmd.plan import Phase, Plan, by_expert, expert_at
from pdmd.protocol import Cond, Teacher
from pdmd.trainees import BeforePart, Group, Nets, Update, finite, in_groups, nothing

__all__ = [
    "MEAN_VELOCITY", "along_line", "along_path", "follow_teacher", "path_loss", "predict_and_correct",
    "warm_start_plan",
]  # fmt: skip

#: Fine details appear at the lowest noise levels, so on the way to t = 0 the teacher's steps shrink with this power.
SHRINK = 1.5
#: Adam's momentum in a warm start. Regression has no critic that could fall behind.
WARM_START_BETA1 = 0.9


# The student's update


def follow_teacher(
    nets: Nets, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: BeforePart = nothing
) -> Update:
    """Regress each sampling step of a phase on the teacher's mean velocity over that step.

    Each sampling step gets one optimiser step, and the next starts from the student's own output, without gradient. The
    batch is split into `parts` micro-batches, and `before_part` is called before each, so that a run can be stopped.

    Returns the mean squared error of the velocities, averaged over the steps, and the largest gradient norm.
    """
    groups = in_groups(nets, batch, parts, before_part, phase.times)
    samples = [group.starts for group in groups]  # for each group, the current x of each of its micro-batches
    errors, norms = [], []
    swaps_networks = any(nets.teacher.is_offloaded(t) for t in phase.times)
    for step, (t, s) in enumerate(pairwise(phase.times)):
        step_nets = nets.with_student(network_of(nets.student.net, phase, step))
        nets.student.clear_gradient()
        # A LoRA student runs on one of the teacher's networks, which must be on the device for the backward pass too.
        with nets.teacher.hold(step_nets.student.net) if swaps_networks else nullcontext():
            for i, group in enumerate(groups):
                samples[i], losses = follow_step(step_nets, plan, group, samples[i], t, s)
                errors += [2 * loss / phase.steps for loss in losses]  # a loss is half the squared error
        norms.append(nets.student.step("student", plan.unit_gradients))
    return Update(torch.stack(errors).sum(), torch.stack(norms).max(), None)


def follow_step(
    nets: Nets, plan: Plan, group: Group, xs: Sequence[Tensor], t: float, s: float
) -> tuple[list[Tensor], list[Tensor]]:
    """Accumulate the gradient of the step from noise level t to s. `xs` has the samples at t for each micro-batch of
    the group. Returns the samples at s and the loss of each micro-batch."""
    # With several micro-batches, their graphs would fill the memory. So their velocities are computed without a graph
    # here, and again with one just before each backward pass.
    with group.graph_if_it_fits():
        vs = [nets.student_velocity(x, t, micro_batch.cond) for micro_batch, x in zip(group, xs, strict=True)]
    targets = []
    middle = (t + s) / 2  # if the teacher's network for this step is offloaded, it is loaded once for the whole group
    with nets.teacher.hold_at(middle) if nets.teacher.is_offloaded(middle) else nullcontext():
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


def path_loss(v: Tensor, target: Tensor) -> Tensor:
    """Return the student's loss, a scalar: half the mean squared error of a step's velocity v."""
    return 0.5 * (v.float() - target).pow(2).mean()


# The teacher's mean velocity


@torch.no_grad()
def along_line(teacher: Teacher, x: Tensor, v: Tensor, cond: Cond, t: float, s: float, points: int) -> Tensor:
    """Return the guided teacher's mean velocity (n, ...) on the straight line that the student's velocity v follows
    from x at noise level t down to s. It uses the midpoint rule with `points` equal intervals."""
    total = torch.zeros_like(x)
    for k in range(points):
        u = t + (k + 0.5) / points * (s - t)
        total += teacher.guided(euler(x, v, t, u), x.new_full((len(x),), u), cond)
    return total / points


@torch.no_grad()
def along_path(
    teacher: Teacher, x: Tensor, v: Tensor, cond: Cond, t: float, s: float, points: int, shrink: float = SHRINK
) -> Tensor:
    """Return the guided teacher's mean velocity (n, ...) on its own path from x at noise level t down to s, in `points`
    small steps. The student's velocity v is not used. On the way to s = 0 the steps shrink with the power `shrink`."""
    power = shrink if s == 0 else 1.0
    levels = [t, *(s + (t - s) * (1 - k / points) ** power for k in range(1, points + 1))]
    return (x - predict_and_correct(teacher, x, cond, levels)) / (t - s)


@torch.no_grad()
def predict_and_correct(
    teacher: Teacher, x: Tensor, cond: Cond, levels: Sequence[float], euler_last: bool = False
) -> Tensor:
    """Return the guided teacher's latents (n, ...) at the last of the noise `levels`, from x at the first.

    The solver is of second order and calls the teacher once per step. The Adams-Bashforth rule predicts a step. The
    velocity at the predicted point first corrects that step by the trapezoidal rule, and then predicts the next step.
    Nothing corrects the last step, so it may overshoot if it is long. `euler_last` makes it a plain Euler step instead.
    """
    x_u, v_u = x, teacher.guided(x, x.new_full((len(x),), levels[0]), cond)
    predicted = euler(x_u, v_u, levels[0], levels[1])
    for u_previous, u, u_next in zip(levels, levels[1:], levels[2:], strict=False):
        v_previous, v_u = v_u, teacher.guided(predicted, x.new_full((len(x),), u), cond)
        x_u = euler(x_u, (v_previous + v_u) / 2, u_previous, u)
        if euler_last and u_next == levels[-1]:
            return euler(x_u, v_u, u, u_next)
        slope = (v_u - v_previous) / (u - u_previous)
        predicted = euler(x_u, v_u + slope * (u_next - u) / 2, u, u_next)
    return predicted


#: The regression target of a method without a critic, for each value of `Plan.along`.
MEAN_VELOCITY = {"line": along_line, "path": along_path}


# The warm start


def warm_start_plan(plan: Plan, bounds: Sequence[float] = ()) -> Plan:
    """Return the plan of a warm start, in which one network learns all steps. The plan's experts are then initialised
    from it.

    A teacher may have several networks, with the noise levels between them in `bounds`. Then the experts that start as
    copies of the same teacher network share one phase of the warm start, and the first of them learns all their steps.
    For example, if experts 0 and 1 start from the teacher's first network and expert 2 from its second, the warm start
    trains experts 0 and 2.
    """
    assert plan.warm_start

    def teacher_network(phase: Phase) -> int:
        return int(expert_at(plan.level(phase.expert), bounds))

    phases = []
    for _, group in groupby(by_expert(plan.phases), teacher_network):
        first, *others = group
        times = first.times
        for phase in others:
            times += phase.times[1:]
        phases.append(Phase(times, times[-1], 1.0, first.expert, each_step=True))
    return replace(plan.warm_start.method, phases=tuple(phases), interleaved=True)


def share_warm_start(plan: Plan, bounds: Sequence[float], experts: Sequence[nn.Module]) -> None:
    """Give each expert the weights of the network that learned its steps in the warm start."""
    learned_by = dict(zip(plan.experts, warm_start_plan(plan, bounds).experts, strict=True))
    for expert, source in learned_by.items():
        for weights, learned in zip(experts[expert].parameters(), experts[source].parameters(), strict=True):
            weights.data.copy_(learned.data)
