"""Measures how far the student's samples are from the base's.

The measure is a kernel distance, as in KID, between DINOv2's embeddings of paired samples. It does not affect the
verdict, because a good student may have a style of its own.
"""

from __future__ import annotations

import numpy as np

from ..metrics.sets.jackknife import GROUPS, Estimate, pseudo_values
from ..metrics.sets.kernel_distance import paired_kernel_distance
from ..metrics.sets.pairs import MIN_IMAGES
from ..samples.preview import evenly
from ..stats import t_interval
from .align.aligned_results import AlignedResults
from .align.embedding_values import MIN_CONTENT_PROMPTS, content_embeddings

#: At most this many evenly spaced pairs are used, because the cost is quadratic in their number.
MAX_PAIRS = 2000


def distance_to_base(results: AlignedResults) -> Estimate | None:
    """Return the distance with its 95 % interval, or None without DINOv2's embeddings or with too few pairs."""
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
    """Return the distance between paired embeddings (n, d), with a jackknife interval.

    `prompts` (n,) has the number of each pair's prompt. The seeds of a prompt are not independent, so the jackknife
    leaves out groups of whole prompts. With only one or two prompts it leaves out groups of pairs instead, and the
    interval then only describes those prompts.
    """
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
