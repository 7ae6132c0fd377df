"""What a student gains and what it keeps, in one sentence. Joint reports of a student and its teacher begin with it."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np

from ... import stats
from ...metrics.table import spec, title
from ...paired_tests import Ratio
from ...report.answer import TOPICS
from ...report.overview import Kept
from ..judge.comparison import Change, Comparison
from . import words

#: The topics that the answer reports as a percentage of the base, and the word that it uses for each.
TOPIC_NOUNS = {
    "motion": "motion",
    "diversity": "diversity",
    "text": "readable words",
    "prompt accuracy": "prompt accuracy",
}
#: The table of several models has one topic more.
TABLE_NOUNS = {"camera": "camera moves"} | TOPIC_NOUNS


def gained_and_kept(comparison: Comparison) -> str:
    """Such as "20 times fewer calls, 17 times as fast; keeps 93 % of the motion (88 to 98)". The sentence ends with any
    caveats, such as clips that stand still."""
    shares, other_changes, caveats = [], [], words.headline_artefacts(comparison)
    for noun, change in _by_noun(comparison, TOPIC_NOUNS).items():
        kept = _share_kept(change)
        if kept:
            shares.append(f"{kept.percent} of the {noun} ({kept.interval()})")
        else:
            other_changes.append(_in_words(change))
        if kept and change.judged.stopped > 0:
            caveats.append(_stopped(change))
    clauses = [str(comparison.speedup or ""), f"keeps {' and '.join(shares)}" if shares else "", *other_changes]
    sentence = "; ".join(filter(None, clauses)) or "no metric can be compared"
    return f"{sentence}, but {' and '.join(caveats)}" if caveats else sentence


def shares_kept(comparison: Comparison) -> dict[str, Kept]:
    """What the student keeps of each topic, by its noun, for the table of several models."""
    shares = {noun: _share_kept(change) for noun, change in _by_noun(comparison, TABLE_NOUNS).items()}
    return {noun: kept for noun, kept in shares.items() if kept}


def beside_the_shares(comparison: Comparison) -> list[str]:
    """What `shares_kept` leaves out: changes that are no share, and prompts that have lost all motion."""
    remarks = []
    for change in _by_noun(comparison, TABLE_NOUNS).values():
        if _share_kept(change) is None:
            remarks.append(_in_words(change))
        elif change.judged.stopped > 0:
            remarks.append(_stopped(change))
    return remarks


def _by_noun(comparison: Comparison, nouns: Mapping[str, str]) -> dict[str, Change]:
    """The change of the first metric of each topic that could be compared, by the topic's noun."""
    changes = {change.metric: change for change in comparison.changes if change.n and not change.problem}
    by_noun = {}
    for topic, noun in nouns.items():
        if compared := [changes[name] for name in TOPICS[topic] if name in changes]:
            by_noun[noun] = compared[0]
    return by_noun


def _share_kept(change: Change) -> Kept | None:
    """None if the metric has no such share, or too few prompts for one."""
    if change.scale == Ratio.name:
        interval = change.judged.interval
        if interval is None or words.unknown(change):
            return None
        return Kept(1 + change.judged.change, 1 + interval.low, 1 + interval.high)
    if spec(change.metric).direction == "higher" and change.base > 0 and change.n > 1:
        base = np.array([prompt.base for prompt in change.prompts])
        student = np.array([prompt.student for prompt in change.prompts])
        interval = stats.ratio_interval(student, base)
        return Kept(change.student / change.base, interval.low, interval.high)
    return None


def _in_words(change: Change) -> str:
    return f"{title(change.metric)}: {words.change_words(change)}"


def _stopped(change: Change) -> str:
    return f"{change.judged.stopped} of {change.n} prompts have lost all motion"
