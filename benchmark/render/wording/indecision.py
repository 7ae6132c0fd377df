"""Gathers what the table of advice (advice.py) needs to know about an undecided verdict.

Usually a gate's confidence interval is too wide, and the gate has estimated how many prompts would decide it. This file
works out whether more seeds would do instead, and where further prompts could come from.
"""

import math
import re
from dataclasses import dataclass

from pdmd.train.memory.machine import duration

from ...judging.align.motion_values import values_by_clip
from ...judging.comparison import Comparison
from ...judging.evidence import NotJudged
from ...judging.gates import scales_of
from ...metrics.sets.pairs import MAX_IMAGES
from ...results.schema import Result
from ...samples.rounds import SEED_ROUNDS
from ...stats import ROUNDING
from ...suites import FIRST_FRAMES, MOTION, SUITES, UNCONDITIONAL, load_prompts
from .causes import blocking_checks

MAX_ADVISED_SEEDS = 16  # for each prompt
MAX_ADVISED_SAMPLES = 220 * MAX_ADVISED_SEEDS  # the largest suite has 220 prompts
#: The advice may always ask for this many prompts, even if the suite has fewer and the user has to write the others.
MAX_OWN_PROMPTS = 50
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
    needed           how many prompts would decide, or how many samples if there are no prompts; 0 if that is not known
    roughly          the same number in words, such as " (roughly 200)"
    max_prompts      the most prompts that the advice asks for
    is_out_of_reach  the samples that would decide are too many, or cannot be had; the advice is then to judge by eye
    was_limited      --limit has left out some of the benchmark's prompts
    advised_seeds    the value for --seeds that would decide, or 0 if more seeds are not the advice
    cost_of_seeds    such as " (about 4 min of sampling)"; empty if a model was not timed
    then_accept      a reminder if the base is a baseline, which needs the further samples too
    """

    is_unfinished: bool
    stopped_early: bool
    own_advice: str
    has_prompts: bool
    has_other_seed_count: bool
    needed: int
    roughly: str
    max_prompts: int
    is_out_of_reach: bool
    was_limited: bool
    shipped: ShippedPrompts
    suite_has_more_prompts: bool
    advised_seeds: int
    cost_of_seeds: str
    then_accept: str

    @property
    def needs_samples(self) -> bool:
        """Whether only a larger benchmark can decide."""
        return not (self.is_unfinished or self.own_advice or self.has_other_seed_count)


def indecision_of(comparison: Comparison) -> Indecision:
    results, base, student = comparison.results, comparison.results.base, comparison.results.student
    _, samples_by_prompt = results.readable  # the student's
    prompt_count, seed_count = len(samples_by_prompt), min(map(len, samples_by_prompt.values()), default=1)
    own_advice, shipped = _own_advice(comparison), _shipped_prompts(comparison)
    was_limited = _was_limited(student.result, shipped)

    needed = comparison.prompts_needed
    is_out_of_reach = needed * seed_count > MAX_ADVISED_SAMPLES
    if not comparison.has_prompts:
        # Such samples are compared in groups, which take the place of prompts. Only an unconditional model has more.
        needed = int(needed * len(base.items) / len(base.by_prompt))
        is_out_of_reach = comparison.suite != UNCONDITIONAL or needed > MAX_IMAGES

    # More seeds are only advised if pdmd can sample both models itself, and if no other advice comes first.
    can_add_seeds = comparison.has_prompts and not (base.is_from_another_tool or student.is_from_another_tool)
    seeds = seeds_needed(comparison) if can_add_seeds and not was_limited and not own_advice else 0
    advised_seeds = seeds if seed_count < seeds <= MAX_ADVISED_SEEDS else 0
    cost_of_seeds = ""
    if advised_seeds and base.result.speed and student.result.speed:
        seconds_a_pair = base.result.speed.seconds + student.result.speed.seconds
        cost_of_seeds = f" (about {duration((seeds - seed_count) * prompt_count * seconds_a_pair)} of sampling)"

    return Indecision(
        is_unfinished=comparison.is_unfinished,
        stopped_early=student.result.stopped_early,
        own_advice=own_advice,
        has_prompts=comparison.has_prompts,
        has_other_seed_count=comparison.has_prompts and results.has_other_seed_count,
        needed=needed,
        roughly=f" (roughly {_rounded_up(needed, shipped.count)})" if needed else "",
        max_prompts=max(shipped.count, MAX_OWN_PROMPTS, 2 * prompt_count),
        is_out_of_reach=is_out_of_reach,
        was_limited=was_limited,
        shipped=shipped,
        suite_has_more_prompts=shipped.count > (prompt_count if shipped.was_used else 0),
        advised_seeds=advised_seeds,
        cost_of_seeds=cost_of_seeds,
        then_accept="; then make the base's new result the baseline with --accept" if base.result.is_baseline else "",
    )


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


def seeds_needed(comparison: Comparison) -> int:
    """Estimate how many seeds per prompt would decide the verdict on the same prompts, or return 0 if no number would.

    Seeds only reduce the scatter between seeds, and one seed does not show how large that is. So with one seed, more
    are only advised for a large suite of motion, whose interval is then over seeds (reports/gates).
    """
    gate, results = comparison.deciding_gate, comparison.results
    if gate is None:
        return 0
    if not results.has_halves:  # one seed, or too many samples are absent; SEED_ROUNDS[-1] is --until-decided's most
        return SEED_ROUNDS[-1] if results.is_whole_large_suite else 0
    clips = values_by_clip(results, [gate.metric]).get(gate.metric)
    worst_loss = scales_of(clips).get(gate.losses[0].basis) if clips else None  # a gate lists its worst loss first
    if worst_loss is None or not worst_loss.n:
        return 0

    # The prompts that would decide remove the share `to_remove` of the present variance. Seeds only reduce the share
    # `between_seeds`: k times the seeds remove between_seeds * (1 - 1/k), and the last line solves that for k.
    # For example, twice the prompts remove 1/2. If 3/4 of the variance is between seeds, k is 3.
    _, samples_by_prompt = results.readable
    to_remove = 1 - len(samples_by_prompt) / comparison.prompts_needed
    between_seeds = 1.0 if results.is_over_seeds else worst_loss.share_between_seeds  # over seeds, nothing else varies
    if between_seeds <= to_remove:  # even endless seeds would remove too little
        return 0
    return math.ceil(results.seed_count * between_seeds / (between_seeds - to_remove) - ROUNDING)


def _rounded_up(needed: int, suite_size: int) -> int:
    """Round a rough estimate up: 137 becomes 200, or 150 if the suite has just 150 prompts."""
    step = 10 ** max(1, len(str(needed)) - 1)  # 10 for numbers below 100, 100 for those below 1000, and so on
    rounded = math.ceil(needed / step) * step
    return min(rounded, suite_size) if needed <= suite_size else rounded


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
