"""The records that say how a metric, the tone or the camera has changed from the base to the student.

A `Figure` is one such change with its interval, as in "-25 % (-31 to -19)". A `Change` is everything about one metric.
changes.py, tone.py and camera.py compute them.

The records are public, and their fields go into the JSON. Where a field has another key there, such as `old` for
`base`, a property with that key serves users' scripts.
"""

import math
from dataclasses import dataclass, replace
from enum import Enum, auto
from operator import attrgetter

from ..metrics.table import FLOW, parse_name
from ..stats import Interval, PValue
from .evidence import Basis


@dataclass(frozen=True)
class Change:
    """How one metric changed from the base to the student.

    Most metrics have one figure, which `change` and `interval` repeat. Optical flow has two `figures`. For example:

        its mean has fallen by 58 %            this is the `main_figure`, which readers expect
        its typical prompt has fallen by 33 %  this is `change` and `interval`, where all prompts weigh the same

    direction      which values are better: "higher" or "lower"
    scale          how the values are compared: "difference", "ratio" or "share"
    base, student  the means over the `n` prompts that both results have
    change         student minus base; on the scale "ratio", the ratio of the geometric means minus 1
    interval       the confidence interval of `change`
    test           the p-value of "no difference"
    verdict        "better", "worse", "same within margin" or "undecided"; this is not the status of the gate
    problem        why the metric cannot be judged; None if it can
    prompts        the change of each prompt, from the greatest loss to the greatest gain
    figures        the change on each basis
    judged         the figure that has decided the gate, unless `on_basis` has chosen another
    kept           the student's mean as a share of the base's mean, if higher values are better
    wording        the words for a better and for a worse value
    measured_means for a metric of motion: both sides' means before the corrections that depend on the other side
    """

    metric: str
    unit: str
    direction: str
    scale: str
    n: int
    base: float
    student: float
    change: float
    interval: Interval | None
    test: PValue | None
    verdict: str
    problem: str | None
    prompts: tuple[PromptChange, ...]
    judged: Figure
    kept: ShareOfBase | None = None
    figures: tuple[Figure, ...] = ()
    wording: tuple[str, str] = ("better", "worse")
    measured_means: tuple[float, float] | None = None

    old, new = property(attrgetter("base")), property(attrgetter("student"))
    rows = property(attrgetter("figures"))

    @property
    def quantity(self) -> str:
        return parse_name(self.metric).quantity

    @property
    def is_compared(self) -> bool:
        return self.n > 0 and not self.problem

    def figure(self, basis: Basis) -> Figure | None:
        return next((figure for figure in self.figures if figure.basis is basis), None)

    def on_basis(self, basis: Basis) -> Change:
        """Return a copy in which the figure on this basis is `judged`, if the metric has such a figure."""
        return replace(self, judged=self.figure(basis) or self.judged)

    @property
    def main_figure(self) -> Figure:
        """The figure that readers expect, and that needs no qualifier such as "in the typical prompt"."""
        return next(figure for figure in self.figures if figure.basis in (Basis.PLAIN, Basis.MEAN))

    @property
    def has_still_base(self) -> bool:
        """Whether this is the optical flow of a base without visible motion.

        The ratio then means little, because its denominator is only the small minimum that replaces a flow of zero.
        """
        return self.quantity == FLOW and self.figure(Basis.MEAN) is None  # flow has that basis only if the base moves

    @property
    def shows_a_loss(self) -> bool:
        """Whether the whole interval of the `judged` figure is a loss."""
        return min(self.losses) > 0

    @property
    def losses(self) -> tuple[float, float]:
        """The least and the greatest loss in the interval of the `judged` figure; both are 0 if it has no interval.

        If higher values are better, a change between -0.3 and -0.1 gives (0.1, 0.3).
        """
        interval = self.judged.interval
        if interval is None:
            return 0.0, 0.0
        return (interval.low, interval.high) if self.direction == "lower" else (-interval.high, -interval.low)


@dataclass(frozen=True)
class Figure:
    """A metric's change on one basis.

    n              the number of prompts that count
    change         student minus base; for a metric that is compared by ratio, as a share of the base
    interval       the confidence interval of the change; None if there are too few prompts
    stopped        how many more prompts stand still in the student than in the base
    status         what the gate decided on this basis; empty without a gate
    base, student  the two averages that `change` compares; geometric means for sharpness and for the typical prompt
    """

    n: int
    change: float
    interval: Interval | None
    stopped: int
    basis: Basis
    status: str
    base: float
    student: float

    name = property(attrgetter("basis.value"))
    old, new = property(attrgetter("base")), property(attrgetter("student"))


@dataclass(frozen=True)
class ToneChange(Figure):
    aspect: str  # "contrast", "colour" or "brightness"

    name = property(attrgetter("aspect"))


class CameraRole(Enum):
    NONE = auto()  # no flow was lost, or the camera has kept more of its motion than the rest
    POSSIBLE_CAUSE = auto()  # the camera has lost at least as large a share as the rest, which may be its parallax
    MAIN_CAUSE = auto()  # its own flow is most of what was lost


@dataclass(frozen=True)
class CameraChange(Figure):
    """The change of the camera's mean flow. camera.py has the limits behind these answers.

    metric         "camera_motion", or "camera_motion_dis" if DIS has measured it
    is_base_still  whether the base's camera moves so little that a share of its motion would mean nothing
    matters        whether the camera causes a fair share of either side's flow
    differs        whether the student's camera clearly moves less, or clearly more
    role           its part in the student's loss of flow
    """

    metric: str
    is_base_still: bool
    matters: bool
    differs: bool
    role: CameraRole


@dataclass(frozen=True)
class SubjectDoubt:
    """Why the figure of this `metric` of the subjects' motion may measure something else than their speed."""

    metric: str
    cause: str


@dataclass(frozen=True)
class ShareOfBase:
    """A model's value as a share of the base's value, where 1 means equal, and the ends of its confidence interval."""

    share: float
    low: float
    high: float

    @property
    def percent(self) -> str:
        return f"{100 * self.share:.0f} %"

    def interval(self, without_width: str = "all prompts alike") -> str:
        """Return the interval in per cent, such as "88 to 98". If its ends are equal, return the words `without_width`,
        or "no loss" if both ends are 1."""
        if self.low == self.high == 1:
            return "no loss"
        if math.isclose(self.low, self.high):
            return without_width
        return f"{100 * self.low:.0f} to {100 * self.high:.0f}"


@dataclass(frozen=True)
class PromptChange:
    """One prompt's values in the base and the student, and its loss on the metric's scale (negative: a gain). The
    files are those of its first sample, relative to each result's folder."""

    id: str
    prompt: str
    base: float
    student: float
    loss: float
    base_file: str
    student_file: str

    old, new = property(attrgetter("base")), property(attrgetter("student"))
    old_file, new_file = property(attrgetter("base_file")), property(attrgetter("student_file"))


def as_change(loss: float, direction: str) -> float:
    """Return a loss or a margin as a change, student minus base. `direction` says which values are better.

    For example, a loss of 0.2 is a change of -0.2 if "higher" values are better.
    """
    return 0.0 - loss if direction == "higher" else loss  # `-loss` would turn 0.0 into -0.0
