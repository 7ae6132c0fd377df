"""The comparison of two results, as data."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cached_property
from operator import attrgetter
from pathlib import Path

from ..artefacts.faults import MISSING
from ..metrics.sets.jackknife import Estimate
from ..metrics.table import DIS, FLOW
from ..results.saved import SavedResult
from ..results.stored_user_metrics import spec_in
from ..samples.rounds import Round
from ..samples.speed import Speedup
from ..stats import Interval, PValue
from .align.aligned_results import AlignedResults
from .artefact_counts import ArtefactCount
from .caveats import Caveat
from .checks import FAILED, UNDECIDED, CheckedResult
from .coverage import Coverage
from .gates import MEAN, Outcome
from .votes import Preference

SCHEMA_VERSION = 1


def as_change(loss: float, direction: str) -> float:
    """A loss or a margin as a change, student minus base."""
    return 0.0 - loss if direction == "higher" else loss


@dataclass(frozen=True)
class ShareOfBase:
    """A model's value as a share of the base's value, with its interval."""

    share: float
    low: float
    high: float

    @property
    def percent(self) -> str:
        return f"{100 * self.share:.0f} %"

    def interval(self, without_width: str = "all prompts alike") -> str:
        """Such as "88 to 98", or the words for an interval `without_width`."""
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
class Judged:
    """A row of a metric as a change, student minus base, over `n` prompts. `name` tells the two rows of flow or of
    sharpness apart, or names an aspect of tone. `status` is empty without a gate. `stopped` is how many more prompts
    stand still in the student than in the base."""

    n: int
    change: float
    interval: Interval | None
    stopped: int
    name: str = ""
    status: str = ""
    base: float = 0.0  # the averages that `change` compares: geometric means for sharpness and, with a floor, flow
    student: float = 0.0


@dataclass(frozen=True)
class Change:
    """How one metric changed. `base` and `student` are means over the `n` prompts that both have; `change` is student
    minus base, or, on the scale "ratio", the ratio of geometric means minus 1. `judged` is the worst of the `rows`,
    which decides the gate. `prompts` run from the greatest loss to the greatest gain. `kept` is the ratio of the two
    means, if higher values are better. `wording` has the words for a better and for a worse value."""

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
    judged: Judged
    kept: ShareOfBase | None = None
    rows: tuple[Judged, ...] = ()
    wording: tuple[str, str] = ("better", "worse")

    old, new = property(attrgetter("base")), property(attrgetter("student"))

    def by_row(self, name: str) -> Change:
        """The change with its row of this name as `judged`, if it has such a row."""
        for row in self.rows:
            if row.name == name:
                return replace(self, judged=row)
        return replace(self)

    @property
    def of_means(self) -> Change:
        return self.by_row(MEAN)

    @property
    def has_still_base(self) -> bool:
        """Whether this is the flow of a base without visible motion. Its ratio then only reflects the floor."""
        return self.metric.removesuffix(DIS) == FLOW and all(row.name != MEAN for row in self.rows)

    @property
    def losses(self) -> tuple[float, float]:
        """Both ends of the judged interval, the lower one first, as losses: positive where the student is worse;
        zeros without an interval."""
        interval = self.judged.interval
        if interval is None:
            return 0.0, 0.0
        return (interval.low, interval.high) if self.direction == "lower" else (-interval.high, -interval.low)


@dataclass(frozen=True)
class ResultOrigin:
    """Where a result comes from."""

    model: str
    path: str
    created: str
    commit: str
    settings: str


@dataclass(frozen=True, repr=False)
class Comparison(CheckedResult):
    """Everything that a report of a comparison needs. `level` is the confidence of all gates together. `first` compares
    the student with the first accepted baseline, if that is not the base; its checks are among these `checks` too.
    `same_files` is true if both results were measured on the same files. `results` are the two results that were
    compared."""

    schema_version: int
    suite: str
    base: ResultOrigin
    student: ResultOrigin
    gates: str
    level: float
    changes: tuple[Change, ...]
    results: AlignedResults
    summary: tuple[str, ...] = ()  # the outcome in words, then each metric's
    first: Comparison | None = None
    same_files: bool = False
    people: tuple[Preference, ...] = ()  # human preference, by question
    coverage: Coverage | None = None  # has no gate
    speedup: Speedup | None = None  # if both models were timed
    distance: Estimate | None = None  # to the base, by DINOv2; has no gate
    background: tuple[str, ...] = ()  # those `notes` that do not change the answer
    tone: tuple[Judged, ...] = ()  # contrast, colour and brightness; they have no gate
    follows_its_base: bool = False  # it draws nearly the same frames, as a cache does
    shares_first_frames: bool = False  # only the clips' beginnings agree, as in image-to-video
    to_html: Callable[[Comparison], str] | None = None  # how it shows itself at the end of a notebook's cell
    short_caveats: tuple[str, ...] = ()  # the `caveats` without their causes, for the headline

    old, new = property(attrgetter("base")), property(attrgetter("student"))
    odd = property(attrgetter("faults"))

    def __str__(self) -> str:
        return "\n".join(self.summary)

    __repr__ = __str__

    def _repr_html_(self) -> str | None:
        return self.to_html(self) if self.to_html else None

    def with_caveats(self, *caveats: Caveat) -> Comparison:
        """The comparison with these caveats added, as plain strings that programs can store."""
        texts = *self.caveats, *map(str, caveats)
        claims = *self.short_caveats, *(caveat.claim for caveat in caveats)
        return replace(self, caveats=texts, short_caveats=claims)

    @property
    def base_label(self) -> str:
        """The base's name in a headline. A base with the student's name is called by its folder, such as "baseline"."""
        if self.base.model != self.student.model:
            return self.base.model
        return Path(self.base.path).parent.name or self.base.model

    @cached_property
    def outcomes(self) -> tuple[Outcome, ...]:
        """What each gate decided against the base."""
        return tuple(outcome for _, outcome in self.with_evidence(Outcome))

    @cached_property
    def faults(self) -> tuple[ArtefactCount, ...]:
        """The counts of artefacts and of other faults against the base. A count that the gates allow has passed."""
        return tuple(replace(count, status=check.status) for check, count in self.with_evidence(ArtefactCount))

    @property
    def round(self) -> Round | None:
        """The round after which the student is judged, if it was sampled with --until-decided."""
        return self.results.student.result.round

    @property
    def is_unfinished(self) -> bool:
        """Whether the student needs another round."""
        return self.verdict == UNDECIDED and self.results.student.result.stopped_early

    @property
    def has_prompts(self) -> bool:
        return self.results.base.result.has_prompts

    @property
    def units(self) -> str:
        """The word for what the two results are paired by."""
        return self.results.base.result.units

    @property
    def fails_on_quality(self) -> bool:
        """Whether a guard or an artefact failed, in which case more motion or diversity does not count as a gain."""
        artefacts = [count for count in self.faults if count.status == FAILED and count.name != MISSING]
        failed = [outcome.metric for outcome in self.outcomes if outcome.status == FAILED]
        return bool(artefacts) or any(spec_in(self.results.student.result, metric).is_guard for metric in failed)

    @property
    def scales(self) -> dict[str, str]:
        """The scale of each metric that was compared."""
        return {change.metric: change.scale for change in self.changes}

    @property
    def statuses(self) -> dict[str, str]:
        """The status of each gate and each count, by its name."""
        return {check.name: check.status for check in self.checks if not check.since_first}

    @property
    def lost(self) -> set[str]:
        """Everything that failed, and the metrics with a significant loss."""
        significant = [change.metric for change in self.changes if change.losses[0] > 0]
        return {*self.failed, *significant}

    @property
    def undecided(self) -> list[Outcome]:
        """The undecided gates that hold up the verdict. Against the first baseline, only significant losses do."""
        checks = [check for check in self.checks if check.decides and check.status == UNDECIDED]
        return [check.evidence for check in checks if isinstance(check.evidence, Outcome)]

    @property
    def prompts_needed(self) -> int:
        """How many prompts will probably decide the verdict; 0 if that is not known. One gate is enough to fail, so a
        gate whose loss seems to exceed its margin matters most. Otherwise all gates have to pass."""
        to_fail, to_pass = [], []
        for outcome in self.undecided:
            if not outcome.needed:
                continue
            is_significant = outcome.bound is not None and outcome.bound > 0
            if outcome.rows[0].loss > outcome.margin and is_significant:
                to_fail.append(outcome.needed)
            to_pass.append(outcome.needed)
        return min(to_fail) if to_fail else max(to_pass, default=0)


def origin_of(saved: SavedResult) -> ResultOrigin:
    provenance, sampling = saved.result.provenance, saved.result.sampling
    git = provenance.get("git") or {}
    settings = [f"{key} {value}" for key, value in sampling.values("sampler", "steps", "guidance").items()]
    return ResultOrigin(
        model=saved.result.model,
        path=str(saved.path),
        created=str(provenance.get("created", "")),
        commit=str(git.get("commit", ""))[:12] + (" with changes" if git.get("changed") else ""),
        settings=", ".join(settings),
    )
