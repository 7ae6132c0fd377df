"""What a student keeps of its base, as shares: for the table of several models, for headlines, and for the JSON."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from ...judging.comparison import Change, Comparison, ShareOfBase
from ...judging.gates import AT_EQUAL_CONTRAST, TYPICAL, exceeds_sound_rises
from ...judging.paired_tests import Ratio
from ...metrics.table import TABLE_NOUNS, TOPIC_NOUNS, TOPICS, gate_spec, title
from ..result_report.overview import RAISED_BY_ARTEFACTS
from . import words
from .words import ARTEFACT_CAVEAT

ROW_ADJECTIVES = {TYPICAL: "typical ", AT_EQUAL_CONTRAST: "equal-contrast "}


@dataclass(frozen=True)
class AtLeast(ShareOfBase):
    """A share that is shown by its lower bound alone, because the upper bound of its interval is uninformative."""

    def interval(self, without_width: str = "") -> str:
        lowest = round(100 * self.low)
        return f"at least {lowest}" if lowest else "very uncertain"


def share_words(noun: str, change: Change, kept: ShareOfBase) -> str:
    """Such as "93 % of the motion (88 to 98)"."""
    where = words.ROW_WORDS.get(change.judged.name, "")
    return f"{kept.percent} of the {noun} {where}({kept.interval()})"


def gained_and_kept(comparison: Comparison) -> str:
    """Such as "20 times fewer calls, 17 times as fast; keeps 93 % of the motion (88 to 98)", for the JSON.
    The sentence ends with any caveats, such as clips that stand still."""
    shares, other_changes, caveats = [], [], words.artefacts_in_brief(comparison)
    for noun, change in by_noun(comparison, TOPIC_NOUNS).items():
        kept = share_kept(change)
        if kept:
            shares.append(share_words(noun, change, kept))
        else:
            other_changes.append(_in_words(change))
        if kept and change.judged.stopped > 0:
            caveats.append(words.stopped_words(change))
        if kept and kept.share > 1 and noun in RAISED_BY_ARTEFACTS and comparison.fails_on_quality:
            caveats.append(ARTEFACT_CAVEAT)
    speedup = comparison.speedup.in_words(nfe="calls") if comparison.speedup else ""
    clauses = [speedup, f"keeps {' and '.join(shares)}" if shares else "", *other_changes]
    sentence = "; ".join(filter(None, clauses)) or "no metric can be compared"
    return f"{sentence}, but {' and '.join(caveats)}" if caveats else sentence


def share_columns(comparisons: Iterable[Comparison]) -> dict[str, set[str]]:
    """The names of the rows that the gates judged, by topic, such as "motion". The table of several models shows these
    rows, so that its numbers agree with the headlines."""
    columns: dict[str, set[str]] = {}
    for comparison in comparisons:
        for noun, change in by_noun(comparison, TABLE_NOUNS).items():
            columns.setdefault(noun, set()).add(change.judged.name)
    return columns


def shares_kept(comparison: Comparison, columns: Mapping[str, set[str]]) -> dict[str, ShareOfBase]:
    """What the student keeps in each of the `share_columns`, by a topic such as "motion" or "typical motion"."""
    shares = {}
    for noun, change in by_noun(comparison, TABLE_NOUNS).items():
        for row in sorted(columns.get(noun, {change.judged.name})):
            is_there = any(judged.name == row for judged in change.rows)
            if is_there and (kept := share_kept(change.by_row(row))):
                shares[ROW_ADJECTIVES.get(row, "") + noun] = kept
    return shares


def beside_the_shares(comparison: Comparison) -> list[str]:
    """What `shares_kept` leaves out: changes that are no share, and prompts that have lost all motion."""
    remarks = []
    for change in by_noun(comparison, TABLE_NOUNS).values():
        if share_kept(change) is None:
            remarks.append(_in_words(change))
        elif change.judged.stopped > 0:
            remarks.append(words.stopped_words(change))
    return remarks


def further_changes(comparison: Comparison) -> list[Change]:
    """The changes that neither `shares_kept` nor `beside_the_shares` reports."""
    reported = {change.metric for change in by_noun(comparison, TABLE_NOUNS).values()}
    return [change for change in comparison.changes if change.metric not in reported]


def by_noun(comparison: Comparison, nouns: Mapping[str, str]) -> dict[str, Change]:
    """The leading row of the first metric of each topic that could be compared, by the topic's noun."""
    changes = {change.metric: change for change in comparison.changes if change.n and not change.problem}
    leading = {}
    for topic, noun in nouns.items():
        if compared := [changes[name] for name in TOPICS[topic] if name in changes]:
            leading[noun] = words.leading(compared[0])
    return leading


def share_kept(change: Change) -> ShareOfBase | None:
    """The judged row as a share of the base. None if the metric has no such share, or too few prompts for one.
    An inflated value has no share."""
    row = change.judged
    if change.kept is None or row.interval is None or change.has_still_base:
        return None
    spec = gate_spec(change.metric)
    if any(exceeds_sound_rises(spec, 1 + judged.change) for judged in (row, change.of_means.judged)):
        return None
    unit = 1.0 if change.scale == Ratio.name else change.base
    share, low, high = (max(0.0, 1 + end / unit) for end in (row.change, row.interval.low, row.interval.high))
    exceeds_scale = change.scale != Ratio.name and high > max(1.0, share) and high * change.base > 1  # it ends at 1
    is_open = exceeds_scale or words.is_open_ended(share - 1, low - 1, high - 1)
    return AtLeast(share, low, high) if is_open else ShareOfBase(share, low, high)


def _in_words(change: Change) -> str:
    return f"{title(change.metric)}: {words.change_words(change)}"
