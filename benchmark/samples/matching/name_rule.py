"""The one rule for numbers in file names. It reads the names of both folders together.

A number identifies the prompt, unless one of these rules applies, in this order:

1. The word "seed" marks it as a seed, or an "s" does and the prompts share these numbers.
2. It is the same in all names of a folder, and the other folder does not have it. The same goes for words.
3. The folders disagree on it: without it, clearly more names have a partner.
4. The names differ without it, and it looks like a counter, a process, a time or an id.
5. It is the last number, and without it the names fall into small groups: the samples of one prompt.

name_columns.py finds the numbers, and name_labels.py reports the result. pairing.py pairs the files by what is left of
their names.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence, Set
from dataclasses import dataclass
from itertools import combinations, product

from .file_names import Name, compact, is_number, name_of, names_of, words
from .name_columns import INCIDENTAL, PROMPT_WORDS, FolderNames, NameColumn
from .name_labels import Label, in_words, labels_of
from .name_sides import DEPTHS, Side

#: One interpretation only beats another if it pairs more than CLEAR_FACTOR times as many names, and more than
#: CHANCE_MATCHES additional names, since some numbers agree by chance.
CLEAR_FACTOR, CHANCE_MATCHES = 1.25, 2
#: At most this many of a folder's columns are tried in all combinations.
MAX_TRIED_COLUMNS = 5
#: If a few groups have more files each than this, they are categories of prompts, and not samples of one prompt.
MAX_SAMPLES = 16


@dataclass(frozen=True)
class NameLabels:
    """The `labels` of each folder's files, and a `line` that says how names were read. `by_order` is true if the names
    only count the files, so that they are paired in the order of their keys. `short_texts` has each known text without
    the words that one folder adds. `is_unclear` is true if the line has a doubt about the pairs."""

    labels: Sequence[Sequence[Label]]
    line: str
    by_order: bool
    short_texts: dict[str, str]
    is_unclear: bool


def read_names(
    folders: Sequence[Sequence[str]],
    known: Sequence[Collection[str]] = ((), ()),
    grouped: bool = False,
    others: Sequence[str] = (),
) -> NameLabels:
    """Read the file names of one folder, or of two. `known` has the ids and texts of each folder's prompts, where a
    manifest or a suite states them. With `grouped`, the last number is known to tell samples of one prompt apart.
    `others` are the files with which a single folder will be compared."""
    signed = any(_signs_matter(files) for files in folders)
    sides = []
    for index, (files, texts) in enumerate(zip(folders, known, strict=False)):
        names = names_of(files, signed, folders[1 - index] if len(folders) == 2 else others)
        sides.append(Side(FolderNames(names), texts))
    by_order, doubt = False, ""
    if len(sides) == 2:
        _ignore_constants(*sides)
        by_order = _only_counted(*sides) or _counted_from_0_and_1(*sides)
        doubt = "" if by_order else _ignore_disagreeing(*sides)
    if not by_order:
        _ignore_incidental(sides)
        _find_samples(sides, grouped)
    has_samples = any(side.has_samples for side in sides)
    labels = [labels_of(side, has_samples) for side in sides]
    short_texts = {text: side.short(text) for side in sides for text in side.known}
    return NameLabels(labels, in_words(sides, folders, has_samples, doubt), by_order, short_texts, bool(doubt))


def _signs_matter(files: Sequence[str]) -> bool:
    """Whether some names differ only in a sign, as "pan -30" and "pan +30" do. Elsewhere a dash is only a dash."""
    if not any(separator + "-" in file for file in files for separator in " _="):
        return False
    signed = {_all_words(name_of(file, signed=True)) for file in files}
    return len(signed) > len({_all_words(name_of(file)) for file in files})


def _all_words(name: Name) -> tuple[str, ...]:
    return tuple(word.text for word in name.words)


# Rule 2: what one folder adds


def shared_words(texts: Sequence[Collection[str]], other_texts: Sequence[Collection[str]]) -> set[str]:
    """The words that one folder adds to all its `texts`, such as "student": the words common to the `texts`, minus the
    words common to the `other_texts`. If the `texts` differ only in numbers, all their words are common, so the words
    of the most similar other text are subtracted instead."""
    if not texts or not other_texts:
        return set()
    shared = _in_all(texts)
    if all(word in shared or is_number(word) for text in texts for word in text):
        most_similar = max(other_texts, key=lambda text: len(shared.keys() & text))
        return set(shared - Counter(most_similar))
    return set(shared - _in_all(other_texts))


def _in_all(texts: Sequence[Collection[str]]) -> Counter[str]:
    """The words that all texts have, each as often as all of them have it."""
    shared = Counter(texts[0])
    for text in texts:
        shared &= Counter(text)
    return shared


def _ignore_constants(base: Side, student: Side) -> None:
    base_texts, student_texts = _texts(base), _texts(student)
    added = shared_words(base_texts, student_texts) | shared_words(student_texts, base_texts)
    for side, other in (base, student), (student, base):
        side.folder.added = added
        vocabulary = _vocabulary(other)
        constants = [column for column in side.folder.columns if column.constant]
        side.ignored = {column for column in constants if not column.distinct & vocabulary}


def _texts(side: Side) -> Sequence[Collection[str]]:
    return [words(text) for text in side.known] or side.folder.texts


def _vocabulary(side: Side) -> set[str]:
    """All words and numbers that a side has."""
    vocabulary = {word for text in (*_texts(side), *side.folder.texts) for word in text}
    return {compact([word]) for word in vocabulary}.union(*(column.distinct for column in side.folder.columns))


# Rule 3: numbers on which the folders disagree


def _only_counted(base: Side, student: Side) -> bool:
    """Whether only a timestamp or ComfyUI's counter tells files apart, and the folders have different ranges of these
    numbers. Equal numbers then mean nothing, so files can only be paired by their order."""
    counted = []
    for side in base, student:
        varying = [column for column in side.folder.columns if not column.constant]
        one_text = len(side.groups(set(varying))) == 1
        seeds_vary = side.folder.seeds is not None and not side.folder.seeds.constant
        kinds = [column.kind for column in varying]
        if side.known or seeds_vary or not one_text or kinds not in (["time"], ["counter"]):
            return False
        if varying[0].kind == "time" and _is_one_prompt(side):
            return False
        counted.append(varying[0])
    first, second = counted[0].distinct - {""}, counted[1].distinct - {""}
    if counted[0].kind == "time":
        return not first & second
    return not (first <= second or second <= first or min(first, key=int) == min(second, key=int))


def _is_one_prompt(side: Side) -> bool:
    """Whether the text in all of a folder's names is a prompt. Words that the other folder lacks name the model."""
    shared = [word for word in side.folder.texts[0] if word not in side.folder.added]
    return side.folder.reads_like_prompts and (side.folder.names[0].has_prompt or len(shared) >= PROMPT_WORDS)


def _counted_from_0_and_1(base: Side, student: Side) -> bool:
    """Whether both folders number the same count of files without a gap, one from 0 and the other from 1, and nothing
    else tells the files apart."""
    starts = set()
    for side in base, student:
        varying = [column for column in side.folder.columns if not column.constant]
        if side.known or len(varying) != 1 or not varying[0].counts_files or len(side.groups(set(varying))) > 1:
            return False
        starts.add(min(map(int, varying[0].values)))
    return starts == {0, 1} and len(base.folder.names) == len(student.folder.names)


@dataclass(frozen=True)
class _Option:
    """Columns that each side could ignore, and how many names the sides then have in `common`. `suspects` counts the
    remaining columns that may agree only because both runs wrote their files in the same order."""

    ignored: tuple[frozenset[NameColumn], frozenset[NameColumn]]
    common: int
    suspects: int


def _ignore_disagreeing(base: Side, student: Side) -> str:
    """Ignore the columns without which most names have a partner. Returns what is unclear about that choice."""
    options = _options(base, student)
    most_common = max(option.common for option in options)
    rivals = [option for option in options if _is_close(option.common, most_common)]
    best = min(rivals, key=lambda option: (option.suspects, -option.common))
    doubt = ""
    for rival in options:
        if rival is not best and (best.suspects > 0 or (rival in rivals and rival.suspects == 0)):
            doubt = doubt or _other_pairs(base, student, best, rival)
    base.ignored |= best.ignored[0]
    student.ignored |= best.ignored[1]
    return doubt or _unexplained(base, best.ignored[0]) or _unexplained(student, best.ignored[1])


def _unexplained(side: Side, ignored: Set[NameColumn]) -> str:
    """A warning if a column was ignored only because the folders disagree on it, and other columns decided instead."""
    varying = [column for column in side.folder.columns if not column.constant and column.kind not in INCIDENTAL]
    for column in varying if len(varying) > 1 else ():
        if column in ignored and not column.follows_order and column.kind != "counter":
            row = next(row for row, indices in enumerate(column.indices) if indices)
            number = side.folder.names[row].spelling(column.indices[row][0])
            return f"unclear: the folders differ in numbers like {number}; if these matter, say so with --names"
    return ""


def _is_close(count: int, best_count: int) -> bool:
    return CLEAR_FACTOR * count >= best_count or count + CHANCE_MATCHES >= best_count


def _options(base: Side, student: Side) -> list[_Option]:
    """The plausible choices of columns to ignore. The first choice ignores nothing."""
    nothing = frozenset[NameColumn]()
    options = [_option(base, student, nothing, nothing)]
    if options[0].common == len(base.folder.names) == len(student.folder.names):
        return options
    base_columns, student_columns = _candidate_columns(base, student), _candidate_columns(student, base)
    if [column.place for column in base_columns] == [column.place for column in student_columns]:
        choices = list(zip(_subsets(base_columns), _subsets(student_columns), strict=True))
    else:
        choices = list(product(_subsets(base_columns), _subsets(student_columns)))
    for in_base, in_student in choices[1:]:
        option = _option(base, student, in_base, in_student)
        pairs_most = 2 * option.common > min(len(base.groups(in_base)), len(student.groups(in_student)))
        is_rival = 2 * option.common >= max(other.common for other in options)
        if pairs_most and is_rival and _may_ignore(base, in_base) and _may_ignore(student, in_student):
            options.append(option)
    return options


def _option(base: Side, student: Side, in_base: frozenset[NameColumn], in_student: frozenset[NameColumn]) -> _Option:
    seeds = base.folder.seeds, student.folder.seeds
    same_seeds = bool(seeds[0] and seeds[1] and seeds[0].distinct & seeds[1].distinct)
    with_seeds = same_seeds and not (base.known or student.known)
    common = 0
    base_sets, student_sets = base.key_sets(in_base, with_seeds), student.key_sets(in_student, with_seeds)
    for base_names, student_names in product(base_sets, student_sets):
        count = len((base_names & student_names) - {""})
        if count > CLEAR_FACTOR * common:  # folders' names count, unless they clearly keep files apart
            common = count
    remaining = {*base.prompt_columns, *student.prompt_columns} - in_base - in_student
    return _Option((in_base, in_student), common, sum(column.follows_order for column in remaining))


def _candidate_columns(side: Side, other: Side) -> list[NameColumn]:
    """The columns on which the folders may disagree: not a constant that both folders have in all their names."""
    constants = [column.distinct for column in other.folder.columns if column.constant]
    columns = [column for column in side.prompt_columns if column.distinct not in constants]
    return sorted(columns, key=lambda column: column.constant)[:MAX_TRIED_COLUMNS]


def _subsets(columns: Sequence[NameColumn]) -> list[frozenset[NameColumn]]:
    return [frozenset(subset) for size in range(len(columns) + 1) for subset in combinations(columns, size)]


def _may_ignore(side: Side, columns: Set[NameColumn]) -> bool:
    same_groups = len(side.groups(columns)) == len(side.groups())
    return same_groups or _is_not_needed(side, columns) or _look_like_samples(side, columns)


def _other_pairs(base: Side, student: Side, best: _Option, rival: _Option) -> str:
    """A file that would get another partner under the `rival` reading, in words; empty if there is none."""
    partners, other_partners = _partners(base, student, best), _partners(base, student, rival)
    for row, partner in partners.items():
        if other_partners.get(row, partner).isdisjoint(partner):
            name, names = base.folder.names[row], student.folder.names
            first, second = names[min(partner)].written, names[min(other_partners[row])].written
            return f"unclear: {name.written} is paired with {first}, but {second} fits too; choose with --names"
    return ""


def _partners(base: Side, student: Side, option: _Option) -> dict[int, set[int]]:
    """For each of the base's files that has any, the student's files with the same key."""
    rows: dict[str, set[int]] = {}
    for row, key in enumerate(student.names(option.ignored[1], with_seeds=True)):
        rows.setdefault(key, set()).add(row)
    keys = base.names(option.ignored[0], with_seeds=True)
    return {row: rows[key] for row, key in enumerate(keys) if key in rows}


# Rules 4 and 5: numbers that are not needed, and samples of one prompt


def _ignore_incidental(sides: Sequence[Side]) -> None:
    for side in sides:
        suspects = [column for column in side.prompt_columns if column.kind in INCIDENTAL]
        suspects += [column for column in side.prompt_columns if column.counts_files and not column.last]
        for column in suspects:
            columns = _with_counterpart(sides, side, column)
            if column in side.prompt_columns and _needed_by_no_side(sides, columns):
                _ignore_unless_pairs_are_lost(sides, columns)


def _needed_by_no_side(sides: Sequence[Side], columns: Sequence[Set[NameColumn]]) -> bool:
    return all(_is_not_needed(side, side_columns) for side, side_columns in zip(sides, columns, strict=True))


def _is_not_needed(side: Side, columns: Set[NameColumn]) -> bool:
    """Whether the files still differ without these columns, in their keys or in their marked seeds."""
    groups, seeds = side.groups(columns), side.folder.seeds
    if len(groups) == len(side.groups()):
        return "" not in groups
    if seeds is None or "" in groups:
        return False
    keys = side.folder.keys(side.ignored | columns, added=True)
    seeds_tell_apart = len(set(zip(keys, seeds.values, strict=True))) == len(keys)
    incidental = all(column.kind in INCIDENTAL for column in columns)
    return seeds_tell_apart and (incidental or side.folder.reads_like_prompts or not seeds.unique)


def _find_samples(sides: Sequence[Side], grouped: bool) -> None:
    for side in sides:
        varying = [column for column in side.prompt_columns if not column.constant]
        if not varying or not _may_number_samples(side, varying[-1]):
            continue
        columns = _with_counterpart(sides, side, varying[-1])
        merges = len(side.groups({varying[-1]})) < len(side.groups())
        are_samples = merges and (grouped or _look_like_samples(side, {varying[-1]}))
        if are_samples or _needed_by_no_side(sides, columns):
            _ignore_unless_pairs_are_lost(sides, columns)


def _may_number_samples(side: Side, column: NameColumn) -> bool:
    """Whether a column is of a kind, and in a place, where tools number the samples of a prompt."""
    if side.has_samples:
        return False  # other numbers do that already
    if column.kind in ("time", "id"):
        return True
    if column.kind == "plain" and side.folder.seeds:
        return False
    in_name = column.place.startswith("name")
    return column.kind in ("plain", "counter") and in_name and (column.last or side.folder.reads_like_prompts)


def _look_like_samples(side: Side, columns: Set[NameColumn]) -> bool:
    """Whether the files that differ only in these columns are samples of one prompt. They are not in clip_1, clip_2,
    clip_3, nor in a few large categories, nor if the numbers run on from folder to folder."""
    processes = {column for column in side.prompt_columns if column.kind == "process"}
    groups = side.groups(columns | processes)
    if "" in groups:
        return False
    if all(column.kind == "time" for column in columns if not column.constant):
        return len(groups) > 1 or side.folder.reads_like_prompts
    if len(groups) == 1 or min(groups.values()) > max(MAX_SAMPLES, len(groups)):
        return False
    run_on = any(column.counts_files or column.kind == "id" for column in columns if column.last or column.kind == "id")
    return not (side.folder.only_numbers and run_on)


def _with_counterpart(sides: Sequence[Side], side: Side, column: NameColumn) -> list[set[NameColumn]]:
    """The columns to ignore on each side: `column`, and on the other side its best match by place and values."""
    columns = []
    for other in sides:
        shared = {candidate: len(candidate.distinct & column.distinct) for candidate in other.prompt_columns}
        fitting = [candidate for candidate in shared if shared[candidate]]
        fitting.sort(key=lambda candidate: (candidate.place == column.place, shared[candidate], candidate.last))
        columns.append({column} if other is side else set(fitting[-1:]))
    return columns


def _ignore_unless_pairs_are_lost(sides: Sequence[Side], columns: Sequence[Set[NameColumn]]) -> None:
    if len(sides) == 1 or _partnered(sides, columns) >= _partnered(sides, [set(), set()]):
        for side, side_columns in zip(sides, columns, strict=True):
            side.ignored |= side_columns


def _partnered(sides: Sequence[Side], columns: Sequence[Set[NameColumn]]) -> int:
    """How many files of both sides have a key that the other side has too, if these columns are ignored."""
    count = 0
    for this, other in (0, 1), (1, 0):
        others = set[str]().union(*sides[other].key_sets(columns[other])) - {""}
        keys = [sides[this].folder.keys(sides[this].ignored | columns[this], depth) for depth in DEPTHS]
        count += sum(not others.isdisjoint(file_keys) for file_keys in zip(*keys, strict=True))
    return count
