"""Small calculations that several metrics share.

The means refuse NaN, so that the output of a failed estimator never passes as a value. They raise ValueError instead,
which is how a metric says that a sample has no value. The message is shown to the user as the reason.
"""

import math
from collections.abc import Callable, Iterable, Sequence

import cv2
import numpy as np

MAD = 1.4826  # turns a median absolute deviation into the standard deviation of a normal distribution
#: The reasons for which a clip has no value in several metrics of motion.
ONE_FRAME = "a clip of one frame has no flow"
NO_FRAME_RATE = "the file states no frame rate, which it needs"


def magnitude(flow: np.ndarray) -> np.ndarray:
    """Return the length of each flow vector, such as (H, W) for a flow (H, W, 2)."""
    return np.sqrt(flow[..., 0] ** 2 + flow[..., 1] ** 2)


def percentiles(values: np.ndarray, *percents: float) -> list[float]:
    """Return these percentiles of all values, interpolated linearly. On pictures, this is faster than np.percentile."""
    ordered, results = np.sort(values, axis=None), []
    for percent in percents:
        position = percent / 100 * (len(ordered) - 1)
        below, above = float(ordered[math.floor(position)]), float(ordered[math.ceil(position)])
        results.append(below + (above - below) * (position % 1))
    return results


def squared_difference(picture: np.ndarray, distance: int) -> float:
    """Return the mean squared difference between pixels that lie `distance` apart in a picture (H, W).

    The mean along the rows and the mean along the columns are added.
    """
    pairs = (picture[:, distance:], picture[:, :-distance]), (picture[distance:], picture[:-distance])
    return sum(cv2.norm(*pair, cv2.NORM_L2SQR) / pair[0].size for pair in pairs)


def mean(values: Iterable[float]) -> float:
    """Return the mean of the values. Raises ValueError if there are none, or if a value is not finite."""
    values = list(values)
    if not values:
        raise ValueError("there is no sample to take a mean of")
    return finite(math.fsum(values) / len(values), "mean")


def mean_over_prompts[T](prompts: Iterable[Sequence[T]], value: Callable[[T], float]) -> float:
    """Return the mean of `value(sample)`, in which each prompt counts equally, however many samples it has.

    `prompts` holds the samples of each prompt.
    """
    return mean(mean(map(value, samples)) for samples in prompts)


def pair_mean(matrix: np.ndarray) -> float:
    """Return the mean over all pairs i < j of a symmetric matrix (n, n). Raises ValueError if n is below 2."""
    n = len(matrix)
    if n < 2:
        raise ValueError("a single image has no pair")
    return finite(float(matrix[np.triu_indices(n, 1)].mean()), "mean over pairs")


def finite(value: float, what: str) -> float:
    """Return the value if it is finite. Otherwise raise ValueError, with `what` as the value's name."""
    if not math.isfinite(value):
        raise ValueError(f"{what} is {value}: the estimator failed on this clip")
    return value
