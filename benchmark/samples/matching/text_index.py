"""Look things up by a text, or by its beginning, since tools cut long prompts to fit a file's name."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Hashable, Iterable
from functools import cached_property
from typing import Generic, TypeVar

T = TypeVar("T", bound=Hashable)

#: A key with fewer letters and digits is not the beginning of a prompt that was cut.
CUT_LENGTH = 20
#: At most this many items are returned. Callers only need to know that there are several.
MAX_MATCHES = 8


class TextIndex(Generic[T]):
    """Items by their text. Several items may have the same text."""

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
        """The items whose text is longer than the key and starts with it."""
        if len(key) < CUT_LENGTH:
            return []
        first = bisect_right(self._sorted_texts, key)
        items: list[T] = []
        for text in self._sorted_texts[first : first + MAX_MATCHES]:
            if text.startswith(key):
                items += self._items[text]
        return list(dict.fromkeys(items))
