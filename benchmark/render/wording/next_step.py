"""Writes the line "What to do" for a student that has not passed.

After a failure, it is about the most important cause, and usually says what to change in training (remedies.py). After
an undecided verdict, it says what would decide it: something cheap, or else more samples (more_samples.py).
"""

from pdmd.errors import listed

from ...artefacts.faults import DAMAGED, ENGINE_ADVICE, MISSING
from ...judging.checks import FAILED, UNDECIDED
from ...judging.comparison import Comparison
from ...judging.evidence import Check, NotJudged
from ...results.schema import is_undistilled
from .causes import blocking_checks, cause_of, change_of, check_title, ranked_failures
from .losses import by_loss
from .more_samples import advice_on_samples, more_prompts, seeds_to_add, then_accept
from .remedies import remedy


def next_step(comparison: Comparison, command: str = "") -> str:
    """Return one thing to do, or "" after a pass. `command` is the benchmark that has just made the results, if any."""
    # An unfinished benchmark is one that samples in rounds, and whose next round might decide the verdict.
    if comparison.is_unfinished and comparison.results.student.result.stopped_early:
        return "continue its benchmark with --until-decided, against this base and with these gates"
    if comparison.is_unfinished:
        return "repeat its benchmark against this base and with these gates, which adds seeds"
    if comparison.verdict == FAILED:
        return _after_failure(comparison)
    if comparison.verdict != UNDECIDED:
        return ""
    if advice := _cheap_advice(comparison):
        return advice
    advice = advice_on_samples(comparison, command)
    cause = cause_of(comparison)
    if cause and cause.count and cause.count.prompts_to_look_at:  # a look at an artefact is cheaper than more samples
        count = cause.count
        advice = f"look at the {count.noun} that {count.description} ({listed(count.prompts_to_look_at)}); {advice}"
    # A student that draws nearly the base's own frames is better judged frame by frame, with --same-seed.
    if comparison.has_prompts and comparison.follows_its_base and _may_be_accelerated_base(comparison):
        options = "--same-seed --tolerance 2" + (" --allow length" if _only_lost_a_frame(comparison) else "")
        return f"if it is only the base with a cache or a lower precision, add {options}; otherwise, {advice}"
    return advice


def advised_seeds(comparison: Comparison) -> int:
    """Return the number of seeds that `next_step` advises, or 0 if it advises something else."""
    needs_samples = comparison.verdict == UNDECIDED and not comparison.is_unfinished and not _cheap_advice(comparison)
    return seeds_to_add(comparison) if needs_samples else 0


def _after_failure(comparison: Comparison) -> str:
    """Return the advice for the most important failure. Wrong pairs and root causes come first, because they make other
    checks fail too, and the speed comes last."""
    # These two checks fail if a sample shows another scene than its partner, as when the files were paired wrongly.
    shows_other_prompts = "content" in comparison.failed or "stranger" in comparison.failed
    if shows_other_prompts and comparison.results.pairing_advice:
        return comparison.results.pairing_advice
    failures = [check for check in ranked_failures(comparison) if check is not comparison.speed_gate]
    if not failures:
        return "time both in one benchmark on an idle device (--with-teacher); or lower min_speedup"
    for check in failures:
        if check.count and check.count.fault.is_root_cause and not check.since_first:
            return check.count.fault.advice

    cause = failures[0]
    change = change_of(cause, comparison)
    if cause.count:
        return _diagnosis(cause, comparison)
    if change is None:
        return f"measure {check_title(cause)} in the same way for both models, or take out its gate"
    if change.judged.interval is None:  # a non-inferior gate has failed for too few prompts, and no loss is known
        return more_prompts(comparison)
    worst = listed([prompt.id for prompt in by_loss(change, comparison) if prompt.loss > 0])
    look = f"look at the samples whose {check_title(cause)} changed most for the worse: {worst}"
    if comparison.subject_doubt and comparison.subject_doubt.metric == cause.name:  # the metric itself may be misled
        return look
    return _diagnosis(cause, comparison) or look


def _diagnosis(cause: Check, comparison: Comparison) -> str:
    """Return what a loss or an artefact means and what to try, or "" if nothing is known.

    If a faster engine (a cache, another kernel or quantisation) can cause it too, the advice also covers that case.
    """
    fault = cause.count.fault if cause.count else None
    if cause.name == MISSING and comparison.results.format_mismatches:
        return _include_pairs(comparison)
    if fault and fault.advice:
        advice, may_be_from_engine = fault.advice, fault.name == DAMAGED
    else:
        advice = remedy(cause.name, comparison.results.student.result)
        may_be_from_engine = comparison.follows_its_base and not (fault and fault.is_from_training)
    if advice and may_be_from_engine and _may_be_accelerated_base(comparison):
        return f"{advice}. If it is no trained student, but the base on a faster engine, {ENGINE_ADVICE}"
    return advice


def _cheap_advice(comparison: Comparison) -> str:
    """Return what may decide an undecided verdict without a larger benchmark, or "" if there is nothing."""
    for check in comparison.checks:
        if isinstance(check.evidence, NotJudged):
            return check.evidence.advice
    for check in blocking_checks(comparison):
        if check.count and check.count.fault.advice:  # more prompts would not decide such a count
            return _diagnosis(check, comparison)
    if comparison.results.format_mismatches:
        return _include_pairs(comparison)
    if comparison.has_prompts and comparison.results.has_other_seed_count:
        return "give both models the same --seeds" + then_accept(comparison)
    return ""


def _include_pairs(comparison: Comparison) -> str:
    return f"to include the pairs that were left out, {comparison.results.format_advice}"


def _may_be_accelerated_base(comparison: Comparison) -> bool:
    """Return whether the student may be just its base with a cache, another kernel or quantisation. The samples cannot
    tell, because a trained student often draws its base's scenes from the same seeds too."""
    student = comparison.results.student.result
    return not (student.made.model.is_student or is_undistilled(student))


def _only_lost_a_frame(comparison: Comparison) -> bool:
    """Return whether the clips of some pairs differ in length, but only by one frame.

    This comparison ignores that, but --same-seed would fail on it without --allow length.
    """
    base, student = comparison.results.rows
    lengths_differ = any(base[key]["frames"] != student[key]["frames"] for key in base.keys() & student.keys())
    return lengths_differ and not comparison.results.length_mismatches
