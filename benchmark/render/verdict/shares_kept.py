"""Expresses a student's metrics as shares of its base model's, such as "93 % of the motion (88 to 98)".

A comparison's report gives one share for each topic, such as motion or diversity. `by_noun` chooses the metric that
stands for a topic, `share_kept` computes its share, and `share_words` puts the share into words.

A `Change` says how one metric differs between the two models. It has a "row" for each way of measuring that difference,
and `change.judged` is the row to quote. Most metrics have one row. Motion has a second for the "typical prompt", which
weights all moving prompts equally, and sharpness has a second "at equal contrast".
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from ...judging.comparison import Change, Comparison, ShareOfBase
from ...judging.gates import AT_EQUAL_CONTRAST, TYPICAL, exceeds_sound_rises
from ...judging.paired_tests import Ratio
from ...metrics.table import TABLE_NOUNS, TOPICS, gate_spec, title
from . import words
from .number_format import is_open_ended

#: What precedes a topic's noun in the head of a column, if the column shows a metric's second row.
ROW_ADJECTIVES = {TYPICAL: "typical ", AT_EQUAL_CONTRAST: "equal-contrast "}


def by_noun(comparison: Comparison, nouns: Mapping[str, str]) -> dict[str, Change]:
    """Return one change for each topic, by the topic's noun. `nouns` maps the wanted topics to their nouns.

    The change is that of the topic's first metric that could be compared, set to the row that reports quote.
    """
    changes = {change.metric: change for change in comparison.changes if change.n and not change.problem}
    change_by_noun = {}
    for topic, noun in nouns.items():
        compared = [changes[name] for name in TOPICS[topic] if name in changes]
        if compared:
            change_by_noun[noun] = words.with_leading_row(compared[0])
    return change_by_noun


def share_kept(change: Change) -> ShareOfBase | None:
    """Return the judged row as a share of the base, with its interval. For example, a change of -7 % gives 0.93.

    Returns None if the metric has no such share, or too few prompts for an interval. A value that has risen more than
    in any good model has no share either, because artefacts may have inflated it.
    """
    row = change.judged
    if change.kept is None or row.interval is None or change.has_still_base:
        return None
    spec = gate_spec(change.metric)
    factors = 1 + row.change, 1 + change.of_means.judged.change  # in the quoted row, and between the plain means
    is_implausible_rise = any(exceeds_sound_rises(spec, factor) for factor in factors)
    if is_implausible_rise:
        return None
    is_ratio = change.scale == Ratio.name
    divisor = 1.0 if is_ratio else change.base  # a ratio is already relative to the base
    share, low, high = (max(0.0, 1 + value / divisor) for value in (row.change, row.interval.low, row.interval.high))
    # A metric that is not compared by ratio cannot exceed 1. `high * change.base` is the student's value at the upper
    # bound. If that is above 1, the bound is impossible and says nothing.
    exceeds_scale = not is_ratio and high > max(1.0, share) and high * change.base > 1
    if exceeds_scale or is_open_ended(share - 1, low - 1, high - 1):
        return AtLeast(share, low, high)
    return ShareOfBase(share, low, high)


@dataclass(frozen=True)
class AtLeast(ShareOfBase):
    """A share that is shown by its lower bound alone, because the upper bound of its interval is uninformative."""

    def interval(self, without_width: str = "") -> str:
        lowest = round(100 * self.low)
        return f"at least {lowest}" if lowest else "very uncertain"


def share_words(noun: str, change: Change, kept: ShareOfBase) -> str:
    """Return a phrase such as "93 % of the motion (88 to 98)"."""
    qualifier = words.ROW_WORDS.get(change.judged.name, "")
    return f"{kept.percent} of the {noun} {qualifier}({kept.interval()})"


# The table of several models.


def share_columns(comparisons: Iterable[Comparison]) -> dict[str, set[str]]:
    """Choose the columns of shares in the table of several models: for each topic's noun, the names of its rows.

    An example is {"motion": {"mean", "typical prompt"}}. A row gets a column if any comparison quotes it, so that the
    numbers in the table agree with the headlines.
    """
    columns: dict[str, set[str]] = {}
    for comparison in comparisons:
        for noun, change in by_noun(comparison, TABLE_NOUNS).items():
            columns.setdefault(noun, set()).add(change.judged.name)
    return columns


def shares_kept(comparison: Comparison, columns: Mapping[str, set[str]]) -> dict[str, ShareOfBase]:
    """Return the student's share in each of the `share_columns`, by a head such as "motion" or "typical motion"."""
    shares = {}
    for noun, change in by_noun(comparison, TABLE_NOUNS).items():
        for row_name in sorted(columns.get(noun, {change.judged.name})):
            if not any(row.name == row_name for row in change.rows):
                continue
            if kept := share_kept(change.by_row(row_name)):
                shares[ROW_ADJECTIVES.get(row_name, "") + noun] = kept
    return shares


def beside_the_shares(comparison: Comparison) -> list[str]:
    """Return remarks on what `shares_kept` leaves out: topics without a share, and prompts that lost all motion."""
    remarks = []
    for change in by_noun(comparison, TABLE_NOUNS).values():
        if share_kept(change) is None:
            remarks.append(in_words(change))
        elif change.judged.stopped > 0:
            remarks.append(words.stopped_words(change))
    return remarks


def further_changes(comparison: Comparison) -> list[Change]:
    """Return the changes that neither `shares_kept` nor `beside_the_shares` reports."""
    reported = {change.metric for change in by_noun(comparison, TABLE_NOUNS).values()}
    return [change for change in comparison.changes if change.metric not in reported]


def in_words(change: Change) -> str:
    return f"{title(change.metric)}: {words.change_words(change)}"
