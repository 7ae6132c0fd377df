"""Averages a column of items.csv, such as the contrast, by prompt, over the samples that both results can compare."""

from collections.abc import Sequence
from itertools import compress

import numpy as np

from pdmd.io.strict import ANY

from ...artefacts.detectors import Samples, blank, newly_pure_noise
from ...metrics.diversity.pictures_alike import nearest
from ...metrics.quality.sharpness import MIN_SHARPNESS
from ...metrics.table import PICTURES_ALIKE, SHARPNESS
from ...results.saved import key_of
from ...results.values import prompt_means
from .aligned_results import AlignedResults

CONTRAST = "grey_spread"  # the column of items.csv with a sample's contrast


def statistic_by_prompt(
    results: AlignedResults, column: str, corrects_noise: bool = True
) -> tuple[dict[str, float], dict[str, float]]:
    """Return each prompt's mean of a column, first for the base and then for the student.

    The ledger chooses the pairs. With `corrects_noise`, a sample of pure noise gets the worst value of sharpness and of
    `pictures_alike`. That is only turned off to record how much this rule changes.
    """
    means = []
    for samples, judged in zip(results.samples, results.ledger.rows(column), strict=True):
        is_counted = np.array([key_of(row) in judged for row in samples.rows], bool)
        keys = [key_of(row) for row in compress(samples.rows, is_counted)]
        numbers = _numbers(samples, column, is_counted, corrects_noise).tolist()
        # An empty cell reads as NaN, which is outside the range ANY of finite numbers.
        by_sample = {key: number for key, number in zip(keys, numbers, strict=True) if number in ANY}
        means.append(prompt_means(by_sample))
    return means[0], means[1]


def _numbers(samples: Samples, column: str, is_counted: np.ndarray, corrects_noise: bool) -> np.ndarray:
    """Return the numbers of the samples that `is_counted`, bool (n,), selects."""
    numbers = samples.column(column)[is_counted]
    if column == SHARPNESS and corrects_noise:  # pure noise has no detail
        return np.where(newly_pure_noise(samples)[is_counted], MIN_SHARPNESS, numbers)
    if column == PICTURES_ALIKE and is_counted.any():
        # An image's similarity to its nearest other image depends on which images count, so it is computed again from
        # the thumbnails. A ruined image counts as a copy, with similarity 1.
        is_ruined = (newly_pure_noise(samples) | blank(samples)) if corrects_noise else blank(samples)
        return np.where(is_ruined[is_counted], 1.0, nearest(samples.thumbnails[is_counted]))
    return numbers


def contrast_gain(results: AlignedResults, ids: Sequence[str]) -> np.ndarray | None:
    """Return the student's contrast divided by the base's for each prompt (n,), or None if a result lacks that column.

    A contrast that is missing or below 1 counts as 1, which keeps the ratio finite for a flat sample.
    """
    base, student = statistic_by_prompt(results, CONTRAST)
    if not (base and student):
        return None
    return np.array([max(student.get(prompt, 1), 1) / max(base.get(prompt, 1), 1) for prompt in ids])
