"""Writes the notes below the table that compares a student with its base.

`notes` affect the answer, such as "too few prompts". `background` lines do not, such as the distance to the base, so
short reports leave them out.
"""

from __future__ import annotations

from collections.abc import Iterator, Set

from ...judging.checks import NOT_MEASURED
from ...judging.comparison import Comparison
from ...judging.evidence import Outcome
from ...metrics.table import PROMPT_FIDELITY_METRICS, title
from ..result_report.overview import DISTANCE, DISTANCE_LEGEND, distance_text
from ..result_report.summary import EARLY_STOP
from . import sentences

#: The metrics of fidelity compare a sample with its prompt. "content" compares it with the base's samples, to see
#: whether it is most like those of the same prompt. Either would notice a student that ignores its prompts.
PROMPT_CHECKS = (*PROMPT_FIDELITY_METRICS, "content")
#: Only the built-in teachers have the first two, and the last needs several seeds for each prompt.
OFTEN_ABSENT = "fidelity", "factor_diversity", "seeds_alike"


def notes(comparison: Comparison) -> list[str]:
    """Return the notes that affect the answer, such as gates with too few prompts, and samples that were left out."""
    lines = []
    blind = [f"{title(outcome.metric)} {unchanged_words(outcome)}" for outcome in comparison.outcomes if outcome.blind]
    if blind:
        units = "prompts" if comparison.has_prompts else "samples"
        lines.append(f"{sentences.TOO_FEW_IN_BRIEF.format(units=units)}: {', '.join(blind)}")
    if comparison.round and comparison.round.is_early:  # the benchmark stopped before it had used all its prompts
        lines.append(EARLY_STOP)
    return lines + [note for note in comparison.notes if note not in comparison.background]


def unchanged_words(outcome: Outcome) -> str:
    """Say how often a non-inferior gate would pass a model that has lost nothing."""
    return sentences.PASSES_UNCHANGED.format(percent=100 * (outcome.unchanged or 0))


def background(comparison: Comparison) -> list[str]:
    """Return the notes that do not change the answer: numbers without a gate, and gates without values."""
    measured = {outcome.quantity for outcome in comparison.outcomes if outcome.status != NOT_MEASURED}
    lines = []
    if comparison.distance:
        lines.append(f"{DISTANCE}: {distance_text(comparison.distance)}; {DISTANCE_LEGEND}")
    if comparison.coverage:
        lines.append(str(comparison.coverage))
    lines += comparison.background
    if comparison.has_prompts and measured.isdisjoint(PROMPT_CHECKS):
        lines.append(sentences.UNGUARDED)
    return [*lines, *_notes_on_absent_metrics(comparison, measured)]


def _notes_on_absent_metrics(comparison: Comparison, measured: Set[str]) -> Iterator[str]:
    """Yield a note on the metrics that have a gate, but no values on either side. A waived network needs no note.

    `measured` has the quantities whose gates had values. A metric that just one side lacks gets a caveat instead.
    """
    absent = []
    for outcome in comparison.outcomes:
        availability = comparison.results.availability(outcome.metric)
        is_explained = availability.lacks_network or availability.why_one_sided()
        if outcome.quantity not in measured and not is_explained and outcome.metric not in OFTEN_ABSENT:
            absent.append(title(outcome.metric))
    if absent:
        yield sentences.NOT_IN_BOTH.format(titles=", ".join(absent))
