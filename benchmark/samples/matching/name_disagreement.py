"""Rule 3 of name_rule.py: ignores the numbers on which two folders disagree, as fox_17 and fox_93 do."""

from __future__ import annotations

from collections.abc import Sequence, Set
from dataclasses import dataclass
from itertools import combinations, product

from .name_columns import INCIDENTAL, NameColumn
from .name_groups import is_not_needed, look_like_samples
from .name_sides import Side

#: Some numbers agree by chance. So one interpretation only beats another if it pairs more than CLEAR_FACTOR times as
#: many names, and more than CHANCE_MATCHES additional names. 26 pairs beat 20, but 25 do not, and 4 do not beat 2.
CLEAR_FACTOR, CHANCE_MATCHES = 1.25, 2
#: At most this many of a folder's columns are tried in all combinations.
MAX_TRIED_COLUMNS = 5


@dataclass(frozen=True)
class _Choice:
    """A choice of columns to ignore in each folder, and how well the folders then agree.

    in_base, in_student  the columns to ignore
    common_keys          the number of keys that both folders then have
    suspects             the number of "suspect" columns: those that are not ignored, and only follow the order in
                         which the files were written. Pairs that rely on such a column may be accidents
    """

    in_base: frozenset[NameColumn]
    in_student: frozenset[NameColumn]
    common_keys: int
    suspects: int


def ignore_disagreeing(base: Side, student: Side) -> str:
    """Apply rule 3: ignore the columns without which the most names have a partner in the other folder.

    Each plausible choice of columns is tried. Several choices may pair about equally many names, and then the choice
    with the fewest suspect columns wins. Returns a warning for the user if the choice is unclear, and otherwise an
    empty string.
    """
    choices = _plausible_choices(base, student)
    most_common_keys = max(choice.common_keys for choice in choices)
    close_choices = [choice for choice in choices if _is_close(choice.common_keys, most_common_keys)]
    best = min(close_choices, key=lambda choice: (choice.suspects, -choice.common_keys))

    # The choice is unclear if a serious rival pairs the files differently. A rival is serious if it is about as good.
    # If the best choice relies on a suspect column, every rival is serious.
    doubt = ""
    for rival in choices:
        is_as_good = rival in close_choices and rival.suspects == 0
        is_serious = best.suspects > 0 or is_as_good
        if rival is not best and is_serious:
            doubt = _doubt_about_pairs(base, student, best, rival)
            if doubt:
                break
    base.ignored |= best.in_base
    student.ignored |= best.in_student
    return doubt or _doubt_about_ignored(base, best.in_base) or _doubt_about_ignored(student, best.in_student)


def _doubt_about_ignored(side: Side, ignored: Set[NameColumn]) -> str:
    """Return a warning if rule 3 has ignored a column that may matter; otherwise an empty string.

    For example, if clip_1_17 is paired with clip_1_93, the first number has decided the pair, although the second might
    be the one that identifies the prompt. So this doubt only arises if at least two columns vary. Times, ids, processes
    and counters cause no doubt, since they are expected to differ between folders.
    """
    varying = [column for column in side.folder.columns if not column.constant and column.kind not in INCIDENTAL]
    if len(varying) < 2:
        return ""
    for column in varying:
        if column in ignored and not column.follows_order and column.kind != "counter":
            row = next(row for row, indices in enumerate(column.indices) if indices)
            number = side.folder.names[row].spelling(column.indices[row][0])
            return f"unclear: the folders differ in numbers like {number}; if these matter, say so with --names"
    return ""


def _is_close(count: int, best_count: int) -> bool:
    """Return whether a number of paired names is so near the best number that chance may explain the difference."""
    return CLEAR_FACTOR * count >= best_count or count + CHANCE_MATCHES >= best_count


def _plausible_choices(base: Side, student: Side) -> list[_Choice]:
    """Return the choices of columns to ignore that are worth considering. The first choice ignores nothing.

    The other choices are tried in turn, and a choice is kept if all of these hold:

    - It pairs more than half of the smaller folder's prompts.
    - It pairs at least half as many prompts as the best choice so far.
    - It does not put the files of different prompts into one group.
    """
    nothing = frozenset[NameColumn]()
    choices = [_try_ignoring(base, student, nothing, nothing)]
    if choices[0].common_keys == len(base.folder.names) == len(student.folder.names):
        return choices  # every file has a partner already
    base_columns, student_columns = _candidate_columns(base, student), _candidate_columns(student, base)
    if [column.place for column in base_columns] == [column.place for column in student_columns]:
        # The folders are named alike, so both ignore the same places.
        subsets = list(zip(_subsets(base_columns), _subsets(student_columns), strict=True))
    else:
        subsets = list(product(_subsets(base_columns), _subsets(student_columns)))
    for in_base, in_student in subsets[1:]:
        choice = _try_ignoring(base, student, in_base, in_student)
        prompt_count = min(len(base.groups(in_base)), len(student.groups(in_student)))
        pairs_most = 2 * choice.common_keys > prompt_count
        keeps_up = 2 * choice.common_keys >= max(earlier.common_keys for earlier in choices)
        if pairs_most and keeps_up and _may_ignore(base, in_base) and _may_ignore(student, in_student):
            choices.append(choice)
    return choices


def _try_ignoring(
    base: Side, student: Side, in_base: frozenset[NameColumn], in_student: frozenset[NameColumn]
) -> _Choice:
    """Return how well the folders would agree if these columns were ignored. The sides are not changed."""
    # If the folders have marked seeds in common, the keys include the seed, so that single samples are matched. That is
    # impossible with known texts, whose keys have no seed.
    base_seeds, student_seeds = base.folder.seeds, student.folder.seeds
    share_seeds = bool(base_seeds and student_seeds and base_seeds.distinct & student_seeds.distinct)
    with_seeds = share_seeds and not (base.known_texts or student.known_texts)
    common_keys = 0
    base_sets, student_sets = base.key_sets(in_base, with_seeds), student.key_sets(in_student, with_seeds)
    # The names of subfolders may or may not belong to the prompt. So each side has three sets of keys: run/cats/fox.png
    # is read as "run cats fox", as "cats fox" and as "fox". All combinations are tried, the longest keys first. A later
    # combination only wins if it pairs clearly more files.
    for base_keys, student_keys in product(base_sets, student_sets):
        count = len((base_keys & student_keys) - {""})
        if count > CLEAR_FACTOR * common_keys:
            common_keys = count
    remaining = {*base.prompt_columns, *student.prompt_columns} - in_base - in_student
    suspects = [column for column in remaining if column.follows_order]
    return _Choice(in_base, in_student, common_keys, len(suspects))


def _candidate_columns(side: Side, other: Side) -> list[NameColumn]:
    """Return the columns on which the folders may disagree, the varying columns first.

    A number that both folders have in all their names is not among them.
    """
    constants = [column.distinct for column in other.folder.columns if column.constant]
    columns = [column for column in side.prompt_columns if column.distinct not in constants]
    return sorted(columns, key=lambda column: column.constant)[:MAX_TRIED_COLUMNS]


def _subsets(columns: Sequence[NameColumn]) -> list[frozenset[NameColumn]]:
    subsets: list[frozenset[NameColumn]] = []
    for size in range(len(columns) + 1):
        subsets += [frozenset(subset) for subset in combinations(columns, size)]
    return subsets


def _may_ignore(side: Side, columns: Set[NameColumn]) -> bool:
    """Return whether these columns can be ignored without putting the files of different prompts into one group."""
    same_groups = len(side.groups(columns)) == len(side.groups())
    return same_groups or is_not_needed(side, columns) or look_like_samples(side, columns)


def _doubt_about_pairs(base: Side, student: Side, best: _Choice, rival: _Choice) -> str:
    """Return a warning that names a file to which the `rival` choice gives another partner; empty if there is none."""
    best_partners, rival_partners = _partners(base, student, best), _partners(base, student, rival)
    for row, partners in best_partners.items():
        if row in rival_partners and rival_partners[row].isdisjoint(partners):
            name = base.folder.names[row].written
            chosen = student.folder.names[min(partners)].written
            alternative = student.folder.names[min(rival_partners[row])].written
            return f"unclear: {name} is paired with {chosen}, but {alternative} fits too; choose with --names"
    return ""


def _partners(base: Side, student: Side, choice: _Choice) -> dict[int, set[int]]:
    """Return, by the index of each base file that has a partner, the indices of the student's files with its key."""
    student_rows: dict[str, set[int]] = {}
    for row, key in enumerate(student.file_keys(choice.in_student, with_seeds=True)):
        student_rows.setdefault(key, set()).add(row)
    base_keys = base.file_keys(choice.in_base, with_seeds=True)
    return {row: student_rows[key] for row, key in enumerate(base_keys) if key in student_rows}
