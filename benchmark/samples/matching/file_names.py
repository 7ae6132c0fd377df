"""Splits a file name into words and numbers, so that letter case, spaces and punctuation do not matter.

The benchmark reads samples that other tools have written, and often only a file's name says which prompt and seed it
shows. This is the first step in reading such a name. For example, `name_of` turns "cats/A_red_Fox-seed42.png" into the
words "cats", "a", "red", "fox" and "seed42". `names_of` does that for a whole folder.

To compare a name with a prompt or with another name, `compact` joins its words into a "key", such as "aredfox". A
TextIndex looks such keys up.
"""

import re
import unicodedata
from bisect import bisect_right
from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import PurePosixPath

#: How Wan's own script names a clip: TASK_SIZE_GPUS_PROMPT_TIME. Wan2.1 states two numbers of GPUs, and Wan2.2 one.
WAN = re.compile(
    r"(?:(?:\w+-A14B|ti2v-5B|s2v-14B|animate-14B)_\d+[x*]\d+_\d+|\w+-[\d.]+B_\d+[x*]\d+_\d+_\d+)"
    r"_(?P<prompt>.+)_\d{8}_\d{6}",
    re.DOTALL,
)
#: A "compound" counts as one word although it contains punctuation. There are three kinds: a "time" such as
#: 2024-06-12_15-30, an "id", which is a UUID, and a "setting" such as the guidance 7.5. This is a template, whose word
#: NEGATIVE is replaced below.
COMPOUND = (
    r"(?P<time>(?<!\d)20\d\d-?[01]\d-?[0-3]\d[-_ T]?[0-2]\d[-_:.h]?[0-5]\d(?:[-_:.m]?[0-5]\d)?(?!\d))"
    r"|(?P<id>[0-9a-fA-F]{8}-(?:[0-9a-fA-F]{4}-){3}[0-9a-fA-F]{12})"
    r"|(?P<setting>NEGATIVE(?<![^\W_])\d+\.\d+(?![^\W_]))"
)
#: These two differ in a name such as "pan_-30". UNSIGNED takes the dash for punctuation, and SIGNED finds -30.
UNSIGNED = re.compile(COMPOUND.replace("NEGATIVE", ""))
SIGNED = re.compile(COMPOUND.replace("NEGATIVE", r"(?<=[\s_=])-\d+(?:\.\d+)?(?![^\W_])|"))
#: The seconds since 1970 of the years 2017 to 2033, perhaps with milliseconds or a fraction.
UNIX_TIME = re.compile(r"(?P<seconds>1[5-9]\d{8})(\d{3}|\.\d+)?")
#: These limits tell Unix times from seeds that look like them. Random seeds, if read as times, would span years, which
#: is too long for one run. Consecutive seeds would lie one second apart, which is too fast for writing samples.
MIN_TIMES, MIN_SECONDS_PER_FILE, MAX_SECONDS_PER_RUN = 3, 2, 90 * 24 * 3600
#: A name that ends in a running number as ComfyUI writes it. That number is not a seed.
COUNTED = re.compile(r"(?:.*[-_ ])?(?:\d{5,}_|0\d{4,})", re.DOTALL)
#: A longer run of digits is not read as a number.
MAX_DIGITS = 20
#: Each pattern begins with its literal character, which lets `re` skip ahead. That counts for a long list of prompts.
BETWEEN_NUMBERS, LEADING_ZEROS = re.compile(r" (?<=\d )(?=\d)"), re.compile(r"0(?<!\d0)0*(?=\d)")
#: A key needs this many letters and digits to count as the beginning of a prompt that was cut.
CUT_LENGTH = 20
#: A TextIndex keeps at most this many items for a text, and a lookup tries at most this many texts. Callers only need
#: to know that there are several matches.
MAX_MATCHES = 8


def name_of(file: str, signed: bool = False) -> Name:
    """Split a file's path, which is relative to its sample folder, into words.

    With `signed`, a dash between a separator and a number is a minus sign, as in "pan_-30".
    """
    path = PurePosixPath(unicodedata.normalize("NFC", file))
    stem = path.stem
    wan = WAN.fullmatch(stem)
    if wan:
        stem = stem[wan.start("prompt") :]
    parts = [*path.parent.parts, stem]
    all_words = []
    offset = 0  # where the current part starts in the whole path
    for position, part in enumerate(parts):
        depth = len(parts) - 1 - position
        for text, start, end, kind in _split(part, SIGNED if signed else UNSIGNED):
            all_words.append(Word(text, (offset + start, offset + end), depth, kind))
        offset += len(part) + 1
    ends_in_counter = COUNTED.fullmatch(stem) is not None
    return Name(
        "/".join(parts), tuple(all_words), ends_in_counter=ends_in_counter, tool_names_by_prompt=wan is not None
    )


def names_of(files: Sequence[str], signed: bool = False, other_files: Iterable[str] = ()) -> list[Name]:
    """Split the names of a folder's files into words, and give Unix times among them the kind "time".

    In cat_1718000000.png, the number may be the time of writing, or a seed or an id. One name cannot show which, so the
    names are read together. Such numbers count as times if all of these hold:

    - Most names have one.
    - They are spread as the times of one run would be.
    - They do not recur in `other_files`, the files of the folder to compare with. Two runs share seeds, but not times.
    """
    names = [name_of(file, signed) for file in files]
    times = _possible_unix_times(names)
    matches = list(times.values())
    in_most_names = 2 * len(times) > len(names)
    if in_most_names and _are_of_one_run(matches) and not _are_shared(matches, other_files):
        for row, index in times:
            marked = list(names[row].words)
            marked[index] = replace(marked[index], kind="time")
            names[row] = replace(names[row], words=tuple(marked))
    return names


@dataclass(frozen=True)
class Name:
    """A file's path, split into words.

    written  the path without its extension. Of a name that Wan wrote, the part before the prompt is dropped
    words    the words of the folders' names and of the file's own name, from left to right
    """

    written: str
    words: tuple[Word, ...]
    ends_in_counter: bool = False  # as ComfyUI writes it: cat_00001_
    tool_names_by_prompt: bool = False  # as Wan's script does

    def marked_seeds(self, apart: bool = True) -> dict[int, int]:
        """Return the seeds that the word "seed" marks, by the index of each word that belongs to such a mark.

        "cat_seed42" gives {1: 42}. With `apart`, the number may also be a separate word. "cat_seed_42" then gives
        {1: 42, 2: 42}, with an entry for "seed" and one for "42".
        """
        seeds = {}
        for i, word in enumerate(self.words):
            follows_seed = i > 0 and self.words[i - 1].text == "seed" and self.words[i - 1].depth == word.depth
            if word.text.startswith("seed") and is_number(word.text[4:]):
                seeds[i] = int(word.text[4:])
            elif apart and follows_seed and is_number(word.text) and not word.kind:
                seeds[i - 1] = seeds[i] = int(word.text)
        return seeds

    def without(self, indices: Iterable[int]) -> str:
        """Return the name as it is written, without the words at these indices and the separators before them."""
        written = self.written
        for i in sorted(indices, reverse=True):
            start, end = self.words[i].span
            written = written[:start].rstrip("-_ ") + written[end:]
        parts = (part.strip("-_ ") for part in written.split("/"))
        return "/".join(part for part in parts if part)

    def spelling(self, index: int) -> str:
        """Return a word as it is written, with its letter case and punctuation."""
        start, end = self.words[index].span
        return self.written[start:end]


@dataclass(frozen=True)
class Word:
    """One word or number of a file name.

    text   the word in lower case, without punctuation
    span   where the word starts and ends in `Name.written`
    depth  0 in the file's own name, 1 in the name of its folder, and so on
    kind   "time", "id" or "setting" if the word's form shows that (see COMPOUND); otherwise empty
    """

    text: str
    span: tuple[int, int]
    depth: int
    kind: str = ""

    @property
    def has_digit(self) -> bool:
        return not self.text.isalpha() and any(letter.isdecimal() for letter in self.text)


def _possible_unix_times(names: Sequence[Name]) -> dict[tuple[int, int], re.Match[str]]:
    """Return the words that look like Unix times and are not marked as seeds, by (index of name, index of word)."""
    times = {}
    for row, name in enumerate(names):
        for index in range(len(name.words)):
            time = UNIX_TIME.fullmatch(name.spelling(index))
            if time and index not in name.marked_seeds():
                times[row, index] = time
    return times


def _are_of_one_run(times: Sequence[re.Match[str]]) -> bool:
    """Return whether these matches of UNIX_TIME all differ, and span as much time as one run of a model could."""
    if len(times) < MIN_TIMES or len({time[0] for time in times}) < len(times):
        return False
    seconds = [int(time["seconds"]) for time in times]
    return MIN_SECONDS_PER_FILE * (len(times) - 1) <= max(seconds) - min(seconds) <= MAX_SECONDS_PER_RUN


def _are_shared(times: Sequence[re.Match[str]], other_files: Iterable[str]) -> bool:
    """Return whether the other folder's file names have the same time-like numbers.

    A few numbers may agree by chance, so the folder with fewer such numbers has to share more than half of them.
    """
    in_this_folder = {time[0] for time in times}
    in_other_folder = {time[0] for time in UNIX_TIME.finditer(" ".join(other_files))}
    return 2 * len(in_this_folder & in_other_folder) > min(len(in_this_folder), len(in_other_folder))


def _split(part: str, compounds: re.Pattern[str]) -> Iterator[tuple[str, int, int, str]]:
    """Yield the text, start, end and kind of each word in one part of a path. Each match of `compounds` is one word."""
    position = 0
    for compound in compounds.finditer(part):
        yield from _plain_words(part[position : compound.start()], position)
        kind = str(compound.lastgroup)
        sign = "minus " if compound[0].startswith("-") else ""
        # The setting -7.5 becomes "minus 7 5", so that it differs from 7.5 and from 75. Times and ids are run together.
        separator = " " if kind == "setting" else ""
        yield sign + separator.join(words(compound[0])), compound.start(), compound.end(), kind
        position = compound.end()
    yield from _plain_words(part[position:], position)


def _plain_words(text: str, offset: int) -> Iterator[tuple[str, int, int, str]]:
    """Yield the words of a text that has no compounds, as `_split` does. `offset` is where the text starts."""
    for word in re.finditer(r"[^ ]+", text.translate(LETTERS)):
        yield "".join(words(word[0])), offset + word.start(), offset + word.end(), ""


# Plain texts and their keys


class _Letters(dict[int, str]):
    """A table for str.translate that keeps letters, accents and digits, and turns everything else into a space.

    The table fills itself as characters are looked up.
    """

    def __missing__(self, code: int) -> str:
        letter = chr(code)
        self[code] = letter if unicodedata.category(letter)[0] in "LMN" else " "
        return self[code]


LETTERS = _Letters()


def words(text: str) -> tuple[str, ...]:
    """Return the words and numbers of a text, in lower case and without punctuation.

    Accents are normalised, so it does not matter how they were encoded. "A red_Fox, 2" gives ("a", "red", "fox", "2").
    """
    return tuple(unicodedata.normalize("NFC", text.casefold()).translate(LETTERS).split())


def compact(parts: Iterable[str]) -> str:
    """Join words into a key that does not depend on a tool's separators, or on leading zeros in numbers.

    Only neighbouring numbers keep a separator: ["red", "fox", "01", "02"] gives "redfox1_2".
    """
    joined = BETWEEN_NUMBERS.sub("_", " ".join(parts)).replace(" ", "")
    return LEADING_ZEROS.sub("", joined)


def is_number(text: str) -> bool:
    return text.isdecimal() and len(text) <= MAX_DIGITS


def counting_order(file: str) -> tuple[list[str | int], str]:
    """Return a key that sorts files as people count, with 9.png before 10.png."""
    parts = re.split(rf"(\d{{1,{MAX_DIGITS}}})", file)  # text, number, text, ...
    return [int(part) if place % 2 else part for place, part in enumerate(parts)], file


def prompt_in(stem: str) -> str:
    """Return the prompt in a file name such as VBench's "a dog runs-0", which gives "a dog runs".

    The result is empty unless spaces separate words, since "wan_output_3" and "clip 3" are not prompts.
    """
    text = re.sub(r"[-_](seed[-_]?)?\d+$", "", stem)
    return text if re.search(r"[^\W\d_],? [^\W\d_]", text) else ""


def in_file_name(text: str) -> str:
    """Return a text as tools write it into a file name, with underscores for spaces and slashes."""
    return text.replace(" ", "_").replace("/", "_")


class TextIndex[T: Hashable]:
    """Looks items up by a text, or by its beginning, since tools cut long prompts to fit them into a file name.

    The entries are pairs of a text and an item. Several items may have the same text. Empty texts are skipped.
    """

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
