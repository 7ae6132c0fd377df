"""Checks the generic teacher against its unmodified diffusers pipeline, step by step, before anything is trained.

The teacher gets its velocities by running single steps of the pipeline out of context, which could go wrong for an
unknown pipeline.

So `check_steps` lets the pipeline sample a prompt in the ordinary way, with its encoders, a first-order scheduler, and
the teacher's number of steps. After each step, the teacher takes the same step from the same latent. It must call the
denoiser with the same arguments, and from the same outputs it must reach the same latent.

Both would call the same denoiser, so the denoiser does not have to run. The pipeline gets random outputs, and `Echo`
repeats them to the teacher. That takes seconds even for a large model. It also shows a wrong argument exactly, however
little the network would react to it.

The pipeline runs in float32 here. untouched.py compares the teacher with the pipeline's own scheduler and precision.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import Any

import torch
from PIL import Image
from torch import Tensor, nn
from torch.utils._pytree import tree_map_only

from pdmd.flow import euler
from pdmd.teachers.families.stock.calls import TOLERANCE, DenoiserCall, RandomNetwork, by_path, differing_paths, same
from pdmd.teachers.families.stock.loop import Loop

#: The teacher's velocity (1, ...) with a network, at x (1, ...) and t (1,).
Velocity = Callable[[nn.Module, Tensor, Tensor], Tensor]


class Echo(nn.Module):
    """A network that expects the calls that the pipeline made in one step, and repeats the outputs that they got.

    It raises ValueError for any other call, and removes each call from `calls` as it answers it. Its outputs are
    multiplied by `weight`, which is 1, to show whether a gradient gets through the pipeline.
    """

    def __init__(self, calls: list[DenoiserCall], device: torch.device) -> None:
        super().__init__()
        self.calls = calls
        self.weight = nn.Parameter(torch.ones((), device=device))

    def forward(self, *args: Any, **kwargs: Any) -> Any:
        if not self.calls:
            raise ValueError("pdmd calls the network more often than the unmodified pipeline does")
        expected = self.calls.pop(0)
        if paths := differing_paths(by_path(args, kwargs), expected.arguments):
            raise ValueError(f"the network's {paths[0]} differs from the unmodified pipeline's")
        return tree_map_only(Tensor, lambda y: self.weight * y, expected.output)


def check_steps(loop: Loop, velocity: Velocity, prompt: str, image: Image.Image | None, steps: int) -> None:
    """Check the teacher's `velocity` for a prompt and its image against all steps of the unmodified pipeline.

    `loop` holds the pipeline and the arguments of its call. Raises a ValueError that names the first step that differs,
    and what differs in it.
    """
    scheduler = loop.levels.scheduler(steps)
    network = RandomNetwork(loop)
    stock_step = scheduler.step
    previous_latent: Tensor | None = None  # where the previous step ended
    steps_taken = 0

    @wraps(stock_step)
    def step(model_output: Tensor, timestep: Any, sample: Tensor, *args: Any, **kwargs: Any) -> Any:
        """Take the scheduler's own step, and check that the teacher takes the same step."""
        nonlocal previous_latent, steps_taken
        stepped = stock_step(model_output, timestep, sample, *args, **kwargs)
        t, s = loop.levels.grid(scheduler)[steps_taken : steps_taken + 2]
        try:
            _check_start(sample, previous_latent)
            previous_latent = None  # free its memory
            # Convert the scheduler's latents to pdmd's scale. For a flow model, the factor is 1.
            x_t = loop.levels.scale(t) * sample
            x_s = loop.levels.scale(s) * stepped[0]
            _check_step(velocity, Echo(network.calls, loop.device), x_t, x_s, t, s)
        except ValueError as error:
            raise ValueError(f"in step {steps_taken + 1} of {steps}, {error}") from None
        previous_latent = stepped[0].clone()
        steps_taken += 1
        return stepped

    scheduler.step = step  # the checks happen while the pipeline runs
    loop.run_with_encoders(prompt, image, scheduler, network, steps)
    if steps_taken != steps:
        raise ValueError(f"its scheduler takes {steps_taken} of its {steps} steps")


def _check_start(sample: Tensor, previous: Tensor | None) -> None:
    """Raise ValueError unless a step starts where the `previous` step ended. The first must start from pure noise."""
    if previous is None:
        tolerance = 5 / sample.numel() ** 0.5  # five standard errors
        if abs(sample.mean()) > tolerance or abs(sample.std() - 1) > tolerance:
            raise ValueError("the pipeline does not start from pure noise")
    elif not same(sample, previous):
        raise ValueError("the pipeline has changed the latent since the step before")


def _check_step(velocity: Velocity, echo: Echo, x_t: Tensor, x_s: Tensor, t: float, s: float) -> None:
    """Raise ValueError unless the teacher's Euler step from x_t at noise level t arrives at x_s at noise level s."""
    if not 1 + TOLERANCE > t > s:
        raise ValueError(f"the noise level goes from {t:.3g} to {s:.3g}, and not down from 1")
    with torch.enable_grad():
        v = velocity(echo, x_t, x_t.new_full((1,), t))
    if echo.calls:
        raise ValueError("the unmodified pipeline calls the network more often than pdmd does")
    if not v.requires_grad:
        raise ValueError("the pipeline lets no gradient through")
    error = float((euler(x_t, v, t, s) - x_s).norm() / (x_s - x_t).norm())
    if not error < TOLERANCE:
        raise ValueError(f"pdmd's step differs from the unmodified pipeline's by {error:.1%}")
