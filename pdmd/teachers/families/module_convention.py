"""Tests, without any data, whether a user's network follows the convention that its FlowModel states.

The convention says what the network predicts, how its time runs, and which sign its velocity has. A wrong convention
raises no error, and only gives a poor student. In pdmd's own convention, t = 1 is pure noise, and the velocity is eps -
x0.

A trained velocity is a conditional mean, which gives two tests:

1. At t = 1, the network's estimate of x0 does not depend on the noise.
2. On noisy versions x of its own samples, the network predicts the velocity no worse than the simple guess c * x does,
   with the best constant c. This guess is "the best multiple of x".

A network that passes with another convention is refused. One that fails with all, as an untrained network may, only
gets a warning.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.errors import UserError, out_of_memory
from pdmd.flow import euler, renoise, shift_time, time_grid
from pdmd.flow_model import VELOCITY, FlowModel
from pdmd.teachers.families.ddpm_schedule import NOISE, PREDICTIONS
from pdmd.teachers.families.module_calls import Caller

#: The limits of the two tests: the largest slope of the estimated x0 against the noise at t = 1, and the largest ratio
#: of the network's error to the error of the best multiple of x.
MAX_SLOPE, MAX_ERROR_RATIO = 0.5, 1.15
#: Larger latents have a larger slope, and are sampled with a larger time shift. So the limit of the slope is raised to
#: this factor times the shift, if that is more than MAX_SLOPE.
MAX_SLOPE_PER_SHIFT = 0.1
#: The Euler steps that make the network's own samples, and the noise levels at which it then denoises them.
STEPS, LEVELS = 8, (0.8, 0.6, 0.4, 0.2)
#: The test's batch has about this many numbers, in 2 to MAX_SAMPLES samples.
BATCH_ELEMENTS, MAX_SAMPLES = 2**15, 64
#: The betas of DDPM, which most networks that predict noise have.
USUAL_BETAS = "torch.linspace(1e-4, 0.02, 1000)"


def convention_warning(
    model: FlowModel, dtype: str, net: nn.Module, cond: Any, device: torch.device, is_strict: bool = False
) -> str:
    """Test `net`, and return a warning if it fails, or "" if it passes. `cond` has `sample_count(model)` rows.

    If the network fails, the usual other conventions are tested too, and the warning suggests the arguments of
    FlowModel that fit best. Testing takes 14 calls of the network. Each repetition, with the model's time shift or with
    another convention, takes up to 14 more. With `is_strict`, such a suggestion is raised as a UserError.
    """

    def error_ratio(variant: FlowModel) -> float:
        """Test without a time shift. If that fails, large latents may be the cause, so test with the model's shift."""
        caller = Caller(variant, dtype)
        ratio = _error_ratio(caller, net, cond, device, 1.0)
        may_have_large_latents = variant.shift > 1 and variant.betas is None
        if ratio > MAX_ERROR_RATIO and may_have_large_latents:
            return _error_ratio(caller, net, cond, device, variant.shift)
        return ratio

    if error_ratio(model) <= MAX_ERROR_RATIO:
        return ""

    passing_ratios = {}  # by the arguments that the user would have to write
    for arguments, variant in _other_conventions(model, dtype):
        try:
            ratio = error_ratio(variant)
        except Exception as error:  # the network cannot even be called in this way, so this is not its convention
            if out_of_memory(error):
                raise
            continue
        if ratio <= MAX_ERROR_RATIO:
            passing_ratios[arguments] = ratio

    problem = f"{model.name} does not denoise as a trained network does, so its convention may be wrong"
    if not passing_ratios:
        return f"{problem}; check forward=, predicts= and betas= (docs/python.md)"
    best_arguments = min(passing_ratios, key=lambda arguments: passing_ratios[arguments])
    if is_strict:
        raise UserError(f"{problem}; try {best_arguments}, or if it is right, add check_convention=False")
    return f"{problem}; try {best_arguments} (docs/python.md)"


def sample_count(model: FlowModel) -> int:
    """Return the batch size of the test, for which the caller must supply conditions."""
    return min(max(BATCH_ELEMENTS // math.prod(model.shape), 2), MAX_SAMPLES)


@torch.no_grad()
def _error_ratio(caller: Caller, net: nn.Module, cond: Any, device: torch.device, shift: float) -> float:
    """Run both tests, and return the ratio of the network's squared error to that of the best multiple of x.

    The ratio is the worst over LEVELS, after the time `shift`. It is infinite if the first test fails, or if a velocity
    is not finite.
    """
    model, schedule = caller.model, caller.schedule
    rng = torch.Generator().manual_seed(0)

    def velocity(x: Tensor, t: float) -> Tensor:
        return caller.velocity(net, x.clone(), x.new_full((len(x),), t), cond)

    def noise() -> Tensor:
        return torch.randn(sample_count(model), *model.shape, generator=rng).to(device)

    # The first test: at t = 1, the noises z and -z must give about the same estimate of x0.
    z = noise()
    x0_difference = (z - velocity(z, 1.0)) - (-z - velocity(-z, 1.0))
    slope = float((x0_difference * z).sum() / (2 * z * z).sum())
    if schedule and schedule.prediction == NOISE:
        # A DDPM network is evaluated at the noise level `max_level` in place of 1. Converting its predicted noise to x0
        # has multiplied its error by sigma / alpha, which is undone here.
        slope *= (1 - schedule.max_level) / schedule.max_level
    if not abs(slope) <= max(MAX_SLOPE, MAX_SLOPE_PER_SHIFT * shift):  # written so that NaN fails too
        return math.inf

    # The second test: sample with the network, add noise to its samples, and let it predict their velocity.
    x0 = z
    for t, s in pairwise(time_grid(STEPS, shift)):
        x0 = euler(x0, velocity(x0, t), t, s)
    ratios = []
    for t in shift_time(torch.tensor(LEVELS), shift).tolist():
        eps = noise()
        x, v = renoise(x0, eps, 0.0, t), eps - x0
        best_multiple = x * (x * v).sum() / (x * x).sum()
        ratios.append((velocity(x, t) - v).square().sum() / (best_multiple - v).square().sum())
    return float(torch.stack(ratios).nan_to_num(math.inf).max())


def _other_conventions(model: FlowModel, dtype: str) -> Iterator[tuple[str, FlowModel]]:
    """Yield the usual conventions other than the model's own.

    Each is a pair: the arguments of FlowModel as the warning suggests them, and the model with these arguments.
    """
    if model.forward:
        without_forward = replace(model, forward=None)
        yield "no forward=", without_forward
        for arguments, variant in _other_conventions(without_forward, dtype):
            yield f"{arguments}, in place of your forward", variant
    yield from _other_predictions(model)
    if model.predicts == VELOCITY:
        yield from _other_times_and_signs(model, dtype)
    else:
        yield "neither predicts= nor betas=", replace(model, predicts=VELOCITY, betas=None)


def _other_predictions(model: FlowModel) -> Iterator[tuple[str, FlowModel]]:
    """Yield the conventions in which the network was trained as in DDPM, and predicts something else than stated."""
    if model.betas is None:
        betas: Sequence[float] = torch.linspace(1e-4, 0.02, 1000).tolist()
        betas_advice = f" and your betas, such as betas={USUAL_BETAS}"
    else:
        betas, betas_advice = model.betas, ""
    for prediction in PREDICTIONS:
        if prediction != model.predicts:
            yield f'predicts="{prediction}"{betas_advice}', replace(model, predicts=prediction, betas=betas)


def _other_times_and_signs(model: FlowModel, dtype: str) -> Iterator[tuple[str, FlowModel]]:
    """Yield the conventions in which a flow's time is reversed or scaled, or its velocity has the opposite sign."""
    caller = Caller(model, dtype)
    times: dict[str, Callable[[Tensor], Tensor]] = {
        "t": lambda t: t,
        "1 - t": lambda t: 1 - t,
        "1000 * t": lambda t: 1000 * t,
        "1000 * (1 - t)": lambda t: 1000 * (1 - t),
    }
    cond_argument = ", cond" if model.condition else ""
    for time, time_of in times.items():
        for sign, factor in ("", 1.0), ("-", -1.0):
            if sign == "" and time == "t":  # the model's own convention
                continue
            if model.forward:
                arguments = f"{sign}forward(net, x, {time}, cond) in place of your forward"
            else:
                arguments = f"forward=lambda net, x, t, cond: {sign}net(x, {time}{cond_argument})"
            yield arguments, replace(model, forward=_changed_call(caller, time_of, factor))


def _changed_call(caller: Caller, time_of: Callable[[Tensor], Tensor], factor: float) -> Callable[..., Tensor]:
    """Return a `forward` that calls the network at the time time_of(t), and multiplies its velocity by `factor`."""
    return lambda net, x, t, cond: factor * caller.velocity(net, x, time_of(t), cond)
