"""Decides whether a student has too many more faulty samples than its base: passed, undecided or failed.

`decide_with_groups` judges the counts of artefacts. A count's `rise` is the student's share of such samples minus the
base's share. The count fails if it has risen by more than is allowed, and a sign test over the prompts proves the rise.
For example, flicker in 10 of 20 clips fails if the base has none, and flicker in 2 passes.

Damage of several kinds must weigh no less than damage of one kind. If 3 clips flicker, 3 others are blurred and 3 more
are blank, each count alone is too small to prove a rise, although 9 clips are bad. So the same rule is applied to joint
counts, which count the samples that have any artefact of a group.

`decide_majority` judges damage against a reference, such as a clip's own beginning. It fails if most samples have it.

A pass or a failure in an early round ends the benchmark, so both rules need more evidence if `gates.is_early`.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from ...artefacts.detectors import MIN_SAMPLES, of_nearly_all
from ...artefacts.faults import BRIGHT, STILL_START, TOTAL_FAILURES, detectors
from ...stats import ROUNDING, at_most, sign_test
from ..checks import FAILED, PASSED, UNDECIDED, WORST_FIRST, worst
from ..gate_files import Gates

#: The share of the samples with an artefact may rise by ALLOWED_RISE, or by ALLOWED_GROWTH times the base's share if
#: that is more, because what a base often shows is a part of its style. For example, a share of 0 may become 0.05, and
#: a share of 0.4 may become 0.6.
ALLOWED_RISE, ALLOWED_GROWTH = 0.05, 0.5
#: A rise by more than this share of the samples is too rare by chance to need a correction for the number of artefacts.
OBVIOUS_RISE = 0.5
#: A rise by this share of the samples, in more than one prompt, rules out a pass even if it is not proven. That does
#: not hold for paired artefacts, which often come by chance.
DOUBTFUL_RISE = 0.25
#: Paired artefacts, such as blur, are detected by comparing a sample with the other model's sample for its prompt. They
#: get this share of the false-alarm rate, and the other artefacts get the rest.
PAIRED_ALPHA_SHARE = 0.2
#: An artefact comes and goes by chance if the base alone has it in this many prompts.
CHANCE_PROMPTS = 3


def decide_with_groups(gates: Gates, counts: Mapping[str, PairedCounts]) -> tuple[dict[str, str], list[str]]:
    """Return the status of each artefact's count, and the artefacts that owe their status to a joint count.

    Each artefact is first judged alone. Then the joint count of each group is judged. A group matters only if its
    status is worse than every status so far. Reports list artefacts and not groups, so the group's main artefacts are
    then blamed: they get its status. The returned list has the artefacts that were blamed last, if any were.
    """
    not_allowed = [name for name in counts if not gates.allows(name)]
    total_failures, counts = _discount_hidden_artefacts(not_allowed, counts)
    statuses = {name: _status_of_count([name], count, counts, gates) for name, count in counts.items()}

    groups = [*_artefact_groups(not_allowed), *_groups_with_total_failures(not_allowed, total_failures, counts)]
    blamed: list[str] = []
    for group in groups:
        joint_count = PairedCounts.together([counts[name] for name in group])
        group_status = _status_of_count(group, joint_count, counts, gates)
        worst_so_far = worst(statuses[name] for name in not_allowed)
        group_is_worse = WORST_FIRST.index(group_status) < WORST_FIRST.index(worst_so_far)
        if group_is_worse:
            blamed = _main_artefacts(group, joint_count, counts)
            statuses |= dict.fromkeys(blamed, group_status)
    return statuses, blamed


def decide_artefacts(gates: Gates, counts: Mapping[str, PairedCounts]) -> dict[str, str]:
    """Return the status of each artefact's count, by the artefact's name, before the gates' `allow` applies."""
    return decide_with_groups(gates, counts)[0]


def decide_majority(is_damaged: np.ndarray, gates: Gates) -> str:
    """Return the status of damage against a reference. `is_damaged`, bool (n,), marks the student's samples."""
    damaged, sound = int(is_damaged.sum()), int((~is_damaged).sum())
    if gates.is_early:  # it must be proven that most samples have the damage, or that most do not
        p_of_majority = sign_test(max(damaged, sound), min(damaged, sound))
        if p_of_majority > gates.alpha_share * (1 - gates.level):
            return UNDECIDED
    if is_damaged.mean() <= 0.5:
        return PASSED
    return FAILED if len(is_damaged) >= MIN_SAMPLES else UNDECIDED


# The status of one count


def _status_of_count(
    names: Sequence[str], tested: PairedCounts, counts: Mapping[str, PairedCounts], gates: Gates
) -> str:
    """Return the status of `tested`, the count of the samples that have any of the artefacts `names`.

    Very few samples can prove nothing. So an obvious rise, as from 0 to 3 of 4 clips, is at best undecided. If no good
    sample has the artefact, as with blank clips, it fails even without proof.
    """
    detector_of = detectors()
    alpha = _false_alarm_rate(names, tested, counts, gates)
    is_obvious = tested.rise > OBVIOUS_RISE
    is_proven = tested.p <= alpha or of_nearly_all(tested.base, tested.student)
    never_in_good_samples = all(detector_of[name].unambiguous for name in names)
    needs_no_proof = is_obvious and never_in_good_samples
    allowance = max(ALLOWED_RISE, ALLOWED_GROWTH * tested.base.mean())
    has_risen_too_far = tested.rise > allowance - ROUNDING
    if has_risen_too_far and (is_proven or needs_no_proof):
        if gates.is_early and _p_of_allowed_rise(tested) > alpha:
            return UNDECIDED
        return FAILED
    may_be_proven_later = has_risen_too_far and not gates.is_last
    is_paired = any(detector_of[name].compares_partners for name in names)
    is_frequent = tested.rise > DOUBTFUL_RISE - ROUNDING and tested.worse_prompt_count > 1
    is_doubtful = has_risen_too_far and is_frequent and not is_paired
    if is_obvious or is_doubtful or may_be_proven_later:
        return UNDECIDED
    if gates.is_early and _may_rise_too_far(names, tested, allowance, 1 - gates.level):
        return UNDECIDED
    return PASSED


def _false_alarm_rate(
    names: Sequence[str], tested: PairedCounts, counts: Mapping[str, PairedCounts], gates: Gates
) -> float:
    """Return the p-value at or below which the rise of a count is proven.

    Each artefact that is tested is another chance of a false alarm, so the counts have to share the false-alarm rate:

    - The rate is first split between two kinds (PAIRED_ALPHA_SHARE): the "paired" artefacts, such as blur, which are
      found by comparing a sample with the other model's, and all other artefacts.
    - Within its kind, the count shares equally with the artefacts that come and go by chance (Bonferroni). For example,
      of a rate of 0.05, an unpaired count gets 0.04 if there is no such artefact, and 0.02 if there is one.
    - Artefacts that only the student has take no share. So more damage never makes another rise harder to prove.
    - The artefact STILL_START, a clip that begins frozen, takes a share only if the gates let it fail. It was added to
      pdmd later, and must not change the verdicts of older gates files.

    A rise above OBVIOUS_RISE gets the whole rate.
    """
    alpha = gates.alpha_share * (1 - gates.level)  # this comparison's whole rate, usually 0.05
    if tested.rise > OBVIOUS_RISE:
        return alpha
    detector_of = detectors()
    is_paired = any(detector_of[name].compares_partners for name in names)
    share_of_kind = PAIRED_ALPHA_SHARE if is_paired else 1 - PAIRED_ALPHA_SHARE
    same_kind = [other for other in counts if other not in names and detector_of[other].compares_partners == is_paired]
    by_chance = {other for other in same_kind if counts[other].better_prompt_count >= CHANCE_PROMPTS}
    if gates.allows(STILL_START):
        by_chance.discard(STILL_START)
    return alpha * (share_of_kind / (1 + len(by_chance)))


def _p_of_allowed_rise(tested: PairedCounts) -> float:
    """Return the p-value of "the count has risen by no more than is allowed".

    ALLOWED_RISE and ALLOWED_GROWTH each get a binomial test. Both tests must reject, so the larger p-value counts.
    """
    in_base, in_student = int(tested.base.sum()), int(tested.student.sum())
    n_base, n_student = len(tested.base), len(tested.student)
    # Does the student have too few clean samples for a rise of only ALLOWED_RISE?
    p_of_rise = at_most(n_student - in_student, n_student, 1 - tested.base.mean() - ALLOWED_RISE)
    # Are too few of all affected samples the base's for a growth of only ALLOWED_GROWTH?
    p_of_growth = at_most(in_base, in_base + in_student, n_base / (n_base + (1 + ALLOWED_GROWTH) * n_student))
    return max(p_of_rise, p_of_growth)


def _may_rise_too_far(names: Sequence[str], tested: PairedCounts, allowance: float, alpha: float) -> bool:
    """Return whether a count that would pass an early round has a real chance to fail with more prompts.

    It has unless its rise is proven to be less than twice the `allowance`. Any new ruined sample is a reason too.
    """
    has_new_total_failure = tested.worse_prompt_count > 0 and set(names) <= set(TOTAL_FAILURES)
    if has_new_total_failure:
        return True
    # A binomial test: if the true share were `too_frequent`, could so few of the student's samples have the artefact?
    too_frequent = tested.base.mean() + 2 * allowance
    return tested.rise > 0 and at_most(int(tested.student.sum()), len(tested.student), too_frequent) > alpha


# Joint counts: which artefacts are counted together


def _discount_hidden_artefacts(
    names: Sequence[str], counts: Mapping[str, PairedCounts]
) -> tuple[list[str], Mapping[str, PairedCounts]]:
    """Return the total failures among `names` that the student is to blame for, and the counts corrected for them.

    A total failure, which is a blank, noisy or frozen sample, hides other artefacts. For example, the base's
    clip for a prompt flickers, and the student's clip is blank. The flicker seems to have improved, which would cancel
    a real rise in another prompt. So that prompt's flicker is cleared for both models.

    The student is not to blame for a kind of total failure that has fallen in any prompt. That kind comes and goes by
    chance in both models.
    """
    total_failures = []
    for failure in TOTAL_FAILURES:  # in this order, since a blank clip hides that it stands still
        if failure not in names:
            continue
        has_fallen_in_a_prompt = counts[failure].better_prompt_count > 0
        if not has_fallen_in_a_prompt:
            total_failures.append(failure)
            counts = {name: count.without_falls_in(counts[failure]) for name, count in counts.items()}
    return total_failures, counts


def _artefact_groups(names: Sequence[str]) -> list[list[str]]:
    """Return the groups of artefacts that are counted together, from the narrowest group to the group of all.

    One group of all would not do, since a group needs as much proof as its most demanding member. So each narrower
    group leaves out the most demanding of the artefacts that remain:

    1. All artefacts.
    2. Without those that always hit two samples at once (`in_twos`), like duplicates. Two cases count only as one.
    3. Also without those that are found by comparing a sample with its partner, like blur. They get
       only a small share of the false-alarm rate.
    4. Only those that no good sample has (`unambiguous`), like blank samples. An obvious rise of these needs no proof.
    """
    # "Bright" and "dim" are two views of one difference: if the student's sample is too bright, the base's sample
    # counts as dim. In one group they would cancel each other, so "dim" is left out.
    if BRIGHT in names:
        names = [name for name in names if name != "dim"]
    detector_of = detectors()
    independent = [name for name in names if not detector_of[name].in_twos]
    seen_in_one_sample = [name for name in independent if not detector_of[name].compares_partners]
    unambiguous = [name for name in seen_in_one_sample if detector_of[name].unambiguous]
    return [group for group in (unambiguous, seen_in_one_sample, independent, list(names)) if len(group) > 1]


def _groups_with_total_failures(
    names: Sequence[str], total_failures: list[str], counts: Mapping[str, PairedCounts]
) -> list[list[str]]:
    """Return the `total_failures` as one group, and that group with each single other artefact that has risen.

    A total failure may hide any other artefact. If 4 clips flicker and 3 are blank, up to 7 have gone wrong in the same
    way, so flicker is also counted together with the blank clips. Each group has only one other artefact, because in a
    larger group an unrelated artefact of the base could cancel the rise.
    """
    if not total_failures:
        return []
    groups = [total_failures]
    for name in names:
        if name not in total_failures and counts[name].rise > 0:
            groups.append([name, *total_failures])
    return groups


def _main_artefacts(names: Sequence[str], together: PairedCounts, counts: Mapping[str, PairedCounts]) -> list[str]:
    """Return the artefacts of a group that are worth reporting, the largest rise first.

    After the first, an artefact is skipped if it has not risen, or if the earlier artefacts cover all its samples.
    """
    main: list[str] = []
    unexplained = together.student
    for name in sorted(names, key=lambda name: -counts[name].rise):
        if not main or (counts[name].rise > 0 and (unexplained & counts[name].student).any()):
            main.append(name)
            unexplained = unexplained & ~counts[name].student
    return main


# The samples behind a count


@dataclass(frozen=True)
class PairedCounts:
    """Which samples of the two results have an artefact.

    base, student  whether each sample has the artefact, bool (n,)
    in_twos        whether one accident marks two prompts. If prompt A's sample duplicates prompt B's, both have the
                   artefact, but the test must count them as one piece of evidence
    """

    base: np.ndarray
    student: np.ndarray
    base_prompt_indices: np.ndarray  # the index of each sample's prompt (n,)
    student_prompt_indices: np.ndarray
    in_twos: bool = False

    @staticmethod
    def together(counts: Sequence[PairedCounts]) -> PairedCounts:
        """Return the joint count of several artefacts, in which a sample counts if it has any of them.

        An artefact is ignored for a prompt in which both models show it equally often. For example, a prompt may make
        all samples of both models flicker. These samples would all count already, so a further artefact in the
        student's samples would not raise the count.
        """
        in_base, in_student = [], []
        for paired in counts:
            prompt_differs = paired._rise_by_prompt != 0
            in_base.append(paired.base & prompt_differs[paired.base_prompt_indices])
            in_student.append(paired.student & prompt_differs[paired.student_prompt_indices])
        in_twos = any(paired.in_twos for paired in counts)
        return replace(counts[0], base=np.any(in_base, axis=0), student=np.any(in_student, axis=0), in_twos=in_twos)

    def without_falls_in(self, ruined: PairedCounts) -> PairedCounts:
        """Return these counts without the improvements that only come from ruined samples.

        In each prompt where this artefact has become rarer and `ruined` samples more frequent, this artefact is counted
        in neither model.
        """
        is_hidden = (self._rise_by_prompt < 0) & (ruined._rise_by_prompt > 0)
        base = self.base & ~is_hidden[self.base_prompt_indices]
        student = self.student & ~is_hidden[self.student_prompt_indices]
        return replace(self, base=base, student=student)

    @property
    def rise(self) -> float:
        """The share of the student's samples that have the artefact, minus the base's share."""
        return float(self.student.mean() - self.base.mean())

    @property
    def worse_prompt_count(self) -> int:
        """How many prompts have the artefact in a larger share of the student's samples than of the base's."""
        return self._count_as_evidence(self._rise_by_prompt > 0)

    @property
    def better_prompt_count(self) -> int:
        """How many prompts have the artefact in a smaller share of the student's samples than of the base's."""
        return self._count_as_evidence(self._rise_by_prompt < 0)

    @property
    def p(self) -> float:
        """The one-sided p-value of a sign test over prompts, which is small if the artefact has risen."""
        return sign_test(self.worse_prompt_count, self.better_prompt_count)

    @cached_property
    def _rise_by_prompt(self) -> np.ndarray:
        """The `rise` within each prompt (prompts,)."""
        base_shares = _share_by_prompt(self.base, self.base_prompt_indices)
        student_shares = _share_by_prompt(self.student, self.student_prompt_indices)
        return student_shares - base_shares

    def _count_as_evidence(self, prompt_mask: np.ndarray) -> int:
        """Return how many independent pieces of evidence the marked prompts are: one each, or half if `in_twos`."""
        return math.ceil(prompt_mask.sum() / 2) if self.in_twos else int(prompt_mask.sum())


def _share_by_prompt(has_artefact: np.ndarray, prompt_indices: np.ndarray) -> np.ndarray:
    return np.bincount(prompt_indices, has_artefact) / np.bincount(prompt_indices)
