"""The table, the JSON and the sheets of a comparison of sets. report/findings.py renders the rest."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import asdict
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from pdmd.io.files import as_json
from pdmd.io.markers import owned
from pdmd.io.outputs import keeping_earlier, write_output
from pdmd.media import image_grid, write_png

from ..report import findings, markup
from ..report.markdown import escape
from ..report.terminal import print_for_people
from ..results import provenance
from ..results.saved import SETS_FILE
from .result import LEGEND, SCHEMA_VERSION, SET_METRICS, SetComparison, SetScores

#: The side of a tile in a sheet of samples, in pixels.
TILE = 64


def cells(row: SetScores) -> list[tuple[str, str]]:
    """Each metric's value and interval, as text."""
    texts = []
    for name in row.shown:
        estimate, style = row.metrics[name], "z" + SET_METRICS[name].style
        texts.append((f"{estimate.value:{style}}", f"{estimate.low:{style}} to {estimate.high:{style}}"))
    return texts


def findings_of(comparison: SetComparison) -> findings.Findings:
    """What every format says. The table has a row for each set, and a column for each metric."""
    head = ["", *(SET_METRICS[name].title for name in comparison.rows[0].shown)]
    rows = []
    for row in comparison.rows:
        rows.append([row.images.name, *(f"{value} ({interval})" for value, interval in cells(row))])
    answers, failures = comparison.summary, comparison.failures
    return findings.Findings(comparison.title, answers, failures, head, rows, LEGEND, comparison.notes, stacked=True)


def show(comparison: SetComparison) -> None:
    print_for_people(findings.terminal(findings_of(comparison)))


def markdown(comparison: SetComparison) -> str:
    return findings.markdown(findings_of(comparison))


def record(comparison: SetComparison) -> dict[str, Any]:
    """Everything as JSON can hold it, with its provenance."""
    sets = {}
    for row in comparison.rows:
        metrics = {name: asdict(estimate) for name, estimate in row.metrics.items()}
        sets[row.images.name] = {"n": len(row.images.embeddings), **metrics}
    return {
        "schema_version": SCHEMA_VERSION,
        "paired": False,
        "verdict": comparison.verdict,
        "passed": comparison.passed,
        "failures": list(comparison.failures),
        "summary": [comparison.title, *comparison.summary],
        "notes": list(comparison.notes),
        "reference": {"name": comparison.reference.name, "n": len(comparison.reference.embeddings)},
        "sets": sets,
        **provenance.without_folders(comparison.details),
        "provenance": provenance.record(),
    }


def junit(comparison: SetComparison, more_cases: Sequence[findings.Case] = ()) -> str:
    """One test. Unless it failed, it counts as skipped, because no gate has judged the sets."""
    case = findings.Case("sets", comparison.verdict, "; ".join([comparison.title, *comparison.summary]))
    return findings.junit_document(findings.junit_suite("pdmd compare sets", "pdmd.sets", [case, *more_cases]))


def sheet(images: Sequence[np.ndarray], columns: int) -> np.ndarray:
    """Images of any size as square tiles in rows, uint8 (H, W, 3)."""
    tiles = []
    for image in images:
        method = cv2.INTER_AREA if len(image) > TILE else cv2.INTER_NEAREST
        tiles.append(cv2.resize(image, (TILE, TILE), interpolation=method))
    return image_grid(tiles, columns)


def page(comparison: SetComparison) -> str:
    """The HTML page, with its pictures inside."""
    sheets = []
    for images in *(row.images for row in comparison.rows if row.images.shown), comparison.reference:
        _, png = cv2.imencode(".png", cv2.cvtColor(sheet(images.shown, 8), cv2.COLOR_RGB2BGR))
        sheets.append((images, markup.data_uri(png.tobytes(), "image/png")))
    return markup.render("sets/page.html.j2", title=comparison.title, findings=findings_of(comparison), sheets=sheets)


def write(comparison: SetComparison, out: Path) -> None:
    """Write sets.json, report.md with samples.png, and report.html into a folder."""
    rows = [row.images for row in comparison.rows]
    picture = out / "samples.png"  # beside an earlier sets.json, it is pdmd's own
    with nullcontext(picture) if owned(out / SETS_FILE).kind else keeping_earlier(picture) as file:
        write_png(file, sheet([image for images in rows for image in images.shown[:16]], 16))
    caption = f"The same noise in each column. From the top: {escape('; '.join(images.name for images in rows))}."
    write_output(out / "report.md", f"{markdown(comparison)}\n![samples](samples.png)\n\n{caption}\n")
    write_output(out / "report.html", page(comparison))
    write_output(out / SETS_FILE, as_json(record(comparison)), kind="")
