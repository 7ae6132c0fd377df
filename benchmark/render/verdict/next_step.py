"""Writes the line "What to do" that follows a comparison in which a student did not pass against its base model.

After a failure, the advice is about the most important cause, and usually says what to change in training
(remedies.py). After an undecided verdict, it says which samples to look at, and how to get a verdict. That is the first
of these that helps:

1. something cheap, such as downloading a network or giving both models the same seeds;
2. more seeds for the same prompts (more_seeds.py), unless --limit has left out some prompts;
3. more prompts;
4. judging by eye, if a verdict would take too many samples.
"""

from __future__ import annotations

import math
import re
import shlex
from dataclasses import dataclass
from typing import assert_never

from pdmd.errors import listed

from ...artefacts.faults import DAMAGED, ENGINE_ADVICE, MISSING
from ...judging.checks import FAILED, UNDECIDED
from ...judging.comparison import Comparison
from ...judging.evidence import (
    Check,
    Count,
    MeasuredGate,
    NotJudged,
    Outcome,
    SpeedGate,
    TooEarly,
    UnmeasuredGate,
)
from ...results.schema import is_undistilled
from ...suites import FIRST_FRAMES, SUITES, load_prompts
from . import sentences
from .answers import has_other_noise
from .causes import comparison_of, doubtful_prompts, leading_count, ranked_failures
from .more_seeds import (
    command_for_both,
    how_to_add_seeds,
    is_out_of_reach,
    needs_too_many_prompts,
    next_seeds,
    number_needed,
    realistic_prompts,
    time_for,
)
from .remedies import remedy
from .words import check_title

LIMIT_OPTION = re.compile(r" --limit[ =](\d+)")


def next_step(comparison: Comparison, command: str = "", max_remedies: int | None = None) -> str:
    """Return one line that says what to do next, or "" if the comparison passed.

    If a benchmark has just made the student's result, `command` is its command line. `max_remedies` limits the number
    of things to try after a failure.
    """
    if comparison.is_unfinished:
        lacks_prompts = comparison.results.student.result.stopped_early
        return sentences.CONTINUE_BENCHMARK if lacks_prompts else sentences.CONTINUE_WITH_SEEDS
    if comparison.verdict == FAILED:
        return _after_failure(comparison, max_remedies)
    if comparison.verdict == UNDECIDED:
        return _advice_on_counts(comparison) or _look_and_decide(comparison, command)
    return ""


def advised_seeds(comparison: Comparison) -> int:
    """Return the number of seeds that `next_step` advises, or 0 if it advises something else."""
    if comparison.verdict != UNDECIDED or comparison.is_unfinished or _advice_to_try_first(comparison):
        return 0
    return _seeds_to_add(comparison)


# The advice after a failure.


def _after_failure(comparison: Comparison, max_remedies: int | None) -> str:
    """Return the advice for the most important failure.

    Two explanations come first, because they make other checks fail too: files that may be paired wrongly, and a fault
    that is a root cause of other failures.
    """
    # The metric "content" and the fault "stranger" both fail if samples resemble the base's for another prompt.
    shows_other_prompts = "content" in comparison.failed or "stranger" in comparison.failed
    if shows_other_prompts and comparison.results.pairing_advice:  # the files may be paired wrongly
        return comparison.results.pairing_advice
    failures = ranked_failures(comparison)
    for check in failures:
        if check.count and check.count.fault.is_root_cause and not check.since_first:
            return check.count.fault.advice

    cause = next((check for check in failures if check is not comparison.speed_gate), failures[0])  # quality first
    match cause.evidence:
        case MeasuredGate(bound=None):  # a non-inferior gate with too few prompts for an interval; no loss is known
            return _more_prompts(comparison)
        case MeasuredGate() | Count():
            return _diagnosis(cause, comparison, max_remedies) or _where_to_look(cause, comparison)
        case UnmeasuredGate():
            return sentences.MEASURE_ALIKE.format(metric=check_title(cause))
        case SpeedGate():
            return sentences.TIME_BOTH
        case TooEarly() | NotJudged():  # they never fail
            return ""
        case _:
            assert_never(cause.evidence)


def _diagnosis(cause: Check, comparison: Comparison, max_remedies: int | None) -> str:
    """Say what a loss or an artefact means for the student, and what to try. Returns "" if nothing is known."""
    fault = cause.count.fault if cause.count else None
    if cause.name == MISSING and comparison.results.other_format:
        return sentences.INCLUDE_PAIRS.format(advice=comparison.results.format_advice)
    if fault and fault.advice:
        return _with_engine_advice(fault.advice, comparison) if fault.name == DAMAGED else fault.advice
    advice = remedy(cause.name, comparison.results.student.result, max_remedies)
    is_from_training = fault and fault.is_from_training
    if advice and comparison.follows_its_base and not is_from_training:
        advice = _with_engine_advice(advice, comparison)
    doubt = comparison.subject_doubt
    if doubt and doubt.metric == cause.name:  # the loss may come from parallax or from the subjects' size
        return sentences.LOOK_AT_SUBJECTS.format(advice=advice)
    return advice


def _with_engine_advice(advice: str, comparison: Comparison) -> str:
    """Add where to look if nothing was trained, to the advice for a model that draws its base's scenes."""
    if not _may_be_accelerated_base(comparison):
        return advice
    return sentences.IF_ONLY_ACCELERATED.format(advice=advice, engine_advice=ENGINE_ADVICE)


def _where_to_look(gate: Check, comparison: Comparison) -> str:
    """Point to the prompts with the greatest losses, for a failed gate that has no diagnosis."""
    change = next(change for change in comparison_of(gate, comparison).changes if change.metric == gate.name)
    worst = [prompt.id for prompt in change.prompts if prompt.loss > 0]
    return sentences.LOOK_AT_WORST.format(metric=check_title(gate), ids=listed(worst))


def _may_be_accelerated_base(comparison: Comparison) -> bool:
    """Return whether the "student" may be just its base made faster, by a cache, another kernel or quantisation.

    It is not if pdmd knows the model to be a trained student, or the teacher with fewer steps. The samples cannot tell,
    because a trained student often draws its base's scenes from the same seeds too. So the advice names both cases.
    """
    student = comparison.results.student.result
    return not (student.made.model.is_student or is_undistilled(student))


# The advice after an undecided verdict.


def _advice_on_counts(comparison: Comparison) -> str:
    """Return the fixed advice of the first undecided count whose fault has such advice, or "" if there is none.

    That advice replaces the usual request for more prompts, which would not decide such a count.
    """
    for check in comparison.checks:
        if check.decides and check.status == UNDECIDED and check.count and check.count.fault.advice:
            return _diagnosis(check, comparison, max_remedies=1)
    return ""


def _look_and_decide(comparison: Comparison, command: str) -> str:
    """Say which samples to look at, what their artefact would mean, and how to get a verdict.

    If more seeds will decide the verdict and no artefact was seen, there is no need to look at samples.
    """
    how_to_decide = _advice_to_try_first(comparison, command) or _advice_on_more_samples(comparison, command)
    prompts, reason = doubtful_prompts(comparison)
    artefact = leading_count(comparison)
    if not prompts or comparison.not_judged or (advised_seeds(comparison) and not artefact):
        return how_to_decide
    look = sentences.LOOK_AT_PROMPTS.format(ids=listed(prompts), reason=reason)
    if artefact:
        check, _ = artefact
        if diagnosis := _diagnosis(check, comparison, max_remedies=1):
            look += ". " + sentences.IF_YOU_SEE_IT.format(diagnosis=diagnosis)
    return f"{look}. {how_to_decide[0].upper()}{how_to_decide[1:]}"


def _advice_to_try_first(comparison: Comparison, command: str = "") -> str:
    """Return advice that may decide the verdict more cheaply than a larger benchmark, or "" if there is none."""
    results = comparison.results
    if advice := _advice_on_counts(comparison):
        return advice
    for check in comparison.checks:
        match check.evidence:
            case NotJudged(advice=advice):
                return advice
            case Outcome() | Count() | TooEarly():  # more samples decide these
                pass
            case _:
                assert_never(check.evidence)
    if results.other_format:  # some pairs differ in size or frame rate
        return sentences.INCLUDE_PAIRS.format(advice=results.format_advice)
    if comparison.has_prompts and results.has_other_seed_count:
        return sentences.GIVE_SAME_SEEDS + _then_accept(comparison)
    if comparison.has_prompts and comparison.follows_its_base and _may_be_accelerated_base(comparison):
        # An accelerated base should be judged pair by pair, with --same-seed. That fails a pair whose lengths differ,
        # so a difference of a single frame has to be allowed.
        base, student = results.rows  # each side's rows of items.csv, by sample
        differ_in_length = any(base[key]["frames"] != student[key]["frames"] for key in base.keys() & student.keys())
        only_lost_a_frame = differ_in_length and not results.other_length  # `other_length` ignores a single frame
        options = "--same-seed --tolerance 2" + (" --allow length" if only_lost_a_frame else "")
        return sentences.JUDGE_AS_CACHE.format(options=options, advice=_advice_on_more_samples(comparison, command))
    return ""


def _advice_on_more_samples(comparison: Comparison, command: str) -> str:
    """Advise more seeds if they will probably decide the verdict, and otherwise more prompts or samples."""
    if seeds := _seeds_to_add(comparison):
        command = command_for_both(comparison, command)
        return how_to_add_seeds(seeds, command, time_for(comparison, seeds)) + _then_accept(comparison)

    # Give up if the verdict needs too much. "Shipped" are the prompts that come with pdmd for this suite.
    shipped = _shipped_prompts(comparison)
    in_suite = shipped.count if shipped else 0
    needs_too_many = needs_too_many_prompts(comparison, in_suite)
    has_prompts_left = _was_limited(comparison)  # the other prompts are still worth measuring
    if is_out_of_reach(comparison):
        return sentences.OUT_OF_REACH
    if needs_too_many and not has_prompts_left:
        return sentences.TOO_MANY_PROMPTS.format(number=realistic_prompts(comparison, in_suite))

    # Ask for more samples of an unconditional model, or for more prompts.
    if not comparison.has_prompts:
        return sentences.LARGER_LIMIT.format(advice=_more_prompts(comparison))
    advice = sentences.MORE_PROMPTS if needs_too_many else _more_prompts(comparison, in_suite)
    results = comparison.results
    if results.other_noise or has_other_noise(results.base.result, results.student.result):
        advice = sentences.FROM_SAME_NOISE.format(advice=advice)
    if has_prompts_left and not (shipped and shipped.was_limited):  # the user's own file has more
        advice = sentences.RAISE_LIMIT.format(advice=advice)
    elif shipped:
        advice = _with_source_of_prompts(advice, comparison, shipped)
    return sentences.FOR_A_VERDICT.format(advice=advice) + (_then_accept(comparison) if has_prompts_left else "")


def _seeds_to_add(comparison: Comparison) -> int:
    """Return the number of seeds to advise, or 0. After --limit, the other prompts come first: they cost as much as
    further seeds, but also show losses that only some prompts have."""
    return 0 if _was_limited(comparison) else next_seeds(comparison)


def _was_limited(comparison: Comparison) -> bool:
    """Return whether the student's benchmark used only the first of its prompts.

    A result does not record the length of a user's file. Such a file counts as longer if it has filled the --limit.
    """
    shipped = _shipped_prompts(comparison)
    if shipped and shipped.was_used:
        return shipped.was_limited
    student = comparison.results.student.result
    limit = LIMIT_OPTION.search(str(student.measured.command))
    return comparison.has_prompts and limit is not None and int(limit[1]) == student.made.prompts.n


def _more_prompts(comparison: Comparison, in_suite: int = 0) -> str:
    """Return advice such as "compare more prompts (roughly 200)".

    One prompt more or less can change the estimate severalfold, so it is rounded up to one digit: 137 becomes 200.
    If the `in_suite` prompts of the suite are enough, it is never rounded beyond them.
    """
    count = number_needed(comparison)
    advice = sentences.MORE_PROMPTS if comparison.has_prompts else sentences.MORE_SAMPLES
    if not count:
        return advice
    step = 10 ** max(1, len(str(count)) - 1)
    rounded = math.ceil(count / step) * step
    return f"{advice} (roughly {min(rounded, in_suite) if count <= in_suite else rounded})"


def _then_accept(comparison: Comparison) -> str:
    """Return the reminder to accept the base's new result if the base is a baseline, and "" otherwise.

    Only the seeds that both results have are compared, so the baseline has to be replaced by one with the new seeds.
    """
    is_baseline = comparison.results.base.result.is_baseline
    return f"; {sentences.THEN_ACCEPT}" if is_baseline else ""


@dataclass(frozen=True)
class ShippedPrompts:
    """The file of prompts that pdmd ships for a comparison's suite and domain.

    domain       "open" for real models, or one of pdmd's synthetic test worlds
    count        the number of prompts in the file
    was_used     whether the student was sampled with prompts from this file
    was_limited  whether it was sampled with only a part of them, as with --limit
    """

    suite: str
    domain: str
    count: int
    was_used: bool
    was_limited: bool


def _shipped_prompts(comparison: Comparison) -> ShippedPrompts | None:
    """Return the shipped prompts that fit a comparison, or None if its suite has none."""
    suite = SUITES.get(_suite_for_prompts(comparison))
    if suite is None:
        return None
    used_prompts = comparison.results.student.result.made.prompts
    domain = str(used_prompts.domain) if used_prompts.domain in suite.prompt_files else "open"
    if domain not in suite.prompt_files:
        return None
    count = len(load_prompts(suite, domain).prompts)
    # A user's file may have the same name as the suite's file, so the version is checked too: a user's is 0.
    was_used = used_prompts.file == suite.prompt_files[domain] and bool(used_prompts.version)
    return ShippedPrompts(suite.name, domain, count, was_used, was_used and 0 < used_prompts.n < count)


def _with_source_of_prompts(advice: str, comparison: Comparison, shipped: ShippedPrompts) -> str:
    """Add to the `advice` where to get more prompts.

    That depends on whether the benchmark used a part of the `shipped` prompts, all of them, or other prompts.
    """
    suite_is_too_small = number_needed(comparison) > shipped.count
    if shipped.was_limited:
        advice = sentences.WITHOUT_LIMIT.format(advice=advice, number=shipped.count)
        return sentences.THEN_OWN_PROMPTS.format(advice=advice) if suite_is_too_small else advice
    if shipped.was_used and len(comparison.results.student.by_prompt) >= shipped.count:
        return sentences.LONGER_FILE.format(advice=advice, number=shipped.count)

    command = ["pdmd", "prompts", shipped.suite]
    if shipped.domain != "open":
        command += ["--domain", shipped.domain]
    sentence = sentences.START_WITH_SUITE if suite_is_too_small else sentences.PICK_FROM_SUITE
    return sentence.format(advice=advice, number=shipped.count, command=shlex.join(command))


def _suite_for_prompts(comparison: Comparison) -> str:
    """Return the name of the suite whose prompts to recommend, which is usually the comparison's suite.

    If another tool made the clips, pdmd has only guessed the suite "motion". If both models' clips then start with the
    same frames, they are image-to-video, so the suite with first frames fits better.
    """
    was_guessed = comparison.suite == "motion" and comparison.results.student.is_from_another_tool
    return FIRST_FRAMES if was_guessed and comparison.shares_first_frames else comparison.suite
