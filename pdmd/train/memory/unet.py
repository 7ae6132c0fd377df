"""The dry run of `pdmd train` for an unconditional U-Net, such as a DDPM of CIFAR-10.

Such a network is small, so pdmd builds it without its trained weights and times a few passes on this machine.
`requirements` scales these measurements up to the whole run, and `dry_run` puts the result into words.
"""

import math
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import torch
from torch import Tensor, nn
from torch.autograd.graph import saved_tensors_hooks

from pdmd.config import Config
from pdmd.teachers.families import ddpm
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.train.memory import estimate
from pdmd.train.memory.advice import disk_needs
from pdmd.train.memory.machine import GB, duration
from pdmd.train.memory.passes import first_pools, network_calls, passes, updates_in_words
from pdmd.train.memory.sizes import Activations, Size, count_parameters
from pdmd.train.validating.validation_set import PROMPTS, SEEDS

#: What Python, torch and diffusers take before any model is loaded, in bytes.
LIBRARIES = 0.9 * GB
#: A timed batch has at most this many pixels: eight images of 32 x 32.
TIMED_PIXELS = 8 * 32 * 32


def requirements(source: ModelSource, config: Config) -> dict[str, Any]:
    """Return the time, memory and disk space that a run needs on its device, as the JSON of a dry run.

    No weights are downloaded. Raises UserError if the teacher's configuration cannot be read, or if the teacher cannot
    have the student that the settings describe.
    """
    teacher = ddpm.blank(source, replace(config.compute, compile=False))  # it has random weights
    plan, per_sample = config.plan(), passes(config, guided=False)  # the passes of a training step, for one sample
    teacher.check_student(plan.grid, lora="lora" in (config.student, config.fake))

    # Make a small batch to measure with.
    shape = teacher.shape(1)
    _, height, width = shape
    micro_batch = config.rows_at_once(1)  # in a single process
    rows = max(1, min(micro_batch, TIMED_PIXELS // (height * width)))
    x = torch.zeros(rows, *shape, device=teacher.device)
    t = torch.full((rows,), 0.5, device=teacher.device)
    net = teacher.network()

    def forward_and_backward() -> Tensor:
        """Run both passes. Return a gradient, which `_seconds` reads in order to wait for the backward pass."""
        teacher.velocity(net, x, t, None).mean().backward()
        gradient = next(net.parameters()).grad
        assert gradient is not None
        return gradient

    # Time the passes of one image, and scale them up to the run.
    forward_seconds = _seconds(lambda: teacher.guided(x, t, None)) / rows
    backward_seconds = _seconds(forward_and_backward) / rows - forward_seconds
    backward_passes = per_sample.student_backward + per_sample.critic_backward
    step_seconds = config.batch * (per_sample.forward * forward_seconds + backward_passes * backward_seconds)
    pool_passes = first_pools(config)  # these fill the cache of samples from which a later phase starts
    passes_outside_steps = _validation_passes(config, teacher.steps) + pool_passes

    # Measure the activations of one image. The whole network counts as a single block.
    parameters = count_parameters(net)
    saved = _saved_activation_bytes(net, lambda: teacher.velocity(net, x, t, None)) / rows
    activations = Activations(saved=saved, block_saved=saved, block_backward=saved, block_forward=0)
    size = Size(parameters, block=parameters, latent=math.prod(shape), activations={config.compute.dtype: activations})

    # Add the memory for a checkpoint, which is assembled before it is written, and for the teacher in float32.
    checkpoint, _ = estimate.on_disk(size, config)
    memory = estimate.needs(size, config)[config.device] + checkpoint + 4 * parameters
    return {
        "teacher": config.teacher,
        "device": config.device,
        "dtype": config.dtype,
        "network_calls": network_calls(config),
        "step_seconds": step_seconds,
        "seconds": config.generator_steps * step_seconds + passes_outside_steps * forward_seconds,
        "memory_bytes": LIBRARIES + memory,
        "disk_bytes": disk_needs(size, config),
    }


def _validation_passes(config: Config, teacher_steps: int) -> int:
    """Return the forward passes of a run's validation, which samples the teacher once and the student every time."""
    if not config.probe_every:
        return 0
    validations = sum(config.stage_lengths) // config.probe_every + 1
    return PROMPTS * SEEDS * (teacher_steps + validations * config.steps)


def _seconds(run: Callable[[], Tensor]) -> float:
    """Return the seconds that a call of `run` takes. A first call, which sets things up, is not timed."""
    float(run().sum())  # reading a value waits for a GPU
    start = time.perf_counter()
    float(run().sum())
    return time.perf_counter() - start


def _saved_activation_bytes(net: nn.Module, run: Callable[[], Tensor]) -> int:
    """Return the bytes that the forward pass `run` keeps for its backward pass, apart from the network's parameters."""
    bytes_by_address = {}

    def record(tensor: Tensor) -> Tensor:
        bytes_by_address[tensor.untyped_storage().data_ptr()] = tensor.untyped_storage().nbytes()
        return tensor

    with saved_tensors_hooks(record, lambda tensor: tensor):
        run()
    for parameter in net.parameters():
        bytes_by_address.pop(parameter.untyped_storage().data_ptr(), None)
    return sum(bytes_by_address.values())


def dry_run(config: Config, needs: dict[str, Any]) -> str:
    """Return the text of `pdmd train --dry-run`. `needs` has the run's network calls, seconds and bytes."""
    where = f"{torch.get_num_threads()} CPU threads" if config.device == "cpu" else config.device
    lines = [f"trains: a {config.method} student, in {config.generator_steps:,} updates of {config.batch} samples"]
    if updates_by_stage := updates_in_words(config):
        lines.append(f"        {updates_by_stage}")
    lines += [
        f"costs:  {needs['network_calls']:,} NFE",
        f"takes:  about {duration(needs['seconds'])} on {where} in {config.dtype}, timed just now",
        f"needs:  about {needs['memory_bytes'] / GB:.1f} GB of memory, {needs['disk_bytes'] / GB:.1f} GB of disk",
    ]
    return "\n".join(lines)
