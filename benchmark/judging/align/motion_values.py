"""Corrects the paired values of the metrics of motion, so that only motion which a viewer sees is compared.

    optical flow    slow drift is ignored, the two sides' grain is made equal, and tiny flows get a floor
    steadiness      slow drift is ignored
    subject_motion  see subjects.py; the metric is dropped if only the camera moves

`corrected(before, after, rule, note)` returns `after`, with a record of what the rule has changed for the report.
"""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from ...results.saved import key_of
from ..corrections import Rule
from ..paired_values import PairedValues
from ..scales import Halves
from .aligned_results import AlignedResults
from .corrected_values import ON_FLOOR, corrected
from .equal_noise import under_equal_noise
from .pair_metrics import pair_stored
from .subjects import compared_subject_motion


def with_motion_corrected(
    stored: Sequence[PairedValues], results: AlignedResults
) -> tuple[list[PairedValues], list[str]]:
    """Return the `stored` values of all metrics with those of motion corrected, and the notes on equal noise."""
    is_toy_world = results.base.result.metric("fidelity") is not None  # only the built-in toys have that metric
    all_values, noise_notes = [], list[str]()
    for values in stored:
        values = replace(values, same_files=results.same_files)
        is_subject_motion = results.is_subject_motion(values.metric)
        if values.ids and (values.is_flow or is_subject_motion):  # before one side is adjusted to the other
            values = replace(values, measured_means=(float(values.base.mean()), float(values.student.mean())))
        if values.is_flow or values.quantity == "steadiness":
            values = _without_slow_drift(values, results)

        if values.is_flow:
            if not is_toy_world:  # a toy world's clips have no grain
                values, noise_notes = under_equal_noise(values, results)
            all_values.append(corrected(values, replace(values, has_floor=True), Rule.FLOOR, ON_FLOOR))
        elif not is_subject_motion:
            all_values.append(values)
        elif subjects := compared_subject_motion(values, results):
            all_values.append(subjects)
    return all_values, noise_notes


def _without_slow_drift(values: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values with the prompts marked in which no clip of either side does more than drift slowly. These
    count as no loss or gain."""
    nearly_still = set(results.base_samples.prompts.tolist())
    for samples in results.samples:
        nearly_still -= set(samples.prompts[~samples.nearly_still].tolist())
    note = f"in {len(nearly_still)} of the prompts, both sides drift too slowly for anybody to see"
    return corrected(values, replace(values, nearly_still=frozenset(nearly_still)), Rule.SLOW_DRIFT, note)


def values_by_clip(results: AlignedResults, metrics: Sequence[str]) -> dict[str, PairedValues]:
    """Return the paired values of single clips, with their `halves`, for those `metrics` that have a value for each.

    For a whole large suite, the interval is "over seeds": it compares two halves of each prompt's seeds. It needs
    single clips, because the logarithm of a prompt's mean depends on how many seeds went into it. Each pair of clips
    is corrected as if it were a prompt.
    """
    # Make each clip a prompt of its own, with an id such as "m003/1".
    sides = []
    for saved in results.base, results.student:
        ids = ["/".join(key_of(row)) for row in saved.items]
        samples = [replace(sample, id=clip) for sample, clip in zip(saved.samples, ids, strict=True)]
        sides.append(saved.with_samples(samples))
    clips, base = replace(results, base=sides[0], student=sides[1]), results.base

    # A metric such as diversity has no value for a single clip: its rows are those of prompts.csv.
    per_clip = [metric for metric in metrics if base.result.metric(metric) and base.rows(metric) is base.items]
    all_values, _ = with_motion_corrected([pair_stored(clips, metric) for metric in per_clip], clips)

    indices = {}  # of each clip's prompt and seed
    for prompt_index, (prompt, seeds) in enumerate(results.shared_seeds.items()):
        for seed_index, seed in enumerate(seeds):
            indices[f"{prompt}/{seed}"] = prompt_index, seed_index
    by_metric = {}
    for values in all_values:
        if values.ids:
            prompts, seed_indices = np.array([indices[clip] for clip in values.ids]).T
            by_metric[values.metric] = replace(values, halves=Halves(prompts, seed_indices, results.seed_count))
    return by_metric
