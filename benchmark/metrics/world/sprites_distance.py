"""Sprites distance: the mean perceptual distance over all pairs of a prompt's images. Higher is more diverse.

It is computed like LPIPS, with the built-in world's small encoder in place of AlexNet.
"""

from __future__ import annotations

from ..common.spec import MetricSpec, bounded
from ..lpips import lpips

SPEC = MetricSpec(
    unit="mean distance of pairs",
    direction="higher",
    better="more diverse",
    worse="less diverse",
    interval=bounded(0, 2),
    network="sprites",
    world=True,
    of_seeds=lpips,
)
