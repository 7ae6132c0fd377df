"""Pairs each metric's values seed by seed, for an interval over seeds (../scales.py).

Such an interval needs the values of single samples, because the logarithm of a prompt's mean depends on how many seeds
went into it. So each sample becomes a prompt of its own, and is paired and corrected like any prompt. For example, the
second seed of "m003" becomes the prompt "m003/1". In the suite `diversity`, a group of eight seeds takes the place of a
sample.

A metric that compares prompts with each other, such as `content`, has no such values, and stays over prompts.
"""

from collections.abc import Mapping
from dataclasses import replace

import numpy as np

from ...results.saved import Key, SavedResult, key_of
from ..paired_values import PairedValues
from ..scales import Halves
from .aligned_results import AlignedResults
from .motion_values import with_motion_corrected
from .pair_metrics import pair_all


def values_by_seed(results: AlignedResults) -> dict[str, PairedValues]:
    """Return the paired values of single samples or groups, by metric. Their `halves` say where each came from."""
    draws = results.draw_count
    base_ids: dict[Key, str] = {}
    student_ids: dict[Key, str] = {}
    indices = {}  # "m003/1" -> the index of its prompt, and of its sample or group within that prompt
    for prompt_index, (prompt, pairs) in enumerate(results.paired_seeds.items()):
        for place, (base_seed, student_seed) in enumerate(pairs):
            draw = min(place // results.seeds_per_draw, draws - 1)
            base_ids[prompt, base_seed] = student_ids[prompt, student_seed] = f"{prompt}/{draw}"
            indices[f"{prompt}/{draw}"] = prompt_index, draw

    split = replace(results, base=_renamed(results.base, base_ids), student=_renamed(results.student, student_ids))
    all_values, _ = with_motion_corrected(pair_all(split, across_prompts=False), split)
    by_metric = {}
    for values in all_values:
        values = values.of_prompts(indices)
        if values.ids:
            prompt_indices, draw_indices = np.array([indices[key] for key in values.ids]).T
            by_metric[values.metric] = replace(values, halves=Halves(prompt_indices, draw_indices, draws))
    return by_metric


def _renamed(saved: SavedResult, ids: Mapping[Key, str]) -> SavedResult:
    """Return the result with these ids for its samples. A sample without a partner keeps its id."""
    samples = []
    for row, sample in zip(saved.items, saved.samples, strict=True):
        samples.append(replace(sample, id=ids.get(key_of(row), sample.id)))
    return saved.with_samples(samples)
