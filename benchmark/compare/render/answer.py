"""What a student gains and what it keeps, in one sentence. Joint reports of a student and its teacher begin with it."""

from __future__ import annotations

import math

import numpy as np

from ... import stats
from ...metrics.table import spec, title
from ...paired_tests import Ratio
from ...report.answer import TOPICS
from ..judge.comparison import Change, Comparison
from . import words

#: The topics that the answer reports as a percentage of the base, and the word that it uses for each.
TOPIC_NOUNS = {"motion": "motion", "diversity": "diversity", "text": "readable words", "fidelity": "fidelity"}


def gained_and_kept(comparison: Comparison) -> str:
    """Such as "20 times fewer calls, 17 times as fast; keeps 93 % of the motion (88 to 98)". The sentence ends with any
    caveats, such as clips that stand still."""
    changes = {change.metric: change for change in comparison.changes if change.n and not change.problem}
    shares, other_changes, caveats = [], [], words.headline_artefacts(comparison)
    for topic, noun in TOPIC_NOUNS.items():
        change = next((changes[name] for name in TOPICS[topic] if name in changes), None)
        if change is None:
            continue
        share = _share_kept(change, noun)
        if share:
            shares.append(share)
        else:
            other_changes.append(f"{title(change.metric)}: {words.change_words(change)}")
        if share and change.judged.stopped > 0:
            caveats.append(f"{change.judged.stopped} of {change.n} prompts have lost all motion")
    clauses = [str(comparison.speedup or ""), f"keeps {' and '.join(shares)}" if shares else "", *other_changes]
    sentence = "; ".join(filter(None, clauses)) or "no metric can be compared"
    return f"{sentence}, but {' and '.join(caveats)}" if caveats else sentence


def _share_kept(change: Change, noun: str) -> str:
    """Such as "93 % of the motion (88 to 98)". Empty if the metric has no such share, or too few prompts for one."""
    if change.scale == Ratio.name:
        interval = change.judged.interval
        if interval is None or words.unknown(change):
            return ""
        share, low, high = (1 + x for x in (change.judged.change, interval.low, interval.high))
    elif spec(change.metric).direction == "higher" and change.base > 0 and change.n > 1:
        base = np.array([prompt.base for prompt in change.prompts])
        student = np.array([prompt.student for prompt in change.prompts])
        interval = stats.ratio_interval(student, base)
        share, low, high = change.student / change.base, interval.low, interval.high
    else:
        return ""
    ends = "all prompts alike" if math.isclose(low, high) else f"{100 * low:.0f} to {100 * high:.0f}"
    return f"{100 * share:.0f} % of the {noun} ({ends})"
