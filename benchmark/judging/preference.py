"""The student's share of people's votes, with its confidence interval and the number of votes that would decide."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from scipy import special

from ..stats import LEVEL, Interval, _wilson_arms

QUESTION = "Which one do you prefer?"
TIE = 0.5  # what a vote for "no difference" gives to each side
MAX_VOTERS = 1000  # if more people would have to vote, hardly anybody sees a difference


def preference(question: str, prompts: Sequence[str], people: Sequence[str], votes: Sequence[float]) -> Preference:
    """Return the student's share of the votes on one question, with its interval.

    The three sequences have an entry for each vote: its prompt, its voter, and what it gives to the student (0, 0.5 or
    1).

    Votes on one prompt tend to agree, and so do the votes of one person. So 240 votes may say only as much as 100
    independent votes. The interval is computed for that "effective" number:

    1. Estimate the share's variance with both correlations (Cameron, Gelbach and Miller 2011, J. Business & Economic
       Statistics 29:238).
    2. Find the number of independent votes with this variance (Korn and Graubard 1998, Survey Methodology 24:193).
    3. Compute Wilson's interval of a proportion for that number of votes.
    """
    scores = np.array(votes)
    n_votes, n_voters, n_prompts = len(scores), len(set(people)), len(set(prompts))
    share = float(scores.mean())
    ties = int((scores == TIE).sum())
    if min(n_voters, n_prompts) <= 1:
        return Preference(question, share, None, n_votes, ties, n_voters, n_prompts, more=None)

    # 1. The variance, if the votes agree within a prompt, within a person, or not at all.
    by_prompt = _variance(scores, prompts)
    by_person = _variance(scores, people)
    if_independent = _variance(scores, range(n_votes))
    # The first two both contain the third, so it is subtracted once. By chance the result may be too small, or even
    # negative, so it is raised to at least each of the two.
    variance = max(by_prompt + by_person - if_independent, by_prompt, by_person)

    # 2. and 3. `below` and `above` are how far the interval reaches from the share.
    effective_votes = int(_effective_votes(share, variance, n_votes))
    below, above = _wilson_arms(share, effective_votes, float(_t_quantile(n_voters, n_prompts)))
    interval = Interval(share - below, share + above, LEVEL, "Wilson, votes clustered by prompt and by person")

    prompt_variance = max(by_prompt - if_independent, 0)
    more = _further_votes_needed(share, variance, prompt_variance, n_votes, n_voters, n_prompts)
    return Preference(question, share, interval, n_votes, ties, n_voters, n_prompts, more)


@dataclass(frozen=True)
class Preference:
    """How people answered one question.

    share     the student's share of the votes; a vote for "no difference" gives half to each side
    interval  the confidence interval of the share; None if a single person voted, or if all votes are on one prompt
    ties      how many of the `votes` are for "no difference"
    more      about how many more votes would decide the question, so that the interval excludes 50 %; 0 if it is
              decided, and None if there is no interval or even MAX_VOTERS people would be too few
    """

    question: str
    share: float
    interval: Interval | None
    votes: int
    ties: int
    people: int
    prompts: int
    more: int | None

    @property
    def name(self) -> str:
        return "people prefer" if self.question == QUESTION else self.question

    def __str__(self) -> str:
        """Return the answer that follows "people prefer:", such as "the student; the student gets 62 % ..."."""
        share = f"the student gets {100 * self.share:.0f} %"
        votes = f"{self.votes} vote{'s' if self.votes > 1 else ''}"
        if self.interval is None:
            return f"unknown; {share} of {votes}, but by one person or on one prompt: ask more people"
        low, high = self.interval.low, self.interval.high
        outcome = f"{share} ({100 * low:.0f} to {100 * high:.0f}) of {votes} by {self.people} people"
        if low > 0.5:
            return f"the student; {outcome}"
        if high < 0.5:
            return f"the base; {outcome}"
        advice = f"about {self.more} more votes would decide" if self.more else "add prompts to decide"
        return f"neither clearly; {outcome}; {advice}"


def _further_votes_needed(
    share: float, variance: float, prompt_variance: float, n_votes: int, n_voters: int, n_prompts: int
) -> int | None:
    """Return about how many more votes would make the interval exclude one half, or None if MAX_VOTERS are too few.

    It tries every number of voters, and assumes that the share stays as it is. More voters make the `variance` smaller,
    but not `prompt_variance`, the part of it that comes from the choice of prompts.
    """
    voter_counts = np.arange(n_voters, max(MAX_VOTERS, n_voters) + 1)
    variances = prompt_variance + (variance - prompt_variance) * n_voters / voter_counts
    effective_votes = _effective_votes(share, variances, n_votes * voter_counts / n_voters)
    # Wilson's interval excludes one half if |share - 0.5| exceeds t times the standard error, 0.5 / sqrt(votes).
    is_decided = abs(share - 0.5) * np.sqrt(effective_votes) > _t_quantile(voter_counts, n_prompts) / 2
    if not is_decided.any():
        return None
    further_voters = voter_counts[is_decided.argmax()] - n_voters
    return int(float(f"{further_voters * n_votes / n_voters:.2g}"))  # two significant digits


def _t_quantile(n_voters: int | np.ndarray, n_prompts: int) -> np.ndarray:
    """Return Student's t for an interval at LEVEL. The smaller of the two numbers sets the degrees of freedom."""
    return special.stdtrit(np.minimum(n_voters, n_prompts) - 1, (1 + LEVEL) / 2)


def _variance(scores: np.ndarray, groups: Sequence[str] | range) -> float:
    """Return the variance of the mean of `scores` (n,), if the scores within a group depend on each other.

    `groups` names the group of each score, and must have at least two different groups. This is the cluster-robust
    estimate: the deviations from the mean are summed within each group before they are squared.
    """
    _, group_numbers = np.unique(groups, return_inverse=True)
    sums = np.bincount(group_numbers, scores - scores.mean())
    return float(len(sums) / (len(sums) - 1) * (sums**2).sum() / len(scores) ** 2)


def _effective_votes(share: float, variance: float | np.ndarray, n: float | np.ndarray) -> float | np.ndarray:
    """Return the number of independent votes, at most `n`, whose share would have this variance.

    The share of k independent votes has the variance share * (1 - share) / k, which is solved for k.
    """
    variance_of_one_vote = share * (1 - share)
    if not variance_of_one_vote:  # all votes are for the same side
        return np.floor(n)
    return np.floor(variance_of_one_vote / np.maximum(variance, variance_of_one_vote / n))
