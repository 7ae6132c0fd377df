"""Reports a comparison of unpaired sets of images, for `pdmd compare` and for `pdmd bench` on unconditional models.

The report is a table with a row for each set and a column for each metric, such as the Fréchet distance to the
reference set. No metric has a pass mark, so a check can fail only for damaged files, or for an artefact in nearly all
images.

`SetsReporter` supplies the content, which its base class lays out for the terminal, Markdown, JUnit XML, JSON and an
HTML page. `write` saves the reports of a benchmark.
"""

from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from pdmd.io.checksums import json_sha256
from pdmd.io.markers import ownership_of
from pdmd.io.outputs import keeping_earlier, write_output
from pdmd.media import image_grid, write_png

from ..judging.checks import Statement
from ..render.formats import markup
from ..render.formats.findings import Findings
from ..render.formats.markdown_text import escape
from ..render.formats.reporter import Medium, Reporter
from ..results import provenance
from ..results.reports import delete_reports
from ..results.saved import SETS_FILE
from .result import LEGEND, SCHEMA_VERSION, SET_METRICS, SetComparison, SetScores

#: The side of a tile in a sheet of samples, in pixels.
TILE = 64


class SetsReporter(Reporter[SetComparison]):
    template = "sets.html.j2"
    has_junit_root = False

    @property
    def suite(self) -> str:
        return "sets"

    def findings(self, medium: Medium) -> Findings:
        """Return the headline, the summary and the table, which has a row for each set and a column for each metric.
        The summary begins with one line for each failed check."""
        comparison = self.comparison
        rows, narrow_rows = [], []
        for row in comparison.rows:
            rows.append([row.images.name, *(f"{value} ({interval})" for value, interval in cells(row))])
            narrow_rows.append([row.images.name, *(value for value, _ in cells(row))])
        full = Findings(
            headline=comparison.title,
            answers=comparison.summary,
            failed_answers=range(len(comparison.failed_checks)),
            head=["", *(SET_METRICS[name].title for name in comparison.rows[0].shown)],
            rows=rows,
            legend=f"{LEGEND} Ranges are 95 % confidence intervals.",
            notes=comparison.notes,
            titles_wrap=False,
        )
        left_out = "The intervals do not fit here; the page and the JSON have them."
        return replace(full, narrow=replace(full, rows=narrow_rows, legend=LEGEND, left_out=left_out))

    def cases(self) -> Sequence[Statement]:
        """Return the single test case for JUnit. Unless it failed, it counts as skipped, because no metric has a
        pass mark."""
        comparison = self.comparison
        return [Statement("sets", comparison.verdict, "; ".join([comparison.title, *comparison.summary]))]

    def record(self) -> dict[str, Any]:
        comparison = self.comparison
        sets = {}
        for row in comparison.rows:
            metrics = {name: asdict(estimate) for name, estimate in row.metrics.items()}
            sets[row.images.name] = {"n": len(row.images.embeddings), **metrics}
        return {
            "schema_version": SCHEMA_VERSION,
            "paired": False,
            "verdict": comparison.verdict,
            "passed": comparison.passed,
            "failures": comparison.failures,
            "summary": [comparison.title, *comparison.summary],
            "notes": list(comparison.notes),
            "reference": {"name": comparison.reference.name, "n": len(comparison.reference.embeddings)},
            "sets": sets,
            **provenance.without_folders(comparison.details),
            "provenance": provenance.record(),
        }

    def exhibits(self) -> dict[str, Any]:
        """Return the variables for the HTML template: a sheet of samples for each set, with the reference last, and the
        `sides_id` of the reference and the first set."""
        shown = [row.images for row in self.comparison.rows if row.images.shown]
        sheets = []
        for images in [*shown, self.comparison.reference]:
            _, png = cv2.imencode(".png", cv2.cvtColor(sheet(images.shown, 8), cv2.COLOR_RGB2BGR))
            sheets.append((images, markup.data_uri(png.tobytes(), "image/png")))
        return {
            "sheets": sheets,
            "sides": sides_id(self.comparison.reference.name, self.comparison.rows[0].images.name),
        }


def cells(row: SetScores) -> list[tuple[str, str]]:
    """Return each metric's value and interval as text, such as ("0.81", "0.76 to 0.85")."""
    texts = []
    for name in row.shown:
        estimate = row.metrics[name]
        style = "z" + SET_METRICS[name].style  # "z" prints -0 as 0
        texts.append((f"{estimate.value:{style}}", f"{estimate.low:{style}} to {estimate.high:{style}}"))
    return texts


def sides_id(base: str, student: str) -> str:
    """Return an id for these two sets. The HTML page contains it, so that a later command can tell which sets the page
    compares."""
    return f"sets-{json_sha256([base, student])[:16]}"


def sheet(images: Sequence[np.ndarray], columns: int) -> np.ndarray:
    """Return images of any size as one grid of square tiles, uint8 (H, W, 3)."""
    tiles = []
    for image in images:
        method = cv2.INTER_AREA if len(image) > TILE else cv2.INTER_NEAREST
        tiles.append(cv2.resize(image, (TILE, TILE), interpolation=method))
    return image_grid(tiles, columns)


def write(comparison: SetComparison, out: Path) -> None:
    """Write sets.json, report.md with samples.png, and report.html into a folder."""
    delete_reports(out)  # `pdmd report` may have left tables of earlier results
    reporter = SetsReporter(comparison)
    image_sets = [row.images for row in comparison.rows]

    # If the folder has an earlier sets.json, an existing samples.png is pdmd's own and is overwritten. Otherwise it may
    # be the user's, so `keeping_earlier` moves it aside.
    picture = out / "samples.png"
    has_earlier_report = bool(ownership_of(out / SETS_FILE).kind)  # a file has a kind only if pdmd wrote it
    with nullcontext(picture) if has_earlier_report else keeping_earlier(picture) as file:
        tiles: list[np.ndarray] = []
        for images in image_sets:
            tiles.extend(images.shown[:16])
        write_png(file, sheet(tiles, 16))

    names = "; ".join(images.name for images in image_sets)
    caption = f"The same noise in each column. From the top: {escape(names)}."
    write_output(out / "report.md", f"{reporter.markdown()}\n![samples](samples.png)\n\n{caption}\n")
    write_output(out / "report.html", reporter.page())
    write_output(out / SETS_FILE, reporter.json(), kind="")  # without the marker that pdmd adds to its reports
