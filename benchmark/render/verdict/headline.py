"""Writes the headline of a comparison. It has one form for each verdict:

    passed: it keeps 96 % of the motion (92 to 103), but it keeps only 71 % of the sharpness (66 to 76)
    undecided: it keeps 95 % of the motion, but 3 of 10 clips flicker, so look at them; 10 prompts are too few
    FAILED: 5 of 10 clips stand still, and it keeps only 48 % of the motion (39 to 62)

Each form joins the main cause (causes.py) with the answer to the suite's question (suite_answer.py). A headline has at
most MAX_WORDS words. So each form has a few wordings, and the fullest that fits is used. What does not fit follows as
remarks.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import assert_never

from ...judging.checks import FAILED, PASSED, UNDECIDED, word
from ...judging.comparison import Change, Comparison
from ...judging.evidence import (
    Check,
    Count,
    MeasuredGate,
    MissingSamples,
    NotJudged,
    SpeedGate,
    TooEarly,
    UnmeasuredGate,
)
from ...metrics.table import plain_title
from ..formats.markup import COMMAND
from ..result_report.summary import counted
from . import sentences, words
from .answers import all_answers
from .causes import (
    comparison_of,
    is_in_most_samples,
    leading_count,
    notable_counts,
    open_checks,
    ranked_estimates,
    ranked_failures,
)
from .key_numbers import (
    Concern,
    LossEstimate,
    estimate_of,
    failure_words,
    kept_change,
    kept_words,
    largest_proven_loss,
    loss_words,
)
from .next_step import advised_seeds
from .suite_answer import SuiteAnswer, camera_clause, subjects_clause, suite_answer
from .unchecked import unchecked_claim
from .words import check_title, with_and, with_since

MAX_WORDS = 35
OPENING = "motion: student against base: FAILED"  # stands for what precedes any reason, when its words are counted
NAMED_COUNTS = 3  # so many further failed counts get a remark each; the rest are listed by their titles alone


def headline_of(comparison: Comparison) -> Headline:
    """Return the headline for the comparison's verdict."""
    if comparison.verdict == FAILED:
        return _failed(comparison)
    if comparison.verdict == UNDECIDED:
        return _undecided(comparison)
    return _passed(comparison)


@dataclass(frozen=True)
class Remark:
    """Something that a reader has to know beside the verdict.

    short           a shorter form of a caveat, which leaves out the explanation; otherwise empty
    is_shown_below  whether the report of a comparison has a row or a line for the same fact anyway
    is_tone         whether the remark is about a change of tone, which does not count as a caveat
    """

    text: str
    short: str = ""
    is_shown_below: bool = False
    is_tone: bool = False


@dataclass(frozen=True)
class Headline:
    """The first thing that a report says.

    verdict  "passed", "undecided" or "failed"
    reason   what follows the verdict, with its punctuation, such as ": it keeps only 48 % of the motion (39 to 62)"
    remarks  the further causes and caveats, for which the reason has no room
    """

    verdict: str
    reason: str
    remarks: Sequence[Remark]

    def __str__(self) -> str:
        """Return the verdict and its reason, such as "FAILED: it keeps only 48 % of the motion (39 to 62)"."""
        return word(self.verdict) + self.reason

    def about(self, label: str) -> str:
        """Return the headline as a sentence whose subject is the model with this label."""
        sentence = sentences.ABOUT_MODEL[self.verdict].format(label=label) + self.reason
        return sentence if sentence.endswith("?") else f"{sentence}."

    def in_full(self, comparison: Comparison) -> str:
        """Return the first line of a comparison, which also names the suite and both models."""
        student, base = comparison.student.model, comparison.base_label
        return sentences.FIRST_LINE.format(suite=comparison.suite, student=student, base=base, headline=self)


def with_summary(comparison: Comparison) -> Comparison:
    """Return the comparison with the lines of its `summary`: the headline, its caveats, and a line for each metric.

    Its comparison with the first baseline, `first`, gets a summary too.
    """
    first = None if comparison.first is None else with_summary(comparison.first)
    headline = headline_of(comparison)
    caveats = [remark.text for remark in headline.remarks if remark.is_tone or not remark.is_shown_below]
    if comparison.passed and (not_checked := unchecked_claim([comparison])):
        caveats.append(not_checked)
    answers = all_answers(comparison, _is_in_summary)
    first_line = headline.in_full(comparison)
    if gates := failed_gates(comparison):  # scripts look for these names in this line
        noun = "gates" if len(gates) > 1 else "gate"
        first_line += f"; failed {noun} {', '.join(gates)}"
    return replace(comparison, first=first, summary=(first_line, *caveats, *map(str, answers)))


def _is_in_summary(check: Check, count: Count) -> bool:
    return not check.is_repeat and (check.blocks_pass or count.stands_out)


def failed_gates(comparison: Comparison) -> list[str]:
    """Return the names of the gates that failed, each once. Failed artefact counts are left out."""
    return list(dict.fromkeys(check.name for check in comparison.failed_checks if check.outcome))


# The headline of a comparison that failed.


def _failed(comparison: Comparison) -> Headline:
    """Name the most important failure, and leave the other failures to the remarks."""
    cause, *others = ranked_failures(comparison)
    answer = suite_answer(comparison, cause.name)
    failure = with_since(_describe_failure(cause, comparison), cause.since_first)
    if cause.count:
        additions = [_second_artefact(others[0]) if others else ""]
    else:  # say whether the camera or the subjects have lost the motion
        source = comparison_of(cause, comparison)
        camera = camera_clause(source, cause.name)
        additions = [camera + subjects_clause(source, cause.name), camera]
    only_title = sentences.FAILS_ON.format(titles=with_since(check_title(cause), cause.since_first))
    wordings = *(failure + addition for addition in additions), failure, only_title
    reasons = [f"{_after_round(comparison)}: {answer.after(wording)}" for wording in wordings]
    return Headline(FAILED, _fullest(*reasons), [*_further_failures(others, cause), *_remarks(comparison)])


def _describe_failure(check: Check, comparison: Comparison) -> str:
    """Say why a check failed, such as "5 of 10 clips stand still"."""
    cannot_be_judged = sentences.ITS_METRIC_CANNOT_BE_JUDGED.format(metric=check_title(check))
    match check.evidence:
        case Count() as count:
            return count.brief
        case MeasuredGate() as gate:
            source = comparison_of(check, comparison)
            return _describe_loss(gate, source) if gate.metric in source.compared else cannot_be_judged
        case SpeedGate():
            was_timed = comparison.speedup and comparison.speedup.denoising is not None
            return sentences.NOT_FAST_ENOUGH if was_timed else cannot_be_judged
        case UnmeasuredGate() | TooEarly() | NotJudged():
            return cannot_be_judged
        case _:
            assert_never(check.evidence)


def _describe_loss(gate: MeasuredGate, comparison: Comparison) -> str:
    if gate.losses[0].status == FAILED:  # the loss is proven to exceed the margin
        return failure_words(gate, comparison)
    # Otherwise this is a non-inferior gate, which fails unless the loss is proven to be within the margin.
    estimate = estimate_of(gate, comparison)
    prompts = counted(estimate.n, comparison.units)
    return sentences.NOT_NON_INFERIOR.format(estimate=estimate.neutral_words, prompts=prompts)


def _second_artefact(check: Check) -> str:
    """Return a clause on a further artefact if most samples have it, since a viewer may well notice it first."""
    if not check.count or check.since_first or not is_in_most_samples(check.count):
        return ""
    return ", and " + sentences.SECOND_ARTEFACT.format(number=check.count.student, artefact=check.title)


def _further_failures(failures: Sequence[Check], cause: Check) -> list[Remark]:
    """Return remarks on the `failures` other than the headline's `cause`.

    Up to NAMED_COUNTS counts get a remark with their numbers. One remark before them lists the titles of all other
    failures. A check that fails against both the base and the first baseline is mentioned only once.
    """
    titles: list[str] = []
    counts: list[Count] = []
    against_base = {cause.name} | {check.name for check in failures if not check.since_first}
    for check in failures:
        if check.since_first and check.name in against_base:
            continue
        if check.count and not check.since_first and len(counts) < NAMED_COUNTS:
            counts.append(check.count)
        else:
            titles.append(with_since(check_title(check), check.since_first))
    texts = [sentences.ALSO_FAILS_ON.format(titles=with_and(titles))] if titles else []
    texts += [sentences.ALSO_FAILED.format(count=count.brief) for count in counts]
    return [Remark(text, is_shown_below=True) for text in texts]


# The headline of a comparison that passed.


def _passed(comparison: Comparison) -> Headline:
    """Say what the student keeps. After a "but" come its largest proven loss, and then the remarks: in full if they
    fit, and else in short forms."""
    what_is_kept, quoted = _what_is_kept(comparison)
    opening = _after_round(comparison) + (f": {what_is_kept}" if what_is_kept else "")
    conjunction, with_caveats = "but", sentences.WITH_CAVEATS
    remarks = _remarks(comparison)
    if loss := largest_proven_loss(comparison, quoted):
        what_is_lost = loss_words(loss, comparison.metric_gates[loss.metric], comparison)
        with_loss = f"{opening}, but {what_is_lost}"
        if _fits(f"{with_loss}, {sentences.AMONG_OTHER_CAVEATS}" if remarks else with_loss):
            opening, conjunction, with_caveats = with_loss, "and", sentences.AMONG_OTHER_CAVEATS
        else:
            remarks.insert(0, Remark(what_is_lost))
    if not remarks:
        return Headline(PASSED, opening, [])
    in_full = f"{opening}, {conjunction} {with_and([remark.text for remark in remarks])}"
    suggests_command = COMMAND.search(in_full)  # a headline wraps, which would break the command
    if _fits(in_full) and not suggests_command:
        return Headline(PASSED, in_full, [])
    if all(remark.is_tone for remark in remarks):  # a remark on tone has no short form, and is no caveat
        return Headline(PASSED, opening, remarks)
    in_short_forms = _with_short_caveats(f"{opening}, {conjunction}", remarks)
    return in_short_forms or Headline(PASSED, f"{opening}, {with_caveats}", remarks)


def _what_is_kept(comparison: Comparison) -> tuple[str, Change | None]:
    """Return the first clause of a pass, which may be empty, and the change that it quotes."""
    if comparison.results.is_unchanged:  # the samples are the same as in this model's accepted result
        return sentences.UNCHANGED, None
    answer = suite_answer(comparison)
    if answer.words:
        return answer.words + answer.interval, answer.quoted
    change = kept_change(comparison)
    return kept_words(change) if change else "", change


def _with_short_caveats(opening: str, remarks: Sequence[Remark]) -> Headline | None:
    """Return a pass with as many caveats as fit in their short forms, or None if not even one fits.

    The reason begins with `opening`. A caveat that appears in its short form is repeated in full among the remarks.
    """
    caveats = [remark for remark in remarks if not remark.is_tone]  # they precede the remark on tone
    for included in range(len(caveats), 0, -1):
        short_forms = dict.fromkeys(caveat.short or caveat.text for caveat in caveats[:included])
        reason = f"{opening} {with_and(list(short_forms))}"
        if included < len(caveats):
            reason += f", {sentences.AMONG_OTHER_CAVEATS}"
        if _fits(reason):
            shortened = [caveat for caveat in caveats[:included] if caveat.short]
            return Headline(PASSED, reason, [*shortened, *remarks[included:]])
    return None


# The headline of an undecided comparison.


def _undecided(comparison: Comparison) -> Headline:
    """Say what was seen, and why that decides nothing. Visible artefacts come before the estimate of a loss."""
    estimates = ranked_estimates(comparison)
    leading = leading_count(comparison)
    if len(comparison.not_judged) == len(open_checks(comparison)):  # then "too few prompts" would be the wrong reason
        leading = None
    if leading:
        check, count = leading
        return _undecided_with_count(check, count, estimates, comparison)
    shows_a_loss = bool(estimates) and estimates[0].concern >= Concern.BORDERLINE
    if shows_a_loss or (estimates and not comparison.not_judged):
        return _undecided_with_estimate(estimates, comparison)
    reason = _without_estimate(comparison.not_judged or open_checks(comparison), comparison)
    remarks = [remark for remark in _remarks(comparison) if remark.text not in reason]
    return Headline(UNDECIDED, reason, [*remarks, *_also_undecided(estimates)])


def _undecided_with_estimate(estimates: Sequence[LossEstimate], comparison: Comparison) -> Headline:
    """Quote the most worrying of the `estimates`, and say that the prompts are too few.

    An estimate has two wordings. Its `words` include a judgement, such as "its motion looks fine", and are used if the
    estimate is all that the headline reports. Its `neutral_words` never call it fine. They follow the suite's answer,
    and they precede a change of tone, which a viewer sees at once.
    """
    worst = estimates[0]
    answer = suite_answer(comparison, worst.change.metric)
    other_estimates = _also_undecided(estimates[1:], in_headline=[worst])

    # An estimate that `is_from_contrast` mentions the change of tone already.
    tone_changes = [] if worst.is_from_contrast else words.tone_changes(comparison)
    if tone_changes:  # such as "its sharpness is uncertain (94 % kept), with 32 % more colour"
        first_tone, *other_tones = tone_changes
        finding = answer.before(f"{worst.neutral_words}, with {first_tone}")
        reason = _with_fullest_ending(finding, _too_few(worst.n, comparison))
        if _fits(reason):
            return Headline(UNDECIDED, reason, [*_remarks(comparison, other_tones), *other_estimates])

    finding = answer.before(worst.neutral_words if answer.words else worst.words)
    is_worrying = worst.concern >= Concern.POSSIBLE and not worst.since_first
    addition = camera_clause(comparison, worst.change.metric) if is_worrying else ""
    endings = _too_few(worst.n, comparison, with_but=not answer.words)
    reason = _fullest(_with_fullest_ending(finding + addition, [*endings, ""]), f": {finding}")
    return Headline(UNDECIDED, reason, [*_remarks(comparison), *other_estimates])


def _undecided_with_count(
    check: Check, count: Count, estimates: Sequence[LossEstimate], comparison: Comparison
) -> Headline:
    """Quote the artefact `count` of this `check`, and ask the reader to look at the samples.

    For example: "it keeps 95 % of the motion, but 3 of 10 clips flicker, so look at them; 10 prompts are too few".

    The count may be merely notable, while a gate is what leaves the verdict undecided. If that gate's estimated loss
    exceeds its margin (Concern.POSSIBLE or more), the headline quotes both the count and the loss.
    """
    counted_artefact = with_since(count.brief, check.since_first)
    remarks = [remark for remark in _remarks(comparison) if remark.text != count.brief]

    has_worrying_loss = bool(estimates) and estimates[0].concern >= Concern.POSSIBLE
    if has_worrying_loss and not check.blocks_pass:
        worst, *less_worrying = estimates
        finding = suite_answer(comparison, worst.change.metric).before(f"{counted_artefact}, and {worst.words}")
        reason = _with_fullest_ending(finding, [*_too_few(worst.n, comparison), ""])
        if _fits(reason):
            return Headline(UNDECIDED, reason, [*remarks, *_also_undecided(less_worrying, in_headline=[worst])])

    answer = suite_answer(comparison, check.name)
    endings = _endings_after_count(check, count, answer, comparison)
    reason = _with_fullest_ending(answer.before(counted_artefact), [*endings, ""])
    in_answer = [estimate for estimate in estimates if estimate.words in answer.words]
    others = [estimate for estimate in estimates if estimate.words not in answer.words]
    return Headline(UNDECIDED, reason, [*remarks, *_also_undecided(others, in_headline=in_answer)])


def _endings_after_count(check: Check, count: Count, answer: SuiteAnswer, comparison: Comparison) -> list[str]:
    """Return the ways to end a reason that quotes a count, the fullest first."""
    if isinstance(count, MissingSamples):  # there is nothing to look at
        return []
    # An artefact has its own `advice` only if more prompts would not help.
    more_prompts_cannot_decide = check.blocks_pass and count.fault.advice
    if more_prompts_cannot_decide:
        return ["; " + sentences.LOOK_AT_SAMPLES.format(samples=comparison.results.sample_noun)]
    prompt_count = max((change.n for change in comparison.changes), default=0)
    endings = _too_few(prompt_count, comparison)
    if answer.has_figure:  # the count comes last, so "them" refers to its samples
        return [f", {sentences.LOOK_AT_THEM}{endings[0]}", *endings]
    return endings


def _without_estimate(checks: Sequence[Check], comparison: Comparison) -> str:
    """Return the reason for an undecided verdict that has neither a count nor an estimate to quote.

    `checks` are those that keep the comparison from passing.
    """
    answer = suite_answer(comparison)
    if not checks:
        return f": {answer.before(sentences.NOTHING_MEASURED)}"
    if checks[0] is comparison.speed_gate and comparison.speedup and comparison.speedup.doubt:
        advice = sentences.TIME_AGAIN.format(doubt=comparison.speedup.doubt)
        return f": {answer.before(sentences.SEEMS_TOO_SLOW)}; {advice}"
    only_titles = sentences.UNCERTAIN_IN.format(titles=with_and([check_title(check) for check in checks]))
    in_full = f"{_after_round(comparison)}: {answer.before(checks[0].text)}"
    return _fullest(in_full, f": {answer.before(only_titles)}")


def _also_undecided(estimates: Sequence[LossEstimate], in_headline: Sequence[LossEstimate] = ()) -> list[Remark]:
    """Return a remark on each of the `estimates`.

    The report's table shows the same estimates, so the remarks are marked as shown below. A probable loss is not
    marked, because it is worth repeating.

    Several metrics share a topic such as "diversity", and their estimates could seem to contradict each other. So once
    the headline or a remark has mentioned a topic, later remarks on that topic name their metric.
    """
    remarks = []
    mentioned_topics = {estimate.topic for estimate in in_headline}
    for estimate in estimates:
        text = estimate.words
        if estimate.topic in mentioned_topics:
            text = f"{plain_title(estimate.change.metric)}, {words.change_words(estimate.change)}"
        text = sentences.ALSO_UNDECIDED.format(estimate=text)
        remarks.append(Remark(text, is_shown_below=estimate.concern < Concern.PROBABLE))
        mentioned_topics.add(estimate.topic)
    return remarks


def _too_few(prompt_count: int, comparison: Comparison, with_but: bool = False) -> list[str]:
    """Return the ways to end a reason by saying that the prompts are too few, the fullest first."""
    prompts, is_one = counted(prompt_count, comparison.units), prompt_count == 1
    too_few = (sentences.ONE_IS_TOO_FEW if is_one else sentences.TOO_FEW).format(prompts=prompts)
    seeds = advised_seeds(comparison)
    try_seeds = f" ({sentences.TRY_SEEDS.format(seeds=seeds)})" if seeds else ""
    if comparison.results.is_over_seeds:
        too_few = sentences.TOO_FEW_SEEDS.format(seeds=comparison.results.seed_count, number=prompt_count)
        return [f"; {too_few}{try_seeds}", f"; {too_few}", "; " + sentences.TOO_FEW_IN_BRIEF.format(units="seeds")]
    in_brief = sentences.TOO_FEW_IN_BRIEF.format(units=comparison.units)
    endings = [f"; {too_few}{try_seeds}", f"; {too_few}", f"; {in_brief}"]
    if with_but:
        to_be_sure = sentences.ONE_IS_TOO_FEW_TO_BE_SURE if is_one else sentences.TOO_FEW_TO_BE_SURE
        endings.insert(0, f", but {to_be_sure.format(prompts=prompts)}{try_seeds}")
    return endings


# What the headlines of all verdicts share.


def _fits(reason: str) -> bool:
    """Return whether a headline with this reason has at most MAX_WORDS words."""
    return len(f"{OPENING}{reason}".split()) <= MAX_WORDS


def _fullest(*reasons: str) -> str:
    """Return the first reason that fits, or the last reason if none does."""
    return next(filter(_fits, reasons), reasons[-1])


def _with_fullest_ending(finding: str, endings: Sequence[str]) -> str:
    """Return a reason that states the `finding`, with the first of the `endings` that fits."""
    return _fullest(*(f": {finding}{ending}" for ending in endings))


def _after_round(comparison: Comparison) -> str:
    """Return a clause that says what the verdict is about, if that is these very prompts, or how far --until-decided
    got."""
    if comparison.results.is_over_seeds:
        return f" on these {len(comparison.results.shared_seeds)} prompts"
    return f" after {comparison.round}" if comparison.round and comparison.round.until_decided else ""


def _remarks(comparison: Comparison, tone: Sequence[str] | None = None) -> list[Remark]:
    """Return the remarks on what has not failed but has to be said. A remark on tone comes last.

    `tone` has the changes of tone to mention. By default, these are all clear and large changes.
    """
    remarks = []
    # Identical files are suspicious, unless the base is an accepted result of this very model (`is_unchanged`).
    if comparison.same_files and not comparison.results.is_unchanged:
        remarks.append(Remark(sentences.SAME_FILES))
    if comparison.results.is_unchanged and not comparison.passed:
        remarks.append(Remark(sentences.UNCHANGED))
    for _, count in notable_counts(comparison):
        remarks.append(Remark(count.brief, is_shown_below=True))
    allowed = dict.fromkeys(f'"{check.name}"' for check in comparison.checks if check.would_fail)
    if allowed:
        remarks.append(Remark(sentences.GATES_ALLOW.format(names=with_and(list(allowed)))))
    if len(open_checks(comparison)) > 1:  # otherwise the headline itself says what was not judged
        remarks += [Remark(check.text) for check in comparison.not_judged]
    for caveat, claim in zip(comparison.caveats, comparison.short_caveats, strict=True):
        remarks.append(Remark(caveat, claim))
    if tone is None:
        tone = words.tone_changes(comparison)
    if tone:
        remarks.append(Remark(sentences.HAS_TONE.format(tones=with_and(tone)), is_shown_below=True, is_tone=True))
    return remarks
