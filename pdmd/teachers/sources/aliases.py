"""Reads an alias, and finds the name of its base."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.files import with_home
from pdmd.io.hub import HUB_ID, INDEX, MODULAR_INDEX
from pdmd.teachers.interface import EMBEDDED
from pdmd.teachers.sources import ti2v
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.model_files import SETTINGS_FILE, STUDENT_FILE, read_overrides
from pdmd.teachers.sources.public_students import lora_by_hub_id
from pdmd.teachers.sources.published import HUB_IDS


def read_alias(name: str) -> tuple[str, dict[str, Any]] | None:
    """Return the name of an alias's base, and the other keys of its pdmd.json. Returns None if `name` is no alias.

    The base is a hub id, a built-in teacher, or a path relative to the alias's folder.

    One kind of alias has no folder: the hub id of a public LoRA that pdmd knows. A LoRA cannot run alone, so its id is
    read as if it were a pdmd.json with {"base": the LoRA's base, "lora": the LoRA's files}.

    Raises UserError if the base is missing.
    """
    folder = Path(name)
    public_lora = None if folder.exists() else lora_by_hub_id(name)
    if public_lora:
        return public_lora.base, {"lora": public_lora.loras}
    holds_model = any((folder / file).exists() for file in (INDEX, MODULAR_INDEX, STUDENT_FILE))
    if name in EMBEDDED or holds_model or not (folder / SETTINGS_FILE).is_file():
        return None
    overrides = read_overrides(folder)
    base = overrides.pop("base", None)
    if not base:
        raise UserError(
            f'{folder} has no model_index.json, so its {SETTINGS_FILE} must name a model: {{"base": "owner/name"}}'
        )
    if base not in SHIPPED and (folder / with_home(base)).exists():
        return str(folder / with_home(base)), overrides
    if base == ti2v.FROM_IMAGE:
        return ti2v.HUB_ID, overrides | {"image": True}
    base = HUB_IDS.get(base, base)
    if base not in SHIPPED and not HUB_ID.fullmatch(base):
        raise UserError(f"{folder / SETTINGS_FILE}: its base {base} is neither a hub id nor a path from {folder}")
    if public_lora := lora_by_hub_id(base):  # take that LoRA's base, and apply the LoRA first
        return public_lora.base, overrides | {"lora": [*public_lora.loras, *overrides.get("lora", ())]}
    return base, overrides
