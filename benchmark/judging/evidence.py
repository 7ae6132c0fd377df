"""What a rule of a comparison returns: a `Check`, whose `evidence` is one record for each kind of rule.

For example, a gate's check has the status "failed", and its evidence is an `Outcome` with the loss and its interval.
The check for flicker has a `Count` instead, such as 5 of 20 clips. `Evidence` at the end lists all kinds.

`Outcome`, `Loss` and `Count` are public, and their fields go into the JSON. Where a field has another key in the JSON,
a property with that key serves users' scripts.
"""

from dataclasses import dataclass, replace
from enum import StrEnum
from operator import attrgetter

from pdmd.errors import listed

from ..artefacts.faults import FAULTS, TITLES, Fault
from ..metrics.table import parse_name
from ..stats import ROUNDING, Interval
from .checks import FAILED, PASSED, Statement

POWER = 0.8  # the probability of detection at which a loss counts as detectable


@dataclass(frozen=True, kw_only=True)
class Check(Statement):
    """What one rule has found. The name is that of the gate's metric, or of the counted fault.

    would_fail   True if the check passes only because the user's gates allow its fault
    is_repeat    True if another check has a better name for the same fault, so that people are only shown the other
    since_first  True if it compares the student with the first baseline, and not with the base
    """

    evidence: Evidence
    would_fail: bool = False
    is_repeat: bool = False
    since_first: bool = False

    @property
    def outcome(self) -> Outcome | None:
        """The evidence, if this is the check of a gate."""
        return self.evidence if isinstance(self.evidence, Outcome) else None

    @property
    def count(self) -> Count | None:
        """The evidence, if this is the check of a count."""
        return self.evidence if isinstance(self.evidence, Count) else None

    @property
    def title(self) -> str:
        return self.count.title if self.count else super().title

    def allowed(self) -> Check:
        """Return the check as passed, because the user allows its fault. `would_fail` remembers a failure."""
        return replace(self, status=PASSED, would_fail=self.would_fail or self.status == FAILED)


# Gates


class Basis(StrEnum):
    """The ways to measure a metric's loss. Each value is the basis's name in the JSON."""

    PLAIN = ""  # the only basis of most metrics
    MEAN = "mean"  # of optical flow: the arithmetic mean, which shows a loss in the fast clips
    TYPICAL = "typical prompt"  # of optical flow: the geometric mean, which shows a loss in the slow clips
    AT_EQUAL_CONTRAST = "at equal contrast"  # of sharpness, beside PLAIN: without what more contrast has added


@dataclass(frozen=True)
class Loss:
    """The loss on one basis, from the `base`'s average over `n` prompts to the `student`'s average.

    The loss and its interval are in the unit of the margin. `interval` is None if there are too few prompts.
    """

    basis: Basis
    n: int
    base: float
    student: float
    loss: float
    interval: Interval | None
    status: str = ""

    name = property(attrgetter("basis.value"))
    old, new = property(attrgetter("base")), property(attrgetter("student"))


@dataclass(frozen=True)
class Outcome:
    """What a gate of any kind has decided. Only a MeasuredGate has losses and the numbers about the worst of them.

    require     the kind of gate. "not-worse" fails if the loss is shown to exceed the margin, and "non-inferior" fails
                unless it is shown to stay within it. "min_speedup" is the gate on speed
    bound       the end of the interval that can fail the gate: lower for not-worse, upper for non-inferior
    level       the one-sided confidence of that end
    adjusted    the p-value of the gate's test, adjusted for the number of gates
    detectable  the smallest true loss that would fail a not-worse gate with the probability POWER
    power       the probability that a loss of twice the margin fails a not-worse gate
    unchanged   the probability that a model without any loss passes a non-inferior gate
    needed      about how many prompts would decide an undecided gate
    losses      the loss on each basis, the worst first
    decides     False for an undecided secondary gate that the verdict ignores
    """

    metric: str
    margin: float
    require: str
    status: str
    reason: str = ""
    bound: float | None = None
    level: float | None = None
    adjusted: float | None = None
    detectable: float | None = None
    power: float | None = None
    unchanged: float | None = None
    needed: int | None = None
    losses: tuple[Loss, ...] = ()
    decides: bool = True

    rows, counts = property(attrgetter("losses")), property(attrgetter("decides"))

    @property
    def quantity(self) -> str:
        return parse_name(self.metric).quantity

    @property
    def is_beyond_margin(self) -> bool:
        """Whether the estimate itself exceeds the margin on any basis, whatever its interval."""
        return any(loss.loss > self.margin + ROUNDING for loss in self.losses)


class MeasuredGate(Outcome):
    """A gate that has compared its metric's values."""


class UnmeasuredGate(Outcome):
    """A gate whose metric has no comparable values. `reason` says why."""


class SpeedGate(Outcome):
    """The gate `min_speedup`. Its `margin` is the speed-up that it requires."""


def gate_check(gate: MeasuredGate | UnmeasuredGate | SpeedGate) -> Check:
    return Check(gate.metric, gate.status, gate.reason, decides=gate.decides, evidence=gate)


# Counts


@dataclass(frozen=True)
class Count:
    """How many samples have a fault. It prints as "{student} of {total} {noun} {description}".

    name           the fault's key in FAULTS
    noun           the word for what is counted, such as "clips" or "images"
    description    the rest of the sentence, such as "stand still"
    base, student  how many of the `total` on each side have the fault
    prompts        the ids of the student's affected prompts
    p              the one-sided p-value of the increase
    notable        whether the headline of the verdict mentions the count
    joint          the count of the samples with any of several artefacts, if that count has decided the status
    affected_files the student's samples that have the artefact, in the order of `prompts`; not in the JSON
    """

    name: str
    noun: str
    description: str
    total: int
    base: int
    student: int
    prompts: tuple[str, ...]
    p: float
    notable: bool
    status: str
    joint: ArtefactCount | None = None
    affected_files: tuple[str, ...] = ()

    old, new = property(attrgetter("base")), property(attrgetter("student"))
    what, says, of = property(attrgetter("noun")), property(attrgetter("description")), property(attrgetter("total"))

    def __str__(self) -> str:
        return f"{self.student} of {self.total} {self.noun} {self.description}"

    @property
    def fault(self) -> Fault:
        return FAULTS[self.name]

    @property
    def advice(self) -> str:
        """What to do about the fault, if more samples or other training would not help; otherwise empty."""
        return self.fault.advice

    @property
    def as_judged(self) -> Count:
        """The count that has decided the status: the joint count if there is one, or else this count."""
        return self.joint or self

    @property
    def title(self) -> str:
        return "several artefacts" if self.joint else TITLES.get(self.name, self.name)

    @property
    def brief(self) -> str:
        """The judged count for a headline, with the base's count if the base has such samples too."""
        count = self.as_judged
        return f"{count} (base: {count.base})" if count.base else str(count)

    @property
    def stands_out(self) -> bool:
        """Whether a report shows these samples. If the base has such samples too, a few more are no reason to."""
        return self.student > self.base and (self.notable or not self.base)

    @property
    def prompts_to_look_at(self) -> tuple[str, ...]:
        return self.prompts


class ArtefactCount(Count):
    """The samples with a visible artefact, or with damage against a reference: "5 of 20 clips stand still"."""


@dataclass(frozen=True)
class MissingSamples(Count):
    """The samples that were not judged, for any cause.

    Two fields are not in the JSON: the `remedy` for the main cause, and whether that cause `is_lack` of the student.
    """

    remedy: str = ""
    is_lack: bool = False

    advice = property(attrgetter("remedy"))
    title = property(lambda self: "samples that were not judged")

    @property
    def prompts_to_look_at(self) -> tuple[str, ...]:
        return ()


class InflatedValues(Count):
    """The prompts in which a metric has risen, if it has risen too far to be believed. No artefact was detected."""


def count_check(count: ArtefactCount | MissingSamples | InflatedValues) -> Check:
    text = f"{count} (base: {count.base}): {listed(count.prompts)}"
    if count.joint:
        text += f"; counted together, {count.brief}"
    return Check(count.name, count.status, text, evidence=count)


# Rules that only hold back a pass


@dataclass(frozen=True)
class TooEarly:
    """The student would pass, but --until-decided has not sampled all prompts yet."""


@dataclass(frozen=True)
class NotJudged:
    """Something that the verdict needs was not judged, and more samples would not help. `advice` says what to do."""

    advice: str = ""


class LostPart(NotJudged):
    """A stored result has lost a file or some rows, or the base has lost its first baseline."""


Evidence = (
    MeasuredGate | UnmeasuredGate | SpeedGate | ArtefactCount | MissingSamples | InflatedValues | TooEarly | NotJudged
)
