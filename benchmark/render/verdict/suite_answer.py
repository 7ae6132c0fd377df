"""Answers the question that a benchmark suite asks: how much of its base model's motion, or of its diversity, has the
student kept?

A comparison's headline has two parts: this answer, and the cause of the verdict. Often they are the same finding, and
the headline says it once. Otherwise a SuiteAnswer joins the two:

    FAILED: it keeps only 76 % of the sharpness (73 to 80), although it keeps 98 % of the motion
    undecided: it keeps 102 % of the diversity, but its sharpness is uncertain (94 % kept)

The answer is usually a share of the base. It has no figure if artefacts may have inflated the metric, as flicker does
to optical flow. A metric of similarity has no share, so its difference is given instead.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from ...artefacts.faults import BLANK, INFLATED, NOISY, STATIC
from ...judging.checks import FAILED, PASSED, UNDECIDED
from ...judging.comparison import CameraRole, Change, Comparison
from ...judging.evidence import ArtefactCount, Basis
from ...judging.inflated_values import exceeds_sound_rises
from ...metrics.table import (
    FLOW,
    PICTURES_ALIKE,
    SUBJECT_MOTION,
    TABLE_NOUNS,
    TOPIC_NOUNS,
    compares_seeds,
    gate_spec,
    parse_name,
    plain_title,
)
from ...suites import DIVERSITY, FIRST_FRAMES, MOTION
from ..result_report.overview import RAISED_BY_ARTEFACTS
from . import sentences, words
from .causes import artefacts_in_brief
from .key_numbers import (
    Concern,
    by_noun,
    estimate_of,
    estimated_share,
    failure_words,
    is_similarity,
    share_kept,
    topic_noun,
)
from .words import DIGITS, LARGE_CHANGE, amount

#: The topics (metrics/table.py) that can answer each suite's question. The first one that has a gate is used.
ASKED_TOPICS = {MOTION.name: ("motion",), FIRST_FRAMES: ("motion",), DIVERSITY.name: ("diversity", "factors")}
#: The metrics take these artefacts for motion or diversity, so even an ordinary share may consist of them.
MIMICKING_ARTEFACTS = BLANK, STATIC, NOISY, "flicker", "unsteady", "cut"
#: A share above this reads as a gain, which a student that fails on quality must not be credited with.
GAIN = 1.1


def suite_answer(comparison: Comparison, check_name: str = "") -> SuiteAnswer:
    """Return the answer to the suite's question, for a headline about the gate or count `check_name`.

    The answer is empty if that check already gives it, if it was not measured, if both models have the same files, and
    in suites that ask another question.
    """
    # Choose the metric that answers the question: the first with a gate, or else the first that was measured.
    topics = ASKED_TOPICS.get(comparison.suite, ())
    changes = list(by_noun(comparison, {topic: TABLE_NOUNS[topic] for topic in topics}).values())
    if not changes or comparison.same_files or check_name in [change.metric for change in changes]:
        return SuiteAnswer()
    change = next((change for change in changes if change.judged.status), changes[0])
    if is_similarity(change.metric) and not _has_several_seeds(comparison):
        return SuiteAnswer()  # a caveat says that the diversity between seeds was not judged
    if is_similarity(change.metric) and is_similarity(check_name):
        return SuiteAnswer()
    if check_name == BLANK:
        return SuiteAnswer()  # samples that show nothing have neither motion nor diversity to speak of
    if change.has_still_base:
        return SuiteAnswer(sentences.STILL_BASE, has_figure=False)

    # Put its change into words. Reword them if the rest of the headline would seem to contradict them.
    suite_noun = TABLE_NOUNS[topics[0]]
    answer = _loss(change, comparison) or _no_loss(change, comparison, suite_noun)
    if parse_name(check_name).quantity == SUBJECT_MOTION and answer.has_figure and not answer.is_bad:
        return _beside_subjects(answer, comparison)
    # Two metrics of diversity may disagree, so the headline then names both.
    if answer.has_figure and topic_noun(change) == "diversity" and _measures_diversity(check_name):
        return replace(answer, words=sentences.BY_METRIC.format(metric=plain_title(change.metric), answer=answer.words))
    return answer


@dataclass(frozen=True)
class SuiteAnswer:
    """What a student keeps of the motion or the diversity.

    words        a clause such as "it keeps 98 % of the motion"; empty if the headline needs no such clause
    interval     the interval of that share, such as " (92 to 103)", for a headline that has room for it
    is_bad       whether the clause reports a loss beyond the gate's margin, or calls the answer uncertain
    has_passed   whether the gate on this metric has passed
    has_figure   False if the clause has no share, as when it says why there is no reliable one
    spoilt_noun  "motion" or "diversity" if artefacts are that reason; otherwise empty
    quoted       the change whose figure the clause gives, unless the loss is beyond the margin
    """

    words: str = ""
    interval: str = ""
    is_bad: bool = False
    has_passed: bool = False
    has_figure: bool = True
    spoilt_noun: str = ""
    quoted: Change | None = None

    def after(self, cause_words: str) -> str:
        """Return the cause of a verdict, followed by the answer."""
        if not self.words:
            return cause_words
        if self.is_bad:
            return f"{cause_words}, and {self.words}"
        return f"{cause_words}, although {self.words}" if self.has_passed else f"{cause_words}; {self.words}"

    def before(self, cause_words: str) -> str:
        """Return the answer, followed by the cause of a verdict. An answer without a figure still comes last."""
        if not self.words or not self.has_figure:
            return self.after(cause_words)
        return f"{self.words}, {'and' if self.is_bad else 'but'} {cause_words}"


def camera_clause(comparison: Comparison, check_name: str) -> str:
    """Return a clause that blames the camera, if the headline is about the whole flow and the camera has lost it."""
    camera = comparison.camera
    if parse_name(check_name).quantity != FLOW or camera is None or check_name not in comparison.compared:
        return ""
    flow = words.as_quoted(comparison.compared[check_name]).judged
    if not camera.differs and flow.status != FAILED:  # neither loss is proven, so one clip may account for both
        return ""
    role = camera.role
    is_proven = camera.differs and flow.basis is Basis.MEAN  # the role is known only for the mean flow
    if role is CameraRole.MAIN_CAUSE and not is_proven:
        role = CameraRole.POSSIBLE_CAUSE
    return sentences.CAMERA_IN_LOSS[role].format(percent=100 * (1 + camera.change))


def subjects_clause(comparison: Comparison, check_name: str) -> str:
    """Return a clause such as "; its subjects keep 53 % (41 to 68)" for a headline about the whole flow, or else "".

    A figure that is unsure stays out of the headline.
    """
    if parse_name(check_name).quantity != FLOW or comparison.subject_doubt:
        return ""
    for change in comparison.changes:
        is_about_subjects = comparison.results.availability(change.metric).is_subject_motion
        kept = share_kept(change) if is_about_subjects and not change.problem else None
        if kept:
            return "; " + sentences.SUBJECTS_KEEP.format(percent=100 * kept.share, interval=kept.interval())
    return ""


def gained_and_kept(comparison: Comparison) -> str:
    """Sum up the speed that a student gains and the shares that it keeps. This is the `answer` in the JSON.

    An example is "20 times fewer calls, 17 times as fast; keeps 93 % of the motion (88 to 98)". The sentence ends with
    any caveats, such as clips that stand still.
    """
    caveats = artefacts_in_brief(comparison)
    answer = suite_answer(comparison)
    shares = []
    other_changes = [answer.words] if answer.spoilt_noun else []
    for noun, change in by_noun(comparison, TOPIC_NOUNS).items():
        kept = share_kept(change)
        if kept is None:
            other_changes.append(words.titled_change(change))
            continue
        if noun != answer.spoilt_noun:
            topic = words.with_basis(noun, change.judged.basis)
            shares.append(sentences.SHARE.format(percent=100 * kept.share, topic=topic, interval=kept.interval()))
        if change.judged.stopped > 0:
            caveats.append(words.stopped_words(change))
        if kept.share > 1 and noun in RAISED_BY_ARTEFACTS and comparison.fails_on_quality:
            caveats.append(sentences.ARTEFACT_CAVEAT)
    for change in comparison.changes:  # a share of the whole flow would hide that failure
        kept = share_kept(change) if change.quantity == SUBJECT_MOTION else None
        if kept and change.judged.status == FAILED:
            caveats.append(sentences.SUBJECTS_KEEP_ONLY.format(percent=100 * kept.share))

    speedup = comparison.speedup.in_words(nfe="calls") if comparison.speedup else ""
    clauses = [speedup] if speedup else []
    if shares:
        clauses.append(sentences.KEEPS_SHARES.format(shares=" and ".join(shares)))
    sentence = "; ".join(clauses + other_changes) or sentences.NOTHING_TO_COMPARE
    if not caveats:
        return sentence
    separator = "; " if answer.spoilt_noun else ", but "
    return sentence + separator + " and ".join(caveats)


def _beside_subjects(answer: SuiteAnswer, comparison: Comparison) -> SuiteAnswer:
    """Return the answer for a headline which says that the subjects, such as people, have lost motion.

    The flow of the whole frame shows no such loss, so "it keeps 98 % of the motion" would read as a contradiction. The
    answer names the camera if its motion explains the difference, and otherwise begins with "over the whole frame".
    """
    camera = comparison.camera
    camera_matters = camera is not None and camera.matters
    camera_share = 1 + camera.change if camera else 0.0
    keeps_camera_motion = camera_share * GAIN > 1
    if camera_matters and keeps_camera_motion:
        sentence = sentences.CAMERA_MOVES_MORE if camera_share > GAIN else sentences.CAMERA_MOVES_AS_MUCH
        return SuiteAnswer(sentence, has_passed=True, has_figure=False)
    return replace(answer, words=sentences.OVER_WHOLE_FRAME.format(answer=answer.words))


def _loss(change: Change, comparison: Comparison) -> SuiteAnswer | None:
    """Return the answer if the gate's estimated loss exceeds its margin, and None otherwise."""
    if not change.judged.status:  # no gate has judged it
        return None
    gate = comparison.metric_gates[change.metric]
    if change.judged.status == FAILED:
        return SuiteAnswer(failure_words(gate, comparison), is_bad=True)
    estimate = estimate_of(gate, comparison)
    return SuiteAnswer(estimate.words, is_bad=True) if estimate.concern >= Concern.POSSIBLE else None


def _no_loss(change: Change, comparison: Comparison, suite_noun: str) -> SuiteAnswer:
    """Return the answer for a metric that has no gate, or whose estimated loss is within the margin."""
    status = change.judged.status
    metric_noun = topic_noun(change)
    share = estimated_share(change) if metric_noun else None
    if _may_be_inflated(change, share, comparison):
        return _spoilt_by_artefacts(comparison, suite_noun)
    if share is None:  # the metric is a similarity, or the base has nothing to lose
        return _without_share(change, comparison, suite_noun)
    if _is_implausible_gain(change, share):
        return SuiteAnswer(sentences.HAS_FAR_MORE.format(topic=suite_noun), has_passed=status == PASSED)

    if share > LARGE_CHANGE:  # "keeps" would be the wrong word
        sentence = sentences.HAS_ABOUT_MORE if status == UNDECIDED else sentences.HAS_MORE
    else:
        sentence = sentences.KEEPS_ABOUT if status == UNDECIDED else sentences.KEEPS
    text = sentence.format(percent=100 * share, topic=words.topic_on_basis(metric_noun, change.judged.basis))
    kept = share_kept(change)
    interval = f" ({kept.interval()})" if kept else ""
    interval = interval if status else f" ({sentences.NO_GATE_JUDGES})"
    return SuiteAnswer(text, interval, has_passed=status == PASSED, quoted=change)


def _spoilt_by_artefacts(comparison: Comparison, suite_noun: str) -> SuiteAnswer:
    sentence = sentences.MAY_BE_INFLATED
    for check in comparison.current_checks:
        match check.evidence:
            case ArtefactCount() if check.blocks_pass:  # the artefacts are no mere suspicion
                sentence = sentences.SPOILT_BY_ARTEFACTS
    return SuiteAnswer(sentence.format(topic=suite_noun), has_figure=False, spoilt_noun=suite_noun)


def _without_share(change: Change, comparison: Comparison, suite_noun: str) -> SuiteAnswer:
    """Return the answer as a difference, such as "its diversity is uncertain (DINOv3 similarity +0.02)"."""
    status = change.judged.status
    size = amount(change.judged.change, change.scale, DIGITS, sign="+")
    # Thumbnails miss many a collapse, so their gate must not reassure.
    if change.metric == PICTURES_ALIKE and status != UNDECIDED and not comparison.passed:
        return SuiteAnswer(sentences.ONLY_THUMBNAILS.format(topic=suite_noun, size=size), has_figure=False)
    sentence = {PASSED: sentences.NO_LARGE_LOSS, UNDECIDED: sentences.IS_UNCERTAIN}.get(status, sentences.HAS_NO_GATE)
    text = sentence.format(topic=suite_noun, figure=f"{plain_title(change.metric)} {size}")
    return SuiteAnswer(text, is_bad=status == UNDECIDED, has_passed=status == PASSED, quoted=change)


def _may_be_inflated(change: Change, share: float | None, comparison: Comparison) -> bool:
    """Return whether artefacts may have raised this metric. `share` is the student's value as a share of the base's."""
    count_names = {count.name for check, count in comparison.counts if check.blocks_pass}
    has_mimicking_artefact = not count_names.isdisjoint(MIMICKING_ARTEFACTS)
    if has_mimicking_artefact:
        return True
    gains_despite_bad_quality = comparison.fails_on_quality and share is not None and _gains_on_any_basis(change)
    has_suspicious_rise = _has_risen(change, share) and (comparison.fails_on_quality or INFLATED in count_names)
    return gains_despite_bad_quality or has_suspicious_rise


def _gains_on_any_basis(change: Change) -> bool:
    # The flow has two figures. If artefacts have raised either, the other cannot be trusted.
    shares = [estimated_share(change.on_basis(figure.basis)) or 0.0 for figure in change.figures]
    return max(shares, default=0.0) > GAIN


def _has_risen(change: Change, share: float | None) -> bool:
    """Return whether the share is above GAIN. Without a share, the whole confidence interval must be a gain."""
    _, most_loss = change.losses
    return most_loss < 0 if share is None else share > GAIN


def _is_implausible_gain(change: Change, share: float) -> bool:
    """Return whether the metric has risen more than it does in any good student."""
    share_of_means = 1 + change.main_figure.change
    return exceeds_sound_rises(gate_spec(change.metric), max(share, share_of_means))


def _measures_diversity(metric: str) -> bool:
    return is_similarity(metric) or compares_seeds(metric)


def _has_several_seeds(comparison: Comparison) -> bool:
    """Return whether any prompt has several samples. Otherwise a similarity compares different prompts."""
    return any(len(samples) > 1 for samples in comparison.results.student.by_prompt.values())
