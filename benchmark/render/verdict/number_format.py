"""Formats the change in a metric, and the ends of its interval."""

from __future__ import annotations

import math

from ...judging.paired_tests import Ratio, Share

DIGITS, MAX_DIGITS = 2, 6  # significant digits of a change
#: An interval is open-ended if it reaches beyond this gain, and this many times as far up as down.
LARGE_GAIN, LOPSIDED = 0.5, 2


def amount(value: float, scale: str, digits: int = 3, sign: str = "") -> str:
    """Format a change with its unit. For example, -0.0945 is "-9.45 %" as a ratio, and "-9.45 points" as a share."""
    return number(value, scale, digits, sign) + {Ratio.name: " %", Share.name: " points"}.get(scale, "")


def number(value: float, scale: str, digits: int = 3, sign: str = "") -> str:
    """Format a change without its unit, to `digits` significant digits. Ratios and shares are multiplied by 100.

    With `sign="+"`, a positive number gets a plus sign.
    """
    factor = 100 if scale in (Ratio.name, Share.name) else 1
    rounded = float(f"{factor * value:.{digits}g}") + 0.0  # + 0.0: 0, not -0
    return f"{rounded:{sign if rounded else ''}.{max(digits, MAX_DIGITS)}g}"


def digits_beside(end: float, margin: float | None) -> int:
    """Return how many significant digits an interval's end needs to show on which side of the margin it lies.

    For example, 0.2004 needs four digits beside a margin of 0.2. The result is between DIGITS and MAX_DIGITS.
    """
    if margin is None:
        return DIGITS
    for digits in range(DIGITS, MAX_DIGITS):
        printed = float(f"{end:.{digits}g}")
        if _side_of_margin(printed, margin) == _side_of_margin(end, margin):
            return digits
    return MAX_DIGITS


def _side_of_margin(end: float, margin: float) -> int:
    """Return 1 above the margin, -1 below it, and 0 on it."""
    if math.isclose(end, margin):
        return 0
    return 1 if end > margin else -1


def is_open_ended(change: float, low: float, high: float) -> bool:
    """Return whether the upper bound of a relative change is uninformative, as with a few very uneven prompts.

    That is so if the interval reaches from no gain or a loss up to a large gain, and much further up than down. Reports
    then print only the lower bound. Nothing is lost by that, since a gain cannot decide a gate.
    """
    return low <= 0 and high > LARGE_GAIN and high - change > LOPSIDED * (change - low)
