"""Holds which samples of the base and of the student have an artefact, and how its count has changed.

For example, 2 of the base's 20 clips flicker, and 7 of the student's. The `rise` is then 0.25. If 6 prompts got worse
and 1 got better, the sign test gives `p` = 0.06.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from ...stats import sign_test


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
        return sign_test(self.worse_prompt_count, self.better_prompt_count, self._chance_of_worse())

    @staticmethod
    def together(counts: Sequence[PairedCounts]) -> PairedCounts:
        """Return the joint count of several artefacts, in which a sample counts if it has any of them.

        An artefact is ignored for a prompt in which both models show it equally often. Otherwise, if a prompt made all
        samples of both models flicker, they would all count already, and the student's new blur would go unnoticed.
        """
        in_base, in_student = [], []
        for paired in counts:
            prompt_differs = paired._rise_by_prompt != 0
            in_base.append(paired.base & prompt_differs[paired.base_prompt_indices])
            in_student.append(paired.student & prompt_differs[paired.student_prompt_indices])
        in_twos = any(paired.in_twos for paired in counts)
        return replace(counts[0], base=np.any(in_base, axis=0), student=np.any(in_student, axis=0), in_twos=in_twos)

    def without_gains_from(self, ruined: PairedCounts) -> PairedCounts:
        """Return these counts without the improvements that only come from ruined samples.

        For example, the base's clip flickers, and the student's is blank, and so cannot flicker. That prompt's flicker
        is then counted in neither model.
        """
        is_hidden = (self._rise_by_prompt < 0) & (ruined._rise_by_prompt > 0)
        base = self.base & ~is_hidden[self.base_prompt_indices]
        student = self.student & ~is_hidden[self.student_prompt_indices]
        return replace(self, base=base, student=student)

    @cached_property
    def _rise_by_prompt(self) -> np.ndarray:
        """The `rise` within each prompt (prompts,)."""
        base_shares = _share_by_prompt(self.base, self.base_prompt_indices)
        student_shares = _share_by_prompt(self.student, self.student_prompt_indices)
        return student_shares - base_shares

    def _chance_of_worse(self) -> float:
        """Return the probability that a prompt which differs is worse, if the two models are equal.

        It is a half if both have equally many seeds. But an artefact in one of five samples is the student's with
        probability 0.8, if four of the five are the student's.
        """
        base_seeds = np.bincount(self.base_prompt_indices).tolist()
        student_seeds = np.bincount(self.student_prompt_indices).tolist()
        differing = np.flatnonzero(self._rise_by_prompt).tolist()
        if not differing or base_seeds == student_seeds:
            return 0.5
        affected_prompts = np.r_[self.base_prompt_indices[self.base], self.student_prompt_indices[self.student]]
        affected = np.bincount(affected_prompts).tolist()  # by prompt, both models' samples that have the artefact
        return float(np.mean([_chance_of_rise(affected[i], base_seeds[i], student_seeds[i]) for i in differing]))

    def _count_as_evidence(self, prompt_mask: np.ndarray) -> int:
        """Return how many independent pieces of evidence the marked prompts are: one each, or half if `in_twos`."""
        return math.ceil(prompt_mask.sum() / 2) if self.in_twos else int(prompt_mask.sum())


def _share_by_prompt(has_artefact: np.ndarray, prompt_indices: np.ndarray) -> np.ndarray:
    return np.bincount(prompt_indices, has_artefact) / np.bincount(prompt_indices)


def _chance_of_rise(affected: int, base_seeds: int, student_seeds: int) -> float:
    """Return the probability that the student has the larger share of artefacts in a prompt, given that the shares
    differ, if the prompt's `affected` samples are drawn at random from all its samples."""
    worse = better = 0
    for in_student in range(affected + 1):
        in_base = affected - in_student
        ways = math.comb(student_seeds, in_student) * math.comb(base_seeds, in_base)
        if in_student * base_seeds > in_base * student_seeds:
            worse += ways
        elif in_student * base_seeds < in_base * student_seeds:
            better += ways
    return worse / (worse + better)
