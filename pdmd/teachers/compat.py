"""What programs and runs of earlier versions need from teachers: their prompts with images, and their defaults."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError
from pdmd.teachers.interface import EMBEDDED
from pdmd.teachers.sources.model_files import read_settings
from pdmd.teachers.sources.names import check_name, is_unconditional
from pdmd.teachers.sources.published import PUBLISHED

if TYPE_CHECKING:
    import numpy as np

NO_NEGATIVE_PROMPT = {name: {"negative_prompt": ""} for name in PUBLISHED if name.startswith("wan")}
#: By version and published model, the defaults that differ from today's. A resumed run keeps those of its version.
OTHER_DEFAULTS: dict[str, dict[str, dict[str, Any]]] = {
    "0.1.0": NO_NEGATIVE_PROMPT | {"wan2.1-1.3b": {"negative_prompt": "", "guidance": 5.0}},
    "0.2.0": NO_NEGATIVE_PROMPT,
}


class Pictured(str):
    """A prompt with `image`, the first frame of its clip. Programs for version 0.1.0 pass it in place of `images`."""

    image: np.ndarray

    def __new__(cls, text: str, image: np.ndarray) -> Pictured:
        prompt = super().__new__(cls, text)
        prompt.image = image
        return prompt


def earlier_settings(spec: str, version: str) -> dict[str, Any]:
    """The default `guidance` and `negative_prompt` that an earlier version of pdmd had for a teacher.

    `spec` is a built-in name, a folder or a hub id. A setting is left out if its default is the same today, or if the
    teacher's folder overrides it.
    """
    if spec in EMBEDDED or version not in OTHER_DEFAULTS or is_unconditional(spec):
        return {}
    from pdmd.teachers.sources.pipeline_folder import read_blueprint, settings_folder  # it takes a second to import

    try:
        check_name(spec)
        blueprint = read_blueprint(spec)
        name = next(name for name, model in PUBLISHED.items() if blueprint.same_model(model.blueprint))
        today = PUBLISHED[name].settings
        earlier = replace(today, **OTHER_DEFAULTS[version].get(name, {}))
        effective = read_settings(settings_folder(spec), earlier)
    except (UserError, StopIteration):
        return {}  # loading the model will report the error
    values = {key: getattr(effective, key) for key in ("guidance", "negative_prompt")}
    return {key: value for key, value in values.items() if getattr(earlier, key) == value != getattr(today, key)}
