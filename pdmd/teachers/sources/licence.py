"""Reads the licence of a model from its model card, or else from its licence file.

A student inherits its teacher's licence, so the result goes into the student's model card.
"""

import re
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pdmd.teachers.sources.model_files import CARD

#: What the hub calls the licence of a model that states none, and a licence that is not on its list.
UNKNOWN, OTHER = "unknown", "other"
#: The keys of a card's front matter that name the licence. The second is for licences that the hub calls "other".
LICENCE, LICENCE_NAME = "license", "license_name"
#: The usual names of a file with the text of a licence.
LICENCE_FILES = ("LICENSE", "LICENSE.md", "LICENSE.txt")
#: The hub's identifiers of licences, such as cc-by-nc-4.0. Only these are copied into a student's card.
IDENTIFIER = re.compile(r"[\w.+-]+")


def licence_in(folder: Path) -> Licence:
    """Return the licence that a model's folder states. Its identifier is UNKNOWN if the folder states none."""
    identifier = stated_licence(folder)
    if identifier != UNKNOWN:
        return Licence(identifier, stated_licence(folder, LICENCE_NAME), "model card")
    has_free_text_licence = _stated_value(folder, LICENCE) not in ("", UNKNOWN)
    if has_free_text_licence:  # the card describes a licence in its own words, or lists several
        return Licence(OTHER, stated_in="model card")
    for name in LICENCE_FILES:
        with suppress(OSError):
            text = (folder / name).read_text(encoding="utf-8-sig", errors="replace")
            is_apache = re.match(r"\s*Apache License\s+Version 2\.0", text)
            return Licence("apache-2.0" if is_apache else OTHER, stated_in=f"file {name}")
    return Licence(UNKNOWN)


@dataclass(frozen=True)
class Licence:
    """A model's licence.

    identifier  the hub's identifier, such as "apache-2.0", or else OTHER or UNKNOWN
    name        the licence's own name, for the identifier "other"
    stated_in   where the model states it, in words: "model card" or "file LICENSE". It is empty if the model states no
                licence, as when pdmd knows only the licence of the model's family
    """

    identifier: str
    name: str = UNKNOWN
    stated_in: str = ""

    @property
    def front_matter(self) -> str:
        """The lines that state this licence at the top of a model card."""
        name_line = "" if self.name == UNKNOWN else f"{LICENCE_NAME}: {self.name}\n"
        return f"{LICENCE}: {self.identifier}\n{name_line}"


def stated_licence(folder: Path, key: str = LICENCE) -> str:
    """Return the value of a key in the front matter of the folder's model card.

    Returns UNKNOWN if the key is missing, or if its value does not look like an IDENTIFIER.
    """
    value = _stated_value(folder, key)
    return value if IDENTIFIER.fullmatch(value) else UNKNOWN


def _stated_value(folder: Path, key: str) -> str:
    """Return the value of a key in the front matter as text, without quotes and comments; empty if there is none.

    The items of a list are joined by commas. Only this key's entry is parsed, since a mistake in another key must not
    hide the licence.
    """
    import yaml

    try:
        text = (folder / CARD).read_text(encoding="utf-8-sig", errors="replace")
    except OSError:
        return ""
    front_matter = re.match(r"\s*---\s*\n(.*?)\n---", text, re.DOTALL)
    if not front_matter:
        return ""
    # An entry is the rest of the key's line, and the following lines that are indented or are items of a list.
    entry = re.search(rf"^{key}:(.*(?:\n[ -].*)*)", front_matter[1], re.MULTILINE)
    if not entry:
        return ""
    try:
        value = yaml.load(entry[1], Loader=yaml.BaseLoader)  # this loader reads every scalar as text
    except yaml.YAMLError, RecursionError:
        return entry[1].strip()
    items = value if isinstance(value, list) else [value or ""]
    return ", ".join(item if isinstance(item, str) else OTHER for item in items)
