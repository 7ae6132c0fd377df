"""The cosines of all pairs of two sets, and the sizes of sets for which pdmd computes them."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from .jackknife import GROUPS

#: A set needs an image in each group. With more than the maximum, comparing all pairs would take longer than embedding.
MIN_IMAGES, MAX_IMAGES = GROUPS, 10_000
ROWS_PER_BLOCK = 1024  # of a matrix of all pairs that are in memory at once


def cosine_blocks(a: np.ndarray, b: np.ndarray) -> Iterator[np.ndarray]:
    """The matrix of cosines (len(a), len(b)), in blocks of rows."""
    for start in range(0, len(a), ROWS_PER_BLOCK):
        yield a[start : start + ROWS_PER_BLOCK] @ b.T
