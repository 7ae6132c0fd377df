"""Gives a run that an earlier version began the defaults of that version, so that it resumes as it began.

A "stock" teacher is a diffusers pipeline that pdmd runs through the pipeline's own call.
"""

from __future__ import annotations

from typing import Any

from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.sampling import Origin

#: In earlier versions the critic was one network, also for a teacher with several experts.
SINGLE_CRITIC = {"fake_experts": False}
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
