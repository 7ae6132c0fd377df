"""Compares the generic teacher with the "untouched" pipeline: the diffusers pipeline as its users would call it.

proof.py gives both the teacher and the pipeline pdmd's first-order scheduler and float32, so it cannot see what these
two change. The untouched pipeline keeps its own scheduler, and runs in the networks' precision. Random outputs stand in
for the denoiser.
"""

from __future__ import annotations

import copy
from dataclasses import dataclass, replace
from typing import Any

import torch
from torch import Tensor

from pdmd.teachers.families.stock.calls import RandomNetwork, by_path, differing_paths, same
from pdmd.teachers.families.stock.conditions import Condition
from pdmd.teachers.families.stock.loop import Loop

#: The steps of the comparison. With fewer, schedulers differ much in the noise level at which they start.
STEPS = 10
#: The largest relative difference of a condition that counts as rounding. bfloat16 has eight bits.
TOLERANCES = {torch.float32: 1e-3, torch.bfloat16: 2e-2}
#: A condition with at most this many values per sample is no embedding, but a few numbers such as a guidance scale or a
#: size. A network takes the sines of such numbers, so it matters how they are rounded.
MAX_VALUES_OF_FEW_NUMBERS = 8
#: pdmd's latents explode if they end this many times as large as those of the untouched pipeline.
MAX_GROWTH = 10.0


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
