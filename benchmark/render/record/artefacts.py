"""Counts how many samples of each model have each visible artefact.

A count by itself is no alarm, because good models have artefacts too. Only a comparison with the base judges it.
So a base gets the counts of `artefacts_of`, and a student gets those of `judged_artefacts`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import compress

from pdmd.errors import listed

from ...artefacts.detectors import Samples
from ...artefacts.faults import BLANK, FAULTS, STATIC, TOTAL_FAILURES, detectors, find_artefacts
from ...judging.comparison import Comparison
from ...results.saved import SavedResult
from ...samples.frame_format import is_readable
from ..wording.causes import is_only_a_guess

SHOWS_NOTHING = BLANK, STATIC  # the artefacts of a sample that is blank or pure noise


@dataclass(frozen=True)
class Artefact:
    """The `affected` of a model's `total` samples that have one artefact.

    name         its key in artefacts/faults.py
    description  what such samples do, such as "stand still"
    prompts      the ids of these samples
    files        their files

    Only a comparison sets the other fields:

    in_base      how many of the base's compared samples have it; None if no comparison has counted the artefact
    status       the verdict on the count, such as "failed"
    """

    name: str
    description: str
    affected: int
    total: int
    prompts: Sequence[str]
    files: Sequence[str]
    in_base: int | None = None
    status: str = ""


def artefacts_of(saved: SavedResult) -> list[Artefact]:
    """Return each artefact that some of a result's samples have, as far as that can be seen without a base."""
    # The rows of items.csv whose samples could be read, and have the thumbnail ("look") that detectors need.
    rows = [row for row in saved.built_in_rows if is_readable(row) and row.get("look")]
    if not rows:
        return []
    samples = Samples(rows, rows)  # detectors take pairs, so each sample is paired with itself
    artefacts = []
    for name, has_artefact in find_artefacts(samples, student=False).items():  # a flag for each row
        detector = detectors()[name]
        # Some artefacts only exist against another model: a sample is "blurred" beside its partner. A detector with
        # `in_base` looks for another artefact in a base than in a student, so its count would have the wrong name.
        needs_base = detector.compares_partners or detector.in_base
        lacks_column = detector.needs and not samples.has(detector.needs)  # a statistic in items.csv
        if needs_base or lacks_column:
            continue
        # In a toy world, some detectors only guess from thumbnails at what `fidelity` knows exactly. And its regular
        # textures, such as the asphalt of `sprites`, pass for blocks. Such counts would be false alarms.
        is_unreliable = is_only_a_guess(name, saved.result) or (saved.result.is_toy_world and name == "blocky")
        affected = list(compress(rows, has_artefact))
        if affected and not is_unreliable and name not in saved.inapplicable_artefacts:
            prompts, files = [row["id"] for row in affected], [row["file"] for row in affected]
            artefacts.append(Artefact(name, FAULTS[name].description, len(affected), len(saved.items), prompts, files))
    return artefacts


def judged_artefacts(saved: SavedResult, comparison: Comparison, base_ids: Mapping[str, str]) -> list[Artefact]:
    """Return a student's artefacts as its comparison has counted them, so that they agree with the verdict.

    The student starts with the artefacts that it has by itself, and each count of the comparison replaces or adds one.
    A comparison may rename another tool's prompts to pair them. `base_ids` maps those ids back to the base's own.
    """
    alone = {artefact.name: artefact for artefact in artefacts_of(saved)}
    artefacts = dict(alone)
    for check, count in comparison.counts:
        # A guess is dropped as in `artefacts_of`, unless the headline mentions it (`notable`). A repeat is dropped
        # because another count shows the same samples under a better name.
        is_weak_guess = is_only_a_guess(count.name, saved.result) and not count.notable
        if check.is_repeat or is_weak_guess or not count.student:
            continue
        # A comparison only counts paired samples, and may so miss some that show nothing. The student's own count is
        # then the complete one, and stays.
        if count.name in SHOWS_NOTHING and count.name in alone and count.student < alone[count.name].affected:
            continue
        prompts = [base_ids.get(prompt, prompt) for prompt in count.prompts]
        artefacts[count.name] = Artefact(
            count.name,
            count.description,
            count.student,
            count.total,
            prompts,
            count.affected_files,
            in_base=count.base,
            status=check.status,
        )
    return list(artefacts.values())


def lines_on_artefacts(artefacts: Sequence[Artefact], saved: SavedResult) -> list[str]:
    """Return a line for each artefact, such as "suspected: 3 of 10 clips flicker".

    Blank, noisy and frozen samples (TOTAL_FAILURES) are certain, so their line names the files and has no "suspected".
    """
    lines = []
    for artefact in artefacts:
        line = f"{artefact.affected} of {artefact.total} {saved.sample_noun} {artefact.description}"
        lines.append(f"{line}: {listed(artefact.files)}" if artefact.name in TOTAL_FAILURES else f"suspected: {line}")
    return lines


def lines_on_ruined_clips(artefacts: Sequence[Artefact], saved: SavedResult) -> list[str]:
    """Return lines on the blank or noisy clips that no comparison has counted, such as the base's.

    Images get no line, because a comparison has its own note on black images.
    """
    ruins = [artefact for artefact in artefacts if artefact.name in SHOWS_NOTHING and artefact.in_base is None]
    return lines_on_artefacts(ruins, saved) if saved.has_clips else []
