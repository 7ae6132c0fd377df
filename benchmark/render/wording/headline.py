"""Writes the headline of a comparison. It has one form for each verdict:

    passed: it keeps 96 % of the motion (92 to 103), but it keeps only 71 % of the sharpness (66 to 76)
    undecided: it keeps 95 % of the motion, but 3 of 10 clips flicker; 10 prompts are too few
    FAILED: it keeps only 76 % of the sharpness (73 to 80), although it keeps 98 % of the motion

A headline has up to two clauses. The suite's answer says how much the student keeps of what the suite measures, such as
motion. The cause is the check that keeps the student from passing: a gate on a metric, or a `Count` of faulty samples.
If both are about the same metric, the headline says it once.
"""

from dataclasses import dataclass
from enum import Enum

from pdmd.errors import listed

from ...artefacts.faults import BLANK, MISSING
from ...judging.change_records import CameraRole, Change
from ...judging.checks import FAILED, PASSED, UNDECIDED, word
from ...judging.comparison import Comparison
from ...judging.evidence import Basis, Check, Loss, MissingSamples, UnmeasuredGate
from ...metrics.table import FLOW, PICTURES_ALIKE, SHARPNESS, SUBJECT_MOTION, parse_name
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
    """How the suite's answer sounds, which decides between "and", "but" and a semicolon."""

    GOOD, BAD, NEUTRAL = "no large loss", "a large loss", "no figure to trust"


def headline_of(comparison: Comparison) -> Headline:
    cause, scope = cause_of(comparison), _scope(comparison)
    if comparison.passed:
        quoted = _quoted_in_pass(comparison)
        return Headline(PASSED, scope, _passed(quoted, comparison), _doubt_about_pass(quoted, comparison))
    if cause is None:
        return Headline(UNDECIDED, scope, "no gate has measured anything")
    if comparison.verdict == FAILED:
        return Headline(FAILED, scope, _failed(cause, comparison))
    return Headline(UNDECIDED, scope, _undecided(cause, comparison))


def first_line(comparison: Comparison) -> str:
    """Return the headline with the suite and both models, as in "motion: dmd against base: FAILED: ..."."""
    return f"{comparison.suite}: {comparison.student.model} against {comparison.base_label}: {headline_of(comparison)}"


def _scope(comparison: Comparison) -> str:
    """Return the words that limit the verdict to these prompts, or to a round of --until-decided, or usually ""."""
    if comparison.results.is_over_seeds:
        return f" on these {len(comparison.results.shared_seeds)} prompts"
    return f" after {comparison.round}" if comparison.round and comparison.round.until_decided else ""


def _failed(cause: Check, comparison: Comparison) -> str:
    failure = _describe(cause, comparison)
    answer, news = _suite_answer(comparison, cause)
    conjunction = {_News.BAD: ", and", _News.GOOD: ", although", _News.NEUTRAL: ";"}[news]
    return f"{failure}{conjunction} {answer}" if answer else failure


def _undecided(cause: Check, comparison: Comparison) -> str:
    finding = _describe(cause, comparison)
    answer, news = _suite_answer(comparison, cause)
    if news is _News.GOOD:
        finding = f"{answer}, but {finding}"
    elif news is _News.BAD:
        finding = f"{answer}, and {finding}"
    elif answer:
        finding = f"{finding}; {answer}"
    return "; ".join(filter(None, [finding, _what_is_lacking(cause, comparison)]))


def _what_is_lacking(cause: Check, comparison: Comparison) -> str:
    """Return the end of an undecided headline, such as "10 prompts are too few", or "" if the cause says it all."""
    is_measured = cause.count or change_of(cause, comparison)
    if not is_measured or isinstance(cause.count, MissingSamples):
        return ""
    # A fault that comes with its own advice is one that more prompts would not decide.
    if cause.count and cause.blocks_pass and cause.count.fault.advice:
        return f"look at the {comparison.results.sample_noun}"
    if comparison.results.is_over_seeds:
        return f"{comparison.results.seed_count} seeds are too few"
    n = prompt_count(comparison)
    return f"{counted(n, comparison.units)} {'is not enough' if n == 1 else 'are too few'}"


def _passed(quoted: Change | None, comparison: Comparison) -> str:
    """Return the finding of a pass, which states the `quoted` change: "it keeps 96 % of the motion (92 to 103)"."""
    if comparison.results.is_unchanged:
        return UNCHANGED
    if quoted is None:
        return ""
    if not quoted.judged.status:
        return f"{kept_words(quoted)} (no gate judges this)"
    kept = share_kept(quoted) if noun_of(quoted) else None
    return f"{kept_words(quoted)} ({kept.interval()})" if kept else kept_words(quoted)


def _doubt_about_pass(quoted: Change | None, comparison: Comparison) -> str:
    """Return the most important thing that speaks against a student that has passed, or "" if nothing does. Its
    unreadable files are always named too."""
    loss = _largest_proven_loss(comparison, quoted)
    doubts = [
        SAME_FILES if comparison.same_files and not comparison.results.is_unchanged else "",
        loss_words(loss) if loss else "",
        *allowed_failures(comparison),
        *(check.count.brief for check in risen_artefacts(comparison) if check.count),
        *comparison.short_caveats,
    ]
    main_doubt = next(filter(None, doubts), "")
    return ", and ".join(filter(None, [_unreadable_files(comparison), main_doubt]))


def _unreadable_files(comparison: Comparison) -> str:
    """Return a clause on the student's unreadable files, if they are too few for the count of missing samples."""
    rows = comparison.results.student.items
    files = [row["file"] for row in rows if row["frames"] == "0"]
    if not files or MISSING in comparison.statuses:
        return ""
    return f"{len(files)} of {len(rows)} {comparison.results.sample_noun} cannot be read ({listed(files)})"


def _quoted_in_pass(comparison: Comparison) -> Change | None:
    """Return the change that the headline of a pass states: the suite's answer, or else the first share with a gate.

    More sharpness is no merit, and is not quoted.
    """
    if comparison.same_files:
        return None
    candidates = [main_change(comparison)]
    for change in changes_by_topic(comparison).values():
        is_sharper = change.metric == SHARPNESS and change.judged.change > 0
        if change.judged.status and share_kept(change) and not is_sharper:
            candidates.append(change)
    return next(filter(None, candidates), None)


def _largest_proven_loss(comparison: Comparison, quoted: Change | None) -> Change | None:
    """Return the notable proven loss that uses up most of its gate's margin, unless `quoted` has said it already."""
    largest, largest_part = None, NOTABLE_PART_OF_MARGIN
    for metric, gate in comparison.metric_gates.items():
        if metric not in comparison.compared or gate.margin <= 0:
            continue
        for loss in gate.losses:
            change, part_of_margin = comparison.compared[metric].on_basis(loss.basis), loss.loss / gate.margin
            is_repeat = quoted and quoted.metric == metric and _covers(quoted, loss)
            if change.shows_a_loss and part_of_margin > largest_part and not is_repeat:
                largest, largest_part = change, part_of_margin
    return largest


def _covers(quoted: Change, loss: Loss) -> bool:
    """Return whether the quoted figure is this loss of the same metric, or admits a loss as large.

    For example, "it keeps 90 % of the motion (85 to 95)" covers a loss of 12 % in the typical prompt.
    """
    return quoted.judged.basis is loss.basis or (quoted.shows_a_loss and loss.loss <= max(quoted.losses))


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
    change = estimate.change
    if change.judged.status == FAILED:
        return loss_words(change) + (baseline_suffix(check) or _blame_on_camera(change, comparison))
    if check.status == FAILED:  # a non-inferior gate fails unless the loss is proven to be within the margin
        return f"{estimate}; {counted(change.n, comparison.units)} cannot prove it non-inferior"
    return str(estimate)


def _blame_on_camera(change: Change, comparison: Comparison) -> str:
    """Return a clause on the camera if a slower camera may explain a loss of optical flow, and "" otherwise."""
    camera = comparison.camera
    if change.quantity != FLOW or camera is None or camera.role is CameraRole.NONE:
        return ""
    is_proven = camera.role is CameraRole.MAIN_CAUSE and camera.differs and change.judged.basis is Basis.MEAN
    kept = f"{100 * (1 + camera.change):.0f} %"
    return f", {'mostly' if is_proven else 'perhaps'} because its camera keeps only {kept} of its motion"


def _suite_answer(comparison: Comparison, cause: Check) -> tuple[str, _News]:
    """Return a clause on how much motion or diversity the student keeps, and whether that is good or bad news.

    The clause is "" if the `cause` is about the same metric, or if the samples are blank or are the base's own files.
    If the subjects have lost too much motion, that is the answer, since a moving camera may make up the flow.
    """
    change = main_change(comparison)
    if change is None or comparison.same_files or cause.name in (change.metric, BLANK):
        return "", _News.NEUTRAL
    for check in comparison.current_checks:
        estimate = estimate_of(check, comparison) if check.name == change.metric else None
        if estimate and estimate.is_beyond_margin:
            return (loss_words(change) if change.judged.status == FAILED else str(estimate)), _News.BAD
    if change.quantity == FLOW and (subjects := _slow_subjects(comparison)):
        return ("", _News.NEUTRAL) if subjects.name == cause.name else (_describe(subjects, comparison), _News.BAD)
    if may_be_inflated(change, comparison):
        topic = noun_of(change.on_basis(Basis.MEAN)) or "diversity"
        return f"its {topic} cannot be judged, as artefacts may inflate the metric", _News.NEUTRAL
    # Thumbnails (PICTURES_ALIKE) miss many a collapse, so they must not reassure. Nor may a bare difference, such as
    # "+0.02", whose gate has not passed.
    if change.metric == PICTURES_ALIKE or (change.judged.status != PASSED and not noun_of(change)):
        return "", _News.NEUTRAL
    area = "over the whole frame " if parse_name(cause.name).quantity == SUBJECT_MOTION else ""
    return area + kept_words(change), (_News.GOOD if change.judged.status else _News.NEUTRAL)


def _slow_subjects(comparison: Comparison) -> Check | None:
    """Return the gate on the subjects' motion if its estimate lies beyond the margin."""
    for check in comparison.current_checks:
        if check.outcome and check.outcome.quantity == SUBJECT_MOTION and check.outcome.is_beyond_margin:
            return check
    return None


def allowed_failures(comparison: Comparison) -> list[str]:
    """Return a line on the counts that only pass because the user's gates allow them, or [] if there are none."""
    names = list(dict.fromkeys(f'"{check.name}"' for check in comparison.checks if check.would_fail))
    return [f"the gates allow {with_and(names)}, which would fail"] if names else []
