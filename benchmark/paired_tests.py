"""Paired tests of a metric in two results, prompt by prompt: the scale on which they are compared, and the verdict."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import compress

import numpy as np
from scipy import special

from . import stats
from .metrics.optical_flow import MAX_CREEP
from .metrics.table import DIS, FLOW, spec
from .stats import Cells, Interval, PValue

#: Pixels a frame. A clip with less flow stands still. Of the built-in world's 440 rendered clips, the still ones are
#: below it by a factor of 1000, and the moving ones are all above it.
FLOW_FLOOR = 0.01
#: Flow below this share of the base's mean flow is invisible beside the other clips, unless it exceeds MAX_CREEP.
VISIBLE_SHARE = 0.1
#: The fewest prompts that can prove a loss. With fewer, all prompts lose too often by chance.
MIN_PROMPTS = 4
MAX_LOG_GAIN = float(np.log(1e6))  # keeps the bounds of two or three very different prompts finite
MAX_NONCENTRALITY = 1e6  # beyond it scipy's noncentral t is NaN; at it the probability is 0 or 1
POWER = 0.8  # the probability of detection at which an effect counts as detectable
BETTER, SAME, WORSE, UNDECIDED = "better", "same within margin", "worse", "undecided"


class Difference:
    """The scale of most metrics: how far the mean drops from `first` to `second`, float64 (n,), one value per prompt.

    Gates decide by `margin_p_value` and `bound`; `p_value` is only reported. Drops and margins are numbers on this
    scale. `inner` converts a drop as users state it to the scale, and `stated` converts it back.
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
        """The probability that the bound at 1 - alpha exceeds the margin if the true mean is `drop`, for this n and
        spread."""
        if stats.all_equal(self.drops):
            return float(stats.t_margin_p_value(np.full(len(self.drops), drop), margin) <= alpha)
        return t_power(self.drops, drop - margin, alpha)

    def detectable(self, margin: float, alpha: float) -> float:
        """The smallest true drop that a gate at level alpha detects with probability POWER, for this n and spread."""
        step = self._step(margin)
        while self.power(margin + step, margin, alpha) < POWER:
            step *= 2
        return stats.root(lambda drop: self.power(drop, margin, alpha) - POWER, margin, margin + step)

    def needed(self, margin: float, alpha: float) -> int:
        """About how many prompts it takes to show, with probability POWER, on which side of the margin the mean drop
        lies.

        The result is at least twice the present number. A mean drop that is closer to the margin than half the margin
        counts as half a margin away.
        """
        mean = float(self.drops.mean())
        if stats.all_equal(self.drops):  # no spread: this many prompts with the same drop are needed
            needed = math.log(alpha) / math.log(margin / mean if mean > margin else 1 - margin)
        else:
            distance = max(abs(margin - mean), margin / 2)
            z = special.ndtri(1 - alpha) + special.ndtri(POWER)
            needed = (z * self.drops.std(ddof=1) / distance) ** 2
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
    """The scale of optical flow and sharpness: differences of logarithms, in which a still clip counts as FLOW_FLOOR.
    Users state a drop as the share that is lost."""

    name = "ratio"

    @property
    def floor(self) -> float:
        return FLOW_FLOOR

    @cached_property
    def drops(self) -> np.ndarray:
        return np.log(np.maximum(self.first, self.floor)) - np.log(np.maximum(self.second, self.floor))

    @staticmethod
    def inner(drop: float) -> float:
        return float(-np.log1p(-drop))

    @staticmethod
    def stated(drop: float) -> float:
        return float(-np.expm1(min(-drop, MAX_LOG_GAIN)))


class SmallRatio(Ratio):
    """The scale "ratio" for a metric with values below FLOW_FLOOR. Zero counts as a tenth of the smallest of them."""

    @property
    def floor(self) -> float:
        values = np.concatenate([self.first, self.second])
        return float(values[values > 0].min()) / 10


class MeanShare(Difference):
    """The scale of shares if each value is a mean over several seeds."""

    name = "share"


class Share(MeanShare):
    """The scale of shares if each value is yes (1) or no (0)."""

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
    """How many of `n` prompts have lost all motion. `count` is the number of prompts that stop minus the number that
    start to move, and `differ` is their sum."""

    count: int
    differ: int
    n: int

    def margin_p_value(self, margin: float) -> float:
        """p-value of "the share of stopped prompts is within the margin", by the sign test and the binomial test."""
        by_chance = special.bdtr((self.differ - self.count) // 2, self.differ, 0.5)
        return float(max(by_chance, special.bdtrc(self.count - 1, self.n, margin)))

    def bound(self, level: float) -> float:
        """The lower confidence bound of the share of stopped prompts (Clopper and Pearson)."""
        return float(special.betaincinv(self.count, self.n - self.count + 1, 1 - level))

    def within(self, margin: float) -> float:
        """p-value of "the share of stopped prompts exceeds the margin". It is 0 if no prompt has stopped."""
        return float(special.bdtr(self.count, self.n, margin)) if self.count > 0 else 0.0


@dataclass(frozen=True)
class MeanFlow:
    """The share of the mean flow that is lost, from the flows (n,) of both sides. Fast clips dominate it, whereas every
    prompt has the same weight on the scale `Ratio`."""

    base: np.ndarray
    student: np.ndarray

    @property
    def loss(self) -> float:
        return float(1 - self.student.mean() / self.base.mean())

    def highest_loss(self, level: float) -> float:
        """The upper end of the two-sided interval of the loss."""
        return 1 - stats.ratio_interval(self.student, self.base, level).low

    def losses(self, margin: float) -> Difference:
        """Drops whose mean is the loss, and whose t test at this margin is Fieller's test of a ratio. It raises fewer
        false alarms than the interval would if a few clips have most of the flow."""
        mean = self.base.mean()
        return Difference(margin + (1 - margin) * self.base / mean, self.student / mean)


SCALES = {"difference": Difference, "ratio": Ratio, "share": Share}


def t_power(drops: np.ndarray, distance: float, alpha: float) -> float:
    """The chance that Student's one-sided test at alpha rejects if the true mean lies `distance` beyond the margin and
    the spread is that of `drops`: a tail of the noncentral t distribution."""
    n, sd = len(drops), drops.std(ddof=1)
    noncentrality = np.clip(distance * np.sqrt(n) / sd, -MAX_NONCENTRALITY, MAX_NONCENTRALITY)
    critical_t = special.stdtrit(n - 1, 1 - alpha)
    below = special.nctdtr(n - 1, noncentrality, critical_t)
    return float(
        noncentrality > critical_t if np.isnan(below) else 1 - below
    )  # scipy gives NaN for some of the tiniest tails


def scale_of(metric: str, first: np.ndarray, second: np.ndarray, name: str = "") -> type[Difference]:
    """The scale of this `name`, by default the metric's own. `Share` needs a yes or no for each prompt, so means over
    several seeds get `MeanShare`."""
    scale, values = SCALES[name or spec(metric).scale], np.concatenate([first, second])
    if scale is Share and not np.isin(values, (0.0, 1.0)).all():
        return MeanShare
    if scale is Ratio and metric.removesuffix(DIS) != FLOW and ((values > 0) & (values <= FLOW_FLOOR)).any():
        return SmallRatio
    return scale


@dataclass(frozen=True)
class PairedValues:
    """A metric's values in the base and the student, float64 (n,), for the prompts `ids` that have a value in both.

    direction            which values are better: "higher" or "lower"
    same                 whether both results measured the same files
    problem              why the other prompts have no pair of values
    left_out             the damaged samples, which do not count as a problem
    base_against_itself  whether the base's values come from comparing each of its samples with itself
    other_scenes         whether most pairs show different scenes
    creeping             the prompts whose clips creep or stand still on both sides (artefacts/creep.py)
    moving_visibly       the prompts whose motion is visible on either side, even if their flow is low
    scale_name           the scale that the results record for the metric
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
    other_scenes: bool = False
    creeping: frozenset[str] = frozenset()
    moving_visibly: frozenset[str] = frozenset()
    scale_name: str = ""

    @property
    def is_flow(self) -> bool:
        return self.metric.removesuffix(DIS) == FLOW

    @cached_property
    def scale(self) -> type[Difference]:
        return scale_of(self.metric, self.base, self.student, self.scale_name)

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
    def visible_flow(self) -> np.ndarray:
        """The least flow that counts as visible motion in each prompt (n,), in pixels a frame."""
        mean = self.base.mean() if len(self.base) else 0.0
        floor = np.clip(VISIBLE_SHARE * mean, FLOW_FLOOR, MAX_CREEP)
        faster = np.maximum(self.base, self.student)  # choosing by the base alone would favour gains
        is_hidden_by_floor = self._among(self.moving_visibly) & (faster < 2 * floor)
        return np.where(is_hidden_by_floor, np.maximum(VISIBLE_SHARE * faster, FLOW_FLOOR), floor)

    def _among(self, ids: frozenset[str]) -> np.ndarray:
        """Which prompts have one of these ids, bool (n,)."""
        return np.array([key in ids for key in self.ids]) if self.ids else np.zeros(len(self.base), bool)

    @cached_property
    def is_visible(self) -> np.ndarray:
        """For optical flow: which prompts move visibly on at least one side, bool (n,)."""
        return (np.maximum(self.base, self.student) > self.visible_flow) & ~self._among(self.creeping)

    @cached_property
    def without_creep(self) -> PairedValues:
        """The values, changed so that invisible motion is neither a loss nor a gain."""
        student = np.where(self._among(self.creeping), self.base, self.student)
        floor = self.visible_flow if self.is_flow else -math.inf
        return replace(self, base=np.maximum(self.base, floor), student=np.maximum(student, floor))

    @cached_property
    def judged(self) -> PairedValues:
        """The pairs whose mean change is judged. For flow, these are the prompts with visible motion that stand still
        on neither side. A still clip has no ratio to a moving one, so stopped prompts are tested separately."""
        if self.same or not self.is_flow:
            return self.without_creep
        return self.without_creep._only(self.is_visible & (np.minimum(self.base, self.student) > FLOW_FLOOR))

    @cached_property
    def stopped(self) -> StoppedPrompts:
        if not self.is_flow:
            return StoppedPrompts(0, 0, len(self.base))
        stops = int((self.is_visible & (self.student <= FLOW_FLOOR)).sum())
        starts = int((self.is_visible & (self.base <= FLOW_FLOOR)).sum())
        return StoppedPrompts(stops - starts, stops + starts, len(self.base))

    @cached_property
    def mean_flow(self) -> MeanFlow | None:
        """None for metrics other than optical flow, and if too few prompts move visibly."""
        if not self.is_flow:
            return None
        visible = self._only(self.is_visible)
        if len(visible.base) < MIN_PROMPTS or visible.base.mean() <= FLOW_FLOOR:
            return None
        return MeanFlow(visible.base, visible.student)

    def _only(self, chosen: np.ndarray) -> PairedValues:
        ids = tuple(compress(self.ids, chosen))
        return replace(self, base=self.base[chosen], student=self.student[chosen], ids=ids)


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
