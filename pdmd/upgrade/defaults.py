"""Finds the defaults that a teacher had when a run began. The run has relied on them, so it keeps them.

A `source` is a ModelSource, which says where a teacher is and what its pdmd.json states, without loading weights.
"""

from collections.abc import Callable, Mapping
from typing import Any

#: In 0.4.0, a teacher without a family took these defaults from its pipeline's `__call__`, by pipeline.
WAN_KEYS = ("guidance", "negative_prompt", "steps", "shift", "height", "width", "frames", "fps")
TAKEN_FROM_PIPELINE = {
    "WanPipeline": WAN_KEYS,
    "WanImageToVideoPipeline": WAN_KEYS,
    "Flux2KleinPipeline": ("guidance", "steps"),
    "ZImagePipeline": ("guidance", "steps"),
}
#: pdmd's name of a setting -> the pipeline's name of that argument, which a pdmd.json uses under its key `call`.
ARGUMENTS = {"guidance": "guidance_scale", "steps": "num_inference_steps", "frames": "num_frames"}


def guidance_defaults(content: Mapping[str, Any], find_teacher: Callable[[], Any]) -> dict[str, Any]:
    """Return the `guidance` and `negative_prompt` with which a run's release trained, where today's defaults differ.

    Up to 0.2.0, Wan had no negative prompt. 0.1.0 also took a guidance of 5 for Wan2.1-1.3B. `content` is the run's
    config.json, and `find_teacher` returns its teacher's source, or None.
    """
    release = content.get("pdmd")
    source = find_teacher() if release in ("0.1.0", "0.2.0") else None
    if source is None or not (source.published or "").startswith("wan"):
        return {}
    defaults: dict[str, Any] = {"negative_prompt": ""}
    if release == "0.1.0" and source.published == "wan2.1-1.3b":
        defaults["guidance"] = 5.0
    return {key: value for key, value in defaults.items() if key not in source.settings}


def stock_defaults(source: Any, identity: Any) -> dict[str, Any]:
    """Return the recorded settings that a teacher without a family took from its pipeline in 0.4.0.

    `identity` is what the run has recorded about its teacher. A value that the user states in pdmd.json is left out. So
    if the user has edited that file since the run began, the change is still noticed.
    """
    if not isinstance(identity, dict) or identity.get("family") != "stock":
        return {}
    model = source.pipeline
    recorded = identity.get("settings") or {}
    call_arguments = model.settings.get("call") or {}
    defaults = {}
    for key in TAKEN_FROM_PIPELINE.get(model.files.class_name, ()):
        is_unchanged = model.settings.get(key, recorded.get(key)) == recorded.get(key)
        is_stated_in_call = ARGUMENTS.get(key, key) in call_arguments
        if key in recorded and is_unchanged and not is_stated_in_call:
            defaults[key] = recorded[key]
    if model.files.class_name == "ZImagePipeline" and identity.get("guidance_off") == 0 and "guidance" in defaults:
        defaults["guidance"] += 1  # the run recorded the pipeline's guidance_scale, which counts from 0 and not from 1
    return defaults
