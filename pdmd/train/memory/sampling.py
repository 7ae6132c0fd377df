"""Estimates how long sampling takes, before it starts."""

from __future__ import annotations

from typing import Any

from pdmd.errors import visible, warn
from pdmd.io.modes import ordinary_modes
from pdmd.teachers.interface import Guidance
from pdmd.teachers.sources.sampling import uses_guidance
from pdmd.train.memory.machine import HOUR, SHORT_RUN_FLOPS, duration, speed
from pdmd.train.memory.sizes import Size, read_size

#: Sampling that takes at least this many seconds is tuned. Compiling then costs less time than it saves.
LONG_JOB_SECONDS = 180


def network_calls(steps: int, guidance: Guidance, has_cfg: bool = True) -> int:
    """Return the number of network calls (NFE) for one sample.

    `has_cfg` says whether the model takes a second pass for its guidance, as classifier-free guidance does.
    """
    return steps * (2 if has_cfg and uses_guidance(guidance) else 1)


def sample_flops(size: Size, calls: int, frames: int | None) -> float:
    """Return the floating-point operations of a sample that takes this many network `calls`.

    `frames` is the length of the clip, and None stands for the model's default.
    """
    usual_latent_frames = 1 + (size.frames - 1) // size.frames_per_latent
    latent_frames = 1 + ((frames or size.frames) - 1) // size.frames_per_latent
    return calls * size.forward_flops(latent_frames / usual_latent_frames)


def outlook(model: Any, samples: int, frames: int | None) -> str:
    """Return a line with the estimated time for this many samples, if they take more than an hour.

    The line is empty for shorter work, and for models that pdmd did not load. `frames` is the length of each clip, and
    None stands for the model's default.
    """
    seconds = _seconds_of(model, samples, frames)
    if seconds < HOUR:
        return ""
    device = model.identity.get("device", "cpu")
    return f"takes:  about {duration(seconds)} on {device} for {samples:,} samples of {visible(model.name)}"


def is_worth_tuning(model: Any, samples: int, frames: int | None) -> bool:
    """Return whether a model is on a GPU, and takes long enough for these samples to repay the compiler."""
    is_on_gpu = hasattr(model, "denoisers") and model.device.type == "cuda"
    return is_on_gpu and _seconds_of(model, samples, frames) >= LONG_JOB_SECONDS


@ordinary_modes()
def _seconds_of(model: Any, samples: int, frames: int | None) -> float:
    """Return the estimated seconds for this many samples; 0 if the work is tiny, or the model's size is not known."""
    size = _size_of(model)
    if size is None:
        return 0.0
    identity = model.identity
    calls = network_calls(identity["steps"], identity["guidance"], size.guided)
    flops = samples * sample_flops(size, calls, frames)
    if flops < SHORT_RUN_FLOPS:  # any device does this within an hour, so its speed need not be measured
        return 0.0
    return flops / speed(identity.get("device", "cpu"), identity.get("dtype", "float32"))


def _size_of(model: Any) -> Size | None:
    """Return the sizes of a model's networks at the settings that it samples with, or None if they are not known."""
    # pdmd's own samplers run the networks of a teacher.
    teacher = getattr(model, "teacher", None)
    if source := getattr(teacher, "source", None):
        resized = getattr(teacher, "resized", {})  # the sizes of the samples that differ from the model's own
        return read_size(source, warn, {**model.identity.get("settings", {}), **resized})

    # Other models are sampled by their own pipeline. Some of them run fine although their sizes cannot be read, so
    # `read_size` gets a function that drops its warning.
    if source := getattr(model, "source", None):
        requested = model.settings.requested
        changes = {**requested.teacher_settings, **requested.pick_sampling_only("guidance", "height", "width")}
        return read_size(source, lambda reason: None, changes)
    return None
