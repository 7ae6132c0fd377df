"""An index that looks items up by a text, or by the beginning of a text.

Tools cut long prompts to fit them into a file name, so a name may be only the beginning of its prompt.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Hashable, Iterable
from functools import cached_property
from typing import Generic, TypeVar

T = TypeVar("T", bound=Hashable)

#: A key needs this many letters and digits to count as the beginning of a prompt that was cut.
CUT_LENGTH = 20
#: A text keeps at most this many items, and a lookup tries at most this many texts. Callers only need to know that
#: there are several matches.
MAX_MATCHES = 8


class TextIndex(Generic[T]):
    """An index of (text, item) entries. Several items may have the same text. Empty texts are skipped."""

    def __init__(self, entries: Iterable[tuple[str, T]]) -> None:
        self._items: dict[str, list[T]] = {}
        for text, item in entries:
            if not text:
                continue
            items = self._items.setdefault(text, [])
            if len(items) < MAX_MATCHES and item not in items:
                items.append(item)

    @cached_property
    def _sorted_texts(self) -> list[str]:
        return sorted(self._items)

    def equal_to(self, key: str) -> list[T]:
        return self._items.get(key, [])

    def starting_with(self, key: str) -> list[T]:
        """Return the items whose text starts with the key and is longer than the key. A short key finds nothing."""
        if len(key) < CUT_LENGTH:
            return []
        first = bisect_right(self._sorted_texts, key)
        items: list[T] = []
        for text in self._sorted_texts[first : first + MAX_MATCHES]:
            if text.startswith(key):
                items += self._items[text]
        return list(dict.fromkeys(items))
