"""Decides whether a student has too many more samples with an artefact than its base: passed, undecided or failed.

A count's `rise` is the student's share of such samples minus the base's share. The count fails if it has risen by more
than is allowed, and a sign test over the prompts proves the rise. For example, if the base has no flicker, flicker in
10 of 20 clips fails, and flicker in 2 passes. A large rise without proof, as in 3 of 4 clips, is undecided.

Some artefacts are "relative": their detector compares a sample with its partner, as for blur. They often come by
chance, and so need more proof. Everywhere, `names` are the artefacts of one count: usually one, or else a group.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from ...artefacts.detectors import of_nearly_all
from ...artefacts.faults import STILL_START, detectors
from ...stats import ROUNDING, at_most
from ..checks import FAILED, PASSED, UNDECIDED, is_worse, worst
from ..gate_files import Gates
from .joint_counts import discount_hidden_artefacts, groups_of, main_artefacts
from .paired_counts import PairedCounts

#: The share of the samples with an artefact may rise by ALLOWED_RISE, or by ALLOWED_GROWTH times the base's share if
#: that is more, because what a base often shows is a part of its style. For example, a share of 0 may become 0.05, and
#: a share of 0.4 may become 0.6.
ALLOWED_RISE, ALLOWED_GROWTH = 0.05, 0.5
#: Even without proof, two kinds of rise rule out a pass: any rise above OBVIOUS_RISE, and a rise by DOUBTFUL_RISE in
#: several prompts of an artefact that is not relative.
DOUBTFUL_RISE, OBVIOUS_RISE = 0.25, 0.5
#: The relative artefacts get this share of the false-alarm rate, and the other artefacts get the rest.
RELATIVE_ALPHA_SHARE = 0.2
#: An artefact comes and goes by chance if the base alone has it in this many prompts.
CHANCE_PROMPTS = 3


def decide_for_report(gates: Gates, counts: Mapping[str, PairedCounts]) -> tuple[dict[str, str], list[str]]:
    """Return the status of each artefact's count by its name, and the artefacts that owe their status to a group.

    An artefact that the gates allow gets the status that it would have if they allowed none. judge.py lets it pass
    anyway, and the report can then say that it would have failed.
    """
    statuses, counted_together = _decide_alone_and_in_groups(gates, counts)
    allowed = [name for name in counts if gates.allows(name)]
    if allowed:
        if_forbidden = decide_artefacts(replace(gates, forbid=tuple(counts)), counts)
        statuses |= {name: if_forbidden[name] for name in allowed}
    return statuses, counted_together


def decide_artefacts(gates: Gates, counts: Mapping[str, PairedCounts]) -> dict[str, str]:
    """Return only the statuses, by name. An artefact that the gates allow is judged too, but joins no group."""
    statuses, _ = _decide_alone_and_in_groups(gates, counts)
    return statuses


def _decide_alone_and_in_groups(gates: Gates, counts: Mapping[str, PairedCounts]) -> tuple[dict[str, str], list[str]]:
    """Judge each artefact alone, and then the forbidden artefacts in groups, such as "flicker or blur".

    Reports list artefacts and not groups. So if a group is worse than everything before it, its main artefacts get its
    status. Returns the statuses, and the main artefacts of the last such group. joint_counts.py chooses the groups.
    """
    forbidden = [name for name in counts if not gates.allows(name)]
    # A blank or frozen sample, a "total failure", hides its other artefacts, which must not look like a gain.
    total_failures, counts = discount_hidden_artefacts(forbidden, counts)
    statuses = {name: _status([name], count, counts, gates) for name, count in counts.items()}

    counted_together: list[str] = []
    for group in groups_of(forbidden, total_failures, counts):
        joint_count = PairedCounts.together([counts[name] for name in group])
        group_status = _status(group, joint_count, counts, gates)
        if is_worse(group_status, than=worst(statuses[name] for name in forbidden)):
            counted_together = main_artefacts(group, joint_count, counts)
            statuses |= dict.fromkeys(counted_together, group_status)
    return statuses, counted_together


def _status(names: Sequence[str], count: PairedCounts, all_counts: Mapping[str, PairedCounts], gates: Gates) -> str:
    """Return the status of the `count` of the samples that have any of the artefacts `names`.

    the rise is          the status is
    too large, proven    FAILED; in an early round only if it is also proven to be more than is allowed
    too large, unproven  UNDECIDED if it is doubtful or if another round follows, and otherwise PASSED
    allowed              PASSED
    """
    # A failure ends --until-decided, so an early round, which has only some of the prompts, needs the stronger proof.
    allowed_rise = max(ALLOWED_RISE, ALLOWED_GROWTH * count.base.mean())
    if count.rise > allowed_rise - ROUNDING:
        alpha = _false_alarm_rate(names, count, all_counts, gates)
        if _is_proven(names, count, alpha):
            return UNDECIDED if gates.is_early and _p_of_allowed_rise(count) > alpha else FAILED
        if not gates.is_last or _is_doubtful(names, count):
            return UNDECIDED
    return PASSED


def _is_proven(names: Sequence[str], count: PairedCounts, alpha: float) -> bool:
    """Return whether a rise is beyond chance. Usually the sign test says so. No test is needed if nearly all samples
    have the artefact, or for an obvious rise of what no good sample has, such as blank clips."""
    if count.p <= alpha or of_nearly_all(count.base, count.student):
        return True
    return count.rise > OBVIOUS_RISE and all(detectors()[name].unambiguous for name in names)


def _is_doubtful(names: Sequence[str], count: PairedCounts) -> bool:
    """Return whether a rise is too large for a pass, although it is not proven."""
    # The seeds of one prompt are a single piece of evidence, and a relative artefact often comes by chance.
    is_frequent = count.rise > DOUBTFUL_RISE - ROUNDING and count.worse_prompt_count > 1
    return count.rise > OBVIOUS_RISE or (is_frequent and not _is_relative(names))


def _is_relative(names: Sequence[str]) -> bool:
    return any(detectors()[name].compares_partners for name in names)


def _false_alarm_rate(
    names: Sequence[str], count: PairedCounts, all_counts: Mapping[str, PairedCounts], gates: Gates
) -> float:
    """Return the p-value at or below which the rise of a count is proven.

    Each artefact is another chance of a false alarm, so the counts share the comparison's rate (Bonferroni). The rate
    is split between the relative and the other artefacts, and then among those that come and go by chance. For example,
    of a rate of 0.05, flicker gets 0.04. If scene cuts come and go by chance, flicker gets 0.02.

    Artefacts that only the student has take no share, so more damage never makes another rise harder to prove.
    """
    alpha = gates.alpha_share * (1 - gates.level)
    if count.rise > OBVIOUS_RISE:  # too rare by chance to need a correction
        return alpha
    is_relative = _is_relative(names)
    same_kind = [other for other in all_counts if other not in names and _is_relative([other]) == is_relative]
    by_chance = {other for other in same_kind if all_counts[other].better_prompt_count >= CHANCE_PROMPTS}
    if gates.allows(STILL_START):  # this count is opt-in, so it must not affect the gates that have not opted in
        by_chance.discard(STILL_START)
    share_of_kind = RELATIVE_ALPHA_SHARE if is_relative else 1 - RELATIVE_ALPHA_SHARE
    return alpha * (share_of_kind / (1 + len(by_chance)))


def _p_of_allowed_rise(count: PairedCounts) -> float:
    """Return the p-value of "the count has risen by no more than is allowed", which an early failure has to reject.

    ALLOWED_RISE and ALLOWED_GROWTH each get a binomial test. Both tests must reject, so the larger p-value counts.
    `at_most(k, n, p)` is the probability of at most k hits in n tries, if each has the chance p.
    """
    in_base, in_student = int(count.base.sum()), int(count.student.sum())
    n_base, n_student = len(count.base), len(count.student)
    # Does the student have too few clean samples for a rise of only ALLOWED_RISE?
    p_of_rise = at_most(n_student - in_student, n_student, 1 - count.base.mean() - ALLOWED_RISE)
    # Are too few of all affected samples the base's for a growth of only ALLOWED_GROWTH?
    p_of_growth = at_most(in_base, in_base + in_student, n_base / (n_base + (1 + ALLOWED_GROWTH) * n_student))
    return max(p_of_rise, p_of_growth)
