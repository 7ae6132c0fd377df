"""Writes the remarks below a headline: what else a reader has to know, and the headline has not said.

- it also fails on sharpness
- 9 of 59 clips have burnt, garish colours (base: 1): cat.mp4, dog.mp4, fox.mp4 and 6 more
- it has 26 % more colour

The `cause` is the check that the headline is about. A check's `count` is a record such as "9 of 59 clips flicker".
"""

from pdmd.errors import listed

from ...judging.checks import FAILED, UNDECIDED
from ...judging.comparison import Comparison
from ...judging.evidence import Check, NotJudged, UnmeasuredGate
from ...judging.scales import Ratio
from ...suites import DIVERSITY
from .causes import (
    baseline_suffix,
    blocking_checks,
    cause_of,
    check_title,
    ranked_estimates,
    ranked_failures,
    risen_artefacts,
)
from .headline import SAME_FILES, UNCHANGED, allowed_failures, headline_of
from .numbers import amount, with_and
from .shares import main_change

MAX_COUNT_REMARKS = 3  # of the counts of faulty samples that block a pass, at most this many get a remark each
LARGE_CHANGE = 1.2  # contrast, colour or brightness gets a remark if it rises or falls by this factor


def remarks_of(comparison: Comparison) -> list[str]:
    """Return all remarks on a student: further reasons for its verdict, its `reservations`, and changes of tone."""
    return _further_reasons(comparison) + reservations(comparison) + _tone_remarks(comparison)


def _further_reasons(comparison: Comparison) -> list[str]:
    """Return lines on what keeps the student from passing, besides what the headline says."""
    cause, main = cause_of(comparison), main_change(comparison)

    # The first few counts get a line each, with examples.
    reasons = ranked_failures(comparison) if comparison.verdict == FAILED else blocking_checks(comparison)
    counts = [check for check in reasons if check.count][:MAX_COUNT_REMARKS]
    lines = [_with_examples(check, is_in_headline=check is cause) for check in counts]

    # All other failures share one line.
    if comparison.verdict == FAILED:
        others = [check_title(check) for check in reasons if check is not cause and check not in counts]
        return [f"it also fails on {with_and(others)}", *lines] if others else lines

    # Each undecided gate whose estimate is beyond its margin gets a line. The headline has two of them already: the
    # cause, and the suite's main metric.
    for estimate in ranked_estimates(comparison):
        is_main = main is not None and estimate.check.name == main.metric and not estimate.check.since_first
        if estimate.is_beyond_margin and estimate.check is not cause and not is_main:
            lines.append(str(estimate))
    return lines


def _tone_remarks(comparison: Comparison) -> list[str]:
    """Return one line on all proven and large changes of tone, such as "it has 32 % more colour", or no line."""
    tones = []
    for tone in comparison.tone:
        is_proven = tone.interval is not None and (tone.interval.low > 0 or tone.interval.high < 0)
        if is_proven and not 1 / LARGE_CHANGE < 1 + tone.change < LARGE_CHANGE:
            size = amount(abs(tone.change), Ratio.name)
            tones.append(f"{size} {'more' if tone.change > 0 else 'less'} {tone.aspect}")
    return [f"it has {with_and(tones)}"] if tones else []


def reservations(comparison: Comparison) -> list[str]:
    """Return the remarks that neither the verdict nor a table shows. A report of several students has only these."""
    # The headline has the `cause`, or after a pass the `doubt` that follows its "but". No remark repeats them.
    cause, doubt = cause_of(comparison), headline_of(comparison).doubt

    # Artefacts that have become more frequent, but do not block the pass.
    lines = []
    for check in risen_artefacts(comparison):
        is_doubt = check.count is not None and check.count.brief == doubt
        lines.append(_with_examples(check, is_in_headline=check is cause or is_doubt))

    # What blocks the pass and has no row in the table.
    for check in blocking_checks(comparison):
        if isinstance(check.evidence, UnmeasuredGate):
            lines.append(f"{check_title(check)} cannot be judged: {check.text}")
        elif check is comparison.speed_gate:
            lines.append(f"speed: {check.text}")
        elif isinstance(check.evidence, NotJudged) and check is not cause:
            # The line "What to do" of an undecided student has the advice for the first such check already.
            is_next_step = comparison.verdict == UNDECIDED and check is comparison.not_judged[0]
            lines.append(check.text if is_next_step else f"{check.text}; {check.evidence.advice}")

    # What the verdict does not cover.
    if comparison.same_files and not comparison.passed:  # the headline of a pass says this itself
        lines.append(UNCHANGED if comparison.results.is_unchanged else SAME_FILES)
    lines += [line for line in allowed_failures(comparison) if line != doubt]
    alike = comparison.compared.get("seeds_alike")  # a change has a status only if a gate has judged it
    if alike and alike.shows_a_loss and not alike.judged.status and comparison.suite != DIVERSITY.name:
        lines.append(f"the seeds of a prompt are more alike than in the base; --suite {DIVERSITY.name} judges that")
    return [*lines, *comparison.caveats]


def _with_examples(check: Check, is_in_headline: bool) -> str:
    """Return a line such as "3 of 10 clips flicker: cat, dog, fox".

    If the headline has the numbers already, the line is only "flicker: cat, dog, fox".
    """
    assert check.count
    prompts, files = check.count.as_judged.prompts, check.count.as_judged.affected_files
    # The examples are prompts' ids. In a folder without prompts some ids are files' names, and then all examples are.
    examples = listed(prompts if set(prompts).isdisjoint(files) else files)
    if is_in_headline:
        return f"{check.title}: {examples}"
    return f"{'also failed: ' if check.status == FAILED else ''}{check.count.brief}{baseline_suffix(check)}: {examples}"
