"""Pairs the units of two sides by the first of the WAYS in which they fit only each other, in linear time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence, Set
from itertools import chain

from pdmd.errors import listed

from ..manifest import grouped
from .file_names import compact, counting_order, name_of, words
from .text_index import TextIndex
from .units import SHORT_NAMES, WAYS, WHOLE_WAYS, Unit

#: Ways of pairing that a comparison mentions, as phrases that follow "by".
WITHOUT_ADDED, CUT, IN_ORDER = (
    "name without what one side adds",
    "the beginning of a name that was cut",
    "their order, since their numbers only count them",
)
TWINS = "the order of names that differ only in case or punctuation"
WITHOUT_FOLDERS = "name without the folders that only one side has"
Pair = tuple[Unit, Unit]


def pair_by_keys(base: Sequence[Unit], student: Sequence[Unit]) -> dict[Pair, str]:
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


def pair_twins(base: Sequence[Unit], student: Sequence[Unit], pairs: dict[Pair, str]) -> dict[Pair, str]:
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


def pair_without_folders(base: Sequence[Unit], student: Sequence[Unit]) -> dict[Pair, str]:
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


def in_counting_order(units: Sequence[Unit]) -> list[Unit]:
    """Sort units whose names differ only in a running number or a time by that number."""
    return sorted(units, key=lambda unit: min(map(counting_order, unit.keys["path"])))


def example_lines(pairs: dict[Pair, str]) -> list[str]:
    """Return a line with a count and an example for each way of pairing that deserves a mention."""
    lines = []
    for mention, group in grouped(pairs, lambda pair: pairs[pair]).items():
        if mention:
            base, student = group[0]
            lines.append(f"{len(group)} by {mention}, such as {base.samples[0].file} and {student.samples[0].file}")
    return lines


def why_no_partner(base: Sequence[Unit], student: Sequence[Unit]) -> str:
    """Return a line about the first of these unpaired units whose name fits several of the other side's, or else ""."""
    for units, others in (base, student), (student, base):
        for unit, pairs in grouped(_fitting(units, others, "name"), lambda pair: pair[0]).items():
            if len(pairs) > 1:
                files = listed([other.samples[0].file for _, other in pairs])
                return f"{unit.samples[0].file} has no partner, since its name fits several files: {files}"
    return ""
