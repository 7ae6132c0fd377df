"""Means and lengths that refuse NaN, so that a failed estimator never passes as a value."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from typing import TypeVar

import cv2
import numpy as np

T = TypeVar("T")
MAD = 1.4826  # turns a median absolute deviation into the standard deviation of a normal distribution
ONE_FRAME = "a clip of one frame has no flow"
NO_FRAME_RATE = "the file states no frame rate, which it needs"


def magnitude(flow: np.ndarray) -> np.ndarray:
    """The lengths (...) of vectors (..., 2)."""
    return np.sqrt(flow[..., 0] ** 2 + flow[..., 1] ** 2)


def percentiles(values: np.ndarray, *percents: float) -> list[float]:
    """Percentiles of all values, interpolated linearly. On pictures, this is faster than np.percentile."""
    ordered, results = np.sort(values, axis=None), []
    for percent in percents:
        position = percent / 100 * (len(ordered) - 1)
        below, above = float(ordered[math.floor(position)]), float(ordered[math.ceil(position)])
        results.append(below + (above - below) * (position % 1))
    return results


def squared_difference(picture: np.ndarray, distance: int) -> float:
    """The mean squared difference between the pixels of a picture (H, W) at this distance, summed over both axes."""
    pairs = (picture[:, distance:], picture[:, :-distance]), (picture[distance:], picture[:-distance])
    return sum(cv2.norm(*pair, cv2.NORM_L2SQR) / pair[0].size for pair in pairs)


def mean(values: Iterable[float]) -> float:
    """The mean of the values. Raises ValueError if there are none, or if one is not finite."""
    values = list(values)
    if not values:
        raise ValueError("there is no sample to take a mean of")
    return finite(math.fsum(values) / len(values), "mean")


def mean_over_prompts(prompts: Iterable[Sequence[T]], value: Callable[[T], float]) -> float:
    """The mean of `value` over the samples of several prompts. Each prompt counts once, with its samples' mean."""
    return mean(mean(map(value, samples)) for samples in prompts)


def pair_mean(matrix: np.ndarray) -> float:
    """Mean over the n (n - 1) / 2 pairs i < j of a symmetric (n, n). Raises ValueError for fewer than two."""
    n = len(matrix)
    if n < 2:
        raise ValueError("a single image has no pair")
    return finite(float(matrix[np.triu_indices(n, 1)].mean()), "mean over pairs")


def finite(value: float, what: str) -> float:
    """The value itself. Raises ValueError, which names `what`, for NaN and infinity."""
    if not math.isfinite(value):
        raise ValueError(f"{what} is {value}: the estimator failed on this clip")
    return value
