"""What a comparison of sets found, as numbers and in words."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from ..judging.checks import CheckedResult
from ..metrics.sets.coverage import coverage, coverage_replicates
from ..metrics.sets.frechet_distance import frechet_distance
from ..metrics.sets.jackknife import COUNTING, SMOOTH, Estimate, Jackknife, Replicates, SetMetric
from ..metrics.sets.kernel_distance import kernel_distance, kernel_distance_replicates, paired_kernel_distance
from ..metrics.sets.precision import precision, precision_replicates
from .images import ImageSet

SCHEMA_VERSION = 1
KERNEL, PAIRED_KERNEL = "kernel_distance", "paired_kernel_distance"


@dataclass(frozen=True)
class SetMetricSpec:
    """A metric of sets: its name for people, its formula, and the format of its values. A `share` lies between 0 and 1;
    any other metric is at least `low`. `in_one_pass` is a faster way to its replicates."""

    title: str
    formula: SetMetric
    style: str
    low: float = -math.inf
    share: bool = False
    in_one_pass: Replicates | None = None

    @property
    def jackknife(self) -> Jackknife:
        return COUNTING if self.share else SMOOTH

    def replicates(self, jackknife: Jackknife, reference: np.ndarray, samples: np.ndarray) -> np.ndarray:
        if self.in_one_pass:
            return self.in_one_pass(reference, samples, jackknife.kept_groups())
        return jackknife.replicates(self.formula, reference, samples)

    def estimate(self, reference: np.ndarray, samples: np.ndarray) -> tuple[Estimate, np.ndarray]:
        """The metric with its interval, and its jackknife replicates."""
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
    "In DINOv2's embeddings, with 95 % intervals. Lower distances are better. Precision is the share of images that "
    "resemble the reference; coverage is the share of the reference that they reach."
)


@dataclass(frozen=True)
class SetScores:
    """One set against the reference: each metric's estimate and its jackknife replicates."""

    images: ImageSet
    metrics: dict[str, Estimate]
    replicates: dict[str, np.ndarray]

    @property
    def kernel(self) -> str:
        """The name of the more precise of the row's kernel distances."""
        return PAIRED_KERNEL if PAIRED_KERNEL in self.metrics else KERNEL

    @property
    def distance(self) -> float:
        return self.metrics[self.kernel].value

    @property
    def shown(self) -> list[str]:
        """The metrics for a table. Two estimates of the kernel distance would only confuse."""
        return [name for name in self.metrics if name != KERNEL or name == self.kernel]

    def minus(self, other: SetScores) -> Estimate:
        """This set's kernel distance minus the `other` set's, with an interval. Both sets have the same seeds."""
        name = self.kernel
        difference = self.metrics[name].value - other.metrics[name].value
        return SET_METRICS[name].jackknife.interval(difference, self.replicates[name] - other.replicates[name])


def score_set(reference: np.ndarray, images: ImageSet, twins: np.ndarray | None = None) -> SetScores:
    """All metrics of a set against the reference's embeddings. The paired kernel distance needs `twins`: the embeddings
    of the reference model's images from the same noise as this set."""
    metrics, replicates = {}, {}
    for name, metric in SET_METRICS.items():
        against = twins if name == PAIRED_KERNEL else reference
        if against is not None:
            metrics[name], replicates[name] = metric.estimate(against, images.embeddings)
    return SetScores(images, metrics, replicates)


@dataclass(frozen=True, repr=False)
class SetComparison(CheckedResult):
    """Sets against a reference. `summary` has the answer in words, `details` what else belongs into the JSON.

    No gate judges sets, so the verdict is "undecided", unless a check fails for damaged files, or for an artefact of
    nearly all images."""

    title: str
    summary: Sequence[str]
    reference: ImageSet
    rows: Sequence[SetScores]
    details: dict[str, Any]

    @property
    def failures(self) -> list[str]:
        return [check.under(check.name) for check in self.failed_checks]

    def __str__(self) -> str:
        return "\n".join([self.title, *self.summary])

    __repr__ = __str__
