"""What a student keeps and what it gains, in one sentence. Reports of a student and its base begin with it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ...metrics.table import DIS, title
from ...report.answer import TOPICS
from ...report.overview import RAISED_BY_ARTEFACTS, Kept
from ...speed import rounded
from ..judge.comparison import Change, Comparison
from ..judge.gates import ARTEFACT_CAVEAT, FAILED, NOTHING_VISIBLE, PASSED, UNDECIDED
from . import words

#: The topics that the answer reports as a percentage of the base, and the word that it uses for each.
TOPIC_NOUNS = {
    "motion": "motion",
    "diversity": "diversity",
    "text": "readable words",
    "prompt accuracy": "prompt accuracy",
}
#: The table of several models has two more topics.
TABLE_NOUNS = {"camera": "camera moves"} | TOPIC_NOUNS | {"sharpness": "sharpness"}
VERDICT_VERBS = {PASSED: "passed", UNDECIDED: "is undecided", FAILED: "FAILED"}


def verdict_sentence(label: str, comparison: Comparison) -> str:
    """Such as "student FAILED: it keeps only 48 % of the motion (39 to 58); it is 19 times as fast."."""
    verdict, findings = f"{label} {VERDICT_VERBS[comparison.verdict]}", _lost_and_gained(comparison)
    if comparison.caveats:
        verdict += f", {'but' if comparison.passed else 'and'} {_and(comparison.caveats)}"
    return f"{verdict}: {findings}." if findings else f"{verdict}."


def lead(comparison: Comparison) -> str:
    """The same sentence without the verdict, to follow a headline that has it. Empty if it would add nothing."""
    findings = _lost_and_gained(comparison)
    return "" if findings in words.headline(comparison) else f"{findings[0].upper()}{findings[1:]}."


def _lost_and_gained(comparison: Comparison) -> str:
    clauses = [*_losses(comparison), *words.headline_artefacts(comparison), _speed(comparison)]
    return "; ".join(filter(None, clauses))


def _losses(comparison: Comparison) -> list[str]:
    """What the student keeps of the suite's first topic and of each topic with a loss, and the other gates behind its
    verdict. If it failed, only the failures."""
    verdict, outcomes = comparison.verdict, {outcome.metric: outcome for outcome in comparison.outcomes}
    behind_verdict = [name for name, outcome in outcomes.items() if outcome.status == verdict != PASSED]
    shares: list[str] = []
    for noun, change in _by_noun(comparison, TABLE_NOUNS).items():
        kept, outcome = _share_kept(change), outcomes.get(change.metric)
        if kept is None or (verdict == FAILED and change.metric not in behind_verdict):
            continue
        is_whole = round(kept.share, 2) >= 1 and change.metric not in behind_verdict
        if (shares and is_whole) or (outcome and outcome.reason == NOTHING_VISIBLE):
            continue
        if outcome and outcome.status == FAILED and words.rests_on_typical_prompt(change, outcome):
            typical_percent = 100 * (1 + change.judged.change)
            shares.append(f"{typical_percent:.0f} % of the {noun} in the typical prompt ({kept.percent} overall)")
        else:
            shares.append(f"{kept.percent} of the {noun} ({kept.interval()})")
        if verdict == FAILED:
            behind_verdict.remove(change.metric)
    clauses = [f"it keeps {'only ' * (verdict == FAILED)}{_and(shares)}"] if shares else []
    if behind_verdict:
        names = _and([title(name.removesuffix(DIS)) for name in behind_verdict])
        fails = f"it {'also ' * bool(shares)}fails on {names}"
        clauses.append(fails if verdict == FAILED else f"more samples are needed to judge {names}")
    return clauses


def _speed(comparison: Comparison) -> str:
    """The speed-up from prompt to pixels, as the table of several models has it, and the NFE."""
    base, student = comparison.results.base.result.speed, comparison.results.student.result.speed
    speedup = comparison.speedup
    if base is None or student is None or speedup is None:
        return ""
    nfe = ""
    if speedup.network_calls not in (None, 1):
        nfe = f"{student.network_calls} NFE instead of {base.network_calls}"
    if speedup.end_to_end is None:
        return nfe and f"it takes {nfe}"
    faster = f"it is {'about ' * bool(speedup.doubt)}{rounded(speedup.end_to_end)} times as fast"
    return f"{faster}, with {nfe}" if nfe else faster


def _and(items: Sequence[str]) -> str:
    return f"{', '.join(items[:-1])} and {items[-1]}" if len(items) > 1 else items[0]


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
        if kept and kept.share > 1 and noun in RAISED_BY_ARTEFACTS and comparison.fails_on_quality:
            caveats.append(ARTEFACT_CAVEAT)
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
    return None if words.unknown(change.of_means) else change.kept


def _in_words(change: Change) -> str:
    return f"{title(change.metric)}: {words.change_words(change)}"


def _stopped(change: Change) -> str:
    return f"{change.judged.stopped} of {change.n} prompts have lost all motion"
