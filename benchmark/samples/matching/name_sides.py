"""The state of one side of a comparison, while name_rule.py interprets the numbers in its file names.

Most methods take further columns, `without`, so that a rule can see what ignoring them would do before it decides.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Set
from dataclasses import dataclass, field

from .file_names import compact, words
from .name_columns import FolderNames, NameColumn

#: How many enclosing folders count as part of a file's name: all of them, the nearest one, or none.
DEPTHS = (None, 1, 0)


@dataclass
class Side:
    """A folder's file names, and what has been decided about them so far.

    folder       the names, as a table of columns
    ignored      the columns that do not identify the prompt
    """

    folder: FolderNames
    known_texts: Collection[str]
    ignored: set[NameColumn] = field(default_factory=set)
    _cached_key_sets: dict[tuple[frozenset[NameColumn], bool], list[set[str]]] = field(default_factory=dict)

    @property
    def prompt_columns(self) -> list[NameColumn]:
        """Return the columns that are not ignored, and so still identify the prompt."""
        return [column for column in self.folder.columns if column not in self.ignored]

    def short_key(self, text: str) -> str:
        """Return the key of one of the `known_texts`. Like a file's key, it leaves out the words that this folder adds
        to all its names, such as "student"."""
        return compact(word for word in words(text) if word not in self.folder.added_words)

    def key_sets(self, without: Set[NameColumn] = frozenset(), with_seeds: bool = False) -> list[set[str]]:
        """Return a set of keys for each of DEPTHS: the `file_keys` at that depth, and the keys of the `known_texts`."""
        cache_key = frozenset(self.ignored | without), with_seeds
        if cache_key not in self._cached_key_sets:
            known_keys = {self.short_key(text) for text in self.known_texts}
            key_sets = [known_keys | set(self.file_keys(without, depth, with_seeds)) for depth in DEPTHS]
            self._cached_key_sets[cache_key] = key_sets
        return self._cached_key_sets[cache_key]

    def file_keys(self, without: Set[NameColumn], depth: int | None = None, with_seeds: bool = False) -> list[str]:
        """Return the key of each file, if the columns `without` are ignored too.

        With `with_seeds`, a key ends in the seed that its name marks, as cat_seed42.png does. The key then identifies a
        sample instead of a prompt.
        """
        keys = self.folder.keys(self.ignored | without, depth)
        seeds = self.folder.seeds
        if with_seeds and seeds:
            return [f"{key} {seed}" for key, seed in zip(keys, seeds.values, strict=True)]
        return keys

    def groups(self, without: Set[NameColumn] = frozenset()) -> Counter[str]:
        """Return the number of files that have each key, if the columns `without` are ignored too."""
        return Counter(self.folder.keys(self.ignored | without, keep_added=True))

    @property
    def has_sample_groups(self) -> bool:
        """Return whether some prompt has several samples, which differ in a marked seed or an ignored number.

        That is so if there are fewer keys than distinct names. Names that differ only in case or punctuation count as
        one name here, since no number makes them samples of one prompt.
        """
        full_keys = self.folder.keys(ignored=(), keep_added=True)
        seeds = self.folder.seeds
        distinct_names = set(zip(full_keys, seeds.values, strict=True)) if seeds else set(full_keys)
        return len(self.groups()) < len(distinct_names)
