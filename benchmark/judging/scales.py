"""The scales on which a metric is compared: by difference, by ratio, or as a share of yes-or-no answers.

A scale (`Difference` and its subclasses) holds both models' values, and gives the student's `loss` and its `interval`.
It averages each prompt's "drop", and converts that average into the loss that users see. On the scale `Ratio`, for
example, a fall from 10 to 8 is the drop log(10 / 8), and the loss 0.2. `scale_of` chooses a metric's scale.

An interval is usually over prompts. If a large suite of motion has several seeds, the interval is over seeds instead.
The values are then those of single clips, and `Halves` says which clips share a prompt.
"""

from __future__ import annotations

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
MAX_GAIN = 1e6  # as a factor: keeps the intervals of very uneven prompts finite
#: A mean over seeds that has missed the base's rare fast clips has too small a loss, and too little scatter to show it.
#: So its upper tail is multiplied by this factor, which was chosen to keep the rate of wrong passes (reports/gates).
SKEWED_TAIL = 0.6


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
