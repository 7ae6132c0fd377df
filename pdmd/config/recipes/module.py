"""Chooses default settings for a teacher that is a user's own torch module, and refuses settings that cannot apply.

The user wraps such a module in a `FlowModel`, which states the `shape` of a sample. Its `betas` are None for a flow
model, and the noise schedule for a network that was trained as in DDPM.
"""

import math
from collections.abc import Mapping
from typing import Any

from pdmd.errors import UserError
from pdmd.flow_model import FlowModel

#: These settings need LoRA adapters, a pipeline's blocks or experts, its text encoder, or samples of several sizes.
NOT_FOR_MODULES = (
    *("teacher_lora", "teacher_lora_strength", "student_rank", "student_alpha", "student_experts"),
    *("fake_rank", "fake_alpha", "fake_experts", "lr_width", "fake_lr_width", "guidance_2"),
    *("context", "checkpointing", "keep_attention", "offload", "compile", "attention"),
    *("sizes", "size_shares", "frames", "image_every", "image_fits", "aspect_ratio", "prompt_count", "embeddings"),
)
#: If the teacher was trained as in DDPM, the method "phased" spends half of its updates on a warm start by regression.
FOR_DDPM = {"phased": {"warm_start": 100, "warm_start_lr": 2e-4}}
#: The usual weight of the student's gradient, "normalised", divides by a normaliser for each sample. If a sample is a
#: single number, that normaliser can nearly vanish. Such samples then dominate, and the student collapses. So modules
#: of scalars get the weight "paper" instead.
FOR_SCALARS = {"weight": "paper"}
#: The built-in recipe vectors.toml has high learning rates. It is only for networks with at most this many parameters.
SMALL_NETWORK = 10**6


def suits_vector_recipe(module: FlowModel) -> bool:
    """Return whether the module is a small flow model of vectors, or of sequences of vectors.

    Only such a module gets the high learning rates of vectors.toml. They made the students of a DDPM and of scalars
    worse.
    """
    has_vectors = not module.has_pixels and len(module.shape) <= 2 and not has_scalars(module)
    is_small = sum(weights.numel() for weights in module.net.parameters()) <= SMALL_NETWORK
    return has_vectors and is_small and module.betas is None


def has_scalars(module: FlowModel) -> bool:
    """Return whether each sample of the module is a single number."""
    return not module.has_pixels and math.prod(module.shape) == 1


def module_defaults(module: FlowModel) -> dict[str, Any]:
    """Return the default settings that depend on the module, such as its device. A recipe may override them."""
    defaults = {"shift": module.shift, "device": module.device, "dtype": module.dtype, "image_every": 0}
    return defaults if module.betas is None else defaults | FOR_DDPM


def check_module_settings(module: FlowModel, settings: Mapping[str, Any], defaults: Mapping[str, Any]) -> None:
    """Raise UserError if a run's `settings` change a setting that cannot apply to the module.

    A setting counts as changed if it differs from its default. That is the value from `module_defaults` if there is
    one, and otherwise the value in `defaults`.
    """
    defaults = {**defaults, **module_defaults(module)}
    keys = NOT_FOR_MODULES if module.condition else (*NOT_FOR_MODULES, "prompts")
    unusable = [key for key in keys if settings[key] != defaults[key]]
    if unusable:
        raise UserError(f"{' and '.join(unusable)} cannot apply to the module {module.name}; leave that out")
