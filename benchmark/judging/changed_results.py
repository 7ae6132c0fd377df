"""The one rule for results that are no longer whole or current, by their seals (results/seal.py)."""

from collections.abc import Iterator

from pdmd.errors import listed

from ..artefacts.faults import DAMAGED, WRONG_START
from ..metrics.table import CONTENT, LIKENESS
from ..results import embeddings, signatures
from ..results.seal import FIRST_RESULT, changed_files, changed_samples
from ..suites import FIRST_FRAMES
from .align.aligned_results import AlignedResults
from .checks import UNDECIDED
from .evidence import Check, LostPart, NotJudged
from .gate_files import Gates

LOST_FILE = "lost file"  # the name of the check
RESTORE = "restore that file, as from version control (git lfs pull for a pointer), or measure the model again"


def check_seals(results: AlignedResults, gates: Gates) -> Iterator[Check]:
    """Yield a check for each file of a result that is not as it was written, and one for the student's changed samples.

    A base is meant to describe an earlier state, and so is any baseline, so their samples may change.
    """
    for side, saved in ("base", results.base), ("student", results.student):
        dispensable = _dispensable_files(side, results, gates)
        losses = [f"{name} {change}" for name, change in changed_files(saved).items() if name not in dispensable]
        losses += [record.reason for record in saved.result.records.values() if record.status == "lost"]
        for loss in losses:
            yield Check(LOST_FILE, UNDECIDED, f"the {side}'s {loss}", evidence=LostPart(RESTORE))
    if not results.student.result.is_baseline and (files := list(changed_samples(results.student))):
        advice = f"benchmark the student again, since these are new or have changed: {listed(files)}"
        yield Check("replaced samples", UNDECIDED, "its result is older than its samples", evidence=NotJudged(advice))


def _dispensable_files(side: str, results: AlignedResults, gates: Gates) -> set[str]:
    """Return one side's files whose loss hides nothing, since the gates ask for nothing that is judged by them."""
    gated = {gate.metric for gate in gates.gates}
    has_input_images = side == "student" and results.student.result.suite == FIRST_FRAMES
    counts = [DAMAGED, WRONG_START] if has_input_images else [DAMAGED]
    is_needed = {
        signatures.FILE: not (results.same_files or all(map(gates.allows, counts))),
        embeddings.DINOV2: not gated.isdisjoint(CONTENT),
        embeddings.DINOV3: LIKENESS in gated,
    }
    dispensable = {FIRST_RESULT}  # without it, the rule on the first baseline has the better advice
    for name, is_used in is_needed.items():
        # Two results may have been archived without their large files. A project's baseline has to keep them all.
        is_gone = not any(saved.path.with_name(name).exists() for saved in (results.base, results.student))
        if not is_used or (is_gone and not results.base.result.is_baseline):
            dispensable.add(name)
    return dispensable
