"""Reads the signatures of paired samples for the checks of damage, and says if a result lacks its signatures.

Each result keeps its signatures in one file next to its result.json. A sample's signature is stored under the sample's
SHA-256. In image-to-video, the signature of its input image is stored under the same hash with a prefix.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from ...artefacts.detectors import ItemRow
from ...artefacts.signature import Signature
from ...results import signatures
from ...samples.black import is_black
from ..align.aligned_results import AlignedResults, ReadSignature
from ..checks import Caveat
from ..gate_files import Gates
from .damage import DamageFindings, have_same_grid


class Pair(NamedTuple):
    base: Signature
    student: Signature


def comparable_pair(stored: StoredSignatures, base_row: ItemRow, student_row: ItemRow) -> Pair | None:
    """Return a pair's signatures, or None if either is missing, if their grids differ, or if the base is black."""
    base, student = stored.of_samples(base_row, student_row)
    if not (base and student and have_same_grid(base, student)) or is_black(base_row):
        return None
    return Pair(_without_extra_frame(base, other=student), _without_extra_frame(student, other=base))


def comparable_pairs(stored: StoredSignatures, rows: Iterable[tuple[ItemRow, ItemRow]]) -> Iterator[Pair]:
    for base_row, student_row in rows:
        if pair := comparable_pair(stored, base_row, student_row):
            yield pair


def _without_extra_frame(clip: Signature, other: Signature) -> Signature:
    """Return a clip's signature without one frame, if the clip is exactly one frame longer than the `other`.

    Tools that convert clips often lose a frame. The key frames are then still close enough, and stay. Only the
    `timeline` changes, which has a few numbers for every frame. Nobody knows which frame was lost, so each is tried,
    and the timeline that comes closest to the other clip's is kept.
    """
    if len(clip) != len(other) + 1 or len(clip.cells) != len(other.cells):
        return clip
    timelines = (np.delete(clip.timeline, frame, axis=0) for frame in range(len(clip)))
    closest = min(timelines, key=lambda timeline: abs(timeline - other.timeline).sum())
    return Signature(clip.cells, closest)


@dataclass(frozen=True)
class StoredSignatures:
    """Reads the signatures that two results have stored. A signature is None if its result lacks it."""

    results: AlignedResults
    read_base: ReadSignature
    read_student: ReadSignature

    def of_samples(self, base_row: ItemRow, student_row: ItemRow) -> tuple[Signature | None, Signature | None]:
        return self.read_base(base_row.get("sha256", "")), self.read_student(student_row.get("sha256", ""))

    def of_input_images(self, base_row: ItemRow, student_row: ItemRow) -> tuple[Signature | None, Signature | None]:
        base_key, student_key = (signatures.INPUT + row.get("sha256", "") for row in (base_row, student_row))
        return self.read_base(base_key), self.read_student(student_key)

    def report_missing(self, fault_name: str, gates: Gates, consequence: str) -> DamageFindings:
        """Return a caveat that says which side lacks its signatures, and so why a fault was not checked.

        `consequence` begins the message, such as "the first frames were not checked". Nothing is reported if the gates
        allow the fault anyway, or if the first pair has both its signatures. If a result has lost its signatures, its
        seal rules out a pass.
        """
        in_base, in_student = self.of_samples(*self.results.paired_rows[0])
        if gates.allows(fault_name) or (in_base and in_student):
            return DamageFindings()
        cause = f"the {'student' if in_base else 'base'} lacks {signatures.FILE}; measure it again"
        return DamageFindings(caveats=(Caveat(consequence, cause),))
