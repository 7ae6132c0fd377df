"""The one figure of a headline, in words: what a student keeps, what it has lost, or what it seems to have lost."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum

from ...judging.checks import PASSED
from ...judging.comparison import Change, Comparison, Judged
from ...judging.gates import AT_EQUAL_CONTRAST, TYPICAL, Outcome
from ...judging.paired_tests import Ratio
from ...metrics.table import DIS, PICTURES_ALIKE, SHARPNESS, SIMILARITY, TABLE_NOUNS, TOPICS, title
from . import words
from .shares_kept import by_noun, share_kept, share_words
from .words import DIGITS, LARGE_CHANGE, ROW_WORDS, amount


class Concern(IntEnum):
    """Where the estimate of an undecided loss lies."""

    FINE = 0  # within half of the margin
    BORDERLINE = 1  # within the margin
    POSSIBLE = 2  # beyond the margin, but the interval leaves open whether there is any loss
    PROBABLE = 3  # beyond the margin, and the interval shows some loss


@dataclass(frozen=True)
class Estimate:
    """An undecided gate's estimate from `n` prompts, in `words`. Its `change` is set to the row that they quote. The
    `neutral_words` never call the estimate fine. Both wordings mention the contrast if the loss `is_from_contrast`."""

    change: Change
    n: int
    concern: Concern
    words: str
    neutral_words: str
    is_from_contrast: bool

    @property
    def topic(self) -> str:
        """What its words call the metric, such as "motion". Several metrics are about "diversity"."""
        if _is_similarity(self.change):
            return "diversity"
        return _topic_noun(self.change) or plain_title(self.change.metric)


def plain_title(metric: str) -> str:
    """A metric's title without its estimator, which the table names."""
    return title(metric.removesuffix(DIS))


def kept_words(comparison: Comparison) -> str:
    """Such as "it keeps 96 % of the motion (92 to 103)", of the first topic with a gate; empty if no share is known."""
    for noun, change in by_noun(comparison, TABLE_NOUNS).items():
        has_gate = bool(change.judged.status)
        kept = share_kept(change) if has_gate else None
        if kept is None or comparison.same_files:
            continue
        is_sharper = change.metric == SHARPNESS and kept.share > 1
        if not is_sharper:
            return f"it keeps {share_words(noun, change, kept)}"
    return ""


def failure_words(change: Change, outcome: Outcome, comparison: Comparison) -> str:
    """Such as "it keeps only 48 % of the motion (39 to 62)", or "its steadiness fell by 0.07 (0.06 to 0.09)"."""
    change = words.with_leading_row(change)
    noun, kept = _topic_noun(change), share_kept(change)
    if noun and kept:
        loss = f"it keeps only {share_words(noun, change, kept)}"
        contrast = _contrast_behind(change, outcome, comparison)
        if contrast is None or not words.is_clear(contrast):
            return loss
        tone = words.tone_words(contrast)
        return f"it has {tone}, so {loss}" if contrast.change < 0 else f"with {tone}, {loss}"
    verb = "fell" if change.direction == "higher" else "rose"
    figure = f"{plain_title(change.metric)} {verb} by {_size(change)} {_qualifier(change)}({words.loss_range(change)})"
    return f"it lost diversity: {figure}" if _is_similarity(change) else f"its {figure}"


def estimate_of(change: Change, outcome: Outcome, comparison: Comparison, since: str = "") -> Estimate:
    """The estimate of an undecided gate's leading row. `since` follows the figure."""
    change = words.with_leading_row(change)
    loss = next(row.loss for row in outcome.rows if row.name == change.judged.name)
    concern = _concern(loss, outcome.margin, change)
    contrast = _contrast_behind(change, outcome, comparison)
    if change.has_still_base:
        text = neutral_text = words.STILL_BASE
    elif contrast and contrast.change < 0:
        has, lowers = ("has", "lowers") if words.is_clear(contrast) else ("may have", "would lower")
        text = neutral_text = f"it {has} {words.tone_words(contrast)}, which {lowers} its {_topic_noun(change)}{since}"
    else:
        text, neutral_text = _about_change(change, since, concern)
    if contrast and contrast.change > 0:
        text = neutral_text = f"with {words.tone_words(contrast)}, {neutral_text}"
    row_has_most_prompts = 2 * change.judged.n > change.n  # a row may skip prompts that stand still
    n = change.n if row_has_most_prompts else change.judged.n
    return Estimate(change, n, concern, text, neutral_text, is_from_contrast=contrast is not None)


def _concern(loss: float, margin: float, change: Change) -> Concern:
    if loss > margin:
        least_loss, _ = change.losses
        return Concern.PROBABLE if least_loss > 0 else Concern.POSSIBLE
    return Concern.BORDERLINE if loss > margin / 2 else Concern.FINE


def _about_change(change: Change, since: str, concern: Concern) -> tuple[str, str]:
    """Return the words and the neutral words of an Estimate, as a share of the base if the metric has a share."""
    noun, share = _topic_noun(change), _share(change)
    suffix = f" {_qualifier(change)}".rstrip() + since
    if not noun or share is None:
        return _about_difference(change, suffix, concern)
    if change.judged.name == TYPICAL:  # "typical motion" is shorter than "motion in the typical prompt"
        return _about_share(f"typical {noun}", share, since, concern)
    return _about_share(noun, share, suffix, concern)


def _about_share(noun: str, share: float, suffix: str, concern: Concern) -> tuple[str, str]:
    """The words and the neutral words for a share of the base."""
    percent = f"{100 * share:.0f} %"
    if concern >= Concern.POSSIBLE:
        lost = "probably lost" if concern == Concern.PROBABLE else "may have lost"
        text = f"it {lost} {100 * (1 - share):.0f} % of the {noun}{suffix}"
        return text, text
    if share > LARGE_CHANGE:
        text = f"it shows no loss of {noun} ({percent} of the base's{suffix})"
        return text, f"it has {percent} of the {noun}{suffix}"
    judgement = "looks fine" if concern == Concern.FINE else "is borderline"
    return f"its {noun} {judgement} ({percent} kept{suffix})", f"it keeps {percent} of the {noun}{suffix}"


def _about_difference(change: Change, suffix: str, concern: Concern) -> tuple[str, str]:
    """The words and the neutral words for a change that cannot be given as a share of the base."""
    name, size = plain_title(change.metric), _size(change)
    past, participle = ("fell", "fallen") if change.judged.change < 0 else ("rose", "risen")
    judgement = "looks fine" if concern == Concern.FINE else "is borderline"
    signed = amount(change.judged.change, change.scale, DIGITS, sign="+")
    neutral_text = f"its {name} {past} by {size}{suffix}"
    if _is_similarity(change):
        lost = "probably lost" if concern == Concern.PROBABLE else "may have lost"
        finding = f"it {lost} diversity" if concern >= Concern.POSSIBLE else f"its diversity {judgement}"
        return f"{finding} ({name} {signed}{suffix})", neutral_text
    if concern >= Concern.POSSIBLE:
        verb = f"probably {past}" if concern == Concern.PROBABLE else f"may have {participle}"
        text = f"its {name} {verb} by {size}{suffix}"
        return text, text
    return f"its {name} {judgement} ({signed}{suffix})", neutral_text


def _contrast_behind(change: Change, outcome: Outcome, comparison: Comparison) -> Judged | None:
    """The change of contrast, if it explains a loss of sharpness. Less contrast lowers the plain row, and more contrast
    can hide a loss in it."""
    contrast = next((tone for tone in comparison.tone if tone.name == "contrast"), None)
    if contrast is None:
        return None
    if contrast.change < 0:
        return contrast if is_from_contrast(change, outcome) else None
    if contrast.change > 0 and change.judged.name == AT_EQUAL_CONTRAST:
        plain_loss = -change.by_row("").judged.change
        loss_at_equal_contrast = -change.judged.change
        if plain_loss <= outcome.margin / 2 < loss_at_equal_contrast:
            return contrast
    return None


def is_from_contrast(change: Change, outcome: Outcome) -> bool:
    """Whether less contrast explains a loss of sharpness: at equal contrast, most of the loss is gone, and the rest is
    within the margin."""
    plain, at_equal_contrast = change.by_row("").judged, change.by_row(AT_EQUAL_CONTRAST).judged
    if at_equal_contrast.name != AT_EQUAL_CONTRAST:  # the metric has no such row
        return False
    if plain.status == PASSED or -plain.change <= outcome.margin / 2:  # there is no loss to explain
        return False
    remaining_loss = max(0.0, -at_equal_contrast.change)
    is_mostly_gone = 1 + plain.change < (1 - remaining_loss) ** 2  # over half of the loss, on a logarithmic scale
    return remaining_loss <= outcome.margin and is_mostly_gone


def _is_similarity(change: Change) -> bool:
    """Whether the metric says how similar a model's own samples are, so that a rise is a loss of diversity."""
    return change.metric in (SIMILARITY, PICTURES_ALIKE, "seeds_alike", "prompts_alike")


def _topic_noun(change: Change) -> str:
    """The word for what a student keeps of this metric, such as "motion"; empty if it has no share."""
    if change.direction != "higher":
        return ""
    return next((noun for topic, noun in TABLE_NOUNS.items() if change.metric in TOPICS[topic]), "")


def _share(change: Change) -> float | None:
    """Return the judged row's estimate as a share of the base, or None if the base's value is not positive."""
    base = 1.0 if change.scale == Ratio.name else change.base  # a ratio is already relative to the base
    return max(0.0, 1 + change.judged.change / base) if base > 0 else None


def _size(change: Change) -> str:
    """Format the judged row's change without its sign, such as "36 %"."""
    return amount(abs(change.judged.change), change.scale, DIGITS)


def _qualifier(change: Change) -> str:
    """Return the words that name the judged row, such as "at equal contrast ", or "" for a plain row."""
    return ROW_WORDS.get(change.judged.name, "")
