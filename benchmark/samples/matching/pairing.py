"""Builds the table of samples, which says which file belongs to which prompt and seed. A result keeps it in items.csv.

For example, `joint_table` pairs the base's a_red_fox-0.png with the student's "A red fox_seed0.png", in three steps:

1. The samples of each side are grouped into units. A unit is one prompt with its samples.
2. Units are paired by what they have in common, such as their prompt's text or their file's name.
3. The samples of each pair of units get the same id, and seeds that can be compared.

If no manifest, pattern or suite tells a sample's prompt, the prompt and the seed are guessed from the file's name.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from ..manifest import NAME, NO_SEED, PAIRED, Sample, grouped
from .name_rule import read_names
from .unit_pairs import (
    IN_ORDER,
    Pair,
    example_lines,
    in_counting_order,
    pair_by_keys,
    pair_twins,
    pair_without_folders,
    why_no_partner,
)
from .units import Unit, known_texts_of, units_by_id, units_of

UNCOUNTABLE = "the numbers of the files only count them, so they do not say which ones one side lacks"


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
    for unit in units_of(samples, reading.labels[0], reading, keep_ids=False):
        for position, (sample, seed) in enumerate(zip(unit.samples, unit.seeds, strict=True)):
            if not sample.is_guessed:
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
    known = known_texts_of(base), known_texts_of(student)
    has_groups = _has_several_files_per_prompt(base) or _has_several_files_per_prompt(student)
    reading = read_names(files, known, grouped=has_groups)
    base_units = units_of(base, reading.labels[0], reading)
    student_units = units_of(student, reading.labels[1], reading)

    if not reading.by_order:
        pairs = pair_by_keys(base_units, student_units) or pair_without_folders(base_units, student_units)
        pairs |= pair_twins(base_units, student_units, pairs)
    elif len(base_units) == len(student_units):
        pairs = dict.fromkeys(
            zip(in_counting_order(base_units), in_counting_order(student_units), strict=True), IN_ORDER
        )
    else:
        return replace(_joined((base, student), [], (base_units, student_units), [UNCOUNTABLE]), is_uncountable=True)

    partner = dict(pairs.keys())  # the student's unit, by the base's unit
    in_base_order = [(unit, partner[unit]) for unit in base_units if unit in partner]
    paired = {*partner, *partner.values()}
    only_base = [unit for unit in base_units if unit not in paired]
    only_student = [unit for unit in student_units if unit not in paired]

    was_guessed = not reading.by_order and any(sample.is_guessed for sample in (*base, *student))
    lines = [*example_lines(pairs), reading.line if was_guessed else "", why_no_partner(only_base, only_student)]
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
    if not any(was_paired) or not all(sample.is_guessed for sample in (*base, *student)):
        return None
    base_units, student_units = units_by_id(base), units_by_id(student)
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


def _has_several_files_per_prompt(samples: Sequence[Sample]) -> bool:
    """Return whether a folder has several files for a prompt that is known only from the file names."""
    files = {(sample.id, sample.file) for sample in samples if sample.is_guessed}
    return len({id for id, _ in files}) < len(files)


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
        if sample.is_guessed:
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
