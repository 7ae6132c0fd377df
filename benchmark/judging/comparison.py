"""The finished comparison of a student with its base, as data. `pdmd.compare` returns it, and the reports show it.

It has the `checks` that decide the verdict, and a `Change` for each metric, with or without a gate. The records are
public, and their fields go into the JSON. Where a field has another key there, such as `old` for `base`, a property
with that key serves users' scripts.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import cached_property
from operator import attrgetter
from pathlib import Path

from ..metrics.sets.jackknife import Estimate
from ..metrics.table import FLOW, parse_name
from ..results.saved import SavedResult
from ..results.stored_user_metrics import spec_in
from ..samples.rounds import Round
from ..samples.speed import Speedup
from ..stats import Interval, PValue
from .align.aligned_results import AlignedResults
from .checks import FAILED, NOT_MEASURED, UNDECIDED, Caveat, CheckedResult
from .distributions import Coverage
from .evidence import ArtefactCount, Basis, Check, Count, MeasuredGate, NotJudged, Outcome, SpeedGate
from .votes import Preference

SCHEMA_VERSION = 1


@dataclass(frozen=True, repr=False)
class Comparison(CheckedResult[Check]):
    """Everything that a report of a comparison needs.

    gates    where the gates came from, such as the name of their file
    level    the confidence of all gates together
    changes  how each metric changed
    results  the two results that were compared, with their samples paired
    """

    schema_version: int
    suite: str
    base: ResultOrigin
    student: ResultOrigin
    gates: str
    level: float
    changes: tuple[Change, ...]
    results: AlignedResults
    summary: tuple[str, ...] = ()  # the outcome in words, then each metric's
    #: The comparison with the first baseline that was ever accepted, if that is not the base. It reveals a series of
    #: small losses. Its checks are among this comparison's `checks` too, marked as `since_first`.
    first: Comparison | None = None
    same_files: bool = False  # both results were measured on the same files
    people: tuple[Preference, ...] = ()  # human preference, by question
    coverage: Coverage | None = None  # how much of the base's distribution the student reaches; has no gate
    speedup: Speedup | None = None  # if both models were timed
    distance: Estimate | None = None  # to the base, by DINOv2; has no gate
    background: tuple[str, ...] = ()  # those `notes` that do not change the answer
    tone: tuple[ToneChange, ...] = ()  # contrast, colour and brightness; they have no gate
    camera: CameraChange | None = None  # if both results have measured it; it has no gate
    subject_doubt: SubjectDoubt | None = None
    follows_its_base: bool = False  # the student draws nearly the base's frames, as a model with a cache does
    shares_first_frames: bool = False  # only the clips' beginnings agree, as in image-to-video
    to_html: Callable[[Comparison], str] | None = None  # renders the comparison in a notebook
    short_caveats: tuple[str, ...] = ()  # the `caveats` without their causes, for the headline
    newer_than_base: tuple[str, ...] = ()  # the quantities that were not judged, because the base is too old for them

    old, new = property(attrgetter("base")), property(attrgetter("student"))
    odd = property(attrgetter("faults"))  # its key in the JSON

    def __str__(self) -> str:
        return "\n".join(self.summary)

    __repr__ = __str__

    def _repr_html_(self) -> str | None:
        return self.to_html(self) if self.to_html else None

    def with_caveats(self, *caveats: Caveat) -> Comparison:
        """Return a copy with these caveats added, as plain strings that callers can store."""
        texts = *self.caveats, *map(str, caveats)
        claims = *self.short_caveats, *(caveat.claim for caveat in caveats)
        return replace(self, caveats=texts, short_caveats=claims)

    @property
    def base_label(self) -> str:
        """The base's name in a headline. A base with the student's name is called by its folder, such as "baseline"."""
        if self.base.model != self.student.model:
            return self.base.model
        return Path(self.base.path).parent.name or self.base.model

    @property
    def current_checks(self) -> list[Check]:
        """The checks against the base, without those against the first baseline."""
        return [check for check in self.checks if not check.since_first]

    @cached_property
    def outcomes(self) -> tuple[Outcome, ...]:
        """What each gate decided against the base."""
        return tuple(check.outcome for check in self.current_checks if check.outcome)

    @cached_property
    def metric_gates(self) -> dict[str, Outcome]:
        """The `outcomes` by metric, without the gate on speed and the gates that were skipped."""
        checks = [check for check in self.current_checks if check is not self.speed_gate]
        return {check.name: check.outcome for check in checks if check.outcome and check.status != NOT_MEASURED}

    @cached_property
    def speed_gate(self) -> Check | None:
        for check in self.checks:
            match check.evidence:
                case SpeedGate():
                    return check
        return None

    @cached_property
    def compared(self) -> dict[str, Change]:
        """The changes of the metrics that could be compared, by metric."""
        return {change.metric: change for change in self.changes if change.is_compared}

    @property
    def counts(self) -> list[tuple[Check, Count]]:
        """Each count against the base, with its check."""
        return [(check, check.count) for check in self.current_checks if check.count]

    @cached_property
    def faults(self) -> tuple[Count, ...]:
        """Each count against the base. Its status is "passed" if the user's gates allow the fault."""
        return tuple(replace(count, status=check.status) for check, count in self.counts)

    @property
    def round(self) -> Round | None:
        """The round after which the student is judged; None unless it was sampled in rounds."""
        return self.results.student.result.round

    @property
    def is_unfinished(self) -> bool:
        """Whether the student needs another round. It only gets more seeds if these could settle every doubt."""
        if self.round is None or self.round.is_last or self.verdict != UNDECIDED:
            return False
        doubts = [check for check in self.checks if check.blocks_pass]
        if self.round.is_early:
            return any(check.gains_from_more_prompts for check in doubts)
        return all(isinstance(check.evidence, MeasuredGate | ArtefactCount) for check in doubts)

    @property
    def not_judged(self) -> list[Check]:
        """The checks that keep the student from passing because something was not judged."""
        return [check for check in self.checks if isinstance(check.evidence, NotJudged)]

    @property
    def has_prompts(self) -> bool:
        return self.results.base.result.has_prompts

    @property
    def units(self) -> str:
        """The word for what the two results are paired by: "prompts" or "groups of samples"."""
        return self.results.base.result.units

    @property
    def fails_on_quality(self) -> bool:
        """Whether the samples are so bad that more motion or diversity must not be reported as a gain.

        That is so if a count of artefacts failed, or the gate of a "guard": a metric whose low values mean bad samples.
        """
        for check in self.current_checks:
            match check.evidence:
                case ArtefactCount() if check.status == FAILED:
                    return True
                case Outcome(metric=metric) if check.status == FAILED:
                    if spec_in(self.results.student.result, metric).is_guard:
                        return True
        return False

    @property
    def scales(self) -> dict[str, str]:
        """The scale of each metric that was compared."""
        return {change.metric: change.scale for change in self.changes}

    @property
    def statuses(self) -> dict[str, str]:
        """The status of each gate and each count, by its name."""
        return {check.name: check.status for check in self.current_checks}

    @property
    def lost(self) -> set[str]:
        """The names of everything that failed, and of the metrics with a significant loss."""
        significant = [change.metric for change in self.changes if change.shows_a_loss]
        return {*self.failed, *significant}

    @property
    def undecided(self) -> list[Outcome]:
        """The undecided gates that keep the verdict from being "passed", including those against the first baseline."""
        return [check.outcome for check in self.checks if check.outcome and check.decides and check.status == UNDECIDED]

    @property
    def prompts_needed(self) -> int:
        """How many prompts will probably decide the verdict; 0 if that is not known."""
        return (self.deciding_gate.needed or 0) if self.deciding_gate else 0

    @property
    def deciding_gate(self) -> Outcome | None:
        """The undecided gate on which it depends how many samples the verdict needs, if any has an estimate.

        Each undecided gate estimates the prompts `needed` to decide it. Suppose that two gates need 20 and 50. To pass,
        both have to be decided, so the second gate counts. But one gate is enough to fail. So if the first gate looks
        like failing, it counts instead. A gate looks like failing if its estimated loss exceeds the margin, and its
        interval shows some loss.
        """
        to_fail, to_pass = [], []
        for outcome in self.undecided:
            if not outcome.needed:
                continue
            shows_some_loss = outcome.bound is not None and outcome.bound > 0  # the interval's end that the gate tests
            if outcome.losses[0].loss > outcome.margin and shows_some_loss:
                to_fail.append(outcome)
            to_pass.append(outcome)
        needed = attrgetter("needed")
        return min(to_fail, key=needed) if to_fail else max(to_pass, key=needed, default=None)


def as_change(loss: float, direction: str) -> float:
    """Return a loss or a margin as a change, student minus base. `direction` says which values are better.

    For example, a loss of 0.2 is a change of -0.2 if "higher" values are better.
    """
    return 0.0 - loss if direction == "higher" else loss  # `-loss` would turn 0.0 into -0.0


@dataclass(frozen=True)
class Change:
    """How one metric changed from the base to the student.

    Most metrics have one figure, and then `change`, `judged` and `main_figure` say the same. Optical flow has two: its
    mean may fall by 58 %, which is the `main_figure`, and its typical prompt by 33 %, which is `change`.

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
    judged         the figure that reports quote. It is the worst one, unless `on_basis` has chosen another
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


@dataclass(frozen=True)
class ResultOrigin:
    """Where a result comes from."""

    model: str
    path: str
    created: str
    commit: str
    settings: str


def origin_of(saved: SavedResult) -> ResultOrigin:
    measured, sampling = saved.result.measured, saved.result.sampling
    git = measured.git or {}
    shown = {"sampler": sampling.sampler, "steps": sampling.steps, "guidance": sampling.guidance}
    settings = [f"{key} {value}" for key, value in shown.items() if value is not None]
    return ResultOrigin(
        model=saved.result.model,
        path=str(saved.path),
        created=str(measured.created or ""),
        commit=str(git.get("commit", ""))[:12] + (" with changes" if git.get("changed") else ""),
        settings=", ".join(settings),
    )
