"""What the name of a media file says about its prompt and seed.

Understood are ID, ID_seedN, seedN_ID, ID-seedN, ID_N, ID-N, and seedN or N in a folder called ID; also ID_0000N_, as
ComfyUI counts. The text of the prompt may stand in place of the ID. Letter case, spaces and punctuation do not matter,
and a long text may be cut. Wan's generate.py writes the first 50 characters of the prompt, between its settings and
the time.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Sequence, Set
from dataclasses import dataclass, replace
from functools import cache
from pathlib import PurePosixPath

NUMBER = re.compile(r"(?<=.)[-_ ](?:seed[-_ ]?)?\d+_?$")  # at the end of a name
SEED = re.compile(r"seed|(seed)?\d+")  # a word that is part of a number or a seed
#: TASK_SIZE_GPUS_PROMPT_TIME. Wan2.1 states two numbers of GPUs, Wan2.2 one.
WAN = re.compile(
    r"(?:(?:\w+-A14B|ti2v-5B|s2v-14B|animate-14B)_\d+[x*]\d+_\d+|\w+-[\d.]+B_\d+[x*]\d+_\d+_\d+)"
    r"_(?P<prompt>.+)_\d{8}_\d{6}",
    re.DOTALL,
)
MOST_DIGITS = 20  # of a number in a name
SHOWN = 3  # names in one line
#: A date with a time, as tools put it before or behind a name.
TIME = re.compile(r"(?<!\d)20\d\d-?[01]\d-?[0-3]\d[-_ T]?[0-2]\d[-_:.h]?[0-5]\d(?:[-_:.m]?[0-5]\d)?(?!\d)")
#: A random id, which tells nothing.
UUID = re.compile(r"[0-9a-f]{8}-(?:[0-9a-f]{4}-){3}[0-9a-f]{12}", re.IGNORECASE)
COUNTER = re.compile(r"(?:.*[-_ ])?(?:\d{5,}_|0\d{4,})", re.DOTALL)  # ComfyUI's running number, which is not a seed
PROCESS = re.compile(r"(?:rank|gpu|proc|worker|node)\d+")  # a word that names the process which wrote a file
MINUS = re.compile(r"(?<=[\s_=])-(?=\d)")
FRACTION = re.compile(r"\d+\.\d+$")


class _Letters(dict[int, str]):
    """For str.translate: letters, their marks and digits stay, and everything else becomes a space."""

    def __missing__(self, code: int) -> str:
        letter = chr(code)
        self[code] = letter if unicodedata.category(letter)[0] in "LMN" else " "
        return self[code]


LETTERS = _Letters()


def words(text: str) -> tuple[str, ...]:
    """The words and numbers of a text, whatever its letter case, punctuation and kind of accents."""
    return tuple(unicodedata.normalize("NFC", text.casefold()).translate(LETTERS).split())


@cache
def compact(parts: tuple[str, ...]) -> str:
    """Words as one text that is the same however a tool separates them, and with or without zeros before numbers."""
    apart = re.sub(r"(?<=\d) (?=\d)", "_", " ".join(parts)).replace(" ", "")
    return re.sub(r"(?<!\d)0+(?=\d)", "", apart)


@dataclass(frozen=True)
class Name:
    """What a file is called: its `words`, and at its `end` the number, perhaps with "seed" before it. `counts` if
    ComfyUI counted, `timed` if it had the time when the file was written. A `bare` number stands after its folder's
    name, and an `outer` one is a folder's. `folder` is the rest of the path.
    """

    words: tuple[str, ...]
    end: tuple[str, ...] = ()
    counts: bool = False
    timed: bool = False
    bare: bool = False
    outer: bool = False
    folder: str = ""

    @property
    def whole(self) -> tuple[str, ...]:
        return self.words + self.end

    @property
    def number(self) -> int | None:
        return int(self.end[-1].removeprefix("seed")) if self.end else None

    @property
    def is_seed(self) -> bool:
        """Whether the name says that the number is a seed."""
        return self.end != () and self.end[0].startswith("seed")

    @property
    def text(self) -> str:
        """The name without its number, for people."""
        return f"{self.folder}/{' '.join(self.words)}".removeprefix("/")

    @property
    def one_of_several(self) -> bool:
        """Whether a number or a time may tell files of one prompt apart."""
        return bool(self.words) and (self.number is not None or self.timed)

    def without(self, words: Set[str]) -> Name:
        """The same without these words. A number that is at the end then counts as such."""
        name = self
        if self.outer or not self.end:
            shorter = numbered(tuple(word for word in self.words if word not in words or SEED.fullmatch(word)))
            outer = self.outer and not shorter.end
            name = replace(self, words=shorter.words, end=shorter.end or self.end, outer=outer)
        return replace(name, words=tuple(word for word in name.words if word not in words))


@cache
def name_of(file: PurePosixPath) -> Name:
    """The name of a file, without its ending, and without the time when it was written."""
    above = "" if file.parent == PurePosixPath() else str(file.parent)
    if prompt := wan_prompt(file):
        return Name(words(prompt), timed=True, folder=above)
    stem = _timeless(file.stem)
    name = numbered(_seed_last(words(stem) or words(file.stem)), COUNTER.fullmatch(file.stem) is not None)
    name = replace(name, timed=stem != file.stem, folder=above)
    folder, top = words(file.parent.name), str(file.parent.parent).removeprefix(".")
    seed = numbered(folder)
    if folder and not name.words:
        if seed.is_seed and not (seed.words or name.is_seed):
            return replace(name, words=name.end, end=seed.end, outer=True, folder=top)
        return replace(name, words=folder, bare=True, folder=top)
    if seed.is_seed and not seed.words and (not name.end or (name.is_seed and name.number == seed.number)):
        return replace(name, end=name.end or seed.end, outer=not name.end, folder=top)
    return name


def _timeless(stem: str) -> str:
    """A name without its time and its random id."""
    return UUID.sub(" ", TIME.sub(" ", stem))


def _seed_last(parts: tuple[str, ...]) -> tuple[str, ...]:
    """The words with a leading seed moved to the end: seed42_a_cat says the same as a_cat_seed42."""
    for length in 1, 2:
        seed, rest = parts[:length], parts[length:]
        if numbered(seed).is_seed and any(word.isalpha() for word in rest) and not numbered(rest).is_seed:
            return rest + seed
    return parts


def names_of(files: Iterable[str]) -> dict[str, Name]:
    """The names of a folder's files, read together."""
    names = {file: name_of(PurePosixPath(file)) for file in files}
    return _before_shared_end(_without_processes(_with_settings(names)))


def _with_settings(names: dict[str, Name]) -> dict[str, Name]:
    """If the names end in different decimal fractions, or some differ only in a sign, their last number is a setting
    such as a strength or an angle. It then belongs to the name, with its sign, and is not a seed."""
    stems = {file: _timeless(PurePosixPath(file).stem) for file in names}
    signed = {file: words(MINUS.sub(" minus ", stem)) for file, stem in stems.items()}
    unsigned = {file: words(stem) for file, stem in stems.items()}
    endings = {match and match[0] for match in map(FRACTION.search, stems.values())}
    fractions = None not in endings and len(endings) > 1
    if not fractions and len(set(signed.values())) == len(set(unsigned.values())):
        return names
    if any(name.is_seed for name in names.values()):
        return {file: replace(name_of(_spelled(file)), folder=name.folder) for file, name in names.items()}
    return {file: Name(signed[file], folder=name.folder) for file, name in names.items()}


def _spelled(file: str) -> PurePosixPath:
    return PurePosixPath(MINUS.sub(" minus ", file))


def _without_processes(names: dict[str, Name]) -> dict[str, Name]:
    """The names without the number of the process that wrote each file, unless that number tells files apart."""
    shorter = {file: name.without({*filter(PROCESS.fullmatch, name.words)}) for file, name in names.items()}
    tagged = all(any(map(PROCESS.fullmatch, name.words)) for name in names.values())
    return shorter if tagged and len(set(shorter.values())) == len(set(names.values())) else names


def _before_shared_end(names: dict[str, Name]) -> dict[str, Name]:
    """If all names end in the same words, the number before these words counts: cat_0_base.png."""
    if len(names) < 2 or any(name.one_of_several and not name.outer for name in names.values()):
        return names
    for last in range(1, min(len(name.words) for name in names.values())):
        shared, *others = {name.words[-last:] for name in names.values()}
        if others:
            break
        shorter = {file: name.without({*shared}) for file, name in names.items()}
        if all(name.one_of_several and not name.outer for name in shorter.values()):
            return shorter
    return names


def numbered(parts: tuple[str, ...], counts: bool = False) -> Name:
    """Words as a name, with the number or seed at their end taken off."""
    last = parts[-1] if parts else ""
    digits = last.removeprefix("seed")
    if not digits.isdecimal() or len(digits) > MOST_DIGITS:
        return Name(parts)
    length = 2 if digits == last and parts[-2:-1] == ("seed",) else 1
    return Name(parts[:-length], parts[-length:], counts)


def wan_prompt(file: PurePosixPath) -> str | None:
    """The beginning of the prompt in a name by Wan's generate.py; None for other names."""
    match = WAN.fullmatch(file.stem)
    return match["prompt"] if match else None


def as_written(file: PurePosixPath, name: Name) -> str:
    """A file's name without its ending, its number and its time. The spelling stays."""
    if not name.one_of_several:
        return str(file.with_suffix(""))
    if name.bare:
        return str(file.parent)
    stem = TIME.sub("", file.stem).strip("-_ ") if name.timed else file.stem
    short = wan_prompt(file) or NUMBER.sub("", stem)
    return str(PurePosixPath(name.folder, short)) if words(short) == name.words else name.text


def in_file_name(text: str) -> str:
    return text.replace(" ", "_").replace("/", "_")


def listed(texts: Sequence[str], between: str = ", ") -> str:
    """The first of several texts, and how many more there are."""
    others = f" and {len(texts) - SHOWN} more" if len(texts) > SHOWN else ""
    return between.join(texts[:SHOWN]) + others
