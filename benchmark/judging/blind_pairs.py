"""Chooses the pairs of samples for a blind vote between the base and the student.

Each file is named after its hash, so a voter cannot tell which model made it. The choice has to be repeatable, because
the same pairs are built again to trace each vote back to its model.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.media import Size, path_inside

from ..judging.align.aligned_results import AlignedResults
from ..samples.frame_format import size_of
from ..samples.preview import SMALL

QUESTION = "Which one do you prefer?"


@dataclass(frozen=True)
class BlindPair:
    """The first sample of the base and of the student for one prompt.

    id, prompt     the prompt's id and its text
    base, student  the anonymous names of the two samples
    files          the path of each sample, by its anonymous name
    moving         whether either sample is a clip
    small          whether the pictures are so small that they are enlarged without smoothing
    size           the size at which both were measured, and at which they are shown
    """

    id: str
    prompt: str
    base: str
    student: str
    files: Mapping[str, Path]
    moving: bool
    small: bool
    size: Size


def blind_pairs(results: AlignedResults) -> list[BlindPair]:
    """Return one pair for each prompt whose samples can be compared and are not the same file.

    Raises UserError if there is no such prompt, or if a file is gone.
    """
    pairs: dict[str, BlindPair] = {}
    base = results.base_samples
    for base_row, student_row in zip(base.rows, base.partners, strict=True):
        if base_row["id"] not in pairs:
            pairs[base_row["id"]] = _blind_pair(results, base_row, student_row)
    if not pairs:
        raise UserError("people cannot vote: no two samples can be compared")
    differing = [pair for pair in pairs.values() if pair.base != pair.student]
    if not differing:
        raise UserError("people cannot vote: both sides hold the same files")
    return differing


def _blind_pair(results: AlignedResults, base_row: Mapping[str, str], student_row: Mapping[str, str]) -> BlindPair:
    base_file = path_inside(results.base.home, base_row["file"])
    student_file = path_inside(results.student.home, student_row["file"])
    base_name, student_name = _anonymous_name(base_file), _anonymous_name(student_file)
    return BlindPair(
        id=base_row["id"],
        prompt=base_row["prompt"] or student_row["prompt"],
        base=base_name,
        student=student_name,
        files={base_name: base_file, student_name: student_file},
        moving=base_row["frames"] != "1" or student_row["frames"] != "1",
        small=int(base_row["height"]) <= SMALL,
        size=size_of(base_row),
    )


def _anonymous_name(path: Path) -> str:
    try:
        return sha256(path)[:16]
    except OSError as error:
        raise UserError(f"voting needs the original files, but {path} cannot be read: {error.strerror}") from error
