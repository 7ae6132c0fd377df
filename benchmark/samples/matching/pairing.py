"""Builds the table of samples, which says which file belongs to which prompt and seed. A result keeps it in items.csv.

For example, `joint_table` pairs the base's a_red_fox-0.png with the student's "A red fox_seed0.png", in three steps:

1. The samples of each side are grouped into units. A unit is one prompt with its samples.
2. Units are paired by what they have in common, such as their prompt's text or their file's name.
3. The samples of each pair of units get the same id, and seeds that can be compared.

If no manifest, pattern or suite tells a sample's prompt, the prompt and the seed are guessed from the file's name.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence, Set
from dataclasses import dataclass, replace
from itertools import chain

from ..manifest import MANIFEST, NAME, NO_SEED, PAIRED, Sample, grouped
from .file_names import compact, counting_order, listed, name_of, words
from .name_labels import Label
from .name_rule import NameLabels, read_names
from .name_sides import DEPTHS
from .text_index import TextIndex

#: WAYS lists what two units may have in common, the most reliable first. For the file pets/cats/student_Red-Fox.png:
#:
#:   "id", "prompt"  a known prompt's id and text. If the prompt is unknown, the "id" is the name without its seed
#:   "spelling"      the name with its case and punctuation, but with spaces for "_" and "-"
#:   NAMES           the name with all its folders (pets/cats), with the nearest (cats), and with none. They ignore case
#:                   and punctuation
#:   SHORT_NAMES     the same three without the words that one side adds to all its names, here "student"
#:
#: WHOLE_WAYS are those that leave out no words.
NAMES = ("path", "name in its folder", "name")
SHORT_NAMES = tuple(f"short {way}" for way in NAMES)
WHOLE_WAYS = ("id and prompt", "prompt", "id", "spelling", *NAMES)
WAYS = (*WHOLE_WAYS, *SHORT_NAMES)
#: Ways of pairing that a comparison mentions, as phrases that follow "by".
WITHOUT_ADDED, CUT, IN_ORDER = (
    "name without what one side adds",
    "the beginning of a name that was cut",
    "their order, since their numbers only count them",
)
TWINS = "the order of names that differ only in case or punctuation"
WITHOUT_FOLDERS = "name without the folders that only one side has"
UNCOUNTABLE = "the numbers of the files only count them, so they do not say which ones one side lacks"


@dataclass(frozen=True, eq=False)
class Unit:
    """One prompt with its samples, on one side of a comparison.

    id     the prompt's id. If no prompt is known, it is the file's name, without the seed if there are several samples
    seeds  the seed of each sample; None where nothing states the seed
    keys   for each of WAYS, the texts by which the unit can be paired in that way
    """

    id: str
    samples: Sequence[Sample]
    seeds: Sequence[int | None]
    keys: dict[str, set[str]]


Pair = tuple[Unit, Unit]


@dataclass(frozen=True)
class JointTable:
    """The samples of two folders, relabelled so that partners have the same id, and seeds that can be compared.

    sides           the base's samples and the student's samples
    pairs           the units that belong together, each as (base, student), in the base's order
    alone           the base's and the student's units that have no partner
    readings        lines of text that tell the user what was assumed about the names
    doubts          the lines among them that question the pairs
    is_uncountable  whether there are no pairs because the names are mere running numbers, and one side has fewer files.
                    Nothing then says which files it lacks
    """

    sides: tuple[Sequence[Sample], Sequence[Sample]]
    pairs: Sequence[Pair]
    alone: tuple[Sequence[Unit], Sequence[Unit]]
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


def table_from_names(samples: Sequence[Sample], max_samples: int = 1, others: Sequence[str] = ()) -> list[Sample]:
    """Return the samples of one folder, in the same order, with the ids and seeds that their file names give them.

    Samples whose prompt is known stay as they are. `others` are the files of the folder to compare with, which help to
    tell Unix times from seeds.

    A folder with only cat_0 and cat_1 probably has two seeds of one prompt. So a folder of up to `max_samples` files is
    read a second time, with the last number as the seed. That reading counts if it leaves a single prompt.
    """
    files = [sample.file for sample in samples]
    reading = read_names([files], others=others)
    if len(samples) <= max_samples:
        grouped_reading = read_names([files], grouped=True, others=others)
        if len({label.prompt for label in grouped_reading.labels[0]}) == 1:
            reading = grouped_reading
    table = {}
    for unit in _units(samples, reading.labels[0], reading, keep_ids=False):
        for position, (sample, seed) in enumerate(zip(unit.samples, unit.seeds, strict=True)):
            if not sample.only_named:
                table[sample] = sample
            elif seed is None:
                table[sample] = replace(sample, id=unit.id, seed=position, why=NAME + NO_SEED)
            else:
                table[sample] = replace(sample, id=unit.id, seed=seed, why=NAME)
    return [table[sample] for sample in samples]


def joint_table(base: Sequence[Sample], student: Sequence[Sample]) -> JointTable:
    """Pair the samples of two folders. Each folder has been matched to its prompts separately before.

    Units are usually paired by their keys. If the names are mere running numbers (`reading.by_order`), they are paired
    in order instead, provided that both sides have equally many.
    """
    files = [sample.file for sample in base], [sample.file for sample in student]
    known = _known_texts(base), _known_texts(student)
    has_groups = _has_several_files_per_prompt(base) or _has_several_files_per_prompt(student)
    reading = read_names(files, known, grouped=has_groups)
    base_units = _units(base, reading.labels[0], reading)
    student_units = _units(student, reading.labels[1], reading)

    if not reading.by_order:
        pairs = _pair_by_keys(base_units, student_units) or _pair_without_folders(base_units, student_units)
        pairs |= _pair_twins(base_units, student_units, pairs)
    elif len(base_units) == len(student_units):
        pairs = dict.fromkeys(zip(_in_order(base_units), _in_order(student_units), strict=True), IN_ORDER)
    else:
        return replace(_joined((base, student), [], (base_units, student_units), [UNCOUNTABLE]), is_uncountable=True)

    partner = dict(pairs.keys())  # the student's unit, by the base's unit
    in_base_order = [(unit, partner[unit]) for unit in base_units if unit in partner]
    paired = {*partner, *partner.values()}
    only_base = [unit for unit in base_units if unit not in paired]
    only_student = [unit for unit in student_units if unit not in paired]

    was_guessed = not reading.by_order and any(sample.only_named for sample in (*base, *student))
    lines = [*_example_lines(pairs), reading.line if was_guessed else "", _why_no_partner(only_base, only_student)]
    table = _joined((base, student), in_base_order, (only_base, only_student), [line for line in lines if line])
    return replace(table, doubts=[reading.line] if was_guessed and reading.is_unclear else [])


def paired_before(base: Sequence[Sample], student: Sequence[Sample]) -> JointTable | None:
    """Return the joint table of two saved results by their ids alone, or None if their names have to be read again.

    This is for results whose prompts are known only from the file names. An earlier comparison, with each other or with
    a third result, may have given them matching ids already. Whether it has is judged by how many prompts of the
    smaller result find a partner by their id:

    - If both results were paired before, more than half must find one.
    - If only one result was, all must.
    """
    was_paired = [_was_paired(base), _was_paired(student)]
    if not any(was_paired) or not all(sample.only_named for sample in (*base, *student)):
        return None
    base_units, student_units = _units_by_id(base), _units_by_id(student)
    pairs = [(unit, student_units[key]) for key, unit in base_units.items() if key in student_units]
    smaller = min(len(base_units), len(student_units))
    needed = smaller // 2 + 1 if all(was_paired) else smaller
    if not pairs or len(pairs) < needed:
        return None
    only_base = [unit for key, unit in base_units.items() if key not in student_units]
    only_student = [unit for key, unit in student_units.items() if key not in base_units]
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


# From samples to units


def _known_texts(samples: Sequence[Sample]) -> set[str]:
    """Return the ids and prompts that a manifest, a suite or a pattern states for these samples."""
    texts = set()
    for sample in samples:
        texts.update(_stated_texts(sample.id, sample))
    return texts


def _stated_texts(id: str, sample: Sample) -> list[str]:
    """Return the id and the sample's prompt, where they are not empty. A sample known only by its name has neither."""
    if sample.only_named:
        return []
    return [text for text in (id, sample.prompt) if text]


def _has_several_files_per_prompt(samples: Sequence[Sample]) -> bool:
    """Return whether a folder has several files for a prompt that is known only from the file names."""
    files = {(sample.id, sample.file) for sample in samples if sample.only_named}
    return len({id for id, _ in files}) < len(files)


def _units(
    samples: Sequence[Sample], labels: Sequence[Label], reading: NameLabels, keep_ids: bool = True
) -> list[Unit]:
    """Group the samples into units: by their id if their prompt is known, and otherwise by the label of their name.

    A unit's id is usually the text by which its samples were grouped, such as "cat" for cat_0.png and cat_1.png. But if
    the samples already share an id that no other sample has, the unit keeps that id. With `keep_ids` false, only a unit
    of a single sample may keep its id.
    """
    label_of = dict(zip(samples, labels, strict=True))

    def prompt_of(sample: Sample) -> tuple[bool, str]:
        """Return whether the prompt is only guessed from the name, and the text by which the sample is grouped."""
        if sample.only_named:
            return True, label_of[sample].prompt or sample.file
        return False, sample.id

    files_with_id = Counter(sample.id for sample in samples)
    units = []
    for (only_named, prompt), group in grouped(samples, prompt_of).items():
        share_one_id = len({sample.id for sample in group}) == 1
        no_other_has_id = files_with_id[group[0].id] == len(group)
        keeps_id = share_one_id and no_other_has_id and (keep_ids or len(group) == 1)
        id = group[0].id if keeps_id else prompt
        seeds = [label_of[sample].seed for sample in group] if only_named else _stated_seeds(group)
        units.append(Unit(id, group, seeds, _keys(id, group[0], label_of[group[0]], reading)))
    return units


def _units_by_id(samples: Sequence[Sample]) -> dict[str, Unit]:
    """Group the samples into units by the ids that they have. These units have no keys."""
    units = {}
    for id, group in grouped(samples, lambda sample: sample.id).items():
        units[id] = Unit(id, group, [sample.seed if sample.states_seed else None for sample in group], {})
    return units


def _stated_seeds(samples: Sequence[Sample]) -> list[int | None]:
    """Return the seeds of a known prompt's samples, with None where nothing states a seed.

    ComfyUI's running number, as in cat_00001_, does not count as a seed.
    """
    have_counters = all(name_of(sample.file).counted and not sample.by_pattern for sample in samples)
    seeds = []
    for sample in samples:
        is_stated = sample.why == MANIFEST or (sample.states_seed and not have_counters)
        seeds.append(sample.seed if is_stated else None)
    return seeds


def _keys(id: str, sample: Sample, label: Label, reading: NameLabels) -> dict[str, set[str]]:
    """Return a unit's keys for each of WAYS, from its first `sample` and that sample's `label`.

    An empty key fits nothing. A stated id or prompt also counts as a name, so that a folder with a manifest can be
    paired with a folder without one.
    """
    prompt = compact(words(sample.prompt))
    keys = {"id and prompt": {f"{id}\n{prompt}" if prompt else ""}, "prompt": {prompt}}
    if sample.only_named:
        # `_pair_by_keys` also pairs a key with a longer key that begins with it, in case a tool has cut the name. A
        # final newline, or the file's extension, keeps this key from being the beginning of another.
        spelling = f"{label.prompt}\n" if label.prompt else sample.file
        keys["id"] = {spelling}
        keys["spelling"] = {spelling.replace("_", " ").replace("-", " ")}
    else:
        keys["id"] = {id}
        keys["spelling"] = set()
    stated = _stated_texts(id, sample)
    for level in range(len(DEPTHS)):
        # A label has three keys: with all folders, with the nearest, and with none. The first of the NAMES gets the
        # first key, the second gets two, and the third all three. So at the last level, cats/fox.png has "fox", but can
        # still fit cats_fox.png. If the user has given a pattern, the label is a mere guess, and contributes no keys.
        key_count = 0 if sample.by_pattern else level + 1
        keys[NAMES[level]] = {*label.keys[:key_count], *(compact(words(text)) for text in stated)}
        keys[SHORT_NAMES[level]] = {*label.short_keys[:key_count], *(reading.short_texts[text] for text in stated)}
    return keys


# From units to pairs


def _pair_by_keys(base: Sequence[Unit], student: Sequence[Unit]) -> dict[Pair, str]:
    """Pair the units that fit only each other, in three rounds: by whole keys, by short names, and by cut keys.

    Some tools cut a long prompt to fit it into a file name. A cut key fits any key that begins with it.

    Each pair maps to the phrase that tells the user how it was paired. The phrase is empty if that needs no mention.
    """
    pairs: dict[Pair, str] = {}
    paired: set[Unit] = set()
    rounds = (WHOLE_WAYS, False, ""), (SHORT_NAMES, False, WITHOUT_ADDED), (WAYS, True, CUT)
    for ways, cut, mention in rounds:
        if cut:  # drop the paired units, or a cut key would seem ambiguous because it also begins their keys
            base = [unit for unit in base if unit not in paired]
            student = [unit for unit in student if unit not in paired]
        for way in ways:
            if paired.issuperset(base) or paired.issuperset(student):
                return pairs
            for pair in _exclusive_pairs(base, student, way, cut):
                if paired.isdisjoint(pair):
                    pairs[pair] = mention
                    paired.update(pair)
    return pairs


def _exclusive_pairs(base: Sequence[Unit], student: Sequence[Unit], way: str, cut: bool) -> list[Pair]:
    """Return the pairs of units that fit each other in this way, and fit no other unit."""
    fitting = _fitting(base, student, way, cut)
    fitting += [(base_unit, student_unit) for student_unit, base_unit in _fitting(student, base, way, cut)]
    fitting = list(dict.fromkeys(fitting))
    partner_counts = Counter(chain.from_iterable(fitting))
    return [pair for pair in fitting if partner_counts[pair[0]] == partner_counts[pair[1]] == 1]


def _pair_twins(base: Sequence[Unit], student: Sequence[Unit], pairs: dict[Pair, str]) -> dict[Pair, str]:
    """Pair twins, which are prompts that differ only in case or punctuation, such as "a cat" and "A cat!".

    Usually their exact spelling has paired them already, and they are in `pairs`. That fails if one side adds words to
    its names, as in "student_a cat". The short names drop these words, but are the same for all twins. So if both sides
    have equally many twins of a name, these are paired in order.
    """
    paired = set(chain.from_iterable(pairs))
    twin_pairs: dict[Pair, str] = {}
    for way in SHORT_NAMES:
        base_twins, student_twins = _twins(base, paired, way), _twins(student, paired, way)
        for key, twins in base_twins.items():
            partners = student_twins.get(key, [])
            if len(twins) == len(partners):
                twin_pairs |= dict.fromkeys(zip(twins, partners, strict=True), TWINS)
                paired.update(twins, partners)
    return twin_pairs


def _twins(units: Sequence[Unit], paired: Set[Unit], way: str) -> dict[frozenset[str], list[Unit]]:
    """Return the unpaired units, grouped by their keys for this `way`.

    A group only counts if its units are different spellings of one name. Each group is sorted by the length of the
    spelling, and then alphabetically. That order is the same on both sides, even if one adds words to all its names.
    """
    twins = {}
    named = [unit for unit in units if unit.keys["spelling"] and not unit.samples[0].by_pattern]
    for key, group in grouped(named, lambda unit: frozenset(unit.keys[way])).items():
        is_one_name = all(key) and all(unit.keys["path"] == group[0].keys["path"] for unit in group)
        if not is_one_name:
            continue
        written_names = {name_of(unit.samples[0].file).written for unit in group}
        if len(written_names) == len(group):
            spellings = {unit: min(unit.keys["spelling"]) for unit in group if unit not in paired}
            twins[key] = sorted(spellings, key=lambda unit: (len(spellings[unit]), spellings[unit]))
    return twins


def _pair_without_folders(base: Sequence[Unit], student: Sequence[Unit]) -> dict[Pair, str]:
    """Pair units that were read by a pattern, if only one side sorts its files into folders: "spatial/12" with "12".

    A prompt that is in several folders gets no partner.
    """
    by_pattern = all(unit.samples[0].by_pattern for unit in (*base, *student))
    base_has_folders = any("/" in unit.id for unit in base)
    student_has_folders = any("/" in unit.id for unit in student)
    if not by_pattern or base_has_folders == student_has_folders:
        return {}

    def prompt_of(unit: Unit) -> str:
        return compact(words(unit.id.rpartition("/")[2]))

    pairs = {}
    student_units = grouped(student, prompt_of)
    for prompt, units in grouped(base, prompt_of).items():
        partners = student_units.get(prompt, [])
        if len(units) == len(partners) == 1:
            pairs[units[0], partners[0]] = WITHOUT_FOLDERS
    return pairs


def _fitting(units: Sequence[Unit], others: Sequence[Unit], way: str, cut: bool = False) -> list[Pair]:
    """Return all pairs of a unit and one of the `others` that share a key for this way.

    With `cut`, the unit's key has to be the beginning of the other unit's key instead.
    """
    entries = []
    for other in others:
        entries += [(key, other) for key in other.keys[way]]
    index = TextIndex(entries)
    look_up = index.starting_with if cut else index.equal_to
    pairs = []
    for unit in units:
        for key in sorted(unit.keys[way]):
            pairs += [(unit, other) for other in look_up(key)]
    return list(dict.fromkeys(pairs))


def _in_order(units: Sequence[Unit]) -> list[Unit]:
    """Sort units whose names differ only in a running number or a time by that number."""
    return sorted(units, key=lambda unit: min(map(counting_order, unit.keys["path"])))


def _example_lines(pairs: dict[Pair, str]) -> list[str]:
    """Return a line with a count and an example for each way of pairing that deserves a mention."""
    lines = []
    for mention, group in grouped(pairs, lambda pair: pairs[pair]).items():
        if mention:
            base, student = group[0]
            lines.append(f"{len(group)} by {mention}, such as {base.samples[0].file} and {student.samples[0].file}")
    return lines


def _why_no_partner(base: Sequence[Unit], student: Sequence[Unit]) -> str:
    """Return a line about the first of these unpaired units whose name fits several of the other side's, or else ""."""
    for units, others in (base, student), (student, base):
        for unit, pairs in grouped(_fitting(units, others, "name"), lambda pair: pair[0]).items():
            if len(pairs) > 1:
                files = listed([other.samples[0].file for _, other in pairs])
                return f"{unit.samples[0].file} has no partner, since its name fits several files: {files}"
    return ""


# From pairs to the table


def _joined(
    sides: Sequence[Sequence[Sample]],
    pairs: Sequence[Pair],
    alone: Sequence[Sequence[Unit]],
    readings: Sequence[str] = (),
) -> JointTable:
    """Return the joint table for these pairs of units, and for each side's units that are `alone`.

    Both units of a pair get the base's id. If an unpaired unit's id is taken, it gets its side's name, as in "cat
    (student)".
    """
    base_table: dict[Sample, Sample] = {}
    student_table: dict[Sample, Sample] = {}
    for base, student in pairs:
        base_table |= _relabelled(base, base.id, student.seeds)
        student_table |= _relabelled(student, base.id, base.seeds)
    taken_ids = {base.id for base, _ in pairs}
    for table, units, side in (base_table, alone[0], "base"), (student_table, alone[1], "student"):
        for unit in units:
            table |= _relabelled(unit, f"{unit.id} ({side})" if unit.id in taken_ids else unit.id)
        taken_ids |= {unit.id for unit in units}
    joined = [base_table[sample] for sample in sides[0]], [student_table[sample] for sample in sides[1]]
    return JointTable(joined, pairs, (alone[0], alone[1]), readings)


def _relabelled(unit: Unit, id: str, partner_seeds: Sequence[int | None] = ()) -> dict[Sample, Sample]:
    """Map each sample of a unit to a copy that has the new `id`, and a seed that can be compared with the partner's."""
    seeds = _comparable_seeds(unit.seeds, partner_seeds)
    table = {}
    for sample, seed, stated_seed in zip(unit.samples, seeds, unit.seeds, strict=False):  # spare seeds are dropped
        why = sample.why
        if sample.only_named:
            why = PAIRED + NO_SEED if stated_seed is None else PAIRED
        table[sample] = replace(sample, id=id, seed=seed or 0, why=why)  # `or 0` is only for the type checker
    return table


def _comparable_seeds(seeds: Sequence[int | None], partner_seeds: Sequence[int | None]) -> list[int | None]:
    """Return a seed for each sample of a unit. The list may be longer than needed, and never contains None.

    `seeds` are the unit's own, with None where none is stated. The aim is that partners get the same seeds:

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
