"""The statistics of a paired comparison: how much the student has lost against the base, with a confidence interval.

`PairedValues` holds one metric's value for each prompt, in the base and in the student. Its property `losses` puts them
on the metric's scale, from which a gate reads `loss` and `interval(...)`.

A scale (`Difference` and its subclasses) averages each prompt's "drop", and converts that average into the loss that
users see. On the scale `Ratio`, for example, a fall from 10 to 8 is the drop log(10 / 8), and the loss 0.2.

An interval is usually over prompts. If a large suite of motion has several seeds, the interval is over seeds instead.
The values that are judged are then those of single clips, and `Halves` says which clips share a prompt.
"""

from __future__ import annotations

import math
from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import compress

import numpy as np

from .. import stats
from ..metrics.common.spec import MetricSpec
from ..metrics.optical_flow import MAX_SLOW_DRIFT
from ..metrics.table import FLOW, gate_spec, parse_name, spec
from ..stats import Cells, Interval, PValue
from .corrections import Correction

#: In pixels a frame. A clip with less optical flow stands still. Of 440 clips that pdmd rendered with known
#: motion, the still ones are below it by a factor of 1000, and the moving ones are all above it.
FLOW_FLOOR = 0.01
#: Flow below this share of another flow looks like no motion beside it.
VISIBLE_SHARE = 0.1
#: The fewest prompts that get an interval. With fewer, all prompts lose too often by chance.
MIN_PROMPTS = 4
MAX_GAIN = 1e6  # as a factor: keeps the intervals of very uneven prompts finite
#: A mean over seeds that has missed the base's rare fast clips has too small a loss, and too little scatter to show it.
#: So its upper tail is multiplied by this factor, which was chosen to keep the rate of wrong passes (reports/gates).
SKEWED_TAIL = 0.6


@dataclass(frozen=True)
class Halves:
    """Divides each prompt's `seeds` into two halves. With an odd number, the first half has one seed more.

    For each pair of clips (n,), `prompts` has the index of its prompt, and `places` that of its seed in that prompt.
    """

    prompts: np.ndarray
    places: np.ndarray
    seeds: int

    def means(self, values: np.ndarray) -> np.ndarray:
        """Return the mean of the clips' `values` (n,) in each half, (prompts, 2). An absent clip counts as 0."""
        sums = np.zeros((self.prompts.max() + 1, 2))
        np.add.at(sums, (self.prompts, self.places % 2), values)
        return sums / np.bincount(np.arange(self.seeds) % 2)

    def of_prompt(self, values: np.ndarray) -> np.ndarray:
        """Return for each clip the mean of the `values` (n,) of all its prompt's clips."""
        return np.bincount(self.prompts, values)[self.prompts] / np.bincount(self.prompts)[self.prompts]


@dataclass(frozen=True)
class PairedValues:
    """A metric's values in the base and the student, float64 (n,), for the prompts `ids` that have a value in both.

    direction            which values are better: "higher" or "lower"
    same_files           whether both results were measured on the same files, so that there is no loss at all
    problem              why the metric cannot be judged, such as prompts without a pair of values; None if it can
    left_out             notes on damaged samples that were left out without causing a `problem`
    base_against_itself  whether the base's values come from comparing each of its samples with itself
    nearly_still         the prompts whose clips at most drift slowly, in both models (artefacts/slow_drift.py)
    moving_visibly       the prompts whose motion is visible in at least one model, even if their flow is low
    has_floor            for optical flow: whether very small flows are raised to a floor, as they are for every gate
    scale_name           the scale that the results record for the metric
    contrast_gain        for sharpness: the student's contrast over the base's (n,), if both results have it
    user_spec            the description that the results record for a user's metric (--metric)
    corrections          what each rule has done to the stored values, in order
    measured_means       for a metric of motion: both sides' means before the corrections that depend on the other side
    clips                if the metric is judged over seeds: its values for each pair of clips, in place of each prompt
    halves               only in those `clips`: the prompt and the seed of each pair
    """

    metric: str
    direction: str
    base: np.ndarray
    student: np.ndarray
    ids: tuple[str, ...] = ()
    unit: str = ""
    same_files: bool = False
    problem: str | None = None
    left_out: tuple[str, ...] = ()
    base_against_itself: bool = False
    nearly_still: frozenset[str] = frozenset()
    moving_visibly: frozenset[str] = frozenset()
    has_floor: bool = True
    scale_name: str = ""
    contrast_gain: np.ndarray | None = None
    user_spec: MetricSpec | None = None
    corrections: tuple[Correction, ...] = ()
    measured_means: tuple[float, float] | None = None
    clips: PairedValues | None = None
    halves: Halves | None = None

    @property
    def judged(self) -> PairedValues:
        """The values from which the loss and its interval are computed."""
        return self.clips or self

    @property
    def swapped(self) -> PairedValues:
        """The values with the base and the student swapped."""
        return replace(self, base=self.student, student=self.base, clips=self.clips.swapped if self.clips else None)

    @property
    def is_secondary(self) -> bool:
        """Whether the metric is a side check, and not the main subject of the benchmark's suite."""
        return (self.user_spec or gate_spec(self.metric)).secondary

    @property
    def wording(self) -> tuple[str, str]:
        """The words for a better and for a worse value."""
        metric_spec = self.user_spec or spec(self.metric)
        return metric_spec.better, metric_spec.worse

    @property
    def quantity(self) -> str:
        return parse_name(self.metric).quantity

    @property
    def is_flow(self) -> bool:
        return self.quantity == FLOW

    def of_prompts(self, ids: Collection[str]) -> PairedValues:
        """Return the values of only these prompts, in their present order."""
        is_kept = self._is_among(frozenset(ids))
        gain = None if self.contrast_gain is None else self.contrast_gain[is_kept]
        kept_ids = tuple(compress(self.ids, is_kept))
        return replace(self, ids=kept_ids, base=self.base[is_kept], student=self.student[is_kept], contrast_gain=gain)

    @cached_property
    def scale(self) -> type[Difference]:
        scale = scale_of(self.metric, self.base, self.student, self.scale_name)
        if scale is Share and self.halves:  # Newcombe's interval is over prompts
            return MeanShare
        return RisingRatio if issubclass(scale, Ratio) and self.direction == "lower" else scale

    @cached_property
    def losses(self) -> Difference:
        """The scale, filled with both models' values, from which callers read the student's `loss` and its interval."""
        base = self.base
        student = np.where(self._is_among(self.nearly_still), base, self.student)  # slow drift is no loss and no gain
        if self.is_flow:
            # A frozen clip has a flow near zero, so its ratio to a moving clip would be huge and arbitrary. So both
            # flows are raised to a floor: the least visible flow, or VISIBLE_SHARE of the larger flow if that is more.
            # A fall from 5 to 0.0001 pixels a frame then counts as a fall from 5 to 0.5.
            floor = np.maximum(self._least_visible_flow, VISIBLE_SHARE * np.maximum(base, student))
            if self.halves:  # a clip also looks still beside its prompt's other clips
                floor = np.maximum(floor, VISIBLE_SHARE * self.halves.of_prompt(base))
            if self.has_floor:
                base, student = np.maximum(base, floor), np.maximum(student, floor)
            # Prompts that stand still in both models are left out. If the base never moves, all prompts count.
            counted = self.is_visible if self.base_moves else None
            return self.scale(base, student, counted, self.halves)
        if self.direction == "higher":
            return self.scale(base, student, halves=self.halves)
        return self.scale(student, base, halves=self.halves)

    @cached_property
    def is_visible(self) -> np.ndarray:
        """For optical flow: which prompts move visibly in at least one model, bool (n,).

        A prompt with several seeds moves if any of its clips does. All its clips then count, so that it has the same
        weight as any other prompt.
        """
        moves = (np.maximum(self.base, self.student) > self._least_visible_flow) & ~self._is_among(self.nearly_still)
        return self.halves.of_prompt(moves) > 0 if self.halves else moves

    @property
    def base_moves(self) -> bool:
        """For optical flow: whether the base has any visible motion to lose."""
        return bool((self.is_visible & (self.base > self._least_visible_flow)).any())

    @property
    def stopped(self) -> int:
        """How many more prompts stand still in the student than in the base; 0 for metrics other than optical flow."""
        if not self.is_flow:
            return 0
        still_in_student, still_in_base = self.student <= FLOW_FLOOR, self.base <= FLOW_FLOOR
        return int(still_in_student[self.is_visible].sum() - still_in_base[self.is_visible].sum())

    @cached_property
    def _least_visible_flow(self) -> np.ndarray:
        """The flow above which each prompt counts as moving (n,), in pixels a frame.

        A clip looks still beside clips that move much faster. So the limit is VISIBLE_SHARE of the base's mean flow,
        clipped to lie between FLOW_FLOOR and MAX_SLOW_DRIFT. The prompts in `moving_visibly` are known to move although
        their flow may be low, so their limit is only FLOW_FLOOR.
        """
        mean = self.base.mean() if len(self.base) else 0.0
        usual_limit = np.clip(VISIBLE_SHARE * mean, FLOW_FLOOR, MAX_SLOW_DRIFT)
        return np.where(self._is_among(self.moving_visibly), FLOW_FLOOR, usual_limit)

    def _is_among(self, ids: frozenset[str]) -> np.ndarray:
        """Return which prompts have one of these ids, bool (n,)."""
        return np.array([key in ids for key in self.ids]) if self.ids else np.zeros(len(self.base), bool)


class Difference:
    """The scale of most metrics: how far the mean drops from `first` to `second`.

    Both are float64 (n,), with one value per prompt. If higher values are better, `first` is the base and `second` the
    student. Otherwise they are swapped, so that a positive drop is always a loss. `counted`, bool (n,), selects the
    prompts that count; by default all do. With `halves`, the values belong to single clips instead of prompts.
    """

    name = "difference"

    def __init__(
        self, first: np.ndarray, second: np.ndarray, counted: np.ndarray | None = None, halves: Halves | None = None
    ) -> None:
        self.first, self.second, self.halves = first, second, halves
        self.counted = np.ones(len(first), bool) if counted is None else counted

    @property
    def n(self) -> int:
        """The number of prompts that count."""
        return len(np.unique(self.halves.prompts[self.counted])) if self.halves else int(self.counted.sum())

    @cached_property
    def drops(self) -> np.ndarray:
        """The drop of each prompt (n,)."""
        return self.first - self.second

    @property
    def weights(self) -> np.ndarray:
        """The weight of each prompt (n,). The drop of several prompts is the sum of their drops, divided by the sum of
        their weights."""
        return np.ones(len(self.first))

    @property
    def loss(self) -> float:
        """The drop of all counted prompts together, in the unit of margins and reports."""
        if not self.n:
            return 0.0
        return self.as_loss(self.drops[self.counted].sum() / self.weights[self.counted].sum())

    def average(self, values: np.ndarray) -> float:
        """Return the average of `first` or `second`, of the kind that `loss` compares."""
        return float(values[self.counted].mean()) if self.n else 0.0

    def averages(self, direction: str) -> tuple[float, float]:
        """Return the base's average and the student's. `direction` says which values are better."""
        first, second = self.average(self.first), self.average(self.second)
        return (first, second) if direction == "higher" else (second, first)

    def interval(self, tails: tuple[float, float]) -> Interval:
        """Return the interval of `loss`. `tails` are the chances that the true loss lies below and above it."""
        drops, weights = self.drops * self.counted, self.weights * self.counted
        if self.halves:
            drops, weights = self.halves.means(drops), self.halves.means(weights)
        bounds = stats.subset_interval(drops, weights, tails)
        return Interval(self.as_loss(bounds.low), self.as_loss(bounds.high), bounds.level, bounds.method)

    @property
    def share_between_seeds(self) -> float:
        """The share of the variance over prompts that comes from the seeds. It needs `halves`."""
        assert self.halves
        drop = self.drops[self.counted].sum() / self.weights[self.counted].sum()
        first, second = self.halves.means((self.drops - drop * self.weights) * self.counted).T
        between_seeds, total = ((first - second) ** 2).sum(), ((first + second) ** 2).sum()
        return float(between_seeds / total) if between_seeds < total else 1.0

    def p_value(self) -> PValue:
        """Return the p-value of "no difference"."""
        return stats.sign_flip(self.drops[self.counted])

    @staticmethod
    def as_loss(drop: float) -> float:
        """Return a drop in the unit of margins and reports."""
        return float(drop)


class Ratio(Difference):
    """The scale of optical flow and sharpness. Drops are differences of logarithms, so that every prompt has the same
    weight. The loss is the share that is lost: from 10 to 8 is a loss of 0.2."""

    name = "ratio"

    @property
    def floor(self) -> float:
        """Smaller values are raised to this value, because zero has no logarithm."""
        return FLOW_FLOOR

    @cached_property
    def drops(self) -> np.ndarray:
        return np.log(np.maximum(self.first, self.floor)) - np.log(np.maximum(self.second, self.floor))

    def average(self, values: np.ndarray) -> float:
        """Return the geometric mean."""
        return math.exp(super().average(np.log(np.maximum(values, self.floor))))

    @staticmethod
    def as_loss(drop: float) -> float:
        return -math.expm1(min(-drop, math.log(MAX_GAIN)))  # 1 - exp(-drop), with a gain of at most MAX_GAIN


class SmallRatio(Ratio):
    """The scale "ratio" for a metric with values below FLOW_FLOOR, which needs a lower floor."""

    @property
    def floor(self) -> float:
        return _floor_below(np.concatenate([self.first, self.second]))


class RisingRatio(SmallRatio):
    """The scale "ratio" if lower values are better, so that `second` is the base. The loss is the share by which
    the student's value is higher: from 10 to 12 is a loss of 0.2."""

    @staticmethod
    def as_loss(drop: float) -> float:
        return math.expm1(min(drop, math.log(MAX_GAIN)))


def _floor_below(values: np.ndarray) -> float:
    """Return the value that stands in for zero in a logarithm, which is usually FLOW_FLOOR.

    If some positive values are no larger than FLOW_FLOOR, it is a tenth of the smallest, so that they stay above it.
    """
    small = values[(values > 0) & (values <= FLOW_FLOOR)]
    return float(small.min()) / 10 if len(small) else FLOW_FLOOR


class RatioOfMeans(Difference):
    """The scale whose loss is the share of the arithmetic mean that is lost. Prompts with large values dominate it."""

    name = "ratio"

    @property
    def weights(self) -> np.ndarray:
        return self.first

    def interval(self, tails: tuple[float, float]) -> Interval:
        lower, upper = tails
        interval = super().interval((lower, upper * SKEWED_TAIL if self.halves else upper))
        return replace(interval, level=1 - lower - upper)

    @staticmethod
    def as_loss(drop: float) -> float:
        return float(np.clip(drop, 1 - MAX_GAIN, 1))


class MeanShare(Difference):
    """The scale of a yes-or-no metric if each value is a mean over several seeds, and so lies between 0 and 1."""

    name = "share"

    @staticmethod
    def as_loss(drop: float) -> float:
        return float(np.clip(drop, -1, 1))


class Share(MeanShare):
    """The scale of a yes-or-no metric if each value is yes (1) or no (0).

    If a few prompts all get the same answer from both models, their drops have no spread, but that does not prove that
    there is no loss. So this scale uses Newcombe's interval for paired proportions, which is still wide then.
    """

    @cached_property
    def cells(self) -> Cells:
        """The two-by-two table of the prompts' answers."""
        first, second = self.first > 0.5, self.second > 0.5
        return Cells(
            both=int((first & second).sum()),
            first=int((first & ~second).sum()),
            second=int((~first & second).sum()),
            neither=int((~first & ~second).sum()),
        )

    def interval(self, tails: tuple[float, float]) -> Interval:
        return stats.newcombe_interval(self.cells, tails)

    def p_value(self) -> PValue:
        return stats.mcnemar(self.cells)


SCALES = {"difference": Difference, "ratio": Ratio, "share": Share}


def scale_of(metric: str, first: np.ndarray, second: np.ndarray, scale_name: str = "") -> type[Difference]:
    """Return the class of the scale on which these values of a metric are compared.

    `scale_name` is a key of SCALES, and by default the scale that the metric declares. `Share` needs a yes or no for
    each prompt, so means over several seeds get `MeanShare`. Ratios of very small values get `SmallRatio`.
    """
    scale = SCALES[scale_name or spec(metric).scale]
    values = np.concatenate([first, second])
    if scale is Share and not np.isin(values, (0.0, 1.0)).all():
        return MeanShare
    is_flow = parse_name(metric).quantity == FLOW  # a flow below FLOW_FLOOR is no motion, so flow keeps that floor
    if scale is Ratio and not is_flow and _floor_below(values) < FLOW_FLOOR:
        return SmallRatio
    return scale
