"""Grades how badly samples are damaged against their references, and turns that into a check.

A sample's `severity` is its largest difference from the reference, as a multiple of the limits in
artefacts/same_sample.py. Those limits only allow for another GPU kernel. A good model that caches features between
steps typically reaches 1.2, whereas swapped colours or a flash reach 4. So there are three grades:

    severity      grade      the check
    up to 1.7     no damage
    up to 3       mild       is undecided if most samples have mild or gross damage
    above 3       gross      fails if most samples have it, and is undecided if several have it in the whole frame

damaged_pairs.py and wrong_starts.py both use these grades.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass

import numpy as np

from pdmd.io.files import is_pointer

from ...artefacts.detectors import ItemRow
from ...artefacts.differences import differences_of_signatures
from ...artefacts.faults import FAULTS
from ...artefacts.same_sample import Damage, damage_of
from ...artefacts.signature import Signature
from ...results import signatures
from ...stats import ROUNDING
from ..align.aligned_results import AlignedResults, ReadSignature
from ..checks import FAILED, PASSED, UNDECIDED, Caveat
from ..evidence import Check, LostPart, count_check
from ..gate_files import Gates
from .count_rules import ALLOWED_RISE
from .majority import count_against_reference, decide_majority
from .prominence import HEADLINE_RISE

MILD_SEVERITY, GROSS_SEVERITY = 1.7, 3.0  # the severities above which damage is mild, and gross


@dataclass(frozen=True)
class DamageFindings:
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


def damage_above_tolerance(reference: Signature, new: Signature, ignored_causes: Collection[str]) -> list[Damage]:
    """Return a sample's mild and gross damage, the most telling first. The tolerance is MILD_SEVERITY.

    A `Damage` is the outcome of one test, such as that for blur, and only counts if it `fails`.
    """
    damages = []
    for damage in damage_of(differences_of_signatures(reference, new), MILD_SEVERITY):
        is_mild_jump = damage.cause == "jump" and not is_gross([damage])  # good models jerk between chunks of frames
        if damage.fails and damage.cause not in ignored_causes and not is_mild_jump:
            damages.append(damage)
    return damages


def severity_of(damages: Sequence[Damage]) -> float:
    """Return a sample's severity, or 0 if it has no damage. A damage's `excess` is a multiple of MILD_SEVERITY."""
    return MILD_SEVERITY * max((damage.excess for damage in damages), default=0.0)


def is_gross(damages: Sequence[Damage]) -> bool:
    return severity_of(damages) > GROSS_SEVERITY


def have_same_grid(reference: Signature, new: Signature) -> bool:
    return reference.cells.shape[1:] == new.cells.shape[1:]


def count_damage(
    fault_name: str,
    damage_by_sample: Sequence[Sequence[Damage]],
    main_damages: Sequence[Damage],
    results: AlignedResults,
    gates: Gates,
) -> tuple[Check, ...]:
    """Return one check that counts the student's samples with any damage, or no check if there are none.

    `main_damages` has the most telling damage of each damaged sample. The check names the most frequent of them, as
    in "8 of 10 clips are damaged (too dark)".
    """
    if not any(damage_by_sample):
        return ()
    severities = np.array([severity_of(damages) for damages in damage_by_sample])
    [(cause, frequency)] = Counter(damage.words for damage in main_damages).most_common(1)
    if 2 * frequency <= np.count_nonzero(severities):
        cause += ", among other faults"
    description = f"{FAULTS[fault_name].description} ({cause})"
    status = _status(damage_by_sample, severities, gates)
    is_notable = status != PASSED or float((severities > GROSS_SEVERITY).mean()) >= HEADLINE_RISE
    return (count_check(count_against_reference(fault_name, description, severities, results, status, is_notable)),)


def _status(damage_by_sample: Sequence[Sequence[Damage]], severities: np.ndarray, gates: Gates) -> str:
    """Return the status by the table at the top of this file."""
    status_of_gross = decide_majority(severities > GROSS_SEVERITY, gates)
    if status_of_gross == FAILED:
        return FAILED
    most_may_be_damaged = decide_majority(severities > 0, gates) != PASSED
    # A sound student may put a thing in another place, so damage to a region only counts in a majority.
    in_whole_frame = sum(is_gross(damages) and damages[0].cause != "region" for damages in damage_by_sample)
    several_are_gross = in_whole_frame > 1 and in_whole_frame / len(severities) > ALLOWED_RISE + ROUNDING
    return UNDECIDED if most_may_be_damaged or several_are_gross else status_of_gross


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
        """Whether both results should have their signatures. That is not so if one never had any, or if both were
        archived without them, as the results in reports/real are. A baseline always has to keep its own."""
        sides = self.results.base, self.results.student
        if not all(saved.had_signatures for saved in sides):
            return False
        has_a_file = any(saved.path.with_name(signatures.FILE).is_file() for saved in sides)
        return has_a_file or self.results.base.result.is_baseline

    def report_missing(self, fault_name: str, gates: Gates, consequence: str) -> DamageFindings:
        """Name the side that lacks its signatures, unless the gates allow the fault. If they `are_expected`, that is a
        check that rules out a pass, and otherwise a caveat."""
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
