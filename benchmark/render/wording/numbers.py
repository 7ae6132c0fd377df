"""Formats the numbers, intervals and lists of a report."""

import math
from collections.abc import Sequence

from ...judging.comparison import Comparison
from ...judging.scales import Ratio, Share

DIGITS, MAX_DIGITS = 2, 6  # significant digits of a change
UNITS = {Ratio.name: " %", Share.name: " points"}  # by scale; such values are multiplied by 100
SMALLEST_SHARE = 1e-5  # a change below 0.001 % is rounding, and is shown as 0
#: An interval is open-ended if it reaches beyond this gain, and this many times as far up as down.
LARGE_GAIN, LOPSIDED = 0.5, 2


def amount(value: float, scale: str, digits: int = DIGITS, sign: str = "") -> str:
    """Format a change with its unit. For example, -0.0945 is "-9.5 %" as a ratio, and "-9.5 points" as a share."""
    return number(value, scale, digits, sign) + UNITS.get(scale, "")


def number(value: float, scale: str, digits: int = DIGITS, sign: str = "") -> str:
    """Format a change without its unit. With `sign="+"`, a positive number gets a plus sign."""
    if scale in UNITS:
        value = 100 * value if abs(value) >= SMALLEST_SHARE else 0.0
    rounded = float(f"{value:.{digits}g}") + 0.0  # + 0.0 turns -0 into 0
    return f"{rounded:{sign if rounded else ''}.{MAX_DIGITS}g}"


def digits_beside(end: float, margin: float | None) -> int:
    """Return how many digits the end of an interval needs to show on which side of the margin it lies.

    For example, 0.2004 needs four digits beside a margin of 0.2.
    """
    if margin is None or math.isclose(end, margin):
        return DIGITS
    for digits in range(DIGITS, MAX_DIGITS):
        printed = float(f"{end:.{digits}g}")
        if not math.isclose(printed, margin) and (printed > margin) == (end > margin):
            return digits
    return MAX_DIGITS


def is_open_ended(change: float, low: float, high: float) -> bool:
    """Return whether the upper end of a relative change says nothing, as in "+10 % (-20 to +300)".

    That happens with a few very uneven prompts. Reports then print only the lower end, which can decide a gate.
    """
    return low <= 0 and high > LARGE_GAIN and high - change > LOPSIDED * (change - low)


def prompt_count(comparison: Comparison) -> int:
    """Return the number of prompts that a report states: the most on which any metric was compared."""
    return max((change.n for change in comparison.changes), default=0)


def counted(count: int, units: str) -> str:
    """Return a count with the plural noun `units` in the right number, such as "8 prompts" or "1 prompt"."""
    return f"{count} {units.removesuffix('s') if count == 1 else units}"


def with_and(items: Sequence[str]) -> str:
    """Join one or more items as in "a, b and c"."""
    return f"{', '.join(items[:-1])} and {items[-1]}" if len(items) > 1 else items[0]
