"""Gives a result's sharpness as the geometric mean over its prompts, which is the figure that its gate judges.

A result stores the arithmetic mean, which a few detailed scenes dominate. The two means can move in opposite
directions: a published student's arithmetic mean fell from 657 to 639, while its geometric mean rose from 536 to 583.
So wherever people read "sharpness", it is the geometric mean.
"""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from ...metrics.table import SHARPNESS
from ...results.saved import SavedResult
from ...results.schema import Metric
from ...results.values import prompt_means, values
from ...samples.rounds import MIN_PROMPTS_OVER_SEEDS
from ...stats import t_interval

#: The name under which a baseline's history stores the geometric mean, beside the arithmetic mean.
GEOMETRIC = "geometric_sharpness"


def with_geometric_sharpness(saved: SavedResult) -> list[Metric]:
    """Return a result's metrics, plus the metric GEOMETRIC if it has the sharpness.

    Raises UserError if the result is damaged.
    """
    result = saved.result
    stored = result.metric(SHARPNESS)
    if stored is None or result.record(SHARPNESS).is_custom or not result.has_prompts:
        return list(result.metrics)
    sharpness = values(saved, SHARPNESS)
    by_prompt = sharpness.averaged  # the arithmetic mean of each prompt's samples
    if saved.rows(SHARPNESS) is saved.items and len(by_prompt) >= MIN_PROMPTS_OVER_SEEDS:
        # The gate of such a suite compares single clips, so the mean of a prompt's samples is geometric too.
        mean_logs = prompt_means({key: np.log(value) for key, value in sharpness.samples.items()})
        by_prompt = {prompt: np.exp(mean_logs[prompt]) for prompt in by_prompt}
    if not by_prompt:
        return list(result.metrics)
    logs = np.log(list(by_prompt.values()))
    interval = t_interval(logs)
    if interval:
        interval = replace(interval, low=float(np.exp(interval.low)), high=float(np.exp(interval.high)))
    return [*result.metrics, replace(stored, name=GEOMETRIC, value=float(np.exp(logs.mean())), interval=interval)]


def as_shown(metrics: Sequence[Metric]) -> list[Metric]:
    """Return the metrics as people read them, where "sharpness" has the value of GEOMETRIC.

    If there is no GEOMETRIC, the stored sharpness is renamed to "sharpness, arithmetic mean".
    """
    by_name = {metric.name: metric for metric in metrics}
    if GEOMETRIC in by_name:
        by_name[SHARPNESS] = replace(by_name.pop(GEOMETRIC), name=SHARPNESS)
    elif SHARPNESS in by_name:
        by_name[SHARPNESS] = replace(by_name[SHARPNESS], name=f"{SHARPNESS}, arithmetic mean")
    return list(by_name.values())
