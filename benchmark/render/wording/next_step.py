"""Writes the line "What to do" for a student that has not passed.

The line is a row of the table in advice.py. This file chooses the check that the row is about, and adds what depends on
the samples: the artefacts to look at, and a second piece of advice if the student may be no trained model at all.
"""

from dataclasses import dataclass

from pdmd.errors import listed

from ...artefacts.faults import DAMAGED, ENGINE_ADVICE
from ...judging.checks import FAILED, UNDECIDED
from ...judging.comparison import Comparison
from ...results.schema import is_undistilled
from .advice import AFTER_A_FAILURE, WHILE_UNDECIDED, Link, advise
from .causes import cause_of, ranked_failures
from .failure import failure_of
from .indecision import indecision_of

IF_ON_A_FASTER_ENGINE = f". If it is no trained student, but the base on a faster engine, {ENGINE_ADVICE}"


@dataclass(frozen=True)
class NextStep:
    """The line's `text`, which is empty after a pass, its `link` into the manual, and the `seeds` that it asks for."""

    text: str = ""
    link: Link | None = None
    seeds: int = 0


def next_step(comparison: Comparison) -> NextStep:
    if comparison.verdict == FAILED:
        return _after_a_failure(comparison)
    return _while_undecided(comparison) if comparison.verdict == UNDECIDED else NextStep()


def _after_a_failure(comparison: Comparison) -> NextStep:
    # These two checks fail if a sample shows another prompt than its partner, as when the files were paired wrongly.
    if comparison.results.pairing_advice and not {"content", "stranger"}.isdisjoint(comparison.failed):
        return NextStep(comparison.results.pairing_advice)

    # A root cause, such as swapped colours, makes other checks fail too, and so comes first. The speed comes last.
    failures = ranked_failures(comparison)
    root_causes = [check for check, count in comparison.counts if check in failures and count.fault.is_root_cause]
    others = [check for check in failures if check is not comparison.speed_gate]
    cause = [*root_causes, *others, *failures][0]
    failure = failure_of(cause, comparison)
    text, link = advise(AFTER_A_FAILURE, failure)

    # A cache or a lower precision causes many of the same faults as training does.
    is_from_training = cause.count is not None and cause.count.fault.is_from_training
    may_be_from_engine = cause.name == DAMAGED or (link and comparison.follows_its_base and not is_from_training)
    if may_be_from_engine and _may_be_accelerated_base(comparison):
        text += IF_ON_A_FASTER_ENGINE
    return NextStep(text, link)


def _while_undecided(comparison: Comparison) -> NextStep:
    indecision = indecision_of(comparison)
    text, _ = advise(WHILE_UNDECIDED, indecision)
    cause = cause_of(comparison)
    if not indecision.needs_samples:
        is_damaged = cause is not None and cause.count is not None and cause.name == DAMAGED
        return NextStep(text + IF_ON_A_FASTER_ENGINE if is_damaged and _may_be_accelerated_base(comparison) else text)

    # A look at an artefact is cheaper than more samples.
    count = cause.count if cause else None
    if count and count.prompts_to_look_at:
        text = f"look at the {count.noun} that {count.description} ({listed(count.prompts_to_look_at)}); {text}"

    # A student that draws nearly the base's own frames is better judged frame by frame, with --same-seed. That check
    # needs --allow length for clips that have lost a single frame, which this comparison ignores.
    if comparison.has_prompts and comparison.follows_its_base and _may_be_accelerated_base(comparison):
        base, student = comparison.results.rows
        lengths_differ = any(base[key]["frames"] != student[key]["frames"] for key in base.keys() & student.keys())
        options = "--same-seed --tolerance 2"
        if lengths_differ and not comparison.results.length_mismatches:
            options += " --allow length"
        text = f"if it is only the base with a cache or a lower precision, add {options}; otherwise, {text}"
    return NextStep(text, seeds=indecision.seeds_to_add)


def _may_be_accelerated_base(comparison: Comparison) -> bool:
    """Return whether the student may be just its base with a cache, another kernel or quantisation. The samples cannot
    tell, because a trained student often draws its base's scenes from the same seeds too."""
    student = comparison.results.student.result
    return not (student.made.model.is_student or is_undistilled(student))
