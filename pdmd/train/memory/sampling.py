"""Estimates how long sampling takes, before it starts."""

from typing import Any

from pdmd.errors import visible, warn
from pdmd.io.modes import ordinary_modes
from pdmd.teachers.interface import Guidance
from pdmd.teachers.sources.sampling import uses_guidance
from pdmd.teachers.spec import ModelSpec
from pdmd.train.memory.machine import HOUR, SHORT_RUN_FLOPS, duration, speed
from pdmd.train.memory.sizes import Size, read_size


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


@ordinary_modes()
def outlook(model: Any, samples: int, frames: int | None) -> str:
    """Return a line with the estimated time for this many samples, if they take more than an hour.

    The line is empty for shorter work, and for models that pdmd did not load. `frames` is the length of each clip, and
    None stands for the model's default.
    """
    size = _size_of(model)
    if size is None:
        return ""
    identity = model.identity
    calls = network_calls(identity["steps"], identity["guidance"], size.guided)
    flops = samples * sample_flops(size, calls, frames)
    device = identity.get("device", "cpu")
    if flops < SHORT_RUN_FLOPS:  # any device does this within an hour, so its speed need not be measured
        return ""
    seconds = flops / speed(device, identity.get("dtype", "float32"))
    if seconds < HOUR:
        return ""
    return f"takes:  about {duration(seconds)} on {device} for {samples:,} samples of {visible(model.name)}"


def _size_of(model: Any) -> Size | None:
    """Return the sizes of a model's networks at the settings that it samples with, or None if they are not known."""
    # pdmd's own samplers run the networks of a teacher.
    teacher = getattr(model, "teacher", None)
    if source := getattr(teacher, "source", None):
        resized = getattr(teacher, "resized", {})  # the sizes of the samples that differ from the model's own
        return read_size(source, warn, {**model.identity.get("settings", {}), **resized})

    # Other models are sampled by their own pipeline. Some of them run fine although their sizes cannot be read, so
    # `read_size` gets a function that drops its warning.
    spec = getattr(model, "spec", None)
    if isinstance(spec, ModelSpec):
        return read_size(spec.source, lambda reason: None, spec.sampled_overrides)
    return None
