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
#: These checks fail if a sample shows another prompt than its partner.
FAIL_IF_PAIRED_WRONGLY = frozenset({"content", "stranger"})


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
    if comparison.results.pairing_advice and not FAIL_IF_PAIRED_WRONGLY.isdisjoint(comparison.failed):
        return NextStep(comparison.results.pairing_advice)

    # The advice is about the most important failure, with two exceptions. A root cause, such as swapped colours, makes
    # other checks fail too, and so comes first. The speed comes last.
    failures = ranked_failures(comparison)
    root_causes = [check for check, count in comparison.counts if check in failures and count.fault.is_root_cause]
    without_speed = [check for check in failures if check is not comparison.speed_gate]
    cause = (root_causes or without_speed or failures)[0]
    text, link = advise(AFTER_A_FAILURE, failure_of(cause, comparison))

    # A cache or a lower precision causes damage, and many of the faults that training causes. Advice on training is
    # the advice with a link. It is in doubt if the student draws nearly the base's own frames (`follows_its_base`).
    is_from_training = cause.count is not None and cause.count.fault.is_from_training
    may_be_from_engine = cause.name == DAMAGED or (link and comparison.follows_its_base and not is_from_training)
    if may_be_from_engine and _may_be_accelerated_base(comparison):
        text += IF_ON_A_FASTER_ENGINE
    return NextStep(text, link)


def _while_undecided(comparison: Comparison) -> NextStep:
    indecision = indecision_of(comparison)
    text, _ = advise(WHILE_UNDECIDED, indecision)
    cause = cause_of(comparison)
    count = cause.count if cause else None
    if not indecision.needs_samples:
        if cause and count and cause.name == DAMAGED and _may_be_accelerated_base(comparison):
            text += IF_ON_A_FASTER_ENGINE
        return NextStep(text)

    # The advice asks for more samples, so anything cheaper goes before it. A look at an artefact is cheaper.
    if count and count.prompts_to_look_at:
        text = f"look at the {count.noun} that {count.description} ({listed(count.prompts_to_look_at)}); {text}"

    # So is --same-seed, which judges frame by frame, if the student draws nearly the base's own frames.
    if comparison.has_prompts and comparison.follows_its_base and _may_be_accelerated_base(comparison):
        options = _same_seed_options(comparison)
        text = f"if it is only the base with a cache or a lower precision, add {options}; otherwise, {text}"
    return NextStep(text, seeds=indecision.advised_seeds)


def _same_seed_options(comparison: Comparison) -> str:
    """Return the options that judge this student frame by frame.

    Tools that convert clips often lose one frame. A comparison does not count that among its `length_mismatches`, but
    --same-seed would refuse it without --allow length.
    """
    base, student = comparison.results.rows
    lengths_differ = any(base[key]["frames"] != student[key]["frames"] for key in base.keys() & student.keys())
    differ_by_one_frame = lengths_differ and not comparison.results.length_mismatches
    return "--same-seed --tolerance 2" + (" --allow length" if differ_by_one_frame else "")


def _may_be_accelerated_base(comparison: Comparison) -> bool:
    """Return whether the student may be just its base with a cache, another kernel or quantisation.

    That is any model that pdmd knows neither as a trained student nor as an undistilled teacher. The samples cannot
    tell, because a trained student often draws its base's scenes from the same seeds too.
    """
    student = comparison.results.student.result
    return not (student.made.model.is_student or is_undistilled(student))
