"""Cosine similarities of embeddings, for the metrics that ask how alike samples are.

All embeddings have length 1, so the cosine of two embeddings is their dot product.
"""

from collections.abc import Callable, Mapping, Sequence

import numpy as np

#: The embeddings of one prompt's samples, by seed.
BySeed = Mapping[int, np.ndarray]
LENGTH_TOLERANCE = 1e-3  # for an embedding, which should have length 1
PAIRS_IN_MEMORY = 2**22  # `by_cosines` holds about this many cosines at a time


def cosines(embeddings: np.ndarray) -> np.ndarray:
    """Return the cosines of all pairs of embeddings (n, d), as float64 (n, n).

    Raises ValueError if an embedding's length is not 1, which means that the network has failed.
    """
    e = embeddings.astype(np.float64)
    lengths = np.linalg.norm(e, axis=-1)
    if not (abs(lengths - 1) < LENGTH_TOLERANCE).all():
        raise ValueError(f"embeddings must have length 1, these have {lengths.min():.3g} to {lengths.max():.3g}")
    e /= lengths[:, None]
    return e @ e.T


def by_cosines(
    vectors: np.ndarray, others: np.ndarray, reduce: Callable[[np.ndarray, np.ndarray], np.ndarray]
) -> np.ndarray:
    """Return one value for each of the `vectors` (n, d), which `reduce` computes from its cosines with all `others` (m,
    d).

    To save memory, `reduce` is called for a block of k vectors at a time. It gets their indices (k,) and their cosines
    (k, m), and returns their values (k,). For example, this gives each vector's cosine with the nearest of the others:

        by_cosines(vectors, others, lambda rows, block: block.max(axis=1))
    """
    blocks = np.array_split(np.arange(len(vectors)), len(vectors) * len(others) // PAIRS_IN_MEMORY + 1)
    return np.concatenate([reduce(rows, vectors[rows] @ others.T) for rows in blocks])


def seed_means(prompts: Sequence[BySeed]) -> np.ndarray:
    """Return each prompt's mean embedding over its seeds, float64 (prompts, d)."""
    return np.stack([np.mean([*by_seed.values()], axis=0, dtype=np.float64) for by_seed in prompts])
