"""Says of every sample whether it is judged, and if not, why.

The ledger has an entry for each sample that the verdict is about, with its partner. An entry has at most one cause.
Metrics, counts and reports all ask the ledger for their pairs, so they leave out the same ones and quote one total.
../unjudged_samples.py holds that total against its limit.

    ledger = ledger_of(base, student, other_seeds=(), changed_where={})
    ledger.rows()                    # the samples of both sides whose artefacts are counted
    ledger.rows("optical_flow_dis")  # those that this metric compares
    ledger.gaps                      # the entries that have a cause

Seeds beyond the base's usual number for a prompt are not in the ledger, since ../further_seeds.py judges them.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from itertools import zip_longest
from statistics import multimode

from ...artefacts.detectors import ItemRow, Samples, blank, newly_pure_noise
from ...metrics.table import FLOW, name_by_dis, parse_name
from ...results.saved import Key, SavedResult, key_of
from ...samples.frame_format import format_of, is_readable
from ...samples.manifest import grouped
from .grain import rare_grain
from .prompt_lists import have_other_lists


class Cause(Enum):
    """Why a sample was not judged. `label` names the cause in lists, and `words` follow "3 of 50 clips"."""

    # No metric and no count uses such a pair.
    NOT_LISTED = "in only one list of prompts", "are of prompts that only one side lists"
    NO_PARTNER = "without a partner", "have no partner in the base"
    BASE_UNREADABLE = "unreadable in the base", "cannot be read in the base"
    ABSENT = "missing", "are missing"
    UNREADABLE = "unreadable", "cannot be read"
    OTHER_FORMAT = "of another size or frame rate", "have another size or frame rate"
    BOTH_BLANK = "blank on both sides", "are blank on both sides"
    BASE_RUINED = "ruined in the base", "are noise or blank in the base"
    # These are faults of the sample too, so the counts of artefacts still see them.
    BLACK = "black", "are black"  # as a safety checker leaves an image, which would look diverse and blurred
    GRAIN = "too grainy", "have grain that hides their motion"
    SHORT = "too short", "lack frames"
    # Only the entry's `metric` has not judged these.
    OTHER_VERSION = "measured in another way", "have black bars, which the older result has measured too"
    NO_VALUE = "without a value", "have no value"
    NO_OWN_VALUE = "without a value in the student", "have no value, unlike their partners"

    def __init__(self, label: str, words: str) -> None:
        self.label, self.words = label, words


@dataclass(frozen=True)
class Entry:
    """A sample of the `base` and its partner in the `student`, as rows of items.csv. Either may be lacking.

    cause   why the pair was not judged; None if it was
    metric  the metric that has not judged it, if the cause concerns only one
    share   how much of the sample was not judged. It is below 1 for a clip that lacks only some frames
    """

    base: ItemRow | None
    student: ItemRow | None
    cause: Cause | None = None
    metric: str = ""
    share: float = 1.0

    @property
    def row(self) -> ItemRow:
        """The sample that a message names: the base's if the cause lies there or the student has none."""
        is_in_base = self.cause in (Cause.BASE_UNREADABLE, Cause.BASE_RUINED)
        row = self.base if is_in_base else self.student or self.base
        assert row
        return row

    @property
    def prompt(self) -> str:
        return self.row["id"]

    @property
    def base_file(self) -> str:
        return self.base["file"] if self.base else ""

    @property
    def student_file(self) -> str:
        return self.student["file"] if self.student else ""

    def is_used_by(self, metric: str) -> bool:
        """Return whether a built-in metric uses the pair. The metric "" stands for counts and users' metrics."""
        match self.cause:
            case None | Cause.SHORT:
                return True
            case Cause.BLACK:
                return not metric
            case Cause.GRAIN:
                return not parse_name(metric).is_by_dis
        return self.metric not in ("", metric)


@dataclass(frozen=True)
class Ledger:
    entries: Sequence[Entry]

    @property
    def gaps(self) -> list[Entry]:
        return [entry for entry in self.entries if entry.cause]

    @property
    def other_formats(self) -> list[Entry]:
        return [entry for entry in self.entries if entry.cause is Cause.OTHER_FORMAT]

    @property
    def listed_prompts(self) -> set[str]:
        """The ids of the prompts that both sides' lists have."""
        return {entry.prompt for entry in self.entries if entry.cause is not Cause.NOT_LISTED}

    def rows(self, metric: str = "") -> tuple[dict[Key, ItemRow], dict[Key, ItemRow]]:
        """Return the base's and the student's samples by key, of the pairs that a metric uses (`is_used_by`)."""
        base, student = {}, {}
        for entry in self.entries:
            if entry.base and entry.student and entry.is_used_by(metric):
                base[key_of(entry.base)] = entry.base
                student[key_of(entry.student)] = entry.student
        return base, student


def ledger_of(
    base: SavedResult, student: SavedResult, other_seeds: Collection[str], changed_where: Mapping[str, str]
) -> Ledger:
    """Return the ledger of two results whose paired samples have the same ids, with the causes that their rows show.

    The prompts in `other_seeds` are paired in the order of their samples. `changed_where` has each metric whose
    versions differ, with the column that marks the samples for which that matters.
    """
    lists_differ = have_other_lists(base.result, student.result)
    entries = []
    for base_row, row in _pairs(base, student, other_seeds):
        entry = Entry(base_row, row)
        is_listed = not lists_differ or _is_in_both_lists(entry.prompt, base, student)
        entries.append(replace(entry, cause=_why_no_pair(base_row, row) if is_listed else Cause.NOT_LISTED))

    # The detectors look at all remaining pairs at once, and each leaves fewer for the next.
    entries = _with_ruined_base(entries)
    black = set(map(key_of, student.black_images))
    is_black = [key_of(row) in black for row in _open_pairs(entries)[1].rows]
    entries = _charged(entries, is_black, Cause.BLACK)
    if base.has(name_by_dis(FLOW)) and student.has(name_by_dis(FLOW)) and not base.result.is_toy_world:
        in_base, in_student = _open_pairs(entries)
        entries = _charged(entries, rare_grain(in_base) | rare_grain(in_student), Cause.GRAIN)
    for metric, column in changed_where.items():
        is_changed = [bool(base_row.get(column) or row.get(column)) for base_row, row in _open_rows(entries)]
        entries = _charged(entries, is_changed, Cause.OTHER_VERSION, metric)
    return Ledger([_with_lacking_frames(entry) for entry in entries])


def _pairs(
    base: SavedResult, student: SavedResult, other_seeds: Collection[str]
) -> Iterator[tuple[ItemRow | None, ItemRow | None]]:
    """Yield each sample that the student should have, and its samples whose partners the base should have."""
    base_rows = grouped(base.built_in_rows, lambda row: row["id"])
    student_rows = grouped(student.built_in_rows, lambda row: row["id"])
    # Where pdmd's own rounds have sampled the student, they have decided how many seeds it gets.
    seed_count = len(student.result.made.suite.seeds) if student.result.round else None
    usual_count = max(multimode(len(rows[:seed_count]) for rows in base_rows.values()), default=0)
    for prompt, of_prompt in base_rows.items():
        # A stored base may list a file that is no sample, such as a grid, which the student has rightly left out.
        expected = [row for row in of_prompt[:seed_count] if row["file"] not in student.not_samples]
        rows = student_rows.pop(prompt, [])
        if expected and prompt in other_seeds:
            for base_row, row in zip_longest(expected, rows):
                yield base_row or expected[0], row
        else:
            by_seed = {row["seed"]: row for row in rows}
            for base_row in expected:
                yield base_row, by_seed.pop(base_row["seed"], None)
            lacking_count = max(0, usual_count - len(of_prompt))
            for row in list(by_seed.values())[:lacking_count]:
                yield None, row
    for rows in student_rows.values():
        for row in rows:
            yield None, row


def _is_in_both_lists(prompt: str, base: SavedResult, student: SavedResult) -> bool:
    base_rows, student_rows = base.by_prompt.get(prompt), student.by_prompt.get(prompt)
    return bool(base_rows and student_rows and base_rows[0]["prompt"] == student_rows[0]["prompt"])


def _why_no_pair(base: ItemRow | None, student: ItemRow | None) -> Cause | None:
    """Return why two samples cannot be compared at all, or None if they can."""
    if base is None:
        return Cause.NO_PARTNER
    if not is_readable(base):
        return Cause.BASE_UNREADABLE
    if student is None:
        return Cause.ABSENT
    if not is_readable(student):
        return Cause.UNREADABLE
    base_format, student_format = format_of(base), format_of(student)
    if base_format and student_format and not base_format.fits(student_format):
        return Cause.OTHER_FORMAT
    return None


def _with_ruined_base(entries: list[Entry]) -> list[Entry]:
    """Charge the pairs whose base is noise or blank, and so is no reference."""
    base, student = _open_pairs(entries)
    if not (base.has("look") and student.has("look")):  # the column with the thumbnails, which the detectors need
        return entries
    are_both_blank = blank(base) & blank(student)
    is_ruined = blank(base) | newly_pure_noise(base)
    return _charged(_charged(entries, are_both_blank, Cause.BOTH_BLANK), is_ruined[~are_both_blank], Cause.BASE_RUINED)


def _with_lacking_frames(entry: Entry) -> Entry:
    """Charge the share of a clip that the student lacks, since those may be the frames in which it falls apart."""
    if entry.cause or not (entry.base and entry.student):
        return entry
    frames, base_frames = int(entry.student["frames"]), int(entry.base["frames"])
    if frames >= base_frames - 1:  # tools that convert clips often lose one frame
        return entry
    return replace(entry, cause=Cause.SHORT, share=1 - frames / base_frames)


def _open_rows(entries: Sequence[Entry]) -> list[tuple[ItemRow, ItemRow]]:
    """Return the base's and the student's row of each pair that has no cause yet."""
    return [(entry.base, entry.student) for entry in entries if entry.base and entry.student and not entry.cause]


def _open_pairs(entries: Sequence[Entry]) -> tuple[Samples, Samples]:
    """Return the same pairs for the detectors, first as the base sees them, and then as the student does."""
    pairs = _open_rows(entries)
    base = [base_row for base_row, _ in pairs]
    student = [student_row for _, student_row in pairs]
    return Samples(base, student), Samples(student, base)


def _charged(entries: Sequence[Entry], has_cause: Collection[bool], cause: Cause, metric: str = "") -> list[Entry]:
    """Return the entries with a further cause. `has_cause` has an answer for each entry that has no cause yet."""
    answers = iter(has_cause)
    charged = []
    for entry in entries:
        is_hit = entry.cause is None and next(answers)
        charged.append(replace(entry, cause=cause, metric=metric) if is_hit else entry)
    return charged
