"""Compares the student's samples with the base's as two distributions, by their stored DINOv2 embeddings.

- `distance_to_base` says how far apart they are. It is a kernel distance, as in KID.
- `coverage_of` says whether the student reaches all modes of the base. It is the coverage of Naeem et al.

Both are only reported. They do not affect the verdict, because a good student may have a style of its own.
"""

from dataclasses import dataclass

import numpy as np

from ..metrics.common.spec import share
from ..metrics.sets.coverage import NEIGHBOURS, covered, expected_coverage
from ..metrics.sets.jackknife import GROUPS, Estimate, pseudo_values
from ..metrics.sets.kernel_distance import paired_kernel_distance
from ..metrics.sets.pairs import MIN_IMAGES
from ..samples.preview import evenly
from ..stats import Interval, t_interval
from .align.aligned_results import AlignedResults
from .align.paired_embeddings import MIN_CONTENT_PROMPTS, content_embeddings

#: At most this many evenly spaced pairs are used, because the cost is quadratic in their number.
MAX_PAIRS = 2000


def distance_to_base(results: AlignedResults) -> Estimate | None:
    """Return the distance with its 95 % interval, or None without DINOv2's embeddings or with too few pairs."""
    base, student = content_embeddings(results)  # each by prompt, and then by seed
    pairs = []
    for number, prompt in enumerate(sorted(base)):
        # The two sides may have different seeds, so the n-th seed is paired with the n-th, and any surplus is dropped.
        # A prompt then weighs as much on one side as on the other.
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
    groups = prompt_indices % GROUPS  # the group of each pair
    if groups.max() + 1 < MIN_CONTENT_PROMPTS:
        groups = np.arange(len(prompts)) % GROUPS
    distance = paired_kernel_distance(base, student)
    replicates = []
    for left_out in np.unique(groups):
        is_kept = groups != left_out
        replicates.append(paired_kernel_distance(base[is_kept], student[is_kept]))
    interval = t_interval(pseudo_values(distance, np.array(replicates)))
    assert interval is not None
    return Estimate(distance, interval.low, interval.high)


@dataclass(frozen=True)
class Coverage:
    """The share of the base's samples that are covered by the student.

    A sample of the base is covered if some sample of the student is as close to it as its k-th nearest neighbour in the
    base.

    value       the share, as a mean over `n` prompts, with its confidence `interval`
    neighbours  k
    expected    the share that the base itself would reach with other seeds; None if prompts have only one sample
    """

    value: float
    interval: Interval | None
    n: int
    neighbours: int
    expected: float | None

    def __str__(self) -> str:
        interval = f" ({100 * self.interval.low:.0f} to {100 * self.interval.high:.0f})" if self.interval else ""
        expected = f"; the base with other seeds would reach about {100 * self.expected:.0f} %" if self.expected else ""
        return f"coverage: the student reaches {100 * self.value:.0f} % of the base's samples{interval}{expected}"


def coverage_of(results: AlignedResults) -> Coverage | None:
    """Return the student's coverage of the base, or None without DINOv2's embeddings or with too few prompts."""
    if not results.both_have("content"):  # that metric needs the same embeddings
        return None
    base, student = content_embeddings(results)  # each by prompt, and then by seed
    if len(base) < MIN_CONTENT_PROMPTS:
        return None
    base_vectors = np.concatenate([list(by_seed.values()) for by_seed in base.values()])
    student_vectors = np.concatenate([list(by_seed.values()) for by_seed in student.values()])
    seeds_per_prompt = [len(by_seed) for by_seed in base.values()]
    seeds = int(np.median(seeds_per_prompt))
    # k is at most half the number of seeds. Otherwise a sample's neighbourhood would hold all seeds of its prompt.
    neighbours = min(NEIGHBOURS, max(1, seeds // 2))
    is_covered = covered(base_vectors, student_vectors, neighbours)
    by_prompt = np.split(is_covered, np.cumsum(seeds_per_prompt)[:-1])
    shares = [float(reached.mean()) for reached in by_prompt]
    interval = share(shares)  # the confidence interval of a mean of values between 0 and 1
    # The expected share assumes that a sample's nearest neighbours all belong to its own prompt. Each prompt is then a
    # small experiment of its own, in which both sides draw `seeds` samples from one distribution.
    expected = expected_coverage(references=seeds, samples=seeds, neighbours=neighbours) if seeds > 1 else None
    return Coverage(float(np.mean(shares)), interval, len(base), neighbours, expected)
