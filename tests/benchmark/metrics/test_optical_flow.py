"""Optical flow against cases worked out by hand."""

import numpy as np
import pytest

from pdmd.benchmark.metrics.optical_flow import clip_magnitude, mean_magnitude


def test_mean_magnitude_and_clip_mean() -> None:
    flow = np.zeros((2, 2, 2), np.float32)
    flow[0, 0] = (3, 4)
    assert mean_magnitude(flow) == pytest.approx(5 / 4)
    assert clip_magnitude([1.0, 2.0, 6.0]) == 3.0
    with pytest.raises(ValueError, match="one frame"):
        clip_magnitude([])


def test_nan_is_an_error() -> None:
    with pytest.raises(ValueError, match="nan"):
        mean_magnitude(np.full((10, 10, 2), np.nan, np.float32))
