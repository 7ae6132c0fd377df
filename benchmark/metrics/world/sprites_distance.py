"""The metric `sprites_distance` says how much the images of one prompt differ, in the built-in test world `sprites`.

It is the mean perceptual distance over all pairs of a prompt's images, and higher is more diverse. The formula is that
of LPIPS, with the world's small encoder in place of AlexNet.
"""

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
