"""Reads the signatures of paired samples for the checks of damage, and reports a result that lacks its signatures.

Each result keeps its signatures in one file next to its result.json. A sample's signature is stored under the sample's
SHA-256. In image-to-video, the signature of its input image is stored under the same hash with a prefix.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from pdmd.io.files import is_pointer

from ...artefacts.detectors import ItemRow
from ...artefacts.signature import Signature
from ...results import signatures
from ...samples.black import is_black
from ..align.aligned_results import AlignedResults, ReadSignature
from ..checks import UNDECIDED, Caveat
from ..evidence import Check, LostPart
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

    @property
    def are_expected(self) -> bool:
        """Whether both results should have their signatures.

        They need not if either never had any. Nor need they if both were archived without them, as the results in
        reports/real are, unless the base is a project's baseline, which always has to keep its signatures.
        """
        sides = self.results.base, self.results.student
        if not all(saved.had_signatures for saved in sides):
            return False
        has_a_file = any(saved.path.with_name(signatures.FILE).is_file() for saved in sides)
        return has_a_file or self.results.base.result.is_baseline

    def report_missing(self, fault_name: str, gates: Gates, consequence: str) -> DamageFindings:
        """Return findings that say which side lacks its signatures, and so why a fault was not checked.

        `consequence` begins the message, such as "the first frames were not checked". If the signatures `are_expected`,
        the message is a check that rules out a pass, and otherwise only a caveat. Nothing is reported if the gates
        allow the fault anyway, or if the first pair has both its signatures.
        """
        in_base, in_student = self.of_samples(*self.results.paired_rows[0])
        if gates.allows(fault_name) or (in_base and in_student):
            return DamageFindings()
        side, saved = ("student", self.results.student) if in_base else ("base", self.results.base)
        cause = f"the {side} lacks {signatures.FILE}"
        if not self.are_expected:
            return DamageFindings(caveats=(Caveat(consequence, f"{cause}; measure it again"),))

        file = saved.path.with_name(signatures.FILE)
        remedy = f"commit {signatures.FILE} with the {side}'s other files, or measure the {side} again"
        if is_pointer(file):
            cause, remedy = f"the {side}'s {signatures.FILE} is only a Git LFS pointer", "run git lfs pull"
        elif file.is_file():
            cause = f"the {side}'s {signatures.FILE} is of other samples"
        advice = f'{remedy}; to do without this check, write allow = ["{fault_name}"] in a gates file'
        check = Check(fault_name, UNDECIDED, f"{consequence}, since {cause}", evidence=LostPart(advice))
        return DamageFindings((check,))
