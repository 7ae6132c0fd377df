"""The defaults of earlier versions, for the recipes and the runs that were written with them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.run_layout import STUDENT

#: In earlier versions a user's recipe had to be complete, and was used alone. A file is still used alone if it sets all
#: of these keys, except for those that its teacher's recipe does not set either.
COMPLETE_RECIPE_KEYS = ("student", "fake", "steps", "shift", "weight", "fits", "generator_steps", "batch", "lr", "pool")
#: The critic used to be one network, also for a teacher with several experts.
SINGLE_CRITIC = {"fake_experts": False}
#: A pool used to be sampled once.
FIXED_POOL = {"pool_refresh": 0}
#: Version 0.4.0 gave these pipelines the defaults of their call if they ran through their own loop, and not those of
#: their family. These are the settings that have changed.
WAN_KEYS = ("guidance", "negative_prompt", "steps", "shift", "height", "width", "frames", "fps")
OTHER_STOCK_DEFAULTS = {
    "WanPipeline": WAN_KEYS,
    "WanImageToVideoPipeline": WAN_KEYS,
    "Flux2KleinPipeline": ("guidance", "steps"),
    "ZImagePipeline": ("guidance", "steps"),
}
#: The arguments of a `call` that stand for settings of another name.
ARGUMENTS = {"guidance": "guidance_scale", "steps": "num_inference_steps", "frames": "num_frames"}
#: For a user's recipe that sets no method, if its teacher makes images.
EARLIER_METHOD_NOTE = "earlier versions trained this recipe with --method phased"


def has_default_for_images(teacher: ModelSource) -> bool:
    """Whether a teacher gets the default method for images. A run or LoRA student as a teacher never did, and a
    released command keeps its method."""
    named = teacher.alias_of or teacher
    is_run = Path(named.name, STUDENT) == named.folder
    return teacher.makes_only_images and not is_run


def is_complete(stated: Mapping[str, Any], base: Mapping[str, Any]) -> bool:
    """Whether the settings `stated` in a user's file replace the teacher's recipe `base` entirely."""
    return all(key in stated for key in COMPLETE_RECIPE_KEYS if key in base)


def complete_recipe_defaults(stated: Mapping[str, Any]) -> dict[str, Any]:
    """The defaults from the time when a complete recipe was written. Recipes have set `t_shift` since the version in
    which the critic got several experts."""
    return FIXED_POOL if "t_shift" in stated else FIXED_POOL | SINGLE_CRITIC


def with_missing_settings(stored: Any) -> Any:
    """The settings in a run's config.json, completed with those that did not exist yet when the run began. Anything but
    a dictionary is returned unchanged, for the caller to refuse."""
    return SINGLE_CRITIC | stored if isinstance(stored, dict) else stored


def teacher_as_begun(teacher: ModelSource, identity: Any) -> ModelSource:
    """The teacher of a resumed run with the defaults that the run began with. `identity` is what the run recorded of
    its teacher. Settings that the teacher's pdmd.json states stay as they are, so that a change in it is noticed."""
    if not isinstance(identity, dict) or identity.get("family") != "stock":
        return teacher
    model = teacher.pipeline
    recorded = identity.get("settings") or {}
    call_arguments = model.settings.get("call") or {}
    defaults = {}
    for key in OTHER_STOCK_DEFAULTS.get(model.files.class_name, ()):
        is_unchanged = model.settings.get(key, recorded.get(key)) == recorded.get(key)
        is_stated_in_call = ARGUMENTS.get(key, key) in call_arguments
        if key in recorded and is_unchanged and not is_stated_in_call:
            defaults[key] = recorded[key]
    if model.files.class_name == "ZImagePipeline" and identity.get("guidance_off") == 0 and "guidance" in defaults:
        defaults["guidance"] += 1  # the run recorded the pipeline's guidance_scale, which counts from 0 and not from 1
    return replace(teacher, overrides={**teacher.overrides, **defaults})
