"""Corrects the paired values of the metrics of motion, so that only motion which a viewer sees is compared.

    optical flow    slow drift is ignored, the two sides' grain is made equal, and tiny flows get a floor
    steadiness      slow drift is ignored
    subject_motion  see subjects.py; the metric is dropped if only the camera moves

`corrected(before, after, rule, note)` returns `after`, with a record of what the rule has changed for the report.
"""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from ...results.saved import SavedResult, key_of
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
    """Return the `stored` values of all metrics with those of motion corrected, and the notes on grainy clips."""
    all_values: list[PairedValues] = []
    grain_notes: list[str] = []
    for values in stored:
        values = replace(values, same_files=results.same_files)
        if values.is_flow:
            measured, values = values, _without_slow_drift(values, results)
            if not results.base.result.is_toy_world:  # its clips have no grain
                values, grain_notes = under_equal_noise(values, results)
            values = _with_measured_means(values, measured.of_prompts(values.ids))
            all_values.append(corrected(values, replace(values, has_floor=True), Rule.FLOOR, ON_FLOOR))
        elif values.quantity == "steadiness":
            all_values.append(_without_slow_drift(values, results))
        elif results.is_subject_motion(values.metric):
            subjects = compared_subject_motion(_with_measured_means(values, values), results)
            if subjects:
                all_values.append(subjects)
        else:
            all_values.append(values)
    return all_values, grain_notes


def _with_measured_means(values: PairedValues, measured: PairedValues) -> PairedValues:
    """Return the values with both sides' `measured` means, from before a correction adjusts one side to the other."""
    if not measured.ids:
        return values
    return replace(values, measured_means=(float(measured.base.mean()), float(measured.student.mean())))


def _without_slow_drift(values: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values with the prompts marked in which no clip of either side does more than drift slowly. These
    count as no loss or gain."""
    nearly_still = set(results.base_samples.prompts.tolist())
    for samples in results.samples:
        nearly_still -= set(samples.prompts[~samples.nearly_still].tolist())
    note = f"in {len(nearly_still)} of the prompts, both sides drift too slowly for anybody to see"
    return corrected(values, replace(values, nearly_still=frozenset(nearly_still)), Rule.SLOW_DRIFT, note)


def values_by_clip(results: AlignedResults, metrics: Sequence[str]) -> dict[str, PairedValues]:
    """Return the paired values of single clips, by metric, for those `metrics` that have a value for each clip.

    For a whole large suite, the confidence interval is "over seeds": it compares two halves of each prompt's seeds. It
    needs single clips, because the logarithm of a prompt's mean depends on how many seeds went into it.

    So each clip becomes a prompt of its own, and is paired and corrected like any prompt. For example, the seed 1 of
    "m003" becomes the prompt "m003/1". The field `halves` then says which prompt and seed each clip came from.
    """
    base = results.base
    clips = replace(results, base=_clips_as_prompts(base), student=_clips_as_prompts(results.student))
    # A metric such as diversity has no value for a single clip: its rows are those of prompts.csv, not of items.csv.
    per_clip = [metric for metric in metrics if base.result.metric(metric) and base.rows(metric) is base.items]
    all_values, _ = with_motion_corrected([pair_stored(clips, metric) for metric in per_clip], clips)

    indices = {}  # "m003/1" -> the index of its prompt, and of its seed within that prompt
    for prompt_index, (prompt, seeds) in enumerate(results.shared_seeds.items()):
        for seed_index, seed in enumerate(seeds):
            indices[f"{prompt}/{seed}"] = prompt_index, seed_index
    by_metric = {}
    for values in all_values:
        if values.ids:
            prompt_indices, seed_indices = np.array([indices[clip] for clip in values.ids]).T
            by_metric[values.metric] = replace(values, halves=Halves(prompt_indices, seed_indices, results.seed_count))
    return by_metric


def _clips_as_prompts(saved: SavedResult) -> SavedResult:
    """Return the result with the id "PROMPT/SEED" for each sample."""
    ids = ["/".join(key_of(row)) for row in saved.items]
    return saved.with_samples([replace(sample, id=clip) for sample, clip in zip(saved.samples, ids, strict=True)])
