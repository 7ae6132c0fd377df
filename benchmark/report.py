"""Step 6 of the benchmark, report: results and verdicts become files for people and for CI. Nothing is decided here.

    write_report        one result: report.md and report.html beside its result.json
    joint_report        the record of several results, the first of which is the base
    write_joint_report  that record as report.md, report.html, table.csv and table.tex
    write_page          the HTML page of `pdmd compare`

A label is the name under which a report shows a model. render/ has the record, its wording and its layouts.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, note, visible
from pdmd.io.markers import COMPARISON
from pdmd.io.outputs import write_output

from .judge import Verdict
from .metrics.quality.to_base import PAIR_METRICS
from .render.contact_sheet import write_picture
from .render.formats.markdown_text import escape
from .render.formats.markup import relative_url
from .render.formats.reporter import Reporter
from .render.page.report_page import page
from .render.paper_table import paper_tables
from .render.record.models import SameSeedValue
from .render.record.report import Report, report_of
from .render.text import report_md
from .results.saved import SavedResult, with_rows
from .results.schema import Result
from .same_seed.check import Rule
from .same_seed.pairs import check_all, pairs_of_results
from .same_seed.result import SameSeedComparison


def write_report(result: Result, out: Path) -> None:
    """Write report.md with its picture, and report.html. The result's CSV files must be in `out` already."""
    saved = with_rows(out / "result.json", result)
    report = report_of({result.model: saved})
    write_output(out / "report.md", report_md(report, write_picture(saved, out)))
    write_output(out / "report.html", page(report, out))


def joint_report(
    results: Mapping[str, SavedResult],
    verdicts: Mapping[str, Verdict],
    same_seed: Rule | None = None,
) -> Report:
    """Return the report of several results. `verdicts` are by label, like `results`.

    With `same_seed`, each sample is also compared with the base's from the same seed, by that rule.
    """
    base = next(iter(results.values()))
    values = {label: _same_seed_values(base, results[label], same_seed) for label in verdicts} if same_seed else {}
    return report_of(results, verdicts, values)


def _same_seed_values(base: SavedResult, student: SavedResult, rule: Rule) -> dict[str, SameSeedValue]:
    """Return means such as the PSNR against the base's samples, and how many samples the `rule` counts as the same."""
    try:
        checks = check_all(pairs_of_results(base, student).pairs, rule, quiet=True)
    except UserError as error:
        note(f"{student.name} gets no PSNR or SSIM: {error}")
        return {}
    pairs = SameSeedComparison(base.name, student.name, rule, checks=checks)
    cells = pairs.mean_cells()
    values = {}
    for name, mean in pairs.means.items():
        metric = PAIR_METRICS[name]
        values[metric.title] = SameSeedValue(mean.value, *cells[metric.title], metric.direction)
    same_count = len(checks) - len(pairs.failed)
    values["same sample"] = SameSeedValue(same_count / len(checks), f"{same_count} of {len(checks)}")
    return values


def write_joint_report(report: Report, out: Path) -> list[Path]:
    """Write report.md and report.html, and return their paths. table.csv and table.tex are written beside them."""
    links = []
    for model in report.models:
        links.append(f"- [{escape(model.label)}]({relative_url(model.saved.path.with_name('report.md'), out)})")
    reports = {out / "report.md": report_md(report, links), out / "report.html": page(report, out)}
    for path, text in reports.items():
        write_output(path, text)
    for name, text in paper_tables({model.label: model.saved for model in report.models}, report.students).items():
        try:
            write_output(out / name, text, kind="")  # the text has its marker already
        except UserError as error:  # as when a folder has the table's name, which must not cost the reports
            note(str(error))
    return list(reports)


def write_page(reporter: Reporter[Any], *paths: Path, quiet: bool = False) -> None:
    """Write a comparison's HTML page to each of the paths, which share a folder, and print the last path."""
    html = reporter.page(paths[0].parent)
    for path in paths:
        write_output(path, html, COMPARISON)
    if not quiet:
        print(f"page: {visible(paths[-1])}")
