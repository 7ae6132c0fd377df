"""Keeps the defaults of earlier versions of pdmd for the recipes and runs that were written with them.

When a default changes, a user's recipe must still train the same student, and an unfinished run must resume as it
began. A "recipe" is a TOML file of training settings: pdmd has one for each kind of teacher, and a user's file
overrides it. Each function below keeps one earlier default, and they are independent of each other.

A "stock" teacher is a diffusers pipeline that pdmd runs through the pipeline's own call. The "pool" caches the samples
from which a later phase of training starts.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.run_layout import STUDENT
from pdmd.teachers.sources.sampling import Origin

#: In earlier versions a user's recipe had to be complete, and was used without the teacher's recipe. That still holds
#: for a user's recipe that sets each of these keys that the teacher's recipe sets.
COMPLETE_RECIPE_KEYS = ("student", "fake", "steps", "shift", "weight", "fits", "generator_steps", "batch", "lr", "pool")
#: In earlier versions the critic was one network, also for a teacher with several experts.
SINGLE_CRITIC = {"fake_experts": False}
#: In earlier versions the pool was never refilled.
FIXED_POOL = {"pool_refresh": 0}
#: In version 0.4.0 a stock teacher took its default settings from its pipeline's `__call__`. These are the settings for
#: which pdmd now has defaults of its own, by pipeline.
WAN_KEYS = ("guidance", "negative_prompt", "steps", "shift", "height", "width", "frames", "fps")
OTHER_STOCK_DEFAULTS = {
    "WanPipeline": WAN_KEYS,
    "WanImageToVideoPipeline": WAN_KEYS,
    "Flux2KleinPipeline": ("guidance", "steps"),
    "ZImagePipeline": ("guidance", "steps"),
}
#: pdmd's name of a setting -> the pipeline's name of that argument, which a pdmd.json uses under its key `call`.
ARGUMENTS = {"guidance": "guidance_scale", "steps": "num_inference_steps", "frames": "num_frames"}
#: A note for the user whose recipe sets no method, if its teacher makes images.
EARLIER_METHOD_NOTE = "earlier versions trained this recipe with --method phased"


def has_default_for_images(teacher: ModelSource) -> bool:
    """Return whether a teacher is distilled by the default method for image models, and not by the general default.

    That holds for teachers that make only images, with one exception. The teacher may itself be a student, which the
    user names by its run's folder, as in `--teacher runs/a`. Released versions gave such a teacher the general default,
    and the same command must keep its method.
    """
    model = teacher.without_alias
    is_named_by_run = Path(model.name, STUDENT) == model.folder
    return teacher.makes_only_images and not is_named_by_run


def is_complete(stated: Mapping[str, Any], base: Mapping[str, Any]) -> bool:
    """Return whether the settings `stated` in a user's file replace the teacher's recipe `base` entirely."""
    return all(key in stated for key in COMPLETE_RECIPE_KEYS if key in base)


def complete_recipe_defaults(stated: Mapping[str, Any]) -> dict[str, Any]:
    """Return the defaults from the time when a complete recipe was written.

    The key `t_shift` dates the recipe. Recipes have set it since the version in which the critic got several experts,
    so a recipe without that key was written for a single critic.
    """
    return FIXED_POOL if "t_shift" in stated else FIXED_POOL | SINGLE_CRITIC


def with_missing_settings(stored: Any) -> Any:
    """Return the settings from a run's config.json, completed with those that did not exist yet when the run began.

    Anything but a dictionary is returned unchanged, for the caller to refuse.
    """
    return SINGLE_CRITIC | stored if isinstance(stored, dict) else stored


def teacher_as_begun(teacher: ModelSource, identity: Any) -> ModelSource:
    """Return the teacher of a resumed run, with the default settings that the run began with.

    `identity` is what the run has recorded about its teacher. Only a stock teacher is affected: it gets the recorded
    values of its OTHER_STOCK_DEFAULTS. A value that the user states in pdmd.json, the teacher's file of settings, is
    not overridden. So if the user has edited that file since the run began, the change is still noticed.
    """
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
    return teacher.with_teacher_settings(Origin.TRAINING, defaults)
