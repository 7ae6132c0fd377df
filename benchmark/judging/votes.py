"""A blind vote between the base and the student: chooses the pairs of samples, and counts people's votes on them.

1. `blind_pairs` chooses a pair for each prompt, for the voting page. Each file is named after its hash, so a voter
   cannot tell which model made it.
2. The page saves each person's answers as a JSON file, a ballot. `read_ballots` reads these files.
3. `count_votes` builds the same pairs again to trace each vote back to its model, and returns the student's share of
   the votes with a confidence interval, as in "the student gets 62 % (54 to 70) of 240 votes by 8 people".

Votes are only reported, and do not affect the verdict.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Literal

import numpy as np
from scipy import special

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import sha256
from pdmd.io.files import parse_json
from pdmd.io.strict import Range, read
from pdmd.media import Size, path_inside

from ..samples.frame_format import size_of
from ..stats import LEVEL, Interval, _wilson_arms
from .align.aligned_results import AlignedResults

QUESTION = "Which one do you prefer?"
SCORE_OF_LEFT = {"left": 1.0, "same": 0.5, "right": 0.0}  # what each answer gives to the left sample
MAX_VOTERS = 1000  # if more people would have to vote, hardly anybody sees a difference


# Choosing the pairs


def blind_pairs(results: AlignedResults) -> list[BlindPair]:
    """Return a pair for each prompt: its first seed for which the two models' files differ.

    Raises UserError if no files differ, or if a file is gone.
    """
    pairs: dict[str, BlindPair] = {}
    for base_row, student_row in zip(results.base_samples.rows, results.base_samples.partners, strict=True):
        if base_row["id"] in pairs:
            continue
        base_file = path_inside(results.base.home, base_row["file"])
        student_file = path_inside(results.student.home, student_row["file"])
        base, student = _anonymous_name(base_file), _anonymous_name(student_file)
        if base != student:
            pairs[base_row["id"]] = BlindPair(
                id=base_row["id"],
                prompt=base_row["prompt"] or student_row["prompt"],
                base=base,
                student=student,
                files={base: base_file, student: student_file},
                moving=base_row["frames"] != "1" or student_row["frames"] != "1",
                size=size_of(base_row),
            )
    if not pairs:
        reason = "both sides hold the same files" if results.base_samples.rows else "no two samples can be compared"
        raise UserError(f"people cannot vote: {reason}")
    return list(pairs.values())


@dataclass(frozen=True)
class BlindPair:
    """A sample of the base and a sample of the student for one prompt.

    id, prompt     the prompt's id and its text
    base, student  the anonymous names of the two samples
    files          the path of each sample, by its anonymous name
    moving         whether either sample is a clip
    size           the size at which both were measured, and at which they are shown
    """

    id: str
    prompt: str
    base: str
    student: str
    files: Mapping[str, Path]
    moving: bool
    size: Size


def _anonymous_name(path: Path) -> str:
    try:
        return sha256(path)[:16]
    except OSError as error:
        raise UserError(f"voting needs the original files, but {path} cannot be read: {error.strerror}") from error


# Reading and counting the votes


@dataclass(frozen=True)
class Vote:
    """The anonymous names of the two samples on the screen, and which of them was preferred."""

    left: str
    right: str
    choice: Literal["left", "same", "right"]


@dataclass(frozen=True)
class Ballot:
    """What one person answered, in chronological order: a later vote on a pair replaces an earlier one."""

    pdmd_votes: Annotated[int, Range(1, 1)]  # the version of the file
    question: str
    session: str  # the id that the page gives to one person
    votes: tuple[Vote, ...]


@dataclass(frozen=True)
class Ballots:
    """One ballot for each person's session, by its file. `left_out` has a line for each file that does not count."""

    by_file: Mapping[Path, Ballot]
    left_out: tuple[str, ...]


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


def read_ballots(paths: Sequence[Path]) -> Ballots:
    """Read the ballots in these files, and in the JSON files of these folders.

    If a person saved several files, the one with the most votes counts. Raises UserError if a path does not exist, or
    if no file is a ballot.
    """
    by_session: dict[str, tuple[Path, Ballot]] = {}
    left_out = []
    for path in _ballot_files(paths):
        try:
            ballot = read(Ballot, parse_json(path.read_bytes()), "not votes")
        except (UserError, ValueError, OSError) as error:
            left_out.append(f"{path.name} is left out: {first_line(error)}")
            continue
        if ballot.session in by_session:
            other_path, other = by_session[ballot.session]
            left_out.append(f"{path.name} and {other_path.name} are of one person: the one with more answers counts")
            if len(ballot.votes) < len(other.votes):
                continue
        by_session[ballot.session] = path, ballot
    if not by_session:
        why = f" ({left_out[0]})" if left_out else ""
        raise UserError(f"--votes {paths[0]}: there are no votes{why}; the page saves them as votes-*.json")
    return Ballots(dict(by_session.values()), tuple(left_out))


def _ballot_files(paths: Sequence[Path]) -> list[Path]:
    """Return the absolute paths of these files and of the JSON files in these folders, each once."""
    files = []
    for path in paths:
        if not path.exists():
            raise UserError(f"--votes {path}: there is no such file or folder")
        files += sorted(path.glob("*.json")) if path.is_dir() else [path]
    return list(dict.fromkeys(file.absolute() for file in files))


def count_votes(ballots: Ballots, results: AlignedResults) -> tuple[tuple[Preference, ...], tuple[str, ...]]:
    """Return how people answered each question, and lines about the files and votes that were left out.

    Raises UserError if no vote is on the samples of these results.
    """
    # A pair is known by the anonymous names of its two samples, whichever was on the left.
    pair_by_names = {frozenset(pair.files): pair for pair in blind_pairs(results)}
    left_out = list(ballots.left_out)
    answers: dict[str, list[tuple[str, str, float]]] = {}  # by question: prompt, person, score of the student
    for path, ballot in ballots.by_file.items():
        last_votes = {frozenset((vote.left, vote.right)): vote for vote in ballot.votes}
        if unknown := last_votes.keys() - pair_by_names.keys():
            left_out.append(f"{path.name}: {len(unknown)} of {len(last_votes)} votes are on other clips")
        for names, vote in last_votes.items():
            if pair := pair_by_names.get(names):
                score = SCORE_OF_LEFT[vote.choice] if vote.left == pair.student else 1 - SCORE_OF_LEFT[vote.choice]
                answers.setdefault(ballot.question, []).append((pair.id, ballot.session, score))
    if not answers:
        raise UserError("; ".join(["--votes: none of the votes is for the clips in these two folders", *left_out[-1:]]))
    preferences = []
    for question, votes in answers.items():
        prompts, people, scores = zip(*votes, strict=True)
        preferences.append(preference(question, prompts, people, scores))
    return tuple(preferences), tuple(left_out)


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
    ties = int((scores == SCORE_OF_LEFT["same"]).sum())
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
