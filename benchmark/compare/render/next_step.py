"""What to do after a comparison that did not pass."""

from __future__ import annotations

import math
import shlex
from collections.abc import Iterator, Sequence

from ...metrics.sets.pairs import MAX_IMAGES
from ...paired_tests import MIN_PROMPTS
from ...speed import SPEED
from ...suites import SUITES, UNCONDITIONAL, load_prompts
from ..judge.comparison import Comparison
from ..judge.gates import FAILED, UNDECIDED, Outcome
from .remedies import remedy
from .words import advice, needed

#: The advice never asks for more seeds per prompt or a wider margin than this.
MAX_SEEDS, MAX_MARGIN = 16, 0.5
MISSING = 'make the missing samples, or accept them with allow = ["missing"] above the gates in --gates FILE'


def next_step(comparison: Comparison) -> str:
    """One line that says what to do about the first failure, or about an undecided verdict. Empty if it passed."""
    if comparison.verdict == UNDECIDED:
        return "; or ".join(_ways_to_decide(comparison))
    if comparison.verdict != FAILED:
        return ""
    artefacts = [count.name for count in comparison.faults if count.status == FAILED]
    unjudged = {outcome.metric for outcome in comparison.outcomes if outcome.bound is None}
    if comparison.failed == [SPEED]:
        return "time both in one benchmark on an idle device (--with-teacher); or lower min_speedup"
    if {"content", "stranger"} & set(comparison.failed) and comparison.results.pairing_advice:
        return comparison.results.pairing_advice
    for name in *artefacts, *(metric for metric in comparison.failed if metric not in unjudged):
        if name == "missing":
            return MISSING
        if what_to_try := remedy(name, comparison.results.student.result):
            return what_to_try
    return "see the line that says FAILED; docs/compare.md explains each gate"


def _ways_to_decide(comparison: Comparison) -> Iterator[str]:
    """What would turn "undecided" into a verdict, by what the files show. The cheapest way comes first."""
    undecided = [outcome for outcome in comparison.outcomes if outcome.status == UNDECIDED and outcome.needed]
    if not comparison.has_prompts:
        if comparison.suite == UNCONDITIONAL and needed(comparison) <= MAX_IMAGES:
            yield f"{advice(comparison)} (a larger --limit in the benchmark of both models)"
        yield "widen the margins with --gates FILE"
        return
    if comparison.results.show_other_scenes:
        yield "sample both models from the same noise, which needs far fewer prompts (these pairs show other scenes)"
    yield advice(comparison) + _where_prompts_are(comparison)
    seeds = _seeds_needed(comparison, undecided) if undecided else ""
    if seeds:
        yield seeds
    if margins := _margins_that_pass(comparison, undecided):
        yield f"accept what is shown so far, with these margins in --gates FILE: {', '.join(margins)}"


def _where_prompts_are(comparison: Comparison) -> str:
    """How to get the prompts that are needed, as the end of a sentence. The suite may have too few."""
    suite, used = SUITES.get(comparison.suite), comparison.results.student.result.generation.get("prompts", {})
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
    return f", {'starting with' if too_few else 'such as'} the suite's {available}: {command}"


def _seeds_needed(comparison: Comparison, undecided: Sequence[Outcome]) -> str:
    """Advice on how many seeds would decide the gates with the same prompts. The number is a lower bound, because more
    seeds only help if the losses vary by chance and not by prompt."""
    by_prompt = comparison.results.readable[1]
    if len(by_prompt) < MIN_PROMPTS:
        return ""
    seeds_now = min(map(len, by_prompt.values()))
    seeds = math.ceil(seeds_now * max(outcome.needed or 0 for outcome in undecided) / len(by_prompt))
    return f"make at least {seeds} seeds for each of these prompts" if seeds <= MAX_SEEDS else ""


def _margins_that_pass(comparison: Comparison, undecided: Sequence[Outcome]) -> list[str]:
    """The margins, rounded up, within which the losses are shown to stay. Empty unless they decide everything."""
    changes = {change.metric: change for change in comparison.changes}
    margins = {outcome.metric: math.floor(100 * changes[outcome.metric].losses[1] + 1) / 100 for outcome in undecided}
    others = [name for name, status in comparison.statuses.items() if status == UNDECIDED and name not in margins]
    if others or any(not outcome.margin < margins[outcome.metric] <= MAX_MARGIN for outcome in undecided):
        return []
    return [f"{metric} {margin:g}" for metric, margin in margins.items()]
