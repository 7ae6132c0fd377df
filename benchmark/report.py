"""Step 6, report: results and verdicts become files for people and for CI. Nothing is decided here.

    write_report         one result: report.md and report.html beside its result.json
    write_joint_report   several results: the same two files, which open with the verdicts and one table
    write_comparison     `pdmd compare`: the terminal, a pull-request comment, JUnit XML and JSON

render/ has the words, tables, plots and templates that all of them share.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, visible
from pdmd.io.markers import COMPARISON
from pdmd.io.outputs import write_output

from .judge import Verdict
from .judging.checks import word
from .judging.comparison import Comparison
from .render import words
from .render.answer import beside_the_shares, gained_and_kept, share_columns, shares_kept
from .render.artefact_table import artefact_table
from .render.base_ids import ids_in_base, with_ids_of_base
from .render.comparison_page import evidence_of_failure
from .render.headline import failed_gates, headline_of
from .render.markdown import joint, markdown
from .render.more_seeds import pace_of
from .render.overview import ABSENT, BASE, Answer, ModelRow, Overview
from .render.overview_notes import advice_for, against_undistilled, differences, warn_of_fast_base
from .render.pictures import write_picture
from .render.reporter import Reporter
from .render.results_page import results_page
from .render.sampling import other_sampling
from .render.summary import EARLY_STOP
from .results.result import Result, is_undistilled
from .results.saved import SavedResult, with_rows
from .same_seed.check import Rule
from .same_seed.pairs import pairs_of_results
from .same_seed.result import SameSeedComparison
from .same_seed.steps import check_all


def write_report(result: Result, out: Path) -> None:
    """Write report.md with its picture, and report.html. The result's CSV files must be in `out` already."""
    saved = with_rows(out / "result.json", result)
    write_output(out / "report.md", markdown(saved, write_picture(saved, out)))
    write_output(out / "report.html", results_page({result.model: saved}, out))


def write_joint_report(results: Mapping[str, SavedResult], overview: Overview | None, out: Path) -> list[Path]:
    """Write report.md and report.html of several results, keyed by label. Returns the paths of both."""
    reports = {
        out / "report.md": joint(results, out, overview),
        out / "report.html": results_page(overview.side_by_side if overview else results, out, overview),
    }
    for path, text in reports.items():
        write_output(path, text)
    return list(reports)


def write_comparison(
    reporter: Reporter[Any], markdown: Path | None, junit: Path | None, write_json: Callable[[str], None]
) -> None:
    """Print a comparison, and write it in the formats for CI that were asked for. There is a `reporter` for each kind
    of comparison: of prompts (render/comparison_reporter.py), of samples from the same seed, and of unpaired sets."""
    reporter.show()
    if markdown:
        write_output(markdown, reporter.markdown(), COMPARISON)
    if junit:
        write_output(junit, reporter.junit(), COMPARISON)
    write_json(reporter.json())


def write_page(reporter: Reporter[Any], *paths: Path) -> None:
    """Write a comparison's page to each of the paths, and name the last."""
    page = reporter.page()
    for path in paths:
        write_output(path, page, COMPARISON)
    print(f"page: {visible(paths[-1])}")


def overview_of(
    results: Mapping[str, SavedResult],
    verdicts: Mapping[str, Verdict],
    command: str = "",
    same_seed: Rule | None = None,
    guessed_base: bool = False,
    started: float | None = None,
) -> Overview:
    """The table of several results, whose first is the base, with the sentences around it.

    `command` is the benchmark that has just made the results, and `started` is when it began. With the rule
    `same_seed`, the table also compares each sample with the base's. If the base was guessed and looks like the faster
    model, there is a warning.
    """
    base_label, base = next(iter(results.items()))
    base_row, rows, side_by_side = ModelRow(base_label, base, BASE), [], {base_label: base}
    comparisons = {label: verdict.comparison for label, verdict in verdicts.items()}
    students = [label for label in verdicts if len(verdicts) == 1 or not is_undistilled(results[label].result)]
    columns = share_columns(comparisons[label] for label in students or verdicts)
    for label, verdict in verdicts.items():
        row = _row(label, base, results[label], verdict, has_answer=label in students)
        row = replace(row, kept=shares_kept(verdict.comparison, columns))
        rows.append(_with_pairs(row, base_row, same_seed) if same_seed else row)
        side_by_side[label] = with_ids_of_base(results[label], base, verdict.comparison)

    subjects = [row for row in rows if row.has_answer]
    answers, script_lines = [], []
    for row in subjects:
        comparison = comparisons[row.label]
        both = f"{row.label} against {base_label}"
        answers.append(
            _answer(row.label, comparison) if row.status else Answer(f"{both}: {gained_and_kept(comparison)}")
        )
        if gates := failed_gates(comparison):
            script_lines.append(f"{row.label}: {row.verdict}: {', '.join(map(words.with_gate, gates))}")
        if row.status and len(subjects) == 1:
            calls = comparison.speedup.nfe_in_words("calls") if comparison.speedup else ""
            script_lines.append(f"{both}: {calls or row.verdict}")

    notes = against_undistilled(rows)
    if any(saved.result.stopped_early for saved in results.values()):
        notes.append(f"{EARLY_STOP[0].upper()}{EARLY_STOP[1:]}.")
    judged = {row.label: comparisons[row.label] for row in subjects or rows if row.status}
    overview = Overview(
        rows=[base_row, *rows],
        answers=answers,
        artefacts=artefact_table(side_by_side, comparisons),
        side_by_side=side_by_side,
        notes=notes,
        advice=advice_for(judged, command, pace_of(results.values(), started) if started else 0.0),
        gates=next((verdict.own_gates for verdict in verdicts.values()), ""),
        script_lines=script_lines,
    )
    if guessed_base:
        warn_of_fast_base(overview)
    return overview


def _answer(label: str, comparison: Comparison) -> Answer:
    headline = headline_of(comparison)
    return Answer(headline.about(label), [remark.text for remark in headline.remarks])


def _row(label: str, base: SavedResult, student: SavedResult, verdict: Verdict, has_answer: bool) -> ModelRow:
    """A model's row: its verdict, what it keeps of the base, and what else a reader has to know."""
    comparison, aligned = verdict.comparison, verdict.aligned
    details = []
    if not verdict.status:
        details += [f"no verdict: {verdict.refusal}", *words.artefacts_in_brief(comparison)]
    elif not has_answer:
        headline = headline_of(comparison)
        details += [str(headline), *(remark.text for remark in headline.remarks)]
    details += beside_the_shares(comparison)
    caveats = " ".join(comparison.caveats) if verdict.status else ""
    details += [note for note in aligned.noise_notes if note not in caveats]
    if aligned.results.unpaired_seeds:
        details.append("its shares and its verdict rest on the seeds that both sides have")
    if not is_undistilled(student.result):  # its name has its solver
        details += other_sampling(base.result, student.result)
    if comparison.speedup and comparison.speedup.problem:
        details.append(comparison.speedup.problem)
    base_ids = ids_in_base(base, comparison)
    return ModelRow(
        label,
        student,
        word(verdict.status) or ABSENT,
        speedup=comparison.speedup,
        details=details,
        changes=differences(comparison),
        distance=comparison.distance,
        fails_on_quality=comparison.fails_on_quality,
        status=verdict.status,
        has_answer=has_answer,
        evidence={base_ids.get(key, key): reason for key, reason in evidence_of_failure(comparison).items()},
    )


def _with_pairs(row: ModelRow, base: ModelRow, rule: Rule) -> ModelRow:
    """A model's row with its means to the base, and with the number of its samples that are still the base's."""
    try:
        checks = check_all(pairs_of_results(base.saved, row.saved).pairs, rule, quiet=True)
    except UserError as error:
        return replace(row, details=[*row.details, f"no PSNR or SSIM: {error}"])
    pairs = SameSeedComparison(base.label, row.label, rule, checks=checks)
    same = f"{len(checks) - len(pairs.failed)} of {len(checks)}"
    return replace(row, to_base=pairs.mean_cells() | {"same sample": (same, "")})
