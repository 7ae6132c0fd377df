"""Reads each file's prompt and seed from its name, and tells the user in one line what was assumed.

This is for folders that come without a list of their prompts. The entry point, `read_names`, returns a Label for each
file, and pairing.py pairs the files by these labels. For example, A_Fox-0.png and A_Fox-1.png get the prompt "A_Fox"
with the seeds 0 and 1.

The names of a folder form a table, in which a "column" is a position where most names have a number. name_rule.py
decides which columns to ignore, because they do not identify the prompt, and notes them in the folder's Side. What is
left of a name becomes the prompt. Without case and punctuation, that text is the file's "key".

A name may call a number its seed, as cat_seed42.png does. Such "marked seeds" are in `side.folder.seeds`. Without them,
one of the ignored columns may become the seed.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from .file_names import Name, is_number, name_of, names_of
from .name_columns import DEPTHS, FolderNames, NameColumn
from .name_rule import Side, apply_rules

TELLS_PROMPT = "tells the prompt"


@dataclass(frozen=True)
class Label:
    """What a file's name says about its prompt and seed.

    prompt      the name as it is written, without its seed and ignored numbers: "A_Fox" for A_Fox-0.png. Files with the
                same text are samples of one prompt, and the text becomes the prompt's id. It is empty if nothing was
                left out, or if nothing remains. The whole file name then serves as the id
    seed        None if the name states no seed
    keys        the same text without case and punctuation, for matching. There is a key for each of DEPTHS: with all
                folders, the nearest one, and none. pets/wild/A_Fox-0.png has "petswildafox", "wildafox" and "afox"
    short_keys  the same keys without the words that only one side adds to all its names, such as "student"
    """

    prompt: str
    seed: int | None
    keys: Sequence[str]
    short_keys: Sequence[str]


@dataclass(frozen=True)
class NameLabels:
    """The outcome of `read_names`.

    labels       for each folder, the label of each file
    line         tells the user what was assumed about the names; empty if nothing was
    by_order     whether the names only count the files, so that the files have to be paired in the order of their keys
    short_texts  for each id and prompt in `known`, its key without the words that only one side adds to its names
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
    """Return a label for each file of one folder or of two.

    `folders` has the file names of each folder. `known` has each folder's "known texts": the ids and texts of its
    prompts, where a manifest or the benchmark suite states them. With `grouped`, the caller knows that the last number
    tells the samples of one prompt apart. `other_files` are the files with which a single folder will be compared
    later; they help to tell Unix times from seeds.
    """
    signed = any(_signs_matter(files) for files in folders)
    sides = []
    for index, (files, known_texts) in enumerate(zip(folders, known, strict=False)):
        files_of_other_side = folders[1 - index] if len(folders) == 2 else other_files
        sides.append(Side(FolderNames(names_of(files, signed, files_of_other_side)), known_texts))
    decision = apply_rules(sides, grouped)

    has_sample_groups = any(side.has_sample_groups for side in decision.sides)
    labels = [_labels_of(side, has_sample_groups) for side in decision.sides]
    short_texts = {}
    for side in decision.sides:
        for text in side.known_texts:
            short_texts[text] = side.short_key(text)
    line = _log_line(decision.sides, folders, has_sample_groups, decision.doubt)
    return NameLabels(labels, line, decision.by_order, short_texts, is_unclear=bool(decision.doubt))


def _signs_matter(files: Sequence[str]) -> bool:
    """Return whether some names differ only in a sign, as "pan -30" and "pan +30" do. Otherwise a dash is no sign."""
    if not any(" -" in file or "_-" in file or "=-" in file for file in files):
        return False
    names_with_signs = {_all_words(name_of(file, signed=True)) for file in files}
    names_without_signs = {_all_words(name_of(file)) for file in files}
    return len(names_with_signs) > len(names_without_signs)


def _all_words(name: Name) -> tuple[str, ...]:
    return tuple(word.text for word in name.words)


# The label of each file


def _labels_of(side: Side, has_sample_groups: bool) -> list[Label]:
    """Return a label for each file of a folder, in the order of the files.

    Files with one key usually get the same `prompt`, spelled as in the first of them: A_Fox-0.png and a_fox-1.png both
    get "A_Fox". But A_Fox-0.png and a_fox-0.png have the same seed, so they must show two prompts. Their key is
    ambiguous, and each keeps its own spelling.
    """
    folder = side.folder
    seeds = _seed_column(side, has_sample_groups)
    keys_by_depth = [folder.keys(side.ignored, depth, keep_added=True) for depth in DEPTHS]
    short_keys_by_depth = [folder.keys(side.ignored, depth) for depth in DEPTHS]
    ambiguous_keys = _keys_of_several_prompts(side, seeds)
    first_spelling: dict[str, str] = {}  # by key, so that all samples of a prompt get the same text
    labels = []
    for row, name in enumerate(folder.names):
        seed = int(seeds.values[row]) if seeds and is_number(seeds.values[row]) else None
        keys = [keys_at_depth[row] for keys_at_depth in keys_by_depth]
        short_keys = [keys_at_depth[row] for keys_at_depth in short_keys_by_depth]
        whole_key = keys[0]
        left_out = folder.word_indices(row, side.ignored)
        prompt = ""
        if not whole_key and seed is not None:  # the name is nothing but a seed, so the seed identifies the prompt
            keys = short_keys = [f"seed{seed}"] * len(DEPTHS)
        elif left_out:
            prompt = name.without(left_out)
            if whole_key not in ambiguous_keys:
                prompt = first_spelling.setdefault(whole_key, prompt)
        labels.append(Label(prompt, seed, keys, short_keys))
    return labels


def _seed_column(side: Side, has_sample_groups: bool) -> NameColumn | None:
    """Return the column that holds the seeds, or None if no column tells all samples of a prompt apart."""
    if side.folder.seeds:
        candidates = [side.folder.seeds]
    elif has_sample_groups:
        candidates = _possible_seed_columns(side)
    else:
        candidates = []
    if not candidates:
        return None
    keys = side.folder.keys(side.ignored, keep_added=True)
    spellings = _spellings(side)
    for column in candidates:
        # Two prompts that differ only in case or punctuation share a key, and their spellings tell them apart.
        distinct_samples = set(zip(keys, spellings, column.values, strict=True))
        if len(distinct_samples) == len(keys):
            return column
    return None


def _possible_seed_columns(side: Side) -> list[NameColumn]:
    """Return the ignored columns that may be seeds, the most likely first.

    Only "plain" numbers may be seeds, unlike a time, or a number with letters such as rank0. The further right a column
    is, the more likely it is. Least likely is a counter that runs through the whole folder, as in cat_0, cat_1, dog_2,
    dog_3. Such a counter is listed only if it is the names' last number.
    """
    plain = [column for column in reversed(side.folder.columns) if column in side.ignored and column.kind == "plain"]
    likely = [column for column in plain if not column.counts_files]
    counters = [column for column in plain if column.counts_files and column.is_last]
    return likely + counters


def _spellings(side: Side) -> list[str]:
    """Return each name as it is written, without its marked seed and its ignored numbers."""
    return [name.without(side.folder.word_indices(row, side.ignored)) for row, name in enumerate(side.folder.names)]


def _keys_of_several_prompts(side: Side, seeds: NameColumn | None) -> set[str]:
    """Return the keys under which a seed occurs twice.

    Such a key stands for prompts that differ only in case or punctuation, as two of VBench's prompts do.
    """
    if seeds is None:
        return set()
    counts = Counter(zip(side.folder.keys(side.ignored, keep_added=True), seeds.values, strict=True))
    return {key for (key, _), count in counts.items() if count > 1}


# The line for the log


def _log_line(sides: Sequence[Side], folders: Sequence[Sequence[str]], has_sample_groups: bool, doubt: str) -> str:
    """Return a line that shows, by an example, how the numbers in the names were interpreted. For example:

        names: in a_red_fox-0.png, 0 is the seed; if it tells the prompt, add --names "{prompt}"

    `folders` has the file names of each side. `doubt` is the rules' warning that the files may be paired wrongly,
    and may be empty. It takes the place of the advice. If nothing had to be assumed, the line is just the `doubt`.
    """
    examples: dict[tuple[str, ...], str] = {}  # by their roles, so that two folders named alike give one example
    for side, files in zip(sides, folders, strict=True):
        roles = _roles(side, has_sample_groups)
        non_prompt_roles = {column: role for column, role in roles.items() if role != TELLS_PROMPT}
        if not non_prompt_roles and not _could_be_seeds(side):  # every number clearly identifies the prompt
            continue
        row = _fullest_row(roles, len(files))
        if has_sample_groups and non_prompt_roles:  # the rest of the name tells the prompt, which needs no saying
            roles = non_prompt_roles
        examples.setdefault(tuple(roles.values()), f"in {files[row]}, {_describe_numbers(side, row, roles)}")
    if not examples:
        return doubt
    parts = list(examples.values())
    advice = _advice(sides, has_sample_groups)
    if doubt or advice:
        parts.append(doubt or advice)
    return "names: " + "; ".join(parts)


def _roles(side: Side, has_sample_groups: bool) -> dict[NameColumn, str]:
    """Return how each column whose numbers vary was interpreted, as a phrase such as "is the seed"."""
    seeds = _seed_column(side, has_sample_groups)
    roles = {}
    for column in [*side.folder.columns, side.folder.seeds]:
        if column is None or column.constant:
            continue
        if column is seeds:
            roles[column] = "is the seed"
        elif column in side.prompt_columns:
            roles[column] = TELLS_PROMPT
        elif has_sample_groups and not seeds:
            roles[column] = "only numbers the samples"
        else:
            roles[column] = "does not count"
    return roles


def _fullest_row(roles: Mapping[NameColumn, str], file_count: int) -> int:
    """Return the first file that has a number in the most of these columns. It makes the best example."""

    def numbers_in(row: int) -> int:
        return len([column for column in roles if column.indices[row]])

    return max(range(file_count), key=numbers_in)


def _describe_numbers(side: Side, row: int, roles: Mapping[NameColumn, str]) -> str:
    """Return the numbers of one file name with their roles, such as "rank0 does not count, 3 is the seed"."""
    name = side.folder.names[row]
    phrases = []
    for column, role in roles.items():
        if column.indices[row]:
            phrases.append(f"{name.spelling(column.indices[row][-1])} {role}")
    return ", ".join(phrases)


def _advice(sides: Sequence[Side], has_sample_groups: bool) -> str:
    """Return the --names option that would give the other reading of a number; empty if no number is in doubt."""
    all_mark_seeds = all(side.folder.seeds for side in sides if side.folder.names)
    if has_sample_groups and not all_mark_seeds:
        return 'if it tells the prompt, add --names "{prompt}"'
    for side in sides:
        if _could_be_seeds(side):
            return f'if it is a seed, add --names "{_pattern_with_seed_last(side)}"'
    return ""


def _could_be_seeds(side: Side) -> bool:
    """Return whether a last number that was taken to identify the prompt could be a seed instead.

    That is so if some files differ only in that number and have words before it, as clip_1.png and clip_2.png do.
    """
    last_columns = [column for column in side.prompt_columns if column.is_last and column.kind in ("plain", "counter")]
    shortened_keys = side.groups(without=set(last_columns))  # the distinct keys if the last number is left out too
    all_keep_words = "" not in shortened_keys
    some_differ_only_in_it = len(shortened_keys) < len(side.groups())
    return side.folder.seeds is None and all_keep_words and some_differ_only_in_it


def _pattern_with_seed_last(side: Side) -> str:
    """Return the pattern for --names that makes the names' last number the seed, such as "{prompt}_{seed}"."""
    column = [column for column in side.prompt_columns if column.is_last][-1]
    row = next(row for row, indices in enumerate(column.indices) if indices)
    name = side.folder.names[row]
    start, end = name.words[column.indices[row][-1]].span
    character_before = name.written[:start][-1:]
    separator = character_before if character_before in "-_ ./" else "*"
    ending = "*" if end < len(name.written) else ""
    return "{prompt}" + separator + "{seed}" + ending
