"""Describes the two metrics of the built-in teacher `mixture`, whose samples are points from a mixture of known modes.

mode_weights  the total variation between the modes' shares of the points and their true weights
mode_spread   by how much the points' standard deviation around their modes differs from the true one, as a share of it

`Mixture.measure` has the formulas, and unpaired/points.py computes the metrics.
"""

from ...stats import t_interval
from ..common.spec import FAR, MetricSpec

WEIGHTS = MetricSpec(
    unit="total variation",
    direction="lower",
    better="closer to the true weights",
    worse="further from the true weights",
    interval=t_interval,
    diagnosis=FAR,
)
SPREAD = MetricSpec(
    unit="relative error",
    direction="lower",
    better="closer to the true spread",
    worse="further from the true spread",
    interval=t_interval,
    diagnosis=FAR,
)
