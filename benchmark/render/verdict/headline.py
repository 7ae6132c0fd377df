"""The headline of a comparison: the verdict, and the one figure that decides it. All formats take it from here.

A headline is chosen from a few wordings, the fullest first, so that it has at most MAX_WORDS words. The cause has the
first claim to the room, and the advice on seeds has the last. The rest follows as a short list.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from ...judging.artefact_counts import ArtefactCount
from ...judging.caveats import missing_parts
from ...judging.checks import FAILED, PASSED, UNDECIDED, Check, word
from ...judging.comparison import Comparison
from ...judging.gates import Outcome
from ...samples.speed import SPEED
from ..result_report.paper import not_run_in_brief
from ..result_report.summary import counted
from . import words
from .causes import (
    SINCE_FIRST,
    is_in_most_samples,
    judged_change,
    leading_count,
    open_checks,
    ranked_estimates,
    ranked_failures,
)
from .key_numbers import Concern, Estimate, estimate_of, failure_words, kept_words, plain_title
from .next_step import advised_seeds
from .words import with_and

MAX_WORDS = 25
OPENING = "motion: student against base: FAILED"  # what precedes a reason in the longest form of a headline
NAMED_COUNTS = 3  # further counts of artefacts are listed by their titles alone
LARGE_GAP = 0.1  # share of the student's frames or prompts
VERDICT_VERBS = {PASSED: "passed", UNDECIDED: "is undecided", FAILED: "FAILED"}


@dataclass(frozen=True)
class Remark:
    """Something that a reader has to know beside the verdict. A caveat also has a `short` form, without its cause.
    `is_shown_below` means that a comparison has a row or a line for it anyway. Tone is not a caveat."""

    text: str
    short: str = ""
    is_shown_below: bool = False
    is_tone: bool = False


@dataclass(frozen=True)
class Headline:
    """A `verdict`, the `reason` that follows it with its punctuation, and the `remarks` that it has no room for."""

    verdict: str
    reason: str
    remarks: Sequence[Remark]

    def __str__(self) -> str:
        """Such as "FAILED: it keeps only 48 % of the motion (39 to 62)"."""
        return word(self.verdict) + self.reason

    def about(self, label: str) -> str:
        """A sentence about the model with this label."""
        return f"{label} {VERDICT_VERBS[self.verdict]}{self.reason}" + ("" if self.reason.endswith("?") else ".")

    def in_full(self, comparison: Comparison) -> str:
        """The first line of a comparison, with the suite and both models."""
        return f"{comparison.suite}: {comparison.student.model} against {comparison.base_label}: {self}"


def headline_of(comparison: Comparison) -> Headline:
    write = {FAILED: _failed, UNDECIDED: _undecided, PASSED: _passed}[comparison.verdict]
    headline = write(comparison)
    if comparison.passed and (not_run := not_run_in_brief(comparison.results.student.result)):
        return replace(headline, remarks=[Remark(not_run), *headline.remarks])
    return headline


def with_summary(comparison: Comparison) -> Comparison:
    """The comparison with its `summary`: the headline, its caveats, and then one answer for each metric."""
    first = None if comparison.first is None else with_summary(comparison.first)
    headline = headline_of(comparison)
    caveats = [remark.text for remark in headline.remarks if remark.is_tone or not remark.is_shown_below]
    answers = []
    for answer in words.answers(comparison):
        is_slight = isinstance(answer.evidence, ArtefactCount) and not (answer.holds_up or answer.evidence.stands_out)
        if not (answer.is_repeat or is_slight):
            answers.append(words.line_of(answer))
    first_line = headline.in_full(comparison)
    if gates := failed_gates(comparison):  # scripts look for these names in this line
        first_line += f"; failed gate{'s' * (len(gates) > 1)} {', '.join(gates)}"
    return replace(comparison, first=first, summary=(first_line, *caveats, *answers))


def failed_gates(comparison: Comparison) -> list[str]:
    """The names of the gates that failed, without the counts."""
    return list(dict.fromkeys(check.name for check in comparison.failed_checks if isinstance(check.evidence, Outcome)))


def _fits(reason: str) -> bool:
    return len(f"{OPENING}{reason}".split()) <= MAX_WORDS


def _fullest(*reasons: str) -> str:
    """The first reason that fits, or else the last."""
    return next(filter(_fits, reasons), reasons[-1])


def _after_round(comparison: Comparison) -> str:
    return f" after {comparison.round}" if comparison.round else ""


def _gap(comparison: Comparison, conjunction: str) -> str:
    """A clause on missing frames or prompts, if enough are missing to explain the numbers; otherwise empty."""
    gaps = [caveat.claim for caveat in missing_parts(comparison.results) if caveat.share > LARGE_GAP]
    return f", {conjunction} {gaps[0]}" if gaps else ""


def _failed(comparison: Comparison) -> Headline:
    cause, *others = ranked_failures(comparison)
    after, since = _after_round(comparison), SINCE_FIRST * cause.since_first
    full = f": {_failure(cause, comparison)}{since}"
    if isinstance(cause.evidence, Outcome):
        clause = _gap(comparison, "and")
    else:
        clause = _second_artefact(others[0]) if others else ""
    reason = _fullest(after + full + clause, after + full, full, f"{after} on {words.check_title(cause)}{since}")
    return Headline(FAILED, reason, [*_further_failures(others, cause), *_remarks(comparison)])


def _second_artefact(check: Check) -> str:
    """A clause on a further artefact that most samples have, since a viewer may well see that one first."""
    if not isinstance(check.evidence, ArtefactCount) or check.since_first or not is_in_most_samples(check):
        return ""
    return f", and {check.evidence.student} show {check.evidence.title}"


def _failure(check: Check, comparison: Comparison) -> str:
    if isinstance(check.evidence, ArtefactCount):
        return check.evidence.brief
    judged = judged_change(check, comparison)
    if judged and judged[0].judged.status == FAILED:
        return failure_words(*judged)
    if judged:  # a non-inferior gate fails without a proven loss
        estimate = estimate_of(*judged)
        return f"{estimate.neutral_words}; {counted(estimate.n, comparison.units)} cannot prove it non-inferior"
    if check.name == SPEED and comparison.speedup and comparison.speedup.denoising is not None:
        return "it is not as fast as the gates require"
    return f"its {plain_title(check.name)} cannot be judged"


def _further_failures(failures: Sequence[Check], cause: Check) -> list[Remark]:
    """Remarks on the failures other than `cause`: one for each of the first artefact counts, and one for the rest."""
    current = [check for check in failures if not check.since_first]
    counts = [check for check in current if isinstance(check.evidence, ArtefactCount)][:NAMED_COUNTS]
    known = {check.name for check in (cause, *current)}
    titles = [words.check_title(check) for check in current if check not in counts]
    titles += [words.check_title(c) + SINCE_FIRST for c in failures if c.since_first and c.name not in known]
    texts = [f"it also fails on {with_and(titles)}"] if titles else []
    texts += [f"also failed: {check.evidence.brief}" for check in counts if isinstance(check.evidence, ArtefactCount)]
    return [Remark(text, is_shown_below=True) for text in texts]


def _passed(comparison: Comparison) -> Headline:
    """The headline of a comparison that passed. If words are short, the caveats take priority over the figure."""
    after, remarks = _after_round(comparison), _remarks(comparison)
    is_unchanged = comparison.results.is_unchanged
    figure = words.UNCHANGED if is_unchanged else kept_words(comparison)
    with_figure = f"{after}: {figure}" if figure else after
    if not remarks:
        return Headline(PASSED, with_figure, [])
    whole = with_and([remark.text for remark in remarks])
    if _fits(f"{with_figure}, but {whole}"):
        return Headline(PASSED, f"{with_figure}, but {whole}", [])

    unchanged = [Remark(words.UNCHANGED)] * is_unchanged
    if _fits(f"{after}, but {whole}"):
        return Headline(PASSED, f"{after}, but {whole}", unchanged)
    caveats = sum(not remark.is_tone for remark in remarks)  # they precede the tone
    for named in range(caveats, 0, -1):
        short = with_and(list(dict.fromkeys(remark.short or remark.text for remark in remarks[:named])))
        reason = f"{after}, but {short}" + ", among other caveats" * (named < caveats)
        if _fits(reason):
            with_causes = [remark for remark in remarks[:named] if remark.short]
            return Headline(PASSED, reason, [*with_causes, *remarks[named:], *unchanged])
    return Headline(PASSED, f"{after}, but with caveats" if caveats else with_figure, [*remarks, *unchanged])


def _undecided(comparison: Comparison) -> Headline:
    """What was seen, and why that decides nothing. Visible artefacts come before an estimate."""
    estimates = ranked_estimates(comparison)
    if count := leading_count(comparison):
        return _undecided_with_count(*count, estimates, comparison)
    if not estimates:
        return Headline(UNDECIDED, _without_estimate(open_checks(comparison), comparison), _remarks(comparison))

    worst, others = estimates[0], _still_open(estimates[1:], said=estimates[:1])
    endings, gap = _too_few(worst.n, comparison), _gap(comparison, "but")
    tone = [] if worst.is_from_contrast else words.tone_changes(comparison)
    if tone:  # a viewer sees it at once, so nothing "looks fine"
        reason = _fullest(*(f": {worst.neutral_words}, with {tone[0]}{gap}{ending}" for ending in endings[1:]))
        if _fits(reason):
            return Headline(UNDECIDED, reason, [*_remarks(comparison, tone[1:]), *others])
    reason = _fullest(*(f": {worst.words}{gap}{ending}" for ending in endings[bool(gap) :]))
    return Headline(UNDECIDED, reason, [*_remarks(comparison), *others])


def _undecided_with_count(
    check: Check, count: ArtefactCount, estimates: Sequence[Estimate], comparison: Comparison
) -> Headline:
    """The headline of an undecided comparison with an artefact count. If the artefact has its own advice, the headline
    asks for a look at the samples, not for more prompts. A count that passed shares the headline with a loss that seems
    to exceed its margin."""
    seen = count.brief + SINCE_FIRST * check.since_first
    seen += _gap(comparison, "and")
    remarks = [remark for remark in _remarks(comparison) if remark.text != count.brief]
    if not check.holds_up and estimates and estimates[0].concern >= Concern.POSSIBLE:
        loss = f"{estimates[0].words}; too few {comparison.units}"
        reason = _fullest(f": {seen}, and {loss}", f": {seen}; {loss}")
        if _fits(reason):
            return Headline(UNDECIDED, reason, [*remarks, *_still_open(estimates[1:], said=estimates[:1])])
    if check.holds_up and check.fault and check.fault.advice:
        endings = [f"; look at the {comparison.results.what}"]
    else:
        _, *endings = _too_few(max((change.n for change in comparison.changes), default=0), comparison)
        endings.insert(0, f", so look at them{endings[0]}")
    reason = _fullest(*(f": {seen}{ending}" for ending in (*endings, "")))
    return Headline(UNDECIDED, reason, [*remarks, *_still_open(estimates)])


def _without_estimate(checks: Sequence[Check], comparison: Comparison) -> str:
    if not checks:
        return ": no gate has measured anything"
    if checks[0].name == SPEED and comparison.speedup and comparison.speedup.doubt:
        return f": it seems too slow, but {comparison.speedup.doubt}; time it again"
    titles = with_and([words.check_title(check) for check in checks])
    return _fullest(f"{_after_round(comparison)}: {checks[0].text}", f" on {titles}")


def _still_open(estimates: Sequence[Estimate], said: Sequence[Estimate] = ()) -> list[Remark]:
    """A remark on each estimate. It names its metric if its topic has been mentioned, also by the estimates that the
    headline has `said`. A probable loss is worth a line although the table has it."""
    remarks, topics = [], {estimate.topic for estimate in said}
    for estimate in estimates:
        metric = plain_title(estimate.change.metric)
        text = f"{metric}, {words.change_words(estimate.change)}" if estimate.topic in topics else estimate.words
        remarks.append(Remark(f"also undecided: {text}", is_shown_below=estimate.concern < Concern.PROBABLE))
        topics.add(estimate.topic)
    return remarks


def _too_few(count: int, comparison: Comparison) -> list[str]:
    """Endings that say that `count` prompts are too few, and how many seeds would do; the fullest first."""
    too_few = f"{counted(count, comparison.units)} {'is not enough' if count == 1 else 'are too few'}"
    seeds = advised_seeds(comparison)
    enough = f" (try {seeds} seeds)" if seeds else ""
    in_brief = f"; too few {comparison.units}"
    return [f", but {too_few} to be sure{enough}", f"; {too_few}{enough}", f"; {too_few}", in_brief, ""]


def _remarks(comparison: Comparison, tone: Sequence[str] | None = None) -> list[Remark]:
    """What has not failed, but has to be said. `tone` replaces the comparison's changes of tone."""
    remarks = []
    if comparison.same_files and not comparison.results.is_unchanged:
        remarks.append(Remark(words.SAME_FILES))
    if comparison.results.is_unchanged and not comparison.passed:
        remarks.append(Remark(words.UNCHANGED))
    for check in words.notable_counts(comparison):
        assert isinstance(check.evidence, ArtefactCount)
        remarks.append(Remark(check.evidence.brief, is_shown_below=True))
    if switched_off := words.switched_off(comparison):
        remarks.append(Remark(switched_off))
    for caveat, claim in zip(comparison.caveats, comparison.short_caveats, strict=True):
        remarks.append(Remark(caveat, claim))
    if changes := words.tone_changes(comparison) if tone is None else tone:
        remarks.append(Remark(f"it has {with_and(changes)}", is_shown_below=True, is_tone=True))
    return remarks
