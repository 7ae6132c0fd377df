"""Checks a teacher against its stock pipeline, step by step, before anything is trained or sampled.

The stock pipeline samples a prompt with its encoders, a first-order scheduler, and the teacher's number of steps. After
each of its steps the teacher takes the same step from the same latent. The teacher must call the denoiser with the same
arguments, and from the same outputs it must reach the same latent.

Both would call the same denoiser, so it does not have to run: random outputs take its place. That takes seconds even
for a large model. It also shows a wrong argument exactly, however little the network would react to it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import wraps
from itertools import cycle
from typing import Any

import torch
from PIL import Image
from torch import Tensor, nn
from torch.utils._pytree import keystr, tree_flatten_with_path, tree_map_only

from pdmd.flow import euler
from pdmd.teachers.families.stock.loop import Loop

#: The largest relative difference that counts as rounding. The loop runs in float32 on every device.
TOLERANCE = 1e-3
#: The teacher's velocity (1, ...) with a network, at x (1, ...) and t (1,).
Velocity = Callable[[nn.Module, Tensor, Tensor], Tensor]


@dataclass(frozen=True)
class DenoiserCall:
    """A call of the stock pipeline to its denoiser. `arguments` has each value by its place in the call."""

    arguments: dict[str, Any]
    output: Any


class Echo(nn.Module):
    """A network that expects the stock pipeline's calls of one step, and answers as the stock pipeline was answered.
    Its outputs depend on `weight`, to show whether a gradient gets through the pipeline."""

    def __init__(self, calls: list[DenoiserCall], device: torch.device) -> None:
        super().__init__()
        self.calls, self.weight = calls, nn.Parameter(torch.ones((), device=device))

    def forward(self, *args: Any, **kwargs: Any) -> Any:
        if not self.calls:
            raise ValueError("pdmd calls the network more often than the stock pipeline does")
        expected, arguments = self.calls.pop(0), _by_place(args, kwargs)
        for place in expected.arguments | arguments:
            if not _same(arguments.get(place), expected.arguments.get(place)):
                raise ValueError(f"the network's {place} differs from the stock pipeline's")
        return tree_map_only(Tensor, lambda y: self.weight * y, expected.output)


def check_steps(loop: Loop, velocity: Velocity, prompt: str, image: Image.Image | None, steps: int) -> None:
    """Check the teacher's `velocity` for a prompt and its image against all steps of the stock pipeline.

    Raises ValueError that names the first step which differs, and what differs in it.
    """
    scheduler, rng, shapes = loop.levels.scheduler(steps), torch.Generator().manual_seed(0), cycle(loop.outputs)
    calls: list[DenoiserCall] = []
    results: list[Tensor] = []  # of the last step
    taken = 0

    def random_network(*args: Any, **kwargs: Any) -> Any:
        output = tree_map_only(Tensor, lambda y: torch.randn(y.shape, generator=rng).to(loop.device), next(shapes))
        calls.append(DenoiserCall(_by_place(args, kwargs), tree_map_only(Tensor, Tensor.clone, output)))
        return output

    stock_step = scheduler.step

    @wraps(stock_step)
    def step(model_output: Tensor, timestep: Any, sample: Tensor, *args: Any, **kwargs: Any) -> Any:
        nonlocal taken
        stepped = stock_step(model_output, timestep, sample, *args, **kwargs)
        t, s = loop.levels.grid(scheduler)[taken : taken + 2]
        try:
            _check_start(sample, results.pop() if results else None)
            x_t, x_s = loop.levels.scale(t) * sample, loop.levels.scale(s) * stepped[0]
            _check_step(velocity, Echo(calls, loop.device), x_t, x_s, t, s)
        except ValueError as error:
            raise ValueError(f"in step {taken + 1} of {steps}, {error}") from None
        results.append(stepped[0].clone())
        taken += 1
        return stepped

    scheduler.step = step
    loop.run_with_encoders(prompt, image, scheduler, random_network, steps)
    if taken != steps:
        raise ValueError(f"its scheduler takes {taken} of its {steps} steps")


def _check_start(sample: Tensor, previous: Tensor | None) -> None:
    """Raises ValueError unless a step starts where the `previous` one ended, and the first from pure noise."""
    if previous is not None and not _same(sample, previous):
        raise ValueError("the pipeline has changed the latent since the step before")
    chance = 5 / sample.numel() ** 0.5  # five standard errors
    if previous is None and (abs(sample.mean()) > chance or abs(sample.std() - 1) > chance):
        raise ValueError("the pipeline does not start from pure noise")


def _check_step(velocity: Velocity, echo: Echo, x_t: Tensor, x_s: Tensor, t: float, s: float) -> None:
    """Raises ValueError unless the teacher's Euler step from x_t at noise level t arrives at x_s at noise level s."""
    if not 1 + TOLERANCE > t > s:
        raise ValueError(f"the noise level goes from {t:.3g} to {s:.3g}, and not down from 1")
    with torch.enable_grad():
        v = velocity(echo, x_t, x_t.new_full((1,), t))
    if echo.calls:
        raise ValueError("the stock pipeline calls the network more often than pdmd does")
    if not v.requires_grad:
        raise ValueError("the pipeline lets no gradient through")
    error = float((euler(x_t, v, t, s) - x_s).norm() / (x_s - x_t).norm())
    if not error < TOLERANCE:
        raise ValueError(f"pdmd's step differs from the stock pipeline's by {error:.1%}")


def _by_place(args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
    """The values in a call's arguments, by names such as "timestep" and "added_cond_kwargs['time_ids']"."""
    named = {f"argument {i}": value for i, value in enumerate(args, start=1)} | kwargs
    values = {}
    for name, argument in named.items():
        for path, value in tree_flatten_with_path(argument)[0]:
            values[name + keystr(path)] = value.detach().clone() if isinstance(value, Tensor) else value
    return values


def _same(ours: Any, stock: Any) -> bool:
    if not (isinstance(ours, Tensor) and isinstance(stock, Tensor)):
        return type(ours) is type(stock) and bool(ours == stock)
    if ours.shape != stock.shape:
        return False
    return bool((ours.to(stock.device).float() - stock.float()).norm() <= TOLERANCE * stock.float().norm() + 1e-6)
