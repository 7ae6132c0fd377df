"""Counts the base's samples that the student lacks, in whole or in part.

The missing samples may be the hard ones, and the missing frames may be those in which a clip falls apart. So a verdict
on the rest could flatter the student.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import zip_longest

from ...artefacts.detectors import ItemRow
from ...artefacts.faults import MISSING
from ...results.saved import key_of
from ...samples.frame_format import is_readable
from ...stats import sign_test
from ..align.aligned_results import AlignedResults
from ..checks import FAILED, UNDECIDED, tolerated_samples
from ..evidence import Check, MissingSamples, count_check

#: A sample of the base, and its partner in the student if there is one.
Pair = tuple[ItemRow, ItemRow | None]


class Lack(StrEnum):
    """Why a sample was not judged. Each value ends a sentence such as "3 of 10 clips ..."."""

    ABSENT = "are missing"
    UNREADABLE = "cannot be read"
    OTHER_FORMAT = "have another size or frame rate"
    SHORT = "lack frames"


@dataclass(frozen=True)
class Gap:
    """A sample of this `prompt` that was not judged. `share` is below 1 for a clip that lacks only some frames."""

    prompt: str
    lack: Lack
    share: float = 1.0


def check_missing(results: AlignedResults) -> tuple[Check, ...]:
    """Return one check that counts what the student lacks, or no check if it lacks little or nothing.

    failed     if the student lacks a whole prompt, or has an unreadable sample
    undecided  if its gaps add up to more than MAX_DAMAGED_SHARE (5 %) of the base's samples

    If another tool has made the student's files, 5 % of them may be unreadable without a failure. The check is then
    still undecided if a prompt has no readable sample at all.
    """
    student = results.student
    gaps: list[Gap] = []
    total = 0
    for prompt, base_rows in results.base.by_prompt.items():
        pairs = _pairs_of(prompt, _expected_samples(base_rows, results), results)
        total += len(pairs)
        gaps += _gaps_in(prompt, pairs, results)

    tolerated = tolerated_samples(total)
    tolerated_unreadable = tolerated if student.is_from_another_tool else 0
    unreadable = [gap for gap in gaps if gap.lack is Lack.UNREADABLE]
    lacks_prompt = any(gap.prompt not in student.by_prompt for gap in gaps)
    has_unreadable_prompt = any(_are_all_unreadable(student.by_prompt[gap.prompt]) for gap in unreadable)
    if lacks_prompt or len(unreadable) > tolerated_unreadable:
        status = FAILED
    elif has_unreadable_prompt or sum(gap.share for gap in gaps) > tolerated:
        status = UNDECIDED
    else:
        return ()
    lacks = {gap.lack for gap in gaps}
    count = MissingSamples(
        name=MISSING,
        noun=results.sample_noun,
        description=" or ".join(lack for lack in Lack if lack in lacks),
        total=total,
        base=0,
        student=len(gaps),
        prompts=tuple(dict.fromkeys(gap.prompt for gap in gaps)),
        p=sign_test(len(gaps), 0),
        notable=True,
        status=status,
    )
    return (count_check(count),)


def _are_all_unreadable(rows: Sequence[ItemRow]) -> bool:
    return not any(is_readable(row) for row in rows)


def _expected_samples(base_rows: Sequence[ItemRow], results: AlignedResults) -> list[ItemRow]:
    """Return the base's samples of one prompt that the student should have too."""
    student = results.student
    if student.result.round:  # pdmd's own rounds have decided how many seeds the student gets
        base_rows = base_rows[: len(student.result.made.suite.seeds)]
    # A stored base may list a file that is no sample, such as a grid, which the student has rightly left out.
    return [row for row in base_rows if is_readable(row) and row["file"] not in student.not_samples]


def _pairs_of(prompt: str, expected: list[ItemRow], results: AlignedResults) -> list[Pair]:
    """Return each of a prompt's `expected` samples with its partner in the student.

    If the seeds differ on purpose, the samples are paired in their order, and any further samples of the student are
    paired with the base's first.
    """
    student_rows = results.student.by_prompt.get(prompt, [])
    if expected and prompt in results.prompts_with_other_seeds:
        return [(base_row or expected[0], row) for base_row, row in zip_longest(expected, student_rows)]
    by_key = {key_of(row): row for row in student_rows}
    return [(base_row, by_key.get(key_of(base_row))) for base_row in expected]


def _gaps_in(prompt: str, pairs: Sequence[Pair], results: AlignedResults) -> list[Gap]:
    """Return a gap for each of a prompt's `pairs` in which the student has no whole sample."""
    gaps = []
    for base_row, partner in pairs:
        if partner is None:
            gaps.append(Gap(prompt, Lack.ABSENT))
            continue
        frames, base_frames = int(partner["frames"]), int(base_row["frames"])
        if not is_readable(partner):
            gaps.append(Gap(prompt, Lack.UNREADABLE))
        elif prompt in results.format_mismatches:
            gaps.append(Gap(prompt, Lack.OTHER_FORMAT))
        elif frames < base_frames - 1:  # tools that convert clips often lose one frame
            gaps.append(Gap(prompt, Lack.SHORT, 1 - frames / base_frames))
    return gaps
