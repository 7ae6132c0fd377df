"""Gives an answer, which is one sentence with a status, for each metric and for each other finding of a comparison:

    optical flow: 36 % less motion (34 to 38), more than the 20 % allowed: FAILED

The answers make up a comparison's `summary`, and the `failures` in its JSON. The reports only show the answers that
their table does not repeat.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import assert_never

from ...judging.checks import FAILED, PASSED, Statement
from ...judging.comparison import Change, Comparison
from ...judging.evidence import Check, Count, NotJudged, Outcome, TooEarly
from ...results.schema import Result
from ...samples.speed import SPEED
from ..result_report.summary import counted
from . import sentences
from .words import amount, as_quoted, change_words

#: Says whether a count gets an answer.
CountFilter = Callable[[Check, Count], bool]


def all_answers(comparison: Comparison, is_shown: CountFilter = lambda check, count: True) -> list[Statement]:
    """Return the answers about the base, followed by the answers about the first baseline."""
    return _answers_about_base(comparison, is_shown) + answers_since_first(comparison, is_shown)


def _answers_about_base(comparison: Comparison, is_shown: CountFilter) -> list[Statement]:
    answers = metric_answers(comparison)
    for check in comparison.current_checks:
        match check.evidence:
            case Count() as count:
                if count.student > count.base and is_shown(check, count):
                    answers.append(replace(check, status="") if check.status == PASSED else check)  # a rise is no pass
            case Outcome() | TooEarly() | NotJudged():  # a gate has its own answer, and the headline has the rest
                pass
            case _:
                assert_never(check.evidence)
    answers += vote_answers(comparison)
    if comparison.speed_gate:
        answers.append(comparison.speed_gate)
    elif comparison.speedup:
        answers.append(Statement(SPEED, "", str(comparison.speedup)))
    answers += sampling_answers(comparison)
    return sorted(answers, key=lambda answer: answer.status != FAILED)


def answers_since_first(comparison: Comparison, is_shown: CountFilter) -> list[Statement]:
    """Return an answer for each failure or significant loss since the first baseline."""
    first = comparison.first
    if first is None:
        return []
    answers = []
    for answer in _answers_about_base(first, is_shown):
        if answer.name in first.lost:
            text = sentences.ANSWER_SINCE_FIRST.format(date=first.base.created[:10], answer=answer.text)
            answers.append(replace(answer, text=text))
    return answers


def metric_answers(comparison: Comparison) -> list[Statement]:
    """Return an answer for each metric with a gate, and then for each metric without one."""
    gates = comparison.metric_gates
    changes = {change.metric: change for change in comparison.changes}
    gated = [answer(changes.get(metric), gate) for metric, gate in gates.items()]
    return gated + [answer(change, None) for metric, change in changes.items() if metric not in gates]


def answer(change: Change | None, gate: Outcome | None) -> Statement:
    """Return the answer for one metric. `change` is None for a gate without values."""
    if gate is None:
        assert change is not None
        return Statement(change.metric, "", _change_or_problem(change))
    has_interval = gate.bound is not None
    if change is None or (gate.status == FAILED and not has_interval):
        text = sentences.CANNOT_BE_JUDGED.format(reason=gate.reason)
    elif not change.is_compared:
        text = _change_or_problem(change)
    elif has_interval:
        text = _against_margin(as_quoted(change), gate.margin)
    else:
        prompts = counted(as_quoted(change).judged.n, "prompts")
        text = sentences.TOO_FEW_TO_JUDGE.format(change=_change_or_problem(change), prompts=prompts)
    return Statement(gate.metric, gate.status, text)


def _change_or_problem(change: Change) -> str:
    if change.problem:
        return sentences.UNCLEAR.format(reason=change.problem)
    return change_words(as_quoted(change)) if change.n else sentences.NO_PAIR


def _against_margin(change: Change, margin: float) -> str:
    """Describe a change, and how it compares with the gate's margin."""
    words = change_words(change, margin)
    least_loss, most_loss = change.losses
    if most_loss <= 0:  # even the worst end of the interval is no loss
        return words
    if change.judged.status == PASSED:
        sentence = sentences.WITHIN_MARGIN
    elif change.judged.status == FAILED:
        sentence = sentences.BEYOND_MARGIN
    elif least_loss > 0 and abs(change.judged.change) > margin:  # a clear loss, whose estimate is beyond the margin
        sentence = sentences.PROBABLY_BEYOND_MARGIN
    else:
        sentence = sentences.PERHAPS_BEYOND_MARGIN
    return sentence.format(change=words, margin=amount(margin, change.scale))


def vote_answers(comparison: Comparison) -> list[Statement]:
    return [Statement(preference.name, "", str(preference)) for preference in comparison.people]


def sampling_answers(comparison: Comparison) -> list[Statement]:
    """Return an answer if the models were sampled differently. A change may then come from the sampler, and not from
    the weights."""
    remarks = other_sampling(comparison.results.base.result, comparison.results.student.result)
    return [Statement("sampling", "", "; ".join(remarks))] if remarks else []


def other_sampling(base: Result, student: Result) -> list[str]:
    """Return a remark for each known difference in the sampler, the time shift or the noise that a seed gives.

    These settings are unknown for a user's function and for other programs' files.
    """
    remarks = []
    before, after = base.sampling, student.sampling
    if before.sampler and after.sampler and before.sampler != after.sampler:
        remarks.append(sentences.OTHER_SAMPLER.format(student=after.sampler, base=before.sampler))
    if before.shift and after.shift and before.shift != after.shift:
        remarks.append(sentences.OTHER_SHIFT.format(student=after.shift, base=before.shift))
    if has_other_noise(base, student):
        remarks.append(sentences.OTHER_NOISE)
    return remarks


def has_other_noise(base: Result, student: Result) -> bool:
    """Return whether the same seed is known to give the two models different noise."""
    before, after = base.sampling.noise, student.sampling.noise
    return bool(before and after and before != after)
