"""What a comparison of sets found, as numbers and in words."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from .. import set_metrics
from ..set_metrics import Estimate, SetMetric, replicates, with_interval
from .images import ImageSet

SCHEMA_VERSION = 1
KERNEL = "kernel_distance"


@dataclass(frozen=True)
class Column:
    """A metric of sets: its name for people, its formula, the range of its values, and how to print them."""

    title: str
    formula: SetMetric
    low: float
    high: float
    style: str


COLUMNS = {
    KERNEL: Column("kernel distance", set_metrics.kernel_distance, -math.inf, math.inf, ".0f"),
    "frechet_distance": Column("Fréchet distance", set_metrics.frechet_distance, 0, math.inf, ".3f"),
    "precision": Column("precision", set_metrics.precision, 0, 1, ".2f"),
    "coverage": Column("coverage", set_metrics.coverage, 0, 1, ".2f"),
}
LEGEND = (
    "In DINOv2's embeddings, with 95 % intervals. Lower distances are better. Precision is the share of images that "
    "resemble the reference; coverage is the share of the reference that they reach."
)


@dataclass(frozen=True)
class Row:
    """One set against the reference. `without_group` has the jackknife replicates of its kernel distance."""

    images: ImageSet
    metrics: dict[str, Estimate]
    without_group: np.ndarray

    @property
    def distance(self) -> float:
        return self.metrics[KERNEL].value

    def minus(self, other: Row) -> Estimate:
        """How much larger this kernel distance is than that of another set from the same seeds."""
        return with_interval(self.distance - other.distance, self.without_group - other.without_group)


def measure(reference: np.ndarray, images: ImageSet) -> Row:
    """All metrics of a set against the reference's embeddings."""
    metrics, without_group = {}, {}
    for name, column in COLUMNS.items():
        without_group[name] = replicates(column.formula, reference, images.embeddings)
        value = column.formula(reference, images.embeddings)
        metrics[name] = with_interval(value, without_group[name], column.low, column.high)
    return Row(images, metrics, without_group[KERNEL])


@dataclass(frozen=True, repr=False)
class SetComparison:
    """Sets against a reference. `summary` has the answer in words, `details` what else belongs into the JSON.

    No gate judges sets, so like a comparison without a measurement it is "undecided"."""

    title: str
    summary: Sequence[str]
    reference: ImageSet
    rows: Sequence[Row]
    notes: Sequence[str]
    details: dict[str, Any]
    verdict: str = "undecided"
    passed: bool = False

    def __str__(self) -> str:
        return "\n".join([self.title, *self.summary])

    __repr__ = __str__
