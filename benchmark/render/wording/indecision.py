"""Gathers what the table of advice (advice.py) needs to know about an undecided verdict.

Usually a gate's confidence interval is too wide. The advice then leads to the samples that pdmd's own rounds would
make: at least 20 prompts, with seeds up to 880 samples (samples/rounds.py). It names no smaller number, because an
estimate from a few samples is often far off.
"""

import math
import re
from dataclasses import dataclass

from pdmd.train.memory.machine import duration

from ...judging.comparison import Comparison
from ...judging.evidence import NotJudged
from ...metrics.sets.pairs import MAX_IMAGES
from ...results.schema import Result
from ...samples.rounds import MIN_PROMPTS_OVER_SEEDS
from ...suites import FIRST_FRAMES, MOTION, SUITES, UNCONDITIONAL, load_prompts
from .causes import blocking_checks

LIMIT_OPTION = re.compile(r" --limit[ =](\d+)")


@dataclass(frozen=True)
class ShippedPrompts:
    """The prompts that come with pdmd for a suite.

    command   the command that lists them
    was_used  the student was sampled with these prompts, and not with a user's file
    """

    count: int = 0
    command: str = ""
    was_used: bool = False


@dataclass(frozen=True)
class Indecision:
    """An undecided verdict.

    is_unfinished    the benchmark samples in rounds, and its next round might decide
    stopped_early    the student's benchmark has stopped before its last round
    own_advice       advice that comes with a check that more samples would not decide, such as a missing network
    samples_needed   for a model without prompts, about how many samples would decide; 0 if so many cannot be had
    was_limited      --limit has left out some of the benchmark's prompts
    lacks_prompts    there are too few prompts for an interval over seeds
    is_other_tool    another tool has made one side's samples, so pdmd cannot add any
    advised_seeds    the seeds for each prompt that would decide, or 0 if more seeds are not the advice
    cost_of_seeds    such as " (about 4 min of sampling)"; empty if a model was not timed
    then_accept      a reminder if the base is a baseline, which needs the further samples too
    """

    is_unfinished: bool
    stopped_early: bool
    own_advice: str
    has_prompts: bool
    has_other_seed_count: bool
    samples_needed: int
    was_limited: bool
    lacks_prompts: bool
    is_other_tool: bool
    shipped: ShippedPrompts
    advised_seeds: int
    cost_of_seeds: str
    then_accept: str

    @property
    def needs_samples(self) -> bool:
        """Whether only a larger benchmark can decide."""
        return not (self.is_unfinished or self.own_advice or self.has_other_seed_count)

    @property
    def more_prompts(self) -> str:
        """The words for enough prompts, such as "at least 20 prompts, such as the suite's 220: pdmd prompts motion"."""
        words = f"at least {MIN_PROMPTS_OVER_SEEDS} prompts"
        if self.is_other_tool:
            words += " with several seeds each"
        if self.shipped.count:
            words += f", such as the suite's {self.shipped.count}: {self.shipped.command}"
        return words


def indecision_of(comparison: Comparison) -> Indecision:
    results, base, student = comparison.results, comparison.results.base, comparison.results.student
    own_advice, shipped = _own_advice(comparison), _shipped_prompts(comparison)
    was_limited = _was_limited(student.result, shipped)

    needs_seeds = results.has_enough_prompts and results.seed_count < results.enough_seeds
    advised_seeds = results.enough_seeds if needs_seeds and not (was_limited or own_advice) else 0
    cost_of_seeds = ""
    if advised_seeds and base.result.speed and student.result.speed:
        seconds_a_pair = base.result.speed.seconds + student.result.speed.seconds
        pairs = (advised_seeds - results.seed_count) * len(results.paired_seeds)
        cost_of_seeds = f" (about {duration(pairs * seconds_a_pair)} of sampling)"

    return Indecision(
        is_unfinished=comparison.is_unfinished,
        stopped_early=student.result.stopped_early,
        own_advice=own_advice,
        has_prompts=comparison.has_prompts,
        has_other_seed_count=comparison.has_prompts and results.has_other_seed_count,
        samples_needed=_samples_needed(comparison),
        was_limited=was_limited,
        lacks_prompts=comparison.has_prompts and not results.has_enough_prompts,
        is_other_tool=base.is_from_another_tool or student.is_from_another_tool,
        shipped=shipped,
        advised_seeds=advised_seeds,
        cost_of_seeds=cost_of_seeds,
        then_accept="; then make the base's new result the baseline with --accept" if base.result.is_baseline else "",
    )


def _samples_needed(comparison: Comparison) -> int:
    """Return about how many samples an unconditional model needs, or 0 if that is more than pdmd compares.

    Its samples are compared in groups, which take the place of prompts.
    """
    if comparison.suite != UNCONDITIONAL:
        return 0
    base = comparison.results.base
    groups = comparison.prompts_needed or 2 * len(base.by_prompt)
    needed = groups * len(base.items) // len(base.by_prompt)
    step = 10 ** (len(str(needed)) - 1)  # the estimate is rough, so 1,370 becomes 2,000
    return min(MAX_IMAGES, math.ceil(needed / step) * step) if needed <= MAX_IMAGES else 0


def _own_advice(comparison: Comparison) -> str:
    """Return the first piece of advice that would help without more samples, or "" if there is none."""
    advice = [check.evidence.advice for check in comparison.checks if isinstance(check.evidence, NotJudged)]
    if comparison.results.format_mismatches:
        advice.append(f"to include the pairs that were left out, {comparison.results.format_advice}")
    advice += [check.count.advice for check in blocking_checks(comparison) if check.count]
    return next(filter(None, advice), "")


def _was_limited(student: Result, shipped: ShippedPrompts) -> bool:
    """Return whether --limit has left out some prompts of the student's benchmark."""
    sampled = student.made.prompts.n
    if shipped.was_used:
        return 0 < sampled < shipped.count
    # A result does not record how long a user's file is. If it has exactly --limit prompts, the file probably has more.
    limit = LIMIT_OPTION.search(str(student.measured.command))
    return limit is not None and int(limit[1]) == sampled


def _shipped_prompts(comparison: Comparison) -> ShippedPrompts:
    """Return the suite's own prompts for the student's domain, such as "sprites". A suite may have none."""
    student = comparison.results.student
    # For another tool's clips, the suite "motion" is only a guess. Equal first frames show image-to-video.
    was_guessed = comparison.suite == MOTION.name and student.is_from_another_tool
    suite = SUITES.get(FIRST_FRAMES if was_guessed and comparison.shares_first_frames else comparison.suite)
    if suite is None or "open" not in suite.prompt_files:  # "open" is the default domain, that of real models
        return ShippedPrompts()
    used = student.result.made.prompts
    domain = str(used.domain) if used.domain in suite.prompt_files else "open"
    command = f"pdmd prompts {suite.name}" + ("" if domain == "open" else f" --domain {domain}")
    was_used = used.file == suite.prompt_files[domain] and bool(used.version)  # a user's file has the version 0
    return ShippedPrompts(len(load_prompts(suite, domain).prompts), command, was_used)
