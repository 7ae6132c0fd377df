"""The metrics of a test world: what its reader sees in samples, and `frechet_sprites`.

`frechet_sprites` says how far the outputs of a model, as a set, lie from the base model's on the same prompts. Every
result of a test world keeps the embeddings of its samples beside it, in embeddings.npz.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import numpy as np
from scipy import special

from pdmd.domains.open import Reader, Reading

from .. import metrics, stats
from ..media.sample_folder import Media
from ..metric_table import spec
from ..results import embeddings
from ..results.embeddings import Embeddings
from ..results.result import Metric, Missing
from .items import Item, PromptScore, Scored, embedded

NAME = "frechet_sprites"
GROUPS = 20  # of prompts, at most: the jackknife leaves out one at a time
LEAST_PROMPTS = 4


def fidelity(reader: Reader, prompt: str, reading: Reading, first_frame: str = "") -> float:
    """The share of the factors stated by the prompt, and by the description of its first frame, that a reading shows.

    Raises ValueError for a prompt that states nothing or does not belong to the embedded world.
    """
    stated = reader.stated(first_frame) | reader.stated(prompt)
    if not stated:
        raise ValueError("the prompt states no factor")
    return metrics.mean([reader.fidelity(stated, reading)])


def open_entropies(reader: Reader, items: Sequence[Item]) -> dict[str, float]:
    """The entropy of each factor that a prompt leaves open, over its samples, whose `facts` are what the reader sees.
    Raises ValueError if a sample could not be read."""
    for item in items:
        if not item.facts:
            raise ValueError(f"seed {item.seed}: {item.problems['fidelity']}")
    values = {name: reader.choices(clips=True)[name] for name in items[0].facts}
    return metrics.factor_entropies([item.facts for item in items], reader.stated(items[0].prompt), values)


def entropy_details(reader: Reader, prompts: Sequence[PromptScore], seeds: int) -> dict[str, Any]:
    """What people have to know beside factor diversity: what an even draw would score, each factor's mean entropy, and
    the share of readings that were not legible."""
    even = {name: metrics.expected_entropy(seeds, n) for name, n in reader.choices(clips=True).items()}
    by_factor: dict[str, list[float]] = {name: [] for name in even}
    even_scores, readings = [], []
    for prompt in prompts:
        if "factor_diversity" not in prompt.values:
            continue
        entropies = open_entropies(reader, prompt.items)
        even_scores.append(metrics.mean(even[name] for name in entropies))
        for name, entropy in entropies.items():
            by_factor[name].append(entropy)
            readings += [item.facts[name] for item in prompt.items]
    if not even_scores:
        return {}
    return {
        "seeds_a_prompt": seeds,
        "an_even_draw_scores": metrics.mean(even_scores),
        "by_factor": {name: metrics.mean(values) for name, values in by_factor.items() if values},
        "illegible_readings": readings.count(None) / len(readings),
    }


def frechet(x: np.ndarray, y: np.ndarray) -> float:
    """Squared Frechet distance between the Gaussians fitted to x (n, d) and y (m, d):
    |mean difference|^2 + tr(A + B - 2 (A B)^(1/2)), A and B the covariances (Dowson & Landau 1982).

    With A = X^T X and B = Y^T Y, the trace of the root is the sum of the singular values of X Y^T. Those are also the
    singular values of the product of the triangular factors of X and Y, which are small. So no root is taken of a
    matrix that rounding may have made indefinite.
    """
    x, y = x.astype(np.float64), y.astype(np.float64)
    means = x.mean(0) - y.mean(0)
    a = (x - x.mean(0)) / np.sqrt(len(x) - 1)
    b = (y - y.mean(0)) / np.sqrt(len(y) - 1)
    small_a, small_b = np.asarray(np.linalg.qr(a, mode="r")), np.asarray(np.linalg.qr(b, mode="r"))
    return float(means @ means + (a**2).sum() + (b**2).sum() - 2 * np.linalg.svdvals(small_a @ small_b.T).sum())


def jackknife(groups: Sequence[np.ndarray], statistic: Callable[[np.ndarray], float]) -> tuple[float, stats.Interval]:
    """A statistic of a set, without its bias, and its 95 % interval. The set consists of groups of indices.

    Leaving out each group in turn shows the bias of order 1 / n (Quenouille). The same values give the standard error
    and from it Student's interval.
    """
    g, everything = len(groups), np.concatenate(groups)
    whole = statistic(everything)
    parts = np.array([statistic(np.concatenate([*groups[:k], *groups[k + 1 :]])) for k in range(g)])
    value = g * whole - (g - 1) * parts.mean()
    half = special.stdtrit(g - 1, (1 + stats.LEVEL) / 2) * np.sqrt((g - 1) / g * ((parts - parts.mean()) ** 2).sum())
    method = f"jackknife over {g} groups of prompts"
    return float(value), stats.Interval(float(value - half), float(value + half), stats.LEVEL, method)


def measure(ours: Embeddings, base: Embeddings, expected: int, model: str, estimator: str) -> Metric | Missing:
    """The distance over the prompts for which both models have the same samples. `model` is the base model's name."""
    same = [key for key in ours if ours[key].keys() == base.get(key, {}).keys()]
    if len(same) < LEAST_PROMPTS:
        reason = f"only {len(same)} prompts have the same samples from both models; it takes {LEAST_PROMPTS}"
        return Missing(NAME, reason, "none: run the suite on more prompts")
    x = np.concatenate([_parts(ours[key]) for key in same])
    y = np.concatenate([_parts(base[key]) for key in same])
    prompt = np.repeat(np.arange(len(same)), [len(ours[key]) for key in same])
    g = min(GROUPS, len(same))
    groups = [np.flatnonzero(prompt % g == k) for k in range(g)]
    value, interval = jackknife(groups, lambda index: frechet(x[index], y[index]))
    return Metric(
        name=NAME,
        value=value,
        unit=spec(NAME).unit,
        direction=spec(NAME).direction,
        n=len(same),
        missing=expected - len(same),
        interval=interval,
        estimator=estimator,
        comparable_with_paper=False,
        details={"base": model, "samples": len(x), "with_its_bias": frechet(x, y)},
    )


def _parts(samples: dict[int, np.ndarray]) -> np.ndarray:
    """A prompt's embeddings (n, d), and beside them their deviations from their mean: (n, 2 d).

    A model that always shows the same thing for a prompt looks like any other in the first half. In the second half
    its deviations are zero.
    """
    x = np.stack([samples[seed] for seed in sorted(samples)])
    return np.concatenate([x, x - x.mean(0)], axis=1)


def embed(item: Item, frames: np.ndarray, encoder: Any) -> None:
    """Give an item the embedding of its frames, uint8 (F, H, W, 3), or the reason why it has none."""
    if encoder is not None:
        try:
            item.vectors[embeddings.WORLD] = encoder.clip(frames)
        except ValueError as error:
            item.problems[NAME] = str(error)


def against_base(scored: Scored, media: Media, encoder: Any, base: Path | None, command: str) -> Metric | Missing:
    """`frechet_sprites` of a scored folder. `base` is the folder of the base model's result, None if the run, which was
    started by the `command`, has none."""
    if base is None:
        model = f"{media.domain}-i2v" if "first_frames" in media.record else media.domain  # the world's teacher
        return Missing(NAME, "the base model was not measured in the same run", f"{command} --model {model}")
    of_base = embeddings.load(base / embeddings.WORLD)
    label = encoder.label(0, 0)
    return measure(embedded(scored.items, embeddings.WORLD), of_base, media.prompts, base.name, label)
