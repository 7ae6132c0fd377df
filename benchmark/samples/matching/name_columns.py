"""The names of one folder as a table. A column is a place where most of the names have a number.

    rank0_a_red_fox-0.png        rank0 | a red fox | 0
    rank1_two_dogs-1.png         rank1 | two dogs  | 1

A name's key is what remains when some columns are left out. name_rule.py decides which columns those are.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence, Set, Sized
from dataclasses import dataclass
from functools import cached_property
from typing import Literal

from .file_names import Name, compact, is_number

#: What the form of a column's numbers, or the word before them, says about it. A "tag" has letters, as m003 or step500
#: has. A "setting" has a fraction or a sign. A "counter" is ComfyUI's. A "plain" number may be anything.
Kind = Literal["seed", "time", "id", "process", "counter", "setting", "tag", "plain"]
#: Kinds that a tool fills in while it writes files. They never identify the prompt.
INCIDENTAL = ("process", "id", "time")

PROCESS = re.compile(r"(?:rank|gpu|proc|worker|node) ?\d+")
SHORT_SEED = re.compile(r"s\d{1,20}")
TAG = re.compile(r"[^\W\d]+\d+")
RANDOM_ID = re.compile(r"[0-9a-f]{6,}|[0-9a-z]{8,}")
#: A shorter name, such as "output" or "IMG", does not read like a prompt.
PROMPT_WORDS = 3


@dataclass(frozen=True, eq=False)
class NameColumn:
    """`place` names the column. For each file name, `indices` has the indices of the column's words, and `values` their
    text, which may be empty. `last` is true if no other number follows in the base name, except a time or an id."""

    place: str
    kind: Kind
    indices: Sequence[tuple[int, ...]]
    values: Sequence[str]
    is_last: bool = False

    @cached_property
    def distinct(self) -> set[str]:
        return set(self.values)

    @property
    def constant(self) -> bool:
        return len(self.distinct) == 1

    @property
    def unique(self) -> bool:
        return len(self.distinct) == len(self.values)

    @cached_property
    def counts_files(self) -> bool:
        """Whether the column numbers the files consecutively. Two such columns agree whatever the files show."""
        if not (self.unique and all(map(is_number, self.values))):
            return False
        numbers = [int(value) for value in self.values]
        return max(numbers) - min(numbers) + 1 == len(numbers)

    @property
    def follows_order(self) -> bool:
        """Whether the column may only reflect when, or by which process, a file was written."""
        return self.kind in ("time", "process") or self.counts_files


class FolderNames:
    """The `names` of a folder's files, their `columns` from left to right, and the column of marked `seeds`, if any.
    Marked seeds are never part of a key, and neither are the `added` words."""

    def __init__(self, names: Sequence[Name]) -> None:
        self.names = names
        self.seeds = _seed_column(names)
        self.columns = _other_columns(names, self.seeds)
        self.added_words: Set[str] = frozenset()
        self._cached_keys: dict[tuple[frozenset[NameColumn], int | None, bool], list[str]] = {}

    @cached_property
    def texts(self) -> list[list[str]]:
        """The words of each name that are in no column."""
        return [self._words(row, self.columns, depth=None) for row in range(len(self.names))]

    @cached_property
    def reads_like_prompts(self) -> bool:
        """Whether most names are long enough to be prompts, apart from their folders' names."""
        prompt_like = 0
        for row, name in enumerate(self.names):
            name_words = self._words(row, self.columns, depth=0) or self._words(row, self.columns, depth=1)
            if name.has_prompt or len(name_words) >= PROMPT_WORDS:
                prompt_like += 1
        return 2 * prompt_like > len(self.names)

    def keys(self, ignored: Iterable[NameColumn], depth: int | None = None, keep_added: bool = False) -> list[str]:
        """The key of each name. With `depth`, the words of folders above it are left out, but not their numbers.
        `added` keeps the added words."""
        ignored_columns = frozenset(ignored)
        cache_key = ignored_columns, depth, keep_added
        if cache_key not in self._cached_keys:
            skipped_words = frozenset() if keep_added else self.added_words
            keys = []
            for row in range(len(self.names)):
                name_words = self._words(row, ignored_columns, depth)
                keys.append(compact(word for word in name_words if word not in skipped_words))
            self._cached_keys[cache_key] = keys
        return self._cached_keys[cache_key]

    @cached_property
    def only_numbers(self) -> bool:
        """Whether the files' base names have no words."""
        return not any(self._words(row, self.columns, depth=0) for row in range(len(self.names)))

    def word_indices(self, row: int, columns: Iterable[NameColumn]) -> set[int]:
        """Return the indices of the words in one name that belong to these columns or to the marked seed."""
        indices = set(self.seeds.indices[row] if self.seeds else ())
        for column in columns:
            indices.update(column.indices[row])
        return indices

    def _words(self, row: int, ignored: Iterable[NameColumn], depth: int | None) -> list[str]:
        skipped = self.word_indices(row, ignored)
        in_columns = self.word_indices(row, self.columns)
        texts = []
        for i, word in enumerate(self.names[row].words):
            if i not in skipped and (depth is None or word.depth <= depth or i in in_columns):
                texts.append(word.text)
        return texts


def _seed_column(names: Sequence[Name]) -> NameColumn | None:
    """The numbers that the word "seed" marks. In a few names only, "seed 3" is more likely a part of the prompt."""
    marked = [name.marked_seeds() for name in names]
    if not _is_majority(marked):
        marked = [name.marked_seeds(apart=False) for name in names]
    if not any(marked):
        marked = _short_seeds(names)
    if not any(marked):
        return None
    values = [str(seeds[max(seeds)]) if seeds else "" for seeds in marked]
    return NameColumn("seed", "seed", [tuple(seeds) for seeds in marked], values)


def _is_majority(entries: Sequence[Sized]) -> bool:
    """Return whether more than half of the entries, one for each file, are not empty."""
    filled = [entry for entry in entries if entry]
    return 2 * len(filled) > len(entries)


def _short_seeds(names: Sequence[Name]) -> list[dict[int, int]]:
    """The seeds in names like p3_s1, by word index. "s" may also mean scene or steps, so it marks a seed only if it is
    every name's last number, if the numbers vary, and if each number occurs in several names."""
    marked = []
    names_per_seed = Counter[int]()
    for name in names:
        seeds = {i: int(word.text[1:]) for i, word in enumerate(name.words) if SHORT_SEED.fullmatch(word.text)}
        if len(seeds) != 1:
            return []
        later_words = name.words[max(seeds) + 1 :]
        if any(word.has_digit for word in later_words):
            return []
        marked.append(seeds)
        names_per_seed.update(seeds.values())
    return marked if len(names_per_seed) > 1 and min(names_per_seed.values()) > 1 else []


def _other_columns(names: Sequence[Name], seeds: NameColumn | None) -> list[NameColumn]:
    """Times and ids are found by their form. Other numbers are found by their distance from the end or the start of a
    name, because prompts differ in length."""
    columns = []
    for kind in "time", "id":
        indices = [_indices_of_kind(name, kind) for name in names]
        if any(indices):
            columns.append(NameColumn(kind, kind, indices, _values(names, indices)))
    for part in "name", "folder":
        free = []
        for row, name in enumerate(names):
            seed_indices = seeds.indices[row] if seeds else ()
            free.append(_free_words(name, seed_indices, part))
        columns += _columns_by_position(names, free, part)
    return sorted(columns, key=_mean_position)


def _free_words(name: Name, seed_indices: Sequence[int], part: str) -> list[int]:
    """Return the indices of a name's words that are no marked seed, time or id.

    `part` is "name" for the words of the file's own name, and "folder" for the words of its folders' names.
    """
    free = []
    for i, word in enumerate(name.words):
        part_of_word = "folder" if word.depth > 0 else "name"
        if part_of_word == part and i not in seed_indices and word.kind not in INCIDENTAL:
            free.append(i)
    return free


def _indices_of_kind(name: Name, kind: str) -> tuple[int, ...]:
    return tuple(i for i, word in enumerate(name.words) if word.kind == kind)


def _columns_by_position(names: Sequence[Name], free: Sequence[Sequence[int]], part: str) -> list[NameColumn]:
    """The columns among the `free` words of each name. Positions count from both ends of a name. The position where
    most names have a number is taken first: if most prompts are equally long, the wrong end fits most names too."""
    numbers = _numbers_by_position(names, free)
    fullest_first = sorted(numbers, key=lambda position: numbers[position].count(()))
    columns: list[NameColumn] = []
    taken: list[set[int]] = [set() for _ in names]  # for each name, the words that are in a column already
    for position in fullest_first:
        indices = []
        for index, used in zip(numbers[position], taken, strict=True):
            indices.append(index if used.isdisjoint(index) else ())
        if not _is_majority(indices):
            continue
        is_last = part == "name" and (_ends_most_names(indices, free) or _only_shared_words_follow(names, indices))
        kind = _kind(names, indices, is_last)
        columns.append(NameColumn(f"{part} {position}", kind, indices, _values(names, indices), is_last))
        for used, index in zip(taken, indices, strict=True):
            used.update(index)
    return columns


def _numbers_by_position(names: Sequence[Name], free: Sequence[Sequence[int]]) -> dict[int, list[tuple[int, ...]]]:
    """Return each name's `_number_at` the positions -1, 0, -2, 1 and so on, up to the median length of a name."""
    median_length = sorted(map(len, free))[len(free) // 2] if free else 0
    numbers = {}
    for distance in range(median_length):
        for position in -1 - distance, distance:
            numbers[position] = [_number_at(name, words, position) for name, words in zip(names, free, strict=True)]
    return numbers


def _number_at(name: Name, free: Sequence[int], position: int) -> tuple[int, ...]:
    """The index of the word at this position among the `free` words; empty unless that word has a digit."""
    exists = -len(free) <= position < len(free)
    return (free[position],) if exists and name.words[free[position]].has_digit else ()


def _ends_most_names(indices: Sequence[tuple[int, ...]], free: Sequence[Sequence[int]]) -> bool:
    """Return whether a column's word is the last of the `free` words in most names."""
    at_end = 0
    for index, words in zip(indices, free, strict=True):
        if index and index[0] == words[-1]:
            at_end += 1
    return 2 * at_end > len(indices)


def _only_shared_words_follow(names: Sequence[Name], indices: Sequence[tuple[int, ...]]) -> bool:
    """Whether all names have the same ending after a column, as cat_0_base.png and dog_1_base.png do."""
    endings = set()
    for name, index in zip(names, indices, strict=True):
        if index:
            endings.add(tuple(word.text for word in name.words[index[0] + 1 :] if word.kind not in INCIDENTAL))
    return len(endings) == 1


def _kind(names: Sequence[Name], indices: Sequence[tuple[int, ...]], is_last: bool) -> Kind:
    """The kind that most numbers of a column have. One sign or fraction makes all of them settings."""
    kinds = Counter(_kind_of_word(name, index[0], is_last) for name, index in zip(names, indices, strict=True) if index)
    return "setting" if "setting" in kinds else kinds.most_common(1)[0][0]


def _kind_of_word(name: Name, index: int, in_last_column: bool) -> Kind:
    word = name.words[index]
    before = name.words[index - 1].text if index else ""
    if word.kind == "setting":
        return "setting"
    if PROCESS.fullmatch(word.text) or PROCESS.fullmatch(f"{before} {word.text}"):
        return "process"
    if is_number(word.text):
        return "counter" if in_last_column and name.counted and index == len(name.words) - 1 else "plain"
    return "id" if RANDOM_ID.fullmatch(word.text) and not TAG.fullmatch(word.text) else "tag"


def _values(names: Sequence[Name], indices: Sequence[tuple[int, ...]]) -> list[str]:
    values = []
    for name, index in zip(names, indices, strict=True):
        values.append(compact(name.words[i].text for i in index))
    return values


def _mean_position(column: NameColumn) -> float:
    positions = [index[0] for index in column.indices if index]
    return sum(positions) / len(positions)
