"""Pairs the samples of a base model with those of its few-step student, so that they can be compared prompt by prompt.

The two folders, the "sides", may come from different tools, which name their files differently. The entry point,
`joint_table`, finds the partners, and gives them the same id and matching seeds. For example, it pairs the base's
a_red_fox-0.png with "student_A red fox_seed0.png", in three steps:

1. It groups the samples of each side by their prompt.
2. It pairs the groups. Each group has several keys, such as its prompt's text and its file's name (see Key). The keys
   are tried from the most reliable to the least, and two groups become a pair if they share a key with no other group.
3. It gives the samples of both groups the base's id.

A Sample has a `file`, a `seed` and the `id` of its prompt, and its `why` says how these were found. A prompt is "known"
if a manifest, the benchmark suite or the user's pattern of names (--names) states it. Otherwise the sample
`is_guessed`, and `read_names` (name_labels.py) guesses from the file's name. That `reading` has a Label for each file,
with its prompt, its seed, and keys such as "aredfox" for the name without its seed.
"""

from collections import Counter
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from itertools import chain

from pdmd.errors import listed

from ..manifest import MANIFEST, NAME, NO_SEED, PAIRED, Sample, grouped
from .file_names import TextIndex, compact, counting_order, name_of, words
from .name_labels import Label, NameLabels, read_names

UNCOUNTABLE = "the numbers of the files only count them, so they do not say which ones one side lacks"
#: The ways of pairing that a comparison mentions, as phrases that follow "by".
WITHOUT_ADDED = "name without what one side adds"
CUT = "the beginning of a name that was cut"
IN_ORDER = "their order, since their numbers only count them"
TWINS = "the order of names that differ only in case or punctuation"
WITHOUT_FOLDERS = "name without the folders that only one side has"


class Key(Enum):
    """What two groups may have in common, the most reliable first.

    The examples are for the file pets/cats/student_Red-Fox_seed3.png. A key without an example needs a known prompt.
    """

    ID_AND_PROMPT = auto()
    PROMPT = auto()  # its text, without case and punctuation
    ID = auto()  # the prompt's id, or else the name without its seed: "pets/cats/student_Red-Fox"
    SPELLING = auto()  # "pets/cats/student Red Fox"
    PATH = auto()  # "petscatsstudentredfox"
    NAME_IN_FOLDER = auto()  # that, and "catsstudentredfox"
    NAME = auto()  # those two, and "studentredfox". So cats/fox.png fits fox.png, and also cats_fox.png
    # The last three again, without the words that only one side adds to all its names, here "student"
    SHORT_PATH = auto()
    SHORT_NAME_IN_FOLDER = auto()
    SHORT_NAME = auto()


SHORT_KEYS = (Key.SHORT_PATH, Key.SHORT_NAME_IN_FOLDER, Key.SHORT_NAME)
WHOLE_KEYS = tuple(key for key in Key if key not in SHORT_KEYS)


@dataclass(frozen=True, eq=False)
class PromptGroup:
    """The samples of one prompt, on one side of a comparison.

    id     the prompt's id. If no prompt is known, it is the file's name, without the seed if there are several samples
    seeds  the seed of each sample; None where nothing states the seed
    keys   for each Key, the texts by which the group can be paired. An empty text fits nothing
    """

    id: str
    samples: Sequence[Sample]
    seeds: Sequence[int | None]
    keys: Mapping[Key, set[str]] = field(default_factory=dict)


Pair = tuple[PromptGroup, PromptGroup]  # the base's group and the student's


@dataclass(frozen=True)
class JointTable:
    """The samples of two folders, relabelled so that partners have the same id, and seeds that can be compared.

    sides           the base's samples and the student's samples
    pairs           the groups that belong together, each as (base, student), in the base's order
    alone           the base's and the student's groups that have no partner
    readings        lines of text that tell the user what was assumed about the names
    doubts          the lines among them that question the pairs
    is_uncountable  whether there are no pairs because the names are mere running numbers, and one side has fewer files.
                    Nothing then says which files it lacks
    """

    sides: tuple[Sequence[Sample], Sequence[Sample]]
    pairs: Sequence[Pair]
    alone: tuple[Sequence[PromptGroup], Sequence[PromptGroup]]
    readings: Sequence[str] = ()
    doubts: Sequence[str] = ()
    is_uncountable: bool = False

    @property
    def paired_files(self) -> int:
        """Return the number of pairs of files.

        A file's partner has the same prompt and seed. If the sides were sampled from different seeds, any two files of
        a prompt make a pair.
        """
        base = grouped(self.sides[0], lambda sample: sample.id)
        student = grouped(self.sides[1], lambda sample: sample.id)
        ids_without_common_seed = set(without_common_seed(*self.sides))
        count = 0
        for id in base.keys() & student.keys():
            base_seeds = {sample.seed for sample in base[id]}
            student_seeds = {sample.seed for sample in student[id]}
            if id in ids_without_common_seed:
                count += min(len(base_seeds), len(student_seeds))
            else:
                count += len(base_seeds & student_seeds)
        return count


def joint_table(base: Sequence[Sample], student: Sequence[Sample]) -> JointTable:
    """Pair the samples of two folders. Each folder has been matched to its prompts separately before.

    Groups are usually paired by their keys. If the names are mere running numbers (`reading.by_order`), they are paired
    in order instead, provided that both sides have equally many.
    """
    # 1. Group the samples of each side by their prompt.
    files = [sample.file for sample in base], [sample.file for sample in student]
    known = _known_texts(base), _known_texts(student)
    has_seeds = _has_several_files_per_prompt(base) or _has_several_files_per_prompt(student)
    reading = read_names(files, known, grouped=has_seeds)
    base_groups = _prompt_groups(base, reading.labels[0], reading)
    student_groups = _prompt_groups(student, reading.labels[1], reading)

    # 2. Pair the groups. `pairs` maps each pair to a phrase that says how it was found.
    if not reading.by_order:
        pairs = _pair_by_keys(base_groups, student_groups) or _pair_without_folders(base_groups, student_groups)
        pairs |= _pair_twins(base_groups, student_groups, pairs)
    elif len(base_groups) == len(student_groups):
        pairs = dict.fromkeys(
            zip(_in_counting_order(base_groups), _in_counting_order(student_groups), strict=True), IN_ORDER
        )
    else:
        return replace(_joined((base, student), [], (base_groups, student_groups), [UNCOUNTABLE]), is_uncountable=True)

    partner_of = dict(pairs.keys())  # the student's group for each of the base's groups
    in_base_order = [(group, partner_of[group]) for group in base_groups if group in partner_of]
    paired = {*partner_of, *partner_of.values()}
    only_base = [group for group in base_groups if group not in paired]
    only_student = [group for group in student_groups if group not in paired]

    # 3. Relabel the samples, and tell the user what was assumed.
    was_guessed = not reading.by_order and any(sample.is_guessed for sample in (*base, *student))
    lines = [*_example_lines(pairs), reading.line if was_guessed else "", _why_no_partner(only_base, only_student)]
    table = _joined((base, student), in_base_order, (only_base, only_student), [line for line in lines if line])
    return replace(table, doubts=[reading.line] if was_guessed and reading.is_unclear else [])


# Step 1: the groups


def _prompt_groups(
    samples: Sequence[Sample], labels: Sequence[Label], reading: NameLabels, keep_ids: bool = True
) -> list[PromptGroup]:
    """Group the samples by their id if their prompt is known, and otherwise by the `labels` of their names.

    The files cat_0.png and cat_1.png make the group "cat". But if a group's samples already share an id that no other
    sample has, the group keeps that id. With `keep_ids` false, only a group of a single sample does.
    """
    label_of = dict(zip(samples, labels, strict=True))

    def prompt_of(sample: Sample) -> tuple[bool, str]:
        if sample.is_guessed:
            return True, label_of[sample].prompt or sample.file
        return False, sample.id

    files_with_id = Counter(sample.id for sample in samples)
    groups = []
    for (is_guessed, prompt), members in grouped(samples, prompt_of).items():
        first = members[0]
        owns_its_id = all(sample.id == first.id for sample in members) and files_with_id[first.id] == len(members)
        id = first.id if owns_its_id and (keep_ids or len(members) == 1) else prompt
        if is_guessed:
            seeds = [label_of[sample].seed for sample in members]
            keys = _keys_of_guessed_prompt(first, label_of[first])
        else:
            seeds = _stated_seeds(members)
            keys = _keys_of_known_prompt(first, label_of[first], reading)
        groups.append(PromptGroup(id, members, seeds, keys))
    return groups


def _keys_of_guessed_prompt(sample: Sample, label: Label) -> dict[Key, set[str]]:
    """Return the keys of a group that is known only by its file names. `sample` is its first sample."""
    # In the round of cut keys, "a cat" would fit "a cat sleeps". An exact spelling must not, so it ends in a newline or
    # in the file's extension.
    spelling = f"{label.prompt}\n" if label.prompt else sample.file
    spellings = {Key.ID: {spelling}, Key.SPELLING: {spelling.replace("_", " ").replace("-", " ")}}
    return {key: set[str]() for key in Key} | spellings | _keys_of_name(label)


def _keys_of_known_prompt(sample: Sample, label: Label, reading: NameLabels) -> dict[Key, set[str]]:
    """Return the keys of a group whose id, and perhaps whose text, a manifest, a suite or a pattern states."""
    prompt = compact(words(sample.prompt))
    keys = {key: set[str]() for key in Key}
    keys[Key.ID_AND_PROMPT] = {f"{sample.id}\n{prompt}" if prompt else ""}
    keys[Key.PROMPT] = {prompt}
    keys[Key.ID] = {sample.id}
    if not sample.by_pattern:  # the user's pattern says how to read the name, so the guessed label is not used
        keys |= _keys_of_name(label)
    # The id and the text count as names too, so that a folder with a manifest can be paired with one without.
    for text in _known_texts([sample]):
        for key in Key.PATH, Key.NAME_IN_FOLDER, Key.NAME:
            keys[key].add(compact(words(text)))
        for key in SHORT_KEYS:
            keys[key].add(reading.short_texts[text])
    return keys


def _keys_of_name(label: Label) -> dict[Key, set[str]]:
    """Return the keys that come from a file's name. Each looser key includes the texts of the stricter keys."""
    path, name_in_folder, name = label.keys
    short_path, short_name_in_folder, short_name = label.short_keys
    return {
        Key.PATH: {path},
        Key.NAME_IN_FOLDER: {path, name_in_folder},
        Key.NAME: {path, name_in_folder, name},
        Key.SHORT_PATH: {short_path},
        Key.SHORT_NAME_IN_FOLDER: {short_path, short_name_in_folder},
        Key.SHORT_NAME: {short_path, short_name_in_folder, short_name},
    }


def _known_texts(samples: Sequence[Sample]) -> set[str]:
    """Return the ids and prompts that a manifest, a suite or a pattern states for these samples."""
    texts = set()
    for sample in samples:
        if not sample.is_guessed:
            texts |= {sample.id, sample.prompt}
    return texts - {""}


def _stated_seeds(samples: Sequence[Sample]) -> list[int | None]:
    """Return the seeds of a known prompt's samples, with None where nothing states a seed.

    ComfyUI's running number, as in cat_00001_, does not count as a seed.
    """
    have_counters = all(name_of(sample.file).ends_in_counter and not sample.by_pattern for sample in samples)
    seeds = []
    for sample in samples:
        is_stated = sample.why == MANIFEST or (sample.states_seed and not have_counters)
        seeds.append(sample.seed if is_stated else None)
    return seeds


def _groups_by_id(samples: Sequence[Sample]) -> dict[str, PromptGroup]:
    """Group the samples by the ids that they have. These groups have no keys."""
    groups = {}
    for id, members in grouped(samples, lambda sample: sample.id).items():
        groups[id] = PromptGroup(id, members, [sample.seed if sample.states_seed else None for sample in members])
    return groups


def _has_several_files_per_prompt(samples: Sequence[Sample]) -> bool:
    """Return whether a folder has several files for a prompt that is known only from the file names."""
    files = {(sample.id, sample.file) for sample in samples if sample.is_guessed}
    return len({id for id, _ in files}) < len(files)


# Step 2: the pairs. Each pair maps to the phrase that tells the user how it was found, which is usually empty.


def _pair_by_keys(base: Sequence[PromptGroup], student: Sequence[PromptGroup]) -> dict[Pair, str]:
    """Pair the groups that fit only each other, in three rounds: by whole keys, by short keys, and by cut keys.

    Some tools cut a long prompt to fit it into a file name. A cut key fits any key that begins with it.
    """
    pairs: dict[Pair, str] = {}
    paired: set[PromptGroup] = set()
    rounds = (WHOLE_KEYS, False, ""), (SHORT_KEYS, False, WITHOUT_ADDED), (tuple(Key), True, CUT)
    for keys, cut, mention in rounds:
        if cut:  # drop the paired groups, or a cut key would seem ambiguous because it also begins their keys
            base = [group for group in base if group not in paired]
            student = [group for group in student if group not in paired]
        for key in keys:
            if paired.issuperset(base) or paired.issuperset(student):
                return pairs
            for pair in _exclusive_pairs(base, student, key, cut):
                if paired.isdisjoint(pair):
                    pairs[pair] = mention
                    paired.update(pair)
    return pairs


def _exclusive_pairs(base: Sequence[PromptGroup], student: Sequence[PromptGroup], key: Key, cut: bool) -> list[Pair]:
    """Return the pairs of groups that fit each other by this key, and fit no other group."""
    fitting = _fitting(base, student, key, cut)
    fitting += [(base_group, student_group) for student_group, base_group in _fitting(student, base, key, cut)]
    fitting = list(dict.fromkeys(fitting))
    partner_counts = Counter(chain.from_iterable(fitting))
    return [pair for pair in fitting if partner_counts[pair[0]] == partner_counts[pair[1]] == 1]


def _fitting(groups: Sequence[PromptGroup], others: Sequence[PromptGroup], key: Key, cut: bool = False) -> list[Pair]:
    """Return each group together with each of the `others` that has the same text for this key, in linear time.

    With `cut`, the group's text has to be the beginning of the other group's text instead.
    """
    entries = []
    for other in others:
        entries += [(text, other) for text in other.keys[key]]
    index = TextIndex(entries)
    look_up = index.starting_with if cut else index.equal_to
    pairs = []
    for group in groups:
        for text in sorted(group.keys[key]):
            pairs += [(group, other) for other in look_up(text)]
    return list(dict.fromkeys(pairs))


def _pair_twins(base: Sequence[PromptGroup], student: Sequence[PromptGroup], pairs: dict[Pair, str]) -> dict[Pair, str]:
    """Pair twins, which are prompts that differ only in case or punctuation, such as "a cat" and "A cat!".

    Usually their exact spelling has paired them already, and they are in `pairs`. That fails if one side adds words to
    its names, as in "student_a cat". The short keys drop these words, but are the same for all twins. So if both sides
    have equally many twins of a name, these are paired in order.
    """
    paired = set(chain.from_iterable(pairs))
    twin_pairs: dict[Pair, str] = {}
    for key in SHORT_KEYS:
        student_twins = _unpaired_twins(student, paired, key)
        for texts, twins in _unpaired_twins(base, paired, key).items():
            partners = student_twins.get(texts, [])
            if len(twins) == len(partners):
                twin_pairs |= dict.fromkeys(zip(twins, partners, strict=True), TWINS)
                paired.update(twins, partners)
    return twin_pairs


def _unpaired_twins(
    groups: Sequence[PromptGroup], paired: Set[PromptGroup], key: Key
) -> dict[frozenset[str], list[PromptGroup]]:
    """Return each set of twins without those that are `paired`, by the texts that the twins share for this key.

    Twins are sorted by the length of their spelling, and then alphabetically. That order is the same on both sides,
    even if one side adds words to all its names.
    """
    twins = {}
    guessed = [group for group in groups if group.samples[0].is_guessed]
    for texts, alike in grouped(guessed, lambda group: frozenset(group.keys[key])).items():
        is_one_name = all(texts) and all(group.keys[Key.PATH] == alike[0].keys[Key.PATH] for group in alike)
        if is_one_name and len({name_of(group.samples[0].file).written for group in alike}) == len(alike):
            spellings = {group: min(group.keys[Key.SPELLING]) for group in alike if group not in paired}
            twins[texts] = sorted(spellings, key=lambda group: (len(spellings[group]), spellings[group]))
    return twins


def _pair_without_folders(base: Sequence[PromptGroup], student: Sequence[PromptGroup]) -> dict[Pair, str]:
    """Pair groups that were read by a pattern, if only one side sorts its files into folders: "spatial/12" with "12".

    A prompt that is in several folders gets no partner.
    """
    by_pattern = all(group.samples[0].by_pattern for group in (*base, *student))
    base_has_folders = any("/" in group.id for group in base)
    student_has_folders = any("/" in group.id for group in student)
    if not by_pattern or base_has_folders == student_has_folders:
        return {}

    def prompt_of(group: PromptGroup) -> str:
        return compact(words(group.id.rpartition("/")[2]))

    pairs = {}
    student_groups = grouped(student, prompt_of)
    for prompt, groups in grouped(base, prompt_of).items():
        partners = student_groups.get(prompt, [])
        if len(groups) == len(partners) == 1:
            pairs[groups[0], partners[0]] = WITHOUT_FOLDERS
    return pairs


def _in_counting_order(groups: Sequence[PromptGroup]) -> list[PromptGroup]:
    """Sort groups whose names differ only in a running number or a time by that number."""
    return sorted(groups, key=lambda group: min(map(counting_order, group.keys[Key.PATH])))


def _example_lines(pairs: dict[Pair, str]) -> list[str]:
    """Return a line with a count and an example for each way of pairing that deserves a mention."""
    lines = []
    for mention, mentioned in grouped(pairs, lambda pair: pairs[pair]).items():
        if mention:
            base, student = mentioned[0]
            lines.append(f"{len(mentioned)} by {mention}, such as {base.samples[0].file} and {student.samples[0].file}")
    return lines


def _why_no_partner(base: Sequence[PromptGroup], student: Sequence[PromptGroup]) -> str:
    """Return a line about the first of these unpaired groups whose name fits several groups, or else ""."""
    for groups, others in (base, student), (student, base):
        for group, pairs in grouped(_fitting(groups, others, Key.NAME), lambda pair: pair[0]).items():
            if len(pairs) > 1:
                files = listed([other.samples[0].file for _, other in pairs])
                return f"{group.samples[0].file} has no partner, since its name fits several files: {files}"
    return ""


# Step 3: the same ids and seeds


def _joined(
    sides: Sequence[Sequence[Sample]],
    pairs: Sequence[Pair],
    alone: Sequence[Sequence[PromptGroup]],
    readings: Sequence[str] = (),
) -> JointTable:
    """Return the joint table for these pairs of groups, and for each side's groups that are `alone`.

    Both groups of a pair get the base's id. If an unpaired group's id is taken, it gets its side's name, as in "cat
    (student)".
    """
    base_table: dict[Sample, Sample] = {}
    student_table: dict[Sample, Sample] = {}
    for base, student in pairs:
        base_table |= _relabelled(base, base.id, student.seeds)
        student_table |= _relabelled(student, base.id, base.seeds)
    taken_ids = {base.id for base, _ in pairs}
    for table, groups, side in (base_table, alone[0], "base"), (student_table, alone[1], "student"):
        for group in groups:
            table |= _relabelled(group, f"{group.id} ({side})" if group.id in taken_ids else group.id)
        taken_ids |= {group.id for group in groups}
    joined = [base_table[sample] for sample in sides[0]], [student_table[sample] for sample in sides[1]]
    return JointTable(joined, pairs, (alone[0], alone[1]), readings)


def _relabelled(group: PromptGroup, id: str, partner_seeds: Sequence[int | None] = ()) -> dict[Sample, Sample]:
    """Map each sample of a group to a copy with the new `id`, and a seed that can be compared with the partner's."""
    seeds = _comparable_seeds(group.seeds, partner_seeds)
    table = {}
    for sample, seed, stated_seed in zip(group.samples, seeds, group.seeds, strict=False):  # spare seeds are dropped
        why = sample.why
        if sample.is_guessed:
            why = PAIRED + NO_SEED if stated_seed is None else PAIRED
        table[sample] = replace(sample, id=id, seed=seed or 0, why=why)  # `or 0` is only for the type checker
    return table


def _comparable_seeds(seeds: Sequence[int | None], partner_seeds: Sequence[int | None]) -> list[int | None]:
    """Return a seed for each sample of a group. The list may be longer than needed, and never contains None.

    `seeds` are the group's own, with None where none is stated. The aim is that partners get the same seeds:

        seeds               partner_seeds  the samples get
        [7, 8]              any            7, 8     stated seeds stay
        [None, None, None]  [7, 8]         7, 8, 0  the partner's seeds, and then the smallest unused numbers
        [7, None]           [None, 8]      0, 1     neither states all its seeds, so both count from 0
    """
    if None not in seeds:
        return list(seeds)
    borrowed = [] if None in partner_seeds else list(partner_seeds)
    taken = set(borrowed)
    return borrowed + [seed for seed in range(len(seeds) + len(borrowed)) if seed not in taken]


# Other entry points: for saved results, and for a single folder


def paired_before(base: Sequence[Sample], student: Sequence[Sample]) -> JointTable | None:
    """Return the joint table of two saved results by their ids alone, or None if their names have to be read again.

    This is for results whose prompts are known only from the file names. An earlier comparison, with each other or with
    a third result, may have given them matching ids already. Whether it has is judged by how many prompts of the
    smaller result find a partner by their id:

    - If both results were paired before, more than half must find one.
    - If only one result was, all must.
    """
    was_paired = [_was_paired(base), _was_paired(student)]
    if not any(was_paired) or not all(sample.is_guessed for sample in (*base, *student)):
        return None
    base_groups, student_groups = _groups_by_id(base), _groups_by_id(student)
    pairs = [(group, student_groups[key]) for key, group in base_groups.items() if key in student_groups]
    smaller = min(len(base_groups), len(student_groups))
    needed = smaller // 2 + 1 if all(was_paired) else smaller
    if not pairs or len(pairs) < needed:
        return None
    only_base = [group for key, group in base_groups.items() if key not in student_groups]
    only_student = [group for key, group in student_groups.items() if key not in base_groups]
    return _joined((base, student), pairs, (only_base, only_student))


def _was_paired(samples: Sequence[Sample]) -> bool:
    return all(sample.why.startswith(PAIRED) for sample in samples)


def without_common_seed(base: Sequence[Sample], student: Sequence[Sample]) -> list[str]:
    """Return the ids of the prompts for which the two sides have no seed in common.

    This detects sides that were sampled from different seeds. So the list is empty unless more than half of the prompts
    that both sides have are affected.
    """
    common_ids = {sample.id for sample in base} & {sample.id for sample in student}
    common_samples = {(sample.id, sample.seed) for sample in base} & {(sample.id, sample.seed) for sample in student}
    disjoint = sorted(common_ids - {id for id, _ in common_samples})
    return disjoint if 2 * len(disjoint) > len(common_ids) else []


def table_from_names(samples: Sequence[Sample], max_samples: int = 1, other_files: Sequence[str] = ()) -> list[Sample]:
    """Return the samples of one folder, in the same order, with the ids and seeds that their file names give them.

    Samples whose prompt is known stay as they are. `other_files` are those of the folder to compare with, which help to
    tell Unix times from seeds.

    A folder with only cat_0 and cat_1 probably has two seeds of one prompt. So a folder of up to `max_samples` files is
    read a second time, with the last number as the seed. That reading counts if it leaves a single prompt.
    """
    files = [sample.file for sample in samples]
    reading = read_names([files], other_files=other_files)
    if len(samples) <= max_samples:
        grouped_reading = read_names([files], grouped=True, other_files=other_files)
        if len({label.prompt for label in grouped_reading.labels[0]}) == 1:
            reading = grouped_reading
    table = {}
    for group in _prompt_groups(samples, reading.labels[0], reading, keep_ids=False):
        for position, (sample, seed) in enumerate(zip(group.samples, group.seeds, strict=True)):
            if not sample.is_guessed:
                table[sample] = sample
            elif seed is None:
                table[sample] = replace(sample, id=group.id, seed=position, why=NAME + NO_SEED)
            else:
                table[sample] = replace(sample, id=group.id, seed=seed, why=NAME)
    return [table[sample] for sample in samples]
