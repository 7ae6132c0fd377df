"""Counts how many samples of each model have each visible artefact.

A count by itself is no alarm, because good models have artefacts too. Only a comparison with the base judges it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import compress

from pdmd.errors import listed

from ...artefacts.detectors import Samples
from ...artefacts.faults import BLANK, FAULTS, STATIC, TOTAL_FAILURES, detectors, find_artefacts
from ...judging.comparison import Comparison
from ...results.saved import SavedResult
from ..wording.causes import is_read_exactly


@dataclass(frozen=True)
class Artefact:
    """The `affected` of a model's `total` samples that have one artefact.

    name         its key in artefacts/faults.py
    description  what such samples do, such as "stand still"
    prompts      the ids of these samples
    files        the names under which a report lists them

    Only a comparison sets the other fields: the base's count among the same pairs, and the count's status.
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
    """Return the artefacts that a result's samples show without a partner. Those that no sample has are left out."""
    rows = [row for row in saved.built_in_rows if row["frames"] != "0" and row.get("look")]
    if not rows:
        return []
    samples = Samples(rows, rows)  # each sample is its own partner
    is_toy_world = saved.result.metric("fidelity") is not None
    artefacts = []
    for name, has_artefact in find_artefacts(samples, student=False).items():
        detector = detectors()[name]
        if detector.compares_partners or detector.in_base or (detector.needs and not samples.has(detector.needs)):
            continue
        # A toy world's regular textures, such as the asphalt of `sprites`, pass for blocks.
        is_misled = is_read_exactly(name, saved.result) or (is_toy_world and name == "blocky")
        affected = list(compress(rows, has_artefact))
        if affected and not is_misled and name not in saved.inapplicable_artefacts:
            prompts, files = [row["id"] for row in affected], [row["file"] for row in affected]
            artefacts.append(Artefact(name, FAULTS[name].description, len(affected), len(saved.items), prompts, files))
    return artefacts


def judged_artefacts(saved: SavedResult, comparison: Comparison, base_ids: Mapping[str, str]) -> list[Artefact]:
    """Return a student's artefacts as its comparison has counted them, so that they agree with the verdict.

    A comparison may leave out samples that are blank or pure noise, so these keep their count if it is larger.
    """
    alone = {artefact.name: artefact for artefact in artefacts_of(saved)}
    artefacts = dict(alone)
    for check, count in comparison.counts:
        is_guess = is_read_exactly(count.name, saved.result) and not count.notable
        ruined = alone.get(count.name) if count.name in (BLANK, STATIC) else None
        if check.is_repeat or is_guess or not count.student or (ruined and ruined.affected > count.student):
            continue
        prompts = [base_ids.get(prompt, prompt) for prompt in count.prompts]
        artefact = Artefact(count.name, count.description, count.student, count.total, prompts, count.prompts)
        artefacts[count.name] = replace(artefact, in_base=count.base, status=check.status)
    return list(artefacts.values())


def suspicions(artefacts: Sequence[Artefact], saved: SavedResult) -> list[str]:
    """Return a line for each artefact of a model without a base. Blank, noisy and frozen samples are named."""
    lines = []
    for artefact in artefacts:
        line = f"{artefact.affected} of {artefact.total} {sample_noun(saved)} {artefact.description}"
        lines.append(f"{line}: {listed(artefact.files)}" if artefact.name in TOTAL_FAILURES else f"suspected: {line}")
    return lines


def unjudged_ruins(artefacts: Sequence[Artefact], saved: SavedResult) -> list[str]:
    """Return a line on the blank or noisy clips that no comparison has counted, such as the base's. A comparison has
    its own note on black images."""
    ruins = [artefact for artefact in artefacts if artefact.name in (BLANK, STATIC) and artefact.in_base is None]
    return suspicions(ruins, saved) if sample_noun(saved) == "clips" else []


def sample_noun(saved: SavedResult) -> str:
    return "clips" if any(row["frames"] not in ("0", "1") for row in saved.items) else "images"
