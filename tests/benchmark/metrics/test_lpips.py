"""LPIPS against cases worked out by hand. features/test_lpips.py tests the network."""

from __future__ import annotations

from types import SimpleNamespace

import numpy as np
import pytest

from pdmd.benchmark.metrics.common.arithmetic import pair_mean
from pdmd.benchmark.metrics.common.inputs import SeedsView
from pdmd.benchmark.metrics.lpips import lpips


def test_the_mean_is_over_pairs_and_no_image_meets_itself() -> None:
    matrix = np.array([[9.0, 1, 2], [1, 9, 6], [2, 6, 9]])
    assert pair_mean(matrix) == 3
    with pytest.raises(ValueError, match="no pair"):
        pair_mean(np.ones((1, 1)))
    with pytest.raises(ValueError, match="nan"):
        pair_mean(np.full((2, 2), np.nan))


def test_it_is_the_mean_distance_of_all_pairs() -> None:
    distances = np.array([[0, 0.1, 0.2], [0.1, 0, 0.6], [0.2, 0.6, 0]])
    samples = SeedsView("", np.zeros((3, 8, 8, 3), np.uint8), SimpleNamespace(distances=lambda images: distances))
    assert lpips(samples) == pytest.approx(0.3)
