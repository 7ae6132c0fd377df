"""Decides what each number in a folder's file names means: it identifies the prompt, is a seed, or means nothing.

Tools put all sorts of numbers into names. For example, fox_step500_0.png and fox_0.png show the same prompt, while
clip_1.png and clip_2.png do not.

A number identifies the prompt, unless one of these rules makes pdmd ignore it. They apply in this order:

1. The name marks it as a seed, as cat_seed42 does. cat_s42 does too, if several names share each such number.
2. It is the same in all names of a folder, and the other folder does not have it, such as step500 in all the student's
   names. The same goes for words.
3. The folders disagree on it, as fox_17 and fox_93 do: without it, clearly more names have a partner.
4. It looks like a counter, a process, a time or an id, as in rank0_a_red_fox, and the names still differ without it.
5. It is the last number, and without it the names fall into small groups, as cat_0, cat_1, dog_0 and dog_1 do. Each
   group holds the samples of one prompt.

There is one special case. If the names do nothing but count the files, and the two folders count differently, rules 3
to 5 are skipped and the files are paired by their order.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from itertools import chain

from .file_names import Name, compact, is_number, name_of, names_of, words
from .name_columns import PROMPT_WORDS, FolderNames, NameColumn
from .name_disagreement import ignore_disagreeing
from .name_groups import ignore_incidental, ignore_sample_numbers
from .name_labels import Label, labels_of, log_line
from .name_sides import Side


@dataclass(frozen=True)
class NameLabels:
    """The outcome of `read_names`.

    labels       for each folder, the label of each file
    line         tells the user what was assumed about the names; empty if nothing was
    by_order     whether the names only count the files, so that the files have to be paired in the order of their keys
    short_texts  maps each of the known texts to its key, which lacks the words that rule 2 ignores
    is_unclear   whether `line` includes a doubt about the pairs
    """

    labels: Sequence[Sequence[Label]]
    line: str
    by_order: bool
    short_texts: dict[str, str]
    is_unclear: bool


def read_names(
    folders: Sequence[Sequence[str]],
    known: Sequence[Collection[str]] = ((), ()),
    grouped: bool = False,
    other_files: Sequence[str] = (),
) -> NameLabels:
    """Apply the rules to the file names of one folder or of two, and return a label for each file.

    `known` has the known texts of each folder. With `grouped`, the caller knows that the last number tells the samples
    of one prompt apart. `other_files` are those with which a single folder will be compared later; they help to tell
    Unix times from seeds.
    """
    signed = any(_signs_matter(files) for files in folders)
    sides = []
    for index, (files, known_texts) in enumerate(zip(folders, known, strict=False)):
        files_of_other_side = folders[1 - index] if len(folders) == 2 else other_files
        sides.append(Side(FolderNames(names_of(files, signed, files_of_other_side)), known_texts))

    by_order = False
    doubt = ""
    if len(sides) == 2:
        base, student = sides
        _ignore_constants(base, student)  # rule 2
        by_order = _counted_in_different_ranges(base, student) or _counted_from_0_and_1(base, student)
        if not by_order:
            doubt = ignore_disagreeing(base, student)  # rule 3
    if not by_order:
        ignore_incidental(sides)  # rule 4
        ignore_sample_numbers(sides, grouped)  # rule 5

    has_sample_groups = any(side.has_sample_groups for side in sides)
    labels = [labels_of(side, has_sample_groups) for side in sides]
    short_texts = {}
    for side in sides:
        for text in side.known_texts:
            short_texts[text] = side.short_key(text)
    line = log_line(sides, folders, has_sample_groups, doubt)
    return NameLabels(labels, line, by_order, short_texts, is_unclear=bool(doubt))


def _signs_matter(files: Sequence[str]) -> bool:
    """Return whether some names differ only in a sign, as "pan -30" and "pan +30" do. Otherwise a dash is no sign."""
    if not any(" -" in file or "_-" in file or "=-" in file for file in files):
        return False
    names_with_signs = {_all_words(name_of(file, signed=True)) for file in files}
    names_without_signs = {_all_words(name_of(file)) for file in files}
    return len(names_with_signs) > len(names_without_signs)


def _all_words(name: Name) -> tuple[str, ...]:
    return tuple(word.text for word in name.words)


# Rule 2: what one folder adds


def shared_words(texts: Sequence[Collection[str]], other_texts: Sequence[Collection[str]]) -> set[str]:
    """Return the words that one folder adds to all its names. Each text is the list of words in one name.

    These are the words that all `texts` have, minus the words that all `other_texts` have. For example, "student cat"
    and "student dog" against "cat" and "dog" give {"student"}.

    A folder with a single prompt needs another rule, since the prompt's words are in all its names too. For example,
    "student cat 0" and "student cat 1" against "cat" and "dog" would give {"student", "cat"}. So if the `texts` differ
    only in numbers, they are compared with just the most similar other text, here "cat". That gives {"student"}.
    """
    if not texts or not other_texts:
        return set()
    shared = _words_in_all(texts)
    unshared = (word for word in chain.from_iterable(texts) if word not in shared)
    if all(is_number(word) for word in unshared):
        most_similar = max(other_texts, key=lambda text: len(shared.keys() & text))
        return set(shared - Counter(most_similar))
    return set(shared - _words_in_all(other_texts))


def _words_in_all(texts: Sequence[Collection[str]]) -> Counter[str]:
    """Return the words that all texts have, each with the smallest number of times that a text has it."""
    shared = Counter(texts[0])
    for text in texts:
        shared &= Counter(text)
    return shared


def _ignore_constants(base: Side, student: Side) -> None:
    """Apply rule 2: ignore the words and numbers that one folder has in all its names, and the other folder lacks."""
    base_texts, student_texts = _texts(base), _texts(student)
    added = shared_words(base_texts, student_texts) | shared_words(student_texts, base_texts)
    for side, other in (base, student), (student, base):
        side.folder.added_words = added
        vocabulary = _vocabulary(other)
        constants = [column for column in side.folder.columns if column.constant]
        side.ignored = {column for column in constants if not column.distinct & vocabulary}


def _texts(side: Side) -> Sequence[Collection[str]]:
    """Return the words of each known id and prompt. If none is known, return each name's words outside the columns."""
    return [words(text) for text in side.known_texts] or side.folder.texts


def _vocabulary(side: Side) -> set[str]:
    """Return all words and numbers in a folder's names and known texts, apart from marked seeds."""
    vocabulary: set[str] = set()
    for text in (*_texts(side), *side.folder.texts):
        vocabulary.update(text)
    vocabulary = {compact([word]) for word in vocabulary}
    for column in side.folder.columns:
        vocabulary |= column.distinct
    return vocabulary


# Names that only count the files, which are then paired by their order


def _counted_in_different_ranges(base: Side, student: Side) -> bool:
    """Return whether only a time or ComfyUI's counter tells the files apart, with a different range in each folder.

    An example is ComfyUI_00001_ to ComfyUI_00008_ against ComfyUI_00009_ to ComfyUI_00016_. Equal numbers then mean
    nothing, so the files can only be paired by their order.
    """
    base_column = _counting_column(base)
    if base_column is None:
        return False
    student_column = _counting_column(student)
    if student_column is None:
        return False
    base_values, student_values = base_column.distinct - {""}, student_column.distinct - {""}
    if base_column.kind == "time":
        return base_values.isdisjoint(student_values)
    # Two counters can be paired by their numbers if one includes the other, or if both start at the same number.
    if base_values <= student_values or student_values <= base_values:
        return False
    return min(base_values, key=int) != min(student_values, key=int)


def _counting_column(side: Side) -> NameColumn | None:
    """Return the column of times or of ComfyUI's counter, if nothing else tells a folder's files apart; else None.

    Times do not qualify if the rest of the name is a prompt, since the files are then the samples of that prompt.
    """
    varying = [column for column in side.folder.columns if not column.constant]
    has_one_text = len(side.groups(without=set(varying))) == 1
    seeds_vary = side.folder.seeds is not None and not side.folder.seeds.constant
    if side.known_texts or seeds_vary or not has_one_text or len(varying) != 1:
        return None
    column = varying[0]
    if column.kind == "counter" or (column.kind == "time" and not _is_one_prompt(side)):
        return column
    return None


def _is_one_prompt(side: Side) -> bool:
    """Return whether the text that all names of a folder share is a prompt, so that the files are its samples.

    It is a prompt if the tool is known to name files by their prompt, or if it has at least PROMPT_WORDS words, as "a
    red fox" has. Words that the other folder lacks do not count, because they name the model.
    """
    shared = [word for word in side.folder.texts[0] if word not in side.folder.added_words]
    return side.folder.reads_like_prompts and (side.folder.names[0].tool_names_by_prompt or len(shared) >= PROMPT_WORDS)


def _counted_from_0_and_1(base: Side, student: Side) -> bool:
    """Return whether the folders only number their files, one from 0 and the other from 1.

    Both folders need the same number of files, and no gap in their numbers.
    """
    starts = set()
    for side in base, student:
        varying = [column for column in side.folder.columns if not column.constant]
        if side.known_texts or len(varying) != 1 or not varying[0].counts_files or len(side.groups(set(varying))) > 1:
            return False
        starts.add(min(map(int, varying[0].values)))
    return starts == {0, 1} and len(base.folder.names) == len(student.folder.names)
