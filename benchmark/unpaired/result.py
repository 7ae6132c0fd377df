"""Computes the metrics of a set of images against a reference set, and holds the outcome of a comparison of sets.

The metrics work on DINOv2 embeddings. Their intervals come from a jackknife: the images are dealt out to groups, and a
"replicate" is the metric without some of the groups.

The kernel distance (as in KID) has two estimates. The paired estimate is more precise, but needs the reference model's
images from the same noise as the set.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from ..judging.checks import CheckedResult, Statement
from ..metrics.sets.coverage import coverage, coverage_replicates
from ..metrics.sets.frechet_distance import frechet_distance
from ..metrics.sets.jackknife import COUNTING, SMOOTH, Estimate, Jackknife, Replicates, SetMetric
from ..metrics.sets.kernel_distance import kernel_distance, kernel_distance_replicates, paired_kernel_distance
from ..metrics.sets.precision import precision, precision_replicates
from .images import ImageSet

SCHEMA_VERSION = 1
KERNEL, PAIRED_KERNEL = "kernel_distance", "paired_kernel_distance"


def score_set(reference: np.ndarray, images: ImageSet, twins: np.ndarray | None = None) -> SetScores:
    """Return all metrics of a set against the reference's embeddings.

    `twins` are the embeddings of the reference model's images from the same noise as this set. Without them, the paired
    kernel distance is left out.
    """
    metrics, replicates = {}, {}
    for name, metric in SET_METRICS.items():
        against = twins if name == PAIRED_KERNEL else reference
        if against is not None:
            metrics[name], replicates[name] = metric.estimate(against, images.embeddings)
    return SetScores(images, metrics, replicates)


@dataclass(frozen=True)
class SetMetricSpec:
    """How a metric of sets is computed and shown.

    title        its name in tables
    formula      computes it from the embeddings of the reference and of the samples
    style        the format of its values, such as ".2f"
    low          its lowest possible value, at which the interval is cut; a share does not need it
    share        whether it is a proportion between 0 and 1
    in_one_pass  computes all replicates at once, which is faster than calling `formula` for each
    """

    title: str
    formula: SetMetric
    style: str
    low: float = -math.inf
    share: bool = False
    in_one_pass: Replicates | None = None

    @property
    def jackknife(self) -> Jackknife:
        """Return the jackknife for this metric. Precision and coverage count nearest neighbours, and need COUNTING,
        which leaves out several groups at a time. The distances use SMOOTH, which leaves out one group."""
        return COUNTING if self.share else SMOOTH

    def replicates(self, jackknife: Jackknife, reference: np.ndarray, samples: np.ndarray) -> np.ndarray:
        if self.in_one_pass:
            return self.in_one_pass(reference, samples, jackknife.kept_groups())
        return jackknife.replicates(self.formula, reference, samples)

    def estimate(self, reference: np.ndarray, samples: np.ndarray) -> tuple[Estimate, np.ndarray]:
        """Return the metric with its interval, and its jackknife replicates."""
        value = self.formula(reference, samples)
        replicates = self.replicates(self.jackknife, reference, samples)
        if self.share:
            return self.jackknife.share_interval(value, replicates, min(len(reference), len(samples))), replicates
        return self.jackknife.interval(value, replicates, self.low), replicates


SET_METRICS = {
    PAIRED_KERNEL: SetMetricSpec("kernel distance", paired_kernel_distance, ".1f"),
    KERNEL: SetMetricSpec("kernel distance", kernel_distance, ".0f", in_one_pass=kernel_distance_replicates),
    "frechet_distance": SetMetricSpec("Fréchet distance", frechet_distance, ".3f", low=0),
    "precision": SetMetricSpec("precision", precision, ".2f", share=True, in_one_pass=precision_replicates),
    "coverage": SetMetricSpec("coverage", coverage, ".2f", share=True, in_one_pass=coverage_replicates),
}
LEGEND = (
    "In DINOv2's embeddings. Lower distances are better. Precision is the share of images that resemble the "
    "reference; coverage is the share of the reference that they reach."
)


@dataclass(frozen=True)
class SetScores:
    """The scores of one set against the reference, which make one row of the table. `metrics` and `replicates` are
    keyed by the metric's name."""

    images: ImageSet
    metrics: dict[str, Estimate]
    replicates: dict[str, np.ndarray]

    @property
    def kernel(self) -> str:
        """Return the name of the most precise kernel distance that this set has."""
        return PAIRED_KERNEL if PAIRED_KERNEL in self.metrics else KERNEL

    @property
    def distance(self) -> float:
        return self.metrics[self.kernel].value

    @property
    def shown(self) -> list[str]:
        """Return the names of the metrics for a table. It gets only one estimate of the kernel distance, since two
        would confuse."""
        return [name for name in self.metrics if name != KERNEL or name == self.kernel]

    def minus(self, other: SetScores) -> Estimate:
        """Return this set's kernel distance minus the `other` set's, with an interval. Both sets must have the same
        seeds."""
        name = self.kernel
        difference = self.metrics[name].value - other.metrics[name].value
        return SET_METRICS[name].jackknife.interval(difference, self.replicates[name] - other.replicates[name])


@dataclass(frozen=True, repr=False)
class SetComparison(CheckedResult[Statement]):
    """The outcome of comparing one or more sets with a reference. `summary` has the answer in words, `rows` has the
    scores of each set, and `details` has further entries for the JSON.

    The metrics of sets have no threshold for passing or failing, so the verdict is usually "undecided". The comparison
    fails only for damaged files, or for an artefact in nearly all images.
    """

    title: str
    summary: Sequence[str]
    reference: ImageSet
    rows: Sequence[SetScores]
    details: dict[str, Any]

    @property
    def failures(self) -> list[str]:
        """Return a line for each failed check, which begins with the check's name."""
        return [check.line(check.name) for check in self.failed_checks]

    def __str__(self) -> str:
        return "\n".join([self.title, *self.summary])

    __repr__ = __str__
