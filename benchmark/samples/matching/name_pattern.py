"""Reads file names by the pattern that the user gives with --names, so that nothing has to be guessed.

    {category}/{prompt}_{seed}      spatial/0012_3.mp4 is seed 3 of the prompt spatial/12
    rank*_{prompt}                  * stands for anything that does not count
    {prompt+1}                      0000.mp4 is the prompt 1, for a tool that counts from 0

A pattern describes the end of a file's path. Letter case and the file's extension do not matter.

`parse_pattern` turns the user's text into a NamePattern, whose `read` matches one file. `samples_by_pattern` then turns
the matches of a folder's files into the samples that the benchmark measures.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from pathlib import PurePosixPath

from pdmd.errors import UserError, suggest

from ..manifest import NO_SEED, PATTERN, Sample
from .file_names import MAX_DIGITS, counting_order, is_number

PROMPT, CATEGORY, SEED = FIELDS = "prompt", "category", "seed"
#: Other words that people use for a field.
SYNONYMS = {"id": PROMPT, "index": PROMPT, "name": PROMPT, "sample": SEED}
#: A field with its shift and a format as in Python's f-strings, such as {prompt+1:04d}; or a part that does not count.
PLACEHOLDER = re.compile(r"\{(?P<name>[^{}:+-]*)(?P<shift>[+-]\d{1,9})?(?P<format>:[^{}]*)?\}|\*+")
EXTENSION = re.compile(r"\.(?:[a-z][a-z0-9]{1,3}|\*|\{ext\})$", re.IGNORECASE)
#: A running number that ends a name and is followed by a separator, as ComfyUI writes it: the "00001_" of cat_00001_.
CLOSED_COUNTER = re.compile(r"(?<=[-_. ])\d+[-_. ]+$")
LETTER = re.compile(r"[^\W\d_]")
#: Each placeholder multiplies the ways in which a name may fit, so their number is limited.
MAX_PLACEHOLDERS = 8
EXAMPLE = '"{category}/{prompt}_{seed}"'


def parse_pattern(written: str) -> NamePattern:
    """Parse the text of --names.

    Raises UserError for an unknown field, a stray brace, and a pattern that cannot tell prompts apart.
    """
    text = EXTENSION.sub("", written.replace("\\", "/")).removeprefix("./")
    parts: list[str | Field] = []
    position = 0
    for placeholder in PLACEHOLDER.finditer(text):
        parts += [text[position : placeholder.start()], _field(placeholder, written)]
        position = placeholder.end()
    parts.append(text[position:])
    roles = [part.role for part in parts if isinstance(part, Field)]
    if any(isinstance(part, str) and {"{", "}"} & set(part) for part in parts):
        raise UserError(f"--names {written}: a brace has no partner; write it like {EXAMPLE}")
    tells_prompts_apart = PROMPT in roles or CATEGORY in roles
    if not tells_prompts_apart or roles.count(SEED) > 1 or len(roles) > MAX_PLACEHOLDERS:
        limits = f"{{prompt}}, at most one {{seed}}, and at most {MAX_PLACEHOLDERS} placeholders"
        raise UserError(f"--names {written}: a pattern needs {limits}, as in {EXAMPLE}")
    return NamePattern(written, tuple(part for part in parts if part))


def _field(placeholder: re.Match[str], written: str) -> Field:
    """Return the field for a match of PLACEHOLDER. Raises UserError, which quotes `written`, for an unknown name."""
    name = (placeholder["name"] or "").strip().lower()
    role = SYNONYMS.get(name, name)
    if role and role not in FIELDS:
        advice = f"{suggest(name, FIELDS)}; write * for a part that does not count"
        raise UserError(f"--names {written}: there is no field {{{name}}}; {advice}")
    has_number_format = bool(re.fullmatch(r":(?:0\d+d?|\d*d)", placeholder["format"] or ""))
    only_digits = role == SEED or bool(placeholder["shift"]) or has_number_format
    return Field(role, shift=int(placeholder["shift"] or 0), is_number=only_digits)


@dataclass(frozen=True)
class Field:
    """A placeholder in a pattern, such as {prompt+1} or *.

    role       "prompt", "category" or "seed"; empty for *
    shift      what is added to the number in the file's name: 1 in {prompt+1}
    is_number  whether the placeholder only matches digits
    """

    role: str
    shift: int = 0
    is_number: bool = False

    def ends(self, name: str, start: int) -> Sequence[int]:
        """Return the positions in a name at which the field may end if it begins at `start`, the most likely first.

        A number takes as much as it can. So does a prompt, because its text may contain the separators. Other fields
        take as little as they can, and only * may be empty.
        """
        longest = re.compile(rf"\d{{0,{MAX_DIGITS}}}" if self.is_number else "[^/]*").match(name, start)
        assert longest  # both expressions also match an empty text
        min_length = 1 if self.role else 0
        shortest_first = range(start + min_length, longest.end() + 1)
        return shortest_first[::-1] if self.is_number or self.role == PROMPT else shortest_first


@dataclass(frozen=True)
class PatternMatch:
    """What a pattern reads from one file's path.

    folders     the part of the path before the part that the pattern describes
    categories  the text of each {category}
    prompt      the text of {prompt}; empty if the pattern has none
    seed        None if the pattern has no {seed}
    """

    folders: str
    categories: tuple[str, ...]
    prompt: str
    seed: int | None


@dataclass(frozen=True)
class NamePattern:
    """A pattern as the user has `written` it, and its `parts`: the literal texts and the fields, from left to right."""

    written: str
    parts: tuple[str | Field, ...]

    def read(self, file: str) -> PatternMatch | None:
        """Match a path, which is relative to its sample folder. Return None if the path does not fit the pattern."""
        path = PurePosixPath(file)
        depth = 1 + sum(part.count("/") for part in self.parts if isinstance(part, str))
        for base_name in path.stem, path.name:  # a folder of frames has no extension
            components = [*path.parent.parts, base_name]
            texts = self._texts_of_parts("/".join(components[-depth:]))
            if texts is not None:
                return self._as_match("/".join(components[:-depth]), texts)
        return None

    def _texts_of_parts(self, name: str) -> list[str] | None:
        """Return the text that each part of the pattern matches in a name, or None if the name does not fit.

        `_split` does the matching, and this method corrects one case. ComfyUI writes names such as cat_00001_. With the
        pattern "{prompt}_*", the prompt takes as much as it can, which is "cat_00001", and leaves the star empty. But
        users mean the star to be the counter. So the counter goes to the star, and the rest is matched again: "cat".
        """
        texts = _split(self.parts, name)
        counter = CLOSED_COUNTER.search(name)
        ends_with_star = self.parts[-1] == Field("") and isinstance(self.parts[-2], str)
        star_is_empty = texts and ends_with_star and not texts[-1]
        if star_is_empty and counter:
            before_counter = _split(self.parts[:-1], name[: counter.start()])
            if before_counter:
                return [*before_counter, counter[0]]
        return texts

    def _as_match(self, folders: str, texts: Sequence[str]) -> PatternMatch:
        """Collect the `texts` of the pattern's parts by role. Numbers are shifted, and lose their leading zeros."""
        values: dict[str, list[str]] = {role: [] for role in FIELDS}
        for part, text in zip(self.parts, texts, strict=True):
            if isinstance(part, Field) and part.role:
                values[part.role].append(str(int(text) + part.shift) if is_number(text) else text)
        seed = int(values[SEED][0]) if values[SEED] else None
        return PatternMatch(folders, tuple(values[CATEGORY]), "_".join(values[PROMPT]), seed)


def _split(parts: Sequence[str | Field], name: str) -> list[str] | None:
    """Return the text that each part matches in a name, or None if the name does not fit.

    This is a search with backtracking. It remembers its dead ends, so unlike a regular expression it never takes
    exponential time.
    """
    dead_ends: set[tuple[int, int]] = set()

    def from_part(index: int, start: int) -> list[str] | None:
        """Match the parts from `index` on against the name from `start` on."""
        if index == len(parts):
            return [] if start == len(name) else None
        if (index, start) in dead_ends:
            return None
        part = parts[index]
        if isinstance(part, Field):
            ends = part.ends(name, start)
        else:
            ends = [start + len(part)] if name[start : start + len(part)].lower() == part.lower() else []
        for end in ends:
            rest = from_part(index + 1, end)
            if rest is not None:
                return [name[start:end], *rest]
        dead_ends.add((index, start))
        return None

    return from_part(0, 0)


def samples_by_pattern(matches: dict[str, PatternMatch]) -> list[Sample]:
    """Return a sample for each file in `matches`. Its id joins its categories and its prompt, as in "spatial/12".

    The folders before the pattern count as categories too, unless all files are in the same folder. If the pattern has
    no seed, the files of a prompt get the seeds 0, 1, 2 and so on, in the order of their names and numbers.
    """
    folders_differ = len({match.folders for match in matches.values()}) > 1
    samples = []
    files_so_far = Counter[str]()  # by id
    for file in sorted(matches, key=counting_order):
        match = matches[file]
        id_parts = [match.folders if folders_differ else "", *match.categories, match.prompt]
        id = "/".join(part for part in id_parts if part)
        if match.seed is None:
            samples.append(Sample(id, "", files_so_far[id], file, why=PATTERN + NO_SEED))
        else:
            samples.append(Sample(id, "", match.seed, file, why=PATTERN))
        files_so_far[id] += 1
    return samples


def ambiguity_warning(pattern: NamePattern, matches: dict[str, PatternMatch]) -> str:
    """Return a warning if the user probably meant a pattern with more stars, and otherwise an empty string.

    A user may write one * for several parts of a name, such as a date and a time. Then "*_{prompt}" reads 0612_1530_cat
    as the prompt "1530_cat", and the samples of one prompt count as different prompts. "*_*_{prompt}" would be right.
    So this function tries patterns with more stars, and suggests the one with the fewest prompts, but at least two.
    """
    prompts = {match.prompt for match in matches.values()}
    fewest_prompts = len(prompts)
    warning = ""
    for wider in _with_more_stars(pattern.written):
        wider_matches = _plausible_matches(wider, matches)
        count = len({match.prompt for match in wider_matches.values()})
        if 1 < count < fewest_prompts:
            file = next(file for file in matches if matches[file].prompt != wider_matches[file].prompt)
            fewest_prompts = count
            warning = (
                f"--names {pattern.written} fits in more than one way: {file} counts as the prompt "
                f"{matches[file].prompt}, one of {len(prompts)}. If it is {wider_matches[file].prompt}, one of "
                f'{count}, write --names "{wider.written}"'
            )
    return warning


def _with_more_stars(written: str) -> Iterator[NamePattern]:
    """Yield the patterns that repeat one * with a separator of the pattern: "*_{prompt}" gives "*_*_{prompt}" first."""
    room = MAX_PLACEHOLDERS - len(PLACEHOLDER.findall(written))
    separators = [separator for separator in "_- " if separator in written]
    for star, separator in product(re.finditer(r"\*+", EXTENSION.sub("", written)), separators):
        for count in range(1, room + 1):
            yield parse_pattern(written[: star.end()] + f"{separator}*" * count + written[star.end() :])


def _plausible_matches(pattern: NamePattern, matches: dict[str, PatternMatch]) -> dict[str, PatternMatch]:
    """Match the files of `matches` against another pattern, and return the new matches by file.

    The result is empty if the other pattern is implausible, which it is in three cases:

    - A file does not fit it.
    - It has no {seed}, and changes the letters of a prompt. Its new stars may then have taken words of the prompt.
    - It has a {seed}, and gives two files the same prompt and seed.
    """
    new_matches = {}
    for file, match in matches.items():
        new_match = pattern.read(file)
        if new_match is None:
            return {}
        if new_match.seed is None and LETTER.findall(new_match.prompt) != LETTER.findall(match.prompt):
            return {}
        new_matches[file] = new_match
    with_seeds = [match for match in new_matches.values() if match.seed is not None]
    return new_matches if len(set(with_seeds)) == len(with_seeds) else {}
