"""The metric `frechet_sprites` says how far a model's samples, as a set, lie from those of its base model.

It is a Fréchet distance, like FID, for the built-in test world `sprites`. Both models sample the same prompts, and the
world's small encoder embeds the samples. A distance between two sets has no value for a single sample or prompt. So
SPEC has no formula, and result.py adds the metric once the base model is scored.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np
from scipy import special

from ... import stats
from ..common.similarity import BySeed
from ..common.spec import MetricSpec
from ..sets.frechet_distance import frechet_distance

NAME = "frechet_sprites"
GROUPS = 20  # the prompts are split into at most this many groups, of which the jackknife leaves out one at a time
MIN_PROMPTS = 4


@dataclass(frozen=True)
class Distance:
    """The Fréchet distance between two models.

    value     the distance without its bias
    interval  the confidence interval of `value`
    biased    the plain estimate, which few samples make too large
    samples   the number of samples of each model
    """

    value: float
    interval: stats.Interval
    biased: float
    samples: int


def frechet_sprites(model: Sequence[BySeed], base: Sequence[BySeed]) -> Distance:
    """Return the distance between two models. Each argument has every prompt's embeddings by seed, and both must have
    the same prompts and seeds."""
    x = np.concatenate([with_deviations(samples) for samples in model])
    y = np.concatenate([with_deviations(samples) for samples in base])
    prompt_of_row = np.repeat(np.arange(len(model)), [len(samples) for samples in model])
    count = min(GROUPS, len(model))
    groups = [np.flatnonzero(prompt_of_row % count == k) for k in range(count)]
    value, interval = jackknife(groups, lambda rows: frechet_distance(x[rows], y[rows]))
    return Distance(value, interval, frechet_distance(x, y), len(x))


def with_deviations(samples: BySeed) -> np.ndarray:
    """Return one prompt's embeddings (n, d), each followed by its deviation from their mean: (n, 2 d).

    The deviations show a loss of diversity. A model that always shows the same thing for a prompt looks like any other
    model in the embeddings alone, but its deviations are zero.
    """
    x = np.stack([samples[seed] for seed in sorted(samples)])
    return np.concatenate([x, x - x.mean(0)], axis=1)


def jackknife(groups: Sequence[np.ndarray], statistic: Callable[[np.ndarray], float]) -> tuple[float, stats.Interval]:
    """Return a statistic of a set without its bias, and the 95 % interval of that value.

    `groups` splits the indices of the set's rows into groups, and `statistic` takes the indices of the rows to use.
    The statistic is computed again with each group left out in turn. These replicates show its bias of order 1 / n
    (Quenouille), and also give the standard error for a t interval.
    """
    g, everything = len(groups), np.concatenate(groups)
    on_all = statistic(everything)
    replicates = np.array([statistic(np.concatenate([*groups[:k], *groups[k + 1 :]])) for k in range(g)])
    value = g * on_all - (g - 1) * replicates.mean()
    standard_error = np.sqrt((g - 1) / g * ((replicates - replicates.mean()) ** 2).sum())
    t_quantile = special.stdtrit(g - 1, (1 + stats.LEVEL) / 2)
    half = t_quantile * standard_error
    method = f"jackknife over {g} groups of prompts"
    return float(value), stats.Interval(float(value - half), float(value + half), stats.LEVEL, method)


SPEC = MetricSpec(
    unit="of the world's variance",
    direction="lower",
    better="nearer to the base model",
    worse="further from the base model",
    interval=None,
    network="sprites",
    world=True,
    title="Fréchet distance",
)
