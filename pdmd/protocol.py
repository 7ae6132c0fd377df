"""What the trainer needs from a teacher. `pdmd.teachers.load_teacher` returns such a teacher for any model."""

from __future__ import annotations  # or inspect.signature would fail on the types that are imported late

from abc import abstractmethod
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, Self

from pdmd.errors import UserError

if TYPE_CHECKING:  # commands refuse bad input before they load torch
    import torch
    from torch import Tensor, nn

__all__ = ["Cond", "Teacher"]


class Cond(Protocol):
    """The conditions of n samples: a tensor (n, ...), or an object that holds several such tensors."""

    def __len__(self) -> int: ...
    def __getitem__(self, rows: Any, /) -> Self: ...
    def to(self, device: torch.device, /) -> Self: ...


class Teacher(Protocol):
    """A frozen flow model. A subclass implements the first five methods. Latents and velocities are float32."""

    @abstractmethod
    def network(self, t: float = 1.0) -> nn.Module:
        """Return a trainable copy of the teacher's network. If it has several, the noise level t selects the
        network."""

    @abstractmethod
    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """Return the velocity (n, ...) of such a copy at x (n, ...) and t (n,), without CFG."""

    @abstractmethod
    def guided(self, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """Return the teacher's own velocity (n, ...) with CFG, without gradient."""

    @abstractmethod
    def initial_noise(self, n: int, t: float, rng: torch.Generator) -> Tensor:
        """Return random latents (n, ...) at the first noise level t of a sampler, on the teacher's device."""

    @abstractmethod
    def training_conditions(self) -> Cond:
        """Return the conditions to train on by default, such as encoded prompts or class labels."""

    def write_student(
        self, experts: Sequence[nn.Module], grid: Sequence[float], steps: Sequence[int], folder: str | Path
    ) -> None:
        """Write a student into a new folder. A teacher that does not override this cannot save its students.

        `grid` has the N + 1 noise levels of the student's N steps, and `steps` the index of each step's expert.
        """
        raise UserError("pdmd could not load this teacher's student; use a pdmd.FlowModel, or save trainer.experts")

    # Only a teacher with a network for each range of noise levels, such as Wan2.2, overrides the rest.

    #: The noise levels between its networks, in descending order.
    bounds: Sequence[float] = ()

    def is_offloaded(self, t: float) -> bool:
        """Return whether its network for noise level t is offloaded."""
        return False

    def hold_at(self, t: float) -> AbstractContextManager[None]:
        """Keep its network for noise level t on the device inside this block."""
        return nullcontext()

    def hold(self, net: nn.Module) -> AbstractContextManager[None]:
        """Keep an offloaded network on the device inside this block. Otherwise it is moved for each call."""
        return nullcontext()
