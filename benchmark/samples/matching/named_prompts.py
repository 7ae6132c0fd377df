"""Files that are named after the id or the text of a known prompt.

Understood are ID, ID_seedN, seedN_ID, ID_N, ID-N, and seedN or N in a folder called ID. The text of the prompt may
stand in place of the ID, and a long text may be cut. A number before the name, a time, and words that all names share
do not matter. Each file is looked up by itself, so a folder may mix these forms. A list of captions may also state
each file's name itself.
"""

from __future__ import annotations

import unicodedata
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from functools import partial
from pathlib import PurePosixPath

from pdmd.prompt_files.foreign_prompts import MEDIA
from pdmd.prompt_files.prompt_set import Prompt

from ..manifest import grouped
from .file_names import Name, compact, in_file_name, is_number, name_of, names_of, words
from .name_rule import shared_words
from .text_index import TextIndex

MAX_STATED_DEPTH = 3  # parts of a path that may be needed to tell files apart


@dataclass(frozen=True)
class Named:
    """The `prompts` that a file's name fits, and the `seed` that it states."""

    prompts: Sequence[Prompt]
    seed: int | None


@dataclass(frozen=True)
class _Parts:
    """A name as the `words` that may be a prompt's, and the words of its `ending`, which state `seed`."""

    words: tuple[str, ...]
    ending: tuple[str, ...] = ()
    seed: int | None = None


def named_after(files: Sequence[str], prompts: Sequence[Prompt], others: Sequence[str] = ()) -> dict[str, Named]:
    """What each file is named after, without the files that fit no prompt. `others` is as in `names_of`."""
    names = dict(zip(files, names_of(files, others=others), strict=True))
    texts = [_parts(name).words for name in names.values()]
    by_id = {prompt: words(prompt.id) for prompt in prompts}
    by_text = {prompt: words(prompt.text) for prompt in prompts}
    added_to_ids, added_to_texts = shared_words(texts, [*by_id.values()]), shared_words(texts, [*by_text.values()])
    rounds = [
        ([by_id, by_text], set[str](), False),
        ([by_id], added_to_ids, False),
        ([by_text], added_to_texts, False),
        ([by_text], added_to_texts, True),
    ]
    named: dict[str, Named] = {}
    for known, added, cut in rounds:
        index = _index(known, added)
        for file, name in names.items():
            if file in named:
                continue
            fitting = _look_up(name, index, added, cut)
            if fitting:
                named[file] = _by_punctuation(name, fitting)
    ids = {prompt.id: prompt for prompt in prompts}
    for file, prompt in _by_stated_file(files, prompts).items():
        if PurePosixPath(file).stem not in ids:  # a list may also name the images that its clips start from
            named[file] = Named([prompt], None)
    for file in files:  # as in nature/007.mp4, where the folder is not the prompt and the number is not a seed
        if file not in named and PurePosixPath(file).stem in ids:
            named[file] = Named([ids[PurePosixPath(file).stem]], None)
    return named


def _by_stated_file(files: Sequence[str], prompts: Sequence[Prompt]) -> dict[str, Prompt]:
    """The files that a list of captions names, each with its first caption. A list may have been written elsewhere, so
    paths are compared from their end, with as many folders as it takes to tell the files apart."""
    matched: dict[str, Prompt] = {}
    stated = [prompt for prompt in prompts if prompt.file]
    for depth in range(1, MAX_STATED_DEPTH + 1):
        captions: dict[tuple[str, ...], list[Prompt]] = {}
        for prompt in stated:
            captions.setdefault(_path_end(prompt.file, depth), []).append(prompt)
        for end, same in grouped(files, partial(_path_end, depth=depth)).items():
            candidates = captions.get(end, [])
            if len(same) == 1 and len({prompt.file for prompt in candidates}) == 1:
                matched.setdefault(same[0], candidates[0])
    return matched


def _path_end(file: str, depth: int) -> tuple[str, ...]:
    """The last parts of a path from any system, without the extension of a video or an image."""
    path = PurePosixPath(unicodedata.normalize("NFC", file).replace("\\", "/"))
    name = path.stem if path.suffix.lower() in MEDIA else path.name
    return (*path.parent.parts, name)[-depth:]


def prompts_named(texts: Mapping[str, str], prompts: Sequence[Prompt]) -> dict[str, Prompt]:
    """Look up the prompt for each of the `texts`, and return the prompts under the same keys. A text may be a prompt's
    id, its number, its text, or the beginning of a long text. A prompt that several keys match is left out, because
    those keys belong to different categories."""
    by_id = {prompt: words(prompt.id) for prompt in prompts}
    by_text = {prompt: words(prompt.text) for prompt in prompts}
    index = _index([by_id, by_text], set())
    named = {}
    for key, text in texts.items():
        whole, short = compact(words(key)), compact(words(text))
        fitting = index.equal_to(whole) or index.equal_to(short) or index.starting_with(short)
        if not fitting and is_number(text):  # the prompts of a list without ids are called p001, p002, ...
            fitting = index.equal_to(f"p{short}")
        if len({prompt.text for prompt in fitting}) == 1:
            named[key] = fitting[0]
    return _named_once(named)


def prompts_by_line(texts: Mapping[str, str], prompts: Sequence[Prompt]) -> tuple[int, dict[str, Prompt]]:
    """Read the `texts` as line numbers in the prompt list. Returns the number of the first line (0 if a text is 0,
    otherwise 1), and the prompts under the keys of `texts`. No prompt is returned unless all texts are numbers, or if
    the numbers match the prompts' own texts at least as well, as in a list of class labels."""
    if not all(map(is_number, texts.values())):
        return 1, {}
    numbers = {key: int(text) for key, text in texts.items()}
    first = 0 if 0 in numbers.values() else 1
    by_number = dict(enumerate(prompts, first))
    by_line = {key: by_number[number] for key, number in numbers.items() if number in by_number}
    classes = {int(prompt.text) for prompt in prompts if is_number(prompt.text)}
    if sum(number in classes for number in numbers.values()) >= len(by_line):
        return first, {}
    return first, _named_once(by_line)


def states_ids(prompts: Sequence[Prompt]) -> bool:
    """Whether a list has ids of its own, and not p001, p002 and so on."""
    return any(prompt.id != f"p{number:03d}" for number, prompt in enumerate(prompts, 1))


def _named_once(named: Mapping[str, Prompt]) -> dict[str, Prompt]:
    times = Counter(named.values())
    return {key: prompt for key, prompt in named.items() if times[prompt] == 1}


def stated_seed(file: str) -> int | None:
    """The seed that a file's name states, if the rest of the name is a prompt's."""
    return _parts(name_of(file)).seed


def _index(known: Sequence[Mapping[Prompt, Sequence[str]]], added: Set[str]) -> TextIndex[Prompt]:
    entries = []
    for words_by_prompt in known:
        for prompt, prompt_words in words_by_prompt.items():
            entries.append((compact(word for word in prompt_words if word not in added), prompt))
    return TextIndex(entries)


def _look_up(name: Name, index: TextIndex[Prompt], added: Set[str], cut: bool) -> Named | None:
    for key, seed in _readings(name, added):
        if prompts := index.starting_with(key) if cut else index.equal_to(key):
            return Named(prompts, seed)
    return None


def _readings(name: Name, added: Set[str]) -> Iterator[tuple[str, int | None]]:
    """The keys by which a name may refer to its prompt, each with the seed that it implies. The most reliable comes
    first."""
    parts = _parts(name, added)
    name_words = tuple(word for word in parts.words if word not in added)
    if parts.words and not name_words and _parts(name).ending:
        return  # a number alone is not a prompt's name
    if not added:
        yield compact(word.text for word in name.words if word.kind not in ("time", "id")), None
    yield compact(name_words + parts.ending), None
    yield compact(name_words), parts.seed
    if len(name_words) > 1 and is_number(name_words[0]):  # as in 0012_a_cat.mp4
        yield compact(name_words[1:] + parts.ending), None
        yield compact(name_words[1:]), parts.seed


def _parts(name: Name, added: Set[str] = frozenset()) -> _Parts:
    """The words of the file's base name, or of its folder's name if the base name has only a seed. `added` words may
    follow the seed."""
    seeds = {i: seed for i, seed in name.marked_seeds().items() if name.words[i].depth <= 1}
    if seeds:  # an earlier "seed 3" belongs to the prompt
        last = max(seeds)
        seeds = {i: seed for i, seed in seeds.items() if seed == seeds[last]}
    rest = [word for i, word in enumerate(name.words) if i not in seeds and word.kind not in ("time", "id")]
    name_words = [word.text for word in rest if word.depth == 0]
    folder_words = [word.text for word in rest if word.depth == 1]
    if seeds:
        ending = tuple(name.words[i].text for i in seeds)
        return _Parts(tuple(name_words or folder_words), ending, seeds[max(seeds)])
    while name_words and name_words[-1] in added and not is_number(name_words[-1]):
        name_words.pop()
    if name_words and is_number(name_words[-1]) and not name.has_prompt:
        return _Parts(tuple(name_words[:-1] or folder_words), (name_words[-1],), int(name_words[-1]))
    return _Parts(tuple(name_words or folder_words))


def _by_punctuation(name: Name, named: Named) -> Named:
    """If a name fits several prompts, narrow them to the prompt whose punctuation matches too, if exactly one does."""
    if len(named.prompts) == 1:
        return named
    incidental = {i for i, word in enumerate(name.words) if word.kind in ("time", "id")} | set(name.marked_seeds())
    spellings = {name.written, name.without(incidental), name.without(incidental | {len(name.words) - 1})}
    written = {in_file_name(PurePosixPath(spelling).name) for spelling in spellings}
    exact = [prompt for prompt in named.prompts if written & {prompt.id, in_file_name(prompt.text)}]
    return Named(exact, named.seed) if len(exact) == 1 else named
