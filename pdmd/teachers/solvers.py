"""The noise of a seed, and the Euler steps of a teacher and of a student. Sampling and validation both use them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import TypeVar

import torch
from torch import Tensor, nn

from pdmd.flow import euler
from pdmd.io.progress import Update
from pdmd.teachers import Cond, Teacher

T = TypeVar("T")


def noise(teacher: Teacher, seeds: Sequence[int], frames: int) -> Tensor:
    """Noise (n, *shape), one latent per seed. A seed gives the same noise in any batch."""
    shape = teacher.shape(frames)
    latents = [torch.randn(shape, generator=torch.Generator().manual_seed(seed)) for seed in seeds]
    return torch.stack(latents).to(teacher.device)


def counted(steps: Iterable[T], progress: Update | None) -> Iterator[T]:
    """Yield the steps, and call `progress(done, total)` before each step and at the end."""
    all_steps = list(steps)
    for done, step in enumerate(all_steps):
        if progress:
            progress(done, len(all_steps))
        yield step
    if progress:
        progress(len(all_steps), len(all_steps))


@torch.no_grad()
def guided_flow(
    teacher: Teacher, x: Tensor, cond: Cond, grid: Sequence[float], settle: bool = False, progress: Update | None = None
) -> Tensor:
    """The guided teacher's Euler steps from x at grid[0] to x at grid[-1]. With `settle` a network stays on the device
    until the next network is needed."""
    for t, s in counted(pairwise(grid), progress):
        if settle:
            teacher.keep_on_device((), (), t)
        x = euler(x, teacher.guided(x, x.new_full((len(x),), t), cond), t, s)
    return x


@torch.no_grad()
def expert_flow(
    teacher: Teacher,
    nets: Sequence[nn.Module],
    expert_of_step: Sequence[int],
    x: Tensor,
    cond: Cond,
    grid: Sequence[float],
    progress: Update | None = None,
) -> Tensor:
    """A student's Euler steps over the grid, each by its expert. Unless all experts fit, one expert at a time
    stays on the device."""
    for t, s, k in counted(zip(grid, grid[1:], expert_of_step, strict=False), progress):
        teacher.keep_on_device(nets if teacher.experts_fit_on_device else [nets[k]], nets)
        x = euler(x, teacher.velocity(nets[k], x, x.new_full((len(x),), t), cond), t, s)
    return x
