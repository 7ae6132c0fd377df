"""A comparison of sets for the terminal, and as Markdown, JSON, JUnit XML and a page."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

import cv2
import numpy as np
from rich import box
from rich.console import Group
from rich.table import Table
from rich.text import Text

from pdmd.errors import visible
from pdmd.io.files import as_json, write_text
from pdmd.media import image_grid, write_png

from ..report import markup
from ..report.markdown import escape, grid
from ..report.terminal import print_for_people
from ..results import provenance
from ..results.saved import SETS_FILE
from .images import ImageSet
from .result import LEGEND, SCHEMA_VERSION, SET_METRICS, SetComparison, SetScores

#: The side of a tile in a sheet of samples, in pixels.
TILE = 64


def head(comparison: SetComparison) -> list[str]:
    """The titles of the table's columns; the first column has the names of the sets."""
    return ["", *(SET_METRICS[name].title for name in comparison.rows[0].shown)]


def cells(row: SetScores) -> list[tuple[str, str]]:
    """Each metric's value and interval, as text."""
    texts = []
    for name in row.shown:
        estimate, style = row.metrics[name], "z" + SET_METRICS[name].style
        texts.append((f"{estimate.value:{style}}", f"{estimate.low:{style}} to {estimate.high:{style}}"))
    return texts


def show(comparison: SetComparison) -> None:
    """Print the answer and the table. Intervals stand below their values, so that it fits 80 columns."""
    table = Table(box=box.SIMPLE, padding=(0, 1, 0, 0))
    for title in head(comparison):
        table.add_column(title.replace(" ", "\n"), overflow="fold", justify="right" if title else "left")
    for row in comparison.rows:
        values = [Text.assemble(value, "\n", (interval, "dim")) for value, interval in cells(row)]
        table.add_row(Text(visible(row.images.name)), *values)
    answers = [Text(visible(f"- {line}")) for line in comparison.summary]
    notes = [Text(visible(note), "dim") for note in (LEGEND, *comparison.notes)]
    print_for_people(Group(Text(visible(comparison.title), "bold"), *answers, table, *notes))


def markdown(comparison: SetComparison) -> str:
    rows = []
    for row in comparison.rows:
        rows.append([escape(row.images.name), *(f"{value} ({interval})" for value, interval in cells(row))])
    answers = "\n".join(f"- {escape(line)}" for line in comparison.summary)
    notes = [escape(note) for note in (LEGEND, *comparison.notes)]
    paragraphs = [f"## {escape(comparison.title)}", answers, grid(head(comparison), rows), *notes]
    return "\n\n".join(filter(None, paragraphs)) + "\n"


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


def junit(comparison: SetComparison) -> str:
    """One test. Unless it failed, it counts as skipped, because no gate has judged the sets."""
    failed = bool(comparison.failures)
    counts = {"tests": "1", "failures": str(int(failed)), "errors": "0", "skipped": str(int(not failed))}
    suite = ET.Element("testsuite", {"name": "pdmd compare sets", **counts})
    case = ET.SubElement(suite, "testcase", classname="pdmd.sets", name="sets")
    message = visible("; ".join([comparison.title, *comparison.summary]))
    ET.SubElement(case, "failure" if failed else "skipped", message=message)
    return ET.tostring(suite, encoding="utf-8", xml_declaration=True).decode() + "\n"


def sheet(images: Sequence[np.ndarray], columns: int) -> np.ndarray:
    """Images of any size as square tiles in rows, uint8 (H, W, 3)."""
    tiles = []
    for image in images:
        method = cv2.INTER_AREA if len(image) > TILE else cv2.INTER_NEAREST
        tiles.append(cv2.resize(image, (TILE, TILE), interpolation=method))
    return image_grid(tiles, columns)


def _shown(comparison: SetComparison) -> list[ImageSet]:
    return [*(row.images for row in comparison.rows if row.images.shown), comparison.reference]


def page(comparison: SetComparison) -> str:
    """The HTML page, with its pictures inside."""
    sheets = []
    for images in _shown(comparison):
        _, png = cv2.imencode(".png", cv2.cvtColor(sheet(images.shown, 8), cv2.COLOR_RGB2BGR))
        sheets.append((images, markup.data_uri(png.tobytes(), "image/png")))
    table = [(row.images.name, cells(row)) for row in comparison.rows]
    context: dict[str, Any] = {
        "comparison": comparison,
        "head": head(comparison),
        "table": table,
        "legend": LEGEND,
        "sheets": sheets,
    }
    return markup.render("sets/page.html.j2", title=comparison.title, **context)


def write(comparison: SetComparison, out: Path) -> None:
    """Write sets.json, report.md with samples.png, and report.html into a folder."""
    rows = [row.images for row in comparison.rows]
    write_png(out / "samples.png", sheet([image for images in rows for image in images.shown[:16]], 16))
    caption = f"The same noise in each column. From the top: {escape('; '.join(images.name for images in rows))}."
    write_text(out / "report.md", f"{markdown(comparison)}\n![samples](samples.png)\n\n{caption}\n")
    write_text(out / "report.html", page(comparison))
    write_text(out / SETS_FILE, as_json(record(comparison)))
