"""LPIPS says how much the images of one prompt differ from each other. It is one of the paper's four metrics.

A prompt is sampled with several seeds. Its value is the mean LPIPS distance (features/lpips.py) over all pairs of its
images, at their own size. Higher is more diverse.
"""

import math

from .common.inputs import SeedsView
from .common.spec import ALIKE, MetricSpec, bounded


def lpips(samples: SeedsView) -> float:
    return samples.mean_over_pairs(samples.network.distances(samples.images))


SPEC = MetricSpec(
    unit="mean distance of pairs",
    direction="higher",
    better="more diverse",
    worse="less diverse",
    interval=bounded(0, math.inf),
    network="lpips_trunk",
    title="LPIPS",
    ends=("least diverse", "most diverse"),
    of_seeds=lpips,
    diagnosis=ALIKE,
)
