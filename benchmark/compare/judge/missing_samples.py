"""Samples of the base that the student lacks, as the count of a fault: they may have been the hard ones."""

from __future__ import annotations

from ..align.aligned_results import AlignedResults
from ..align.paired_values import FEW
from ..gate_files import Gates
from .artefact_counts import MISSING, ArtefactCount, chance
from .gates import FAILED, PASSED


def count_missing(results: AlignedResults, gates: Gates) -> tuple[ArtefactCount, ...]:
    """The prompts without a sample, and the samples that cannot be read; empty if there are none, or only a FEW of the
    second kind. A prompt may have fewer seeds than in the base."""
    base, student = results.base.by_prompt, results.student.by_prompt
    there = [key for key, rows in base.items() if any(row["frames"] != "0" for row in rows)]
    absent = [key for key in there if key not in student]
    damaged = [key for key in there for row in student.get(key, ()) if row["frames"] == "0"]
    of = len(absent) + sum(len(student.get(key, ())) for key in there)
    if not absent and len(damaged) <= FEW * of * results.student.may_lack_prompts:
        return ()
    missing = len(absent) + len(damaged)
    return (
        ArtefactCount(
            name=MISSING,
            what="clips" if any(row["frames"] not in ("0", "1") for row in results.base.items) else "images",
            says=" or ".join(["are missing"] * bool(absent) + ["cannot be read"] * bool(damaged)),
            of=of,
            base=0,
            student=missing,
            prompts=tuple(dict.fromkeys([*absent, *damaged])),
            p=chance(missing, 0),
            notable=True,
            status=PASSED if MISSING in (gates.allow or ()) else FAILED,
        ),
    )
