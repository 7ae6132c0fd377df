"""Checks the generic teacher against its unmodified diffusers pipeline, before anything is trained.

That teacher serves pipelines that pdmd has no special code for. It gets each velocity from a `Loop`, which runs a
single step of the pipeline out of context, and that could go wrong for an unknown pipeline. There are two checks:

1. `check_steps` lets the pipeline sample a prompt in the ordinary way, but in float32 and with a first-order scheduler.
   After each step, the teacher takes the same step from the same latent. It must call the denoiser with the same
   arguments, and from the same outputs it must reach the same latent.
2. `sample_untouched` runs the "untouched" pipeline, with its own scheduler and precision, as its users would. The
   teacher's latents must not grow far beyond that run's, and its conditions must be rounded in the same way.

The real denoiser runs in neither check: random outputs stand in for it. So the checks take seconds even for a large
model, and show a wrong argument exactly, however little the network would react to it.
"""

import copy
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import wraps
from typing import Any

import torch
from PIL import Image
from torch import Tensor, nn
from torch.utils._pytree import keystr, tree_flatten_with_path, tree_map_only

from pdmd.flow import euler
from pdmd.teachers.families.stock.loop import Loop
from pdmd.teachers.families.stock.recording import Condition

#: The teacher's velocity (1, ...) with a network, at x (1, ...) and t (1,).
Velocity = Callable[[nn.Module, Tensor, Tensor], Tensor]
#: The steps of the second check. With fewer, schedulers differ much in the noise level at which they start.
STEPS = 10
#: The largest relative difference of a condition that counts as rounding in that check. bfloat16 has eight bits.
TOLERANCES = {torch.float32: 1e-3, torch.bfloat16: 2e-2}
#: A condition with at most this many values per sample is no embedding, but a few numbers such as a guidance scale or a
#: size. A network takes the sines of such numbers, so it matters how they are rounded.
MAX_VALUES_OF_FEW_NUMBERS = 8
#: pdmd's latents explode if they end this many times as large as those of the untouched pipeline.
MAX_GROWTH = 10.0
#: The largest relative difference that counts as rounding in float32.
TOLERANCE = 1e-3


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


# The second check: against the untouched pipeline


@dataclass(frozen=True)
class Trial:
    """What a pipeline did when its denoiser returned random outputs.

    first_step  the arguments of each call of the denoiser in the first step, by their paths
    latent_rms  the root mean square of the final latent
    """

    first_step: list[dict[str, Any]]
    latent_rms: float


def sample_untouched(loop: Loop, condition: Condition, dtype: torch.dtype) -> Trial:
    """Run the pipeline with its own scheduler, as if it were loaded in this dtype, and return what it did."""
    return _sample(replace(loop, dtype=dtype), condition, copy.deepcopy(loop.pipeline.scheduler))


def check_no_explosion(loop: Loop, condition: Condition, untouched: Trial) -> None:
    """Raise ValueError if pdmd's steps amplify the network's errors far more than the pipeline's own scheduler does."""
    size = _sample(loop, condition, loop.levels.scheduler(STEPS)).latent_rms
    if not size < float("inf") or size > MAX_GROWTH * untouched.latent_rms:  # the first test also catches NaN
        scheduler = type(loop.pipeline.scheduler).__name__
        factor = size / untouched.latent_rms
        raise ValueError(
            f"its latents explode in Euler steps, to {factor:.0f} times their size with its {scheduler}; "
            "check that scheduler's prediction_type and its options for zero SNR"
        )


def with_same_conditions(loop: Loop, condition: Condition, untouched: Trial, dtype: torch.dtype) -> Loop:
    """Return the loop, changed so that it rounds numbers in the conditions as the untouched pipeline does.

    For example, in bfloat16 HunyuanVideo's pipeline passes 6016 for a guidance of 6000. The student will get 6016 too
    when it is sampled with that pipeline.

    Raises ValueError if a condition differs by more than rounding.
    """
    rounded = {}
    our_calls = _constant_arguments(loop, condition)
    for our_arguments, stock_arguments, rows in zip(our_calls, untouched.first_step, loop.batch_sizes, strict=True):
        for path, value in our_arguments.items():
            if not same(value, stock_arguments.get(path), TOLERANCES[dtype]):
                raise ValueError(f"the network's {path} differs from that of the pipeline with its own scheduler")
            if _is_a_few_numbers(value, rows) and not same(value, stock_arguments[path], tolerance=0):
                rounded[path] = value, stock_arguments[path].to(value)
    return replace(loop, roundings=tuple(rounded.values()))


def _is_a_few_numbers(value: Any, rows: int) -> bool:
    """Return whether an argument for a batch of `rows` holds a few floats, such as a size, and not an embedding."""
    return isinstance(value, Tensor) and value.is_floating_point() and value.numel() <= MAX_VALUES_OF_FEW_NUMBERS * rows


def _sample(loop: Loop, condition: Condition, scheduler: Any) -> Trial:
    """Run the pipeline for STEPS steps with this scheduler and a random denoiser."""
    network = RandomNetwork(loop)

    def denoise(*args: Any, **kwargs: Any) -> Any:
        # Keep only the recorded calls of the first step, to save memory.
        del network.calls[len(loop.output_templates) :]
        return network(*args, **kwargs)

    latent = loop.run(condition, scheduler, denoise, STEPS, output_type="latent")[0]
    first_step = [call.arguments for call in network.calls[: len(loop.output_templates)]]
    return Trial(first_step, float(latent.float().pow(2).mean().sqrt()))


def _constant_arguments(loop: Loop, condition: Condition) -> list[dict[str, Any]]:
    """Return the conditions in each call of a step: the arguments that depend on neither the latent nor its level.

    They are found by comparing the calls for two different latents and noise levels.
    """
    steps = []
    for t in 0.8, 0.7:
        latent = torch.full((1, *loop.latent_shape), t, device=loop.device)
        calls = loop.calls(latent, torch.tensor([t], device=loop.device), condition)
        steps.append([by_path(*arguments) for arguments in calls.arguments])
    conditions = []
    for first, second in zip(*steps, strict=True):
        varying = differing_paths(first, second, tolerance=0)
        conditions.append({path: value for path, value in first.items() if path not in varying})
    return conditions


# Recording and comparing the denoiser's calls. Arguments may be nested, so each value is compared under its path in the
# call, such as "timestep" or "added_cond_kwargs['time_ids']".


@dataclass(frozen=True)
class DenoiserCall:
    """One call of a pipeline to its denoiser: each argument's value by its path, and the output that was returned."""

    arguments: dict[str, Any]
    output: Any


class RandomNetwork:
    """Stands in for a loop's denoiser. It returns random outputs, and records each call in `calls`.

    The seed is fixed, so all instances return the same sequence of outputs.
    """

    def __init__(self, loop: Loop) -> None:
        self.loop = loop
        self.answer = loop.stand_in(self._random)
        self.rng = torch.Generator().manual_seed(0)
        self.calls: list[DenoiserCall] = []

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        output = self.answer(*args, **kwargs)
        self.calls.append(DenoiserCall(by_path(args, kwargs), tree_map_only(Tensor, Tensor.clone, output)))
        return output

    def _random(self, shape: Sequence[int]) -> Tensor:
        return torch.randn(shape, generator=self.rng).to(self.loop.device, self.loop.dtype)


def by_path(args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
    """Flatten a call's arguments into a dict from path to value. Tensors are copied.

    Positional arguments have the paths "argument 1", "argument 2" and so on.
    """
    named = {f"argument {i}": value for i, value in enumerate(args, start=1)} | kwargs
    values = {}
    for name, argument in named.items():
        leaves, _ = tree_flatten_with_path(argument)
        for path, value in leaves:
            values[name + keystr(path)] = value.detach().clone() if isinstance(value, Tensor) else value
    return values


def differing_paths(ours: dict[str, Any], stock: dict[str, Any], tolerance: float = TOLERANCE) -> list[str]:
    """Return the paths at which two calls differ. Both are results of `by_path`, and `stock` is the reference."""
    return [path for path in stock | ours if not same(ours.get(path), stock.get(path), tolerance)]


def same(ours: Any, stock: Any, tolerance: float = TOLERANCE) -> bool:
    """Return whether two values are equal. Tensors may differ by `tolerance`, relative to the norm of `stock`."""
    if not (isinstance(ours, Tensor) and isinstance(stock, Tensor)):
        return type(ours) is type(stock) and bool(ours == stock)
    if ours.shape != stock.shape:
        return False
    distance = (ours.to(stock.device).float() - stock.float()).norm()
    return bool(distance <= tolerance * stock.float().norm() + 1e-6)
