"""The distance of the student's samples to the base's. It has no gate: a good student may have a style of its own."""

from __future__ import annotations

import numpy as np

from ...media.glimpse import evenly
from ...metrics.sets.jackknife import SMOOTH, Estimate
from ...metrics.sets.kernel_distance import paired_kernel_distance
from ...metrics.sets.pairs import MIN_IMAGES
from ..align.aligned_results import AlignedResults
from ..align.paired_values import content_embeddings, has_dinov2

#: At most this many evenly spaced pairs are used, because the cost is quadratic in their number.
MAX_PAIRS = 2000


def distance_to_base(results: AlignedResults) -> Estimate | None:
    """The paired kernel distance of DINOv2's embeddings, with its 95 % interval. None if a result has no such
    embeddings, or if there are too few pairs."""
    if not (has_dinov2(results.base) and has_dinov2(results.student)):
        return None
    base, student = content_embeddings(results)
    pairs = []
    for prompt in sorted(base.keys() & student.keys()):
        for base_seed, student_seed in zip(sorted(base[prompt]), sorted(student[prompt]), strict=False):
            pairs.append((base[prompt][base_seed], student[prompt][student_seed]))
    if len(pairs) < MIN_IMAGES:
        return None
    twins, samples = np.array(evenly(pairs, MAX_PAIRS)).swapaxes(0, 1)
    replicates = SMOOTH.replicates(paired_kernel_distance, twins, samples)
    return SMOOTH.interval(paired_kernel_distance(twins, samples), replicates)
