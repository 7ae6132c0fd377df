"""The statuses, and the verdict and exit code that follow from a comparison's checks.

All three kinds of comparison derive from `CheckedResult`: prompt by prompt, of unpaired sets, and of samples from the
same seed.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from ..metrics.table import title
from ..samples.manifest import MAX_DAMAGED_SHARE
from ..stats import ROUNDING

#: The statuses. They are plain strings, because users' scripts print and store them.
FAILED, UNDECIDED, PASSED, NOT_MEASURED = "failed", "undecided", "passed", "not measured"
WORST_FIRST = FAILED, UNDECIDED, PASSED


def worst(statuses: Iterable[str]) -> str:
    """Return the worst of these statuses. NOT_MEASURED is ignored, and if nothing was measured, return UNDECIDED."""
    present = set(statuses)
    return next((status for status in WORST_FIRST if status in present), UNDECIDED)


def is_worse(status: str, than: str) -> bool:
    return WORST_FIRST.index(status) < WORST_FIRST.index(than)


def tolerated_samples(total: int) -> float:
    """Return how many of `total` samples may be odd without ruling out a pass."""
    return MAX_DAMAGED_SHARE * total + ROUNDING


def exit_code(verdicts: Iterable[str], allow_undecided: bool = False, report_only: bool = False) -> int:
    """Return 0 if every verdict is a pass, or if the user has waived the others, and otherwise 1."""
    green = (PASSED, UNDECIDED) if allow_undecided else (PASSED,)
    return 0 if report_only or all(verdict in green for verdict in verdicts) else 1


def word(status: str) -> str:
    """Return a status as it is shown to people, with a failure in capitals."""
    return "FAILED" if status == FAILED else status


@dataclass(frozen=True)
class Statement:
    """Something that a comparison says about one metric, fault or pair of samples.

    status   one of the statuses above; empty for something that is only reported
    text     the finding in words, with further `details` for JUnit XML; both are only shown, never parsed
    decides  False if the status does not count for the verdict
    """

    name: str
    status: str
    text: str
    details: str = ""
    decides: bool = True

    def __str__(self) -> str:
        return self.line(self.title)

    @property
    def title(self) -> str:
        return title(self.name)

    def line(self, heading: str) -> str:
        """Return the statement as "heading: text: status"."""
        line = f"{heading}: {self.text}"
        return f"{line}: {word(self.status)}" if self.status else line

    @property
    def blocks_pass(self) -> bool:
        """Whether it keeps the verdict from being "passed"."""
        return self.decides and self.status in (FAILED, UNDECIDED)


@dataclass(frozen=True)
class Caveat:
    """Something that a verdict does not cover.

    claim  words that can follow "passed, but"
    cause  the reason, or what to do about it
    """

    claim: str
    cause: str

    def __str__(self) -> str:
        return f"{self.claim} ({self.cause})"


@dataclass(frozen=True, repr=False, kw_only=True)
class CheckedResult[AnyCheck: Statement]:
    """A comparison of any kind. Its `checks` decide the verdict, whereas its `caveats` and `notes` do not."""

    checks: Sequence[AnyCheck] = ()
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
    def failed_checks(self) -> list[AnyCheck]:
        return [check for check in self.checks if check.decides and check.status == FAILED]

    @property
    def failed(self) -> list[str]:
        """The names of the gates, counts or pairs that failed."""
        return list(dict.fromkeys(check.name for check in self.failed_checks))

    def __bool__(self) -> bool:
        return self.passed
