"""The networks of an update, and how a batch gets through them when memory is short. step.py has the method.

A batch is computed in parts. Usually each part goes through all networks and back before the next part starts. If the
teacher has to be moved to the device first, all parts form one group and share that move.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass

import torch
from torch import Tensor, nn

from pdmd.draw import Batch
from pdmd.teachers import Cond, Teacher

#: Largest norm of a gradient that reaches an optimiser.
CLIP = 1.0
#: Called before each part of a batch. It may raise to stop the run.
BeforePart = Callable[[], None]


def nothing() -> None: ...


class NotFinite(ArithmeticError):  # noqa: N818 - says what a tensor is
    """A tensor, named in the message, holds a NaN or an infinity."""


def finite(name: str, x: Tensor) -> Tensor:
    """The tensor itself. Raises NotFinite with its name if it holds a NaN or an infinity."""
    if not (x.is_meta or bool(torch.isfinite(x).all())):
        raise NotFinite(name)
    return x


@dataclass(frozen=True)
class Trainee:
    """A network in training and its optimiser. Losses are multiplied by `loss_scale`: the number of processes that
    share the tokens of a sample, since each process has the gradient of its own tokens only."""

    net: nn.Module
    optimizer: torch.optim.Optimizer
    loss_scale: int = 1

    def clear_gradient(self) -> None:
        self.optimizer.zero_grad(set_to_none=True)

    def backward(self, loss: Tensor) -> None:
        """Add the gradient of a loss to the network's gradient."""
        (self.loss_scale * loss).backward()

    def step(self, name: str, unit: bool = False) -> Tensor:
        """One optimiser step down the clipped gradient; returns its norm before clipping. With `unit`, a gradient that
        is too short to be clipped is scaled up to that length.

        Raises NotFinite if the gradient is not finite before the step, or the weights after it. In the second case the
        state must not be saved.
        """
        weights = [p for group in self.optimizer.param_groups for p in group["params"]]
        norm = finite(f"{name}_gradient", _whole(torch.nn.utils.clip_grad_norm_(weights, CLIP)))
        if unit and not norm.is_meta and 0 < norm < CLIP:
            torch._foreach_mul_([p.grad for p in weights if p.grad is not None], CLIP / float(norm))
        self.optimizer.step()
        finite(f"{name}_weights", _whole(torch.nn.utils.get_total_norm(weights)))
        return norm

    def descend(self, losses: Iterable[Tensor], name: str, unit: bool = False) -> Tensor:
        """One `step` down the sum of the losses. Each loss is back-propagated before the next is computed."""
        self.clear_gradient()
        for loss in losses:
            self.backward(loss)
        return self.step(name, unit)


def _whole(norm: Tensor) -> Tensor:
    """A norm over weights that may be shared out among processes."""
    return norm.full_tensor() if hasattr(norm, "full_tensor") else norm


@dataclass(frozen=True)
class Networks:
    """The networks of an update: the teacher T, the student's `expert` for this phase, and F, if the plan has one.

    If the teacher has several experts and only one of them answers in this update, `level` is a noise level in that
    expert's range.
    """

    teacher: Teacher
    expert: Trainee
    fake: Trainee | None
    level: float | None = None

    @property
    def student(self) -> Trainee:
        return self.expert

    def student_velocity(self, x: Tensor, t: float, cond: Cond) -> Tensor:
        """The student's velocity (n, ...) at one noise level for all samples."""
        return self.teacher.velocity(self.student.net, x, x.new_full((len(x),), t), cond)

    def fake_velocity(self, x_t: Tensor, t: Tensor, cond: Cond) -> Tensor:
        """F's velocity (n, ...). Only for plans that have an F."""
        assert self.fake
        return self.teacher.velocity(self.fake.net, x_t, t, cond)

    def teacher_on_device(self) -> AbstractContextManager[None]:
        """Keep the teacher's network for `level` on the device inside this block."""
        return nullcontext() if self.level is None else self.teacher.hold_at(self.level)


@dataclass(frozen=True)
class Group:
    """Parts of a batch that all go through one network before any goes through the next. `shares` has each part's share
    of the batch's samples."""

    parts: Sequence[Batch]
    shares: Sequence[float]
    before_part: BeforePart = nothing

    def __iter__(self) -> Iterator[Batch]:
        """The parts. The run may stop before each of them."""
        for part in self.parts:
            self.before_part()
            yield part

    @contextmanager
    def graph_if_it_fits(self) -> Iterator[None]:
        """Record the graph inside this block only if the group has one part. Several graphs would fill the memory, so
        their steps are made again when their gradient is needed."""
        with torch.set_grad_enabled(len(self.parts) == 1):
            yield


def in_groups(
    nets: Networks, batch: Batch, parts: int, before_part: BeforePart, levels: Sequence[float] = ()
) -> list[Group]:
    """The batch in so many parts. They form one group if the teacher's network for `nets.level`, or else for one of
    `levels`, is offloaded; otherwise each part is a group."""
    pieces, shares = zip(*batch.parts(parts), strict=True)
    if any(map(nets.teacher.is_offloaded, levels if nets.level is None else [nets.level])):
        return [Group(pieces, shares, before_part)]
    return [Group([piece], [share], before_part) for piece, share in zip(pieces, shares, strict=True)]
