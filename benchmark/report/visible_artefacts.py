"""The faults that the samples of a single result show by themselves, without a base to compare with."""

from __future__ import annotations

from itertools import compress

from ..artefacts.detectors import ARTEFACTS, Row, Samples, find_artefacts
from ..media.matching.file_names import listed
from ..results.saved import SavedResult


def rows_with_artefacts(saved: SavedResult) -> dict[str, list[Row]]:
    """The samples that have each fault, by what people read about it. Faults that need a partner are left out."""
    rows = [row for row in saved.items if row.get("look") and row["frames"] != "0"]
    if not rows:
        return {}
    by_fault = {}
    for name, has_fault in find_artefacts(Samples(rows, rows), student=False).items():
        if has_fault.any() and not (ARTEFACTS[name].paired or ARTEFACTS[name].in_base):
            by_fault[ARTEFACTS[name].says] = list(compress(rows, has_fault))
    return by_fault


def artefact_lines(saved: SavedResult) -> list[str]:
    """A line for each fault, such as "2 of 20 clips stand still: cat.mp4, dog.mp4"."""
    what = "clips" if any(row["frames"] not in ("0", "1") for row in saved.items) else "images"
    return [
        f"{len(rows)} of {len(saved.items)} {what} {fault}: {listed([row['file'] for row in rows])}"
        for fault, rows in rows_with_artefacts(saved).items()
    ]
