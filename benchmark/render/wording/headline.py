"""Writes the headline of a comparison, and the remarks below it. The headline has one form for each verdict:

    passed: it keeps 96 % of the motion (92 to 103), but it keeps only 71 % of the sharpness (66 to 76)
    undecided: it keeps 95 % of the motion, but 3 of 10 clips flicker; 10 prompts are too few
    FAILED: it keeps only 76 % of the sharpness (73 to 80), although it keeps 98 % of the motion

Each joins the answer to the suite's question with the cause of the verdict. If these are the same, it says them once.
"""

from __future__ import annotations

from dataclasses import dataclass

from pdmd.errors import listed

from ...artefacts.faults import BLANK
from ...judging.change_records import CameraRole, Change
from ...judging.checks import FAILED, PASSED, UNDECIDED, word
from ...judging.comparison import Comparison
from ...judging.evidence import Basis, Check, MissingSamples, NotJudged, UnmeasuredGate
from ...judging.scales import Ratio
from ...metrics.table import FLOW, PICTURES_ALIKE, SHARPNESS, SUBJECT_MOTION, parse_name
from .causes import (
    cause_of,
    change_of,
    check_title,
    estimate_of,
    open_checks,
    ranked_estimates,
    ranked_failures,
    risen_artefacts,
    since,
)
from .numbers import amount, counted, with_and
from .shares import changes_by_topic, kept_words, loss_words, main_change, may_be_inflated, noun_of, share_kept

SAME_FILES = "both folders hold the same files: was the student's LoRA applied?"
UNCHANGED = "it is unchanged, with the same files as its baseline"
LARGE_CHANGE = 1.2  # the factor from which a change of tone is worth a remark
NAMED_COUNTS = 3  # so many failed counts get a remark each; any further ones are only listed


@dataclass(frozen=True)
class Headline:
    """The first thing that a report says about a student.

    scope    which question was answered, such as " on these 220 prompts"; usually empty
    finding  the reason for the verdict, such as "it keeps only 48 % of the motion (39 to 62)"; a pass may have none
    """

    verdict: str
    scope: str
    finding: str

    def __str__(self) -> str:
        separator = ", " if self.finding.startswith("but ") else ": "
        return word(self.verdict) + self.scope + (separator + self.finding if self.finding else "")


def headline_of(comparison: Comparison) -> Headline:
    cause = cause_of(comparison)
    if comparison.passed:
        finding = _passed(comparison)
    elif cause is None:
        finding = "no gate has measured anything"
    elif comparison.verdict == FAILED:
        finding = _failed(cause, comparison)
    else:
        finding = _undecided(cause, comparison)
    return Headline(comparison.verdict, _scope(comparison), finding)


def first_line(comparison: Comparison) -> str:
    """Return the headline with the suite and both models, as in "motion: dmd against base: FAILED: ..."."""
    return f"{comparison.suite}: {comparison.student.model} against {comparison.base_label}: {headline_of(comparison)}"


def _scope(comparison: Comparison) -> str:
    if comparison.results.is_over_seeds:
        return f" on these {len(comparison.results.shared_seeds)} prompts"
    return f" after {comparison.round}" if comparison.round and comparison.round.until_decided else ""


def _failed(cause: Check, comparison: Comparison) -> str:
    failure = _describe(cause, comparison)
    answer, status = _suite_answer(comparison, cause)
    conjunction = {FAILED: ", and ", PASSED: ", although "}.get(status, "; ")
    return failure + conjunction + answer if answer else failure


def _undecided(cause: Check, comparison: Comparison) -> str:
    finding = _describe(cause, comparison)
    answer, status = _suite_answer(comparison, cause)
    if answer:
        finding = f"{answer}, {'but' if status == PASSED else 'and'} {finding}" if status else f"{finding}; {answer}"
    if isinstance(cause.count, MissingSamples) or not (cause.count or change_of(cause, comparison)):
        return finding
    if cause.count and cause.blocks_pass and cause.count.fault.advice:  # more prompts would not decide such a count
        return f"{finding}; look at the {comparison.results.sample_noun}"
    if comparison.results.is_over_seeds:
        return f"{finding}; {comparison.results.seed_count} seeds are too few"
    count = max((change.n for change in comparison.changes), default=0)
    return f"{finding}; {counted(count, comparison.units)} {'is not enough' if count == 1 else 'are too few'}"


def _passed(comparison: Comparison) -> str:
    """Say what the student keeps, and after a "but" its largest proven loss, or else the first caveat."""
    change = _quoted_in_pass(comparison)
    clauses = [UNCHANGED] if comparison.results.is_unchanged else []
    if change:
        kept = share_kept(change) if noun_of(change) else None
        interval = f" ({kept.interval()})" if kept else ""
        clauses.append(kept_words(change) + (interval if change.judged.status else " (no gate judges this)"))

    doubts = [SAME_FILES] if comparison.same_files and not comparison.results.is_unchanged else []
    if loss := _largest_proven_loss(comparison, change):
        doubts.append(loss_words(loss))
    doubts += _allowed_failures(comparison)
    doubts += [check.count.brief for check in risen_artefacts(comparison) if check.count]
    doubts += comparison.short_caveats
    if doubts:
        clauses.append(f"but {doubts[0]}")
    return ", ".join(clauses)


def _quoted_in_pass(comparison: Comparison) -> Change | None:
    """Return the suite's main change, or else the first gated share. More sharpness is no merit, and is not quoted."""
    if comparison.same_files:
        return None
    candidates = [main_change(comparison)]
    for change in changes_by_topic(comparison).values():
        is_sharper = change.metric == SHARPNESS and change.judged.change > 0
        if change.judged.status and share_kept(change) and not is_sharper:
            candidates.append(change)
    return next(filter(None, candidates), None)


def _largest_proven_loss(comparison: Comparison, quoted: Change | None) -> Change | None:
    """Return the proven loss that uses up most of its gate's margin, and at least half. The `quoted` figure and a loss
    that its interval reaches are left out."""
    largest, largest_part = None, 0.5
    for metric, gate in comparison.metric_gates.items():
        for loss in gate.losses:
            change = comparison.compared[metric].on_basis(loss.basis)
            is_said = False
            if quoted and quoted.metric == metric:
                is_said = quoted.judged.basis is loss.basis or (quoted.shows_a_loss and loss.loss <= max(quoted.losses))
            if change.shows_a_loss and not is_said and loss.loss > largest_part * gate.margin > 0:
                largest, largest_part = change, loss.loss / gate.margin
    return largest


def _describe(check: Check, comparison: Comparison) -> str:
    """Say what a failed or undecided check has found, such as "5 of 10 clips stand still"."""
    if check.count:
        return check.count.brief + since(check)
    if check is comparison.speed_gate:
        was_timed = comparison.speedup and comparison.speedup.denoising is not None
        return "it is not as fast as the gates require" if was_timed else "its speed cannot be judged"
    estimate = estimate_of(check, comparison)
    if estimate is None:
        is_unmeasured = isinstance(check.evidence, UnmeasuredGate)
        return f"its {check_title(check)} cannot be judged" if is_unmeasured else check.text
    change = estimate.change
    if change.judged.status == FAILED:
        return loss_words(change) + (since(check) or _blame_on_camera(change, comparison))
    if check.status == FAILED:  # a non-inferior gate fails unless the loss is proven to be within the margin
        return f"{estimate}; {counted(change.n, comparison.units)} cannot prove it non-inferior"
    return str(estimate)


def _blame_on_camera(change: Change, comparison: Comparison) -> str:
    camera = comparison.camera
    if change.quantity != FLOW or camera is None or camera.role is CameraRole.NONE:
        return ""
    is_proven = camera.role is CameraRole.MAIN_CAUSE and camera.differs and change.judged.basis is Basis.MEAN
    kept = f"{100 * (1 + camera.change):.0f} %"
    return f", {'mostly' if is_proven else 'perhaps'} because its camera keeps only {kept} of its motion"


def _suite_answer(comparison: Comparison, cause: Check) -> tuple[str, str]:
    """Return a clause on how much motion or diversity the student keeps, or "" if the `cause` needs none beside it.

    The second value says how it sounds: FAILED for a large loss, PASSED for none, and "" without a figure to trust.
    """
    change = main_change(comparison)
    if change is None or comparison.same_files or cause.name in (change.metric, BLANK):
        return "", ""
    for check in comparison.current_checks:
        estimate = estimate_of(check, comparison) if check.name == change.metric else None
        if estimate and estimate.is_beyond_margin:
            return loss_words(change) if change.judged.status == FAILED else str(estimate), FAILED
    if may_be_inflated(change, comparison):
        topic = noun_of(change.on_basis(Basis.MEAN)) or "diversity"
        return f"its {topic} cannot be judged, as artefacts may inflate the metric", ""
    if change.metric == PICTURES_ALIKE or (change.judged.status != PASSED and not noun_of(change)):
        return "", ""  # thumbnails miss many a collapse, so they must not reassure
    scope = "over the whole frame " if parse_name(cause.name).quantity == SUBJECT_MOTION else ""
    return scope + kept_words(change), PASSED if change.judged.status else ""


def remarks_of(comparison: Comparison) -> list[str]:
    """Return what else a reader has to know: further reasons for the verdict, the `reservations`, and the tone."""
    cause, finding = cause_of(comparison), headline_of(comparison).finding
    checks = ranked_failures(comparison) if comparison.verdict == FAILED else open_checks(comparison)
    counts = [check for check in checks if check.count][:NAMED_COUNTS]
    others = [check_title(check) for check in checks if check is not cause and check not in counts]
    remarks = [f"it also fails on {with_and(others)}"] if others and comparison.verdict == FAILED else []
    remarks += [_with_examples(check, finding) for check in counts]
    if comparison.verdict == UNDECIDED:
        remarks += [str(estimate) for estimate in ranked_estimates(comparison) if estimate.is_beyond_margin]
    remarks += reservations(comparison)
    if tones := _changes_of_tone(comparison):
        remarks.append(f"it has {with_and(tones)}")
    return [remark for remark in remarks if remark not in finding]


def reservations(comparison: Comparison) -> list[str]:
    """Return the remarks that neither the verdict nor a table shows: risen artefacts, and what was not judged."""
    finding = headline_of(comparison).finding
    lines = [_with_examples(check, finding) for check in risen_artefacts(comparison)]
    for check in open_checks(comparison):
        if isinstance(check.evidence, UnmeasuredGate):
            lines.append(f"{check_title(check)} cannot be judged: {check.text}")
        if check is comparison.speed_gate:
            lines.append(f"speed: {check.text}")
        if isinstance(check.evidence, NotJudged):
            is_next_step = comparison.verdict == UNDECIDED and check is comparison.not_judged[0]
            lines.append(check.text if is_next_step else f"{check.text}; {check.evidence.advice}")
    if comparison.same_files:
        lines.append(UNCHANGED if comparison.results.is_unchanged else SAME_FILES)
    lines += _allowed_failures(comparison)
    lines += comparison.caveats
    return [line for line in lines if line not in finding]


def _allowed_failures(comparison: Comparison) -> list[str]:
    names = list(dict.fromkeys(f'"{check.name}"' for check in comparison.checks if check.would_fail))
    return [f"the gates allow {with_and(names)}, which would fail"] if names else []


def _with_examples(check: Check, finding: str) -> str:
    """Return a count with its first prompts. If the headline's `finding` has its numbers, its title replaces them."""
    assert check.count
    words = check.count.brief + since(check)
    if words in finding:
        words = check.title
    elif check.status == FAILED:
        words = f"also failed: {words}"
    return f"{words}: {listed(check.count.as_judged.prompts)}"


def _changes_of_tone(comparison: Comparison) -> list[str]:
    """Return the proven and large changes of tone, such as "32 % more colour"."""
    changes = []
    for tone in comparison.tone:
        is_proven = tone.interval is not None and (tone.interval.low > 0 or tone.interval.high < 0)
        if is_proven and not 1 / LARGE_CHANGE < 1 + tone.change < LARGE_CHANGE:
            changes.append(
                f"{amount(abs(tone.change), Ratio.name)} {'more' if tone.change > 0 else 'less'} {tone.aspect}"
            )
    return changes
