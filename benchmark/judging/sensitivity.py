"""The power analysis of a gate: what it could have shown with its prompts, and how many prompts would decide it.

It gives advice such as "about 80 prompts would decide", and decides nothing itself. The usual gate, "not-worse", fails
if the interval's lower end is above the margin, and passes if its upper end is below it. So each answer here takes the
standard error behind one of these ends, and applies the textbook formula for a one-sided z-test.
"""

import math
from dataclasses import dataclass

from scipy.special import ndtr as normal_cdf
from scipy.special import ndtri as normal_quantile

from ..stats import ROUNDING, Interval
from .evidence import POWER
from .scales import MAX_GAIN, Ratio, RisingRatio

#: The power that advice plans for. It exceeds POWER, because the estimate is rough and every loss has to be decided.
ADVISED_POWER = 0.95


@dataclass(frozen=True)
class Sensitivity:
    """The normal approximation to the confidence interval of one loss. Ratios are approximated as logarithms.

    `lower_tail` and `upper_tail` are the chances that the true loss lies below and above the interval. On the scale
    "ratio", a loss is a share of the base.
    """

    loss: float
    interval: Interval
    lower_tail: float
    upper_tail: float
    margin: float
    scale: str
    direction: str = "higher"

    @property
    def p_against_within_margin(self) -> float:
        """The p-value of "the loss is within the margin", adjusted for multiple tests.

        The upper tail is the whole error rate. For the lower tail, that rate has been split among all losses that can
        fail the comparison. So the ratio of the tails is Bonferroni's factor.
        """
        p = normal_cdf(-self._loss_minus_margin / self._lower_standard_error)
        return min(1.0, float(p) * self.upper_tail / self.lower_tail)

    @property
    def p_against_beyond_margin(self) -> float:
        """The p-value of "the loss exceeds the margin"."""
        return float(normal_cdf(self._loss_minus_margin / self._upper_standard_error))

    @property
    def detectable_loss(self) -> float:
        """The smallest true loss that fails a not-worse gate with the probability POWER."""
        standard_errors_beyond = float(normal_quantile(POWER)) + _critical_z(self.lower_tail)
        drop = self._on_normal_scale(self.margin) + self._lower_standard_error * standard_errors_beyond
        if self.scale != Ratio.name:
            return drop
        return Ratio.as_loss(drop) if self.direction == "higher" else RisingRatio.as_loss(drop)

    @property
    def power(self) -> float:
        """The probability that a loss of twice the margin fails a not-worse gate."""
        z_of_margin = self._on_normal_scale(self.margin) / self._lower_standard_error
        return float(normal_cdf(z_of_margin - _critical_z(self.lower_tail)))

    @property
    def chance_that_unchanged_passes(self) -> float:
        """The probability that an unchanged model, whose true loss is 0, passes the gate."""
        z_of_margin = self._on_normal_scale(self.margin) / self._upper_standard_error
        return float(normal_cdf(z_of_margin - _critical_z(self.upper_tail)))

    def prompts_needed(self, prompt_count: int, is_over_seeds: bool = False) -> int:
        """Return about how many prompts would decide the gate with the probability ADVISED_POWER.

        The answer is at least twice the present `prompt_count`. A loss that is very close to the margin would need
        endless prompts, so it counts as half a margin away.

        An interval over seeds is narrow enough to show that a loss really is that close. The estimate is then taken as
        it is, and the probability is POWER.
        """
        if self._loss_minus_margin > 0:  # the gate is heading for a failure, which the lower end decides
            standard_error, tail = self._lower_standard_error, self.lower_tail
        else:
            standard_error, tail = self._upper_standard_error, self.upper_tail
        if is_over_seeds:
            least_distance, power = ROUNDING, POWER
        else:
            least_distance, power = self._on_normal_scale(self.margin) / 2, ADVISED_POWER
        distance = max(abs(self._loss_minus_margin), least_distance)
        # The standard error falls with the square root of the number of prompts, which has to grow by this factor.
        growth = (standard_error * (normal_quantile(power) + _critical_z(tail)) / distance) ** 2
        return math.ceil(prompt_count * max(2.0, growth))

    @property
    def _loss_minus_margin(self) -> float:
        return self._on_normal_scale(self.loss) - self._on_normal_scale(self.margin)

    @property
    def _lower_standard_error(self) -> float:
        return self._standard_error(self.interval.low, self.lower_tail)

    @property
    def _upper_standard_error(self) -> float:
        return self._standard_error(self.interval.high, self.upper_tail)

    def _standard_error(self, end: float, tail: float) -> float:
        """Return the standard error that would put an end of the interval at `end`. The interval may be asymmetric, so
        each end has its own."""
        distance = abs(self._on_normal_scale(end) - self._on_normal_scale(self.loss))
        return max(ROUNDING, distance / _critical_z(tail))

    def _on_normal_scale(self, loss: float) -> float:
        """Return a loss on the scale on which it is taken to be normal.

        A difference stays as it is, and a share of the base becomes a log ratio. For example, if higher values are
        better, a loss of 0.2 becomes -log(0.8).
        """
        if self.scale != Ratio.name:
            return loss
        sign = -1 if self.direction == "higher" else 1
        return sign * math.log(max(1 + sign * loss, 1 / MAX_GAIN))


def _critical_z(tail: float) -> float:
    return -float(normal_quantile(tail))
