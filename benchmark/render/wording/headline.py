"""Writes the headline of a comparison. It has one form for each verdict:

    passed: it keeps 96 % of the motion (92 to 103), but it keeps only 71 % of the sharpness (66 to 76)
    undecided: it keeps 95 % of the motion, but 3 of 10 clips flicker; 10 prompts are too few
    FAILED: it keeps only 76 % of the sharpness (73 to 80), although it keeps 98 % of the motion

A headline has up to two clauses. The suite's answer says how much the student keeps of what the suite measures, such as
motion. The cause is the check that keeps the student from passing: a gate on a metric, or a `Count` of faulty samples.
If both are about the same metric, the headline says it once. A pass has no cause, and its second clause is a doubt.
"""

from dataclasses import dataclass
from enum import Enum

from ...artefacts.faults import BLANK
from ...judging.change_records import CameraRole, Change
from ...judging.checks import FAILED, PASSED, UNDECIDED, word
from ...judging.comparison import Comparison
from ...judging.evidence import Basis, Check, MissingSamples, UnmeasuredGate
from ...judging.unjudged_samples import caveats_on_ledger
from ...metrics.table import FLOW, PICTURES_ALIKE, SHARPNESS, SUBJECT_MOTION, parse_name
from ...suites import DIVERSITY
from .causes import (
    baseline_suffix,
    cause_of,
    change_of,
    check_title,
    estimate_of,
    risen_artefacts,
)
from .numbers import counted, prompt_count, with_and
from .shares import changes_by_topic, kept_words, loss_words, main_change, may_be_inflated, noun_of, share_kept

SAME_FILES = "both folders hold the same files: was the student's LoRA applied?"
UNCHANGED = "it is unchanged, with the same files as its baseline"
#: A pass mentions a proven loss that uses up more than this part of its margin, such as 12 % where 20 % are allowed.
NOTABLE_PART_OF_MARGIN = 0.5


@dataclass(frozen=True)
class Headline:
    """The first thing that a report says about a student.

    scope    which question was answered, such as " on these 220 prompts"; usually empty
    finding  the reason for the verdict, such as "it keeps only 48 % of the motion (39 to 62)"; a pass may have none
    doubt    what follows the "but" of a pass, if anything
    """

    verdict: str
    scope: str
    finding: str
    doubt: str = ""

    def __str__(self) -> str:
        text = word(self.verdict) + self.scope + (f": {self.finding}" if self.finding else "")
        return f"{text}, but {self.doubt}" if self.doubt else text


class _News(Enum):
    """How the suite's answer sounds."""

    GOOD, BAD, NEUTRAL = "no large loss", "a large loss", "no figure to trust"


#: How a headline joins its two clauses, by the verdict and by the sound of the answer.
FORMS = {
    (FAILED, _News.GOOD): "{cause}, although {answer}",
    (FAILED, _News.BAD): "{cause}, and {answer}",
    (FAILED, _News.NEUTRAL): "{cause}; {answer}",
    (UNDECIDED, _News.GOOD): "{answer}, but {cause}",
    (UNDECIDED, _News.BAD): "{answer}, and {cause}",
    (UNDECIDED, _News.NEUTRAL): "{cause}; {answer}",
}


def first_line(comparison: Comparison) -> str:
    """Return the headline with the suite and both models, as in "motion: dmd against base: FAILED: ..."."""
    return f"{comparison.suite}: {comparison.student.model} against {comparison.base_label}: {headline_of(comparison)}"


def headline_of(comparison: Comparison) -> Headline:
    results, verdict, cause = comparison.results, comparison.verdict, cause_of(comparison)
    scope = f" after {comparison.round}" if comparison.round and comparison.round.until_decided else ""
    if results.is_over_seeds:  # the intervals then say nothing about other prompts
        scope = f" on these {len(results.paired_seeds)} prompts"
    if comparison.passed and comparison.suite == DIVERSITY.name and not results.has_seeds:
        scope = f" on quality alone{scope}"  # one seed shows nothing about diversity
    if comparison.passed:
        return _headline_of_pass(comparison, scope)
    if cause is None:
        return Headline(UNDECIDED, scope, "no gate has measured anything")

    finding = _describe(cause, comparison)
    answer, news = _suite_answer(comparison, cause)
    if answer:
        finding = FORMS[verdict, news].format(cause=finding, answer=answer)

    # If something was measured and is still undecided, the headline ends with what would decide it. Missing samples
    # get no such ending, because they have to be made, and more prompts would not help.
    is_measured = cause.count or change_of(cause, comparison)
    if verdict == UNDECIDED and is_measured and not isinstance(cause.count, MissingSamples):
        finding += f"; {_what_is_lacking(cause, comparison)}"
    return Headline(verdict, scope, finding)


def _what_is_lacking(cause: Check, comparison: Comparison) -> str:
    """Return the end of an undecided headline, such as "10 prompts are too few"."""
    if cause.count and cause.blocks_pass and cause.count.fault.advice:  # more prompts would not decide such a fault
        return f"look at the {comparison.results.sample_noun}"
    results = comparison.results
    if results.is_over_seeds:
        is_near_margin = results.seed_count >= results.enough_seeds and not cause.count
        return "the loss lies near its margin" if is_near_margin else f"{results.seed_count} seeds are too few"
    n = prompt_count(comparison)
    return f"{counted(n, comparison.units)} {'is not enough' if n == 1 else 'are too few'}"


def _describe(check: Check, comparison: Comparison) -> str:
    """Say what a failed or undecided check has found, such as "5 of 10 clips stand still"."""
    if check.count:
        return check.count.brief + baseline_suffix(check)
    if check is comparison.speed_gate:
        was_timed = comparison.speedup and comparison.speedup.denoising is not None
        return "it is not as fast as the gates require" if was_timed else "its speed cannot be judged"
    estimate = estimate_of(check, comparison)
    if estimate is None:
        is_unmeasured = isinstance(check.evidence, UnmeasuredGate)
        return f"its {check_title(check)} cannot be judged" if is_unmeasured else check.text

    # The loss is not proven. A non-inferior gate fails even so, because it asks for proof of the opposite.
    change, camera = estimate.change, comparison.camera
    if change.judged.status != FAILED:
        unproven = f"; {counted(change.n, comparison.units)} cannot prove it non-inferior"
        return f"{estimate}{unproven if check.status == FAILED else ''}"

    # The loss is proven. If it is a loss of optical flow, a slower camera may explain it. `camera` compares the means
    # with the base's, so it says nothing about the first baseline, and is no sure reason for the typical prompt's loss.
    if check.since_first or change.quantity != FLOW or camera is None or camera.role is CameraRole.NONE:
        return loss_words(change) + baseline_suffix(check)
    is_sure = camera.role is CameraRole.MAIN_CAUSE and camera.differs and change.judged.basis is Basis.MEAN
    reason = f"its camera keeps only {100 * (1 + camera.change):.0f} % of its motion"
    return f"{loss_words(change)}, {'mostly' if is_sure else 'perhaps'} because {reason}"


def _suite_answer(comparison: Comparison, cause: Check) -> tuple[str, _News]:
    """Return a clause on how much motion or diversity the student keeps, and whether that is good or bad news.

    The clause is "" if the `cause` is about the same metric, or if the samples are blank or are the base's own files.
    """
    change = main_change(comparison)
    if change is None or comparison.same_files or cause.name in (change.metric, BLANK):
        return "", _News.NEUTRAL

    # Bad news: the estimated loss lies beyond the margin.
    for check in comparison.current_checks:
        estimate = estimate_of(check, comparison) if check.name == change.metric else None
        if estimate and estimate.is_beyond_margin:
            return (loss_words(change) if change.judged.status == FAILED else str(estimate)), _News.BAD
    # A moving camera can keep the flow up while the subjects freeze. Their loss then takes the place of the flow's.
    for check in comparison.current_checks:
        gate = check.outcome
        if change.quantity == FLOW and gate and gate.quantity == SUBJECT_MOTION and gate.is_beyond_margin:
            return ("" if check.name == cause.name else _describe(check, comparison)), _News.BAD

    # A figure that artefacts may have raised must not reassure.
    if may_be_inflated(change, comparison):
        topic = noun_of(change.on_basis(Basis.MEAN)) or "diversity"
        return f"its {topic} cannot be judged, as artefacts may inflate the metric", _News.NEUTRAL
    # Nor must that of thumbnails, which miss many a collapse, or a bare "+0.02" whose gate has not passed.
    if change.metric == PICTURES_ALIKE or (change.judged.status != PASSED and not noun_of(change)):
        return "", _News.NEUTRAL

    # Good news, if a gate has judged the figure. Beside a loss of the subjects' motion, say which motion is meant.
    area = "over the whole frame " if parse_name(cause.name).quantity == SUBJECT_MOTION else ""
    return area + kept_words(change), (_News.GOOD if change.judged.status else _News.NEUTRAL)


def _headline_of_pass(comparison: Comparison, scope: str) -> Headline:
    """Return a headline with one figure and at most one doubt. Samples that were not judged add a second doubt."""
    results, quoted = comparison.results, _change_to_quote(comparison)
    finding = kept_words(quoted) if quoted else ""
    if results.is_unchanged:
        finding = UNCHANGED
    elif quoted and not quoted.judged.status:
        finding += " (no gate judges this)"
    elif quoted and noun_of(quoted) and (kept := share_kept(quoted)):
        finding += f" ({kept.interval()})"

    # After "but" comes the first of these doubts.
    loss = _largest_proven_loss(comparison, quoted)
    doubts = [
        SAME_FILES if comparison.same_files and not results.is_unchanged else "",
        loss_words(loss) if loss else "",
        *allowed_failures(comparison),
        *(check.count.brief for check in risen_artefacts(comparison) if check.count),
        *comparison.short_caveats,
    ]
    shown = [doubt for doubt in doubts if doubt][:1]

    # The samples that were not judged are always counted, even if they are within the limit.
    gaps = [caveat.claim for caveat in caveats_on_ledger(comparison.ledger, results)]
    return Headline(PASSED, scope, finding, ", and ".join(dict.fromkeys(gaps + shown)))


def _change_to_quote(comparison: Comparison) -> Change | None:
    """Return the change that a pass quotes: the suite's answer, or else the first share that a gate has judged."""
    if comparison.same_files:  # every share is then 100 %
        return None
    if main := main_change(comparison):
        return main
    for change in changes_by_topic(comparison).values():
        is_sharper = change.metric == SHARPNESS and change.judged.change > 0  # which is no merit
        if change.judged.status and share_kept(change) and not is_sharper:
            return change
    return None


def _largest_proven_loss(comparison: Comparison, quoted: Change | None) -> Change | None:
    """Return the notable proven loss that uses up most of its gate's margin, unless `quoted` has said it already."""
    largest, largest_part = None, NOTABLE_PART_OF_MARGIN
    for metric, gate in comparison.metric_gates.items():
        if metric not in comparison.compared or gate.margin <= 0:
            continue
        for loss in gate.losses:
            # Skip the quoted figure itself, and the metric's other figure if the quoted interval covers its loss. For
            # example, "it keeps 90 % of the motion (85 to 95)" has admitted a loss of 12 % in the typical prompt too.
            if quoted and quoted.metric == metric:
                is_admitted = quoted.shows_a_loss and loss.loss <= max(quoted.losses)
                if quoted.judged.basis is loss.basis or is_admitted:
                    continue
            change, part_of_margin = comparison.compared[metric].on_basis(loss.basis), loss.loss / gate.margin
            if change.shows_a_loss and part_of_margin > largest_part:
                largest, largest_part = change, part_of_margin
    return largest


def allowed_failures(comparison: Comparison) -> list[str]:
    """Return a line on the counts that only pass because the user's gates allow them, or [] if there are none."""
    names = list(dict.fromkeys(f'"{check.name}"' for check in comparison.checks if check.would_fail))
    return [f"the gates allow {with_and(names)}, which would fail"] if names else []
