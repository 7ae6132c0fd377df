"""Tests whether two sets of images show the same subjects, as sets from the same prompts do. Such sets are not
independent draws, which the metrics of sets assume.

This is a permutation test. Among independent draws, an image's nearest neighbour lies in the other set no more often
than it would if the images were dealt out to the sets at random. Images of the same prompt, however, are each other's
nearest neighbours.
"""

from __future__ import annotations

import numpy as np

from ..metrics.sets.pairs import cosine_blocks

#: The false-alarm rate is at most 1 / (PERMUTATIONS + 1).
PERMUTATIONS = 999


def share_subjects(base: np.ndarray, student: np.ndarray, rng: np.random.Generator) -> bool:
    """Return whether more images have their nearest neighbour in the other set than in any of the random splits. `base`
    and `student` are embeddings (n, d)."""
    nearest = _nearest_neighbours(np.concatenate([base, student]))

    def neighbours_across(is_base: np.ndarray) -> int:
        return int((is_base != is_base[nearest]).sum())

    is_base = np.arange(len(nearest)) < len(base)
    by_chance = [neighbours_across(rng.permutation(is_base)) for _ in range(PERMUTATIONS)]
    return neighbours_across(is_base) > max(by_chance)


def _nearest_neighbours(embeddings: np.ndarray) -> np.ndarray:
    """Return the index of each embedding's most similar other embedding, as an array (n,)."""
    nearest: list[int] = []
    for cosines in cosine_blocks(embeddings, embeddings):
        rows = np.arange(len(cosines))
        cosines[rows, len(nearest) + rows] = -np.inf  # an image is not its own neighbour
        nearest += cosines.argmax(axis=1).tolist()
    return np.array(nearest)
