"""Two results whose samples belong together: which of them can be compared, and whether they are the same."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from operator import itemgetter
from typing import TypeVar

from ...faults import Row, Samples
from ...media.frame_format import format_of
from ...media.manifest import grouped
from ...media.table import JointTable, without_common_seed
from ...results.saved import HEAD, Key, SavedResult, key_of

T = TypeVar("T")


@dataclass(frozen=True)
class AlignedResults:
    """A base and a student in which samples that belong together have the same id, and seeds that can be
    compared. `pairs` says how they were found."""

    base: SavedResult
    student: SavedResult
    pairs: JointTable

    @cached_property
    def other_noise(self) -> frozenset[str]:
        """The prompts whose seeds differ by intent. For all others, the seeds that both results have count."""
        return frozenset(without_common_seed(self.base.samples, self.student.samples))

    @cached_property
    def rows(self) -> tuple[dict[Key, Row], dict[Key, Row]]:
        """The rows of the base and of the student, by sample."""
        base, student = ({key_of(row): row for row in side.items} for side in (self.base, self.student))
        return base, student

    def in_both(self, base: Mapping[Key, T], student: Mapping[Key, T]) -> tuple[dict[Key, T], dict[Key, T]]:
        """What belongs to samples of both results. Where the noise differs, all samples count."""
        shared = base.keys() & student.keys()
        a, b = ({k: x for k, x in side.items() if k in shared or k[0] in self.other_noise} for side in (base, student))
        return a, b

    @property
    def seeds_alone(self) -> list[str]:
        """How many samples of prompts on both sides have a seed that the other result lacks, in words."""
        shared = self.base.by_prompt.keys() & self.student.by_prompt.keys()
        sides = zip(("base", "student"), self.rows, self.in_both(*self.rows), strict=True)
        counts = [(which, sum(key[0] in shared for key in side.keys() - both.keys())) for which, side, both in sides]
        return [f"{count} samples of the {which}" for which, count in counts if count]

    @cached_property
    def readable(self) -> tuple[Mapping[str, list[Row]], Mapping[str, list[Row]]]:
        """The samples of the base and of the student, by prompt id, that both have and that can be read in both."""
        read = [{key: row for key, row in side.items() if row["frames"] != "0"} for side in self.rows]
        base, student = (grouped(side.values(), itemgetter("id")) for side in self.in_both(*read))
        return base, student

    @cached_property
    def other_format(self) -> Mapping[str, str]:
        """The prompts whose samples differ in size or frame rate, and how."""
        base, student = self.readable
        formats = {key: (format_of(base[key][0]), format_of(student[key][0])) for key in base if key in student}
        return {
            key: f"{key} is {a} in the base, {b} in the student"
            for key, (a, b) in formats.items()
            if a and b and not a.fits(b)
        }

    @cached_property
    def samples(self) -> tuple[Samples, Samples]:
        """The samples of the base and of the student that can be compared: readable in both, and of the same format."""
        base, student = self.readable
        ids = [key for key in base if key in student and key not in self.other_format]
        return _with_partners(ids, base, student), _with_partners(ids, student, base)

    @property
    def copies(self) -> list[str]:
        """The student's files that have the same bytes as their partners in the base."""
        base, student = self.rows
        checksums = {key: row["sha256"] for key, row in base.items() if row.get("sha256")}
        return [row["file"] for key, row in student.items() if key in checksums and row.get("sha256") == checksums[key]]

    @cached_property
    def same_files(self) -> bool:
        """Whether both results are of the same files: by the checksums that they keep, or, if an older result has none,
        by all values that both have."""
        base, student = self.rows
        rows = [*base.values(), *student.values()]
        if not base or base.keys() != student.keys():
            return False
        if all(row.get("sha256") for row in rows):
            return all(base[key]["sha256"] == student[key]["sha256"] for key in base)
        columns = rows[0].keys() & rows[-1].keys() - {*HEAD, "why", "sha256", "problems"}
        same = all(base[key][name] == student[key][name] for key in base for name in columns)
        return same and self.base.prompts == self.student.prompts


def _with_partners(ids: Sequence[str], samples: Mapping[str, list[Row]], others: Mapping[str, list[Row]]) -> Samples:
    """The partner has the same seed, or is the prompt's first sample."""
    rows = [row for key in ids for row in samples[key]]
    by_seed = {(row["id"], row["seed"]): row for key in ids for row in others[key]}
    return Samples(rows, [by_seed.get((row["id"], row["seed"]), others[row["id"]][0]) for row in rows])
