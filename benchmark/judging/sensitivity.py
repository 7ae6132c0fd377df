"""Estimates what a gate could have shown with its prompts, and how many prompts it would need to be decided.

These estimates are advice for the user, and decide nothing.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from scipy.special import ndtr, ndtri

from ..stats import ROUNDING, Interval
from .paired_tests import MAX_GAIN, Ratio, RisingRatio

POWER = 0.8  # the probability of detection at which a loss counts as detectable
#: The power that advice plans for. It is higher, because the estimate is rough and every loss has to be decided.
ADVISED_POWER = 0.95


@dataclass(frozen=True)
class Sensitivity:
    """The normal approximation to the confidence interval of one loss. Ratios are approximated as logarithms.

    tails      the chances that the true loss lies below and above the interval
    scale      the name of the metric's scale (paired_tests.py); on the scale "ratio", a loss is a share of the base
    direction  which values of the metric are better

    Below, `ndtr` is the standard normal distribution function, and `ndtri` is its inverse.
    """

    loss: float
    interval: Interval
    tails: tuple[float, float]
    margin: float
    scale: str
    direction: str = "higher"

    @property
    def p_of_staying_within(self) -> float:
        """The p-value of "the loss is within the margin", adjusted for multiple tests.

        The upper tail is the whole error rate. For the lower tail, that rate has been split among all losses that can
        fail the comparison. So the ratio of the tails is Bonferroni's factor.
        """
        p = ndtr(-self._excess / self._error_below)
        return min(1.0, float(p) * self.tails[1] / self.tails[0])

    @property
    def p_of_exceeding(self) -> float:
        """The p-value of "the loss exceeds the margin"."""
        return float(ndtr(self._excess / self._error_above))

    @property
    def detectable(self) -> float:
        """The smallest true loss that fails a not-worse gate with the probability POWER."""
        drop = self._on_normal_scale(self.margin) + self._error_below * float(ndtri(POWER) - ndtri(self.tails[0]))
        if self.scale != Ratio.name:
            return drop
        return Ratio.as_loss(drop) if self.direction == "higher" else RisingRatio.as_loss(drop)

    @property
    def power(self) -> float:
        """The probability that a loss of twice the margin fails a not-worse gate."""
        return float(ndtr(self._on_normal_scale(self.margin) / self._error_below + ndtri(self.tails[0])))

    @property
    def unchanged(self) -> float:
        """The probability that an unchanged model, whose true loss is 0, passes the gate."""
        return float(ndtr(self._on_normal_scale(self.margin) / self._error_above + ndtri(self.tails[1])))

    def prompts_needed(self, prompts: int) -> int:
        """Return about how many prompts would decide the gate with the probability ADVISED_POWER.

        The answer is at least twice the present number of `prompts`. A loss that is very close to the margin would need
        endless prompts, so it counts as half a margin away.
        """
        if self._excess > 0:  # the gate is heading for a failure, which the lower end decides
            error, tail = self._error_below, self.tails[0]
        else:
            error, tail = self._error_above, self.tails[1]
        distance = max(abs(self._excess), self._on_normal_scale(self.margin) / 2)
        growth = (error * (ndtri(ADVISED_POWER) - ndtri(tail)) / distance) ** 2
        return math.ceil(prompts * max(2.0, growth))

    @property
    def _excess(self) -> float:
        """How far the loss lies beyond the margin; negative if it lies within."""
        return self._on_normal_scale(self.loss) - self._on_normal_scale(self.margin)

    @property
    def _error_below(self) -> float:
        return self._standard_error(self.interval.low, self.tails[0])

    @property
    def _error_above(self) -> float:
        return self._standard_error(self.interval.high, self.tails[1])

    def _standard_error(self, end: float, tail: float) -> float:
        """Return the standard error that would put an end of the interval at `end`. The interval may be asymmetric, so
        each end has its own."""
        distance = abs(self._on_normal_scale(end) - self._on_normal_scale(self.loss))
        return max(ROUNDING, distance / -float(ndtri(tail)))

    def _on_normal_scale(self, loss: float) -> float:
        """Return a loss on the scale on which it is taken to be normal.

        A difference stays as it is, and a share of the base becomes a log ratio. For example, if higher values are
        better, a loss of 0.2 becomes -log(0.8).
        """
        if self.scale != Ratio.name:
            return loss
        sign = -1 if self.direction == "higher" else 1
        return sign * math.log(max(1 + sign * loss, 1 / MAX_GAIN))
