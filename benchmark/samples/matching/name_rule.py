"""Decides which numbers in a folder's file names identify the prompt, and which are ignored, such as a seed.

pdmd compares two folders of samples, the "sides": those of a base model and those of its few-step student. To pair the
files it must know which show the same prompt, and often only their names say so. But tools put all sorts of numbers
into names: fox_step500_0.png and fox_0.png show the same prompt, while clip_1.png and clip_2.png do not.

The entry point is `apply_rules`, and name_labels.py turns its decision into a prompt and a seed for each file. The
rules see the names of a folder as a table (name_columns.py):

    file                    column  words      column    key, if both columns are ignored
    rank0_a_red_fox-0.png   rank0   a red fox  0         aredfox
    rank1_two_dogs-1.png    rank1   two dogs   1         twodogs

A "column" is a position at which most names have a number, and a `row` is the index of a file. A file's "key" is its
name without the ignored columns. Files with equal keys show the same prompt, and form a "group". The form of its
numbers gives a column its `kind`, such as "plain", or "counter" for ComfyUI's running number. Times, random ids and
processes such as rank0 are INCIDENTAL kinds: a tool fills them in as it writes the files. A column of any kind "counts
the files" if it numbers them consecutively, as in 0_fox, 1_dog and 2_cat.

A column identifies the prompt, unless one of these rules makes pdmd ignore it. They apply in this order:

1. The name marks the number as a seed, as cat_seed42 does. Such a "marked seed" is found while the table is built.
2. The number is the same in all names of a folder, and the other folder does not have it, such as step500 in all the
   student's names. The same goes for words.
3. The folders disagree on the number, as fox_17 and fox_93 do: without it, clearly more names have a partner.
4. The number is incidental or counts the files, as in rank0_a_red_fox, and the names still differ without it.
5. The number is the last that varies, and without it the names fall into small groups, as cat_0, cat_1, dog_0 and
   dog_1 do. Each group holds the samples of one prompt, even if it has only one file.

There is one special case. If the names do nothing but count the files, and the two folders count differently, rules 3
to 5 are skipped and the files are paired by their order.
"""

from collections import Counter
from collections.abc import Collection, Sequence, Set
from dataclasses import dataclass, field
from itertools import chain, combinations, product

from .file_names import compact, is_number, words
from .name_columns import DEPTHS, INCIDENTAL, PROMPT_WORDS, FolderNames, NameColumn

#: Some numbers agree by chance. So one interpretation only beats another if it pairs more than CLEAR_FACTOR times as
#: many names, and more than CHANCE_MATCHES additional names. 26 pairs beat 20, but 25 do not, and 4 do not beat 2.
CLEAR_FACTOR, CHANCE_MATCHES = 1.25, 2
#: At most this many of a folder's columns are tried in all combinations.
MAX_TRIED_COLUMNS = 5
#: A few groups that each have more files than this are categories of prompts, and not samples of one prompt.
MAX_SAMPLES = 16


@dataclass(frozen=True)
class Decision:
    """What the rules have decided about the names of one folder or of two.

    sides     the sides that the rules were given, each with its `ignored` columns filled in
    by_order  whether the names only count the files, which is the special case above
    doubt     rule 3's warning that the files may be paired wrongly; empty if there is no doubt
    """

    sides: Sequence[Side]
    by_order: bool = False
    doubt: str = ""


def apply_rules(sides: Sequence[Side], grouped: bool) -> Decision:
    """Apply rules 2 to 5, which fill each side's `ignored`. A single folder needs only rules 4 and 5.

    With `grouped`, the caller knows that the last number tells the samples of one prompt apart.
    """
    doubt = ""
    if len(sides) == 2:
        base, student = sides
        _ignore_constants(base, student)  # rule 2
        if _counted_in_different_ranges(base, student) or _counted_from_0_and_1(base, student):
            return Decision(sides, by_order=True)
        doubt = _ignore_disagreeing(base, student)  # rule 3
    _ignore_incidental(sides)  # rule 4
    _ignore_sample_numbers(sides, grouped)  # rule 5
    return Decision(sides, doubt=doubt)


@dataclass
class Side:
    """The file names of the base or of the student, and what the rules have decided about them so far.

    folder       the names, as a table of columns
    known_texts  the ids and texts of the folder's prompts, where a manifest or a suite states them
    ignored      the columns that do not identify the prompt

    Most methods take further columns, `without`, so that a rule can see what ignoring them would do before it decides.
    """

    folder: FolderNames
    known_texts: Collection[str]
    ignored: set[NameColumn] = field(default_factory=set)
    _cached_key_sets: dict[tuple[frozenset[NameColumn], bool], list[set[str]]] = field(default_factory=dict)

    @property
    def prompt_columns(self) -> list[NameColumn]:
        """Return the columns that are not ignored, and so still identify the prompt."""
        return [column for column in self.folder.columns if column not in self.ignored]

    def short_key(self, text: str) -> str:
        """Return the key of one of the `known_texts`. Like a file's key, it leaves out the words that this folder adds
        to all its names, such as "student"."""
        return compact(word for word in words(text) if word not in self.folder.added_words)

    def key_sets(self, without: Set[NameColumn] = frozenset(), with_seeds: bool = False) -> list[set[str]]:
        """Return a set of keys for each of DEPTHS: the `file_keys` at that depth, and the keys of the `known_texts`.

        A depth is the number of enclosing folders whose names count as part of a file's name.
        """
        cache_key = frozenset(self.ignored | without), with_seeds
        if cache_key not in self._cached_key_sets:
            known_keys = {self.short_key(text) for text in self.known_texts}
            key_sets = [known_keys | set(self.file_keys(without, depth, with_seeds)) for depth in DEPTHS]
            self._cached_key_sets[cache_key] = key_sets
        return self._cached_key_sets[cache_key]

    def file_keys(self, without: Set[NameColumn], depth: int | None = None, with_seeds: bool = False) -> list[str]:
        """Return the key of each file, if the columns `without` are ignored too.

        With `with_seeds`, a key ends in the seed that its name marks, as cat_seed42.png does. The key then identifies a
        sample instead of a prompt.
        """
        keys = self.folder.keys(self.ignored | without, depth)
        seeds = self.folder.seeds
        if with_seeds and seeds:
            return [f"{key} {seed}" for key, seed in zip(keys, seeds.values, strict=True)]
        return keys

    def groups(self, without: Set[NameColumn] = frozenset()) -> Counter[str]:
        """Return the number of files that have each key, if the columns `without` are ignored too."""
        return Counter(self.folder.keys(self.ignored | without, keep_added=True))

    @property
    def has_sample_groups(self) -> bool:
        """Return whether some prompt has several samples, which differ in a marked seed or an ignored number.

        That is so if there are fewer keys than distinct names. Names that differ only in case or punctuation count as
        one name here, since no number makes them samples of one prompt.
        """
        full_keys = self.folder.keys(ignored=(), keep_added=True)
        seeds = self.folder.seeds
        distinct_names = set(zip(full_keys, seeds.values, strict=True)) if seeds else set(full_keys)
        return len(self.groups()) < len(distinct_names)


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
        if side.known_texts or len(varying) != 1 or not varying[0].counts_files:
            return False
        differ_in_words = len(side.groups(without=set(varying))) > 1
        if differ_in_words:
            return False
        starts.add(min(map(int, varying[0].values)))
    return starts == {0, 1} and len(base.folder.names) == len(student.folder.names)


# Rule 3: numbers on which the folders disagree


@dataclass(frozen=True)
class _Choice:
    """A choice of columns to ignore in each folder, and how well the folders then agree.

    in_base, in_student  the columns to ignore
    common_keys          the number of keys that both folders then have
    suspects             the number of "suspect" columns: times, processes and counts of the files that are not ignored.
                         Pairs that rely on them may be accidents, as two folders that count 0 to 99 always agree
    """

    in_base: frozenset[NameColumn]
    in_student: frozenset[NameColumn]
    common_keys: int
    suspects: int


def _ignore_disagreeing(base: Side, student: Side) -> str:
    """Apply rule 3: ignore the columns without which the most names have a partner in the other folder.

    For example, fox_17 and dog_52 have no partners among fox_93 and dog_8 until that number is ignored on both sides.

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
    return same_groups or _is_not_needed(side, columns) or _look_like_samples(side, columns)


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


# Rules 4 and 5: numbers that are not needed, or that count the samples of one prompt


def _ignore_incidental(sides: Sequence[Side]) -> None:
    """Apply rule 4: ignore the columns that are incidental or count the files, if the names differ without them.

    A column that counts the files is left to rule 5 if it is the names' last number.
    """
    for side in sides:
        candidates = [column for column in side.prompt_columns if column.kind in INCIDENTAL]
        candidates += [column for column in side.prompt_columns if column.counts_files and not column.is_last]
        for column in candidates:
            columns_by_side = _with_counterpart(sides, side, column)
            # An earlier turn of this loop may have ignored the column already.
            if column in side.prompt_columns and _needed_by_no_side(sides, columns_by_side):
                _ignore_unless_pairs_are_lost(sides, columns_by_side)


def _needed_by_no_side(sides: Sequence[Side], columns: Sequence[Set[NameColumn]]) -> bool:
    return all(_is_not_needed(side, side_columns) for side, side_columns in zip(sides, columns, strict=True))


def _is_not_needed(side: Side, columns: Set[NameColumn]) -> bool:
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


def _ignore_sample_numbers(sides: Sequence[Side], grouped: bool) -> None:
    """Apply rule 5: ignore the last varying column if it numbers the samples of each prompt, as in cat_0 and cat_1.

    The column is also ignored if all names still differ without it, as cat_0 and dog_1 do.
    """
    for side in sides:
        varying = [column for column in side.prompt_columns if not column.constant]
        if not varying or not _may_number_samples(side, varying[-1]):
            continue
        last_column = varying[-1]
        columns_by_side = _with_counterpart(sides, side, last_column)
        merges_files = len(side.groups(without={last_column})) < len(side.groups())
        are_samples = merges_files and (grouped or _look_like_samples(side, {last_column}))
        if are_samples or _needed_by_no_side(sides, columns_by_side):
            _ignore_unless_pairs_are_lost(sides, columns_by_side)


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


def _look_like_samples(side: Side, columns: Set[NameColumn]) -> bool:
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
