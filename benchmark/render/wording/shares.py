"""Says what a student keeps of its base, as in "it keeps 96 % of the motion (92 to 103)".

A topic, such as motion, is measured by one of several metrics (metrics/table.py). `main_change` finds the change in the
topic that the suite asks about, and `share_kept` turns a change into a share of the base. A metric without such a
share, such as a similarity, is described by its difference.

A `Change` may have several figures, such as the mean flow and the typical prompt's flow. The functions here describe
the figure `change.judged`, and `as_quoted` chooses it. A figure has a `status` only if a gate has judged it.
"""

import math
from dataclasses import dataclass, replace

from ...artefacts.faults import BLANK, INFLATED, NOISY, STATIC
from ...judging.change_records import Change, ShareOfBase
from ...judging.checks import UNDECIDED
from ...judging.comparison import Comparison
from ...judging.evidence import Basis
from ...judging.inflated_values import exceeds_sound_rises
from ...judging.scales import Ratio
from ...metrics.table import PICTURES_ALIKE, SIMILARITY, SUBJECT_MOTION, TABLE_NOUNS, TOPICS, gate_spec, plain_title
from ...suites import DIVERSITY, FIRST_FRAMES, MOTION
from .numbers import amount, digits_beside, is_open_ended, number

#: The topics that can answer a suite's question. Any other suite asks about the topic of its own name.
ASKED_TOPICS = {FIRST_FRAMES: (MOTION.name,), DIVERSITY.name: ("diversity", "factors")}
#: These metrics say how alike a model's samples are, so a rise is a loss of diversity.
SIMILARITIES = SIMILARITY, PICTURES_ALIKE, "seeds_alike", "prompts_alike"
#: The metrics take these artefacts for motion or diversity.
MIMICKING_ARTEFACTS = BLANK, STATIC, NOISY, "flicker", "unsteady", "cut"
MIN_GAIN = 1.1  # a share above 110 % reads as a gain
STILL_BASE = "the base has no visible motion to lose"
BASIS_PREFIXES = {Basis.TYPICAL: "typical ", Basis.AT_EQUAL_CONTRAST: "equal-contrast "}


def main_change(comparison: Comparison) -> Change | None:
    """Return the change that answers the suite's question, or None if it was not measured. A gated one is preferred."""
    by_topic = changes_by_topic(comparison)
    topics = ASKED_TOPICS.get(comparison.suite, [comparison.suite])
    changes = [by_topic[topic] for topic in topics if topic in by_topic]
    if not comparison.results.has_seeds:  # a similarity then compares different prompts
        changes = [change for change in changes if change.metric not in SIMILARITIES]
    gated = [change for change in changes if change.judged.status]
    return next(iter(gated or changes), None)


def changes_by_topic(comparison: Comparison) -> dict[str, Change]:
    """Return a change for each topic: that of the topic's first metric that could be compared, as reports quote it."""
    changes = {}
    for topic in TABLE_NOUNS:
        compared = [comparison.compared[name] for name in TOPICS[topic] if name in comparison.compared]
        if compared:
            changes[topic] = as_quoted(compared[0])
    return changes


def as_quoted(change: Change) -> Change:
    """Return the change with `judged` set to the figure that reports quote.

    A change comes with its gate's worst figure as `judged`. Reports prefer the main figure, such as the mean flow, but
    only if it explains the gate's status:

        mean flow  typical prompt  quoted
        passed     passed          the mean
        failed     failed          the mean
        passed     failed          the typical prompt
        undecided  undecided       the worse of the two
    """
    worst, main = change.judged, change.main_figure
    main_explains_gate = worst.status != UNDECIDED and worst.status == main.status
    return replace(change, judged=main) if main_explains_gate else change


def noun_of(change: Change) -> str:
    """Return what a student keeps of this metric, such as "motion" or "typical motion", or "" if it has no share."""
    nouns = [noun for topic, noun in TABLE_NOUNS.items() if change.metric in TOPICS[topic]]
    if change.quantity == SUBJECT_MOTION:
        nouns = ["subjects' motion"]
    # If lower values are better, as for a similarity, a share of the base's value is nothing that a student "keeps".
    if not nouns or change.direction != "higher" or estimated_share(change) is None:
        return ""
    return BASIS_PREFIXES.get(change.judged.basis, "") + nouns[0]


def estimated_share(change: Change) -> float | None:
    """Return the judged figure as a bare share of the base, or None if the base has nothing to lose.

    Sentences use it where `share_kept` may give nothing, as with too few prompts for an interval.
    """
    base = 1.0 if change.scale == Ratio.name else change.base  # a ratio is relative to the base already
    return max(0.0, 1 + change.judged.change / base) if base > 0 and not change.has_still_base else None


def share_kept(change: Change) -> ShareOfBase | None:
    """Return the judged figure as a share of the base, with its interval. For example, a change of -7 % gives 0.93.

    Returns None if the metric has no share, if the prompts are too few for an interval, or if the value has risen
    further than in any good model.
    """
    figure = change.judged
    if change.kept is None or figure.interval is None or change.has_still_base or has_risen_too_far(change):
        return None
    is_ratio = change.scale == Ratio.name
    divisor = 1.0 if is_ratio else change.base
    changes = figure.change, figure.interval.low, figure.interval.high
    share, low, high = (max(0.0, 1 + value / divisor) for value in changes)
    # A metric that is not compared by ratio, such as an accuracy, cannot exceed 1. So if the base has 0.9, an upper end
    # of 120 % is impossible.
    is_high_impossible = not is_ratio and high > max(1.0, share) and high * change.base > 1
    hides_high = is_high_impossible or is_open_ended(share - 1, low - 1, high - 1)
    return AtLeast(share, low, high) if hides_high else ShareOfBase(share, low, high)


@dataclass(frozen=True)
class AtLeast(ShareOfBase):
    """A share whose interval is shown by its lower end alone."""

    def interval(self, without_width: str = "") -> str:
        lowest = round(100 * self.low)
        return f"at least {lowest}" if lowest else "very uncertain"


def has_risen_too_far(change: Change) -> bool:
    """Return whether a metric has risen further than in any good model. Artefacts may then have raised its value."""
    return exceeds_sound_rises(gate_spec(change.metric), 1 + max(change.judged.change, change.main_figure.change))


def may_be_inflated(change: Change, comparison: Comparison) -> bool:
    """Return whether artefacts may have raised a metric of motion or diversity, as flicker raises the optical flow.

    That is so if one of the MIMICKING_ARTEFACTS blocks the pass. It is also so if the metric shows a gain, while the
    student fails on quality or has samples with values that no good student reaches (INFLATED).
    """
    if change.metric not in (*TOPICS["motion"], *TOPICS["diversity"], *TOPICS["factors"]):
        return False
    blocking_faults = {count.name for check, count in comparison.counts if check.blocks_pass}
    if not blocking_faults.isdisjoint(MIMICKING_ARTEFACTS):
        return True
    if noun_of(change):
        has_risen = any((estimated_share(change.on_basis(figure.basis)) or 0) > MIN_GAIN for figure in change.figures)
    else:
        has_risen = max(change.losses) < 0  # the whole interval is a gain
    return has_risen and (comparison.fails_on_quality or INFLATED in blocking_faults)


# In words


def kept_words(change: Change) -> str:
    """Describe a metric without a large loss, as in "it keeps 96 % of the motion"."""
    noun = noun_of(change)
    if change.has_still_base:
        return STILL_BASE
    if not noun:
        return f"its {_topic(change)} shows no large loss ({_difference(change)})"
    if has_risen_too_far(change):
        return f"it has far more {noun} than the base"
    about = "about " if change.judged.status == UNDECIDED else ""
    return f"it keeps {about}{100 * (estimated_share(change) or 0):.0f} % of the {noun}"


def loss_words(change: Change) -> str:
    """Describe a proven loss, as in "it keeps only 48 % of the motion (39 to 62)"."""
    noun, kept = noun_of(change), share_kept(change)
    if noun and kept:
        return f"it keeps only {kept.percent} of the {noun} ({kept.interval()})"
    verb = "fell" if change.direction == "higher" else "rose"
    size = amount(abs(change.judged.change), change.scale)
    words = f"{plain_title(change.metric)} {verb} by {size} ({loss_range(change)})"
    return f"it lost diversity: {words}" if change.metric in SIMILARITIES else f"its {words}"


def doubt_words(change: Change, is_beyond_margin: bool) -> str:
    """Describe the estimate of an undecided gate, as in "it may have lost 30 % of the motion"."""
    noun, percent = noun_of(change), 100 * (estimated_share(change) or 0)
    if change.has_still_base:
        return STILL_BASE
    if not is_beyond_margin:
        figure = f"{percent:.0f} % kept" if noun else _difference(change)
        return f"its {noun or _topic(change)} is uncertain ({figure})"
    lost = "it probably lost" if change.shows_a_loss else "it may have lost"
    if noun:
        decimals = 1 if percent > 99 else 0  # a very narrow margin would otherwise give "lost 0 %"
        return f"{lost} {100 - percent:.{decimals}f} % of the {noun}"
    if change.metric in SIMILARITIES:
        return f"{lost} diversity ({_difference(change)})"
    return f"its {_topic(change)} {'is probably' if change.shows_a_loss else 'may be'} worse ({_difference(change)})"


def loss_range(change: Change, margin: float | None = None) -> str:
    """Return both ends of an interval that excludes 0, without their signs, such as "34 to 38".

    An end that is close to the gate's `margin` gets more digits.
    """
    if math.isclose(*change.losses, rel_tol=1e-4):
        return "all prompts alike"
    near, far = (number(abs(end), change.scale, digits_beside(end, margin)) for end in sorted(change.losses, key=abs))
    return f"{near} to {far}"


def _topic(change: Change) -> str:
    return "diversity" if change.metric in SIMILARITIES else plain_title(change.metric)


def _difference(change: Change) -> str:
    """Return a figure such as "-0.02", or "DINOv3 similarity +0.02" if the sentence has not named the metric."""
    size = amount(change.judged.change, change.scale, sign="+")
    return f"{plain_title(change.metric)} {size}" if change.metric in SIMILARITIES else size
