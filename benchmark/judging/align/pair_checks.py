"""Checks that two folders or results have samples that can be compared in pairs.

The samples have already been paired by prompt or by file name, into a `JointTable`. Its `sides` are the base's and the
student's samples, its `pairs` are the prompts that both have, and `alone` has each side's other prompts.

The errors have classes of their own, so that `pdmd compare` can tell when the two sides might still be compared as
unpaired sets.
"""

import json
from collections.abc import Sequence
from pathlib import Path

from pdmd.errors import UserError, visible

from ...results.saved import SavedResult
from ...samples.frame_format import FormatPairs, Formats, format_of, how_to_match
from ...samples.manifest import Sample
from ...samples.matching.pairing import UNCOUNTABLE, JointTable, PromptGroup, without_common_seed


def check_pairs(pairs: JointTable, paths: Sequence[Path], same_noise: bool = True) -> None:
    """Raise UserError if the two sides have no pair. With `same_noise`, also raise it if most prompts have no seed in
    common. The base's and the student's `paths` only serve the message."""
    check_any_pair(pairs, paths)
    other_noise = without_common_seed(*pairs.sides) if same_noise else []
    if other_noise:
        prompt = other_noise[0]
        base_seeds, student_seeds = (_seeds_of(prompt, side) for side in pairs.sides)
        raise UserError(
            f"not comparable: the seeds of prompt {prompt} differ, {base_seeds} and {student_seeds}; "
            "allow it with --other-noise"
        )


def check_any_pair(pairs: JointTable, paths: Sequence[Path]) -> None:
    """Raise NoPairsError if the two sides have no pair at all."""
    if not pairs.pairs:
        why = f"; {UNCOUNTABLE}" if pairs.is_uncountable else ""
        base_ids, student_ids = map(_first_ids, pairs.alone)
        raise NoPairsError(
            f"not comparable: no prompt or file name is in both; {paths[0]} starts with {base_ids}, "
            f"{paths[1]} with {student_ids}{why}. Use --names, or name the files alike (docs/evaluate.md)"
        )


def not_comparable(
    subject: str, in_base: object, in_student: object, base: SavedResult, student: SavedResult, advice: str = ""
) -> UserError:
    """Return the error for a property that has different values in two results."""
    first, second = (
        value if isinstance(value, str) else json.dumps(value, default=str) for value in (in_base, in_student)
    )
    message = f"not comparable: {subject} differs, {first} in {base.path}, {second} in {student.path}"
    return UserError(f"{message}; {advice}" if advice else message)


class NoPairsError(UserError):
    """No prompt or file name is on both sides, or the names agree only by accident."""


class OtherFormatError(UserError):
    """No pair has the same size and frame rate."""


class OnlyCountersError(NoPairsError):
    """The files are merely numbered, and the images that share a number differ in size."""


def check_formats(pairs: FormatPairs, folders: Sequence[Path]) -> str:
    """Return a note if some pairs differ in size or frame rate, and an empty string if none does.

    Raises OtherFormatError if all pairs differ.
    """
    differing = [(base, student) for base, student in pairs if not base.fits(student)]
    if not differing:
        return ""
    base, student = differing[0]
    remedy = visible(f"{base.file} is {base} in the base, {student} in the student; {how_to_match(pairs, folders)}")
    if len(differing) == len(pairs):
        raise OtherFormatError(f"not comparable: no pair has the same size and frame rate; {remedy}")
    return f"{len(differing)} of {len(pairs)} pairs will be left out for another size or frame rate: {remedy}"


def formats_of(saved: SavedResult) -> Formats:
    """Return a function that looks up a sample's format by its file's name, and gives None for an unreadable file."""
    return {row["file"]: format_of(row) for row in saved.items}.get


def format_pairs(pairs: JointTable, formats: Sequence[Formats], step: int = 1) -> FormatPairs:
    """Return the formats of the base's and the student's first sample, for every `step`-th paired prompt.

    `formats` has each side's function that looks up a format. A pair with an unreadable file is left out. A `step`
    above 1 saves time if these functions have to open the files.
    """
    format_in_base, format_in_student = formats
    readable = []
    for base, student in pairs.pairs[::step]:
        base_format = format_in_base(base.samples[0].file)
        student_format = format_in_student(student.samples[0].file)
        if base_format and student_format:
            readable.append((base_format, student_format))
    return readable


def _first_ids(groups: Sequence[PromptGroup]) -> str:
    return visible(" and ".join(group.id for group in groups[:2])) or "nothing"


def _seeds_of(prompt: str, samples: Sequence[Sample]) -> list[int]:
    return sorted(sample.seed for sample in samples if sample.id == prompt)
