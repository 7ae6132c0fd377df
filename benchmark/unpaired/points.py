"""Measures the toy teacher `mixture` and its students for `pdmd bench`. Their samples are points around a few modes.

There are two metrics, and 0 is best for both. `mode_weights` is the total variation between the shares of samples in
the modes and the modes' true weights. `mode_spread` says how far the standard deviation around the modes is from the
true one, as a fraction of it.
"""

from dataclasses import asdict

import numpy as np
import torch

from pdmd.io.checksums import json_sha256
from pdmd.io.files import identity_without_path
from pdmd.sample import Model, modes
from pdmd.teachers.families.mixture import Modes

from ..metrics.sets.jackknife import GROUPS, SMOOTH, pseudo_values
from ..suites import MIXTURE
from .saving import GroupedMetric, MeasuredSet


def measure_points(model: Model) -> tuple[Modes, MeasuredSet]:
    """Sample a model. Return how its samples spread over the modes, and the same measurements as a result to save.

    Raises UserError if the model has another teacher, or if a sample is not finite.
    """
    mixture, points = modes.mixture_samples(model)
    spread = mixture.measure(points)

    # Get each metric's interval from a jackknife, which leaves out one group of points at a time.
    groups = torch.arange(len(points)) % GROUPS
    without_one_group = [_metrics(mixture.measure(points[groups != group])) for group in range(GROUPS)]
    estimator = f"{len(points)} points against the mixture {json_sha256(asdict(mixture))[:12]}"
    metrics = {}
    for metric, value in _metrics(spread).items():
        replicates = np.array([values[metric] for values in without_one_group])
        estimate = SMOOTH.interval(value, replicates, low=0)
        metrics[metric] = GroupedMetric(estimate, pseudo_values(value, replicates), estimator)

    # Store the points' coordinates as the columns x0, x1 and so on.
    columns = {}
    for axis, coordinates in enumerate(points.T.tolist()):
        columns[f"x{axis}"] = [f"{coordinate:.6g}" for coordinate in coordinates]
    identity = identity_without_path(model.identity)
    seeds = range(len(points))
    return spread, MeasuredSet(MIXTURE, model.name, identity, seeds, metrics, columns=columns)


def _metrics(spread: Modes) -> dict[str, float]:
    return {"mode_weights": spread.weights_tv, "mode_spread": abs(spread.spread - 1)}
