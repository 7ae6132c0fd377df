"""A metric's values in two results, prompt by prompt: on which scale they are compared, and with what verdict."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import compress

import numpy as np
from scipy import special

from . import stats
from .metrics.table import spec
from .stats import Cells, Interval, PValue

#: Pixels a frame. A clip with less flow stands still. In the embedded world's 440 rendered clips, all that stand still
#: have less, by a factor of 1000, and all that move have more.
FLOW_FLOOR = 0.01
#: Prompts that can prove a loss. If half of all prompts lose and half gain as much, fewer than 4 all lose too often.
FEWEST = 4
MOST_GAIN = float(np.log(1e6))  # bounds of two or three uneven prompts can lie beyond all numbers, and end here
CERTAIN = 1e6  # standard errors: beyond, scipy's noncentral t is NaN; here it is 0 or 1
POWER = 0.8  # chance at which an effect counts as detectable
BETTER, SAME, WORSE, UNDECIDED = "better", "same within margin", "worse", "undecided"


class Difference:
    """The scale of most metrics: how far the mean drops from `first` to `second`, float64 (n,), one value per prompt.

    Gates decide by `beyond` and `bound`. `p_value` decides nothing; readers may want it. Drops and margins are numbers
    on the scale: `inner` converts them from the way in which people state them, and `stated` converts them back.
    """

    name = "difference"

    def __init__(self, first: np.ndarray, second: np.ndarray) -> None:
        self.first, self.second = first, second

    @cached_property
    def drops(self) -> np.ndarray:
        """The drop of each prompt (n,)."""
        return self.first - self.second

    def interval(self, level: float) -> Interval | None:
        """The interval of the mean drop."""
        return stats.t_interval(self.drops, level)

    def bound(self, level: float) -> float:
        """One-sided lower confidence bound of the mean drop."""
        return stats.t_bound(self.drops, level)

    def margin_p_value(self, margin: float) -> float:
        """p-value of "the mean drop is <= margin"."""
        return stats.t_margin_p_value(self.drops, margin)

    def p_value(self) -> PValue:
        """p-value of "no difference"."""
        return stats.sign_flip(self.drops)

    def power(self, drop: float, margin: float, alpha: float) -> float:
        """The chance that the bound at 1 - alpha exceeds the margin if `drop` is the true mean, for this n and
        spread."""
        if stats.all_equal(self.drops):
            return float(stats.t_margin_p_value(np.full(len(self.drops), drop), margin) <= alpha)
        return t_power(self.drops, drop - margin, alpha)

    def detectable(self, margin: float, alpha: float) -> float:
        """The smallest true drop that a gate at alpha finds with a chance of POWER, for this n and spread."""
        step = self._step(margin)
        while self.power(margin + step, margin, alpha) < POWER:
            step *= 2
        return stats.root(lambda drop: self.power(drop, margin, alpha) - POWER, margin, margin + step)

    def needed(self, margin: float, alpha: float) -> int:
        """About how many prompts will show, with a chance of POWER, on which side of the margin the mean drop lies: at
        least twice as many as now. One that seems nearer to the margin than half of it counts as half a margin away."""
        mean = float(self.drops.mean())
        if stats.all_equal(self.drops):  # as many more have to be
            needed = math.log(alpha) / math.log(margin / mean if mean > margin else 1 - margin)
        else:
            away = max(abs(margin - mean), margin / 2)
            errors = special.ndtri(1 - alpha) + special.ndtri(POWER)
            needed = (errors * self.drops.std(ddof=1) / away) ** 2
        return max(math.ceil(needed), 2 * len(self.drops))

    def _step(self, margin: float) -> float:
        """How far beyond the margin to look for a detectable drop first."""
        return float(self.drops.std(ddof=1)) or margin

    @staticmethod
    def inner(drop: float) -> float:
        return drop

    @staticmethod
    def stated(drop: float) -> float:
        return drop


class Ratio(Difference):
    """Differences of the logarithm of flow, where one that stands still has FLOW_FLOOR. People state the share that is
    lost."""

    name = "ratio"

    @cached_property
    def drops(self) -> np.ndarray:
        return np.log(np.maximum(self.first, FLOW_FLOOR)) - np.log(np.maximum(self.second, FLOW_FLOOR))

    @staticmethod
    def inner(drop: float) -> float:
        return float(-np.log1p(-drop))

    @staticmethod
    def stated(drop: float) -> float:
        return float(-np.expm1(min(-drop, MOST_GAIN)))


class MeanShare(Difference):
    """Differences of shares of which each is over several seeds."""

    name = "share"


class Share(MeanShare):
    """Differences of shares: each value is yes (1) or no (0)."""

    @cached_property
    def cells(self) -> Cells:
        a, b = self.first > 0.5, self.second > 0.5
        return Cells(int((a & b).sum()), int((a & ~b).sum()), int((~a & b).sum()), int((~a & ~b).sum()))

    def interval(self, level: float) -> Interval | None:
        return stats.newcombe_interval(self.cells, level)

    def bound(self, level: float) -> float:
        interval = self.interval(2 * level - 1)
        assert interval is not None
        return interval.low

    def margin_p_value(self, margin: float) -> float:
        return stats.newcombe_margin_p_value(self.cells, margin)

    def p_value(self) -> PValue:
        return stats.mcnemar(self.cells)

    def power(self, drop: float, margin: float, alpha: float) -> float:
        """By the normal approximation. A larger loss than the observed one is modelled as yeses of `second` that turn
        into noes at random.

        Turning a yes that both have makes the prompt differ; turning one that only `second` has makes it agree. So psi,
        the share of prompts that differ, grows by (both - second) / (both + second) of the further loss. A single
        difference has the variance psi - drop^2.
        """
        counts, drop = self.cells, min(drop, 1.0)
        yes = counts.both + counts.second
        turned = (counts.both - counts.second) / yes if yes else 1.0
        further = drop - (counts.first - counts.second) / counts.n
        psi = np.clip((counts.first + counts.second) / counts.n + further * turned, abs(drop), 1.0)
        spread = np.sqrt((psi - drop**2) / counts.n)
        if spread == 0:
            return float(drop > margin)
        return float(special.ndtr((drop - margin) / spread + special.ndtri(alpha)))

    def _step(self, margin: float) -> float:
        return 1 - margin


@dataclass(frozen=True)
class StoppedPrompts:
    """How many of `n` prompts have lost all motion: `count` is those that stop, less those that start. `differ` do
    either."""

    count: int
    differ: int
    n: int

    def margin_p_value(self, margin: float) -> float:
        """p-value of "their share is within the margin": the sign test and the binomial test both have to reject it."""
        by_chance = special.bdtr((self.differ - self.count) // 2, self.differ, 0.5)
        return float(max(by_chance, special.bdtrc(self.count - 1, self.n, margin)))

    def bound(self, level: float) -> float:
        """Lower confidence bound of their share (Clopper and Pearson)."""
        return float(special.betaincinv(self.count, self.n - self.count + 1, 1 - level))

    def within(self, margin: float) -> float:
        """p-value of "it is not within the margin". If none has stopped, there is nothing to prove: 0."""
        return float(special.bdtr(self.count, self.n, margin)) if self.count > 0 else 0.0


SCALES = {"difference": Difference, "ratio": Ratio, "share": Share}


def t_power(drops: np.ndarray, distance: float, alpha: float) -> float:
    """The chance that Student's one-sided test at alpha rejects if the true mean lies `distance` beyond the margin and
    the spread is that of `drops`: a tail of the noncentral t distribution."""
    n, sd = len(drops), drops.std(ddof=1)
    reach = np.clip(distance * np.sqrt(n) / sd, -CERTAIN, CERTAIN)
    limit = special.stdtrit(n - 1, 1 - alpha)
    below = special.nctdtr(n - 1, reach, limit)
    return float(reach > limit if np.isnan(below) else 1 - below)  # scipy gives NaN for some of the tiniest tails


def scale_of(metric: str, first: np.ndarray, second: np.ndarray) -> type[Difference]:
    """The scale of a metric. Share needs a yes or no for each prompt. With several seeds, a prompt's mean can be
    neither."""
    scale = SCALES[spec(metric).scale]
    if scale is Share and not np.isin(np.concatenate([first, second]), (0.0, 1.0)).all():
        return MeanShare
    return scale


@dataclass(frozen=True)
class PairedValues:
    """A metric's values in the base and the student, float64 (n,), over the prompts `ids` that have it in both.

    `direction` says which values are better: "higher" or "lower". `same`: both results are of the same files. `problem`
    is what the other prompts lack, and `left_out` names damaged samples, which do not count as a problem.
    `base_against_itself`: the base's values come from comparing each of its samples with itself.
    """

    metric: str
    direction: str
    base: np.ndarray
    student: np.ndarray
    ids: tuple[str, ...] = ()
    unit: str = ""
    same: bool = False
    problem: str | None = None
    left_out: tuple[str, ...] = ()
    base_against_itself: bool = False

    @cached_property
    def scale(self) -> type[Difference]:
        return scale_of(self.metric, self.base, self.student)

    @cached_property
    def losses(self) -> Difference:
        """The drops that make the student worse."""
        return (
            self.scale(self.base, self.student) if self.direction == "higher" else self.scale(self.student, self.base)
        )

    @cached_property
    def gains(self) -> Difference:
        """The drops that make the base worse."""
        return self.scale(self.losses.second, self.losses.first)

    @cached_property
    def moving(self) -> tuple[np.ndarray, np.ndarray]:
        """Which prompts move in the base and in the student. On other scales than that of flow, all do."""
        least = FLOW_FLOOR if self.scale is Ratio else -math.inf
        return self.base > least, self.student > least

    @cached_property
    def judged(self) -> PairedValues:
        """The pairs whose mean change is judged: those that move on both sides, since a clip that stands still has no
        ratio to one that moves. An exact test judges how many have `stopped`."""
        both = self.moving[0] & self.moving[1]
        if self.same or both.all():
            return self
        return replace(self, base=self.base[both], student=self.student[both], ids=tuple(compress(self.ids, both)))

    @cached_property
    def stopped(self) -> StoppedPrompts:
        base, student = self.moving
        return StoppedPrompts(int(base.sum()) - int(student.sum()), int((base != student).sum()), len(base))


def verdict(gain: Interval | None, margin: float | None) -> str:
    """What the interval of the mean gain says. A positive gain means that the student is better.

    SAME if the interval lies between -margin and +margin; otherwise BETTER if it lies above 0, WORSE if below.
    UNDECIDED if it contains 0 and is too wide for the margin (or there is no margin), and if there is no interval.
    """
    if gain is None:
        return UNDECIDED
    if margin is not None and -margin < gain.low and gain.high < margin:
        return SAME
    return BETTER if gain.low > 0 else WORSE if gain.high < 0 else UNDECIDED
