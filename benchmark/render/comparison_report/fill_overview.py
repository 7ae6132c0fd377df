"""Fills the overview, the table of several models that `pdmd bench` and `pdmd report` show, from their verdicts.

Each model has been compared with the first, the base. `model_rows` makes a row for each, with what it keeps of the base
in topics such as motion. `overview_with_sentences` adds the text around the table:

    student FAILED: it keeps only 48 % of the motion (39 to 62).    <- a headline for each student
    model    NFE  optical flow  mean motion kept  verdict
    teacher  80   2.10          100 %             base
    student  4    1.01          48 % (39 to 62)   FAILED
    What to do: the student moves too little: ...                   <- details, notes and advice

An undistilled teacher gets no headline above the table. Its headline goes into the details of its row instead.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from pdmd.errors import warn

from ...artefacts.faults import TOTAL_FAILURES
from ...judge import Verdict
from ...judging.base import nfe_of
from ...judging.checks import FAILED, word
from ...judging.comparison import Comparison, ShareOfBase
from ...judging.evidence import Basis
from ...metrics.table import LIKENESS, SHARPNESS, TABLE_NOUNS
from ...results.saved import SavedResult
from ...results.schema import is_teacher, is_undistilled
from ...results.stored_user_metrics import spec_in
from ...samples.manifest import grouped
from ...samples.speed import rounded, speedup
from ..result_report.overview import ABSENT, BASE, Answer, ModelRow, Overview
from ..result_report.summary import EARLY_STOP
from ..verdict import sentences, words
from ..verdict.answers import other_sampling
from ..verdict.causes import artefacts_in_brief
from ..verdict.headline import headline_of
from ..verdict.key_numbers import by_noun, share_kept
from ..verdict.more_seeds import command_for_both
from ..verdict.next_step import advised_seeds, next_step
from ..verdict.suite_answer import gained_and_kept
from ..verdict.tables import about_intervals, key_metrics
from ..verdict.unchecked import unchecked_line
from .artefact_table import artefact_table
from .base_ids import with_ids_of_base


def model_rows(results: Mapping[str, SavedResult], verdicts: Mapping[str, Verdict]) -> list[ModelRow]:
    """Return the row of the base, which is the first result, and a row for each verdict. Both mappings are by label.

    The students get a headline above the table, and decide which columns of shares it has. An undistilled teacher
    counts as a student only if it has the only verdict.
    """
    (base_label, base), *_ = results.items()
    students = [label for label in verdicts if len(verdicts) == 1 or not is_undistilled(results[label].result)]
    columns = _share_columns(verdicts[label].comparison for label in students or verdicts)
    rows = [ModelRow(base_label, base, BASE)]
    for label, verdict in verdicts.items():
        row = _row(label, base, results[label], verdict, is_student=label in students)
        rows.append(replace(row, kept=shares_kept(verdict.comparison, columns)))
    return rows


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
        unchecked=unchecked_line(list(judged.values())),
        advice=advice_for(judged, command),
        gates=next((verdict.gates_file for verdict in verdicts.values()), ""),  # all verdicts have the same gates
        has_speed_gate=any(comparison.speed_gate for comparison in comparisons.values()),
        intervals=list(dict.fromkeys(map(about_intervals, judged.values()))),
    )


# A model's row.


def _row(label: str, base: SavedResult, model: SavedResult, verdict: Verdict, is_student: bool) -> ModelRow:
    """Return a model's row, still without its shares."""
    comparison = verdict.comparison
    details = _details(base, model, verdict, is_student)
    return ModelRow(
        label,
        model,
        word(verdict.status) or ABSENT,
        speedup=comparison.speedup,
        details=details,
        repeats=_remarks_on_frozen_clips(comparison),
        changes=differences(comparison),
        distance=comparison.distance,
        fails_on_quality=comparison.fails_on_quality,
        status=verdict.status,
        is_student=is_student,
        key_metrics=key_metrics(comparison),
        key_topics=_key_topics(comparison),
    )


def _share_columns(comparisons: Iterable[Comparison]) -> dict[str, set[Basis]]:
    """Choose the columns of shares in the table of several models: for each topic's noun, its bases.

    A basis gets a column if any comparison quotes it, so that the numbers in the table agree with the headlines.
    """
    columns: dict[str, set[Basis]] = {}
    for comparison in comparisons:
        for noun, change in by_noun(comparison, TABLE_NOUNS).items():
            columns.setdefault(noun, set()).add(change.judged.basis)
    return columns


def shares_kept(comparison: Comparison, columns: Mapping[str, set[Basis]]) -> dict[str, ShareOfBase]:
    """Return the student's share in each of the `columns`, by a head such as "motion" or "typical motion"."""
    shares = {}
    for noun, change in by_noun(comparison, TABLE_NOUNS).items():
        for basis in sorted(columns.get(noun, {change.judged.basis})):
            kept = share_kept(change.on_basis(basis)) if change.figure(basis) else None
            if kept:
                shares[words.topic_on_basis(noun, basis)] = kept
    return shares


def _beside_the_shares(comparison: Comparison) -> list[str]:
    """Return remarks on what `shares_kept` leaves out: topics without a share, and prompts that lost all motion."""
    remarks = []
    for change in by_noun(comparison, TABLE_NOUNS).values():
        if share_kept(change) is None:
            remarks.append(words.titled_change(change))
        elif change.judged.stopped > 0:
            remarks.append(words.stopped_words(change))
    return remarks


def _key_topics(comparison: Comparison) -> list[str]:
    """Return the topics that decide the verdict or answer the suite's question, such as "typical motion"."""
    metrics = key_metrics(comparison)
    topics = []
    for noun, change in by_noun(comparison, TABLE_NOUNS).items():
        if change.metric in metrics:
            topics += [words.topic_on_basis(noun, figure.basis) for figure in change.figures]
    return topics


def _details(base: SavedResult, model: SavedResult, verdict: Verdict, is_student: bool) -> list[str]:
    """Return what a reader has to know about a model that neither its cells nor a headline above the table say."""
    comparison, aligned = verdict.comparison, verdict.aligned
    is_judged = bool(verdict.status)
    details = []
    if not is_judged:  # the gates do not fit its result
        details += [f"no verdict: {verdict.refusal}", *artefacts_in_brief(comparison)]
    elif not is_student:
        headline = headline_of(comparison)
        details += [str(headline), *(remark.text for remark in headline.remarks)]
    details += _beside_the_shares(comparison)
    said_by_headline = " ".join(comparison.caveats) if is_judged else ""
    details += [note for note in aligned.correction_notes if note not in said_by_headline]
    if aligned.results.unpaired_seeds:
        details.append("its shares and its verdict rest on the seeds that both sides have")
    if not is_undistilled(model.result):  # the name of an undistilled teacher already has its solver
        details += other_sampling(base.result, model.result)
    if comparison.speedup and comparison.speedup.problem:
        details.append(comparison.speedup.problem)
    return details


def differences(comparison: Comparison) -> list[str]:
    """Return a line on the change in each metric that has no share in the overview.

    A metric is skipped if it has too few prompts for a confidence interval, unless some prompts have lost all motion.
    """
    lines = []
    with_share = {change.metric for change in by_noun(comparison, TABLE_NOUNS).values()}
    for change in map(words.as_quoted, comparison.changes):
        has_frozen_prompts = change.judged.stopped > 0
        if change.metric in with_share or not (change.judged.interval or has_frozen_prompts):
            continue
        line = words.titled_change(change)

        # Artefacts can raise a metric. So a gain gets a caveat if the model fails on quality.
        _, most_loss = change.losses  # the ends of the confidence interval; a loss is positive if the model is worse
        is_clear_gain = most_loss < 0
        measures_quality = spec_in(comparison.results.student.result, change.metric).is_guard
        if comparison.fails_on_quality and is_clear_gain and not measures_quality:
            line += f", but {sentences.ARTEFACT_CAVEAT}"

        # LIKENESS is the similarity of the model's samples to the base's. It belongs to neither result alone, so the
        # report's page has no values of it, and the least similar prompts are named here.
        worst = [prompt.id for prompt in change.prompts[:NAMED_PROMPTS] if prompt.loss > 0]
        if change.metric == LIKENESS and worst:
            line += f"; least in {', '.join(worst)}"
        lines.append(line)
    return lines


def _remarks_on_frozen_clips(comparison: Comparison) -> list[str]:
    """Return the remarks such as "3 of 20 prompts have lost all motion" that a terminal may leave out, because another
    line of the overview names at least as many frozen or blank clips."""
    named_prompts: set[str] = set()
    for count in comparison.faults:
        if count.name in TOTAL_FAILURES and count.stands_out:  # clips that are frozen, blank or pure noise
            named_prompts.update(count.prompts)
    remarks = []
    for change in comparison.changes:
        frozen_count = change.judged.stopped
        if 0 < frozen_count <= len(named_prompts):
            remarks.append(words.stopped_words(change))
    return remarks


# The lines above the table, and those for scripts.


def _answer(row: ModelRow, base_label: str, comparison: Comparison) -> Answer:
    """Return a student's headline with its remarks. Without a verdict, it says what the student gains and keeps."""
    if not row.status:
        return Answer(f"{row.label} against {base_label}: {gained_and_kept(comparison)}")
    headline = headline_of(comparison)
    remarks = [remark.text for remark in headline.remarks]
    return Answer(headline.about(row.label), remarks)


# The lines below the table: advice, notes on undistilled teachers, and a warning.

NAMED_PROMPTS = 3  # in one line
#: An undistilled teacher keeps as much as a model if none of its shares is lower by more than this.
SHARE_TOLERANCE = 0.03
#: Without their NFE, one model counts as slower than another if it takes this many times as long.
CLEARLY_SLOWER = 1.5


def advice_for(comparisons: Mapping[str, Comparison], command: str) -> list[str]:
    """Return one thing to do about each model that did not pass. Models that get the same advice share a line.

    `comparisons` are by the model's label. `command` is the benchmark that has just made the results.
    """
    labels_by_advice: dict[str, list[str]] = {}
    neediest = _neediest_of_benchmark(comparisons, command)
    for label in comparisons:
        comparison = comparisons[neediest.get(label, label)]  # models that need more seeds share one advice
        if advice := next_step(comparison, command, max_remedies=1):
            labels_by_advice.setdefault(advice, []).append(label)
    if len(comparisons) == 1:
        return [f"What to do: {advice}" for advice in labels_by_advice]
    return [f"What to do for {', '.join(labels)}: {advice}" for advice, labels in labels_by_advice.items()]


def _neediest_of_benchmark(comparisons: Mapping[str, Comparison], command: str) -> dict[str, str]:
    """Map each model that needs more seeds to the model of the same benchmark that needs the most, both by label.

    More seeds can settle an undecided verdict. But the command that repeats a benchmark has one --seeds for all its
    models, so they all get the advice of the model that needs the most.
    """
    seeds = {label: advised_seeds(comparison) for label, comparison in comparisons.items()}
    undecided = [label for label in seeds if seeds[label]]
    labels_by_command = grouped(undecided, lambda label: command_for_both(comparisons[label], command))
    neediest: dict[str, str] = {}
    for labels in labels_by_command.values():
        neediest |= dict.fromkeys(labels, max(labels, key=lambda label: seeds[label]))
    return neediest


def against_undistilled(rows: Sequence[ModelRow]) -> list[str]:
    """Say what training has gained for each model that has not failed. Returns [] without undistilled teachers.

    A model gets a sentence with its speed-up over the cheapest undistilled teacher that keeps as much of the base. One
    last sentence names all models that none of them matches.
    """
    teachers = [row for row in rows if is_undistilled(row.saved.result)]
    if not teachers:
        return []
    models = [row for row in rows if not is_undistilled(row.saved.result) and row.status != FAILED]
    sentences, unmatched = [], []
    for model in models:
        as_good = [teacher for teacher in teachers if keeps_as_much(teacher, model)]
        if as_good:
            cheapest = min(as_good, key=_nfe)
            gain = speedup(cheapest.speed, model.speed) or "not timed"
            rival = f"{cheapest.label}, the cheapest undistilled teacher that keeps as much"
            if not any(SHARPNESS in topic for topic in model.kept):
                rival += " (but sharpness was not measured)"
            sentences.append(f"{model.label} against {rival}: {gain}")
        else:
            unmatched.append(model.label)
    if unmatched:
        most = max(map(_nfe, teachers))
        sentences.append(f"No undistilled teacher with up to {most} NFE keeps as much as {' or '.join(unmatched)}.")
    return sentences


def keeps_as_much(teacher: ModelRow, model: ModelRow) -> bool:
    """Return whether `teacher` has not failed, and keeps as much as `model` in every topic, including sharpness.

    It may keep SHARE_TOLERANCE less. A share of `model` above 100 % counts as 100 %.
    """
    if teacher.status == FAILED:
        return False
    for topic, kept in model.kept.items():
        if topic not in teacher.kept or teacher.kept[topic].share < min(kept.share, 1) - SHARE_TOLERANCE:
            return False
    return True


def warn_of_fast_base(overview: Overview) -> None:
    """Warn if the base looks like the faster model, because all shares and verdicts are then reversed."""
    base, *others = overview.rows
    for row in others:
        if is_undistilled(row.saved.result):
            continue
        if evidence := _why_base_looks_faster(base, row):
            warn(
                f"the base {base.label} looks like the faster model ({evidence}); to judge the others against "
                f"{row.label}, add --base {shlex.quote(row.label)}"
            )
            return


def _why_base_looks_faster(base: ModelRow, other: ModelRow) -> str:
    """Return what suggests that the base is faster than the `other` model, or "" if nothing does.

    The NFE decides if both models have one. Next comes a clear difference in time, and last which model is a teacher.
    """
    if _nfe(base) and _nfe(other):
        return f"{_nfe(base)} NFE against {_nfe(other)}" if _nfe(base) < _nfe(other) else ""
    if base.speed and other.speed:
        base_seconds, other_seconds = base.speed.unbatched().seconds, other.speed.unbatched().seconds
        if other_seconds > CLEARLY_SLOWER * base_seconds:
            return f"{rounded(base_seconds)} s a sample against {rounded(other_seconds)}"
        if base_seconds > CLEARLY_SLOWER * other_seconds:
            return ""
    if is_teacher(other.saved.result) and not is_teacher(base.saved.result):
        return f"only {other.label} is known to be a teacher"
    return ""


def _nfe(row: ModelRow) -> int:
    """Return the model's network evaluations per sample, or 0 if they are not known."""
    return nfe_of(row.saved.result)
