"""Lets Wan2.2 TI2V-5B start from an image.

The model is published with a text-to-video pipeline, and the same parts work in Wan's image-to-video pipeline. The name
FROM_IMAGE chooses that pipeline for the published model, and `"image": true` in a pdmd.json does so for any copy.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.teachers.sources.published import HUB_IDS

FROM_IMAGE = "wan2.2-ti2v-5b-i2v"
HUB_ID = HUB_IDS["wan2.2-ti2v-5b"]


def is_ti2v(files: PipelineFolder) -> bool:
    """Return whether a folder holds TI2V-5B, or a fine-tune of it, with the text-to-video pipeline."""
    return files.class_name == "WanPipeline" and bool(files.index.get("expand_timesteps"))


def from_image(files: PipelineFolder) -> PipelineFolder:
    """Return TI2V-5B's folder with the image-to-video pipeline. Any other folder is returned as it is."""
    if not is_ti2v(files):
        return files
    return replace(files, index={**files.index, "_class_name": "WanImageToVideoPipeline"})


def other_settings(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings without the key "image", which would make pdmd run the pipeline's own loop.

    The key stays if "call" does that anyway, since a student's record then has no other sign of the image.
    """
    return {key: value for key, value in settings.items() if key != "image" or "call" in settings}


def took_image(recorded: Mapping[str, Any]) -> bool:
    """Return whether a teacher started from an image, by what a run or a student has recorded of it."""
    settings = recorded.get("settings")
    return recorded.get("family") == "wan-i2v" or (isinstance(settings, Mapping) and bool(settings.get("image")))
