"""Cosine similarities of embeddings of length 1."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import numpy as np

#: The embeddings of one prompt's samples, by seed.
BySeed = Mapping[int, np.ndarray]
LENGTH_TOLERANCE = 1e-3  # for an embedding, which should have length 1
PAIRS_IN_MEMORY = 2**22


def cosines(embeddings: np.ndarray) -> np.ndarray:
    """Cosine similarity of all pairs, float64 (n, n), of embeddings (n, d) of length 1.

    Raises ValueError for another length, which means that the network failed.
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
    """One value for each of the `vectors` (n, d), computed from its cosines with all `others` (m, d).

    The cosines come in blocks, to save memory: `reduce` gets the indices of a block's vectors (k,) and their cosines
    (k, m), and returns their values (k,).
    """
    blocks = np.array_split(np.arange(len(vectors)), len(vectors) * len(others) // PAIRS_IN_MEMORY + 1)
    return np.concatenate([reduce(rows, vectors[rows] @ others.T) for rows in blocks])


def seed_means(prompts: Sequence[BySeed]) -> np.ndarray:
    """The mean embedding of each prompt, float64 (n, d)."""
    return np.stack([np.mean([*by_seed.values()], axis=0, dtype=np.float64) for by_seed in prompts])
