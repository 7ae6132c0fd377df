"""Measures whether the student reaches all modes of the base. This does not affect the verdict.

It is the coverage of Naeem et al., on DINOv2's embeddings of both models' samples for the same prompts.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from ..metrics.common.spec import share as interval_of_shares
from ..metrics.sets.coverage import NEIGHBOURS, covered, expected_coverage
from ..stats import Interval
from .align.aligned_results import AlignedResults
from .align.embedding_values import MIN_CONTENT_PROMPTS, content_embeddings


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
    if not results.availability("content").in_both:  # that metric needs the same embeddings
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
    expected = expected_coverage(seeds, seeds, neighbours) if seeds > 1 else None
    return Coverage(float(np.mean(shares)), interval_of_shares(shares), len(base), neighbours, expected)
