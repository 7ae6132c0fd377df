"""The defaults that a teacher had in an earlier version of pdmd, so that a run from that version resumes unchanged."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.io.network.hub import HUB_ID
from pdmd.teachers.interface import EMBEDDED
from pdmd.teachers.sources.model_source import find_model
from pdmd.teachers.sources.published import PUBLISHED

NO_NEGATIVE_PROMPT = {name: {"negative_prompt": ""} for name in PUBLISHED if name.startswith("wan")}
#: By version and published model, the defaults that differ from today's. A resumed run keeps those of its version.
OTHER_DEFAULTS: dict[str, dict[str, dict[str, Any]]] = {
    "0.1.0": NO_NEGATIVE_PROMPT | {"wan2.1-1.3b": {"negative_prompt": "", "guidance": 5.0}},
    "0.2.0": NO_NEGATIVE_PROMPT,
}


def earlier_settings(spec: str, version: str) -> dict[str, Any]:
    """Return the default `guidance` and `negative_prompt` that an earlier version of pdmd had for a teacher.

    `spec` is a built-in name, a folder or a hub id. A setting is left out if its default is the same today, or if the
    teacher's own file of settings, pdmd.json, overrides it. If the folder is gone, the result is empty. Raises
    UserError if the teacher cannot be read.
    """
    if spec in EMBEDDED or version not in OTHER_DEFAULTS:
        return {}
    if not Path(spec).exists() and not HUB_ID.fullmatch(spec):
        return {}
    source = find_model(spec)
    name = source.published  # the published model with the same architecture, whose default settings it takes
    if name is None:
        return {}
    todays_defaults = PUBLISHED[name].settings
    earlier_defaults = replace(todays_defaults, **OTHER_DEFAULTS[version].get(name, {}))
    earlier_in_effect = replace(earlier_defaults, **source.settings)
    changed = {}
    for key in "guidance", "negative_prompt":
        value = getattr(earlier_in_effect, key)
        is_earlier_default = value == getattr(earlier_defaults, key)  # pdmd.json has not overridden it
        if is_earlier_default and value != getattr(todays_defaults, key):
            changed[key] = value
    return changed
