"""Judges a fault that a sample shows against a reference of its own, such as its partner or its own beginning.

Good models have a few such samples, so the fault only fails if most samples have it: 6 of 10 clips fail, and 5 pass.
"""

import numpy as np

from ...artefacts.detectors import MIN_SAMPLES
from ...stats import sign_test
from ..align.aligned_results import AlignedResults
from ..checks import FAILED, PASSED, UNDECIDED
from ..evidence import ArtefactCount
from ..gate_files import Gates


def decide_majority(is_damaged: np.ndarray, gates: Gates) -> str:
    """Return the status of a fault. `is_damaged`, bool (n,), marks the student's samples that have it."""
    damaged, sound = int(is_damaged.sum()), int((~is_damaged).sum())
    if damaged <= sound:
        return PASSED
    # A failure in an early round ends the benchmark, so the majority has to be proven.
    if gates.is_early and sign_test(damaged, sound) > gates.alpha_share * (1 - gates.level):
        return UNDECIDED
    return FAILED if len(is_damaged) >= MIN_SAMPLES else UNDECIDED


def count_against_reference(
    name: str, description: str, severities: np.ndarray, results: AlignedResults, status: str, notable: bool
) -> ArtefactCount:
    """Return the count of the student's samples that have a fault, with the worst prompts first.

    `severities` (n,) says how bad each sample is, and is 0 for a sample without the fault.
    """
    damaged = int(np.count_nonzero(severities))
    worst_first = [results.student_samples.rows[index] for index in np.argsort(-severities, kind="stable")[:damaged]]
    return ArtefactCount(
        name=name,
        noun=results.sample_noun,
        description=description,
        total=len(severities),
        base=0,
        student=damaged,
        prompts=tuple(dict.fromkeys(row["id"] for row in worst_first)),
        affected_files=tuple(row["file"] for row in worst_first),
        p=sign_test(damaged, len(severities) - damaged),
        notable=bool(notable),
        status=status,
    )
