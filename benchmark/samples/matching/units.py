"""Groups the samples of one side into units, a unit for each prompt, with the keys by which they can be paired."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from ..manifest import MANIFEST, Sample, grouped
from .file_names import compact, name_of, words
from .name_labels import Label
from .name_rule import NameLabels
from .name_sides import DEPTHS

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


def known_texts_of(samples: Sequence[Sample]) -> set[str]:
    """Return the ids and prompts that a manifest, a suite or a pattern states for these samples."""
    texts = set()
    for sample in samples:
        texts.update(_stated_texts(sample.id, sample))
    return texts


def _stated_texts(id: str, sample: Sample) -> list[str]:
    """Return the id and the sample's prompt, where they are not empty. A sample known only by its name has neither."""
    if sample.is_guessed:
        return []
    return [text for text in (id, sample.prompt) if text]


def units_of(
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
        if sample.is_guessed:
            return True, label_of[sample].prompt or sample.file
        return False, sample.id

    files_with_id = Counter(sample.id for sample in samples)
    units = []
    for (is_guessed, prompt), group in grouped(samples, prompt_of).items():
        share_one_id = len({sample.id for sample in group}) == 1
        no_other_has_id = files_with_id[group[0].id] == len(group)
        keeps_id = share_one_id and no_other_has_id and (keep_ids or len(group) == 1)
        id = group[0].id if keeps_id else prompt
        seeds = [label_of[sample].seed for sample in group] if is_guessed else _stated_seeds(group)
        units.append(Unit(id, group, seeds, _keys(id, group[0], label_of[group[0]], reading)))
    return units


def units_by_id(samples: Sequence[Sample]) -> dict[str, Unit]:
    """Group the samples into units by the ids that they have. These units have no keys."""
    units = {}
    for id, group in grouped(samples, lambda sample: sample.id).items():
        units[id] = Unit(id, group, [sample.seed if sample.states_seed else None for sample in group], {})
    return units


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


def _keys(id: str, sample: Sample, label: Label, reading: NameLabels) -> dict[str, set[str]]:
    """Return a unit's keys for each of WAYS, from its first `sample` and that sample's `label`.

    An empty key fits nothing. A stated id or prompt also counts as a name, so that a folder with a manifest can be
    paired with a folder without one.
    """
    prompt = compact(words(sample.prompt))
    keys = {"id and prompt": {f"{id}\n{prompt}" if prompt else ""}, "prompt": {prompt}}
    if sample.is_guessed:
        # `pair_by_keys` also pairs a key with a longer key that begins with it, in case a tool has cut the name. A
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
