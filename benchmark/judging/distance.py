"""The distance of the student's samples to the base's. It has no gate: a good student may have a style of its own."""

from __future__ import annotations

import numpy as np

from ..metrics.sets.jackknife import GROUPS, Estimate, pseudo_values
from ..metrics.sets.kernel_distance import paired_kernel_distance
from ..metrics.sets.pairs import MIN_IMAGES
from ..samples.preview import evenly
from ..stats import t_interval
from .align.aligned_results import AlignedResults
from .align.paired_values import MIN_CONTENT_PROMPTS, content_embeddings

#: At most this many evenly spaced pairs are used, because the cost is quadratic in their number.
MAX_PAIRS = 2000


def distance_to_base(results: AlignedResults) -> Estimate | None:
    """The paired kernel distance of DINOv2's embeddings, with its 95 % interval. None if a result has no such
    embeddings, or if there are too few pairs."""
    base, student = content_embeddings(results)
    pairs = []
    for number, prompt in enumerate(sorted(base)):
        for base_seed, student_seed in zip(sorted(base[prompt]), sorted(student[prompt]), strict=False):
            pairs.append((number, base[prompt][base_seed], student[prompt][student_seed]))
    if len(pairs) < MIN_IMAGES:
        return None
    prompts, base_vectors, student_vectors = zip(*evenly(pairs, MAX_PAIRS), strict=True)
    return distance_over_prompts(np.array(prompts), np.array(base_vectors), np.array(student_vectors))


def distance_over_prompts(prompts: np.ndarray, base: np.ndarray, student: np.ndarray) -> Estimate:
    """The distance of paired embeddings (n, d), whose `prompts` (n,) are numbers. The seeds of a prompt are not
    independent, so the jackknife leaves out whole prompts. The interval of one or two prompts only describes those."""
    _, prompt_indices = np.unique(prompts, return_inverse=True)
    groups = prompt_indices % GROUPS
    if groups.max() + 1 < MIN_CONTENT_PROMPTS:
        groups = np.arange(len(prompts)) % GROUPS
    distance = paired_kernel_distance(base, student)
    replicates = []
    for group in np.unique(groups):
        is_kept = groups != group
        replicates.append(paired_kernel_distance(base[is_kept], student[is_kept]))
    interval = t_interval(pseudo_values(distance, np.array(replicates)))
    assert interval is not None
    return Estimate(distance, interval.low, interval.high)
