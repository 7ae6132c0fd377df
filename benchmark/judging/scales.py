"""Computes the student's loss in one metric, and the confidence interval of that loss.

A "scale" is a way to compare two models' values. It takes the "drop" of each prompt, averages the drops, and converts
the average into the loss that users see:

    scale         a prompt's drop    example      loss  chosen by
    Difference    base - student     0.5 -> 0.4   0.1   `scale_of`, for most metrics
    Ratio         log(base/student)  10 -> 8      0.2   `scale_of`, for flow and sharpness (SmallRatio for tiny values)
    Share         base - student     yes -> no    1     `scale_of`, for yes or no (MeanShare for means over seeds)
    RisingRatio   log(student/base)  10 -> 12     0.2   `PairedValues.scale`, in place of Ratio if lower is better
    RatioOfMeans  base - student     10 -> 8      0.2   callers that need the arithmetic mean, such as the flow's gate

With one seed or few prompts, an interval shows how the loss would vary with other prompts. Otherwise the question is
the loss on these very prompts, and only the seeds are left to chance. `Halves` then takes each prompt's seeds in twos.
They are two independent runs of the prompt, so their difference shows that chance.
"""

import math
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from .. import stats
from ..metrics.table import FLOW, parse_name, spec
from ..stats import Cells, Interval, PValue

#: In pixels a frame. A clip with less optical flow stands still. Of 440 clips that pdmd rendered with known
#: motion, the still ones are below it by a factor of 1000, and the moving ones are all above it.
FLOW_FLOOR = 0.01
MAX_GAIN = 1e6  # the student counts as at most this many times as good, which keeps all intervals finite
#: A few fast clips dominate the mean flow. If the seeds happen to miss them, the loss and its interval are both too
#: small. So the chance that the loss lies above its interval is cut by this factor, from 5 % to 3 % (reports/gates).
UPPER_TAIL_FACTOR = 0.6
#: If the mean flow rests on fewer clips, no such factor is enough. Its loss may then be as large as over prompts.
MIN_EFFECTIVE_CLIPS = 100


def scale_of(metric: str, base: np.ndarray, student: np.ndarray, scale_name: str = "") -> type[Difference]:
    """Return the scale for these values of a metric. `scale_name`, a key of SCALES, overrides the metric's own."""
    scale = SCALES[scale_name or spec(metric).scale]
    values = np.concatenate([base, student])
    if scale is Share and not np.isin(values, (0.0, 1.0)).all():  # Share's interval needs answers of yes or no
        return MeanShare
    is_flow = parse_name(metric).quantity == FLOW  # a flow below FLOW_FLOOR is no motion, so flow keeps that floor
    if scale is Ratio and not is_flow and _floor_below(values) < FLOW_FLOOR:
        return SmallRatio
    return scale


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
            drops, weights = self.halves.sums(drops), self.halves.sums(weights)
        bounds = stats.subset_interval(drops, weights, tails)
        return Interval(self.as_loss(bounds.low), self.as_loss(bounds.high), bounds.level, bounds.method)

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
    """The scale "ratio" for a metric with values below FLOW_FLOOR. That floor would make them equal and hide a loss."""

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
    """The scale whose loss is the share of the arithmetic mean that is lost. Prompts with large values dominate it.

    Each prompt weighs as much as the base's value, so the loss is sum(base - student) / sum(base).
    """

    name = "ratio"

    @property
    def weights(self) -> np.ndarray:
        return self.first

    def interval(self, tails: tuple[float, float]) -> Interval:
        lower, upper = tails
        interval = super().interval((lower, upper * UPPER_TAIL_FACTOR if self.halves else upper))
        if self.halves and self._effective_clips < MIN_EFFECTIVE_CLIPS:
            first, second = (
                np.bincount(self.halves.prompts, side * self.counted) for side in (self.first, self.second)
            )
            over_prompts = RatioOfMeans(first, second, first + second > 0).interval(tails)
            interval = replace(interval, high=max(interval.high, over_prompts.high))
        return replace(interval, level=1 - lower - upper)  # the factor only serves to reach the level that was asked

    @property
    def _effective_clips(self) -> float:
        """How many clips of equal weight would give as precise a mean as the base's clips do (Kish, 1965)."""
        weights = self.weights[self.counted]
        return float(weights.sum() ** 2 / (weights**2).sum()) if weights.any() else 0.0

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


@dataclass(frozen=True)
class Halves:
    """Takes each prompt's seeds in twos: 0 with 1, 2 with 3, and so on. A half of the samples has one of every two.

    If the number of seeds is odd, the last seed goes with the first of the two before it.
    """

    prompts: np.ndarray  # for each pair of clips (n,), the index of its prompt
    seed_indices: np.ndarray  # for each pair of clips (n,), the index of its seed among that prompt's seeds
    seeds: int  # how many seeds a prompt has

    def sums(self, values: np.ndarray) -> np.ndarray:
        """Return two estimates of the sum of the clips' `values` (n,) for each two seeds of a prompt, (twos, 2). An
        absent clip counts as 0."""
        twos = self.seeds // 2
        sums = np.zeros((self.prompts.max() + 1, twos, 2))
        np.add.at(sums, (self.prompts, np.minimum(self.seed_indices // 2, twos - 1), self.seed_indices % 2), 2 * values)
        if self.seeds % 2:  # the last three seeds are estimated from two of them, and from one
            sums[:, -1] *= 3 / 4, 3 / 2
        return sums.reshape(-1, 2)

    def prompt_means(self, values: np.ndarray) -> np.ndarray:
        """Return for each clip the mean of the `values` (n,) of all its prompt's clips."""
        return np.bincount(self.prompts, values)[self.prompts] / np.bincount(self.prompts)[self.prompts]
