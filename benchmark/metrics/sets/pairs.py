"""Computes the cosines of all pairs of two sets of embeddings.

The whole matrix would take much memory, so it comes in blocks. This file also limits the size of a set.
"""

from collections.abc import Iterator

import numpy as np

from .jackknife import GROUPS

#: A set needs an image in each of the jackknife's groups. With more than the maximum, comparing all pairs would take
#: longer than embedding the images.
MIN_IMAGES, MAX_IMAGES = GROUPS, 10_000
ROWS_PER_BLOCK = 1024  # this many rows of the matrix are in memory at once


def cosine_blocks(a: np.ndarray, b: np.ndarray) -> Iterator[np.ndarray]:
    """Yield the matrix of cosines (len(a), len(b)) in blocks of rows. The rows of `a` and `b` must have length 1."""
    for start in range(0, len(a), ROWS_PER_BLOCK):
        yield a[start : start + ROWS_PER_BLOCK] @ b.T
