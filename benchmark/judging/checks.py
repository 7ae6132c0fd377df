"""What a comparison finds: checks, caveats, and the verdict and exit code that follow from the checks.

A `Check` is the finding of one rule, such as "optical flow has fallen by 40 %: failed". The verdict is the worst status
among the checks. A `Caveat` names something that the verdict does not cover, and never changes the verdict.

All three kinds of comparison (prompt by prompt, of unpaired sets, and of samples from the same seed) derive from
`CheckedResult`.
"""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from ..artefacts.faults import Fault
from ..metrics.table import title

T = TypeVar("T")
#: The statuses. They are plain strings, because users' scripts print and store them.
FAILED, UNDECIDED, PASSED, NOT_MEASURED = "failed", "undecided", "passed", "not measured"
WORST_FIRST = FAILED, UNDECIDED, PASSED


def worst(statuses: Iterable[str]) -> str:
    """Return the worst of these statuses. NOT_MEASURED is ignored, and if nothing was measured, return UNDECIDED."""
    present = set(statuses)
    for status in WORST_FIRST:
        if status in present:
            return status
    return UNDECIDED


def word(status: str) -> str:
    """Return a status as it is shown to people, with a failure in capitals."""
    return "FAILED" if status == FAILED else status


@dataclass(frozen=True)
class Check:
    """What one rule found.

    name         the name of the gate's metric, of the counted fault, or of the pair of samples
    status       one of the statuses above; empty for a finding that nothing judges
    text         the finding in words, with further `details` for JUnit XML; both are only shown, never parsed
    decides      False if the status does not count for the verdict, as for an undecided gate on a secondary metric
    fault        what was counted, or what is wrong with a pair
    evidence     the rule's numbers: an Outcome, an ArtefactCount or a CheckedPair
    would_fail   True if the check passes only because the user's gates allow its fault
    is_repeat    True if another check has a better name for the same fault, so that people are only shown the other
    since_first  True if it compares the student with the first baseline, and not with the base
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
        """Return the check as one line that starts with `name`, in the form "name: text: status"."""
        line = f"{name}: {self.text}"
        return f"{line}: {word(self.status)}" if self.status else line

    @property
    def blocks_pass(self) -> bool:
        """Whether the check keeps the verdict from being "passed"."""
        return self.decides and self.status in (FAILED, UNDECIDED)

    def allowed(self) -> Check:
        """Return the check as passed, because the user allows its fault. `would_fail` remembers a failure."""
        return replace(self, status=PASSED, would_fail=self.would_fail or self.status == FAILED)


@dataclass(frozen=True)
class Caveat:
    """Something that a verdict does not cover.

    claim    words that can follow "passed, but"
    cause    the reason, or what to do about it
    share    for a caveat about missing frames or prompts, their share of all frames or prompts; otherwise 0
    command  the command that the user probably meant. It comes last, so that it can be copied
    """

    claim: str
    cause: str
    share: float = 0.0
    command: str = ""

    def __str__(self) -> str:
        text = f"{self.claim} ({self.cause})"
        return f"{text}; you probably meant: {self.command}" if self.command else text


@dataclass(frozen=True, repr=False, kw_only=True)
class CheckedResult:
    """The base class of all comparisons, which derives the verdict from the `checks`.

    The `caveats` say what the verdict does not cover. Neither they nor the `notes` change the verdict.
    """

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
        """Return each check whose evidence is of this type, with that evidence. Checks against the first baseline are
        left out."""
        current = [check for check in self.checks if not check.since_first]
        return [(check, check.evidence) for check in current if isinstance(check.evidence, kind)]

    def __bool__(self) -> bool:
        """Return True, because users' existing code may rely on every comparison being true.

        `if comparison:` is probably a mistake, so a failed comparison warns. That raises if warnings are errors.
        """
        if self.verdict == FAILED:
            message = "this comparison failed, but every comparison is true; test its .passed or .failed"
            warnings.warn(message, stacklevel=2)
        return True
