"""Compares two records, such as the settings of two runs, and names what differs with both values."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

#: A text of more characters is cut, so that a message with several differences stays readable.
LONGEST_TEXT = 60
CHECKSUM = re.compile(r"[0-9a-f]{32,}")


@dataclass(frozen=True)
class Difference:
    """An entry of two records. A nested entry has a name such as "call.eta". A missing value is None."""

    name: str
    old: Any
    new: Any

    def __str__(self) -> str:
        return f"{self.name} was {_value_in_words(self.old)} and is now {_value_in_words(self.new)}"


def differences(old: Mapping[str, Any], new: Mapping[str, Any], keys: Iterable[str] | None = None) -> list[Difference]:
    """Return the entries in which two records differ, among the `keys` or by default among all.

    A record may have been read from JSON, so a tuple equals a list, and a missing entry equals None.
    """
    return list(_differences(old, new, {**old, **new} if keys is None else keys, prefix=""))


def _differences(
    old: Mapping[str, Any], new: Mapping[str, Any], keys: Iterable[str], prefix: str
) -> Iterator[Difference]:
    for key in keys:
        old_value, new_value = old.get(key), new.get(key)
        if isinstance(old_value, Mapping) and isinstance(new_value, Mapping):
            yield from _differences(old_value, new_value, {**old_value, **new_value}, f"{prefix}{key}.")
        elif _with_lists(old_value) != _with_lists(new_value):
            yield Difference(f"{prefix}{key}", old_value, new_value)


def _with_lists(value: Any) -> Any:
    return [_with_lists(item) for item in value] if isinstance(value, (list, tuple)) else value


def _value_in_words(value: Any) -> str:
    if value is None or (isinstance(value, (list, tuple, Mapping)) and not value):
        return "unset"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, float):
        return f"{value:g}"
    if isinstance(value, (list, tuple)):
        return f"[{', '.join(map(_value_in_words, value))}]"
    if isinstance(value, Mapping):
        entries = [f"{key}: {_value_in_words(item)}" for key, item in value.items()]
        return "{" + ", ".join(entries) + "}"
    text = str(value)
    if CHECKSUM.fullmatch(text):
        return text[:8]
    if len(text) > LONGEST_TEXT:  # both ends stay, since a path is known by its end and a prompt by its beginning
        text = f"{text[: LONGEST_TEXT // 2]}...{text[-LONGEST_TEXT // 2 :]}"
    return f'"{text}"' if not text or " " in text else text
