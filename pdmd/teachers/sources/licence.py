"""Reads the licence of a model from its model card."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from pdmd.teachers.sources.model_files import CARD

#: What the hub calls the licence of a model that states none, and a licence that is not on its list.
UNKNOWN, OTHER = "unknown", "other"
#: The keys of a card's front matter that name the licence. The second is for licences that the hub calls "other".
LICENCE, LICENCE_NAME = "license", "license_name"
#: The hub's identifiers of licences, such as cc-by-nc-4.0. Only these are copied into a student's card.
IDENTIFIER = re.compile(r"[\w.+-]+")


@dataclass(frozen=True)
class Licence:
    """A licence by the hub's `identifier`, with its `name` if that identifier is "other". It `is_stated` if it comes
    from a model card, and not from what pdmd knows of the model's family."""

    identifier: str
    name: str = UNKNOWN
    is_stated: bool = False

    @property
    def front_matter(self) -> str:
        """The lines that state this licence at the top of a model card."""
        name_line = "" if self.name == UNKNOWN else f"{LICENCE_NAME}: {self.name}\n"
        return f"{LICENCE}: {self.identifier}\n{name_line}"


def licence_in(folder: Path) -> Licence:
    """Return the licence that the folder's model card states. Its identifier is UNKNOWN if the card states none."""
    identifier = stated_licence(folder)
    if identifier != UNKNOWN:
        return Licence(identifier, stated_licence(folder, LICENCE_NAME), is_stated=True)
    in_own_words = _stated_value(folder, LICENCE) not in ("", UNKNOWN)
    return Licence(OTHER, is_stated=True) if in_own_words else Licence(UNKNOWN)


def stated_licence(folder: Path, key: str = LICENCE) -> str:
    """Return the value of a key in the front matter of the folder's model card, or UNKNOWN if it is no identifier."""
    value = _stated_value(folder, key)
    return value if IDENTIFIER.fullmatch(value) else UNKNOWN


def _stated_value(folder: Path, key: str) -> str:
    """Return the text of a key in the front matter, without quotes and comments. The items of a list are joined by
    commas. The front matter is not parsed as a whole, since a mistake in another key must not hide the licence."""
    import yaml

    try:
        text = (folder / CARD).read_text(encoding="utf-8-sig", errors="replace")
    except OSError:
        return ""
    front_matter = re.match(r"\s*---\s*\n(.*?)\n---", text, re.DOTALL)
    entry = front_matter and re.search(rf"^{key}:(.*(?:\n[ -].*)*)", front_matter[1], re.MULTILINE)
    if not entry:
        return ""
    try:
        value = yaml.load(entry[1], Loader=yaml.BaseLoader)  # this loader reads every scalar as text
    except (yaml.YAMLError, RecursionError):
        return entry[1].strip()
    items = value if isinstance(value, list) else [value or ""]
    return ", ".join(item if isinstance(item, str) else OTHER for item in items)
