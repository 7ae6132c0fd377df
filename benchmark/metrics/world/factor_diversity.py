"""The metric `factor_diversity` says how much the samples of one prompt vary in whatever the prompt leaves open.

It exists only in the built-in toy worlds, whose scenes consist of a few "factors", such as colour and shape. A program,
the `Reader`, recognises these factors in each sample, and the result is the sample's "reading".

If a prompt states no colour, its seeds should give different colours. The metric is the mean normalised entropy of the
factors that are left open, from 0 to 1.
"""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import numpy as np

from pdmd.domains.open import Reader

from ..common.arithmetic import mean
from ..common.inputs import ClipsByPrompt, SeedsView
from ..common.spec import ALIKE, MetricSpec, bounded


def factor_diversity(samples: SeedsView) -> float:
    """Return the metric for the samples of one prompt: the mean `entropy` of the factors that it leaves open."""
    assert samples.reader
    return mean(open_entropies(samples.reader, samples.prompt, samples.readings).values())


def open_entropies(reader: Reader, prompt: str, readings: Sequence[Mapping[str, str | None]]) -> dict[str, float]:
    """Return the `factor_entropies` of a prompt's samples. The reader knows the factors, and which of them the prompt
    states."""
    choices = reader.choices(clips=True)
    read = {name: choices[name] for name in readings[0] if name in choices}  # other metrics note facts there too
    return factor_entropies(readings, reader.stated(prompt), read)


def factor_entropies(
    readings: Sequence[Mapping[str, str | None]], stated: Iterable[str], values: Mapping[str, int]
) -> dict[str, float]:
    """Return the `entropy` of each factor that a prompt leaves open, by the factor's name.

    `readings` has the factors that were read in each of the prompt's samples. `stated` names the factors that the
    prompt states, and `values` has each factor's number of possible values. Raises ValueError if the prompt states
    every factor.
    """
    stated = set(stated)
    entropies = {}
    for name, count in values.items():
        if name not in stated:
            entropies[name] = entropy([reading[name] for reading in readings], count)
    if not entropies:
        raise ValueError("the prompt leaves no factor open")
    return entropies


def entropy(readings: Sequence[str | None], values: int) -> float:
    """Return how evenly n readings of a factor spread over its possible values, of which there are `values`.

    The result is H / log(min(n, values)), where H is the entropy of the values' shares. For example, it is 0 for
    ["red", "red"], and 1 for ["red", "blue"]. An illegible reading (None) counts as the most common value, which gives
    the lowest result. Raises ValueError for fewer than two readings or values.
    """
    n = len(readings)
    if min(n, values) < 2:
        raise ValueError(f"{n} readings of a factor with {values} values have no spread")
    legible_counts = sorted(Counter(reading for reading in readings if reading is not None).values())
    smaller_counts = legible_counts[:-1]
    largest_count = n - sum(smaller_counts)  # includes the illegible readings
    shares = [count / n for count in (*smaller_counts, largest_count)]
    return max(0.0, -math.fsum(share * math.log(share) for share in shares) / math.log(min(n, values)))


def expected_entropy(n: int, values: int) -> float:
    """Return the expected `entropy` of n readings that are drawn evenly and independently from this many values.

    That is the score of a model without any preference. The entropy is a sum over the values, and the count of each
    value is binomial.
    """
    from scipy.stats import binom  # slow to import, and only needed here

    counts = np.arange(1, n + 1)
    per_value = -(binom.pmf(counts, n, 1 / values) * counts / n * np.log(counts / n)).sum()
    return values * float(per_value) / math.log(min(n, values))


def details(prompts: ClipsByPrompt) -> dict[str, Any]:
    """Return the notes for result.json: what a model without any preference would score, each factor's mean entropy,
    and the share of illegible readings. `prompts` has each prompt's samples, whose `facts` hold their readings."""
    reader, seeds = prompts[0][0].reader, max(map(len, prompts))
    assert reader
    # The expected entropy of each factor if all its values were equally likely
    even = {name: expected_entropy(seeds, n) for name, n in reader.choices(clips=True).items()}
    by_factor: dict[str, list[float]] = {name: [] for name in even}
    even_scores, readings = [], []
    for samples in prompts:
        entropies = open_entropies(reader, samples[0].prompt, [sample.facts for sample in samples])
        even_scores.append(mean(even[name] for name in entropies))
        for name, value in entropies.items():
            by_factor[name].append(value)
            readings += [sample.facts[name] for sample in samples]
    return {
        "an_even_draw_scores": mean(even_scores),
        "by_factor": {name: mean(values) for name, values in by_factor.items() if values},
        "illegible_readings": readings.count(None) / len(readings),
    }


SPEC = MetricSpec(
    unit="normalised entropy",
    direction="higher",
    better="more diverse",
    worse="less diverse",
    interval=bounded(0, 1),
    world=True,
    ends=("least diverse", "most diverse"),
    of_seeds=factor_diversity,
    details=details,
    diagnosis=ALIKE,
)
