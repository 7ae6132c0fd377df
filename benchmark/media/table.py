"""The table of samples: which file belongs to which prompt and seed, for one folder (`own_table`) or for two together
(`joint_table`). A result keeps it in items.csv.

What says so is, the surest first: a manifest, the id or text of a prompt in a file's name (matching.py), and the name
alone. A prompt with its samples is a unit, and so is a prompt without any. Two units fit by the first of WAYS that they
have in common. The time that it takes is proportional to the number of units.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import PurePosixPath

from .counters import without_counters
from .file_names import SEED, Name, as_written, compact, listed, names_of, wan_prompt, words
from .manifest import MANIFEST, NAME, NO_SEED, PAIRED, Sample, grouped

#: What two units may have in common, the surest first, in words that follow "by".
WAYS = (
    "id and prompt",
    "prompt",
    "id",
    "name in its folder",
    "name",
    "name without its number",
    "name without the number before it",
    "name without the numbers around it",
)
PLAIN = WAYS[:5]  # they need no example
WITH_SEED = WAYS[5], WAYS[7]  # the number at the end of the name is a seed then
CUT_LENGTH = 20  # letters and digits: a shorter name is not the beginning of a prompt that was cut
SEVERAL = 8  # units that fit one of the other side: more make no difference
MOST_SEEDS = 16  # of a prompt, if no word says that they are seeds and there are fewer prompts than that
PROMPT_WORDS = 3  # a shorter name, such as output or IMG, is not a prompt
UNCOUNTABLE = "the numbers of the files only count them, so they do not say which ones one side lacks"


@dataclass(frozen=True, eq=False)
class Unit:
    """A prompt with its samples, each with its name. `id` is a file name if no prompt is known, without the seed if
    there are several samples. `prompt` is the text, empty if it is not known. `numbered`: the numbers at the end of the
    names are seeds."""

    id: str
    prompt: str
    samples: Sequence[Sample] = ()
    names: Sequence[Name] = ()
    numbered: bool = False

    @cached_property
    def only_named(self) -> bool:
        """Whether nothing but the names of its files says what it shows."""
        return self.samples != () and self.samples[0].only_named

    @cached_property
    def texts(self) -> list[tuple[str, ...]]:
        """The words of its id and its prompt; none if only file names say what it shows."""
        return [] if self.only_named else [words(self.id), words(self.prompt)]

    @cached_property
    def words(self) -> set[str]:
        """All words that it is called by."""
        return {word for text in (*self.texts, *(name.words for name in self.names[:1])) for word in text}

    def keys(self, added: Set[str]) -> list[set[str]]:
        """What it is called in each of WAYS, without the `added` words."""
        prompt = compact(words(self.prompt))
        stated = {compact(tuple(word for word in text if word not in added)) for text in self.texts}
        name = self.names[0].without(added) if self.names else Name(())
        # As in 0012_a_cat.mp4.
        short = name.words[1:] if name.words[1:] and name.words[0].isdecimal() else name.words
        readings = (*words(name.folder), *name.whole), name.whole, name.words, short + name.end, short
        named = [stated | {compact(reading)} for reading in readings]
        return [{prompt and f"{self.id}\n{prompt}"}, {prompt}, {self.id}, *named]

    def seeds(self) -> list[int | None]:
        """The seed of each sample; None if nothing states it: a running number does not, nor does one that tells
        prompts apart."""
        counted = self.names != () and all(name.counts for name in self.names)
        if self.only_named and self.names:
            numbered = self.numbered and not counted
            return [name.number if numbered or name.is_seed else None for name in self.names]
        stated = [s.why == MANIFEST or (s.states_seed and not counted) for s in self.samples]
        return [sample.seed if known else None for sample, known in zip(self.samples, stated, strict=True)]


def fits(
    units: Collection[Unit], others: Collection[Unit], added: Set[str] = frozenset(), cut: bool = False
) -> Iterator[tuple[str, dict[Unit, list[Unit]]]]:
    """For each of WAYS, the others that fit each unit. `added` words do not count. If `cut`, the name of a unit is only
    the beginning of the others'."""
    keys, other_keys = ([(unit, unit.keys(added)) for unit in side] for side in (units, others))
    for place, way in enumerate(WAYS):
        table: dict[str, list[Unit]] = {}
        for other, called in other_keys:
            for key in called[place] - {""}:
                table.setdefault(key, []).append(other)
        texts = sorted(table) if cut else []
        found: dict[Unit, list[Unit]] = {}
        for unit, called in keys:
            for key in sorted(called[place]):
                same = [key] if key in table else []
                if cut:
                    first = bisect_right(texts, key) if len(key) >= CUT_LENGTH else len(texts)
                    same = [text for text in texts[first : first + SEVERAL] if text.startswith(key)]
                for text in same:
                    found[unit] = list(dict.fromkeys([*found.get(unit, []), *table[text][:SEVERAL]]))
        yield way, found


def additions(units: Collection[Unit], others: Collection[Unit]) -> set[str]:
    """The words that the names of all units share, but not those of the others, such as "student". Names that differ
    only in numbers keep the words of the most similar one of the others."""
    if not units or not others:
        return set()
    shared, kept = (set[str].intersection(*(unit.words for unit in side)) for side in (units, others))
    if len({frozenset(word for word in unit.words if not SEED.fullmatch(word)) for unit in units}) == 1:
        kept = max((unit.words for unit in others), key=lambda words: len(words & shared))
    return shared - kept


def own_table(samples: Sequence[Sample], most: int = 1) -> list[Sample]:
    """Samples of one folder with their prompts and seeds. Those that only their names tell get them from these. If all
    of them have the same name but for a number, they are seeds of one prompt if they are at most so many."""
    names = names_of(sample.file for sample in samples)
    units = _units(samples, names, seeds=True)
    if not (_are_seeds(units) or (len(units) == 1 and len(samples) <= most)):
        units = _units(samples, names, seeds=False)
    known = {}
    for unit in units:
        several = unit.only_named and len(unit.samples) > 1
        name = as_written(PurePosixPath(unit.samples[0].file), unit.names[0]) if several else unit.id
        for place, (sample, seed) in enumerate(zip(unit.samples, unit.seeds(), strict=True)):
            if sample.only_named:
                why, seed = NAME + NO_SEED * (seed is None), place if seed is None else seed
                known[sample] = replace(sample, id=name, seed=seed, why=why)
            else:
                known[sample] = replace(sample, id=name)
    return [known[sample] for sample in samples]


@dataclass(frozen=True)
class JointTable:
    """The samples of two folders. Those that belong together have the same id, and seeds that can be compared. `pairs`
    are the units that belong together, in the first one's order, and `alone` those without a partner in each.
    `readings` says what was assumed of their names, a line each."""

    sides: tuple[Sequence[Sample], Sequence[Sample]]
    pairs: Sequence[tuple[Unit, Unit]]
    alone: tuple[Sequence[Unit], Sequence[Unit]]
    readings: Sequence[str] = ()


def joint_table(base: Sequence[Sample], student: Sequence[Sample]) -> JointTable:
    """Pair the samples of two folders, each with its own table."""
    sides = base, student
    whole = [names_of(sample.file for sample in side) for side in sides]
    names = without_counters(whole)
    by_seed = [_units(side, called, seeds=True) for side, called in zip(sides, names, strict=True)]
    seeds = any(map(_has_groups, sides)) or any(map(_are_seeds, by_seed))
    left = by_seed if seeds else [_units(side, called, False) for side, called in zip(sides, names, strict=True)]
    order = {unit: i for i, unit in enumerate(left[0])}
    added = additions(*left) | additions(*left[::-1])
    pairs: dict[str, list[tuple[Unit, Unit]]] = {}
    readings = [_taken(by_seed, seeds)]
    if cut := [
        file for before, after in zip(whole, names, strict=True) for file in before if before[file] != after[file]
    ]:
        readings.append(f"numbers that are neither prompt nor seed do not count, such as in {cut[0]}")
    if counted := _counted_on(*left) or _by_time(*left):
        if len(left[0]) == len(left[1]):
            pairs["their order, since their numbers only count them"] = counted
            left = [[], []]
        else:
            readings = [UNCOUNTABLE]
    if UNCOUNTABLE not in readings:
        left = _pair_by(left, pairs)
        if added:
            left = _pair_by(left, pairs, "name without what one side adds", added)
        left = _pair_by(left, pairs, "the beginning of a name that was cut", added, cut=True)
        readings.append(_doubtful(*left))
    examples = [(how, len(same), *same[0]) for how, same in pairs.items() if how not in PLAIN]
    by = [f"{n} by {how}, such as {a.samples[0].file} and {b.samples[0].file}" for how, n, a, b in examples]
    in_order = sorted((two for same in pairs.values() for two in same), key=lambda two: order[two[0]])
    return _joined(sides, in_order, left, [*by, *filter(None, readings)])


def paired_before(base: Sequence[Sample], student: Sequence[Sample]) -> JointTable | None:
    """The joint table of two saved results by ids alone. None if neither was paired by name before, or not with the
    other one or a third that both know."""
    known = [all(sample.why.startswith(PAIRED) for sample in side) for side in (base, student)]
    if not any(known) or not all(sample.only_named for sample in (*base, *student)):
        return None
    a, b = ({key: Unit(key, "", own) for key, own in grouped(side, lambda s: s.id).items()} for side in (base, student))
    pairs, least = [(a[key], b[key]) for key in a if key in b], min(len(a), len(b))
    if not pairs or len(pairs) < (least // 2 + 1 if all(known) else least):
        return None
    alone = [a[key] for key in a if key not in b], [b[key] for key in b if key not in a]
    return _joined((base, student), pairs, alone)


def without_common_seed(base: Sequence[Sample], student: Sequence[Sample]) -> list[str]:
    """The prompts that two sides made from other noise: those without a common seed, if they are most of them."""
    ids = {sample.id for sample in base} & {sample.id for sample in student}
    same = {(sample.id, sample.seed) for sample in base} & {(sample.id, sample.seed) for sample in student}
    apart = sorted(ids - {id for id, _ in same})
    return apart if 2 * len(apart) > len(ids) else []


def _joined(
    sides: Sequence[Sequence[Sample]],
    pairs: Sequence[tuple[Unit, Unit]],
    alone: Sequence[Sequence[Unit]],
    readings: Sequence[str] = (),
) -> JointTable:
    """The table of these pairs. Samples that belong together get the same id, and seeds that can be compared."""
    tables: tuple[dict[Sample, Sample], dict[Sample, Sample]] = ({}, {})

    def add(side: int, unit: Unit, id: str, others: Sequence[int | None] = ()) -> None:
        """If one side states no seeds, it gets those of the `others`; if neither does, both are numbered."""
        stated = seeds = unit.seeds()
        if None in (*seeds, *others):
            known = next((side for side in (seeds, others) if None not in side), [])
            seeds = [*known, *(seed for seed in range(len(seeds) + len(known)) if seed not in known)]
        for sample, seed, own in zip(unit.samples, seeds, stated, strict=False):
            why = PAIRED + NO_SEED * (own is None) if sample.only_named else sample.why
            tables[side][sample] = replace(sample, id=id, seed=seed or 0, why=why)

    for two in pairs:
        for side, unit in enumerate(two):
            add(side, unit, two[0].id, two[1 - side].seeds())
    ids = {a.id for a, _ in pairs}
    for side, units in enumerate(alone):
        for unit in units:
            add(side, unit, f"{unit.id} ({('base', 'student')[side]})" if unit.id in ids else unit.id)
        ids |= {unit.id for unit in units}
    a, b = ([table[sample] for sample in side] for table, side in zip(tables, sides, strict=True))
    return JointTable((a, b), pairs, (alone[0], alone[1]), readings)


def _doubtful(base: Sequence[Unit], student: Sequence[Unit]) -> str:
    """Why a file is left alone though its name is on both sides, for the first of such files."""
    for units, others in ((base, student), (student, base)):
        for unit, fitting in dict(fits(units, others))["name"].items():
            if len(fitting) > 1:
                files = listed([other.samples[0].file for other in fitting])
                return f"{unit.samples[0].file} has no partner, since its name fits several files: {files}"
    return ""


def _pair_by(
    sides: list[list[Unit]],
    pairs: dict[str, list[tuple[Unit, Unit]]],
    how: str = "",
    added: Set[str] = frozenset(),
    cut: bool = False,
) -> list[list[Unit]]:
    """Add the units that fit only each other to `pairs`, under `how` or else by what they have in common. Returns those
    that are left."""
    used: set[Unit] = set()
    base, student = sides
    for (way, there), (_, back) in zip(fits(base, student, added, cut), fits(student, base, added, cut), strict=True):
        found = dict.fromkeys((a, b) for a, others in there.items() for b in others)
        found |= dict.fromkeys((a, b) for b, others in back.items() for a in others)
        times = Counter(unit for two in found for unit in two)
        if same := [two for two in found if not used & {*two} and all(times[unit] == 1 for unit in two)]:
            pairs.setdefault(how or way, []).extend(same)
            used |= {unit for two in same for unit in two}
        if any(used.issuperset(side) for side in sides):
            break
    return [[unit for unit in side if unit not in used] for side in sides]


def _units(samples: Sequence[Sample], names: Mapping[str, Name], seeds: bool) -> list[Unit]:
    """Samples by prompt. Those that only their names tell have a prompt each, or, if `seeds`, one for those whose names
    differ only in the number at their end."""
    groups: dict[tuple[bool, str], list[Sample]] = {}
    for sample in samples:
        name, named = names[sample.file], sample.only_named
        of_one = seeds and named and name.one_of_several
        key = name.text if of_one else sample.file if named else sample.id
        groups.setdefault((of_one, key), []).append(sample)
    units = []
    for (of_one, key), group in groups.items():
        ids = {sample.id for sample in group}
        called = [names[sample.file] for sample in group]
        units.append(Unit(ids.pop() if len(ids) == 1 else key, group[0].prompt, group, called, of_one))
    return units


def _has_groups(samples: Sequence[Sample]) -> bool:
    """Whether the folder's own table says that files whose names differ in a number are seeds of one prompt."""
    files = {(sample.id, sample.file) for sample in samples if sample.only_named}
    return len({id for id, _ in files}) < len(files)


def _numbered(units: Iterable[Unit]) -> list[Unit]:
    """The units whose files may have been numbered, or timed, by a tool."""
    return [unit for unit in units if unit.names[0].one_of_several and unit.only_named]


def _are_seeds(units: Iterable[Unit]) -> bool:
    """Whether the numbers at the end of names, by which these units were grouped, are seeds. Numbers that run on from
    folder to folder are not, nor is the number in clip_1, clip_2, clip_3, nor are many numbers in each of a few
    categories."""
    numbered = _numbered(units)
    groups = [unit.names for unit in numbered]
    several = [names for names in groups if len(names) > 1]
    if _only_times_differ(numbered):
        return False
    if any(name.is_seed or (name.timed and name.number is None) for names in several for name in names):
        return True
    if several and min(map(len, groups)) > max(MOST_SEEDS, len(groups)):
        return False
    numbers = [name.number or 0 for names in groups for name in names]
    bare = all(name.bare for names in groups for name in names)
    counted = bare and len({*numbers}) == len(numbers) == max(numbers, default=0) - min(numbers, default=0) + 1
    return bool(several) and len(groups) > 1 and not counted


def _only_times_differ(units: Sequence[Unit]) -> bool:
    """Whether the files of these units have the same name but for the time, and the name has no prompt."""
    names = {name for unit in units for name in unit.names}
    files = [PurePosixPath(sample.file) for unit in units for sample in unit.samples]
    if len(names) != 1 or len(files) < 2 or not all(unit.only_named for unit in units):
        return False
    (name,) = names
    return name.timed and len(name.words) < PROMPT_WORDS and not wan_prompt(files[0])


def _by_time(base: Sequence[Unit], student: Sequence[Unit]) -> list[tuple[Unit, Unit]]:
    """Units in the order of the times in their names, if nothing else tells them apart and no file name is on both
    sides. Else empty."""
    if not (_only_times_differ(base) and _only_times_differ(student)):
        return []
    base_by_stem = {PurePosixPath(unit.samples[0].file).stem: unit for unit in base}
    student_by_stem = {PurePosixPath(unit.samples[0].file).stem: unit for unit in student}
    if base_by_stem.keys() & student_by_stem.keys():
        return []
    in_order = zip(sorted(base_by_stem), sorted(student_by_stem), strict=False)  # `joint_table` refuses other lengths
    return [(base_by_stem[first], student_by_stem[second]) for first, second in in_order]


def _taken(sides: Sequence[Iterable[Unit]], seeds: bool) -> str:
    """How files whose names differ in their last number are read; empty if there are none."""
    units = max(map(_numbered, sides), key=lambda side: sum(len(unit.names) for unit in side))
    read = "different prompts; if they are seeds of one, put _seed before the number"
    if seeds:
        read = "seeds of one prompt; if they are not, list them in a manifest.jsonl"
    several = [unit.id for unit in units if len(unit.names) > 1]
    return f"files that differ in their last number, such as {several[0]!r}, count as {read}" if several else ""


def _counted_on(base: Sequence[Unit], student: Sequence[Unit]) -> list[tuple[Unit, Unit]]:
    """Units in the order of ComfyUI's counter, if nothing else tells them apart, and if it went on counting where the
    other folder ends, so that equal numbers mean nothing. Else empty."""
    for units in (base, student):
        alone = all(len(unit.names) == 1 and unit.names[0].counts and unit.only_named for unit in units)
        if not alone or len({unit.names[0].text for unit in units}) != 1:
            return []
    a, b = ({unit.names[0].number or 0: unit for unit in units} for units in (base, student))
    if a.keys() <= b.keys() or b.keys() <= a.keys():
        return []
    return [(a[i], b[j]) for i, j in zip(sorted(a), sorted(b), strict=False)]  # `joint_table` refuses other lengths
