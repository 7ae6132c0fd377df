"""Reads the licence of a model from its model card."""

from __future__ import annotations

import re
from pathlib import Path

from pdmd.teachers.sources.model_files import CARD

#: What the hub calls the licence of a model that states none.
UNKNOWN = "unknown"
#: The keys of a card's front matter that name the licence. The second is for licences that the hub calls "other".
LICENCE, LICENCE_NAME = "license", "license_name"


def stated_licence(folder: Path, key: str = LICENCE) -> str:
    """The value of a key in the front matter of the folder's model card; UNKNOWN if it has none."""
    try:
        text = (folder / CARD).read_text(encoding="utf-8-sig", errors="replace")
    except OSError:
        return UNKNOWN
    front_matter = re.match(r"\s*---\s*\n(.*?)\n---", text, re.DOTALL)
    value = front_matter and re.search(
        rf"""^{key}:\s*(?:-\s+)?["']?([\w.+-]+)["']?\s*$""", front_matter[1], re.MULTILINE
    )
    return value[1] if value else UNKNOWN
