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

from ...artefacts.differences import differences_of_signatures
from ...artefacts.faults import FAULTS
from ...artefacts.same_sample import Damage, damage_of
from ...artefacts.signature import Signature
from ...stats import ROUNDING
from ..align.aligned_results import AlignedResults
from ..checks import FAILED, PASSED, UNDECIDED, Caveat
from ..evidence import Check, count_check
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

    `damage_by_sample` has an entry for each of the student's samples, which is empty for a sound sample. The check
    names the most frequent of the `main_damages`, as in "8 of 10 clips are damaged (too dark)". The caller passes the
    most telling damage of each sample whose damage it can name.
    """
    if not any(damage_by_sample):
        return ()
    severities = np.array([severity_of(damages) for damages in damage_by_sample])
    [(words, frequency)] = Counter(damage.words for damage in main_damages).most_common(1)
    if frequency <= np.count_nonzero(severities) / 2:
        words += ", among other faults"
    description = f"{FAULTS[fault_name].description} ({words})"
    status = _status(damage_by_sample, severities, gates)
    is_notable = status != PASSED or float((severities > GROSS_SEVERITY).mean()) >= HEADLINE_RISE
    count = count_against_reference(fault_name, description, severities, results, status, is_notable)
    return (count_check(count),)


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
