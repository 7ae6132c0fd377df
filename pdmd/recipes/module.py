"""Default settings for a user's own module, and a check for settings that modules do not support."""

from __future__ import annotations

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
#: Half of the updates of a network that was trained as in DDPM are a warm start (docs/python.md has the reason).
FOR_DDPM = {"phased": {"warm_start": 100, "warm_start_lr": 2e-4}}


def module_defaults(module: FlowModel) -> dict[str, Any]:
    """The settings that a recipe leaves to the module."""
    defaults = {"shift": module.shift, "device": module.device, "dtype": module.dtype, "image_every": 0}
    return defaults if module.betas is None else defaults | FOR_DDPM


def check_module_settings(module: FlowModel, settings: Mapping[str, Any], defaults: Mapping[str, Any]) -> None:
    """Raises UserError if one of the `settings` cannot apply to the module, and differs from its default."""
    defaults = {**defaults, **module_defaults(module)}
    keys = NOT_FOR_MODULES if module.condition else (*NOT_FOR_MODULES, "prompts")
    unusable = [key for key in keys if settings[key] != defaults[key]]
    if unusable:
        raise UserError(f"{' and '.join(unusable)} cannot apply to the module {module.name}; leave that out")
