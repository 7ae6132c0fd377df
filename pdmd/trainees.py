"""The networks of an update, and the order in which micro-batches pass through them. step.py trains with these.

    Trainee  a network in training, with its optimiser: the student or the critic
    Nets     all that an update needs: the frozen teacher and the two trainees
    Group    micro-batches that pass through one network before the next; `in_groups` splits a batch into these
    Update   what a student update reports

A large teacher may have several networks, its "experts", each for a range of noise levels. Those that do not fit on the
GPU are offloaded, and moving one back is slow. Groups exist so that an update moves each expert only once.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, replace

import torch
from torch import Tensor, nn

from pdmd.draw import Batch
from pdmd.protocol import Cond, Teacher
from pdmd.rollout import Rollout

__all__ = ["Nets", "NotFinite", "Trainee"]


#: Gradients are clipped to this norm.
CLIP = 1.0
#: Called before each micro-batch. It may raise to stop the run.
BeforePart = Callable[[], None]


def nothing() -> None: ...


def all_rows(batch: Batch) -> Batch:
    return batch


class NotFinite(ArithmeticError):  # noqa: N818 - says what a tensor is
    """A tensor, named in the message, holds a NaN or an infinity."""


def finite(name: str, x: Tensor) -> Tensor:
    """Return the tensor x unchanged. Raises NotFinite with this `name` if it holds a NaN or an infinity."""
    if not (x.is_meta or bool(torch.isfinite(x).all())):
        raise NotFinite(name)
    return x


@dataclass(frozen=True)
class Trainee:
    """A network in training and its optimiser.

    Losses are multiplied by `loss_scale`, which is usually 1. With context parallelism, several processes split the
    tokens of a sample, and each has the gradient of its own tokens only. `loss_scale` is then their number, so that the
    average of their gradients is the whole gradient.
    """

    net: nn.Module
    optimizer: torch.optim.Optimizer
    loss_scale: int = 1

    def clear_gradient(self) -> None:
        self.optimizer.zero_grad(set_to_none=True)

    def backward(self, loss: Tensor) -> None:
        (self.loss_scale * loss).backward()

    def step(self, name: str, unit: bool = False) -> Tensor:
        """Take one optimiser step with the clipped gradient, and return the gradient's norm before clipping.

        With `unit`, a smaller gradient is also scaled up, so that its norm is always CLIP. `name`, such as "student",
        is for the error.

        Raises NotFinite if the gradient is not finite before the step, or the weights after it. In the second case the
        state must not be saved.
        """
        weights = [p for group in self.optimizer.param_groups for p in group["params"]]
        norm = finite(f"{name}_gradient", _unsharded(torch.nn.utils.clip_grad_norm_(weights, CLIP)))
        if unit and not norm.is_meta and 0 < norm < CLIP:
            torch._foreach_mul_([p.grad for p in weights if p.grad is not None], CLIP / float(norm))
        self.optimizer.step()
        finite(f"{name}_weights", _unsharded(torch.nn.utils.get_total_norm(weights)))
        return norm

    def descend(self, losses: Iterable[Tensor], name: str, unit: bool = False) -> Tensor:
        """Take one optimiser step on the sum of the losses. Each loss is backpropagated before the next is computed."""
        self.clear_gradient()
        for loss in losses:
            self.backward(loss)
        return self.step(name, unit)


def _unsharded(norm: Tensor) -> Tensor:
    """The norm over all ranks, if the weights are sharded."""
    return norm.full_tensor() if hasattr(norm, "full_tensor") else norm


@dataclass(frozen=True)
class Nets:
    """The networks of an update: the teacher, the student's expert for this phase, and the critic if there is one.

    level     a noise level that says which of the teacher's experts this update uses: the one whose range contains it.
              None if the update is not tied to one expert
    own_rows  returns this process's share of a batch, if several processes split the batch
    """

    teacher: Teacher
    student: Trainee
    critic: Trainee | None
    level: float | None = None
    own_rows: Callable[[Batch], Batch] = all_rows

    def with_student(self, net: nn.Module) -> Nets:
        """Return the same networks with `net` as the student. The optimiser stays, since the experts share it."""
        return replace(self, student=replace(self.student, net=net))

    def student_velocity(self, x: Tensor, t: float, cond: Cond) -> Tensor:
        """The student's velocity (n, ...) at one noise level for all samples.

        `teacher.velocity` runs any network of the teacher's architecture, so it also serves the student and the critic.
        """
        return self.teacher.velocity(self.student.net, x, x.new_full((len(x),), t), cond)

    def critic_velocity(self, x_t: Tensor, t: Tensor, cond: Cond) -> Tensor:
        """The critic's velocity (n, ...). The plan must have a critic."""
        assert self.critic
        return self.teacher.velocity(self.critic.net, x_t, t, cond)

    def teacher_on_device(self) -> AbstractContextManager[None]:
        """Keep the teacher's network for `level` on the device inside this block."""
        return nullcontext() if self.level is None else self.teacher.hold_at(self.level)


@dataclass(frozen=True)
class Group:
    """Micro-batches that all pass through one network before any of them passes through the next. `shares` has each
    micro-batch's fraction of the batch."""

    micro_batches: Sequence[Batch]
    shares: Sequence[float]
    before_part: BeforePart = nothing

    def __iter__(self) -> Iterator[Batch]:
        """The micro-batches. The run may be stopped before each of them."""
        for micro_batch in self.micro_batches:
            self.before_part()
            yield micro_batch

    @property
    def starts(self) -> list[Tensor]:
        """The samples that each micro-batch starts from."""
        return [micro_batch.start for micro_batch in self.micro_batches]

    @contextmanager
    def graph_if_it_fits(self) -> Iterator[None]:
        """Enable autograd inside this block only if the group has one micro-batch.

        The graphs of several micro-batches would fill the memory. So a larger group runs without a graph, and its steps
        are recomputed when the gradient is needed.
        """
        with torch.set_grad_enabled(len(self.micro_batches) == 1):
            yield


def in_groups(
    nets: Nets, batch: Batch, parts: int, before_part: BeforePart, levels: Sequence[float] = ()
) -> list[Group]:
    """Split the batch into `parts` micro-batches, and return them in groups.

    Usually each micro-batch is its own group. They form a single group if the update needs an expert of the teacher
    that is offloaded, so that this expert is moved to the device only once.

    `levels` are the noise levels at which the update evaluates the teacher. They only matter if `nets.level` is None.
    """
    micro_batches, shares = zip(*batch.parts(parts), strict=True)
    used_levels = levels if nets.level is None else [nets.level]
    if any(nets.teacher.is_offloaded(level) for level in used_levels):
        return [Group(micro_batches, shares, before_part)]
    weighted = zip(micro_batches, shares, strict=True)
    return [Group([micro_batch], [share], before_part) for micro_batch, share in weighted]


#: A group of micro-batches, and the student's rollout for each micro-batch.
Sampled = tuple[Group, Sequence[Rollout]]


@dataclass(frozen=True)
class Update:
    """The statistics of a student update. The value of its surrogate loss is not informative.

    gradient    the mean square of the gradient with respect to the samples
    norm        the norm of the gradient with respect to the weights
    normaliser  what each sample's gradient is divided by when it is normalised, (n,)
    samples     the student's rollouts, which the critic can reuse

    Methods without a critic regress the student's velocities instead. `gradient` is then their mean squared error, and
    there are no normalisers or samples.
    """

    gradient: Tensor
    norm: Tensor
    normaliser: Tensor | None
    samples: Sequence[Sampled] = ()
