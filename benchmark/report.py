"""Step 6 of the benchmark, report: results and verdicts become files for people and for CI. Nothing is decided here.

    write_report        one result: report.md and report.html beside its result.json
    overview_of         the table of several results, with each model's verdict
    write_joint_report  several results: report.md and report.html, and that table as table.csv and table.tex
    write_comparison    `pdmd compare`: the terminal, a pull-request comment, JUnit XML and JSON
    write_page          `pdmd compare`: the HTML page

Of several results, the first is the base, against which the others are judged. A label is the name under which a report
shows a model. render/ has the wording and the layout.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, note, visible
from pdmd.io.markers import COMPARISON
from pdmd.io.outputs import write_output

from .judge import Verdict
from .metrics.quality.to_base import PAIR_METRICS
from .render.comparison_report.fill_overview import model_rows, overview_with_sentences, warn_of_fast_base
from .render.contact_sheet import write_picture
from .render.formats.reporter import Reporter
from .render.page.report_page import page
from .render.paper_table import paper_tables
from .render.record.report import report_of
from .render.result_report.markdown import joint, markdown
from .render.result_report.overview import ModelRow, Overview, ValueToBase
from .results.saved import SavedResult, with_rows
from .results.schema import Result
from .same_seed.check import Rule
from .same_seed.pairs import check_all, pairs_of_results
from .same_seed.result import SameSeedComparison


def write_report(result: Result, out: Path) -> None:
    """Write report.md with its picture, and report.html. The result's CSV files must be in `out` already."""
    saved = with_rows(out / "result.json", result)
    write_output(out / "report.md", markdown(saved, write_picture(saved, out)))
    write_output(out / "report.html", page(report_of({result.model: saved}), out))


def overview_of(
    results: Mapping[str, SavedResult],
    verdicts: Mapping[str, Verdict],
    command: str = "",
    same_seed: Rule | None = None,
    guessed_base: bool = False,
) -> Overview:
    """Return the table of several results, with the sentences around it. `verdicts` are by label, like `results`.

    command       the command line that has just made the results, for the advice in the sentences
    same_seed     if given, the table also compares each sample with the base's from the same seed, by this rule
    guessed_base  whether pdmd has guessed the base. It then warns if the base looks like the faster model
    """
    base_row, *rows = model_rows(results, verdicts)
    if same_seed:
        rows = [_with_same_seed_columns(row, base_row, same_seed) for row in rows]
    overview = overview_with_sentences(base_row, rows, verdicts, command)
    if guessed_base:
        warn_of_fast_base(overview)
    return replace(overview, report=report_of(results, verdicts, command))


def _with_same_seed_columns(row: ModelRow, base: ModelRow, rule: Rule) -> ModelRow:
    """Return a model's row with the columns of --same-seed: means such as the PSNR against the base's samples, and the
    number of samples that the `rule` still counts as the same."""
    try:
        checks = check_all(pairs_of_results(base.saved, row.saved).pairs, rule, quiet=True)
    except UserError as error:
        return replace(row, details=[*row.details, f"no PSNR or SSIM: {error}"])
    pairs = SameSeedComparison(base.label, row.label, rule, checks=checks)
    cells = pairs.mean_cells()
    to_base = {}
    for name, mean in pairs.means.items():
        metric = PAIR_METRICS[name]
        to_base[metric.title] = ValueToBase(mean.value, *cells[metric.title], metric.direction)
    same_count = len(checks) - len(pairs.failed)
    to_base["same sample"] = ValueToBase(same_count / len(checks), f"{same_count} of {len(checks)}")
    return replace(row, to_base=to_base)


def write_joint_report(results: Mapping[str, SavedResult], overview: Overview | None, out: Path) -> list[Path]:
    """Write report.md and report.html of several results, keyed by label. Returns the paths of both.

    The `overview`, from `overview_of`, is the table with which the reports open. table.csv and table.tex are written
    beside the reports.
    """
    reports = {
        out / "report.md": joint(results, out, overview),
        out / "report.html": page((overview and overview.report) or report_of(results), out),
    }
    for path, text in reports.items():
        write_output(path, text)
    for name, text in paper_tables(results, overview.rows[1:] if overview else ()).items():
        try:
            write_output(out / name, text, kind="")  # the text has its marker already
        except UserError as error:  # as when a folder has the table's name, which must not cost the reports
            note(str(error))
    return list(reports)


def write_comparison(
    reporter: Reporter[Any], markdown: Path | None, junit: Path | None, write_json: Callable[[str], None]
) -> None:
    """Print a comparison, and write it as Markdown and JUnit XML if paths are given. `write_json` gets the JSON."""
    reporter.show()
    if markdown:
        write_output(markdown, reporter.markdown(), COMPARISON)
    if junit:
        write_output(junit, reporter.junit(), COMPARISON)
    write_json(reporter.json())


def write_page(reporter: Reporter[Any], *paths: Path) -> None:
    """Write a comparison's HTML page to each of the paths, and print the last path."""
    html = reporter.page(paths[0].parent)
    for path in paths:
        write_output(path, html, COMPARISON)
    print(f"page: {visible(paths[-1])}")
