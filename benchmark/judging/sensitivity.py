"""The power analysis of a gate: what it could have shown with its prompts, and how many prompts would decide it.

It gives advice such as "about 80 prompts would decide", and decides nothing itself. The usual gate, "not-worse", fails
if the interval's lower end is above the margin, and passes if its upper end is below it. So each answer here takes the
standard error behind one of these ends, and applies the textbook formula for a one-sided z-test.

For example, a loss of 0.10 has the interval 0.03 to 0.15. If the lower end lies z = 2.33 standard errors below the loss
(a tail of 1 %), its standard error is 0.07 / 2.33 = 0.03.
"""

import math
from dataclasses import replace

from scipy.special import ndtr as normal_cdf
from scipy.special import ndtri as normal_quantile

from ..stats import ROUNDING
from .checks import UNDECIDED
from .evidence import POWER, MeasuredGate
from .gate_files import NON_INFERIOR
from .paired_values import PairedValues
from .scales import MAX_GAIN, Ratio, RisingRatio

#: The power that advice plans for. It exceeds POWER, because the estimate is rough and every loss has to be decided.
ADVISED_POWER = 0.95


def with_sensitivity(outcome: MeasuredGate, paired: PairedValues, tails: tuple[float, float]) -> MeasuredGate:
    """Return the outcome with the power analysis of its worst loss, or unchanged if that loss has no interval.

    `tails` are the chances that the true loss lies below and above the interval.
    """
    interval = outcome.losses[0].interval
    if interval is None:
        return outcome

    # The normal approximation. The interval may be asymmetric, so each end has its own standard error.
    loss, margin = _on_normal_scale(outcome.losses[0].loss, paired), _on_normal_scale(outcome.margin, paired)
    lower_tail, upper_tail = tails
    lower_z, upper_z = -float(normal_quantile(lower_tail)), -float(normal_quantile(upper_tail))
    lower_error = max(ROUNDING, abs(_on_normal_scale(interval.low, paired) - loss) / lower_z)
    upper_error = max(ROUNDING, abs(_on_normal_scale(interval.high, paired) - loss) / upper_z)

    if outcome.require == NON_INFERIOR:  # the upper end decides
        # The p-value of "the loss exceeds the margin", and the chance that a model without any loss passes.
        p = float(normal_cdf((loss - margin) / upper_error))
        unchanged = float(normal_cdf(margin / upper_error - upper_z))
        return replace(outcome, bound=interval.high, level=1 - upper_tail, adjusted=p, unchanged=unchanged)

    # The p-value of "the loss is within the margin", adjusted for the number of gates. The upper tail is the whole
    # error rate, and the lower tail is this loss's part of it. So the ratio of the tails is Bonferroni's factor.
    adjusted = min(1.0, float(normal_cdf((margin - loss) / lower_error)) * upper_tail / lower_tail)
    # The chance that a true loss of twice the margin fails the gate. That loss lies one margin beyond the limit.
    power = float(normal_cdf(margin / lower_error - lower_z))
    # The smallest true loss that fails the gate with the chance POWER.
    detectable = margin + lower_error * (float(normal_quantile(POWER)) + lower_z)
    if paired.scale.name == Ratio.name:  # back from the logarithm
        detectable = (Ratio if paired.direction == "higher" else RisingRatio).as_loss(detectable)

    needed = None
    if outcome.status == UNDECIDED:
        error, z = (lower_error, lower_z) if loss > margin else (upper_error, upper_z)  # the end that would decide
        needed = _prompts_needed(paired, abs(loss - margin), margin, error, z)
    return replace(
        outcome,
        bound=interval.low,
        level=1 - lower_tail,
        adjusted=adjusted,
        detectable=detectable,
        power=power,
        needed=needed,
    )


def _on_normal_scale(loss: float, paired: PairedValues) -> float:
    """Return a loss on the scale on which it is taken to be normal.

    A difference stays as it is, and a share of the base becomes a log ratio. For example, if higher values are better,
    a loss of 0.2 becomes -log(0.8).
    """
    if paired.scale.name != Ratio.name:
        return loss
    if paired.direction == "higher":
        return -math.log(max(1 - loss, 1 / MAX_GAIN))  # the floor keeps a total loss finite
    return math.log(max(1 + loss, 1 / MAX_GAIN))


def _prompts_needed(paired: PairedValues, distance: float, margin: float, standard_error: float, z: float) -> int:
    """Return about how many prompts would decide a gate whose loss lies at this `distance` from its margin. The answer
    is at least twice the present number.

    A loss that is very close to the margin would need endless prompts, so it counts as half a margin away. With an
    interval over seeds, the estimate is precise, so its real distance is used.
    """
    is_over_seeds = paired.clips is not None
    least_distance, power = (ROUNDING, POWER) if is_over_seeds else (margin / 2, ADVISED_POWER)
    # The standard error falls with the square root of the number of prompts, which has to grow by this factor.
    growth = (standard_error * (normal_quantile(power) + z) / max(distance, least_distance)) ** 2
    return math.ceil(len(paired.base) * max(2.0, growth))
