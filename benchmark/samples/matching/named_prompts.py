"""Finds the prompt that a file is named after, by the prompt's id or its text.

The benchmark uses this for another tool's samples, when it has a list of prompts but only the file names say which
sample shows which. For example, the entry point `named_after` finds that "student_A red fox_seed3.png" shows the prompt
"a red fox" with the seed 3. These forms of names are understood, where N is the seed:

    ID    ID_seedN    seedN_ID    ID_N    ID-N    ID/seedN    ID/N

The text of the prompt may stand in place of the ID, and a long text may be cut. Each file is looked up separately, so a
folder may mix these forms. Three things in a name are ignored:

- a running number at its beginning
- a timestamp or a UUID, which are the words of the kinds "time" and "id"
- "added words", which all names have but the prompts do not, such as "student"

Names and prompts are compared by their "keys": `compact` joins their words without case and punctuation, as in
"aredfox". A word's `depth` is 0 in the file's own name, and 1 in its folder's name.

The list of prompts may also state the file that each prompt belongs to (`Prompt.file`), as a list of captions does.
"""

import unicodedata
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from functools import partial
from pathlib import PurePosixPath

from pdmd.io.prompt_files.foreign_prompts import MEDIA
from pdmd.io.prompt_files.prompt_set import Prompt

from ..manifest import grouped
from .file_names import Name, TextIndex, compact, in_file_name, is_number, name_of, names_of, words
from .name_rule import shared_words

MAX_STATED_DEPTH = 3  # parts of a path that may be needed to tell files apart


@dataclass(frozen=True)
class NameMatch:
    """The `prompts` that a file's name fits, usually one, and the `seed` that the name states, or None."""

    prompts: Sequence[Prompt]
    seed: int | None


@dataclass(frozen=True)
class _PromptAndSeed:
    """A file name in two parts: the `words` that may be a prompt's, and the `ending` that spells the `seed`.

    For a_cat_seed_3.png, these are ("a", "cat"), ("seed", "3") and 3.
    """

    words: tuple[str, ...]
    ending: tuple[str, ...] = ()
    seed: int | None = None


def named_after(
    files: Sequence[str], prompts: Sequence[Prompt], other_files: Sequence[str] = ()
) -> dict[str, NameMatch]:
    """Return the prompts and the seed that each file is named after. Files that fit no prompt are left out.

    `other_files` are the files of the folder to compare with, which help to tell Unix times from seeds.
    """
    matches = _by_words(files, prompts, other_files)
    prompt_by_id = {prompt.id: prompt for prompt in prompts}
    for file, prompt in _by_stated_file(files, prompts).items():
        # The file that a list states for a prompt overrides the match by words, but not a name that is exactly a
        # prompt's id. The stated files may be the images that the clips start from, and not the clips themselves.
        if PurePosixPath(file).stem not in prompt_by_id:
            matches[file] = NameMatch([prompt], None)

    # Last, try the whole stem as an id. In nature/007.mp4, `_by_words` takes "nature" for the prompt and 7 for a seed.
    for file in files:
        stem = PurePosixPath(file).stem
        if file not in matches and stem in prompt_by_id:
            matches[file] = NameMatch([prompt_by_id[stem]], None)
    return matches


def _by_words(files: Sequence[str], prompts: Sequence[Prompt], other_files: Sequence[str]) -> dict[str, NameMatch]:
    """Look up the files by the words of their names. The attempts go from strict to lenient; the first fit counts."""
    names = dict(zip(files, names_of(files, other_files=other_files), strict=True))
    matches: dict[str, NameMatch] = {}
    for index, added, is_cut in _attempts(list(names.values()), prompts):
        for file, name in names.items():
            if file in matches:
                continue
            match = _look_up(name, index, added, is_cut)
            if match:
                matches[file] = _by_punctuation(name, match)
        if len(matches) == len(names):
            break
    return matches


def _attempts(names: Sequence[Name], prompts: Sequence[Prompt]) -> Iterator[tuple[TextIndex[Prompt], set[str], bool]]:
    """Yield for each attempt its index of the prompts, the added words to leave out, and whether a name may be cut.

    Indexing a long list takes seconds, so each index is built only when its attempt comes.
    """
    id_words = {prompt: words(prompt.id) for prompt in prompts}
    text_words = {prompt: words(prompt.text) for prompt in prompts}
    yield _index([id_words, text_words], set()), set(), False

    name_words = [_split_off_seed(name).words for name in names]
    added_to_ids = shared_words(name_words, list(id_words.values()))
    yield _index([id_words], added_to_ids), added_to_ids, False

    added_to_texts = shared_words(name_words, list(text_words.values()))
    by_text = _index([text_words], added_to_texts)
    yield by_text, added_to_texts, False
    yield by_text, added_to_texts, True


def _index(wordings: Sequence[Mapping[Prompt, Sequence[str]]], added: Set[str]) -> TextIndex[Prompt]:
    """Index the prompts by each of their `wordings`, such as the words of their ids, without the `added` words."""
    entries = []
    for words_by_prompt in wordings:
        for prompt, prompt_words in words_by_prompt.items():
            entries.append((compact(word for word in prompt_words if word not in added), prompt))
    return TextIndex(entries)


def _look_up(name: Name, index: TextIndex[Prompt], added: Set[str], is_cut: bool) -> NameMatch | None:
    """Return the prompts for the first key of a name that fits any. With `is_cut`, a key is a prompt's beginning."""
    for key, seed in _possible_keys(name, added):
        prompts = index.starting_with(key) if is_cut else index.equal_to(key)
        if prompts:
            return NameMatch(prompts, seed)
    return None


def _possible_keys(name: Name, added: Set[str]) -> Iterator[tuple[str, int | None]]:
    """Yield the keys by which a name may refer to its prompt, the most reliable first, each with a seed or None.

    For example, route_66.png may show the prompt "route 66", or else the prompt "route" with the seed 66. The `added`
    words are left out.
    """
    parts = _split_off_seed(name, added)
    name_words = tuple(word for word in parts.words if word not in added)
    has_only_added_words = parts.words and not name_words
    if has_only_added_words and _split_off_seed(name).ending:
        return  # as in student_3.png: only the number would remain, and a number alone is not a prompt's name
    if not added:  # the whole path, with the words of its folders
        yield compact(word.text for word in name.words if word.kind not in ("time", "id")), None
    yield compact(name_words + parts.ending), None
    yield compact(name_words), parts.seed
    if len(name_words) > 1 and is_number(name_words[0]):  # as in 0012_a_cat.mp4
        yield compact(name_words[1:] + parts.ending), None
        yield compact(name_words[1:]), parts.seed


def _split_off_seed(name: Name, added: Set[str] = frozenset()) -> _PromptAndSeed:
    """Split a name into the words that may be a prompt's, and its seed. Times and ids are dropped.

    The seed is the number that the word "seed" marks, or else the number at the end of the name. `added` words may
    follow that number. If the file's own name has only a seed, the prompt's words come from the name of its folder.
    """
    # `seeds` is by the index of the word.
    seeds = {i: seed for i, seed in name.marked_seeds().items() if name.words[i].depth <= 1}
    if seeds:  # the last one counts: in plant_seed_3_seed_42, "seed 3" belongs to the prompt
        last_seed = seeds[max(seeds)]
        seeds = {i: seed for i, seed in seeds.items() if seed == last_seed}
    rest = [word for i, word in enumerate(name.words) if i not in seeds and word.kind not in ("time", "id")]
    name_words = [word.text for word in rest if word.depth == 0]
    folder_words = [word.text for word in rest if word.depth == 1]
    if seeds:
        ending = tuple(name.words[i].text for i in seeds)
        return _PromptAndSeed(tuple(name_words or folder_words), ending, seeds[max(seeds)])
    while name_words and name_words[-1] in added and not is_number(name_words[-1]):
        name_words.pop()
    # If the tool writes the prompt into the name, as Wan does, a last number belongs to the prompt.
    if name_words and is_number(name_words[-1]) and not name.tool_names_by_prompt:
        number = name_words.pop()
        return _PromptAndSeed(tuple(name_words or folder_words), (number,), int(number))
    return _PromptAndSeed(tuple(name_words or folder_words))


def _by_punctuation(name: Name, match: NameMatch) -> NameMatch:
    """Choose among prompts that have the same key, such as "a cat" and "A cat!", by the name's exact spelling.

    The name is tried as it is written, then without its times, ids and marked seeds, and then also without its last
    word. The match stays as it is unless exactly one prompt fits.
    """
    if len(match.prompts) == 1:
        return match
    incidental = {i for i, word in enumerate(name.words) if word.kind in ("time", "id")} | set(name.marked_seeds())
    last_word = len(name.words) - 1  # it may be an unmarked seed
    spellings = {name.written, name.without(incidental), name.without(incidental | {last_word})}
    written = {in_file_name(PurePosixPath(spelling).name) for spelling in spellings}
    exact = [prompt for prompt in match.prompts if prompt.id in written or in_file_name(prompt.text) in written]
    return NameMatch(exact, match.seed) if len(exact) == 1 else match


def _by_stated_file(files: Sequence[str], prompts: Sequence[Prompt]) -> dict[str, Prompt]:
    """Return the files that a list of captions names in `Prompt.file`, each with its first caption.

    The list may have been written on another machine. So paths are compared from their end, with as many folders as it
    takes to tell the files apart.
    """
    matched: dict[str, Prompt] = {}
    with_file = [prompt for prompt in prompts if prompt.file]
    for depth in range(1, MAX_STATED_DEPTH + 1):
        captions: dict[tuple[str, ...], list[Prompt]] = {}
        for prompt in with_file:
            captions.setdefault(_path_end(prompt.file, depth), []).append(prompt)
        for end, files_with_end in grouped(files, partial(_path_end, depth=depth)).items():
            candidates = captions.get(end, [])
            if len(files_with_end) == 1 and len({prompt.file for prompt in candidates}) == 1:
                matched.setdefault(files_with_end[0], candidates[0])
    return matched


def _path_end(file: str, depth: int) -> tuple[str, ...]:
    """Return the last `depth` parts of a POSIX or Windows path, without the extension of a video or an image."""
    path = PurePosixPath(unicodedata.normalize("NFC", file).replace("\\", "/"))
    name = path.stem if path.suffix.lower() in MEDIA else path.name
    return (*path.parent.parts, name)[-depth:]


def stated_seed(file: str) -> int | None:
    """Return the seed that a file's name states, or None. The rest of the name is assumed to be a prompt's."""
    return _split_off_seed(name_of(file)).seed


# With --names, the user's pattern has already picked the prompt out of each name


def prompts_named(texts: Mapping[str, str], prompts: Sequence[Prompt]) -> dict[str, Prompt]:
    """Look up the prompts that --names has read from file names, and return them by sample id.

    `texts` maps each sample id to the text of its {prompt}, such as "spatial/12" to "12". That text may be a prompt's
    id, its number, its text, or the beginning of a long text.

    A prompt that several sample ids match is left out. For example, "spatial/12" and "colour/12" are from different
    categories, so they cannot both show prompt 12.
    """
    id_words = {prompt: words(prompt.id) for prompt in prompts}
    text_words = {prompt: words(prompt.text) for prompt in prompts}
    index = _index([id_words, text_words], set())
    named = {}
    for sample_id, text in texts.items():
        id_key, text_key = compact(words(sample_id)), compact(words(text))
        fitting = index.equal_to(id_key) or index.equal_to(text_key) or index.starting_with(text_key)
        if not fitting and is_number(text):  # the prompts of a list without ids are called p001, p002, ...
            fitting = index.equal_to(f"p{text_key}")
        if len({prompt.text for prompt in fitting}) == 1:
            named[sample_id] = fitting[0]
    return _named_once(named)


def prompts_by_line(texts: Mapping[str, str], prompts: Sequence[Prompt]) -> tuple[int, dict[str, Prompt]]:
    """Read the `texts`, which are as in `prompts_named`, as line numbers in the list of prompts.

    Returns the number of the first line, and the prompts by sample id. Lines count from 0 if some text is 0, and
    otherwise from 1.

    No prompts are returned in two cases:

    - A text is not a number.
    - The prompts are class labels, and so are numbers themselves. "12" then means the prompt "12", and not line 12.
      That is assumed if at least as many texts fit such a prompt as fit a line.
    """
    if not all(map(is_number, texts.values())):
        return 1, {}
    numbers = {sample_id: int(text) for sample_id, text in texts.items()}
    first_line = 0 if 0 in numbers.values() else 1
    prompt_at_line = dict(enumerate(prompts, first_line))
    by_line = {sample_id: prompt_at_line[number] for sample_id, number in numbers.items() if number in prompt_at_line}
    class_labels = {int(prompt.text) for prompt in prompts if is_number(prompt.text)}
    fitting_labels = [number for number in numbers.values() if number in class_labels]
    if len(fitting_labels) >= len(by_line):
        return first_line, {}
    return first_line, _named_once(by_line)


def states_ids(prompts: Sequence[Prompt]) -> bool:
    """Return whether a list of prompts states its ids. A list without ids gets p001, p002 and so on."""
    return any(prompt.id != f"p{number:03d}" for number, prompt in enumerate(prompts, 1))


def _named_once(named: Mapping[str, Prompt]) -> dict[str, Prompt]:
    """Return only the entries whose prompt occurs once."""
    times = Counter(named.values())
    return {key: prompt for key, prompt in named.items() if times[prompt] == 1}
