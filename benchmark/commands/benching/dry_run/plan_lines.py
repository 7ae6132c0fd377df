"""The first lines of `pdmd bench --dry-run`, which say how each model would be sampled, and on which GPUs it fits."""

from collections.abc import Sequence

from pdmd.errors import visible
from pdmd.io.prompt_files.prompt_file import count
from pdmd.sample.settings_in_words import guidance_in_words, size_of_samples
from pdmd.sample.without_weights import PlannedModel
from pdmd.train.memory.machine import GB, read_gpus
from pdmd.train.memory.sizes import Size

from ....suites import Suite


def plan_lines(models: Sequence[PlannedModel], suites: Sequence[Suite], dtype: str) -> list[str]:
    """Return up to two lines for each model. A user's function gets none, since only its own code knows its plan."""
    lines = []
    for model in models:
        if not model.identity.get("steps"):
            continue
        frames = max(suite.frames or model.frames for suite in suites)
        size = model.architecture
        resolution = size.resolution if size and not all(model.size) else model.size
        lines.append(f"{visible(model.name)}: {_sampler(model)}; {size_of_samples([resolution], frames)}")
        if size and not size.is_small:
            lines.append(f"  {_gpus_that_fit(sampling_bytes(size, frames, dtype))}")
    return [*lines, ""] if lines else []


def _sampler(model: PlannedModel) -> str:
    """Return words such as "50 steps of UniPCMultistepScheduler, guidance 6, shift 8"."""
    identity = model.identity
    steps = count(identity["steps"], "step")
    if identity["kind"] == "student":
        return f"{steps} as in training, no guidance"
    has_cfg = model.network_calls != identity["steps"]
    words = [
        f"{steps} of {identity['sampler'] or 'its own scheduler'}",
        guidance_in_words(identity["guidance"], has_cfg),
    ]
    if identity.get("timesteps") or identity.get("sigmas"):
        words.append("stated noise levels")
    elif identity.get("shift"):
        words.append(f"shift {identity['shift']:g}")
    return ", ".join(words)


def sampling_bytes(size: Size, frames: int, dtype: str) -> float:
    """Return the least GPU memory for one sample of this many frames: idle networks then wait on the CPU.

    The text encoder is in bfloat16, and the autoencoder in float32. A step with CFG has the activations of two passes.
    """
    latent_frames = 1 + ((frames or size.frames) - 1) // size.frames_per_latent
    usual_latent_frames = 1 + (size.frames - 1) // size.frames_per_latent
    weights = (4 if dtype == "float32" else 2) * size.parameters
    activations = 2 * size.activations[dtype].block_forward + size.level_bytes
    denoising = weights + activations * latent_frames / usual_latent_frames
    return 4 * size.autoencoder + max(2 * size.encoder, denoising, size.decoding, size.first_frame)


def _gpus_that_fit(needed: float) -> str:
    names = [gpu.name for gpu in read_gpus() if needed <= gpu.room]
    fitting = ", ".join(names) or "none of the GPUs below"
    return f"needs about {needed / GB:.0f} GB with offloading, so it fits on: {fitting}"
