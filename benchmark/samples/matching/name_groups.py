"""Rules 4 and 5 of name_rule.py: ignores the numbers that are not needed, or that count the samples of one prompt."""

from __future__ import annotations

from collections.abc import Sequence, Set

from .name_columns import INCIDENTAL, NameColumn
from .name_sides import DEPTHS, Side

#: A few groups that each have more files than this are categories of prompts, and not samples of one prompt.
MAX_SAMPLES = 16


def ignore_incidental(sides: Sequence[Side]) -> None:
    """Apply rule 4: ignore processes, times, ids and counters, if the names differ without them.

    A counter that is the names' last number is left to rule 5.
    """
    for side in sides:
        candidates = [column for column in side.prompt_columns if column.kind in INCIDENTAL]
        candidates += [column for column in side.prompt_columns if column.counts_files and not column.is_last]
        for column in candidates:
            columns = _with_counterpart(sides, side, column)
            # An earlier turn of this loop may have ignored the column already.
            if column in side.prompt_columns and _needed_by_no_side(sides, columns):
                _ignore_unless_pairs_are_lost(sides, columns)


def _needed_by_no_side(sides: Sequence[Side], columns: Sequence[Set[NameColumn]]) -> bool:
    return all(is_not_needed(side, side_columns) for side, side_columns in zip(sides, columns, strict=True))


def is_not_needed(side: Side, columns: Set[NameColumn]) -> bool:
    """Return whether the files can still be told apart without these columns.

    Usually their keys do that: rank0_fox and rank1_dog do not need the rank. Marked seeds may do it too, as in
    rank0_fox_seed1 and rank1_fox_seed2.
    """
    groups = side.groups(without=columns)
    if "" in groups:  # nothing would be left of a name
        return False
    if len(groups) == len(side.groups()):
        return True
    seeds = side.folder.seeds
    if seeds is None:
        return False
    keys = side.folder.keys(side.ignored | columns, keep_added=True)
    seeds_tell_apart = len(set(zip(keys, seeds.values, strict=True))) == len(keys)
    incidental = all(column.kind in INCIDENTAL for column in columns)
    # Seeds that never repeat tell any files apart, even clip_1_seed71 and clip_2_seed72, whose 1 and 2 may be prompts.
    # Such seeds only suffice if the columns are incidental, or if the names spell out their prompts anyway.
    return seeds_tell_apart and (incidental or side.folder.reads_like_prompts or not seeds.unique)


def ignore_sample_numbers(sides: Sequence[Side], grouped: bool) -> None:
    """Apply rule 5: ignore the last varying column if it numbers the samples of each prompt, as in cat_0 and cat_1.

    The column is also ignored if all names still differ without it, as cat_0 and dog_1 do.
    """
    for side in sides:
        varying = [column for column in side.prompt_columns if not column.constant]
        if not varying or not _may_number_samples(side, varying[-1]):
            continue
        last_column = varying[-1]
        columns = _with_counterpart(sides, side, last_column)
        merges_files = len(side.groups(without={last_column})) < len(side.groups())
        are_samples = merges_files and (grouped or look_like_samples(side, {last_column}))
        if are_samples or _needed_by_no_side(sides, columns):
            _ignore_unless_pairs_are_lost(sides, columns)


def _may_number_samples(side: Side, column: NameColumn) -> bool:
    """Return whether a column is of a kind, and in a place, where tools number the samples of a prompt."""
    if side.has_sample_groups:
        return False  # other numbers do that already
    if column.kind in ("time", "id"):
        return True
    if column.kind == "plain" and side.folder.seeds:
        return False  # the marked seeds tell the samples apart
    in_name = column.place.startswith("name")  # in the file's own name, and not in a folder's
    return column.kind in ("plain", "counter") and in_name and (column.is_last or side.folder.reads_like_prompts)


def look_like_samples(side: Side, columns: Set[NameColumn]) -> bool:
    """Return whether the files that differ only in these columns look like samples of one prompt.

    They do in cat_0, cat_1, dog_0 and dog_1. In these three cases, the numbers more likely identify prompts:

    - All files fall into one group, as clip_1, clip_2 and clip_3 do.
    - The files fall into a few large categories, such as animal_1 to animal_50 and food_1 to food_50.
    - The names are bare numbers that never start again, as in cats/1, cats/2, dogs/3 and dogs/4.

    If the columns hold only times, these cases do not apply. The files are then samples, unless they all fall into one
    group whose name does not read like a prompt, such as "output".
    """
    processes = {column for column in side.prompt_columns if column.kind == "process"}
    groups = side.groups(without=columns | processes)
    if "" in groups:
        return False
    only_times_vary = all(column.kind == "time" for column in columns if not column.constant)
    if only_times_vary:
        return len(groups) > 1 or side.folder.reads_like_prompts
    if len(groups) == 1:
        return False
    are_categories = min(groups.values()) > max(MAX_SAMPLES, len(groups))
    if are_categories:
        return False
    numbers_never_restart = any(column.kind == "id" or (column.is_last and column.counts_files) for column in columns)
    return not (side.folder.only_numbers and numbers_never_restart)


def _with_counterpart(sides: Sequence[Side], side: Side, column: NameColumn) -> list[set[NameColumn]]:
    """Return a set of columns to ignore for each side. `side` gets `column`, and the other side its counterpart."""
    return [{column} if other is side else _counterpart(other, column) for other in sides]


def _counterpart(side: Side, column: NameColumn) -> set[NameColumn]:
    """Return the column of `side` that best matches the other folder's `column`, as a set that may be empty.

    A counterpart shares some values with the column. The same place counts most, then the number of shared values.
    """
    shared_values = {candidate: len(candidate.distinct & column.distinct) for candidate in side.prompt_columns}
    fitting = [candidate for candidate in shared_values if shared_values[candidate]]
    fitting.sort(key=lambda candidate: (candidate.place == column.place, shared_values[candidate], candidate.is_last))
    return set(fitting[-1:])


def _ignore_unless_pairs_are_lost(sides: Sequence[Side], columns: Sequence[Set[NameColumn]]) -> None:
    """Make each side ignore its set of `columns`, unless fewer files would then have a partner."""
    if len(sides) == 1 or _files_with_partner(sides, columns) >= _files_with_partner(sides, [set(), set()]):
        for side, side_columns in zip(sides, columns, strict=True):
            side.ignored |= side_columns


def _files_with_partner(sides: Sequence[Side], columns: Sequence[Set[NameColumn]]) -> int:
    """Count the files of both sides that share a key with the other side, if each side ignores its `columns`.

    A file has a key for each of DEPTHS, with more or fewer names of enclosing folders. Any of these keys may match.
    """
    count = 0
    for this, other in (0, 1), (1, 0):
        other_keys = set[str]().union(*sides[other].key_sets(columns[other])) - {""}
        keys_by_depth = [sides[this].file_keys(columns[this], depth) for depth in DEPTHS]
        for keys_of_file in zip(*keys_by_depth, strict=True):
            if not other_keys.isdisjoint(keys_of_file):
                count += 1
    return count
