"""A blind vote between the base and the student: chooses the pairs of samples, and counts people's votes on them.

1. `blind_pairs` chooses a pair for each prompt, for the voting page. Each file is named after its hash, so a voter
   cannot tell which model made it.
2. The page saves each person's answers as a JSON file, a ballot. `read_ballots` reads these files.
3. `count_votes` builds the same pairs again to trace each vote back to its model, and returns the student's share of
   the votes (preference.py), as in "the student gets 62 % (54 to 70) of 240 votes by 8 people".

Votes are only reported, and do not affect the verdict.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Literal

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import sha256
from pdmd.io.files import parse_json
from pdmd.io.strict import Range, read
from pdmd.media import Size, path_inside

from ..samples.frame_format import size_of
from .align.aligned_results import AlignedResults
from .preference import TIE, Preference, preference

SCORE_OF_LEFT = {"left": 1.0, "same": TIE, "right": 0.0}  # what each answer gives to the left sample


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


def read_ballots(paths: Sequence[Path]) -> Ballots:
    """Read the ballots in these files, and in the JSON files of these folders.

    If a person saved several files, the one with the most votes counts. Raises UserError if a path does not exist, or
    if no file is a ballot.
    """
    files = []
    for path in paths:
        if not path.exists():
            raise UserError(f"--votes {path}: there is no such file or folder")
        files += sorted(path.glob("*.json")) if path.is_dir() else [path]

    by_session: dict[str, tuple[Path, Ballot]] = {}
    left_out = []
    for path in dict.fromkeys(file.absolute() for file in files):  # each file once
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
