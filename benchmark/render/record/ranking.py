"""Orders several students by the suite's question, and finds the neighbours that the samples cannot tell apart:

Ranked by motion: phased (96 %), trajectory (94 %), sgts (42 %, FAILED). The samples cannot tell phased from trajectory.

`against_undistilled` also compares each student with the undistilled teachers, which are the teacher at fewer steps.
"""

from collections.abc import Sequence
from itertools import pairwise

import numpy as np

from ...judging.change_records import Change
from ...judging.changes import equal_tails
from ...judging.checks import PASSED, word
from ...judging.evidence import Basis
from ...judging.gates import losses_of
from ...judging.paired_values import PairedValues
from ...judging.teacher_results import nfe_of
from ...metrics.table import SHARPNESS, plain_title
from ...samples.speed import speedup
from ..wording.numbers import amount, with_and
from ..wording.shares import estimated_share, has_risen_too_far, may_be_inflated, noun_of
from .models import Student

LEVEL = 0.95  # the confidence with which two students are told apart
#: An undistilled teacher keeps as much as a student if none of its shares is lower by more than this.
SHARE_TOLERANCE = 0.03


def ranking_of(students: Sequence[Student]) -> tuple[list[Student], str]:
    """Return the students from best to worst, and that order in words, or "" if fewer than two can be ranked.

    The students that cannot be ranked come last.
    """
    changes = _rankable_changes(students)
    ranked = [student for student in students if student.label in changes]
    unranked = [student for student in students if student.label not in changes]
    higher_is_better = all(change.direction == "higher" for change in changes.values())  # all have the same metric
    ranked.sort(key=lambda student: changes[student.label].judged.change, reverse=higher_is_better)
    if len(ranked) < 2:
        return ranked + unranked, ""

    best = changes[ranked[0].label]
    entries = [_entry(student, changes[student.label]) for student in ranked]
    sentences = [f"Ranked by {noun_of(best) or plain_title(best.metric)}: {', '.join(entries)}."]
    ties = [f"{one.label} from {other.label}" for one, other in pairwise(ranked) if not _can_tell_apart(one, other)]
    if len(ranked) > 2 and len(ties) == len(ranked) - 1:
        sentences.append("The samples cannot tell any of them from the next.")
    elif ties:
        sentences.append(f"The samples cannot tell {', nor '.join(ties)}.")
    if unranked:
        sentences.append(f"Not ranked: {with_and([student.label for student in unranked])}.")
    return ranked + unranked, " ".join(sentences)


def _rankable_changes(students: Sequence[Student]) -> dict[str, Change]:
    """Return each student's change in the metric that answers the suite's question, on its main figure, by label.

    A student is left out if it lacks that change, or if the change cannot be believed. It is also left out if it has
    another metric than the students before it, such as the flow by DIS where they have the flow by RAFT.
    """
    changes: dict[str, Change] = {}
    for student in students:
        change = student.main_change
        if change is None or change.has_still_base or has_risen_too_far(change):
            continue
        is_same_metric = all(other.metric == change.metric for other in changes.values())
        if is_same_metric and not may_be_inflated(change, student.comparison):
            changes[student.label] = change.on_basis(change.main_figure.basis)
    return changes


def _entry(student: Student, change: Change) -> str:
    """Return an entry such as "sgts (42 %, FAILED)". A metric without a share gives its difference from the base."""
    share = estimated_share(change) if noun_of(change) else None
    figure = amount(change.judged.change, change.scale, sign="+") if share is None else f"{100 * share:.0f} %"
    verdict = "" if student.status in (PASSED, "") else f", {word(student.status)}"
    return f"{student.label} ({figure}{verdict})"


def _can_tell_apart(one: Student, other: Student) -> bool:
    """Return whether the paired interval of two students' difference, over the prompts that both have, excludes 0.

    They are compared as if `one` were the base of `other`, on the main figure of their metric.
    """
    change = one.main_change
    assert change
    first, second = _values_by_prompt(one), _values_by_prompt(other)
    shared = [prompt for prompt in first if prompt in second]
    if not shared:
        return False
    sides = np.array([first[prompt] for prompt in shared]), np.array([second[prompt] for prompt in shared])
    values = PairedValues(change.metric, change.direction, *sides, scale_name=change.scale)
    loss = next(loss for loss in losses_of(values, equal_tails(LEVEL)) if loss.basis in (Basis.PLAIN, Basis.MEAN))
    return loss.interval is not None and (loss.interval.low > 0 or loss.interval.high < 0)


def _values_by_prompt(student: Student) -> dict[str, float]:
    """Return a student's values by the prompts' ids in the base, which are the same for all students."""
    assert student.main_change
    return {student.base_ids.get(prompt.id, prompt.id): prompt.student for prompt in student.main_change.prompts}


def against_undistilled(students: Sequence[Student]) -> list[str]:
    """Return a line for each student that has not failed, on what its training has gained.

    The gain is its speed-up over the cheapest undistilled teacher that keeps as much of the base as it does.
    `students` includes these teachers.
    """
    teachers = sorted(
        (model for model in students if model.is_undistilled), key=lambda model: nfe_of(model.saved.result)
    )
    lines = []
    for student in students:
        if not teachers or student.is_undistilled or student.has_failed:
            continue
        rival = next((teacher for teacher in teachers if _keeps_as_much(teacher, student)), None)
        if rival is None:
            most = nfe_of(teachers[-1].saved.result)
            lines.append(f"no undistilled teacher with up to {most} NFE keeps as much as {student.label}")
            continue
        gain = speedup(rival.saved.result.speed, student.saved.result.speed) or "not timed"
        doubt = "" if SHARPNESS in student.kept else " (but sharpness was not measured)"
        about_rival = f"the cheapest undistilled teacher that keeps as much{doubt}"
        lines.append(f"{student.label} against {rival.label}, {about_rival}: {gain}")
    return lines


def _keeps_as_much(teacher: Student, student: Student) -> bool:
    """Return whether the teacher has not failed, and about reaches each share of the student.

    A share above 100 % counts as 100 %, so a teacher never has to keep more than the base has.
    """
    for noun, kept in student.kept.items():
        if noun not in teacher.kept or teacher.kept[noun].share < min(kept.share, 1) - SHARE_TOLERANCE:
            return False
    return not teacher.has_failed
