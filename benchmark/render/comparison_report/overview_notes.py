"""Writes the lines around the overview: advice, changes in further metrics, and warnings."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence

from pdmd.errors import warn

from ...judging.base import nfe_of
from ...judging.checks import FAILED
from ...judging.comparison import Comparison
from ...metrics.table import LIKENESS, SHARPNESS, title
from ...results.schema import is_teacher, is_undistilled
from ...results.stored_user_metrics import spec_in
from ...samples.manifest import grouped
from ...samples.speed import rounded, speedup
from ..result_report.overview import ModelRow, Overview
from ..verdict import words
from ..verdict.more_seeds import command_for_both
from ..verdict.next_step import advised_seeds, next_step
from ..verdict.shares_kept import further_changes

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
        comparison = comparisons[neediest.get(label, label)]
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


def differences(comparison: Comparison) -> list[str]:
    """Return a line on the change in each metric that has no share in the overview.

    A metric is skipped if it has too few prompts for a confidence interval, unless some prompts have lost all motion.
    """
    lines = []
    # A metric's change may be measured in several ways. `with_leading_row` puts the one to quote into `change.judged`.
    for change in map(words.with_leading_row, further_changes(comparison)):
        has_frozen_prompts = change.judged.stopped > 0
        if not (change.judged.interval or has_frozen_prompts):
            continue
        line = f"{title(change.metric)}: {words.change_words(change)}"

        # Artefacts can raise a metric. So a gain gets a caveat if the model fails on quality.
        _, most_loss = change.losses  # the ends of the confidence interval; a loss is positive if the model is worse
        is_clear_gain = most_loss < 0
        measures_quality = spec_in(comparison.results.student.result, change.metric).is_guard
        if comparison.fails_on_quality and is_clear_gain and not measures_quality:
            line += f", but {words.ARTEFACT_CAVEAT}"

        # LIKENESS is the similarity of the model's samples to the base's. It belongs to neither result alone, so the
        # report's page has no values of it, and the least similar prompts are named here.
        worst = [prompt.id for prompt in change.prompts[:NAMED_PROMPTS] if prompt.loss > 0]
        if change.metric == LIKENESS and worst:
            line += f"; least in {', '.join(worst)}"
        lines.append(line)
    return lines
