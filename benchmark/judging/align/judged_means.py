"""Averages a stored metric by prompt, over only the pairs that the ledger lets it use.

That is simple for a metric of single samples. But prompts.csv has one value for all seeds of a prompt, such as their
diversity. If the ledger leaves one of these seeds out, the prompt's value is computed again from items.csv.
"""

import math
from collections.abc import Mapping, Sequence
from operator import itemgetter

from ...artefacts.detectors import ItemRow
from ...metrics.common.inputs import PAIRS
from ...results.saved import Key, SavedResult
from ...results.values import cell_number, prompt_means
from ...samples.manifest import grouped
from ...samples.seed_groups import OF_GROUP, in_groups
from .aligned_results import AlignedResults
from .ledger import Cause


def means_of_judged_pairs(
    results: AlignedResults, metric: str, base: Mapping[Key, float], student: Mapping[Key, float]
) -> tuple[dict[str, float], dict[str, float]]:
    """Return each prompt's mean in the base and in the student. `base` and `student` are the stored values."""
    ledger_metric = "" if results.base.record(metric).is_custom else metric
    gaps = [gap for gap in results.ledger.gaps if not gap.is_used_by(ledger_metric)]
    incomplete = {gap.prompt for gap in gaps}
    # A value that cannot be computed again stays as it is stored, unless a ruined sample has gone into it.
    skipped_files = {row["file"] for row in results.base.black_images}
    ruined = [gap for gap in gaps if gap.cause in (Cause.BASE_RUINED, Cause.BOTH_BLANK)]
    distorted = {gap.prompt for gap in ruined if gap.base_file not in skipped_files}

    def means_of(saved: SavedResult, stored: Mapping[Key, float], rows: Mapping[Key, ItemRow]) -> dict[str, float]:
        if saved.rows(metric) is saved.items:
            return prompt_means({key: value for key, value in stored.items() if key in rows})
        means = {}
        for prompt, prompt_rows in grouped(rows.values(), itemgetter("id")).items():
            value = _computed_again(saved, metric, prompt_rows) if prompt in incomplete else math.nan
            if math.isfinite(value):
                means[prompt] = value
            elif (prompt, "") in stored and prompt not in distorted:
                means[prompt] = stored[prompt, ""]
        return means

    base_rows, student_rows = results.ledger.rows(ledger_metric)
    return means_of(results.base, base, base_rows), means_of(results.student, student, student_rows)


def _computed_again(saved: SavedResult, metric: str, rows: Sequence[ItemRow]) -> float:
    """Return the mean over these samples of one prompt, or over their pairs. It is NaN if a value is not stored."""
    on_disk = saved.stored or saved
    files = {row["file"] for row in rows}
    stored_prompt = next(row["id"] for row in on_disk.items if row["file"] in files)
    siblings = on_disk.by_prompt[stored_prompt]
    if sum(row["file"] in files for row in siblings) < len(rows):  # pairing has joined files that were measured apart
        return math.nan
    cells = []
    for group in in_groups(siblings):
        places = [place for place, row in enumerate(group) if row["file"] in files]
        for place in places:
            row = group[place]
            if metric in row:
                cells.append(row[metric])
            elif metric + PAIRS in row:  # the sample's value with each earlier sample of its group
                by_place = dict(enumerate(row[metric + PAIRS].split()))
                cells += [by_place.get(earlier, "") for earlier in places if earlier < place]
            elif len(places) == len(group):
                cells.append(row.get(metric + OF_GROUP, ""))
    return math.fsum(map(cell_number, cells)) / len(cells) if cells else math.nan
