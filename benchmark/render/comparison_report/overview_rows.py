"""Fills the overview from the verdicts of the models.

A student's headline stands above the table, and that of an undistilled teacher goes into the details of its row. A
model whose result does not fit the gates has an empty status.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from ...artefacts.faults import TOTAL_FAILURES
from ...judge import Verdict
from ...judging.base import compare_command
from ...judging.checks import word
from ...judging.comparison import Comparison
from ...metrics.table import TABLE_NOUNS
from ...results.saved import SavedResult
from ...results.schema import is_undistilled
from ...samples.speed import SPEED
from ..result_report.overview import ABSENT, BASE, Answer, ModelRow, Overview
from ..result_report.summary import EARLY_STOP
from ..verdict import words
from ..verdict.headline import failed_gates, headline_of
from ..verdict.key_rows import key_metrics
from ..verdict.next_step import STAYS_GREEN, hides_probable_loss
from ..verdict.sampler_notes import other_sampling
from ..verdict.shares_kept import (
    ROW_ADJECTIVES,
    beside_the_shares,
    by_noun,
    share_columns,
    shares_kept,
)
from ..verdict.suite_answer import gained_and_kept
from ..verdict.tables import about_intervals
from .artefact_table import artefact_table
from .base_ids import ids_in_base, with_ids_of_base
from .comparison_page import is_motion_at_fault, opening_evidence
from .overview_notes import advice_for, against_undistilled, differences


def model_rows(results: Mapping[str, SavedResult], verdicts: Mapping[str, Verdict]) -> list[ModelRow]:
    """Return the row of the base, which is the first result, and a row for each verdict. Both mappings are by label.

    The students get a headline above the table, and decide which columns of shares it has. An undistilled teacher
    counts as a student only if it has the only verdict.
    """
    (base_label, base), *_ = results.items()
    students = [label for label in verdicts if len(verdicts) == 1 or not is_undistilled(results[label].result)]
    columns = share_columns(verdicts[label].comparison for label in students or verdicts)
    rows = [ModelRow(base_label, base, BASE)]
    for label, verdict in verdicts.items():
        row = _row(label, base, results[label], verdict, is_student=label in students)
        rows.append(replace(row, kept=shares_kept(verdict.comparison, columns)))
    return rows


def _row(label: str, base: SavedResult, model: SavedResult, verdict: Verdict, is_student: bool) -> ModelRow:
    """Return a model's row, still without its shares."""
    comparison = verdict.comparison
    details = _details(base, model, verdict, is_student)
    base_ids = ids_in_base(base, comparison)
    return ModelRow(
        label,
        model,
        word(verdict.status) or ABSENT,
        speedup=comparison.speedup,
        details=details,
        repeats=[*words.repeated_caveats(comparison), *_remarks_on_frozen_clips(comparison)],
        changes=differences(comparison),
        distance=comparison.distance,
        fails_on_quality=comparison.fails_on_quality,
        status=verdict.status,
        is_student=is_student,
        evidence={base_ids.get(key, key): reason for key, reason in opening_evidence(comparison).items()},
        key_metrics=key_metrics(comparison),
        key_topics=_key_topics(comparison),
        motion_is_at_fault=is_motion_at_fault(comparison),
    )


def _key_topics(comparison: Comparison) -> list[str]:
    """Return the topics that decide the verdict or answer the suite's question, such as "typical motion"."""
    metrics = key_metrics(comparison)
    topics = []
    for noun, change in by_noun(comparison, TABLE_NOUNS).items():
        if change.metric in metrics:
            topics += [ROW_ADJECTIVES.get(row.name, "") + noun for row in change.rows]
    return topics


def _details(base: SavedResult, model: SavedResult, verdict: Verdict, is_student: bool) -> list[str]:
    """Return what a reader has to know about a model that neither its cells nor a headline above the table say."""
    comparison, aligned = verdict.comparison, verdict.aligned
    is_judged = bool(verdict.status)
    details = []
    if not is_judged:
        details += [f"no verdict: {verdict.refusal}", *words.artefacts_in_brief(comparison)]
    elif not is_student:
        headline = headline_of(comparison)
        details += [str(headline), *(remark.text for remark in headline.remarks)]
    details += beside_the_shares(comparison)
    said_by_headline = " ".join(comparison.caveats) if is_judged else ""
    details += [note for note in aligned.noise_notes if note not in said_by_headline]
    if aligned.results.unpaired_seeds:
        details.append("its shares and its verdict rest on the seeds that both sides have")
    if not is_undistilled(model.result):  # the name of an undistilled teacher already has its solver
        details += other_sampling(base.result, model.result)
    if comparison.speedup and comparison.speedup.problem:
        details.append(comparison.speedup.problem)
    return details


def _remarks_on_frozen_clips(comparison: Comparison) -> list[str]:
    """Return the remarks on prompts that have lost all motion, if the overview names as many frozen or blank clips."""
    named: set[str] = set()
    for count in comparison.faults:
        if count.name in TOTAL_FAILURES and count.stands_out:
            named.update(count.prompts)
    return [words.stopped_words(change) for change in comparison.changes if 0 < change.judged.stopped <= len(named)]


def overview_with_sentences(
    base_row: ModelRow, rows: list[ModelRow], verdicts: Mapping[str, Verdict], command: str
) -> Overview:
    """Return the overview of these rows, with the headlines above the table, and the notes and the advice below it.

    `command` is the benchmark that has just made the results. The advice uses it to say how to add seeds.
    """
    base_label, base = base_row.label, base_row.saved
    results = [row.saved for row in (base_row, *rows)]
    comparisons = {label: verdict.comparison for label, verdict in verdicts.items()}
    side_by_side = {base_label: base}  # all results, with the same ids for samples that belong together
    for row in rows:
        side_by_side[row.label] = with_ids_of_base(row.saved, base, comparisons[row.label])

    students = [row for row in rows if row.is_student]
    answers = [_answer(row, base_label, comparisons[row.label]) for row in students]
    script_lines = _script_lines(students, base_label, comparisons)
    notes = against_undistilled(rows)
    if any(saved.result.stopped_early for saved in results):
        notes.append(f"{EARLY_STOP[0].upper()}{EARLY_STOP[1:]}.")
    judged = {row.label: comparisons[row.label] for row in students or rows if row.status}
    return Overview(
        rows=[base_row, *rows],
        answers=answers,
        artefacts=artefact_table(side_by_side, comparisons),
        side_by_side=side_by_side,
        notes=notes,
        advice=advice_for(judged, command),
        gates=next((verdict.own_gates for verdict in verdicts.values()), ""),  # all verdicts have the same gates
        compare_commands=[_compare_command(verdicts[row.label]) for row in students if row.status],
        script_lines=script_lines,
        has_speed_gate=any(SPEED in comparison.statuses for comparison in comparisons.values()),
        intervals=list(dict.fromkeys(map(about_intervals, judged.values()))),
    )


def _compare_command(verdict: Verdict) -> str:
    """Return the `pdmd compare` command that gives the same verdict, and with it an exit code."""
    results = verdict.comparison.results
    return compare_command(results.base, results.student, verdict.own_gates, bool(results.other_noise))


def _answer(row: ModelRow, base_label: str, comparison: Comparison) -> Answer:
    """Return a student's headline with its remarks. Without a verdict, it says what the student gains and keeps."""
    if not row.status:
        return Answer(f"{row.label} against {base_label}: {gained_and_kept(comparison)}")
    headline = headline_of(comparison)
    remarks = [remark.text for remark in headline.remarks]
    if hides_probable_loss(comparison):
        remarks.insert(0, STAYS_GREEN)
    return Answer(headline.about(row.label), remarks)


def _script_lines(students: Sequence[ModelRow], base_label: str, comparisons: Mapping[str, Comparison]) -> list[str]:
    """Return the lines that users' scripts search the output for.

    Each student that failed a gate gets a line with those gates. If there is only one student and it was judged, a
    further line compares its NFE with the base's, or gives its verdict if there is no such comparison.
    """
    lines = []
    for row in students:
        comparison = comparisons[row.label]
        if gates := failed_gates(comparison):
            lines.append(f"{row.label}: {row.verdict}: {', '.join(map(words.with_gate, gates))}")
        if row.status and len(students) == 1:
            calls = comparison.speedup.nfe_in_words("calls") if comparison.speedup else ""
            lines.append(f"{row.label} against {base_label}: {calls or row.verdict}")
    return lines
