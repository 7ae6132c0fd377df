"""The noise of a seed, and Euler's method for a teacher and for a student."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise

import torch
from torch import Tensor, nn

from pdmd.flow import euler
from pdmd.io.console.progress import Update
from pdmd.teachers import Cond, Teacher


def noise(teacher: Teacher, seeds: Sequence[int], frames: int) -> Tensor:
    """Return standard normal latents (n, *shape), one for each seed. A seed gives the same noise in any batch."""
    shape = teacher.shape(frames)
    latents = [torch.randn(shape, generator=torch.Generator().manual_seed(seed)) for seed in seeds]
    return torch.stack(latents).to(teacher.device)


def counted[T](steps: Iterable[T], progress: Update | None) -> Iterator[T]:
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
    """Take the teacher's Euler steps with guidance, from the latents x at grid[0]. Returns the latents at grid[-1].

    `settle` matters if the teacher has networks that are offloaded to the CPU. With it, each network stays on the
    device until the next is needed, instead of moving there for every call.
    """
    for t, s in counted(pairwise(grid), progress):
        if settle:
            teacher.keep_on_device((), (), t)  # keeps the teacher's network for noise level t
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
    """Take a student's Euler steps, from the latents x at grid[0]. Returns the latents after the last step.

    Step i is made by the expert `nets[expert_of_step[i]]`. The teacher supplies the code that calls it. Unless all
    experts fit on the device, only the current expert stays there.
    """
    for t, s, k in counted(zip(grid, grid[1:], expert_of_step, strict=False), progress):
        # The first argument stays on the device, and the rest of the second is offloaded.
        teacher.keep_on_device(nets if teacher.experts_fit_on_device else [nets[k]], nets)
        x = euler(x, teacher.velocity(nets[k], x, x.new_full((len(x),), t), cond), t, s)
    return x
