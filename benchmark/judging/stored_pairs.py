"""Reads the stored signatures of pairs of samples, grades their damage, and counts the damaged samples."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

import numpy as np

from pdmd.io.files import is_pointer

from ..artefacts.detectors import ItemRow
from ..artefacts.differences import differences_of_signatures
from ..artefacts.faults import FAULTS
from ..artefacts.same_sample import Damage, damage_of
from ..artefacts.signature import Signature
from ..results import signatures
from .align.aligned_results import AlignedResults
from .artefact_counts import count_of
from .caveats import Caveat
from .checks import FAILED, PASSED, UNDECIDED, Check
from .count_rules import decide_majority
from .gate_files import Gates

#: The limits in same_sample.py only allow for another GPU kernel. A good cache changes more: its median pair reaches
#: 1.2 times these limits, whereas swapped colours or a flash reach 4 times. So larger multiples are used here:
#: - Damage above TOLERANCE is "mild". If most pairs have it, the verdict is undecided.
#: - Damage above GROSS_TOLERANCE is "gross". If most pairs have it, the verdict is failed.
TOLERANCE, GROSS_TOLERANCE = 1.7, 3.0

#: Reads a signature by its key, which is the sample's sha256. It returns None if the signature is not stored.
Read = Callable[[str], Signature | None]


@dataclass(frozen=True)
class PairEvidence:
    """What the comparison of samples with their references found.

    checks               the counts of damaged pairs and of wrong first frames
    main_cause           the cause that most damaged pairs share, such as "blur"; empty if there is none
    caveats              what could not be checked
    notes                lines on the pairs that show different scenes, and on those that are only framed differently
    follows_its_base     whether the student draws nearly the same frames as the base
    shares_first_frames  whether its clips begin like the base's, but then go their own way
    """

    checks: tuple[Check, ...] = ()
    main_cause: str = ""
    caveats: tuple[Caveat, ...] = ()
    notes: tuple[str, ...] = ()
    follows_its_base: bool = False
    shares_first_frames: bool = False


@dataclass(frozen=True)
class StoredPairs:
    """The pairs of samples of two results, with a reader for each result's signatures."""

    results: AlignedResults
    gates: Gates
    read_base: Read
    read_student: Read

    @property
    def rows(self) -> list[tuple[ItemRow, ItemRow]]:
        """The base's row and the student's, for each of the student's samples."""
        student = self.results.student_samples
        return list(zip(student.partners, student.rows, strict=True))

    def count_faulty(
        self, fault_name: str, damage_by_sample: Sequence[Sequence[Damage]], name_cause_from: Sequence[Sequence[Damage]]
    ) -> tuple[Check, ...]:
        """Return one check that counts the samples with any damage as this fault, or no check if there are none.

        The check's text names the most frequent cause in `name_cause_from`. That is a separate argument so that pairs
        with different scenes can be counted without naming the cause. Any heavy damage makes a sample look like another
        scene, so such pairs say nothing about what went wrong.
        """
        if not any(damage_by_sample):
            return ()
        severities = np.array([severity_of(damage) for damage in damage_by_sample])
        wording_counts = Counter(damage[0].words for damage in name_cause_from if damage)
        [(cause_words, sample_count)] = wording_counts.most_common(1)
        explains_most = 2 * sample_count > np.count_nonzero(severities)
        if not explains_most:
            cause_words = f"{cause_words}, among other faults"

        is_gross = severities > GROSS_TOLERANCE
        status = decide_majority(is_gross, self.gates)
        if status != FAILED and decide_majority(severities > 0, self.gates) != PASSED:
            status = UNDECIDED  # mild damage cannot fail a model, but it keeps the model from passing
        is_notable = status != PASSED or is_gross.mean() >= 1 / 4  # the verdict's headline mentions a notable count
        count = count_of(
            fault_name,
            f"{FAULTS[fault_name].description} ({cause_words})",
            severities,
            self.results,
            status,
            is_notable,
        )
        return (count.as_check(),)

    def caveat_on_missing_signatures(self, fault_name: str, consequence: str) -> PairEvidence:
        """Return evidence with only a caveat that says which side lacks its signatures, and with what `consequence`.

        There is no caveat if the gates allow this fault anyway, or if the first pair has both signatures.
        """
        if self.gates.allows(fault_name):
            return PairEvidence()
        base_row, student_row = self.rows[0]
        for side, saved, read, row in (
            ("base", self.results.base, self.read_base, base_row),
            ("student", self.results.student, self.read_student, student_row),
        ):
            if read(row.get("sha256", "")) is None:
                cause = f"the {side} lacks {signatures.FILE}; measure it again"
                if is_pointer(saved.path.with_name(signatures.FILE)):
                    cause = f"the {side}'s {signatures.FILE} is only a Git LFS pointer; run git lfs pull"
                return PairEvidence(caveats=(Caveat(consequence, cause),))
        return PairEvidence()


def have_same_grid(reference: Signature, new: Signature) -> bool:
    return reference.cells.shape[1:] == new.cells.shape[1:]


def damage_above_tolerance(reference: Signature, new: Signature, allowed_causes: Collection[str]) -> list[Damage]:
    """Return the differences between two samples that exceed TOLERANCE times their limits, the most telling first.

    Good caches jerk a little between their chunks, so a jump only counts if it is gross.
    """
    damages = []
    for damage in damage_of(differences_of_signatures(reference, new), TOLERANCE):
        is_mild_jump = damage.cause == "jump" and severity_of([damage]) <= GROSS_TOLERANCE
        if damage.fails and damage.cause not in allowed_causes and not is_mild_jump:
            damages.append(damage)
    return damages


def severity_of(damages: Sequence[Damage]) -> float:
    """Return the largest damage as a multiple of the limits in same_sample.py; 0 if there is no damage."""
    times_the_tolerated = max((damage.excess for damage in damages), default=0.0)
    return TOLERANCE * times_the_tolerated
