"""LPIPS against cases worked out by hand. test_references.py tests the network."""

import numpy as np
import pytest

from pdmd.benchmark.metrics.common.arithmetic import pair_mean


def test_the_mean_is_over_pairs_and_no_image_meets_itself() -> None:
    matrix = np.array([[9.0, 1, 2], [1, 9, 6], [2, 6, 9]])
    assert pair_mean(matrix) == 3
    with pytest.raises(ValueError, match="no pair"):
        pair_mean(np.ones((1, 1)))
    with pytest.raises(ValueError, match="nan"):
        pair_mean(np.full((2, 2), np.nan))
