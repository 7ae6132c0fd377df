"""Reads the file names of one folder as a table, for name_rule.py to decide what each number in them means.

    rank0_a_red_fox-0.png        rank0 | a red fox | 0
    rank1_two_dogs-1.png         rank1 | two dogs  | 1

A benchmark must know which of another tool's files show the same prompt, and often only their names say so. The table
is the class FolderNames. It only describes the numbers, and decides nothing about them.

A column is a position at which most names have a number, here the first and the last. Any word with a digit counts as
a number. A marked seed is a number that the name itself calls a seed, as in cat_seed42.png.

A file's key is what is left of its name without the marked seed and without the columns that are ignored, such as
"aredfox". Files with equal keys show the same prompt.

The input is a Name for each file, whose `words` are those of its whole path. A word has a `text` and a `depth`, which
is 0 in the file's own name, 1 in its folder's name, and so on. Its `kind` is "time", "id" or "setting" if its form
shows that, and otherwise empty.
"""

import re
from collections import Counter
from collections.abc import Iterable, Sequence, Set, Sized
from dataclasses import dataclass
from functools import cached_property
from typing import Literal

from .file_names import Name, compact, is_number

#: What a column holds, judged by the form of its numbers or by the word before them. A "process" is a number such as
#: rank0. A "counter" is ComfyUI's running number. A "setting" has a fraction or a sign. A "tag" has letters, as m003 or
#: step500 has. A "plain" number may be anything.
Kind = Literal["seed", "time", "id", "process", "counter", "setting", "tag", "plain"]
#: Kinds that a tool fills in while it writes files. They never identify the prompt.
INCIDENTAL = ("process", "id", "time")

PROCESS = re.compile(r"(?:rank|gpu|proc|worker|node) ?\d+")
SHORT_SEED = re.compile(r"s\d{1,20}")
TAG = re.compile(r"[^\W\d]+\d+")
RANDOM_ID = re.compile(r"[0-9a-f]{6,}|[0-9a-z]{8,}")
#: A name needs this many words to read like a prompt. "output" and "IMG" do not.
PROMPT_WORDS = 3
#: How many enclosing folders count as part of a file's name: all of them, the nearest one, or none.
DEPTHS = (None, 1, 0)


@dataclass(frozen=True, eq=False)
class NameColumn:
    """A position at which most file names of a folder have a number.

    place    names the position: "name 0" is the first word of the file's own name, "name -1" its last word, and
             "folder -1" the last word of its folders' names. Seeds, times and ids have their kind as their place
    indices  for each file, the indices of the column's words in `Name.words`. There is usually one index, and none if
             the file has no number there. A seed, a time or an id may have several words
    values   for each file, the text of these words; empty if the file has no number there
    is_last  whether no other number follows in the file's own name, except a time or an id
    """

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
        """Return whether the column numbers the files consecutively.

        Two folders that both number their files 0 to 99 have the same numbers, whatever the files show. So equal
        numbers in such a column hardly show that two files belong together.
        """
        if not (self.unique and all(map(is_number, self.values))):
            return False
        numbers = [int(value) for value in self.values]
        return max(numbers) - min(numbers) + 1 == len(numbers)

    @property
    def follows_order(self) -> bool:
        """Return whether the column may only reflect when, or by which process, a file was written."""
        return self.kind in ("time", "process") or self.counts_files


class FolderNames:
    """The file names of one folder as a table. A `row` is the index of a file.

    seeds        the column of marked seeds; None if the names mark no seeds
    columns      all other columns, from left to right
    added_words  the words that this folder adds to all its names, and the folder that it is compared with does not,
                 such as "student". Keys leave them out by default
    """

    def __init__(self, names: Sequence[Name]) -> None:
        self.names = names
        self.seeds = _seed_column(names)
        self.columns = _other_columns(names, self.seeds)
        self.added_words: Set[str] = frozenset()
        self._cached_keys: dict[tuple[frozenset[NameColumn], int | None, bool], list[str]] = {}

    @cached_property
    def texts(self) -> list[list[str]]:
        """Return, for each file, the words of its name that are in no column."""
        return [self._words(row, self.columns, depth=None) for row in range(len(self.names))]

    @cached_property
    def reads_like_prompts(self) -> bool:
        """Return whether most names are long enough to be prompts.

        A folder's name only counts for a file whose own name has nothing but numbers, as in "a red fox/0.png".
        """
        prompt_like = 0
        for row, name in enumerate(self.names):
            name_words = self._words(row, self.columns, depth=0) or self._words(row, self.columns, depth=1)
            if name.tool_names_by_prompt or len(name_words) >= PROMPT_WORDS:
                prompt_like += 1
        return 2 * prompt_like > len(self.names)

    def keys(self, ignored: Iterable[NameColumn], depth: int | None = None, keep_added: bool = False) -> list[str]:
        """Return the key of each file: its name without the `ignored` columns, the marked seed and the `added_words`.

        `depth` is the number of enclosing folders whose words count, or None for all of them. So "pets/cats/a.png" has
        the key "petscatsa" by default, "catsa" with depth 1, and "a" with depth 0. A number in a column stays at any
        depth, unless that column is ignored: with depth 0, "run1/cats/a.png" gives "run1a" if "run1" is in a column.
        """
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
        """Return whether the files' own names have nothing but numbers, as 0001.png has."""
        return not any(self._words(row, self.columns, depth=0) for row in range(len(self.names)))

    def word_indices(self, row: int, columns: Iterable[NameColumn]) -> set[int]:
        """Return the indices of the words in one name that belong to these columns or to the marked seed."""
        indices = set(self.seeds.indices[row] if self.seeds else ())
        for column in columns:
            indices.update(column.indices[row])
        return indices

    def _words(self, row: int, ignored: Iterable[NameColumn], depth: int | None) -> list[str]:
        """Return one name's words without the `ignored` columns and the marked seed. `depth` is as in `keys`."""
        skipped = self.word_indices(row, ignored)
        in_columns = self.word_indices(row, self.columns)
        texts = []
        for i, word in enumerate(self.names[row].words):
            is_within_depth = depth is None or word.depth <= depth
            if i not in skipped and (is_within_depth or i in in_columns):
                texts.append(word.text)
        return texts


def _seed_column(names: Sequence[Name]) -> NameColumn | None:
    """Return the column of marked seeds, or None if no name marks a seed. Of several seeds in a name, the last counts.

    "seed42" always marks a seed. Two separate words, as in "seed 3", only do if most names mark a seed. If just a few
    names have such words, they are more likely a part of the prompt. If no name says "seed", the form "s3" is tried.
    """
    # For each name, {index of a word: the seed that it states}. `max` of such a dict is the index of the last word.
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
    """Return whether more than half of the entries are not empty."""
    filled = [entry for entry in entries if entry]
    return 2 * len(filled) > len(entries)


def _short_seeds(names: Sequence[Name]) -> list[dict[int, int]]:
    """Return the seed of each name such as p3_s1, as {word index: seed}. The list is empty if "s" marks no seeds.

    "s" may also stand for scene or steps. So it only marks a seed if all of these hold: every name has one such word,
    no number follows that word, there are several different seeds, and each seed occurs in several names.
    """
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
    """Return all columns but the marked seeds, from left to right.

    Times and ids are found by their form. Other numbers are found by their position, first in the files' own names and
    then in their folders' names.
    """
    columns = []
    for kind in "time", "id":
        indices = [_indices_of_kind(name, kind) for name in names]
        if any(indices):
            columns.append(NameColumn(kind, kind, indices, _values(names, indices)))
    for part in "name", "folder":
        free = []  # for each name, the indices of the words that are still free to join a column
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
    """Return a column for each position at which most names have a number. `free` has each name's `_free_words`.

    Prompts differ in length, so positions count from both ends of a name. Each word thus has two positions, but it may
    belong to one column only. The position at which the most names have a number gets its words first.

    For example, in red_fox_0, two_dogs_0 and a_big_cat_0, position -1 has a number in all three names, and position 2
    in only two of them. So the column is at position -1.
    """
    # By position, an entry for each name: `(index,)` of its number there, or `()` if it has none.
    numbers = _numbers_by_position(names, free)
    names_without_number = {position: numbers[position].count(()) for position in numbers}
    fullest_first = sorted(numbers, key=lambda position: names_without_number[position])
    columns: list[NameColumn] = []
    taken: list[set[int]] = [set() for _ in names]  # for each name, the words that are in a column already
    for position in fullest_first:
        indices = []  # the entries of this position, without the words that an earlier column has taken
        for index, taken_in_name in zip(numbers[position], taken, strict=True):
            indices.append(index if taken_in_name.isdisjoint(index) else ())
        if not _is_majority(indices):
            continue
        is_last = part == "name" and (_ends_most_names(indices, free) or _only_shared_words_follow(names, indices))
        kind = _kind(names, indices, is_last)
        columns.append(NameColumn(f"{part} {position}", kind, indices, _values(names, indices), is_last))
        for taken_in_name, index in zip(taken, indices, strict=True):
            taken_in_name.update(index)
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
    """Return `(index,)` for the word at this position among a name's `free` words, or `()` unless it has a digit."""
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
    """Return whether all names have the same words after a column, as cat_0_base.png and dog_1_base.png do."""
    endings = set()
    for name, index in zip(names, indices, strict=True):
        if index:
            endings.add(tuple(word.text for word in name.words[index[0] + 1 :] if word.kind not in INCIDENTAL))
    return len(endings) == 1


def _kind(names: Sequence[Name], indices: Sequence[tuple[int, ...]], is_last: bool) -> Kind:
    """Return the kind that most numbers of a column have.

    One number with a sign or a fraction is enough to make the column a "setting", as in the guidances 5, 6 and 7.5.
    """
    kinds = Counter(_kind_of_word(name, index[0], is_last) for name, index in zip(names, indices, strict=True) if index)
    return "setting" if "setting" in kinds else kinds.most_common(1)[0][0]


def _kind_of_word(name: Name, index: int, in_last_column: bool) -> Kind:
    """Return what the number at this index of a name looks like, by its form and by the word before it."""
    word = name.words[index]
    before = name.words[index - 1].text if index else ""
    if word.kind == "setting":
        return "setting"
    if PROCESS.fullmatch(word.text) or PROCESS.fullmatch(f"{before} {word.text}"):
        return "process"
    if is_number(word.text):
        is_comfyui_counter = name.ends_in_counter and index == len(name.words) - 1
        return "counter" if in_last_column and is_comfyui_counter else "plain"
    return "id" if RANDOM_ID.fullmatch(word.text) and not TAG.fullmatch(word.text) else "tag"


def _values(names: Sequence[Name], indices: Sequence[tuple[int, ...]]) -> list[str]:
    """Return the text of a column's words in each name, without leading zeros."""
    values = []
    for name, index in zip(names, indices, strict=True):
        values.append(compact(name.words[i].text for i in index))
    return values


def _mean_position(column: NameColumn) -> float:
    positions = [index[0] for index in column.indices if index]
    return sum(positions) / len(positions)
