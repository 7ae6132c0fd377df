"""Every rule of a comparison returns checks, and only checks decide. The verdict and the exit code are computed here,
for comparisons of prompts, of sets and of samples from the same seed."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from pdmd.errors import warn

from ..artefacts.faults import Fault
from ..metrics.table import title

T = TypeVar("T")
#: The statuses. They are plain strings, because programs print and store them.
FAILED, UNDECIDED, PASSED, NOT_MEASURED = "failed", "undecided", "passed", "not measured"
WORST_FIRST = FAILED, UNDECIDED, PASSED


def worst(statuses: Iterable[str]) -> str:
    """The verdict of these statuses. If nothing was measured, it is undecided."""
    present = set(statuses)
    for status in WORST_FIRST:
        if status in present:
            return status
    return UNDECIDED


def word(status: str) -> str:
    """A status as people read it."""
    return "FAILED" if status == FAILED else status


@dataclass(frozen=True)
class Check:
    """What one rule found.

    name         that of a gate, a count or a pair
    status       empty for a finding that nothing judges
    text         the finding in words, with further `details` for JUnit XML; no code reads either
    decides      False if the status does not count for the verdict, as that of an undecided secondary gate
    fault        what was counted, or what is wrong with a pair
    evidence     the rule's numbers: an Outcome, an ArtefactCount or a CheckedPair
    would_fail   it passes only because the user's gates allow its fault
    is_repeat    another check has a better name for the same fault, so people only read that one
    since_first  it compares the student with the first baseline
    """

    name: str
    status: str
    text: str
    details: str = ""
    decides: bool = True
    fault: Fault | None = None
    evidence: object = None
    would_fail: bool = False
    is_repeat: bool = False
    since_first: bool = False

    def __str__(self) -> str:
        return self.under(title(self.name))

    def under(self, name: str) -> str:
        """The check as one line that starts with this name."""
        line = f"{name}: {self.text}"
        return f"{line}: {word(self.status)}" if self.status else line

    @property
    def holds_up(self) -> bool:
        """Whether the check keeps the verdict from being "passed"."""
        return self.decides and self.status in (FAILED, UNDECIDED)

    def allowed(self) -> Check:
        """The check once the user has allowed its fault."""
        return replace(self, status=PASSED, would_fail=self.would_fail or self.status == FAILED)


@dataclass(frozen=True, repr=False, kw_only=True)
class CheckedResult:
    """What all comparisons share. The `caveats` say what the verdict does not cover; neither they nor the `notes`
    change it."""

    checks: Sequence[Check] = ()
    caveats: Sequence[str] = ()
    notes: Sequence[str] = ()

    @property
    def verdict(self) -> str:
        """One of "passed", "undecided" and "failed"."""
        return worst(check.status for check in self.checks if check.decides)

    @property
    def passed(self) -> bool:
        return self.verdict == PASSED

    @property
    def failed_checks(self) -> list[Check]:
        return [check for check in self.checks if check.decides and check.status == FAILED]

    @property
    def failed(self) -> list[str]:
        """The names of the gates, counts or pairs that failed."""
        return list(dict.fromkeys(check.name for check in self.failed_checks))

    def exit_code(self, fail_if_undecided: bool = False) -> int:
        if self.verdict == FAILED or (fail_if_undecided and self.verdict == UNDECIDED):
            return 1
        return 0

    def with_evidence(self, kind: type[T]) -> list[tuple[Check, T]]:
        """The checks against the base whose evidence is of this kind, each with its evidence."""
        current = [check for check in self.checks if not check.since_first]
        return [(check, check.evidence) for check in current if isinstance(check.evidence, kind)]

    def __bool__(self) -> bool:
        """Programs may rely on every comparison being true, so a failed comparison only warns, even if warnings are
        errors."""
        if self.verdict == FAILED:
            message = "this comparison failed, but every comparison is true; test its .passed or .failed"
            try:
                warnings.warn(message, stacklevel=2)
            except UserWarning:
                warn(message)
        return True
