"""What to do after a comparison that did not pass."""

from __future__ import annotations

import math
import shlex
from collections.abc import Iterator, Sequence

from ..artefacts.faults import SAME_SCENES, SAME_SCENES_ADVICE
from ..judging.checks import FAILED, UNDECIDED
from ..judging.comparison import Comparison
from ..judging.gates import Outcome
from ..metrics.sets.pairs import MAX_IMAGES
from ..results.result import is_undistilled
from ..samples.frame_format import format_of, how_to_match
from ..samples.speed import SPEED
from ..suites import FIRST_FRAMES, SUITES, UNCONDITIONAL, load_prompts
from .more_seeds import MAX_ADVISED_SEEDS, command_for_both, how_to_add_seeds, next_seeds, seeds_needed
from .remedies import remedy
from .sampling import has_other_noise
from .words import more_prompts, needed

#: The advice never asks for a wider margin than this.
MAX_MARGIN = 0.5


def next_step(comparison: Comparison, command: str = "", seeds_as_for: str = "") -> str:
    """One line that says what to do about the first failure, or about an undecided verdict. Empty if it passed.
    `command` is the benchmark that has just made the student's result. `seeds_as_for` is another model, whose advice
    on more seeds covers this student too."""
    if comparison.is_unfinished:
        return "continue its benchmark with --until-decided, against this base and with these gates"
    if comparison.verdict == UNDECIDED:
        advice = _advice_on_counts(comparison) or _how_to_convert(comparison)
        return advice or "; or ".join(_ways_to_decide(comparison, command, seeds_as_for))
    if comparison.verdict != FAILED:
        return ""
    faults = [check.fault for check in comparison.failed_checks if check.fault and not check.since_first]
    unjudged = {outcome.metric for outcome in comparison.outcomes if outcome.bound is None}
    if comparison.failed == [SPEED]:
        return "time both in one benchmark on an idle device (--with-teacher); or lower min_speedup"
    if {"content", "stranger"} & set(comparison.failed) and comparison.results.pairing_advice:
        return comparison.results.pairing_advice
    for fault in faults:
        if fault.is_root_cause:
            return fault.advice
    fault_of = {check.name: check.fault for check in comparison.failed_checks}
    counts = [fault.name for fault in faults]
    judged = [name for name in comparison.failed if name not in unjudged]
    for name in counts + judged:
        counted = fault_of[name]
        if counted and counted.advice:
            return counted.advice
        if _is_accelerated_base(comparison) and not (counted and counted.is_from_training):
            return SAME_SCENES_ADVICE
        if what_to_try := remedy(name, comparison.results.student.result):
            return what_to_try
    return "see the line that says FAILED; docs/compare.md explains each gate"


def advised_seeds(comparison: Comparison) -> int:
    """The number of seeds that `next_step` advises; 0 if it advises something else."""
    if comparison.verdict != UNDECIDED or comparison.is_unfinished or comparison.results.has_other_seed_count:
        return 0
    return 0 if _advice_on_counts(comparison) or _how_to_convert(comparison) else next_seeds(comparison)


def _advice_on_counts(comparison: Comparison) -> str:
    """The advice for the first undecided count that more prompts would not decide; empty if there is none."""
    for check in comparison.checks:
        if check.decides and check.status == UNDECIDED and check.fault and check.fault.advice:
            return check.fault.advice
    return ""


def _is_accelerated_base(comparison: Comparison) -> bool:
    """Whether the student seems to be its base with a cache, another kernel or fewer bits, and was not trained."""
    student = comparison.results.student.result
    is_known = student.generation.get("model", {}).get("kind") == "student" or is_undistilled(student)
    return comparison.follows_its_base and not is_known


def _how_to_convert(comparison: Comparison) -> str:
    """The advice for pairs that were left out for their format; empty if there are none."""
    results = comparison.results
    for prompt in results.other_format:
        before, after = (format_of(side[prompt][0]) for side in results.readable)
        if before and after:
            return f"convert the samples that were left out, such as {prompt}: {how_to_match(before, after)}"
    return ""


def _ways_to_decide(comparison: Comparison, command: str, seeds_as_for: str) -> Iterator[str]:
    """What would turn "undecided" into a verdict, by what the files show. The cheapest way comes first."""
    undecided = [outcome for outcome in comparison.undecided if outcome.needed]
    if not comparison.has_prompts:
        if comparison.suite == UNCONDITIONAL and needed(comparison) <= MAX_IMAGES:
            yield f"{more_prompts(comparison)} (a larger --limit in the benchmark of both models)"
        yield "widen the margins with --gates FILE"
        return
    if _is_accelerated_base(comparison):
        yield f"{SAME_SCENES}, so add --same-seed, which judges each pair by itself"
    seeds = next_seeds(comparison)
    if comparison.results.has_other_seed_count:
        yield f"give both models the same --seeds{_then_accept(comparison)}"
    elif seeds and seeds_as_for:
        yield f"sample more seeds, as for {seeds_as_for}"
    elif seeds:
        yield how_to_add_seeds(seeds, command_for_both(comparison, command)) + _then_accept(comparison)
    elif comparison.results.other_noise or has_other_noise(
        comparison.results.base.result, comparison.results.student.result
    ):
        yield "sample both models from the same noise, which may need far fewer prompts"
    yield ("compare more prompts" if seeds else more_prompts(comparison)) + _where_prompts_are(comparison)
    if not seeds and 0 < seeds_needed(comparison) <= MAX_ADVISED_SEEDS:
        yield f"make at least {seeds_needed(comparison)} seeds for each of these prompts"
    if margins := _margins_that_pass(comparison, undecided):
        yield f"let it pass by allowing larger losses, with these margins in --gates FILE: {', '.join(margins)}"


def _then_accept(comparison: Comparison) -> str:
    """Only the seeds that both sides have are compared, so a stored baseline needs the further seeds too."""
    is_baseline = "accepted" in comparison.results.base.result.provenance
    return "; then make the base's new result the baseline with --accept" if is_baseline else ""


def _where_prompts_are(comparison: Comparison) -> str:
    """How to get the prompts that are needed, as the end of a sentence. The suite may have too few."""
    was_guessed = comparison.suite == "motion" and comparison.results.student.may_lack_prompts
    name = FIRST_FRAMES if was_guessed and comparison.shares_first_frames else comparison.suite
    suite, used = SUITES.get(name), comparison.results.student.result.generation.get("prompts", {})
    domain = used["domain"] if suite and used.get("domain") in suite.prompt_files else "open"
    if suite is None or domain not in suite.prompt_files:
        return ""
    available = len(load_prompts(suite, domain).prompts)
    of_the_suite = used.get("file") == suite.prompt_files[domain] and used.get("version")
    too_few = needed(comparison) > available
    if of_the_suite and used.get("n", available) < available:
        rest = ", and add your own with --prompts if these do not decide it" if too_few else ""
        return f": leave out --limit to measure all {available} of the suite{rest}"
    if of_the_suite and len(comparison.results.student.by_prompt) >= available:
        return f": the suite has only these {available}, so give a longer file of your own with --prompts"
    command = shlex.join(["pdmd", "prompts", suite.name, *(["--domain", domain] if domain != "open" else [])])
    return f", {'starting with' if too_few else 'which you can pick from'} the suite's {available}: {command}"


def _margins_that_pass(comparison: Comparison, undecided: Sequence[Outcome]) -> list[str]:
    """The margins, rounded up, within which the losses are shown to stay. Empty unless they decide everything."""
    margins = {}
    for outcome in undecided:
        highest = max(row.interval.high for row in outcome.rows if row.interval)
        margins[outcome.metric] = math.floor(100 * highest + 1) / 100
    has_other_reasons = len(undecided) < len(comparison.undecided) or any(
        c.status == UNDECIDED for c in comparison.faults
    )
    if has_other_reasons or max(margins.values(), default=0) > MAX_MARGIN:
        return []
    return [f"{metric} {margin:g}" for metric, margin in margins.items()]
