"""Counts the samples that the base has and the student lacks.

The missing samples may be the hard ones, so skipping them could flatter the student. Their count therefore fails the
comparison as an artefact does, unless the gates allow it.
"""

from __future__ import annotations

from collections.abc import Mapping

from ..artefacts.faults import FAULTS, MISSING
from ..samples.manifest import MAX_DAMAGED_SHARE
from ..stats import sign_test
from .align.aligned_results import AlignedResults
from .artefact_counts import ArtefactCount
from .checks import FAILED, Check


def check_missing(results: AlignedResults) -> tuple[Check, ...]:
    """Return one failed check that counts the student's absent prompts and unreadable samples, or no check at all.

    There is no check if nothing is missing. If another tool made the samples, up to MAX_DAMAGED_SHARE of them may be
    unreadable. A prompt that merely has fewer seeds than in the base does not count as missing.
    """
    base, student = results.base.by_prompt, results.student.by_prompt
    absent, unreadable = [], []  # prompt ids; `unreadable` has one for each sample
    present_samples = 0
    for prompt, base_rows in base.items():
        if all(_is_unreadable(row) for row in base_rows):
            continue
        if prompt in student:
            present_samples += len(student[prompt])
            unreadable += [prompt for row in student[prompt] if _is_unreadable(row)]
        elif any(row["file"] not in results.student.not_samples for row in base_rows):
            # The student lacks a real sample. The condition excuses files that are no samples, such as a grid of
            # samples: an older base may list them, whereas the student rightly left them out.
            absent.append(prompt)
    total = len(absent) + present_samples
    tolerated = MAX_DAMAGED_SHARE * total if results.student.is_from_another_tool else 0
    if not absent and len(unreadable) <= tolerated:
        return ()

    phrases = []
    if absent:
        phrases.append(FAULTS[MISSING].description)
    if unreadable:
        phrases.append("cannot be read")
    missing = len(absent) + len(unreadable)
    count = ArtefactCount(
        name=MISSING,
        what=results.what,
        says=" or ".join(phrases),
        of=total,
        base=0,
        student=missing,
        prompts=tuple(dict.fromkeys([*absent, *unreadable])),
        p=sign_test(missing, 0),
        notable=True,
        status=FAILED,
    )
    return (count.as_check(),)


def _is_unreadable(row: Mapping[str, str]) -> bool:
    return row["frames"] == "0"
