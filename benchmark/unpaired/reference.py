"""Turns an unconditional model's scores into a result that saving.py can store."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import Any

import numpy as np

from pdmd.io.checksums import json_sha256

from ..features.dino import Dinov2
from ..metrics.sets.jackknife import SMOOTH, pseudo_values
from ..samples.speed import SPEED, Speed
from ..suites import UNCONDITIONAL
from .images import ImageSet
from .result import KERNEL, PAIRED_KERNEL, SET_METRICS, SetScores
from .saving import GroupedMetric, MeasuredSet
from .shipped import sampler_record

#: The first seed of every set except the reference. The reference starts at 0, so it shares no noise with them.
SECOND_DRAW = 1_000_000


@dataclass(frozen=True)
class Reference:
    """The reference's `images`, the `identity` of the sampler that made them, and the `encoder` that embedded them."""

    images: ImageSet
    identity: Mapping[str, Any]
    encoder: Dinov2

    def as_result(self, scores: SetScores, name: str, identity: Mapping[str, Any], speed: Speed) -> MeasuredSet:
        """Return the scores of the model with this `name` and `identity` as a result to save.

        The result has only one kernel distance, which is the paired distance if that was computed. Each metric's
        `estimator` names the reference, so that results against different references are never compared.
        """
        embeddings = scores.images.embeddings
        # The checksum covers everything that decides the reference's embeddings. 0 is its first seed.
        checksum = json_sha256(sampler_record(self.identity, self.encoder.digest, 0), sort_keys=True)
        estimator = f"DINOv2, {len(embeddings)} images against the {self.images.name} ({checksum[:12]})"
        metrics = {}
        for metric in scores.shown:
            estimate = scores.metrics[metric]
            values = pseudo_values(estimate.value, self._without_one_group(scores, metric))
            metrics[KERNEL if metric == PAIRED_KERNEL else metric] = GroupedMetric(estimate, values, estimator)
        return MeasuredSet(
            suite=UNCONDITIONAL,
            name=name,
            identity=identity,
            seeds=range(SECOND_DRAW, SECOND_DRAW + len(embeddings)),
            metrics=metrics,
            images=scores.images.shown,
            provenance={"dinov2": self.encoder.provenance(), SPEED: asdict(speed)},
        )

    def _without_one_group(self, scores: SetScores, metric: str) -> np.ndarray:
        """Return a metric's replicates that leave out one group each, which pseudo-values need. Precision and coverage
        are computed again, because their replicates in `scores` leave out several groups."""
        spec = SET_METRICS[metric]
        if spec.jackknife == SMOOTH:  # the jackknife that leaves out one group at a time
            return scores.replicates[metric]
        return spec.replicates(SMOOTH, self.images.embeddings, scores.images.embeddings)
