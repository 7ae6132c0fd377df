"""The visible artefacts that the samples of a single result show without a base to compare with."""

from __future__ import annotations

from itertools import compress

from ..artefacts.detectors import Row, Samples
from ..artefacts.faults import FAULTS, detectors, find_artefacts
from ..media.matching.file_names import listed
from ..results.saved import SavedResult


def rows_with_artefacts(saved: SavedResult) -> dict[str, list[Row]]:
    """The samples that have each artefact, by its description. Artefacts that need a partner are left out."""
    rows = [row for row in saved.items if row.get("look") and row["frames"] != "0"]
    if not rows:
        return {}
    by_artefact = {}
    for name, has_artefact in find_artefacts(Samples(rows, rows), student=False).items():
        detector = detectors()[name]
        if has_artefact.any() and not (detector.paired or detector.in_base):
            by_artefact[FAULTS[name].says] = list(compress(rows, has_artefact))
    return by_artefact


def artefact_lines(saved: SavedResult) -> list[str]:
    """A line for each artefact, such as "2 of 20 clips stand still: cat.mp4, dog.mp4"."""
    what = "clips" if any(row["frames"] not in ("0", "1") for row in saved.items) else "images"
    lines = []
    for artefact, rows in rows_with_artefacts(saved).items():
        files = listed([row["file"] for row in rows])
        lines.append(f"{len(rows)} of {len(saved.items)} {what} {artefact}: {files}")
    return lines
